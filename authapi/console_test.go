package authapi_test

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/explain"
)

// consoleOf signs p in to the console and returns a function that calls the API as its page does.
func (e *edge) consoleOf(j jar, p person, host string) func(method, path, body string, headers ...string) answer {
	e.t.Helper()
	csrf := ""
	call := func(method, path, body string, headers ...string) answer {
		e.t.Helper()
		return e.browse(j, method, path, body, append(headers, "Host", host, "X-Session-Mode", "console", "X-CSRF-Token", csrf)...)
	}
	e.want(call("POST", "/api/v1/auth/login", encode(object{"username": p.name, "password": goodPassword})), 200, "")
	csrf = call("GET", "/console/session", "").object(e.t)["csrf_token"].(string)
	return call
}

// echoRoute returns a gateway route whose upstream answers with the cookies that it gets.
func echoRoute(t *testing.T, prefix string) authapi.Route {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "upstream:", r.Header.Get("Cookie")) }))
	t.Cleanup(upstream.Close)
	return authapi.Route{Name: "app", PathPrefix: prefix, Upstream: upstream.URL, Rules: []authapi.RouteRule{{Methods: []string{"*"}, Anonymous: true, Cost: 1}}}
}

func TestConsole_SessionsWithoutCookieSessions(t *testing.T) {
	t.Parallel()
	e := newBrowser(t, func(c *authapi.Config) { c.Auth.CookieSessions = false })
	a := e.do("GET", "/console/", "")
	if a.status != 200 || !strings.HasPrefix(a.header.Get("Content-Security-Policy"), "default-src 'self'") || a.header.Get("Strict-Transport-Security") == "" {
		t.Errorf("the page: %d %v", a.status, a.header)
	}
	j, ada := jar{}, encode(object{"username": "ada", "email": "ada@example.com", "password": goodPassword})
	a = e.browse(j, "POST", "/api/v1/auth/register", ada, "X-Session-Mode", "console")
	if c := j["__Host-sluice-console"]; a.status != 201 || a.object(t)["token"] != nil || c == nil || !c.HttpOnly || !c.Secure {
		t.Fatalf("sign-up: %d %s %v", a.status, a.body, a.header)
	}
	e.want(e.browse(j, "POST", "/api/v1/auth/register", ada, "X-Session-Mode", "console"), 409, "username_taken")
	call := e.consoleOf(j, person{name: "ada"}, "sluice.example")
	e.want(call("POST", "/api/v1/auth/refresh", ""), 200, "")
	e.want(call("POST", "/api/v1/organizations", `{"name":"x"}`, "Origin", "https://sluice.example"), 201, "")
	e.want(e.browse(j, "POST", "/api/v1/organizations", `{"name":"x"}`, "X-Session-Mode", "console"), 403, "csrf_failed")
	e.want(call("GET", "/api/v1/auth/me", "", "Origin", page), 400, "invalid_request") // one of cors.origins
	if a := call("GET", "/console/session", "", "Origin", page); a.object(t)["csrf_token"] != "" {
		t.Errorf("another origin gets the CSRF token: %s", a.body)
	}
	e.want(e.browse(j, "GET", "/api/v1/auth/me", ""), 401, "authentication_required")
	if a := call("GET", "/api/v1/auth/verify", ""); a.header.Get("X-Auth-Method") != "anonymous" {
		t.Errorf("the forward-auth check took the console's cookie: %v", a.header)
	}
	if e.want(call("POST", "/api/v1/auth/logout", ""), 204, ""); len(j) != 0 {
		t.Errorf("cookies after the sign-out: %v", j)
	}
}

func TestConsole_SecureCookiesWithoutPublicURL(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.PublicURL = "" })
	j := jar{}
	call := e.consoleOf(j, e.register(), "sluice.example")
	for _, scheme := range []string{"http", "https"} {
		e.want(call("POST", "/api/v1/auth/refresh", "", "Origin", scheme+"://sluice.example"), 200, "")
		if c := j["sluice-console-refresh"]; c.Secure != (scheme == "https") {
			t.Errorf("over %s: %v", scheme, c)
		}
	}
}

