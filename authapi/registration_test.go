package authapi_test

import (
	"errors"
	"testing"

	"sluice/authapi"
)

func closeRegistration(cfg *authapi.Config) { cfg.Auth.RegistrationClosed = true }

func TestRegistration_Closed(t *testing.T) {
	t.Parallel()
	x := newOAuth(t, closeRegistration).ready("google")
	stranger := object{"username": "stranger", "email": "s@example.com", "password": goodPassword}
	x.want(x.send("POST", "/api/v1/auth/register", "", stranger), 403, "registration_closed")
	x.want(x.send("POST", "/api/v1/auth/register", "", stranger, "Idempotency-Key", "from-before"), 403, "registration_closed")
	x.want(x.signIn(x.browser(), "google", ""), 403, "registration_closed")
	x.want(x.signIn(x.browser(), "google", query(returnTo, "code")), 302, "")
	x.reasonAudited("google", "registration_closed")
	if users, err := x.cluster.Users("", 1); err != nil || len(users) > 0 {
		t.Fatalf("users = %v, %v", users, err)
	}

	made, err := x.srv.CreateUser(t.Context(), authapi.Operator{Name: "olga"}, "Ada", "ada@example.com")
	if err != nil {
		t.Fatal(err)
	}
	if events := x.operatorEvents("user.registered"); len(events) != 1 || events[0].ActorID != "olga" || events[0].OrganizationID != made.OrganizationID {
		t.Errorf("events = %+v", events)
	}
	login := object{"username": "ada", "password": made.Password}
	x.want(x.send("POST", "/api/v1/auth/login", "", login), 403, "password_change_required")
	login["new_password"] = goodPassword
	token := x.send("POST", "/api/v1/auth/login", "", login).object(t)["token"].(string)
	b := x.browser()
	link := b.post("/api/v1/auth/identities/google/link", token, object{"password": goodPassword}).object(t)
	x.want(b.get(path(t, x.idp.Authorize(t, link["authorization_url"].(string)))), 200, "")
	x.wantUser(x.signIn(x.browser(), "google", "").object(t)["token"].(string), "ada")
}

func TestCreateUser_Refusals(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p := e.register()
	for _, c := range []struct{ name, email, code string }{
		{p.name, "new@example.com", "username_taken"},
		{"new", p.email, "email_taken"},
		{"a b", "new@example.com", "invalid_input"},
		{"new", "", "invalid_input"},
	} {
		var problem *authapi.Problem
		if _, err := e.srv.CreateUser(t.Context(), authapi.Operator{}, c.name, c.email); !errors.As(err, &problem) || problem.Code != c.code {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
