package oauth_test

import (
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/account/oauth"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

func TestOAuth_SignInAndAgain(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	x.IDP.Set(idp.User{Subject: "77", Name: "Ada Lovelace!", Email: "ada@Example.com"})
	b := x.Browser()
	// Without a target the answer is the tokens themselves.
	a := x.SignIn(b, "google", "")
	x.Want(a, 200, "")
	apitest.WantHeaders(t, a)
	o := a.Object(t)
	if a.Header.Get("Cache-Control") != "no-store" || o["token_type"] != "Bearer" || o["refresh_token"] == "" {
		t.Errorf("answer %v, %v", o, a.Header)
	}
	if len(b.Cookies) != 0 {
		t.Errorf("cookies left: %v", b.Cookies)
	}
	id := x.WantUser(o["token"].(string), "ada-lovelace")
	u, err := x.Cluster.User(id)
	if err != nil || u.Email != "ada@example.com" || u.PasswordHash != "" {
		t.Errorf("user %+v, %v", u, err)
	}
	events := x.Events(o["token"].(string), "")
	if got := apitest.EventNames(events); !slices.Equal(got, []string{"session.created", "organization.created", "user.registered"}) {
		t.Errorf("events %v", got)
	}
	if d := events[0]["detail"].(object); d["provider"] != "google" {
		t.Errorf("detail %v", d)
	}
	// Again, to a page: in the fragment. That the person has another address and name by now changes nothing.
	x.IDP.Set(idp.User{Subject: "77", Name: "other", Email: "moved@example.com", Unverified: true})
	v := fragment(t, x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "")))
	if got := x.WantUser(v.Get("token"), "ada-lovelace"); got != id {
		t.Errorf("another user: %s, want %s", got, id)
	}
	if expires, err := time.Parse(time.RFC3339, v.Get("expires_at")); err != nil || !expires.After(x.Clock.Now()) || v.Get("error") != "" {
		t.Errorf("fragment %v", v)
	}
	x.Want(x.Send("POST", "/api/v1/auth/refresh", "", object{"refresh_token": v.Get("refresh_token")}), 200, "")
	if got := apitest.EventNames(x.Events(v.Get("token"), "?event=session.*")); len(got) != 2 {
		t.Errorf("sessions %v", got)
	}
	// No password works for such an account.
	x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": "ada-lovelace", "password": apitest.GoodPassword}), 401, "invalid_credentials")
}

// TestOAuth_GitHub is the same with GitHub, whose answers have another form.
func TestOAuth_GitHub(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil, idp.GitHub())
	x.IDP.Set(idp.User{Subject: "77", Name: "octo-cat", Email: "github@example.com"})
	b := x.Browser()
	v := fragment(t, x.SignIn(b, "github", apitest.SignInQuery(apitest.ReturnTo, "fragment")))
	id := x.WantUser(v.Get("token"), "octo-cat")
	if got := x.IDP.Requests("/user/emails"); got != 1 {
		t.Errorf("asked for e-mails %d times", got)
	}
	// An identity that is known signs in even if its address cannot be read.
	x.IDP.Fail(idp.Faults{EmailsStatus: 500})
	if got := x.WantUser(fragment(t, x.SignIn(b, "github", apitest.SignInQuery(apitest.ReturnTo, ""))).Get("token"), "octo-cat"); got != id {
		t.Errorf("another user: %s, want %s", got, id)
	}
	if i, err := x.Cluster.Identity("github", "77"); err != nil || i == nil || i.UserID != id {
		t.Errorf("identity %+v, %v", i, err)
	}
	x.IDP.Set(idp.User{Subject: "78", Name: "new", Email: "new@example.com"})
	if got := fragment(t, x.SignIn(b, "github", apitest.SignInQuery(apitest.ReturnTo, ""))).Get("error"); got != "provider_error" {
		t.Errorf("error %q", got)
	}
	x.IDP.Fail(idp.Faults{})
	x.IDP.Set(idp.User{Subject: "78", Name: "new", Email: "new@example.com", Unverified: true})
	x.Want(x.SignIn(b, "github", ""), 409, "email_not_verified")
	x.IDP.Set(idp.User{Subject: "0", Name: "nobody", Email: "nobody@example.com"})
	x.Want(x.SignIn(b, "github", ""), 502, "provider_error")
	x.IDP.Set(idp.User{Subject: "79", Name: "eve", Email: "eve@example.com"})
	// A code that another flow got, with the wrong verifier.
	other := x.Browser()
	location := x.IDP.Authorize(t, other.Begin("github", ""))
	x.Want(b.Get(withCode(t, apitest.CallbackPath(t, x.IDP.Authorize(t, b.Begin("github", ""))), codeOf(t, location))), 401, "invalid_code")
}

