package oauth_test

import (
	"context"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
)

// fragment reads what came back behind the '#'.
func fragment(t *testing.T, a apitest.Answer) url.Values {
	t.Helper()
	base, rest, ok := strings.Cut(a.Header.Get("Location"), "#")
	if a.Status != 302 || !ok || base != apitest.ReturnTo {
		t.Fatalf("status %d, Location %q; want a fragment of %s; body %s", a.Status, a.Header.Get("Location"), apitest.ReturnTo, a.Body)
	}
	v, err := url.ParseQuery(rest)
	if err != nil {
		t.Fatalf("fragment %q: %v", rest, err)
	}
	return v
}

// proof is body with the password of the token's user, if there is one.
func proof(e *apitest.API, token string, body object) any {
	e.T.Helper()
	cl, err := e.Claims(token)
	if err != nil {
		e.T.Fatalf("verify a token: %v", err)
	}
	user, err := e.Cluster.User(cl.UserID)
	with := object{}
	if err == nil && user != nil && user.PasswordHash != "" {
		with["password"] = apitest.GoodPassword
	}
	maps.Copy(with, body)
	if len(with) == 0 {
		return nil
	}
	return with
}

// unlink takes an identity away as its owner does.
func unlink(e *apitest.API, token, provider string) apitest.Answer {
	e.T.Helper()
	return e.Send("DELETE", "/api/v1/auth/identities/"+provider, token, proof(e, token, object{}))
}

// beginLink begins a link in a browser and gives the callback that the provider sends it to.
func beginLink(x *apitest.OAuth, b *apitest.Browser, token, provider string, body object) string {
	x.T.Helper()
	a := b.Post("/api/v1/auth/identities/"+provider+"/link", token, proof(x.API, token, body))
	x.Want(a, 200, "")
	o := a.Object(x.T)
	if expires, err := time.Parse(time.RFC3339, o["expires_at"].(string)); err != nil || expires.Sub(x.Clock.Now()) > 10*time.Minute {
		x.T.Errorf("expires_at %v", o["expires_at"])
	}
	if url := o["authorization_url"].(string); !strings.Contains(a.Body, url) {
		x.T.Errorf("%s is not in the answer as it is: %s", url, a.Body)
	}
	return apitest.CallbackPath(x.T, x.IDP.Authorize(x.T, o["authorization_url"].(string)))
}

func identities(e *apitest.API, token string) (providers []string) {
	e.T.Helper()
	a := e.Send("GET", "/api/v1/auth/identities", token, nil)
	e.Want(a, 200, "")
	for _, i := range a.Object(e.T)["data"].([]any) {
		providers = append(providers, i.(object)["provider"].(string))
	}
	return providers
}

func TestIdentities_LinkAndUnlink(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	p := x.Register()
	b := x.Browser()
	if got := identities(x.API, p.Token); len(got) != 0 {
		t.Errorf("identities %v", got)
	}
	// The identity's address is the account's own: that is no reason against it, and none for it.
	x.IDP.Set(idp.User{Subject: "1", Name: "ada", Email: p.Email})
	a := b.Get(beginLink(x, b, p.Token, "google", nil))
	x.Want(a, 200, "")
	if o := a.Object(t); o["provider"] != "google" || o["subject"] != "1" || o["email"] != p.Email || o["created_at"] == nil || len(o) != 4 {
		t.Errorf("answer %v", o)
	}
	if got := identities(x.API, p.Token); !slices.Equal(got, []string{"google"}) {
		t.Errorf("identities %v", got)
	}
	// Now it signs in to that account, and the password still does.
	a = x.SignIn(b, "google", "")
	x.Want(a, 200, "")
	if id := x.WantUser(a.Object(t)["token"].(string), p.Name); id != p.ID {
		t.Errorf("signed in as %s", id)
	}
	x.Login(p)
	// Linking it again changes nothing; another one of the same provider has to wait for this one to go.
	x.Want(b.Get(beginLink(x, b, p.Token, "google", object{})), 200, "")
	x.IDP.Set(idp.User{Subject: "2", Name: "ada", Email: p.Email})
	x.Want(b.Get(beginLink(x, b, p.Token, "google", nil)), 409, "conflict")
	x.Want(unlink(x.API, p.Token, "google"), 204, "")
	x.Want(unlink(x.API, p.Token, "google"), 404, "not_found")
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/..%2Fgoogle", p.Token, nil), 400, "invalid_path")
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/GOOGLE", p.Token, nil), 404, "not_found")
	// Back to a page, in both ways.
	for mode, want := range map[string]string{"fragment": "#linked=google&state=mine", "code": "?linked=google&state=mine"} {
		a := b.Get(beginLink(x, b, p.Token, "google", object{"redirect_uri": apitest.ReturnTo, "response_mode": mode, "state": "mine"}))
		if got := a.Header.Get("Location"); a.Status != 302 || got != apitest.ReturnTo+want {
			t.Errorf("%s: status %d, Location %q", mode, a.Status, got)
		}
	}
	var events []string
	for _, e := range x.Events(p.Token, "?event=identity.*") {
		if e["actor"].(object)["id"] != p.ID || e["detail"].(object)["provider"] != "google" {
			t.Errorf("event %v", e)
		}
		events = append(events, e["event"].(string))
	}
	if want := []string{"identity.linked", "identity.unlinked", "identity.linked"}; !slices.Equal(events, want) {
		t.Errorf("events %v, want %v", events, want)
	}
}

