package browser_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

func TestCORS_Preflight(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, nil)
	for _, path := range []string{"/api/v1/api-keys/key_1", "/api/v1/auth/login", "/api/v1/organizations"} {
		a := e.Do("OPTIONS", path, "", "Origin", apitest.PageOrigin, "Access-Control-Request-Method", "PATCH", "Access-Control-Request-Headers", "x-api-key")
		e.Want(a, 204, "")
		apitest.WantHeaders(t, a)
		for name, part := range map[string]string{
			"Access-Control-Allow-Origin": apitest.PageOrigin, "Access-Control-Allow-Methods": "PATCH", "Access-Control-Allow-Headers": "X-API-Key",
			"Access-Control-Max-Age": "600", "Access-Control-Allow-Credentials": "true", "Vary": "Origin", "RateLimit-Policy": `"documents.preflights"`,
		} {
			if got := a.Header.Get(name); !strings.Contains(got, part) {
				t.Errorf("%s: %s = %q, want %q in it", path, name, got, part)
			}
		}
	}
	for _, origin := range []string{"https://app.example.com.evil.example", "http://app.example.com", "https://APP.example.com", "null"} {
		a := e.Do("OPTIONS", "/api/v1/api-keys", "", "Origin", origin, "Access-Control-Request-Method", "POST")
		e.Want(a, 204, "")
		for name := range a.Header {
			if strings.HasPrefix(name, "Access-Control-") {
				t.Errorf("origin %s got %s: %s", origin, name, a.Header.Get(name))
			}
		}
	}
	// The forward-auth check responds to OPTIONS like any other method, and what is no preflight is a 405.
	e.Want(e.Do("OPTIONS", "/api/v1/auth/verify", "", "Origin", apitest.PageOrigin, "Access-Control-Request-Method", "GET"), 401, "authentication_required")
	e.Want(e.Do("OPTIONS", "/api/v1/api-keys", "", "Origin", apitest.PageOrigin), 405, "method_not_allowed")
	e.Want(e.Do("OPTIONS", "/api/v1/nothing", "", "Origin", apitest.PageOrigin, "Access-Control-Request-Method", "GET"), 404, "not_found")
}

// Libraries for tracing add headers to all requests of a page. The browser sends none unless the preflight's response names each.
func TestCORS_NamesWhatIsAsked(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, r *route.Route) {
		c.CORS.Origins = []string{apitest.PageOrigin}
		r.CORS = &route.RouteCORS{CORSConfig: web.CORSConfig{Origins: []string{apitest.PageOrigin}}, Headers: []string{"X-Client"}}
	})
	for _, path := range []string{"/api/v1/auth/me", "/api/v1/events"} {
		ask := func(origin string, lines ...string) (names []string, a apitest.Answer) {
			headers := []string{"Origin", origin, "Access-Control-Request-Method", "GET"}
			for _, line := range lines {
				headers = append(headers, "Access-Control-Request-Headers", line)
			}
			a = e.Do("OPTIONS", path, "", headers...)
			e.Want(a, 204, "")
			for name := range strings.SplitSeq(a.Header.Get("Access-Control-Allow-Headers"), ",") {
				names = append(names, strings.ToLower(strings.TrimSpace(name)))
			}
			return names, a
		}
		always, _ := ask(apitest.PageOrigin)
		names, a := ask(apitest.PageOrigin, "sentry-trace, baggage,traceparent", "tracestate,x!#$%&'*+.^_`|~9,authorization")
		if want := append(slices.Clone(always), "sentry-trace", "baggage", "traceparent", "tracestate", "x!#$%&'*+.^_`|~9"); !slices.Equal(names, want) {
			t.Errorf("%s: allowed %q, want %q", path, names, want)
		}
		if vary := a.Header.Values("Vary"); !slices.Equal(vary, []string{"Origin", "Access-Control-Request-Headers"}) {
			t.Errorf("%s: Vary %q", path, vary)
		}
		if names, _ := ask(apitest.PageOrigin, "a b, ,<script>,x(y),\"q\",ü,ok"); !slices.Equal(names, append(slices.Clone(always), "ok")) {
			t.Errorf("%s: what is no name is repeated: %q", path, names)
		}
		if names, _ := ask("https://evil.example", "baggage"); !slices.Equal(names, []string{""}) {
			t.Errorf("%s: another origin is allowed %q", path, names)
		}
	}
}

