package oauth_test

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"log/slog"
	"net/url"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/raftfsm/state"
)

// withQuery changes one parameter of a callback; "" removes it.
func withQuery(t *testing.T, callback, name, value string) string {
	t.Helper()
	u, err := url.Parse(callback)
	if err != nil {
		t.Fatal(err)
	}
	q := u.Query()
	q.Set(name, value)
	if value == "" {
		q.Del(name)
	}
	u.RawQuery = q.Encode()
	return u.RequestURI()
}

func withCode(t *testing.T, callback, code string) string {
	t.Helper()
	return withQuery(t, callback, "code", code)
}

func codeOf(t *testing.T, location string) string {
	t.Helper()
	u, err := url.Parse(location)
	if err != nil || u.Query().Get("code") == "" {
		t.Fatalf("no code in %q", location)
	}
	return u.Query().Get("code")
}

// callbackFor begins a sign-in in a browser and gives the callback that the provider sends it to.
func callbackFor(x *apitest.OAuth, b *apitest.Browser, query string) string {
	x.T.Helper()
	return apitest.CallbackPath(x.T, x.IDP.Authorize(x.T, b.Begin("google", query)))
}

// noSession makes sure that nobody got in.
func noSession(x *apitest.OAuth) {
	x.T.Helper()
	if events := x.OperatorEvents("session.created"); len(events) != 0 {
		x.T.Errorf("sessions were made: %+v", events)
	}
}

// TestAttack_State: what a callback must not be believed without.
func TestAttack_State(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, reason string
		attack       func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer
	}{
		{"missing", "state_missing", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			return victim.Get(withQuery(t, callbackFor(x, victim, ""), "state", ""))
		}},
		{"of another form", "state_malformed", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			return victim.Get(withQuery(t, callbackFor(x, victim, ""), "state", "../../etc/passwd"))
		}},
		{"twice", "state_malformed", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			return victim.Get(callbackFor(x, victim, "") + "&state=x")
		}},
		{"made up", "state_foreign", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			return victim.Get(withQuery(t, callbackFor(x, victim, ""), "state", strings.Repeat("A", 43)))
		}},
		{"of another browser", "state_foreign", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			attacker := x.Browser()
			return victim.Get(callbackFor(x, attacker, ""))
		}},
		{"of another browser, while one of its own is open", "state_foreign", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			attacker := x.Browser()
			callbackFor(x, victim, "")
			return victim.Get(callbackFor(x, attacker, ""))
		}},
		{"under the name of another", "state_foreign", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			callback := callbackFor(x, victim, "")
			u, err := url.Parse(callback)
			if err != nil {
				t.Fatal(err)
			}
			forged := u.Query().Get("state")[:8] + strings.Repeat("A", 35) // finds the cookie by its name
			return victim.Get(withQuery(t, callback, "state", forged))
		}},
		{"sealed by somebody else", "state_foreign", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			other := apitest.StartOAuth(t, nil).Ready("google")
			attacker := other.Browser()
			callback := callbackFor(other, attacker, "")
			victim.Cookies = attacker.Cookies
			return victim.Get(callback)
		}},
		{"changed", "state_foreign", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			callback := callbackFor(x, victim, "")
			for name, value := range victim.Cookies {
				victim.Cookies[name] = value[:len(value)-6] + "AAAAAA"
			}
			return victim.Get(callback)
		}},
		{"expired", "state_expired", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			callback := callbackFor(x, victim, "")
			x.Clock.Advance(10 * time.Minute)
			return victim.Get(callback)
		}},
		{"of the future", "state_expired", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			callback := callbackFor(x, victim, "")
			x.Clock.Advance(-time.Minute)
			return victim.Get(callback)
		}},
		{"of another provider", "state_foreign", func(t *testing.T, x *apitest.OAuth, victim *apitest.Browser) apitest.Answer {
			return victim.Get(strings.Replace(callbackFor(x, victim, ""), "/google/", "/github/", 1))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			x := apitest.StartOAuth(t, nil).Ready("google")
			a := c.attack(t, x, x.Browser())
			x.Want(a, 400, "invalid_state")
			apitest.WantHeaders(t, a)
			if a.Header.Get("Location") != "" {
				t.Errorf("redirected to %q", a.Header.Get("Location"))
			}
			provider := "google"
			if c.name == "of another provider" {
				provider = "github"
			}
			x.ReasonAudited(provider, c.reason)
			noSession(x)
			if n := x.IDP.Requests("/token"); n != 0 {
				t.Errorf("the provider was asked %d times", n)
			}
		})
	}
}

