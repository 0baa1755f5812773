package oauth_test

import (
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/raftfsm/state"
)

const (
	cyrasAddress = "cyra@example.com"
	cyrasHash    = "$2a$04$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy"
)

// startCompany starts a server with closed registration. Its second provider, "trusted", has trust_email.
func startCompany(t *testing.T, passwords bool) *apitest.OAuth {
	x := apitest.StartOAuth(t, func(c *authapi.Config) {
		trusted := c.OAuth.Providers[0]
		trusted.Name, trusted.Kind, trusted.TrustEmail = "trusted", authapi.KindOIDC, true
		c.OAuth.Providers = append(c.OAuth.Providers, trusted)
		c.Auth.RegistrationClosed = true
		c.Auth.NoPasswords = !passwords
	}).Ready("google").Ready("trusted")
	x.IDP.Set(idp.User{Subject: "1", Email: cyrasAddress})
	return x
}

// createCyra returns the new account's one-time password.
func createCyra(x *apitest.OAuth) string {
	x.T.Helper()
	made, err := x.Server.CreateUser(x.T.Context(), authapi.Operator{}, "cyra", cyrasAddress)
	if err != nil {
		x.T.Fatal(err)
	}
	return made.Password
}

func resetCyra(x *apitest.OAuth) authapi.OneTimePassword {
	x.T.Helper()
	made, err := x.Server.ResetPassword(x.T.Context(), authapi.Operator{}, "cyra", authapi.Cleanup{Identities: true})
	if err != nil {
		x.T.Fatal(err)
	}
	return made
}

func useOneTime(x *apitest.OAuth, secret string) apitest.Answer {
	return x.Send("POST", "/api/v1/auth/login", "", object{"username": "cyra", "password": secret, "new_password": apitest.GoodPassword})
}

// tokenFrom signs in, and returns the access token.
func tokenFrom(x *apitest.OAuth, provider string) string {
	x.T.Helper()
	a := x.SignIn(x.Browser(), provider, "")
	x.Want(a, 200, "")
	token, _ := a.Object(x.T)["token"].(string)
	return token
}

func TestClaim_OnlyAnUnusedAccount(t *testing.T) {
	t.Parallel()
	type history []func(*apitest.OAuth)
	create := func(x *apitest.OAuth) { createCyra(x) }
	reset := func(x *apitest.OAuth) { resetCyra(x) }
	signIn := func(x *apitest.OAuth) { tokenFrom(x, "trusted") }
	choosePassword := func(x *apitest.OAuth) { x.Want(useOneTime(x, resetCyra(x).Password), 200, "") }
	imported := func(x *apitest.OAuth) { x.Import(object{"type": "user", "username": "cyra", "email": cyrasAddress}) }
	importHash := func(x *apitest.OAuth) {
		x.Import(object{"type": "user", "username": "cyra", "email": cyrasAddress, "password_hash": cyrasHash})
	}
	exported := func(x *apitest.OAuth) { x.Import(object{"type": "user", "email": cyrasAddress, "has_password": true}) }
	level6 := func(x *apitest.OAuth) { x.Cluster.SetLevel(state.Level6) }
	level7 := func(x *apitest.OAuth) { x.Cluster.SetLevel(state.Level7) }
	disable := func(x *apitest.OAuth) { x.Server.SetUserDisabled(x.T.Context(), authapi.Operator{}, "cyra", true, "") }
	const closed = "registration_closed"
	for _, c := range []struct {
		name     string
		history  history
		provider string
		verified bool
		status   int
		code     string
	}{
		{"created", history{create}, "google", true, 200, ""},
		{"created, address not verified", history{create}, "google", false, 403, closed},
		{"created, address trusted", history{create, reset}, "trusted", false, 200, ""},
		{"imported", history{imported}, "google", true, 200, ""},
		{"imported before the upgrade", history{level6, imported, level7}, "google", true, 200, ""},
		{"during the upgrade", history{level6, imported}, "google", true, 409, "conflict"},
		{"imported, unused one-time password", history{imported, reset}, "google", true, 200, ""},
		{"imported, address trusted", history{imported, reset}, "trusted", false, 403, closed},
		{"imported with a password", history{importHash, reset}, "google", true, 403, closed},
		{"password imported later", history{imported, importHash}, "google", true, 403, closed},
		{"had a password elsewhere", history{exported}, "google", true, 403, closed},
		{"had a password elsewhere, and is reset", history{exported, reset}, "google", true, 403, closed},
		{"has had a password", history{create, choosePassword, reset}, "google", true, 403, closed},
		{"has an identity", history{create, signIn}, "google", true, 403, closed},
		{"has had an identity", history{imported, signIn, reset, reset}, "google", true, 403, closed},
		{"disabled", history{imported, disable}, "google", true, 403, "forbidden"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			x := startCompany(t, true)
			for _, step := range c.history {
				step(x)
			}
			x.IDP.Set(idp.User{Subject: "2", Email: "Cyra@Example.com", Unverified: !c.verified})
			a := x.SignIn(x.Browser(), c.provider, "?take_email=true")
			x.Want(a, c.status, c.code)
			if token, ok := a.Object(t)["token"].(string); ok {
				x.WantUser(token, "cyra")
			}
		})
	}
}

func TestClaim_EndsTheOneTimePassword(t *testing.T) {
	t.Parallel()
	x := startCompany(t, true)
	secret := createCyra(x)
	tokenFrom(x, "google")
	x.Want(useOneTime(x, secret), 401, "invalid_credentials")
}