func TestConsole_GivesWayToGatewayRoutes(t *testing.T) {
	t.Parallel()
	echo := echoRoute(t, "/app")
	var live authapi.LiveConfig
	e := newAccounts(t, func(c *authapi.Config) {
		c.Routes, c.Console.Echo = []authapi.Route{echo}, echo.Upstream
		live = c.Live()
	})
	j := jar{}
	call := e.consoleOf(j, e.register(), "sluice.example")
	live.Routes = []authapi.Route{echoRoute(t, "/app")}
	if err := e.srv.SetLive(live); err != nil {
		t.Fatal(err)
	}
	for path, status := range map[string]int{"/console/": 404, "/console/session": 404, "/api/v1/auth/me": 400} {
		if a := call("GET", path, ""); a.status != status || !strings.Contains(a.body, "console.host") {
			t.Errorf("%s: %d %s", path, a.status, a.body)
		}
	}
	for _, name := range []string{"theirs", "sluice-console-operator-a", "__Host-sluice-console-operator-b"} {
		j[name] = &http.Cookie{Name: name, Value: "1"}
	}
	if a := call("GET", "/app", ""); a.body != "upstream:theirs=1" {
		t.Errorf("got %q", a.body)
	}
	off := newAccounts(t, func(c *authapi.Config) { c.Console.Off = true })
	off.want(off.do("GET", "/console/", ""), 404, "not_found")
}

func TestConsole_OwnHost(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Routes, c.Console.Host, c.APIHosts = []authapi.Route{echoRoute(t, "/")}, "console.example", []string{"127.0.0.1"}
	})
	j := jar{}
	call := e.consoleOf(j, e.register(), "Console.example:8080")
	for path, status := range map[string]int{"/": 302, "/console": 302, "/console/": 200, "/api/v1/auth/me": 200, "/app": 404, "//app": 404, "/console/../app": 404} {
		if a := call("GET", path, ""); a.status != status {
			t.Errorf("%s: %d %s, want %d", path, a.status, a.body, status)
		}
	}
	if a := e.do("GET", "/console/", ""); a.body != "upstream:" {
		t.Errorf("the upstream has lost its own /console/: %s", a.body)
	}
	e.want(e.browse(j, "GET", "/api/v1/auth/me", "", "X-Session-Mode", "console"), 400, "invalid_request")
}

func TestConsole_ReadsHaveTheirOwnLimit(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Limit.User, c.Limit.Anonymous, c.Limit.APIKey = rule(1), rule(1), rule(1) })
	p, j := e.register(), jar{}
	key := e.createKey(p.token, p.org, "*")["key"].(string)
	e.want(e.send("GET", "/api/v1/auth/me", key, nil), 200, "") // now all three limits are used up
	e.want(e.do("GET", "/api/v1/auth/me", "", "X-Session-Mode", "console"), 401, "authentication_required")
	call := e.consoleOf(j, p, "sluice.example")
	for name, a := range map[string]answer{
		"a change":            call("POST", "/api/v1/organizations", `{"name":"x"}`),
		"a token":             call("GET", "/api/v1/auth/me", "", "Authorization", "Bearer "+p.token),
		"a key":               call("GET", "/api/v1/auth/me", "", "X-API-Key", key),
		"a wrong token":       call("GET", "/api/v1/auth/me", "", "Authorization", "Bearer wrong"),
		"a key in the cookie": e.do("GET", "/api/v1/auth/me", "", "X-Session-Mode", "console", "Cookie", "sluice-console="+key),
		"a check":             call("GET", "/api/v1/auth/verify", ""),
		"an open route":       call("GET", "/api/v1/health", ""),
	} {
		if a.status != 429 {
			t.Errorf("%s gets round its limit: %d", name, a.status)
		}
	}
	if a := call("POST", organizationsPath+p.org+"/why", encode(object{"subject": p.name})); !strings.Contains(a.body, `"policy":"user"`) {
		t.Errorf("why: %d %s", a.status, a.body)
	}
	for range 599 {
		e.want(call("GET", "/api/v1/auth/me", ""), 200, "")
	}
	e.want(e.consoleOf(jar{}, p, "sluice.example")("GET", "/api/v1/auth/me", ""), 429, "rate_limit_exceeded")
}