func TestAttack_StateReplayed(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	callback := callbackFor(x, b, apitest.SignInQuery(apitest.ReturnTo, ""))
	cookies := map[string]string{}
	for name, value := range b.Cookies {
		cookies[name] = value
	}
	fragment(t, b.Get(callback))
	x.Want(b.Get(callback), 400, "invalid_state") // the cookie is gone
	b.Cookies = cookies
	x.Want(b.Get(callback), 400, "invalid_state") // and would not help
	x.ReasonAudited("google", "state_reused")
	if n := x.IDP.Requests("/token"); n != 1 {
		t.Errorf("the provider was asked %d times", n)
	}
	// Also after it was denied: a state is for one answer, whatever that is.
	x.IDP.Fail(idp.Faults{Error: "access_denied"})
	denied := callbackFor(x, b, "")
	cookies = map[string]string{}
	for name, value := range b.Cookies {
		cookies[name] = value
	}
	x.Want(b.Get(denied), 403, "provider_denied")
	b.Cookies = cookies
	x.Want(b.Get(withCode(t, withQuery(t, denied, "error", ""), "x")), 400, "invalid_state")
}

// TestAttack_Race shows that of many callbacks of one sign-in at once exactly one wins.
func TestAttack_Race(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	callback, cookies := callbackFor(x, b, ""), b.CookieHeader()
	statuses := make(chan int, 10)
	var wg sync.WaitGroup
	for range cap(statuses) {
		wg.Go(func() { statuses <- x.Do("GET", callback, "", "Cookie", cookies).Status })
	}
	wg.Wait()
	close(statuses)
	won := 0
	for status := range statuses {
		switch status {
		case 200:
			won++
		case 400:
		default:
			t.Errorf("status %d", status)
		}
	}
	if won != 1 {
		t.Errorf("%d won", won)
	}
}

// TestAttack_CodeInjection: a code that the attacker's own sign-in, or the victim's, got.
func TestAttack_CodeInjection(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	victim, attacker := x.Browser(), x.Browser()
	x.IDP.Set(idp.User{Subject: "1", Name: "victim", Email: "victim@example.com"})
	stolen := callbackFor(x, victim, "")
	x.IDP.Set(idp.User{Subject: "2", Name: "attacker", Email: "attacker@example.com"})
	own := callbackFor(x, attacker, "")
	// The code is bound to the verifier in the victim's cookie.
	x.Want(attacker.Get(withCode(t, own, codeOf(t, stolen))), 401, "invalid_code")
	x.ReasonAudited("google", "invalid_code")
	x.Want(attacker.Get(withCode(t, callbackFor(x, attacker, ""), "")), 401, "invalid_code")
	x.Want(attacker.Get(withCode(t, callbackFor(x, attacker, ""), strings.Repeat("x", 2049))), 401, "invalid_code")
	noSession(x)
	// Even with a provider that does not look at the verifier the nonce gives it away.
	x.IDP.Fail(idp.Faults{Claims: func(c jwt.MapClaims) { c["nonce"] = "of-another-sign-in" }})
	x.Want(x.SignIn(attacker, "google", ""), 400, "invalid_state")
	x.ReasonAudited("google", "nonce_mismatch")
	noSession(x)
}

