package account_test

import (
	"errors"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator"
	"sluice/authapi/web"
)

func closeRegistration(cfg *authapi.Config) { cfg.Auth.RegistrationClosed = true }

func TestRegistration_Closed(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, closeRegistration).Ready("google")
	stranger := object{"username": "stranger", "email": "s@example.com", "password": apitest.GoodPassword}
	x.Want(x.Send("POST", "/api/v1/auth/register", "", stranger), 403, "registration_closed")
	x.Want(x.Send("POST", "/api/v1/auth/register", "", stranger, "Idempotency-Key", "from-before"), 403, "registration_closed")
	x.Want(x.SignIn(x.Browser(), "google", ""), 403, "registration_closed")
	x.Want(x.SignIn(x.Browser(), "google", apitest.SignInQuery(apitest.ReturnTo, "code")), 302, "")
	x.ReasonAudited("google", "registration_closed")
	if users, err := x.Cluster.Users("", 1); err != nil || len(users) > 0 {
		t.Fatalf("users = %v, %v", users, err)
	}

	made, err := x.Server.Operator.CreateUser(t.Context(), operator.Operator{Name: "olga"}, "Ada", "ada@example.com", false)
	if err != nil {
		t.Fatal(err)
	}
	if events := x.OperatorEvents("user.registered"); len(events) != 1 || events[0].ActorID != "olga" || events[0].OrganizationID != made.OrganizationID {
		t.Errorf("events = %+v", events)
	}
	login := object{"username": "ada", "password": made.Password}
	x.Want(x.Send("POST", "/api/v1/auth/login", "", login), 403, "password_change_required")
	login["new_password"] = apitest.GoodPassword
	token := x.Send("POST", "/api/v1/auth/login", "", login).Object(t)["token"].(string)
	b := x.Browser()
	link := b.Post("/api/v1/auth/identities/google/link", token, object{"password": apitest.GoodPassword}).Object(t)
	x.Want(b.Get(apitest.CallbackPath(t, x.IDP.Authorize(t, link["authorization_url"].(string)))), 200, "")
	x.WantUser(x.SignIn(x.Browser(), "google", "").Object(t)["token"].(string), "ada")
}

func TestCreateUser_Refusals(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for _, c := range []struct{ name, email, code string }{
		{p.Name, "new@example.com", "username_taken"},
		{"new", p.Email, "email_taken"},
		{"a b", "new@example.com", "invalid_input"},
		{"new", "", "invalid_input"},
	} {
		var problem *web.Problem
		if _, err := e.Server.Operator.CreateUser(t.Context(), operator.Operator{}, c.name, c.email, false); !errors.As(err, &problem) || problem.Code != c.code {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestRegistration_ChangesLive(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	stranger := object{"username": "stranger", "email": "s@example.com", "password": apitest.GoodPassword}
	for _, step := range []struct {
		closed *bool
		status int
		code   string
	}{{new(true), 403, "registration_closed"}, {nil, 403, "registration_closed"}, {new(false), 201, ""}} {
		if err := e.Server.SetLive(authapi.LiveConfig{RegistrationClosed: step.closed}); err != nil {
			t.Fatal(err)
		}
		e.Want(e.Send("POST", "/api/v1/auth/register", "", stranger), step.status, step.code)
	}
}