func TestWhy_ShowsOnlyWhatIsYours(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) { c.Limit.APIKey = rule(0) })
	owner, viewer, stranger := e.register(), e.register(), e.register()
	e.join(viewer, owner.org, "viewer")
	key := e.createKey(owner.token, owner.org, "*")
	id, secret := key["id"].(string), key["key"].(string)
	ask := func(p person, org string, q object) answer {
		return e.send("POST", organizationsPath+org+"/why", p.token, q)
	}
	limited := e.send("GET", "/api/v1/auth/verify", secret, nil).header.Get("X-Request-Id")
	hash := object{"key_sha256": fmt.Sprintf("%x", sha256.Sum256([]byte(secret)))}
	for _, q := range []object{hash, {"subject": id}, {"subject": " " + limited + "\n"}, {"subject": owner.org}, {"subject": "127.0.0.1"}} {
		if a := ask(owner, owner.org, q); a.status != 200 || !strings.Contains(a.body, limited) || !strings.Contains(a.body, id) {
			t.Errorf("%v: %d %s", q, a.status, a.body)
		}
		for _, a := range []answer{ask(viewer, owner.org, q), ask(stranger, stranger.org, q)} {
			if strings.Contains(a.body, limited) || a.status != 404 && q["subject"] != "127.0.0.1" {
				t.Errorf("%v for somebody else: %d %s", q, a.status, a.body)
			}
		}
	}
	unknown := ask(stranger, stranger.org, object{"subject": "nobody"}).problem(t).Detail
	for _, subject := range []string{owner.name, id, owner.org, limited} {
		if got := ask(stranger, stranger.org, object{"subject": subject}).problem(t).Detail; got != unknown {
			t.Errorf("%s can be told from what does not exist: %q", subject, got)
		}
	}

	// The viewer's token speaks for the viewer's personal organization.
	denied := e.send("GET", keysPath+id, viewer.token, nil).header.Get("X-Request-Id")
	for p, want := range map[*person]bool{&viewer: true, &owner: false} {
		if a := ask(*p, owner.org, object{"subject": viewer.name}); a.status != 200 || strings.Contains(a.body, denied) != want {
			t.Errorf("%s asks about the viewer: %d %s", p.name, a.status, a.body)
		}
	}

	e.want(e.send("DELETE", keysPath+id, owner.token, nil), 204, "")
	revoked := e.send("GET", "/api/v1/auth/me", secret, nil).header.Get("X-Request-Id")
	if a := ask(owner, owner.org, hash); !strings.Contains(a.body, revoked) || !strings.Contains(a.body, "the key is revoked") {
		t.Errorf("a revoked key: %s", a.body)
	}
	for _, q := range []object{{}, {"key_sha256": "abc"}, {"subject": "a", "kind": "b"}, {"subject": strings.Repeat("a", 255)}} {
		e.want(ask(owner, owner.org, q), 422, "invalid_input")
	}
}