// TestOAuth_GitHubErrors: what the person can mend says so, and for the rest the log names what the operator has to change.
func TestOAuth_GitHubErrors(t *testing.T) {
	t.Parallel()
	var log lockedLog
	x := apitest.StartOAuth(t, func(cfg *authapi.Config) { cfg.Logger = slog.New(slog.NewJSONHandler(&log, nil)) }, idp.GitHub())
	x.IDP.Set(idp.User{Subject: "80", Name: "ada", Email: "ada@example.com"})
	for _, c := range []struct {
		faults idp.Faults
		status int
		code   string
		log    string
	}{
		{idp.Faults{TokenBody: `{"error":"unverified_user_email"}`}, 409, "email_not_verified", ""},
		{idp.Faults{TokenBody: `{"error":"bad_verification_code"}`}, 401, "invalid_code", ""},
		{idp.Faults{TokenBody: `{"error":"incorrect_client_credentials"}`}, 502, "provider_error", "client_id or client_secret may be wrong, or the client may not be registered there for client_secret_post"},
		{idp.Faults{TokenBody: `{"error":"redirect_uri_mismatch"}`}, 502, "provider_error", "public_url"},
		{idp.Faults{EmailsStatus: 403}, 502, "provider_error", "Email addresses: read"},
	} {
		x.IDP.Fail(c.faults)
		x.Want(x.SignIn(x.Browser(), "github", ""), c.status, c.code)
		if !strings.Contains(log.String(), c.log) {
			t.Errorf("%+v: the log does not name %s", c.faults, c.log)
		}
	}
	x.IDP.Fail(idp.Faults{})
	x.Want(x.SignIn(x.Browser(), "github", ""), 200, "")
}

