package operator_test

import (
	"maps"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
)

const longAgo = "2020-01-02T03:04:05Z"

func with(line, fields object) object {
	line = maps.Clone(line)
	maps.Copy(line, fields)
	return line
}

// wantRefused checks that an import has refused one line, and has named this field.
func wantRefused(t *testing.T, r operator.ImportReport, code, field string) {
	t.Helper()
	if r.Failed != 1 || r.Exist != 0 || r.Errors[0].Code != code || !strings.HasPrefix(r.Errors[0].Detail, field+":") {
		t.Errorf("%+v, want %s for %s", r, code, field)
	}
}

func TestReimport_Keys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	status := func(secret string) int {
		return e.Send("GET", "/api/v1/auth/verify?scope=events:read", secret, nil).Status
	}
	for field, c := range map[string]struct {
		value  any
		status int
	}{
		"revoked_at": {longAgo, 401}, "enabled": {false, 401}, "expires_at": {longAgo, 401},
		"scopes": {[]string{}, 403}, "allowed_networks": {[]string{"192.0.2.1"}, 403},
	} {
		secret := "an-old-key-for-" + field
		line := keyLine(secret, "owner", p.ID, "revoked_at", "")
		if r := e.Import(line); r.Keys != 1 || status(secret) != 200 {
			t.Fatalf("%+v", r)
		}
		less := with(line, object{field: c.value})
		if r := e.Import(less, less); r.Updated != 1 || r.Failed != 0 {
			t.Errorf("%s: %+v", field, r)
		}
		if r := e.Import(line); r.Failed != 1 || status(secret) != c.status {
			t.Errorf("%s: after the first line again: %+v, status %d", field, r, status(secret))
		}
	}
	disabled := e.Send("GET", apitest.KeyListPath+"?enabled=false", p.Token, nil).Object(t)["data"].([]any)[0].(object)
	e.PatchKey(p.Token, disabled, object{"enabled": true})

	const secret = "an-old-key-that-differs"
	line := keyLine(secret, "organization_id", p.Org)
	wantRefused(t, e.Import(line, with(line, object{"name": "other"})), "differs", "name")
	for field, value := range (object{
		"owner": "acme", "environment": "test", "metadata": object{"a": "b"}, "created_at": longAgo,
		"rate_limit": object{"limit": 5, "window_seconds": 1},
	}) {
		wantRefused(t, e.Import(with(line, object{field: value})), "differs", field)
	}
	wantRefused(t, e.Import(with(line, object{"name": "other", "enabled": false})), "differs", "name")
	if got := status(secret); got != 401 {
		t.Errorf("another name has kept a key enabled: %d", got)
	}
}

func TestReimport_UsersAndOwners(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	hashLine := func(password string) object {
		hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		if err != nil {
			t.Fatal(err)
		}
		return userLine("", "hopper@example.com", "password_hash", string(hash))
	}
	user := userLine("grace", "hopper@example.com")
	owner := object{"type": "owner", "organization_id": p.Org, "owner": "acme", "metadata": object{"a": "b"}}
	key := e.KeyWith(p.Token, p.Org, object{"owner": "acme"})
	e.Import(user, owner)
	if r := e.Import(hashLine("the first password"), owner); r.Updated != 1 || r.Exist != 1 {
		t.Errorf("%+v", r)
	}
	wantRefused(t, e.Import(hashLine("another password")), "differs", "password_hash")
	wantRefused(t, e.Import(with(owner, object{"name": "Acme"})), "differs", "name")
	wantRefused(t, e.Import(object{"type": "organization", "id": p.Org, "seller": true, "plan": "pro"}), "differs", "plan")
	a := e.Send("POST", "/api/v1/auth/login", "", object{"username": "grace", "password": "the first password"})
	e.Want(a, 200, "")

	if r := e.Import(with(user, object{"disabled_at": longAgo}), with(owner, object{"enabled": false})); r.Updated != 2 {
		t.Errorf("%+v", r)
	}
	wantRefused(t, e.Import(with(user, object{"disabled_at": nil})), "differs", "disabled_at")
	wantRefused(t, e.Import(with(owner, object{"enabled": true})), "differs", "enabled")
	e.Want(e.VerifyBearer(a.Object(t)["token"].(string)), 401, "")
	e.WantKeys("a disabled owner", 403, key)
	apitest.WantFields(t, e.Events(p.Token, "?event=owner.imported")[0]["detail"], object{"owners": "1"})
}

func TestImport_RefusesFieldsByName(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	key := keyLine("an-old-key", "owner", p.Name)
	for _, c := range [][2]object{
		{userLine("grace", "g@example.com"), {"plan": "pro", "name": "Grace", "enabled": false, "revoked_at": longAgo, "role": "admin"}},
		{key, {"plan": "pro", "user_id": p.ID, "disabled_by": "operator", "disabled_at": longAgo, "revoked_at": "2999-01-01T00:00:00Z"}},
		{key, {"revoked_at": false}},
		{{"type": "owner", "organization_id": p.Org, "owner": "acme"}, {"revoked_at": longAgo, "email": "a@example.com"}},
	} {
		for field, value := range c[1] {
			wantRefused(t, e.Import(with(c[0], object{field: value})), "invalid_line", field)
		}
	}
}

func TestImport_CustomersKeysAreTheOperators(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	team := e.Team(p)
	if _, err := e.Server.Operator.SetSeller(t.Context(), apitest.Operator, p.Org, true, ""); err != nil {
		t.Fatal(err)
	}
	customers, personal := object{"key": "an-old-key-of-acme"}, object{"key": "an-old-personal-key"}
	text := apitest.Encode(keyLine(apitest.SecretOf(customers), "organization_id", team, "owner", "acme")) + "\n" +
		apitest.Encode(keyLine(apitest.SecretOf(personal), "owner", p.ID))
	if _, err := e.Server.Operator.Importer(apitest.Operator).Import(t.Context(), strings.NewReader(text), 1, false); err != nil {
		t.Fatal(err)
	}
	for org, maker := range map[string]string{team: "operator", p.Org: p.ID} {
		key := e.Send("GET", apitest.KeyListPath+"?organization_id="+org, p.Token, nil).Object(t)["data"].([]any)[0].(object)
		apitest.WantFields(t, key, object{"created_by": maker})
		event := e.Events(p.Token, "?event=api_key.imported&organization_id="+org)[0]
		apitest.WantFields(t, event["detail"], object{"ids": key["id"], "scopes": "*"})
	}
	if got := e.OperatorEvents("api_key.imported")[0].IP; got != apitest.Operator.Address {
		t.Errorf("the event has the address %q", got)
	}
	if _, err := e.Server.Operator.ResetPassword(t.Context(), apitest.Operator, p.Name, account.Cleanup{APIKeys: true}); err != nil {
		t.Fatal(err)
	}
	e.WantKeys("the customer's", 200, customers)
	e.WantKeys("the user's", 401, personal)
}