// TestCORS_EveryResponse shows that a page can read errors and limits too.
func TestCORS_EveryResponse(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, func(cfg *authapi.Config) { cfg.Limit.Anonymous = apitest.Rule(6); cfg.Auth.CookieSessions = false })
	for _, want := range []int{401, 404, 400, 429} { // two of each
		path := map[int]string{401: "/api/v1/auth/sessions", 404: "/nothing", 400: "/api/v1//x", 429: "/api/v1/health"}[want]
		a := e.Do("GET", path, "", "Origin", apitest.PageOrigin)
		if a.Status != want {
			t.Errorf("%s: status %d, want %d", path, a.Status, want)
		}
		if got := a.Header.Get("Access-Control-Allow-Origin"); got != apitest.PageOrigin {
			t.Errorf("%d: Access-Control-Allow-Origin = %q", want, got)
		}
		for _, name := range append([]string{"Retry-After", "X-Request-Id", "Idempotency-Replayed"}, apitest.LimitHeaders...) {
			if !strings.Contains(a.Header.Get("Access-Control-Expose-Headers"), name) {
				t.Errorf("%d does not expose %s", want, name)
			}
		}
		if got := a.Header.Get("Access-Control-Allow-Credentials"); got != "" {
			t.Errorf("%d allows credentials without cookie sessions", want)
		}
		if a := e.Do("GET", path, "", "Origin", "https://evil.example"); a.Header.Get("Access-Control-Allow-Origin") != "" || a.Header.Get("Vary") != "Origin" {
			t.Errorf("%d for another origin: %v", want, a.Header)
		}
	}
	if a := e.Do("GET", "/openapi.json", "", "Origin", "https://evil.example"); a.Header.Get("Access-Control-Allow-Origin") != "*" {
		t.Errorf("a public document is not for every page: %v", a.Header)
	}
	off := apitest.Start(t, nil)
	if a := off.Do("GET", "/api/v1/health", "", "Origin", apitest.PageOrigin); a.Header.Get("Access-Control-Allow-Origin") != "" || a.Header.Get("Vary") != "" {
		t.Errorf("CORS without origins: %v", a.Header)
	}
}

func TestSecurityHeaders(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, nil)
	plain := apitest.Start(t, nil)
	for _, path := range []string{"/livez", "/readyz", "/openapi.json", "/api/v1/health", "/api/v1/auth/me", "/api/v1/auth/verify", "/nothing"} {
		a := e.Do("GET", path, "")
		for name, want := range map[string]string{
			"X-Content-Type-Options": "nosniff", "Content-Security-Policy": "default-src 'none'; frame-ancestors 'none'",
			"X-Frame-Options": "DENY", "Referrer-Policy": "no-referrer", "Strict-Transport-Security": "max-age=31536000",
		} {
			if got := a.Header.Get(name); got != want {
				t.Errorf("%s: %s = %q, want %q", path, name, got, want)
			}
		}
		if got := plain.Do("GET", path, "").Header.Get("Strict-Transport-Security"); got != "" {
			t.Errorf("%s: Strict-Transport-Security = %q without https", path, got)
		}
	}
	if a, err := e.Raw("GET / HTTP/1.1\r\nHost\r\n\r\n"); err != nil || a.Header.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("a broken request's answer: %v %v", a.Header, err)
	}
}