func TestOAuth_CodeIsExchangedOnce(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(cfg *authapi.Config) { cfg.Auth.CookieSessions = true }).Ready("google")
	b := x.Browser()
	code := func(redirect string) string {
		t.Helper()
		a := x.SignIn(b, "google", apitest.SignInQuery(redirect, "code")+"&state=client%20state%26")
		x.Want(a, 302, "")
		rest, ok := strings.CutPrefix(a.Header.Get("Location"), redirect)
		if !ok || strings.Contains(rest, "#") || strings.Contains(rest, "token") || len(rest) < 2 {
			t.Fatalf("Location %q", a.Header.Get("Location"))
		}
		v, err := url.ParseQuery(rest[1:])
		if err != nil || v.Get("state") != "client state&" {
			t.Fatalf("query %q: %v", rest, err)
		}
		return v.Get("code")
	}
	first := code(apitest.ReturnTo)
	if len(x.OperatorEvents("session.created")) != 0 {
		t.Error("a session before the code was exchanged")
	}
	a := x.Send("POST", "/api/v1/auth/exchange", "", object{"code": first})
	x.Want(a, 200, "")
	id := x.WantUser(a.Object(t)["token"].(string), "ada")
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": first}), 401, "invalid_code")
	x.ReasonAudited("google", "code_reused")

	// With a query in the target, and with cookies in place of tokens.
	a = x.Send("POST", "/api/v1/auth/exchange", "", object{"code": code(apitest.ReturnTo + "?from=sluice")}, "X-Session-Mode", "cookie")
	x.Want(a, 200, "")
	if o := a.Object(t); o["csrf_token"] == nil || o["token"] != nil || len(a.Header.Values("Set-Cookie")) != 3 {
		t.Errorf("answer %v with %d cookies", o, len(a.Header.Values("Set-Cookie")))
	}

	late := code(apitest.ReturnTo)
	x.Clock.Advance(time.Minute)
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": late}), 401, "invalid_code")
	x.ReasonAudited("google", "code_expired")
	for name, bad := range map[string]string{
		"made up": "x", "cut": late[:len(late)-4], "respelled": late + "=", "a state": anyState(b, t, "google"), "long": strings.Repeat("A", 9000),
	} {
		if a := x.Send("POST", "/api/v1/auth/exchange", "", object{"code": bad}); a.Status != 401 || a.Problem(t).Code != "invalid_code" {
			t.Errorf("%s: %d %s", name, a.Status, a.Body)
		}
	}
	x.ReasonAudited("", "code_invalid")
	x.Fields(x.Send("POST", "/api/v1/auth/exchange", "", object{}))
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": "x", "provider": "google"}), 400, "invalid_json")

	// What a code stands for is looked at when it is used.
	gone := code(apitest.ReturnTo)
	u, err := x.Cluster.User(id)
	if err != nil {
		t.Fatal(err)
	}
	u.DisabledAt = 1
	x.Cluster.PutUser(*u)
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": gone}), 403, "forbidden")
}

// anyState is the sealed state of a sign-in that is begun and not finished.
func anyState(b *apitest.Browser, t *testing.T, provider string) string {
	t.Helper()
	b.Begin(provider, "")
	for name, value := range b.Cookies {
		if strings.Contains(name, "sluice-oauth-") {
			return value
		}
	}
	t.Fatal("no cookie of a state")
	return ""
}

// TestOAuth_RedirectTargets shows that nothing but the exact list is redirected to, however it is spelled.
func TestOAuth_RedirectTargets(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	for _, uri := range []string{
		"https://evil.example/", "https://app.example.com", "https://app.example.com/", apitest.ReturnTo + "/", apitest.ReturnTo + "?x=1", apitest.ReturnTo + "#x",
		"https://app.example.com/signed-in/../other", "https://APP.example.com/signed-in", "HTTPS://app.example.com/signed-in",
		"https://app.example.com:443/signed-in", "https://app.example.com@evil.example/signed-in", "https://app.example.com.evil.example/signed-in",
		"http://app.example.com/signed-in", "//app.example.com/signed-in", "/signed-in", "https:app.example.com/signed-in", `https:\\app.example.com\signed-in`,
		"https://app.example.com/signed-in%2f..", "https://app.example.com/signed%2din", "https://app.example.com/signed-in\r\nSet-Cookie: a=b",
		"https://app.example.com/signed-in\x00", " " + apitest.ReturnTo, apitest.ReturnTo + " ", "javascript:alert(1)", "data:text/html,x", "https://app.example.com%2fsigned-in",
		"https%3A%2F%2Fapp.example.com%2Fsigned-in", "https://app.example.com\u3002evil.example/signed-in", "https://xn--app.example.com/signed-in",
	} {
		a := x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(uri, ""), "")
		if a.Status != 400 || a.Problem(t).Code != "invalid_redirect_uri" || a.Header.Get("Location") != "" {
			t.Errorf("%q: status %d, Location %q", uri, a.Status, a.Header.Get("Location"))
		}
		p := x.Register()
		a = x.Send("POST", "/api/v1/auth/identities/google/link", p.Token, object{"redirect_uri": uri})
		if a.Status != 400 || a.Problem(t).Code != "invalid_redirect_uri" {
			t.Errorf("link to %q: status %d", uri, a.Status)
		}
	}
	x.ReasonAudited("google", "invalid_redirect_uri")
	// Two of them mean one thing here and another there.
	x.Want(x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(apitest.ReturnTo, "")+"&redirect_uri=https%3A%2F%2Fevil.example", ""), 400, "invalid_redirect_uri")
	x.Fields(x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(apitest.ReturnTo, "form_post"), ""))
	x.Fields(x.Do("GET", "/api/v1/auth/google?state=%0d%0ax", ""))
	x.Fields(x.Do("GET", "/api/v1/auth/google?state="+strings.Repeat("x", 513), ""))
	x.Fields(x.Do("GET", "/api/v1/auth/google?state=a&state=b", ""))
	// What the callback is told about a target says nothing.
	b := x.Browser()
	a := b.Get(apitest.CallbackPath(t, x.IDP.Authorize(t, b.Begin("google", ""))) + "&redirect_uri=https%3A%2F%2Fevil.example&response_mode=fragment")
	x.Want(a, 200, "")
	// JSON on request, though there is a target.
	x.Want(x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "json")), 200, "")
}

