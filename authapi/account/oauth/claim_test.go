package oauth_test

import (
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/account"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
	"sluice/raftfsm/state"
)

const (
	cyrasAddress = "cyra@example.com"
	cyrasHash    = "$2a$04$N9qo8uLOickgx2ZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy"
)

// startCompany starts a server with closed registration. Of its further providers, "trusted" has trust_email and "company" does not.
func startCompany(t *testing.T, passwords bool) *apitest.OAuth {
	return startCompanyWithLog(t, passwords, io.Discard)
}

func startCompanyWithLog(t *testing.T, passwords bool, log io.Writer) *apitest.OAuth {
	x := apitest.StartOAuth(t, func(c *authapi.Config) {
		trusted := c.OAuth.Providers[0]
		trusted.Name, trusted.Kind, trusted.TrustEmail = "trusted", oauth.KindOIDC, true
		company := trusted
		company.Name, company.TrustEmail = "company", false
		c.OAuth.Providers = append(c.OAuth.Providers, trusted, company)
		c.Auth.RegistrationClosed = true
		c.Auth.NoPasswords = !passwords
		c.Logger = slog.New(slog.NewJSONHandler(log, nil))
	}).Ready("google").Ready("trusted")
	x.IDP.Set(idp.User{Subject: "1", Email: cyrasAddress})
	return x
}

// createCyra returns the new account's one-time password.
func createCyra(x *apitest.OAuth) string {
	x.T.Helper()
	made, err := x.Server.Operator.CreateUser(x.T.Context(), operator.Operator{}, "cyra", cyrasAddress, false)
	if err != nil {
		x.T.Fatal(err)
	}
	return made.Password
}

func resetCyra(x *apitest.OAuth) operator.OneTimePassword {
	x.T.Helper()
	made, err := x.Server.Operator.ResetPassword(x.T.Context(), operator.Operator{}, "cyra", account.Cleanup{Identities: true})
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
	disable := func(x *apitest.OAuth) {
		x.Server.Operator.SetUserDisabled(x.T.Context(), operator.Operator{}, "cyra", true, "")
	}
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

// sendClaims makes the provider's ID tokens say only this about the address.
func sendClaims(x *apitest.OAuth, about jwt.MapClaims) {
	x.IDP.Fail(idp.Faults{Claims: func(claims jwt.MapClaims) {
		delete(claims, "email_verified")
		delete(claims, "hd")
		maps.Copy(claims, about)
	}})
}

// wantAddressTold waits for a failed sign-in in the audit log, and checks that it and the node's log name these addresses.
func wantAddressTold(x *apitest.OAuth, log fmt.Stringer, want string) {
	x.T.Helper()
	apitest.Eventually(x.T, "the refusal is audited", func() bool { return len(x.OperatorEvents("oauth.failed")) > 0 })
	detail := x.OperatorEvents("oauth.failed")[0].Detail
	if !slices.Contains(detail, state.Pair{Name: "email", Value: want}) {
		x.T.Errorf("the event has %v, want the email %q", detail, want)
	}
	if !strings.Contains(log.String(), want) {
		x.T.Errorf("the log does not name %q:\n%s", want, log)
	}
}

func TestClaim_OnlyIfTheProviderVouches(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, provider, email string
		claims                jwt.MapClaims
		refusedAs             string // "": the person gets the account
	}{
		{"Google Workspace", "google", cyrasAddress, jwt.MapClaims{"email_verified": true, "hd": "example.com"}, ""},
		{"Gmail", "google", "cyra@gmail.com", jwt.MapClaims{"email_verified": true}, ""},
		{"a private Google account", "google", cyrasAddress, jwt.MapClaims{"email_verified": true}, "verified_once"},
		{"a domain that ends like Gmail", "google", "cyra@notgmail.com", jwt.MapClaims{"email_verified": true}, "verified_once"},
		{"Google Workspace, not verified", "google", cyrasAddress, jwt.MapClaims{"email_verified": false, "hd": "example.com"}, "unverified"},
		{"another provider needs no hd", "company", cyrasAddress, jwt.MapClaims{"email_verified": true}, ""},
		{"Entra ID", "company", cyrasAddress, jwt.MapClaims{"xms_edov": true}, ""},
		{"Entra ID, as a digit", "company", cyrasAddress, jwt.MapClaims{"xms_edov": "1"}, ""},
		{"Entra ID denies", "company", cyrasAddress, jwt.MapClaims{"xms_edov": false}, "unverified"},
		{"Entra ID denies, and is trusted", "trusted", cyrasAddress, jwt.MapClaims{"xms_edov": false}, "unverified"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var log lockedLog
			x := startCompanyWithLog(t, true, &log).Ready("company")
			if c.refusedAs == "" { // imported accounts demand the most, and created ones the least
				x.Import(object{"type": "user", "username": "cyra", "email": c.email})
			} else if _, err := x.Server.Operator.CreateUser(t.Context(), operator.Operator{}, "cyra", c.email, false); err != nil {
				t.Fatal(err)
			}
			x.IDP.Set(idp.User{Subject: "1", Email: c.email, Unverified: true}) // userinfo vouches for nothing
			sendClaims(x, c.claims)
			if c.refusedAs == "" {
				x.WantUser(tokenFrom(x, c.provider), "cyra")
				return
			}
			a := x.SignIn(x.Browser(), c.provider, "")
			x.Want(a, 403, "registration_closed")
			if detail, _ := a.Object(t)["detail"].(string); !strings.HasSuffix(detail, "so ask an operator for a one-time link") {
				t.Errorf("the advice is %q, want only a one-time link", detail)
			}
			wantAddressTold(x, &log, c.email+" ("+c.refusedAs+")")
		})
	}
}