func TestIdentities_TakenByAnother(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	a := x.SignIn(x.Browser(), "google", "")
	x.Want(a, 200, "")
	owner := x.WantUser(a.Object(t)["token"].(string), "ada")
	thief := x.Register()
	b := x.Browser()
	x.Want(b.Get(beginLink(x, b, thief.Token, "google", nil)), 409, "identity_taken")
	if v := fragment(t, b.Get(beginLink(x, b, thief.Token, "google", object{"redirect_uri": apitest.ReturnTo}))); v.Get("error") != "identity_taken" {
		t.Errorf("fragment %v", v)
	}
	x.ReasonAudited("google", "identity_taken")
	if i, err := x.Cluster.Identity("google", "1001"); err != nil || i.UserID != owner {
		t.Errorf("identity %+v, %v", i, err)
	}
	apitest.Eventually(t, "in the audit log of who tried", func() bool { return len(x.Events(thief.Token, "?event=oauth.failed")) == 1 })
}

// TestIdentities_NeverWithoutAWayIn goes through the ways in which an account could lose its last one.
func TestIdentities_NeverWithoutAWayIn(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	a := x.SignIn(b, "google", "")
	x.Want(a, 200, "")
	token := a.Object(t)["token"].(string)
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/google", token, nil), 409, "last_sign_in")
	// An identity of a provider that is not configured opens nothing.
	other := oauth.Provider{Name: "acme", Kind: "oidc", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret, Issuer: x.IDP.URL}
	google := oauth.Provider{Name: "google", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret, Issuer: x.IDP.URL}
	if err := x.Server.SetOAuth(oauth.Settings{Providers: []oauth.Provider{google, other}}); err != nil {
		t.Fatal(err)
	}
	x.Ready("google").Ready("acme")
	x.Want(b.Get(beginLink(x, b, token, "acme", nil)), 200, "")
	if err := x.Server.SetOAuth(oauth.Settings{Providers: []oauth.Provider{google}}); err != nil {
		t.Fatal(err)
	}
	x.Ready("google")
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/google", token, nil), 409, "last_sign_in")
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/acme", token, nil), 204, "")
	// With a password there is no last identity.
	x.Want(x.Send("POST", "/api/v1/auth/password", token, object{"new_password": apitest.GoodPassword}), 204, "")
	x.Want(unlink(x.API, token, "google"), 204, "")
	x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": "ada", "password": apitest.GoodPassword}), 200, "")
}

