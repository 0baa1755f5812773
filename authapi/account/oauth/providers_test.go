package oauth_test

import (
	"net/url"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
)

// TestOAuth_BuiltInEndpoints shows that a redirect to the real providers is made without asking anybody.
func TestOAuth_BuiltInEndpoints(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.PublicURL = apitest.PublicURL
		cfg.OAuth.Providers = []oauth.Provider{
			{Name: "google", ClientID: "g-id", ClientSecret: "g-secret"}, {Name: "github", ClientID: "h-id", ClientSecret: "h-secret"},
		}
	})
	for _, want := range []struct{ provider, base, client, scope string }{
		{"google", "https://accounts.google.com/o/oauth2/v2/auth", "g-id", "openid email profile"},
		{"github", "https://github.com/login/oauth/authorize", "h-id", "user:email"},
	} {
		index := e.Cluster.Index()
		a := e.Do("GET", "/api/v1/auth/"+want.provider, "")
		e.Want(a, 302, "")
		apitest.WantHeaders(t, a)
		if a.Header.Get("Cache-Control") != "no-store" || e.Cluster.Index() != index {
			t.Errorf("%s: Cache-Control %q, %d entries written", want.provider, a.Header.Get("Cache-Control"), e.Cluster.Index()-index)
		}
		u, err := url.Parse(a.Header.Get("Location"))
		if err != nil {
			t.Fatal(err)
		}
		q := u.Query()
		u.RawQuery = ""
		if u.String() != want.base {
			t.Errorf("%s: to %s, want %s", want.provider, u, want.base)
		}
		for name, value := range map[string]string{
			"client_id": want.client, "response_type": "code", "scope": want.scope, "code_challenge_method": "S256",
			"redirect_uri": apitest.PublicURL + "/api/v1/auth/" + want.provider + "/callback",
		} {
			if q.Get(name) != value {
				t.Errorf("%s: %s = %q, want %q", want.provider, name, q.Get(name), value)
			}
		}
		if len(q.Get("state")) != 43 || len(q.Get("code_challenge")) != 43 || (q.Get("nonce") != "") != (want.provider == "google") {
			t.Errorf("%s: state %q, challenge %q, nonce %q", want.provider, q.Get("state"), q.Get("code_challenge"), q.Get("nonce"))
		}
		cookie := a.Header.Get("Set-Cookie")
		for _, part := range []string{"__Host-sluice-oauth-" + q.Get("state")[:8] + "=", "; HttpOnly", "; secure", "; SameSite=Lax", "; path=/", "; max-age=600"} {
			if !strings.Contains(cookie, part) {
				t.Errorf("%s: cookie %q has no %q", want.provider, cookie, part)
			}
		}
		if again := e.Do("GET", "/api/v1/auth/"+want.provider, ""); again.Header.Get("Location") == a.Header.Get("Location") {
			t.Errorf("%s: the same state twice", want.provider)
		}
	}
	e.Want(e.Do("GET", "/api/v1/auth/gitlab", ""), 404, "provider_not_configured")
	e.Want(e.Do("GET", "/api/v1/auth/gitlab/callback?state=x", ""), 404, "provider_not_configured")
	e.Want(e.Do("POST", "/api/v1/auth/google", ""), 405, "method_not_allowed")
	e.Want(e.Do("GET", "/api/v1/auth/login", ""), 405, "method_not_allowed")
}

func TestOAuth_NotConfigured(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, nil)
	p := e.Register()
	for _, path := range []string{"/api/v1/auth/google", "/api/v1/auth/github", "/api/v1/auth/google/callback"} {
		e.Want(e.Do("GET", path, ""), 404, "provider_not_configured")
	}
	e.Want(e.Send("POST", "/api/v1/auth/identities/google/link", p.Token, nil), 404, "provider_not_configured")
}