func TestOAuth_EmailsOfOthers(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	owner := x.Register()
	b := x.Browser()
	for _, c := range []struct {
		name, want string
		user       idp.User
	}{
		{"in use", "email_in_use", idp.User{Subject: "666", Name: "eve", Email: strings.ToUpper(owner.Email)}},
		{"in use, not verified", "email_not_verified", idp.User{Subject: "667", Name: "eve", Email: owner.Email, Unverified: true}},
		{"not verified", "email_not_verified", idp.User{Subject: "668", Name: "eve", Email: "eve@example.com", Unverified: true}},
		{"none", "email_not_verified", idp.User{Subject: "669", Name: "eve"}},
		{"no address", "email_not_verified", idp.User{Subject: "670", Name: "eve", Email: "eve at example"}},
	} {
		x.IDP.Set(c.user)
		x.Want(x.SignIn(b, "google", ""), 409, c.want)
		v := fragment(t, x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "")))
		if v.Get("error") != c.want || v.Get("token") != "" || v.Get("error_description") == "" {
			t.Errorf("%s: %v", c.name, v)
		}
		a := x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "code"))
		if got := a.Header.Get("Location"); !strings.HasPrefix(got, apitest.ReturnTo+"?error="+c.want+"&") {
			t.Errorf("%s: Location %q", c.name, got)
		}
		if i, err := x.Cluster.Identity("google", c.user.Subject); i != nil || err != nil {
			t.Errorf("%s: identity %+v, %v", c.name, i, err)
		}
		x.ReasonAudited("google", c.want)
	}
	// The account's owner gets to see it.
	apitest.Eventually(t, "the owner sees it", func() bool { return len(x.Events(owner.Token, "?event=oauth.failed")) == 1 })
	// An address that the ID token does not have is asked for.
	x.IDP.Set(idp.User{Subject: "671", Name: "frank", Email: "frank@example.com", NoEmail: true})
	x.Want(x.SignIn(b, "google", ""), 200, "")
	x.IDP.Set(idp.User{Subject: "672", Name: "grace", Email: "grace@example.com", NoEmail: true})
	x.IDP.Fail(idp.Faults{UserInfoSubject: "671"})
	x.Want(x.SignIn(b, "google", ""), 502, "provider_error")
}

func TestOAuth_AuditsEachRefusedAddress(t *testing.T) {
	t.Parallel()
	for people, more := range map[int]bool{4: false, 30: true} {
		x := apitest.StartOAuth(t, nil).Ready("google")
		for i := range people {
			x.IDP.Set(idp.User{Subject: fmt.Sprint(i), Name: "eve", Email: fmt.Sprintf("eve%d@example.com", i), Unverified: true})
			x.Want(x.SignIn(x.Browser(), "google", ""), 409, "email_not_verified")
		}
		x.ReasonAudited("google", "email_not_verified")
		x.Clock.Advance(61 * time.Second)
		apitest.Eventually(t, "the events name each person, or say that they do not", func() bool {
			events := x.OperatorEvents("oauth.failed")
			text := fmt.Sprint(events)
			return len(events) <= 2 && strings.Count(text, "@example.com") >= min(people, 10) && strings.Contains(text, "and more") == more
		})
	}
}

