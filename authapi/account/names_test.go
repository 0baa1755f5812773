package account_test

import (
	"strings"
	"testing"

	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
	"sluice/authapi/web"
)

// TestEmail_OfSomebodyElse: an address that only becomes an account's in lower case belongs to somebody else.
func TestEmail_OfSomebodyElse(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	a := x.Send("POST", "/api/v1/auth/register", "", object{"username": "kevin", "email": "kevin@example.com", "password": apitest.GoodPassword})
	x.Want(a, 201, "")
	token, org := a.Object(t)["token"].(string), a.Object(t)["organization"].(object)["id"].(string)
	x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": "KEVIN@Example.com", "password": apitest.GoodPassword}), 200, "")
	for _, email := range []string{"\u212aevin@example.com", "kev\u0130n@example.com"} {
		if got := x.Fields(x.Send("POST", "/api/v1/auth/register", "", object{"username": "other", "email": email, "password": apitest.GoodPassword})); !got["email"] {
			t.Errorf("%q: fields %v", email, got)
		}
		x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": email, "password": apitest.GoodPassword}), 401, "invalid_credentials")
		x.Want(x.Send("POST", "/api/v1/organizations/"+org+"/members", token, object{"username": email, "role": "member"}), 404, "not_found")
		if u, err := x.Server.Operator.FindUser(email); err == nil {
			t.Errorf("%q: an operator finds %+v", email, u)
		}
		report, err := x.Server.Operator.Importer(operator.Operator{}).Import(t.Context(), strings.NewReader(apitest.Encode(object{"type": "user", "username": "other", "email": email})), 1, false)
		if err != nil || report.Failed != 1 || !strings.Contains(report.Errors[0].Detail, "email") {
			t.Errorf("%q: import %+v, %v", email, report, err)
		}
		x.IDP.Set(idp.User{Subject: email, Name: "other", Email: email})
		x.Want(x.SignIn(x.Browser(), "google", ""), 409, "email_not_verified")
	}
}

// TestEmail_Unseen: an address must not act on whoever looks at it. Accounts that have one already keep it.
func TestEmail_Unseen(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	for _, ch := range []string{
		"\u009b", "\u0085", "\x1b", "\x7f", "\x00", "\n", "\u202e", "\u2066", "\u200f", "\u061c", "\u2028", "\u200b", "\u00ad", "\ufeff", "\u00a0", "\u3164", "\ufe0f",
	} {
		emails := []string{"x" + ch + "1a@example.com", "x@exam" + ch + "ple.com"}
		if web.Trimmed(ch) != "" {
			emails = append(emails, ch+"x@example.com", "x@example.com"+ch)
		}
		for _, email := range emails {
			a := e.Send("POST", "/api/v1/auth/register", "", object{"username": "somebody", "email": email, "password": apitest.GoodPassword})
			if p := a.Problem(t); a.Status != 422 || len(p.Errors) != 1 || p.Errors[0] != (web.FieldError{Field: "email", Detail: "must be an e-mail address"}) {
				t.Errorf("%q: %d %s", email, a.Status, a.Body)
			}
		}
	}
	for _, email := range []string{"jürgen.müller+x@example.com", "\u7530\u4e2d@example.com", "o'neil@example.com"} {
		if got, ok := web.NormalEmail(email); !ok || got != email {
			t.Errorf("%q becomes %q, %v", email, got, ok)
		}
	}
	p := e.Register()
	u, err := e.Cluster.User(p.ID)
	if err != nil {
		t.Fatal(err)
	}
	u.Email = "x\u009b1a\u202e@example.com"
	e.Cluster.PutUser(*u)
	e.Want(e.Send("POST", "/api/v1/auth/login", "", object{"username": "X\u009b1A\u202e@example.com", "password": apitest.GoodPassword}), 200, "")
	if found, err := e.Server.Operator.FindUser(u.Email); err != nil || found.ID != p.ID {
		t.Errorf("an operator finds %+v, %v", found, err)
	}
}