func TestWhy_OwnersAndVerifiedKeys(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, nil)
	p, stranger := e.register(), e.register()
	keyOf := func(p person, owner string) string {
		a := e.send("POST", "/api/v1/api-keys", p.token, object{
			"name": "k", "organization_id": p.org, "scopes": []string{"events:read"}, "owner": owner, "rate_limit": object{"limit": 1, "window_seconds": 60},
		})
		e.want(a, 201, "")
		return a.object(t)["key"].(string)
	}
	const owner = "org_of_another_system"
	key, service := keyOf(p, owner), e.createKey(p.token, p.org, "*")["key"].(string)
	keyOf(p, "quiet")
	keyOf(stranger, owner)
	for _, check := range []object{{"credential": key, "scope": "events:write"}, {"credential": key}, {"credential": key, "dry_run": true}} {
		e.want(e.send("POST", "/api/v1/keys/verify", service, check), 200, "")
	}
	for _, c := range []struct {
		who      person
		owner    string
		refusals int
	}{{p, owner, 2}, {p, "quiet", 0}, {stranger, owner, 0}} {
		a := e.send("POST", organizationsPath+c.who.org+"/why", c.who.token, object{"subject": c.owner})
		if !strings.Contains(a.body, `"kind":"owner"`) || strings.Count(a.body, `"status"`) != c.refusals {
			t.Errorf("%s: %s, want %d refusals", c.owner, a.body, c.refusals)
		}
	}
	e.want(e.send("POST", organizationsPath+stranger.org+"/why", stranger.token, object{"subject": "quiet"}), 404, "not_found")
	id := e.send("GET", "/api/v1/api-keys?organization_id="+p.org+"&owner="+owner, p.token, nil).object(t)["data"].([]any)[0].(object)["id"].(string)
	e.want(e.send("DELETE", keysPath+id, p.token, nil), 204, "")
	e.want(e.send("GET", "/api/v1/auth/me", key, nil), 401, "invalid_credential")
	for name, refusals := range map[string]int{owner: 3, "quiet": 0} {
		if a, err := e.srv.Why(t.Context(), explain.Question{Subject: name}, ""); err != nil || a.Subject.OrganizationID != p.org || len(a.Refusals) != refusals {
			t.Errorf("an operator asks about %s: %+v, %v", name, a, err)
		}
	}
}

func TestWhy_FindsRefusedChecks(t *testing.T) {
	t.Parallel()
	e := newAccounts(t, func(c *authapi.Config) {
		c.Limit.Policies = []authapi.Policy{{Name: "envoy", By: []authapi.Dimension{authapi.ByDescriptor}, Rule: rule(0)}}
		c.Limit.Descriptors = []authapi.DescriptorRule{{Domain: "shop", Entries: []authapi.DescriptorEntry{{Key: "client"}}, Policy: "envoy"}}
	})
	p, viewer, stranger := e.register(), e.register(), e.register()
	e.join(viewer, p.org, "viewer")
	key := e.createKey(p.token, p.org, "*")
	found := func(who person, org, subject string) int {
		return strings.Count(e.send("POST", organizationsPath+org+"/why", who.token, object{"subject": subject}).body, `"rate_limit_exceeded"`)
	}
	for _, subject := range []string{"customer 7", "192.0.2.7", stranger.name} {
		check := e.send("POST", "/api/v1/limits/check-many", key["key"].(string), object{"checks": []object{
			{"key": "passes", "limit": 9, "window_seconds": 60}, {"key": subject, "limit": 0, "window_seconds": 60},
		}})
		e.want(e.send("POST", "/v1/GetRateLimits", key["key"].(string), object{"requests": []object{
			{"name": "n", "unique_key": subject, "hits": "2", "limit": "1", "duration": "60000"},
		}}), 200, "")
		if _, over, err := e.srv.LimitDescriptors("shop", []authapi.Descriptor{{Entries: []authapi.DescriptorEntry{{Key: "client", Value: subject}}, Cost: 1}}); !over {
			t.Fatalf("the descriptor has passed: %v", err)
		}
		for text, want := range map[string]int{subject: 2, check.header.Get("X-Request-Id"): 1, "passes": 0, key["id"].(string): 0} {
			if own, others := found(p, p.org, text), found(viewer, p.org, text)+found(stranger, stranger.org, text); own != want || others != 0 {
				t.Errorf("%s: the owner finds %d refusals, want %d; others find %d", text, own, want, others)
			}
		}
		if a, err := e.srv.Why(t.Context(), explain.Question{Subject: subject}, ""); len(a.Refusals) != 3 {
			t.Errorf("an operator asks about %s: %+v, %v", subject, a, err)
		}
	}
}