// TestOAuth_EmailVerified: providers say in different ways, or not at all, that they have verified an address.
func TestOAuth_EmailVerified(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) {
		trusted := c.OAuth.Providers[0]
		trusted.Name, trusted.Kind, trusted.TrustEmail = "trusted", oauth.KindOIDC, true
		c.OAuth.Providers = append(c.OAuth.Providers, trusted)
	}).Ready("google").Ready("trusted")
	claims := func(email, verified any) func(jwt.MapClaims) {
		return func(c jwt.MapClaims) {
			delete(c, "email")
			delete(c, "email_verified")
			if email != nil {
				c["email"] = email
			}
			if verified != nil {
				c["email_verified"] = verified
			}
		}
	}
	owner := x.Register()
	for i, c := range []struct {
		name            string
		email, verified any // in the ID token; nil: missing
		unverified      bool
		asked           int // how often /userinfo is
		plain, trusted  int // statuses
	}{
		{"Okta", true, nil, false, 1, 200, 200},
		{"Entra ID", true, nil, true, 1, 409, 200},
		{"authentik", true, false, true, 0, 409, 200},
		{"as text", true, "true", true, 0, 200, 200},
		{"as text, not verified", true, "false", false, 0, 409, 200},
		{"at userinfo only", nil, nil, false, 1, 200, 200},
		{"at userinfo only, not verified", nil, nil, true, 1, 409, 200},
	} {
		for provider, want := range map[string]int{"google": c.plain, "trusted": c.trusted} {
			user := idp.User{Subject: provider + strconv.Itoa(i), Name: "somebody", Email: provider + strconv.Itoa(i) + "@example.com", Unverified: c.unverified}
			email := c.email
			if email != nil {
				email = user.Email
			}
			x.IDP.Set(user)
			x.IDP.Fail(idp.Faults{Claims: claims(email, c.verified)})
			before := x.IDP.Requests("/userinfo")
			a := x.SignIn(x.Browser(), provider, "")
			if a.Status != want {
				t.Errorf("%s at %s: status %d, want %d; %s", c.name, provider, a.Status, want, a.Body)
			}
			if asked := x.IDP.Requests("/userinfo") - before; provider == "google" && asked != c.asked {
				t.Errorf("%s: asked /userinfo %d times, want %d", c.name, asked, c.asked)
			}
		}
	}
	// Trust in addresses opens no account that has one of them already.
	x.IDP.Set(idp.User{Subject: "eve", Name: "eve", Email: owner.Email, Unverified: true})
	x.Want(x.SignIn(x.Browser(), "trusted", ""), 409, "email_in_use")

	for _, p := range []oauth.Provider{
		{Name: "google", ClientID: "a", TrustEmail: true}, {Name: "github", ClientID: "a", TrustEmail: true},
		{Name: "acme", Kind: oauth.KindOIDC, Issuer: "https://accounts.google.com", ClientID: "a", TrustEmail: true},
	} {
		if err := x.Server.SetOAuth(oauth.Settings{Providers: []oauth.Provider{p}}); !errors.Is(err, oauth.ErrTrustEmail) {
			t.Errorf("addresses of %s can be trusted: %v", p.Name, err)
		}
	}
}