// TestOAuth_AfterTheEnd: an account that has ended takes its identities with it, and what was begun for it comes to nothing.
func TestOAuth_AfterTheEnd(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	a := x.SignIn(b, "google", "")
	x.Want(a, 200, "")
	token := a.Object(t)["token"].(string)
	id := x.WantUser(token, "ada")
	a = x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "code"))
	u, err := url.Parse(a.Header.Get("Location"))
	if err != nil || u.Query().Get("code") == "" {
		t.Fatalf("Location %q", a.Header.Get("Location"))
	}
	link := beginLink(x, b, token, "google", nil)
	x.Want(x.Send("DELETE", "/api/v1/auth/me", token, nil), 204, "")
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": u.Query().Get("code")}), 401, "invalid_code")
	x.Want(b.Get(link), 401, "session_ended")
	a = x.SignIn(b, "google", "")
	x.Want(a, 200, "")
	// The name of the ended account stays taken.
	users, err := x.Cluster.Users(id, 2)
	if err != nil || len(users) != 1 || !strings.HasPrefix(users[0].Username, "ada-") {
		t.Fatalf("new users: %+v, %v", users, err)
	}
	if again := x.WantUser(a.Object(t)["token"].(string), users[0].Username); again == id {
		t.Error("the account that had ended was signed in to")
	}
}

func TestPassword_TheFirstOne(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	a := x.SignIn(b, "google", "")
	x.Want(a, 200, "")
	token := a.Object(t)["token"].(string)
	if got := x.Fields(x.Send("POST", "/api/v1/auth/password", token, object{"current_password": "guess", "new_password": "short"})); !got["current_password"] || !got["new_password"] {
		t.Errorf("fields %v", got)
	}
	other := x.SignIn(b, "google", "").Object(t)["token"].(string)
	x.Clock.Advance(10 * time.Minute)
	// A token that was stolen is no proof that its owner sits there.
	x.Want(x.Send("POST", "/api/v1/auth/password", token, object{"new_password": apitest.GoodPassword}), 403, "reauthentication_required")
	fresh := x.SignIn(b, "google", "").Object(t)["token"].(string)
	x.Want(x.Send("POST", "/api/v1/auth/password", fresh, object{"new_password": apitest.GoodPassword}), 204, "")
	x.Want(x.Send("GET", "/api/v1/auth/me", other, nil), 401, "invalid_credential") // other sessions end
	x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": "ada", "password": apitest.GoodPassword}), 200, "")
	// The second one needs the first.
	if got := x.Fields(x.Send("POST", "/api/v1/auth/password", fresh, object{"new_password": "another-" + apitest.GoodPassword})); !got["current_password"] {
		t.Errorf("fields %v", got)
	}
	x.Want(x.Send("POST", "/api/v1/auth/password", fresh, object{"current_password": "wrong", "new_password": "another-" + apitest.GoodPassword}), 401, "invalid_credentials")
}

// TestAttack_Link: somebody else's link, in either direction.
func TestAttack_Link(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(cfg *authapi.Config) {
		cfg.Auth.CookieSessions = true
		cfg.CORS.Origins = []string{apitest.PageOrigin}
	}).Ready("google")
	victim, attacker := x.Register(), x.Register()
	victims, attackers := x.Browser(), x.Browser()

	// The attacker begins, and makes the victim's browser finish: the victim's identity would open the attacker's account,
	// or the attacker's identity, the victim's.
	callback := beginLink(x, attackers, attacker.Token, "google", nil)
	x.Want(victims.Get(callback), 400, "invalid_state")
	x.ReasonAudited("google", "state_foreign")
	// Nor can a page of another origin begin for the victim with the victim's cookies.
	a := victims.Post("/api/v1/auth/login", "", object{"username": victim.Name, "password": apitest.GoodPassword}, "X-Session-Mode", "cookie")
	x.Want(a, 200, "")
	csrf := a.Object(t)["csrf_token"].(string)
	x.Want(victims.Post("/api/v1/auth/identities/google/link", "", nil), 403, "csrf_failed")
	x.Want(victims.Post("/api/v1/auth/identities/google/link", "", nil, "X-CSRF-Token", csrf, "Origin", "https://evil.example"), 403, "csrf_failed")
	a = victims.Post("/api/v1/auth/identities/google/link", "", object{"password": apitest.GoodPassword}, "X-CSRF-Token", csrf, "Origin", apitest.PageOrigin)
	x.Want(a, 200, "")
	// A page gets the cookie by a request with credentials.
	if a.Header.Get("Access-Control-Allow-Credentials") != "true" {
		t.Error("a page cannot keep the cookie of the link")
	}
	// A sign-in is no link and a link no sign-in: what was begun is what is finished.
	link := apitest.CallbackPath(t, x.IDP.Authorize(t, a.Object(t)["authorization_url"].(string)))
	a = victims.Get(link)
	x.Want(a, 200, "")
	if o := a.Object(t); o["token"] != nil || o["provider"] != "google" {
		t.Errorf("answer %v", o)
	}

	// Without a credential, or with a key, there is no link.
	x.Want(x.Send("POST", "/api/v1/auth/identities/google/link", "", nil), 401, "authentication_required")
	key := x.CreateKey(victim.Token, victim.Org, "*")["key"].(string)
	x.Want(x.Send("POST", "/api/v1/auth/identities/google/link", key, nil), 403, "forbidden")
	x.Want(x.Send("GET", "/api/v1/auth/identities", key, nil), 403, "forbidden")
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/google", key, nil), 403, "forbidden")
	x.Want(x.Send("POST", "/api/v1/auth/identities/google/link", victim.Token, object{"user_id": attacker.ID}), 400, "invalid_json")

	// Who signed out meanwhile links nothing.
	x.IDP.Set(idp.User{Subject: "5", Name: "x", Email: "x@example.com"})
	callback = beginLink(x, attackers, attacker.Token, "google", nil)
	x.Want(x.Send("POST", "/api/v1/auth/logout", attacker.Token, nil), 204, "")
	x.Want(attackers.Get(callback), 401, "session_ended")
	if i, err := x.Cluster.Identity("google", "5"); err != nil || i != nil {
		t.Errorf("identity %+v, %v", i, err)
	}
	x.ReasonAudited("google", "session_ended")
}

