package operator_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

// problemCode is the code of a *Problem, "" for any other error and for none.
func problemCode(err error) string {
	if p, ok := errors.AsType[*web.Problem](err); ok {
		return p.Code
	}
	return ""
}

func TestOperator_DisablesAndEnables(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	owner, p := e.Register(), e.Register()
	e.Join(p, owner.Org, state.RoleAdmin)
	made := e.CreateKey(p.Token, owner.Org, "api-keys:manage", "events:read")
	child := e.CreateKey(made["key"].(string), owner.Org, "events:read")["key"].(string)
	others := e.CreateKey(owner.Token, owner.Org, "events:read")["key"].(string)
	status := func(credential string) int { return e.Send("GET", "/api/v1/auth/me", credential, nil).Status }
	for _, credential := range []string{p.Token, made["key"].(string), child, others} {
		if got := status(credential); got != 200 {
			t.Fatalf("before: status %d", got)
		}
	}
	u, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, p.Name, true, "left the company")
	if err != nil || u.ID != p.ID || u.DisabledAt == nil || len(u.Organizations) != 2 {
		t.Fatalf("disable: %+v, %v", u, err)
	}
	for name, credential := range map[string]string{"token": p.Token, "key": made["key"].(string), "key's key": child} {
		e.Want(e.Send("GET", "/api/v1/auth/me", credential, nil), 401, "invalid_credential")
		if e.Send("GET", "/api/v1/auth/verify", credential, nil).Status != 401 {
			t.Errorf("%s passes the check", name)
		}
	}
	if status(others) != 200 || status(owner.Token) != 200 {
		t.Error("somebody else is locked out")
	}
	e.Want(e.Refresh(p.Refresh), 401, "session_ended")
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": apitest.GoodPassword}), 401, "invalid_credentials")
	e.Want(e.Send("POST", "/api/v1/organizations/"+owner.Org+"/members", owner.Token, object{"username": p.Name, "role": "viewer"}), 404, "not_found")

	// Again changes nothing, by whatever name.
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, p.Email, true, ""); err != nil {
		t.Error(err)
	}
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, p.ID, false, ""); err != nil {
		t.Fatal(err)
	}
	// Keys live again, sessions do not.
	if status(made["key"].(string)) != 200 || status(child) != 200 || status(p.Token) != 401 {
		t.Errorf("after: key %d, its key %d, token %d", status(made["key"].(string)), status(child), status(p.Token))
	}
	again := e.Login(p)["token"].(string)
	events := e.Events(again, "?event=user.*")
	if got := apitest.EventNames(events); !slices.Equal(got, []string{"user.enabled", "user.disabled", "user.registered"}) {
		t.Errorf("events = %q", got)
	}
	if ev := e.EveryEvent(map[string]string{"event": "user.disabled"}).Data[0]; ev.Actor.Type != "operator" || *ev.IP != "10.0.0.9" || ev.Detail["note"] != "left the company" {
		t.Errorf("event = %v", ev)
	}
	for _, name := range []string{"nobody", "usr_none", "", "a@b", "no such name"} {
		if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, name, true, ""); problemCode(err) != "not_found" {
			t.Errorf("%q: %v", name, err)
		}
	}
	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, p.Name, true, strings.Repeat("x", 501)); problemCode(err) != "invalid_input" {
		t.Errorf("a long note: %v", err)
	}
}

// A user name that looks like an id does not shadow the user who has that id.
func TestOperator_IDsComeBeforeNames(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	e.Want(e.Send("POST", "/api/v1/auth/register", "", object{"username": p.ID, "email": "impostor@example.com", "password": apitest.GoodPassword}), 201, "")
	if u, err := e.Server.Operator.FindUser(p.ID); err != nil || u.Username != p.Name {
		t.Errorf("found %+v, %v", u, err)
	}
}