// TestOAuth_TakeEmail: whoever registered an address first does not keep its owner out.
func TestOAuth_TakeEmail(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(c *authapi.Config) {
		trusted := c.OAuth.Providers[0]
		trusted.Name, trusted.Kind, trusted.TrustEmail = "trusted", oauth.KindOIDC, true
		c.OAuth.Providers = append(c.OAuth.Providers, trusted)
	}).Ready("google").Ready("trusted")
	stranger := x.Register()
	user := idp.User{Subject: "5", Name: "victim", Email: stranger.Email}
	x.IDP.Set(user)
	x.Want(x.SignIn(x.Browser(), "google", ""), 409, "email_in_use")
	taken := x.SignIn(x.Browser(), "google", "?take_email=false")
	x.Want(taken, 409, "email_in_use")
	if detail, _ := taken.Object(t)["detail"].(string); strings.ContainsAny(detail, "=_") {
		t.Errorf("the detail is %q, want no parameter: sign-in pages show it", detail)
	}
	x.Fields(x.Do("GET", "/api/v1/auth/google?take_email=yes", ""))

	x.IDP.Set(idp.User{Subject: "6", Name: "eve", Email: stranger.Email, Unverified: true})
	x.Want(x.SignIn(x.Browser(), "google", "?take_email=true"), 409, "email_not_verified")
	x.Want(x.SignIn(x.Browser(), "trusted", "?take_email=true"), 409, "email_in_use") // trust takes nothing away
	x.IDP.Set(user)

	a := x.SignIn(x.Browser(), "google", "?take_email=true")
	x.Want(a, 200, "")
	token := a.Object(t)["token"].(string)
	me := func(token string) object {
		t.Helper()
		a := x.Send("GET", "/api/v1/auth/me", token, nil)
		x.Want(a, 200, "")
		return a.Object(t)["user"].(object)
	}
	if owner := me(token); owner["email"] != stranger.Email || owner["id"] == stranger.ID {
		t.Errorf("the owner is %v", owner)
	}
	if other := me(stranger.Token); other["email"] != "" || other["username"] != stranger.Name {
		t.Errorf("the stranger is %v", other)
	}
	x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": stranger.Name, "password": apitest.GoodPassword}), 200, "")
	x.Want(x.Send("POST", "/api/v1/auth/login", "", object{"username": stranger.Email, "password": apitest.GoodPassword}), 401, "invalid_credentials")
	if e := x.Events(token, "?event=user.email_taken"); len(e) != 1 {
		t.Errorf("the owner's audit log has %v", e)
	}
	lost := x.Events(stranger.Token, "?event=user.email_lost")
	if len(lost) != 1 || lost[0]["ip"] != nil || strings.Contains(apitest.Encode(lost), me(token)["id"].(string)) {
		t.Errorf("the stranger's audit log has %v", lost)
	}

	// A provider has verified it now, so nobody else takes it, whatever happens to the identity.
	x.IDP.Set(idp.User{Subject: "7", Name: "eve", Email: stranger.Email})
	x.Want(x.SignIn(x.Browser(), "google", "?take_email=true"), 409, "email_in_use")
	x.Want(x.Send("POST", "/api/v1/auth/password", token, object{"new_password": apitest.GoodPassword}), 204, "")
	x.Want(x.Send("DELETE", "/api/v1/auth/identities/google", token, object{"password": apitest.GoodPassword}), 204, "")
	x.Want(x.SignIn(x.Browser(), "google", "?take_email=true"), 409, "email_in_use")
}

func TestOAuth_UserNamesAreDerived(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	seen := map[string]bool{}
	for i, u := range []struct{ name, want string }{
		{"ada", "ada"}, {"ada", "ada-"}, {"ADA", "ada-"}, {"", "user3"}, {"x", "x-"}, {"日本", "user-"}, {strings.Repeat("long", 20), strings.Repeat("long", 8)},
		{strings.Repeat("long", 20), strings.Repeat("long", 6) + "l-"}, {"..--..", "user-"}, {"grace@example.com", "user9"}, {"Ana  María", "ana-mar"},
	} {
		email := "user" + string(rune('0'+i%10)) + string(rune('a'+i/10)) + "@example.com"
		email = strings.Replace(email, "a@", "@", 1)
		x.IDP.Set(idp.User{Subject: "s" + string(rune('a'+i)), Name: u.name, Email: email})
		a := x.SignIn(b, "google", "")
		x.Want(a, 200, "")
		me := x.Send("GET", "/api/v1/auth/me", a.Object(t)["token"].(string), nil).Object(t)["user"].(object)
		name := me["username"].(string)
		if normal, ok := web.NormalUsername(name); !ok || normal != name || seen[name] || !strings.HasPrefix(name, u.want) {
			t.Errorf("%q became %q, want %q", u.name, name, u.want)
		}
		seen[name] = true
	}
}