// TestIdentities_LinkGitHub: the address is for people; a list that cannot be read is no reason to fail.
func TestIdentities_LinkGitHub(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil, idp.GitHub())
	p := x.Register()
	b := x.Browser()
	x.IDP.Fail(idp.Faults{EmailsStatus: 404})
	a := b.Get(beginLink(x, b, p.Token, "github", nil))
	x.Want(a, 200, "")
	if o := a.Object(t); o["email"] != nil || o["subject"] != "1001" {
		t.Errorf("answer %v", o)
	}
	a = x.Send("GET", "/api/v1/auth/identities?limit=1", p.Token, nil)
	x.Want(a, 200, "")
	if !strings.Contains(a.Body, `"next_cursor":null`) {
		t.Errorf("answer %s", a.Body)
	}
	x.Fields(x.Send("GET", "/api/v1/auth/identities?limit=0", p.Token, nil))
}

// FuzzOAuthCallback sends whatever a provider, or an attacker in its place, may send, with the browser's cookie; STATE stands
// for the state that was begun.
func FuzzOAuthCallback(f *testing.F) {
	cfg, _, _, _ := apitest.NewConfig(func(cfg *authapi.Config) {
		cfg.Limit.Anonymous = apitest.Rule(1e9)
		cfg.OAuth = oauth.Settings{RedirectURIs: []string{apitest.ReturnTo}, Providers: []oauth.Provider{{
			Name: "google", ClientID: "id", ClientSecret: "secret", Issuer: "http://127.0.0.1:1",
			AuthURL: "http://127.0.0.1:1/a", TokenURL: "http://127.0.0.1:1/t", JWKSURL: "http://127.0.0.1:1/k", // nobody is there
		}}}
	})
	srv, err := authapi.New(cfg)
	if err != nil {
		f.Fatal(err)
	}
	f.Cleanup(func() {
		if err := srv.Shutdown(context.Background()); err != nil {
			f.Error(err)
		}
	})
	if err := srv.Operator.Maintain(context.Background()); err != nil {
		f.Fatal(err)
	}
	get := func(uri, cookie string) *fasthttp.Response {
		var ctx fasthttp.RequestCtx
		var req fasthttp.Request
		req.Header.SetRequestURI(uri)
		req.Header.SetHost("api.example.com")
		if cookie != "" {
			req.Header.Set("Cookie", cookie)
		}
		ctx.Init(&req, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)}, nil)
		srv.Handler()(&ctx)
		return &ctx.Response
	}
	for _, seed := range []string{
		"state=STATE&code=a", "state=STATE&code=a&iss=http://127.0.0.1:1", "state=STATE&error=access_denied&error_description=<script>",
		"state=STATE&error=%0d%0aSet-Cookie:%20a=b", "state=STATE&iss=https://evil.example&code=a", "state=STATE&state=x", "state=" + strings.Repeat("A", 43),
		"state=%00", "", "code=&state=STATE&redirect_uri=https://evil.example",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, query string) {
		begun := get("/api/v1/auth/google?redirect_uri="+url.QueryEscape(apitest.ReturnTo), "")
		to, err := url.Parse(string(begun.Header.Peek("Location")))
		cookie, _, _ := strings.Cut(string(begun.Header.Peek("Set-Cookie")), ";")
		if err != nil || cookie == "" {
			t.Fatalf("begin: %d %s", begun.StatusCode(), begun.Body())
		}
		res := get("/api/v1/auth/google/callback?"+strings.ReplaceAll(query, "STATE", to.Query().Get("state")), cookie)
		location := string(res.Header.Peek("Location"))
		switch {
		case res.StatusCode() != 302 && (res.StatusCode() < 400 || res.StatusCode() == 500):
			t.Fatalf("status %d: %s", res.StatusCode(), res.Body())
		case res.StatusCode() == 302 && (!strings.HasPrefix(location, apitest.ReturnTo+"#error=") || strings.ContainsAny(location, "\r\n<")):
			t.Fatalf("redirected to %q", location)
		}
	})
}