// TestAttack_MixUp: the answer is of another provider than the one that was asked (RFC 9207).
func TestAttack_MixUp(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	x.IDP.Fail(idp.Faults{Issuer: "https://evil.example"})
	x.Want(x.SignIn(b, "google", ""), 400, "issuer_mismatch")
	if v := fragment(t, x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, ""))); v.Get("error") != "issuer_mismatch" || v.Get("token") != "" {
		t.Errorf("fragment %v", v)
	}
	// This one says of itself that it always names the issuer.
	x.IDP.Fail(idp.Faults{Issuer: "-"})
	x.Want(x.SignIn(b, "google", ""), 400, "issuer_mismatch")
	// An error of another provider says nothing either.
	x.IDP.Fail(idp.Faults{Issuer: "https://evil.example", Error: "access_denied"})
	x.Want(x.SignIn(b, "google", ""), 400, "issuer_mismatch")
	x.ReasonAudited("google", "issuer_mismatch")
	if n := x.IDP.Requests("/token"); n != 0 {
		t.Errorf("a code was sent %d times", n)
	}
	noSession(x)
	older := apitest.StartOAuth(t, nil, idp.WithoutIssuer()).Ready("google")
	older.Want(older.SignIn(older.Browser(), "google", ""), 200, "")
	older.IDP.Fail(idp.Faults{Issuer: "https://evil.example"})
	older.Want(older.SignIn(older.Browser(), "google", ""), 400, "issuer_mismatch")
}

// TestAttack_IDToken: tokens that are not this provider's answer for this client, user and moment.
func TestAttack_IDToken(t *testing.T) {
	t.Parallel()
	forger, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	claims := func(change func(c jwt.MapClaims)) func(*apitest.OAuth) idp.Faults {
		return func(*apitest.OAuth) idp.Faults { return idp.Faults{Claims: change} }
	}
	sign := func(make func(x *apitest.OAuth, c jwt.MapClaims) string) func(*apitest.OAuth) idp.Faults {
		return func(x *apitest.OAuth) idp.Faults {
			id := x.IDP.KeyID()
			return idp.Faults{Sign: func(c jwt.MapClaims) string { c["kid"] = id; return make(x, c) }}
		}
	}
	for _, c := range []struct {
		name   string
		status int
		code   string
		reason string
		faults func(*apitest.OAuth) idp.Faults
	}{
		{"issuer", 400, "issuer_mismatch", "issuer_mismatch", claims(func(c jwt.MapClaims) { c["iss"] = "https://evil.example" })},
		{"Google's short issuer of another", 400, "issuer_mismatch", "issuer_mismatch", claims(func(c jwt.MapClaims) { c["iss"] = "accounts.google.com" })},
		{"no nonce", 400, "invalid_state", "nonce_mismatch", claims(func(c jwt.MapClaims) { delete(c, "nonce") })},
		{"audience", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["aud"] = "another-client" })},
		{"no audience", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { delete(c, "aud") })},
		{"several audiences and nobody authorized", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["aud"] = []string{idp.ClientID, "another-client"} })},
		{"authorized party", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["aud"], c["azp"] = []string{idp.ClientID, "another-client"}, "another-client" })},
		{"expired", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["exp"] = c["iat"].(int64) - 1 })},
		{"never expires", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { delete(c, "exp") })},
		{"not yet", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["nbf"] = c["exp"] })},
		{"issued in the future", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["iat"] = c["exp"].(int64) - 60 })},
		{"no subject", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["sub"] = "" })},
		{"a long subject", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["sub"] = strings.Repeat("s", 256) })},
		{"another access token", 502, "provider_error", "id_token", claims(func(c jwt.MapClaims) { c["at_hash"] = "AAAAAAAAAAAAAAAAAAAAAA" })},
		{"alg none", 502, "provider_error", "id_token", sign(func(x *apitest.OAuth, c jwt.MapClaims) string {
			return idp.Sign(jwt.SigningMethodNone, jwt.UnsafeAllowNoneSignatureType, c["kid"].(string), c)
		})},
		{"HS256 with the client's secret", 502, "provider_error", "id_token", sign(func(x *apitest.OAuth, c jwt.MapClaims) string {
			return idp.Sign(jwt.SigningMethodHS256, []byte(idp.ClientSecret), c["kid"].(string), c)
		})},
		{"another key under the name of the provider's", 502, "provider_error", "id_token", sign(func(x *apitest.OAuth, c jwt.MapClaims) string {
			return idp.Sign(jwt.SigningMethodES256, forger, c["kid"].(string), c)
		})},
		{"an unknown key", 502, "provider_error", "id_token", sign(func(x *apitest.OAuth, c jwt.MapClaims) string {
			return idp.Sign(jwt.SigningMethodES256, forger, "unknown", c)
		})},
		{"no token", 502, "provider_error", "id_token_missing", func(*apitest.OAuth) idp.Faults { return idp.Faults{NoIDToken: true} }},
		{"no JWT", 502, "provider_error", "id_token", sign(func(*apitest.OAuth, jwt.MapClaims) string { return "a.b.c" })},
		{"a long token", 502, "provider_error", "id_token_missing", sign(func(*apitest.OAuth, jwt.MapClaims) string { return strings.Repeat("a", 17<<10) })},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			x := apitest.StartOAuth(t, nil).Ready("google")
			x.IDP.Fail(c.faults(x))
			x.Want(x.SignIn(x.Browser(), "google", ""), c.status, c.code)
			x.ReasonAudited("google", c.reason)
			noSession(x)
			x.IDP.Fail(idp.Faults{})
			x.Want(x.SignIn(x.Browser(), "google", ""), 200, "")
		})
	}
}