func TestOneTimePassword(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	login := func(body object) apitest.Answer {
		body["username"] = p.Name
		return e.Send("POST", "/api/v1/auth/login", "", body)
	}
	set := func() string {
		t.Helper()
		made, err := e.Server.Operator.ResetPassword(t.Context(), apitest.Operator, p.Name, account.Cleanup{})
		if err != nil || made.UserID != p.ID || len(made.Password) != 23 || made.ExpiresAt == "" {
			t.Fatalf("set: %+v, %v", made, err)
		}
		return made.Password
	}
	e.Want(login(object{"password": apitest.GoodPassword, "new_password": "another-good-one"}), 422, "invalid_input")
	first := set()
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 401, "invalid_credential")
	e.Want(login(object{"password": apitest.GoodPassword}), 401, "invalid_credentials")
	e.Want(login(object{"password": first}), 403, "password_change_required")
	e.Want(login(object{"password": "wrong-password-1", "new_password": "another-good-one"}), 401, "invalid_credentials")
	for _, bad := range []string{"short", first, "Password123"} {
		if f := e.Fields(login(object{"password": first, "new_password": bad})); !f["new_password"] {
			t.Errorf("%q: errors in %v", bad, f)
		}
	}
	a := login(object{"password": first, "new_password": "another-good-one"})
	e.Want(a, 200, "")
	token := a.Object(t)["token"].(string)
	e.Want(e.Send("GET", "/api/v1/auth/me", token, nil), 200, "")
	// Once.
	e.Want(login(object{"password": first, "new_password": "yet-another-one"}), 401, "invalid_credentials")
	e.Want(login(object{"password": "another-good-one"}), 200, "")

	// A day, and no longer; a second one replaces the first.
	second := set()
	third := set()
	e.Want(login(object{"password": second, "new_password": "yet-another-one"}), 401, "invalid_credentials")
	if u, err := e.Server.Operator.FindUser(p.Name); err != nil || !u.HasPassword {
		t.Errorf("with a one-time password: %+v, %v", u, err)
	}
	e.Clock.Advance(24 * time.Hour)
	e.Want(login(object{"password": third, "new_password": "yet-another-one"}), 401, "invalid_credentials")
	if u, err := e.Server.Operator.FindUser(p.Name); err != nil || u.HasPassword {
		t.Errorf("with one whose day is over: %+v, %v", u, err)
	}

	if _, err := e.Server.Operator.SetUserDisabled(t.Context(), apitest.Operator, p.Name, true, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := e.Server.Operator.ResetPassword(t.Context(), apitest.Operator, p.Name, account.Cleanup{}); problemCode(err) != "conflict" {
		t.Errorf("of a disabled user: %v", err)
	}
	for _, ev := range e.EveryEvent(nil).Data {
		if strings.Contains(apitest.Encode(ev), first) || strings.Contains(apitest.Encode(ev), third) {
			t.Errorf("a one-time password is in the audit log: %v", ev)
		}
	}
}

// Of two sign-ins with one one-time password, one replaces it.
func TestOneTimePassword_TwoAtOnce(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	made, err := e.Server.Operator.ResetPassword(t.Context(), apitest.Operator, p.Name, account.Cleanup{})
	if err != nil {
		t.Fatal(err)
	}
	raced := false
	e.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, ok := cmd.(state.SetPassword); ok && !raced {
			raced = true
			e.Cluster.ChangePasswordLocked(p.ID, "$argon2id$of-the-other")
		}
		return true, nil
	})
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": p.Name, "password": made.Password, "new_password": "another-good-one"}), 401, "invalid_credentials")
	if !raced {
		t.Error("nothing was raced")
	}
}