func TestCookieSession(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, nil)
	p := e.Register()
	j := apitest.Jar{}
	login := apitest.Encode(object{"username": p.Name, "password": apitest.GoodPassword})
	a := e.Browse(j, "POST", "/api/v1/auth/login", login, "X-Session-Mode", "cookie", "Origin", apitest.PageOrigin)
	e.Want(a, 200, "")
	o := a.Object(t)
	if o["token"] != nil || o["refresh_token"] != nil {
		t.Errorf("a page can read the tokens: %s", a.Body)
	}
	csrf, _ := o["csrf_token"].(string)
	access, refresh := j["__Host-sluice"], j["__Secure-sluice-refresh"]
	if access == nil || refresh == nil || j["__Host-sluice-csrf"] == nil {
		t.Fatalf("cookies: %v", a.Header.Values("Set-Cookie"))
	}
	for _, c := range []*http.Cookie{access, refresh} {
		if !c.HttpOnly || !c.Secure || c.SameSite != http.SameSiteStrictMode || c.MaxAge <= 0 || c.Domain != "" {
			t.Errorf("cookie %+v", c)
		}
	}
	if access.Path != "/" || refresh.Path != "/api/v1/auth" || j["__Host-sluice-csrf"].Value != csrf {
		t.Errorf("paths %q %q, csrf %q and %q", access.Path, refresh.Path, j["__Host-sluice-csrf"].Value, csrf)
	}

	e.Want(e.Browse(j, "GET", "/api/v1/auth/me", ""), 200, "")
	create := apitest.Encode(object{"name": "x"})
	for name, headers := range map[string][]string{
		"no token":               nil,
		"another token":          {"X-CSRF-Token", csrf[1:] + "A"},
		"an empty one":           {"X-CSRF-Token", ""},
		"another origin":         {"X-CSRF-Token", csrf, "Origin", "https://evil.example"},
		"an origin of no page":   {"X-CSRF-Token", csrf, "Origin", "null"},
		"another session's user": {"X-CSRF-Token", otherCSRF(e)},
	} {
		if a := e.Browse(j, "POST", "/api/v1/organizations", create, headers...); a.Status != 403 || a.Problem(t).Code != "csrf_failed" {
			t.Errorf("%s: %d %s", name, a.Status, a.Body)
		}
		if a := e.Browse(j, "POST", "/api/v1/auth/refresh", "", append(headers, "X-Session-Mode", "cookie")...); a.Status != 403 {
			t.Errorf("refresh with %s: %d %s", name, a.Status, a.Body)
		}
	}
	e.Want(e.Browse(j, "POST", "/api/v1/organizations", create, "X-CSRF-Token", csrf, "Origin", apitest.PageOrigin), 201, "")
	e.Want(e.Browse(j, "POST", "/api/v1/organizations", create, "X-CSRF-Token", csrf, "Origin", "https://api.example.com"), 201, "")
	e.Want(e.Browse(j, "POST", "/api/v1/organizations", create, "X-CSRF-Token", csrf), 201, "")

	// A credential in a header is what counts where there is one, and needs no proof.
	e.Want(e.Browse(j, "POST", "/api/v1/organizations", create, "Authorization", "Bearer "+p.Token), 201, "")
	e.Want(e.Browse(j, "GET", "/api/v1/auth/me", "", "Authorization", "Bearer nonsense"), 401, "invalid_credential")

	// The check and anonymous routes do not look at cookies.
	if a := e.Browse(j, "GET", "/api/v1/auth/verify", ""); a.Status != 401 {
		t.Errorf("the forward-auth check took a cookie: %v", a.Header)
	}
	old := access.Value
	e.Want(e.Browse(j, "POST", "/api/v1/auth/refresh", "", "X-Session-Mode", "cookie", "X-CSRF-Token", csrf), 200, "")
	if j["__Host-sluice"].Value == old || j["__Secure-sluice-refresh"].Value == refresh.Value || j["__Host-sluice-csrf"].Value != csrf {
		t.Errorf("after a refresh: %v", j)
	}
	e.Want(e.Browse(j, "POST", "/api/v1/auth/logout", "", "X-CSRF-Token", csrf), 204, "")
	if len(j) != 0 {
		t.Errorf("cookies after a logout: %v", j)
	}
	j["__Host-sluice"] = access
	e.Want(e.Browse(j, "GET", "/api/v1/auth/me", ""), 401, "invalid_credential")
	// An old cookie does not keep anybody from signing in again.
	e.Want(e.Browse(j, "POST", "/api/v1/auth/login", login, "X-Session-Mode", "cookie"), 200, "")
}