// TestOAuth_ProviderFails: what a provider can do wrong is told apart as denied, failed and late.
func TestOAuth_ProviderFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name         string
		status       int
		code, reason string
		faults       idp.Faults
	}{
		{"denied", 403, "provider_denied", "denied", idp.Faults{Error: "access_denied"}},
		{"out of order", 502, "provider_error", "provider_refused", idp.Faults{Error: "server_error"}},
		{"an error that is none", 502, "provider_error", "provider_refused", idp.Faults{Error: "<script>\r\n"}},
		{"late", 504, "provider_timeout", "token_request", idp.Faults{TokenDelay: 20 * time.Second}},
		{"late keys", 504, "provider_timeout", "id_token", idp.Faults{KeysDelay: 20 * time.Second}},
		{"500", 502, "provider_error", "token_request", idp.Faults{TokenStatus: 500, TokenBody: "<html>secret-in-a-page"}},
		{"no JSON", 502, "provider_error", "token_request", idp.Faults{TokenBody: "<html>secret-in-a-page"}},
		{"no token", 502, "provider_error", "token_request", idp.Faults{TokenBody: "{}"}},
		{"a redirect", 502, "provider_error", "token_request", idp.Faults{Redirect: "/userinfo"}},
		{"without end", 502, "provider_error", "token_request", idp.Faults{Huge: true}},
		{"the client is refused", 502, "provider_error", "token_request", idp.Faults{BadSecret: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var log lockedLog
			x := apitest.StartOAuth(t, func(cfg *authapi.Config) {
				if c.status == 504 {
					cfg.OAuth.Timeout = 4 * time.Second // a stall must not make an earlier step late
				}
				cfg.Logger = slog.New(slog.NewJSONHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
			}).Ready("google")
			x.IDP.Fail(c.faults)
			b := x.Browser()
			a := x.SignIn(b, "google", "")
			x.Want(a, c.status, c.code)
			apitest.WantHeaders(t, a)
			x.ReasonAudited("google", c.reason)
			a = x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, ""))
			v := fragment(t, a)
			if v.Get("error") != c.code || v.Get("error_description") == "" || v.Get("token") != "" || strings.Contains(strings.ToLower(a.Header.Get("Location")), "%3cscript") {
				t.Errorf("fragment %v", v)
			}
			noSession(x)
			if c.faults.Redirect != "" && x.IDP.Requests("/userinfo") != 0 {
				t.Error("followed a redirect with the code")
			}
			for _, secret := range append(x.IDP.Secrets(), "secret-in-a-page") {
				if strings.Contains(log.String(), secret) || strings.Contains(a.Body, secret) {
					t.Errorf("a secret is in the log or the answer: %s", log.String())
				}
			}
		})
	}
}