func TestOperator_SetsPlans(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) { cfg.Limit.Plans = map[string]limiter.Rule{"gold": apitest.Rule(5000)} })
	p := e.Register()
	key := e.CreateKey(p.Token, p.Org, "organizations:read")["key"].(string)
	limit := func(credential string) string {
		t.Helper()
		a := e.Send("GET", "/api/v1/organizations/"+p.Org, credential, nil)
		e.Want(a, 200, "")
		return a.Header.Get("X-RateLimit-Limit")
	}
	if limit(key) != "1000000" {
		t.Fatalf("limit %s before", limit(key))
	}
	change, err := e.Server.Operator.SetPlan(t.Context(), apitest.Operator, p.Org, "gold")
	if err != nil || change.Plan == nil || *change.Plan != "gold" {
		t.Fatalf("set: %+v, %v", change, err)
	}
	if limit(key) != "5000" || limit(p.Token) != "5000" {
		t.Errorf("limits %s and %s", limit(key), limit(p.Token))
	}
	if got := e.Send("GET", "/api/v1/organizations/"+p.Org, p.Token, nil).Object(t)["plan"]; got != "gold" {
		t.Errorf("plan = %v", got)
	}
	e.Want(e.Send("PATCH", "/api/v1/organizations/"+p.Org, p.Token, object{"plan": "gold"}), 403, "forbidden")
	var wrong *web.Problem
	if _, err := e.Server.Operator.SetPlan(t.Context(), apitest.Operator, p.Org, "golld"); !errors.As(err, &wrong) || len(wrong.Errors) != 1 || !strings.Contains(wrong.Errors[0].Detail, "gold") {
		t.Errorf("a plan that is not there: %+v, want those that are", wrong)
	}
	if change, err = e.Server.Operator.SetPlan(t.Context(), apitest.Operator, p.Org, ""); err != nil || change.Plan != nil || limit(key) != "1000000" {
		t.Errorf("unset: %+v, %v, limit %s", change, err, limit(key))
	}
	for _, c := range []struct{ org, plan, want string }{
		{p.Org, "lead", "invalid_input"}, {"org_none", "gold", "not_found"}, {"", "gold", "not_found"}, {"x\x00y", "", "not_found"},
	} {
		if _, err := e.Server.Operator.SetPlan(t.Context(), apitest.Operator, c.org, c.plan); problemCode(err) != c.want {
			t.Errorf("%q %q: %v, want %s", c.org, c.plan, err, c.want)
		}
	}
	events := e.Events(p.Token, "?event=organization.plan_changed")
	if len(events) != 2 || events[1]["detail"].(object)["plan"] != "gold" || events[1]["actor"].(object)["type"] != "operator" {
		t.Errorf("events = %v", events)
	}
}

func TestOperator_RotatesSigningKeys(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	made, err := e.Server.Operator.RotateSigningKey(t.Context(), apitest.Operator)
	if err != nil || made.ID == "" || made.Algorithm != "ES256" || made.SignsFrom == "" {
		t.Fatalf("rotate: %+v, %v", made, err)
	}
	e.Clock.Advance(operator.KeyLead + time.Second)
	e.Want(e.Send("GET", "/api/v1/auth/me", p.Token, nil), 200, "") // of the key before
	token := e.Login(p)["token"].(string)
	if header, _, _ := strings.Cut(token, "."); header != apitest.Base64URL([]byte(`{"alg":"ES256","kid":"`+made.ID+`","typ":"at+jwt"}`)) {
		t.Errorf("signed by another key than %s", made.ID)
	}
	// An event of no organization: only operators see it.
	page := e.EveryEvent(map[string]string{"event": "signing_key.rotated"})
	if len(page.Data) != 1 || page.Data[0].OrganizationID != nil || page.Data[0].Actor.Type != "operator" || *page.Data[0].Subject.ID != made.ID {
		t.Errorf("events = %+v", page.Data)
	}
	if got := e.Events(token, "?event=signing_key.rotated"); len(got) != 0 {
		t.Errorf("a user reads %v", got)
	}
}

func TestOperator_ReadsEveryOrganizationsAuditLog(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p, q := e.Register(), e.Register()
	all := e.EveryEvent(nil)
	if len(all.Data) != 6 || all.NextCursor != nil {
		t.Errorf("%d events", len(all.Data))
	}
	one := e.EveryEvent(map[string]string{"organization_id": q.Org})
	if len(one.Data) != 3 || *one.Data[0].OrganizationID != q.Org {
		t.Errorf("of one organization: %+v", one.Data)
	}
	if by := e.EveryEvent(map[string]string{"actor": p.ID, "event": "session.*"}); len(by.Data) != 1 {
		t.Errorf("by actor: %+v", by.Data)
	}
	var got int
	query := map[string]string{"limit": "4"}
	for range 3 {
		page := e.EveryEvent(query)
		got += len(page.Data)
		if page.NextCursor == nil {
			break
		}
		query["cursor"] = *page.NextCursor
	}
	if got != 6 {
		t.Errorf("pages gave %d events", got)
	}
	for _, bad := range []map[string]string{{"limit": "0"}, {"cursor": "%"}, {"since": "now"}, {"event": "*"}} {
		if _, err := e.Server.Operator.AuditLog(func(name string) string { return bad[name] }); problemCode(err) != "invalid_input" {
			t.Errorf("%v: %v", bad, err)
		}
	}
}