func TestCookieSession_BeginsAtRegistrationAndOutlivesAReload(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, nil)
	body := apitest.Encode(object{"username": "ada", "email": "ada@example.com", "password": apitest.GoodPassword})
	var j apitest.Jar
	var csrf string
	for _, replayed := range []string{"", "true"} {
		j = apitest.Jar{}
		a := e.Browse(j, "POST", "/api/v1/auth/register", body, "X-Session-Mode", "cookie", "Idempotency-Key", "once")
		e.Want(a, 201, "")
		o := a.Object(t)
		if o["token"] != nil || o["refresh_token"] != nil || o["user"] == nil || a.Header.Get("Idempotency-Replayed") != replayed {
			t.Fatalf("registered: %v %s", a.Header, a.Body)
		}
		csrf = o["csrf_token"].(string)
		e.Want(e.Browse(j, "POST", "/api/v1/organizations", `{"name":"x"}`, "X-CSRF-Token", csrf), 201, "")
	}

	e.Clock.Advance(2 * time.Hour)
	delete(j, "__Host-sluice")
	reload := func(headers ...string) apitest.Answer {
		return e.Browse(j, "POST", "/api/v1/auth/refresh", "", append(headers, "X-Session-Mode", "cookie")...)
	}
	for _, origin := range []string{"https://blog.example.com", "http://app.example.com", "null"} {
		e.Want(reload("Origin", origin), 403, "csrf_failed")
	}
	e.Want(reload("Origin", apitest.PageOrigin, "X-CSRF-Token", otherCSRF(e)), 403, "csrf_failed")
	apitest.WantFields(t, reload("Origin", apitest.PageOrigin).Object(t), object{"csrf_token": csrf})
	e.Want(e.Browse(j, "POST", "/api/v1/auth/logout", "", "Origin", apitest.PageOrigin), 403, "csrf_failed")
	e.Want(e.Browse(j, "POST", "/api/v1/auth/logout", "", "Origin", apitest.PageOrigin, "X-CSRF-Token", csrf), 204, "")
}

// otherCSRF is the proof of somebody else's session.
func otherCSRF(e *apitest.API) string {
	e.T.Helper()
	p := e.Register()
	a := e.Browse(apitest.Jar{}, "POST", "/api/v1/auth/login", apitest.Encode(object{"username": p.Name, "password": apitest.GoodPassword}), "X-Session-Mode", "cookie")
	e.Want(a, 200, "")
	return a.Object(e.T)["csrf_token"].(string)
}

// Whatever changes something needs the proof, whichever part of the API it belongs to; what takes no credential takes no
// cookie for one.
func TestCookieSession_EveryRoute(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, nil)
	p := e.Register()
	j := apitest.Jar{}
	a := e.Browse(j, "POST", "/api/v1/auth/login", apitest.Encode(object{"username": p.Name, "password": apitest.GoodPassword}), "X-Session-Mode", "cookie")
	e.Want(a, 200, "")
	csrf := a.Object(t)["csrf_token"].(string)
	session := *j["__Host-sluice"]
	tried := 0
	for _, r := range apitest.RouteRows(e.Server) {
		if !r.Credential || r.Method == "GET" {
			continue
		}
		tried++
		path := r.Pattern
		for strings.Contains(path, "{") {
			path = path[:strings.IndexByte(path, '{')] + "x" + path[strings.IndexByte(path, '}')+1:]
		}
		before := e.Cluster.Changes()
		e.Want(e.Browse(j, r.Method, path, ""), 403, "csrf_failed")
		e.Want(e.Browse(j, r.Method, path, "", "X-CSRF-Token", csrf, "Origin", "https://evil.example"), 403, "csrf_failed")
		if e.Cluster.Changes() != before || len(j) == 0 {
			t.Errorf("%s %s changed something", r.Method, r.Pattern)
		}
	}
	if tried < 18 {
		t.Errorf("%d routes tried", tried)
	}
	// The session's own end takes the cookies with it.
	var id string
	for _, s := range e.Browse(j, "GET", "/api/v1/auth/sessions", "").Object(t)["data"].([]any) {
		if s := s.(object); s["current"] == true {
			id = s["id"].(string)
		}
	}
	e.Want(e.Browse(j, "DELETE", "/api/v1/auth/sessions/"+id, "", "X-CSRF-Token", csrf), 204, "")
	if len(j) != 0 {
		t.Errorf("cookies after the end of the session: %v", j)
	}
	j["__Host-sluice"] = &session
	e.Want(e.Browse(j, "GET", "/api/v1/auth/me", ""), 401, "invalid_credential")
}