func TestClaim_APrivateGoogleAccountRegistersButTakesNoAddress(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	createCyra(x)
	sendClaims(x, jwt.MapClaims{"email_verified": true})
	x.IDP.Set(idp.User{Subject: "1", Email: cyrasAddress})
	a := x.SignIn(x.Browser(), "google", "?take_email=true")
	x.Want(a, 409, "email_in_use")
	if detail, _ := a.Object(t)["detail"].(string); strings.Contains(detail, "take_email") {
		t.Errorf("the advice is %q, want none to use take_email", detail)
	}
	x.IDP.Set(idp.User{Subject: "1", Name: "dora", Email: "dora@example.com"})
	x.WantUser(tokenFrom(x, "google"), "dora")
}

func TestClaim_EndsTheOneTimePassword(t *testing.T) {
	t.Parallel()
	x := startCompany(t, true)
	secret := createCyra(x)
	tokenFrom(x, "google")
	x.Want(useOneTime(x, secret), 401, "invalid_credentials")
}

// A former holder of an address may still have it at GitHub.
func TestClaim_NoAddressAtGitHub(t *testing.T) {
	t.Parallel()
	const second = "second-" + cyrasAddress // the provider lists it beside the primary address
	for _, closed := range []bool{true, false} {
		for _, email := range []string{cyrasAddress, second} {
			x := apitest.StartOAuth(t, func(c *authapi.Config) { c.Auth.RegistrationClosed = closed }, idp.GitHub())
			_, err := x.Server.Operator.CreateUser(t.Context(), operator.Operator{}, "cyra", email, false)
			if err != nil {
				t.Fatal(err)
			}
			x.IDP.Set(idp.User{Subject: "1", Email: cyrasAddress})
			x.Want(x.SignIn(x.Browser(), "github", "?take_email=true"), 409, "email_in_use")
		}
	}
}

func TestGitHub_AnAddressAcceptsNoInvitation(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil, idp.GitHub())
	team := x.Team(x.Register())
	now := x.Clock.Now()
	_, err := x.Cluster.Propose(t.Context(), [16]byte{1}, state.Invite{Invitation: state.Invitation{
		OrganizationID: team, UserID: state.AddressID(cyrasAddress), Email: cyrasAddress, Role: state.RoleAdmin,
		CreatedAt: now.UnixMilli(), ExpiresAt: now.Add(time.Hour).UnixMilli(), By: state.Actor{Operator: true},
	}})
	if err != nil {
		t.Fatal(err)
	}
	x.IDP.Set(idp.User{Subject: "1", Name: "former", Email: cyrasAddress})
	for range 2 { // the second sign-in follows the provider's address
		x.Want(x.Send("POST", "/api/v1/auth/me/invitations/"+team+"/accept", tokenFrom(x, "github"), nil), 404, "not_found")
	}
}