// TestOAuth_NoSecretsInLogs does everything once and looks for what must not be there.
func TestOAuth_NoSecretsInLogs(t *testing.T) {
	t.Parallel()
	var log lockedLog
	x := apitest.StartOAuth(t, func(cfg *authapi.Config) {
		cfg.Logger = slog.New(slog.NewJSONHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}).Ready("google")
	b := x.Browser()
	v := fragment(t, x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "")))
	a := x.SignIn(b, "google", apitest.SignInQuery(apitest.ReturnTo, "code"))
	u, err := url.Parse(a.Header.Get("Location"))
	if err != nil {
		t.Fatal(err)
	}
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": u.Query().Get("code")}), 200, "")
	x.Want(x.Send("POST", "/api/v1/auth/exchange", "", object{"code": u.Query().Get("code")}), 401, "invalid_code")
	x.Want(b.Get("/api/v1/auth/google/callback?state="+strings.Repeat("A", 43)), 400, "invalid_state")
	x.ReasonAudited("google", "state_foreign")
	secrets := append(x.IDP.Secrets(), v.Get("token"), v.Get("refresh_token"), u.Query().Get("code"))
	var audit strings.Builder
	for _, e := range x.OperatorEvents("") {
		for _, p := range e.Detail {
			audit.WriteString(p.Value + "\n")
		}
	}
	for _, secret := range secrets {
		if strings.Contains(log.String(), secret) || strings.Contains(audit.String(), secret) {
			t.Errorf("a secret is in the log or the audit log")
		}
	}
}

// lockedLog is a log that may be read while it is written.
type lockedLog struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// TestOAuth_KeysRotate shows that new keys are found, and that unknown ones do not make this node ask again and again.
func TestOAuth_KeysRotate(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	x.Want(x.SignIn(b, "google", ""), 200, "")
	x.Want(x.SignIn(b, "google", ""), 200, "")
	if n := x.IDP.Requests("/keys"); n != 1 {
		t.Errorf("the keys were fetched %d times", n)
	}
	x.Clock.Advance(10 * time.Second)
	x.IDP.RotateKeys(t)
	x.Want(x.SignIn(b, "google", ""), 200, "")
	forger, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	x.IDP.Fail(idp.Faults{Sign: func(c jwt.MapClaims) string { return idp.Sign(jwt.SigningMethodES256, forger, "unknown", c) }})
	for range 5 {
		x.Want(x.SignIn(b, "google", ""), 502, "provider_error")
	}
	if n := x.IDP.Requests("/keys"); n != 2 {
		t.Errorf("the keys were fetched %d times, want 2", n)
	}
	x.IDP.Fail(idp.Faults{})
	x.Clock.Advance(5 * time.Minute)
	x.Want(x.SignIn(b, "google", ""), 200, "")
	if n := x.IDP.Requests("/keys"); n != 3 {
		t.Errorf("the keys were fetched %d times, want 3: a withdrawn key would stay valid", n)
	}
}

// TestOAuth_DiscoveryComesLater shows that no redirect waits for a provider that cannot be reached.
func TestOAuth_DiscoveryComesLater(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil, idp.Silent())
	a := x.Do("GET", "/api/v1/auth/google", "")
	x.Want(a, 503, "provider_unavailable")
	if a.Header.Get("Retry-After") != "1" {
		t.Errorf("Retry-After %q", a.Header.Get("Retry-After"))
	}
	x.IDP.Speak()
	x.Ready("google")
	x.Want(x.SignIn(x.Browser(), "google", ""), 200, "")
}

// TestOAuth_ClusterUnavailable: a state that was not spent can be used once the cluster is back.
func TestOAuth_ClusterUnavailable(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	callback := callbackFor(x, b, "")
	x.Cluster.SetUnavailable(state.ErrUnavailable)
	x.Want(b.Get(callback), 503, "cluster_unavailable")
	x.Cluster.SetUnavailable(nil)
	x.Want(b.Get(callback), 200, "")
	// Afterwards the state is spent: the page is told to begin again.
	callback = callbackFor(x, b, apitest.SignInQuery(apitest.ReturnTo, ""))
	x.Cluster.SetOnPropose(func(cmd state.Command) (bool, error) {
		if _, ok := cmd.(state.StartSession); ok {
			return false, state.ErrUnavailable
		}
		return true, nil
	})
	if v := fragment(t, b.Get(callback)); v.Get("error") != "cluster_unavailable" {
		t.Errorf("fragment %v", v)
	}
	x.Cluster.SetOnPropose(nil)
	x.Want(b.Get(callback), 400, "invalid_state")
}