// TestOAuth_PlainNamesWithoutTLS is the development setup: no public URL, callbacks of the name that the client used.
func TestOAuth_PlainNamesWithoutTLS(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(cfg *authapi.Config) {
		cfg.OAuth.Providers = []oauth.Provider{{Name: "google", ClientID: "id", ClientSecret: "secret"}}
	})
	a := e.Do("GET", "/api/v1/auth/google", "", "Host", "localhost:8080")
	e.Want(a, 302, "")
	u, err := url.Parse(a.Header.Get("Location"))
	if err != nil || u.Query().Get("redirect_uri") != "http://localhost:8080/api/v1/auth/google/callback" {
		t.Errorf("Location %q", a.Header.Get("Location"))
	}
	if cookie := a.Header.Get("Set-Cookie"); !strings.HasPrefix(cookie, "sluice-oauth-") || strings.Contains(cookie, "secure") {
		t.Errorf("cookie %q", cookie)
	}
}

func TestOAuth_SetOAuth(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	begun := x.IDP.Authorize(t, b.Begin("google", ""))
	if err := x.Server.SetOAuth(oauth.Settings{Providers: []oauth.Provider{{Name: "google"}}}); err == nil || !strings.Contains(err.Error(), "client id is missing") {
		t.Errorf("a provider without a client: %v", err)
	}
	good := oauth.Settings{Providers: []oauth.Provider{
		{Name: "acme", Kind: "oidc", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret, Issuer: x.IDP.URL},
		{Name: "google", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret, Issuer: x.IDP.URL},
	}}
	if err := x.Server.SetOAuth(good); err != nil {
		t.Fatal(err)
	}
	x.Want(x.Do("GET", "/api/v1/auth/google", ""), 302, "") // known as before
	x.Ready("acme")
	x.Want(b.Get(apitest.CallbackPath(t, begun)), 200, "") // what was begun before goes on
	x.Want(x.Do("GET", "/api/v1/auth/github", ""), 404, "provider_not_configured")
	x.Want(x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(apitest.ReturnTo, ""), ""), 400, "invalid_redirect_uri")
	// A third provider needs no code; its users are others than Google's.
	x.IDP.Set(idp.User{Subject: "1001", Name: "ada", Email: "ada@acme.example"})
	a := x.SignIn(b, "acme", "")
	x.Want(a, 200, "")
	if name := x.Send("GET", "/api/v1/auth/me", a.Object(t)["token"].(string), nil).Object(t)["user"].(object)["username"]; name == "ada" {
		t.Error("a subject of one provider signed in to the account of another's")
	}
	for _, bad := range []oauth.Settings{
		{Providers: []oauth.Provider{{Name: "login", Kind: "oidc", ClientID: "x", Issuer: x.IDP.URL}}},
		{Providers: []oauth.Provider{{Name: "identities", Kind: "oidc", ClientID: "x", Issuer: x.IDP.URL}}},
		{Providers: []oauth.Provider{{Name: "A", Kind: "oidc", ClientID: "x", Issuer: x.IDP.URL}}},
		{Providers: []oauth.Provider{{Name: "a", Kind: "saml", ClientID: "x", Issuer: x.IDP.URL}}},
		{Providers: []oauth.Provider{{Name: "a", Kind: "oidc", ClientID: "x"}}},
		{Providers: []oauth.Provider{{Name: "a", Kind: "github", ClientID: "x"}}},
		{Providers: []oauth.Provider{good.Providers[0], good.Providers[0]}},
		{RedirectURIs: []string{"javascript:alert(1)"}},
	} {
		if err := x.Server.SetOAuth(bad); err == nil {
			t.Errorf("accepted %+v", bad)
		}
	}
}

func TestCheckRedirectURI(t *testing.T) {
	t.Parallel()
	for uri, ok := range map[string]bool{
		"https://a.example/x": true, "https://a.example": true, "https://a.example/x?y=z": true, "http://localhost:3000/x": true, "http://127.0.0.1/x": true,
		"com.example.app:/x": true, "com.example.app://x": true, "http://a.example/x": false, "https://a.example/#": false, "https://a.example/#x": false, "/x": false,
		"javascript:alert(1)": false, "data:text/html,x": false, "file:///etc/passwd": false, "https:///x": false, "https://u:p@a.example/": false, "": false,
		"https://a.example/" + strings.Repeat("x", 1024): false, "https://a.example/\n": false, "intent://x": false,
	} {
		if err := oauth.CheckRedirectURI(uri, true); (err == nil) != ok {
			t.Errorf("%q: %v", uri, err)
		}
	}
	if err := oauth.CheckRedirectURI("http://a.example/x", false); err != nil {
		t.Errorf("http where the API has no TLS either: %v", err)
	}
}