func TestCookieSession_PlainHTTPAndOff(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, func(cfg *authapi.Config) { cfg.PublicURL, cfg.CORS.Origins = "", nil })
	p := e.Register()
	j := apitest.Jar{}
	login := apitest.Encode(object{"username": p.Name, "password": apitest.GoodPassword})
	a := e.Browse(j, "POST", "/api/v1/auth/login", login, "X-Session-Mode", "cookie")
	e.Want(a, 200, "")
	if c := j["sluice"]; c == nil || c.Secure || !c.HttpOnly {
		t.Fatalf("cookies: %v", a.Header.Values("Set-Cookie"))
	}
	csrf := a.Object(t)["csrf_token"].(string)
	// Without a public_url a page of the very host may act.
	e.Want(e.Browse(j, "POST", "/api/v1/organizations", apitest.Encode(object{"name": "x"}), "X-CSRF-Token", csrf, "Origin", "http://"+e.Addr), 201, "")
	e.Want(e.Browse(j, "POST", "/api/v1/organizations", apitest.Encode(object{"name": "x"}), "X-CSRF-Token", csrf, "Origin", "http://evil.example"), 403, "csrf_failed")
	e.Want(e.Browse(j, "POST", "/api/v1/auth/login", login, "X-Session-Mode", "token"), 400, "invalid_request")

	off := apitest.StartAccounts(t, nil)
	q := off.Register()
	e = off
	e.Want(e.Browse(apitest.Jar{}, "POST", "/api/v1/auth/login", apitest.Encode(object{"username": q.Name, "password": apitest.GoodPassword}), "X-Session-Mode", "cookie"), 400, "invalid_request")
	e.Want(e.Browse(apitest.Jar{}, "GET", "/api/v1/auth/me", "", "Cookie", "sluice="+q.Token), 401, "authentication_required")
}

func TestCookieSession_AtAnotherNodeOfADevelopmentCluster(t *testing.T) {
	t.Parallel()
	for publicURL, want := range map[string]int{"http://127.0.0.1:1": 201, "http://api.example.com": 403} {
		e := apitest.StartForPages(t, func(cfg *authapi.Config) { cfg.PublicURL, cfg.CORS.Origins = publicURL, nil })
		j, login := apitest.Jar{}, apitest.Encode(object{"username": e.Register().Name, "password": apitest.GoodPassword})
		csrf := e.Browse(j, "POST", "/api/v1/auth/login", login, "X-Session-Mode", "cookie").Object(t)["csrf_token"].(string)
		e.Want(e.Browse(j, "POST", "/api/v1/organizations", apitest.Encode(object{"name": "x"}), "X-CSRF-Token", csrf, "Origin", "http://"+e.Addr), want, "")
		e.Want(e.Browse(j, "POST", "/api/v1/organizations", apitest.Encode(object{"name": "y"}), "X-CSRF-Token", csrf, "Origin", "http://127.0.0.1:2"), 403, "csrf_failed")
	}
}