// TestAttack_StolenToken tries to turn a token into an account: everything that would outlive it needs more than the token.
func TestAttack_StolenToken(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(cfg *authapi.Config) {
		cfg.OAuth.Providers = append(cfg.OAuth.Providers, oauth.Provider{
			Name: "beta", Kind: "oidc", ClientID: idp.ClientID, ClientSecret: idp.ClientSecret, Issuer: cfg.OAuth.Providers[0].Issuer})
	}).Ready("google").Ready("beta")
	const link, unlink = "/api/v1/auth/identities/beta/link", "/api/v1/auth/identities/google"

	// Without a password: a sign-in of the last ten minutes.
	owner := x.Browser()
	token := x.SignIn(owner, "google", "").Object(t)["token"].(string)
	x.Clock.Advance(10 * time.Minute)
	x.Want(x.Send("POST", link, token, nil), 403, "reauthentication_required")
	x.Want(x.Send("POST", link, token, object{"password": "a guess that is long"}), 403, "reauthentication_required")
	x.Want(x.Send("POST", "/api/v1/auth/password", token, object{"new_password": apitest.GoodPassword}), 403, "reauthentication_required")
	x.Want(x.Send("DELETE", unlink, token, nil), 403, "reauthentication_required")
	fresh := x.SignIn(owner, "google", "").Object(t)["token"].(string)
	x.Want(owner.Get(beginLink(x, owner, fresh, "beta", nil)), 200, "")
	x.Want(x.Send("DELETE", unlink, fresh, nil), 204, "")

	// With a password: the password, however fresh the sign-in is, and guesses count as at a sign-in.
	p := x.Register()
	x.IDP.Set(idp.User{Subject: "2", Name: "bob", Email: p.Email})
	x.Want(owner.Get(beginLink(x, owner, p.Token, "google", nil)), 200, "")
	for _, c := range []struct{ method, path string }{{"POST", link}, {"DELETE", unlink}} {
		if got := x.Fields(x.Send(c.method, c.path, p.Token, nil)); !got["password"] {
			t.Errorf("%s %s: fields %v", c.method, c.path, got)
		}
		x.Want(x.Send(c.method, c.path, p.Token, object{"password": "a guess that is long"}), 401, "invalid_credentials")
	}
	for range 8 {
		x.Want(x.Send("POST", link, p.Token, object{"password": "a guess that is long"}), 401, "invalid_credentials")
	}
	x.Want(x.Send("DELETE", unlink, p.Token, object{"password": "a guess that is long"}), 429, "rate_limit_exceeded")
	if got := identities(x.API, p.Token); !slices.Equal(got, []string{"google"}) {
		t.Errorf("identities %v", got)
	}
}