func TestOAuth_ClosedAccounts(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	a := x.SignIn(b, "google", "")
	x.Want(a, 200, "")
	id := x.WantUser(a.Object(t)["token"].(string), "ada")
	u, err := x.Cluster.User(id)
	if err != nil {
		t.Fatal(err)
	}
	u.DisabledAt = x.Clock.Now().UnixMilli()
	x.Cluster.PutUser(*u)
	for _, q := range []string{"", apitest.SignInQuery(apitest.ReturnTo, ""), apitest.SignInQuery(apitest.ReturnTo, "code")} {
		a := x.SignIn(b, "google", q)
		if q == "" {
			x.Want(a, 403, "forbidden")
		} else if got := a.Header.Get("Location"); !strings.Contains(got, "error=forbidden") {
			t.Errorf("%s: Location %q", q, got)
		}
	}
	apitest.Eventually(t, "session.failed", func() bool {
		events := x.OperatorEvents("session.failed")
		return len(events) > 0 && events[0].SubjectID == id && events[0].Detail[0] == (state.Pair{Name: "provider", Value: "google"})
	})
}

// TestOAuth_OldestSessionEnds shows that the bound of sessions holds for these too.
func TestOAuth_OldestSessionEnds(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, func(cfg *authapi.Config) { cfg.Auth.MaxSessions = 2 }).Ready("google")
	b := x.Browser()
	var tokens []string
	for range 3 {
		a := x.SignIn(b, "google", "")
		x.Want(a, 200, "")
		tokens = append(tokens, a.Object(t)["token"].(string))
	}
	x.Want(x.Send("GET", "/api/v1/auth/me", tokens[0], nil), 401, "invalid_credential")
	x.Want(x.Send("GET", "/api/v1/auth/me", tokens[2], nil), 200, "")
	if ended := x.Events(tokens[2], "?event=session.ended"); len(ended) != 1 || ended[0]["detail"].(object)["reason"] != "too_many_sessions" {
		t.Errorf("events %v", ended)
	}
}

// TestOAuth_SeveralTabs shows that sign-ins do not get in each other's way, and that they do not pile up.
func TestOAuth_SeveralTabs(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	var tabs []string
	for range 8 {
		tabs = append(tabs, b.Begin("google", ""))
	}
	if len(b.Cookies) != 5 {
		t.Errorf("%d cookies, want 5", len(b.Cookies))
	}
	for i, tab := range tabs {
		want := 200
		if i < 3 {
			want = 400
		}
		if a := b.Get(apitest.CallbackPath(t, x.IDP.Authorize(t, tab))); a.Status != want {
			t.Errorf("tab %d: %d %s, want %d", i, a.Status, a.Body, want)
		}
	}
	// Those that are over go as well, and what is no state of ours.
	b.Begin("google", "")
	b.Cookies["__Host-sluice-oauth-AAAAAAAA"] = "rubbish"
	x.Clock.Advance(10 * time.Minute)
	b.Begin("google", "")
	if len(b.Cookies) != 1 {
		t.Errorf("cookies %v, want one", b.Cookies)
	}
}

// TestOAuth_UpstreamsSeeNoState shows that a sign-in's cookie goes no further than here.
func TestOAuth_UpstreamsSeeNoState(t *testing.T) {
	t.Parallel()
	seen := make(chan string, 1)
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) { seen <- r.Header.Get("Cookie") }, nil)
	e.Want(e.Do("GET", "/api/v1/events", "", "Cookie", "a=1; sluice-oauth-abcdefgh=sealed; b=2"), 200, "")
	if got := <-seen; got != "a=1; b=2" {
		t.Errorf("the upstream saw %q", got)
	}
}