// TestSignIn_AnySpelling: registration, sign-in, members and operators mean the same account.
func TestSignIn_AnySpelling(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	a := e.Send("POST", "/api/v1/auth/register", "", object{"username": " Ada\u00a0", "email": "ada@m\u00fcller.example\n", "password": apitest.GoodPassword})
	e.Want(a, 201, "")
	user := a.Object(t)["user"].(object)
	if user["username"] != "ada" || user["email"] != "ada@xn--mller-kva.example" {
		t.Errorf("registered: %s", a.Body)
	}
	for _, name := range []string{"ada ", "\tADA", "\uff21\uff44\uff41", "\u202aada\u202c", "ada@m\u00fcller.example ", "ada@xn--mller-kva.example", "Ada@mu\u0308ller.example"} {
		for _, field := range []string{"username", "email"} {
			if a := e.Send("POST", "/api/v1/auth/login", "", object{field: name, "password": apitest.GoodPassword}); a.Status != 200 {
				t.Errorf("%s %+q: %d %s", field, name, a.Status, a.Body)
			}
		}
		if found, err := e.Server.Operator.FindUser(name); err != nil || found.ID != user["id"] {
			t.Errorf("%+q: an operator finds %+v, %v", name, found, err)
		}
	}
	if found, err := e.Server.Operator.FindUser(user["id"].(string) + " "); err != nil || found.ID != user["id"] {
		t.Errorf("by id: %+v, %v", found, err)
	}
	for _, email := range []string{"ada@MU\u0308LLER.example", "ada@xn--mller-kva.example"} {
		e.Want(e.Send("POST", "/api/v1/auth/register", "", object{"username": "other", "email": email, "password": apitest.GoodPassword}), 409, "email_taken")
	}
	owner := e.Register()
	org := e.Team(owner)
	e.Want(e.Send("POST", "/api/v1/organizations/"+org+"/members", owner.Token, object{"username": "ada ", "role": "member"}), 201, "")
	// Guesses count together.
	for i := range 11 {
		name := "nobody" + strings.Repeat(" ", i)
		a = e.Send("POST", "/api/v1/auth/login", "", object{"username": name, "password": apitest.GoodPassword})
	}
	e.Want(a, 429, "rate_limit_exceeded")
	for _, body := range []object{{"password": apitest.GoodPassword}, {"username": "ada", "email": "ada@example.com", "password": apitest.GoodPassword}} {
		if got := e.Fields(e.Send("POST", "/api/v1/auth/login", "", body)); !got["username"] || !got["email"] {
			t.Errorf("%v: fields %v", body, got)
		}
	}
}

// TestEmail_OfOlderAccounts: earlier versions kept letters beyond ASCII as they came. Their accounts are found, and nobody gets
// the same address a second time.
func TestEmail_OfOlderAccounts(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	for i, stored := range []string{"ju\u0308rgen@example.com", "\uff41da@example.com", "\u00a0bob@example.com", "\u00e9va@example.com"} {
		p := x.Register()
		u, err := x.Cluster.User(p.ID)
		if err != nil {
			t.Fatal(err)
		}
		u.Email = stored
		x.Cluster.PutUser(*u)
		x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": stored, "password": apitest.GoodPassword}), 200, "")
		normal, ok := web.NormalEmail(stored)
		if i == 1 || i == 2 {
			continue // such an address is nobody's, or another one
		}
		if !ok {
			t.Fatalf("%+q has no normal form", stored)
		}
		x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": normal, "password": apitest.GoodPassword}), 200, "")
		again := object{"username": "impostor", "email": normal, "password": apitest.GoodPassword}
		x.Want(x.Send("POST", "/api/v1/auth/register", "", again), 409, "email_taken")
		x.Want(x.Send("POST", "/api/v1/auth/register", "", again, "Idempotency-Key", `"a-key-of-the-client"`), 409, "email_taken")
		x.IDP.Set(idp.User{Subject: normal, Name: "other", Email: normal})
		x.Want(x.SignIn(x.Browser(), "google", ""), 409, "email_in_use")
	}
}

// TestEmail_OfAProvider: an address with an umlaut in its domain opens an account, too.
func TestEmail_OfAProvider(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	x.IDP.Set(idp.User{Subject: "1", Name: "ada", Email: "Ada@m\u00fcller.example"})
	x.Want(x.SignIn(x.Browser(), "google", ""), 200, "")
	if u, err := x.Server.Operator.FindUser("ada@xn--mller-kva.example"); err != nil || u.Username != "ada" {
		t.Errorf("%+v, %v", u, err)
	}
}
