package operator_test

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/web"
	"sluice/limiter"
)

func TestImport_OwnersAndKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Rule(1e6)}
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("month", apitest.Monthly(9), policy.ByOwner), apitest.PolicyBy("all", apitest.Monthly(99), policy.ByOrganization)}
	})
	org := web.NewID(web.IDOrganization, apitest.Epoch)
	line := func(kind, id string, fields object) object {
		fields["type"], fields["organization_id"], fields["owner"], fields["name"] = kind, org, id, "n"
		if kind == "api_key" {
			fields["scopes"] = []string{"events:read"}
		}
		return fields
	}
	sum := sha256.Sum256([]byte("the-second-old-key"))
	lines := []any{
		line("owner", "early", object{"plan": "pro"}),
		line("api_key", "acme", object{"key": "the-first-old-key"}),
		object{"type": "user", "email": "ada@example.com", "username": "ada", "personal_organization_id": org},
		object{"type": "organization", "id": org, "seller": true},
		line("owner", "acme", object{"plan": "pro", "anchor_day": 15, "spent": object{"month": 4}}),
		line("owner", "acme", object{"enabled": true}),
		line("owner", "late", object{"enabled": false, "plan": nil, "overrides": []object{{"policy": "month", "limit": 1, "expires_at": "2020-01-01T00:00:00Z"}}}),
		line("api_key", "late", object{"sha256": sum[:]}),
		line("owner", "bad", object{"spent": object{"all": 1}}),
		line("owner", "bad", object{"spent": object{"month": -1}}),
		line("owner", "bad", object{"key": "k"}),
		line("api_key", "bad", object{"key": "k", "sha256": sum[:]}),
	}
	r := e.Import(lines...)
	gotCounts := map[string]int{
		"Owners": r.Owners, "Keys": r.Keys, "Organizations": r.Organizations,
		"Spent": r.Spent, "Exist": r.Exist, "Failed": r.Failed,
	}
	wantCounts := map[string]int{"Owners": 2, "Keys": 2, "Organizations": 1, "Spent": 1, "Exist": 1, "Failed": 5}
	if diff := cmp.Diff(wantCounts, gotCounts); diff != "" {
		t.Fatalf("import (-want +got):\n%s\n%+v", diff, r)
	}
	if r.Errors[0].Code != "not_a_seller" {
		t.Fatalf("code of the first error is %q, want %q\n%+v", r.Errors[0].Code, "not_a_seller", r)
	}
	if r := e.Import(lines[1:8]...); r.Exist != 7 {
		t.Errorf("again: %+v", r)
	}
	if a := e.VerifyBearer("the-first-old-key"); a.Header.Get("X-Auth-Plan") != "pro" {
		t.Errorf("%d %v", a.Status, a.Header)
	}
	e.Want(e.VerifyBearer("the-second-old-key"), 403, "owner_disabled")
}

func FuzzHashImportKey(f *testing.F) {
	f.Add("abc")
	f.Add("a b")
	f.Fuzz(func(t *testing.T, key string) {
		operator.HashImportKey([]byte(key))
		got := string(operator.HashImportKey([]byte(apitest.Encode(object{"key": key}))))
		if got != `{"key":""}`+"\n" && got != fmt.Sprintf(`{"sha256":"%x"}`+"\n", sha256.Sum256([]byte(key))) {
			t.Errorf("%q is sent as %s", key, got)
		}
	})
}

func TestImport_AnOwnerOfAMissingTeamNamesTheCure(t *testing.T) {
	t.Parallel()
	org := web.NewID(web.IDOrganization, apitest.Epoch)
	r := apitest.StartAccounts(t, func(*authapi.Config) {}).Import(
		object{"type": "organization", "id": org, "name": "Shop", "seller": true}, object{"type": "owner", "organization_id": org, "owner": "acme"})
	if r.LeftOut != 1 || r.Failed != 1 || !strings.Contains(r.Errors[0].Detail, "sluice org create") {
		t.Errorf("%+v", r)
	}
}
