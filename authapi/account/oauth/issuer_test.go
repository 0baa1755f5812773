package oauth_test

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/raftfsm/state"
)

// TestOAuth_IssuerChanges: a subject means something within its issuer only, whatever the provider is called here.
func TestOAuth_IssuerChanges(t *testing.T) {
	t.Parallel()
	for name, opts := range map[string][]idp.Option{"google": nil, "github": {idp.GitHub()}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var log lockedLog
			x := apitest.StartOAuth(t, func(cfg *authapi.Config) { cfg.Logger = slog.New(slog.NewJSONHandler(&log, nil)) }, opts...)
			next := idp.Start(t, func() time.Time { return x.Clock.Now() }, opts...)
			configure := func(at *idp.Server, previous ...string) {
				t.Helper()
				p := oauth.Provider{Name: name, ClientID: idp.ClientID, ClientSecret: idp.ClientSecret, PreviousIssuers: previous}
				if name == "google" {
					p.Issuer = at.URL
				} else {
					p.AuthURL, p.TokenURL, p.UserInfoURL = at.URL+"/authorize", at.URL+"/token", at.URL+"/user"
				}
				if err := x.Server.SetOAuth(oauth.Settings{RedirectURIs: []string{apitest.ReturnTo}, Providers: []oauth.Provider{p}}); err != nil {
					t.Fatal(err)
				}
				x.Ready(name)
			}
			signIn := func(at *idp.Server, mode string) apitest.Answer {
				t.Helper()
				b := x.Browser()
				return b.Get(apitest.CallbackPath(t, at.Authorize(t, b.Begin(name, apitest.SignInQuery(apitest.ReturnTo, mode)))))
			}
			x.Ready(name)

			// An account of a version that kept no issuer: it has the one that was configured at the upgrade.
			x.Cluster.SetLevel(2)
			a := signIn(x.IDP, "json")
			x.Want(a, 200, "")
			ada := x.WantUser(a.Object(t)["token"].(string), "ada")
			x.Cluster.SetLevel(state.Level)
			x.Want(signIn(x.IDP, "json"), 200, "")
			if strings.Contains(log.String(), "previous_issuer") {
				t.Errorf("a warning without a reason: %s", log.String())
			}

			configure(next)
			if !strings.Contains(log.String(), `"previous_issuer":"`+x.IDP.URL+`"`) {
				t.Errorf("no warning of the change: %s", log.String())
			}
			next.Set(idp.User{Subject: "1001", Name: "bob", Email: "bob@example.com"})
			a = signIn(next, "json")
			x.Want(a, 409, "issuer_changed")
			if !strings.Contains(a.Problem(t).Detail, "operator") {
				t.Errorf("detail %q", a.Problem(t).Detail)
			}
			if got := signIn(next, "code").Header.Get("Location"); !strings.Contains(got, "error=issuer_changed") {
				t.Errorf("Location %q", got)
			}
			// Who has a subject of nobody's gets an account, and its identity is of the new issuer.
			next.Set(idp.User{Subject: "1002", Name: "eve", Email: "eve@example.com"})
			a = signIn(next, "json")
			x.Want(a, 200, "")
			eve := x.WantUser(a.Object(t)["token"].(string), "eve")
			x.Want(x.Send("DELETE", "/api/v1/auth/identities/"+name, a.Object(t)["token"].(string), nil), 409, "last_sign_in")

			// The name is taken out, and used again.
			if err := x.Server.SetOAuth(oauth.Settings{}); err != nil {
				t.Fatal(err)
			}
			configure(next)
			next.Set(idp.User{Subject: "1001", Name: "bob", Email: "bob@example.com"})
			x.Want(signIn(next, "json"), 409, "issuer_changed")

			// The same issuer under another name: the operator says so.
			configure(next, x.IDP.URL)
			a = signIn(next, "json")
			x.Want(a, 200, "")
			if got := x.WantUser(a.Object(t)["token"].(string), "ada"); got != ada {
				t.Errorf("signed in as %s", got)
			}
			configure(x.IDP)
			x.Want(signIn(x.IDP, "json"), 200, "")
			x.IDP.Set(idp.User{Subject: "1002", Name: "mallory", Email: "mallory@example.com"})
			x.Want(signIn(x.IDP, "json"), 409, "issuer_changed")
			if i, err := x.Cluster.Identity(name, "1002"); err != nil || i.UserID != eve || i.Issuer != next.URL {
				t.Errorf("identity %+v, %v", i, err)
			}
		})
	}
}
