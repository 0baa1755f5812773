package authapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// consoleOf signs p in to the console and returns a function that calls the API as its page does.
func consoleOf(e *apitest.API, j apitest.Jar, p apitest.Person, host string) func(method, path, body string, headers ...string) apitest.Answer {
	e.T.Helper()
	csrf := ""
	call := func(method, path, body string, headers ...string) apitest.Answer {
		e.T.Helper()
		return e.Browse(j, method, path, body, append(headers, "Host", host, "X-Session-Mode", "console", "X-CSRF-Token", csrf)...)
	}
	e.Want(call("POST", "/api/v1/auth/login", apitest.Encode(object{"username": p.Name, "password": apitest.GoodPassword})), 200, "")
	csrf = call("GET", "/console/session", "").Object(e.T)["csrf_token"].(string)
	return call
}

// echoRoute returns a gateway route whose upstream answers with the cookies that it gets.
func echoRoute(t *testing.T, prefix string) route.Route {
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "upstream:", r.Header.Get("Cookie")) }))
	t.Cleanup(upstream.Close)
	return route.Route{Name: "app", PathPrefix: prefix, Upstream: upstream.URL, Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true, Cost: 1}}}
}

func TestConsole_SessionsWithoutCookieSessions(t *testing.T) {
	t.Parallel()
	e := apitest.StartForPages(t, func(c *authapi.Config) { c.Auth.CookieSessions = false })
	a := e.Do("GET", "/console/", "")
	if a.Status != 200 || !strings.HasPrefix(a.Header.Get("Content-Security-Policy"), "default-src 'self'") || a.Header.Get("Strict-Transport-Security") == "" {
		t.Errorf("the page: %d %v", a.Status, a.Header)
	}
	j, ada := apitest.Jar{}, apitest.Encode(object{"username": "ada", "email": "ada@example.com", "password": apitest.GoodPassword})
	a = e.Browse(j, "POST", "/api/v1/auth/register", ada, "X-Session-Mode", "console")
	if c := j["__Host-sluice-console"]; a.Status != 201 || a.Object(t)["token"] != nil || c == nil || !c.HttpOnly || !c.Secure {
		t.Fatalf("sign-up: %d %s %v", a.Status, a.Body, a.Header)
	}
	e.Want(e.Browse(j, "POST", "/api/v1/auth/register", ada, "X-Session-Mode", "console"), 409, "username_taken")
	call := consoleOf(e, j, apitest.Person{Name: "ada"}, "sluice.example")
	e.Want(call("POST", "/api/v1/auth/refresh", ""), 200, "")
	e.Want(call("POST", "/api/v1/organizations", `{"name":"x"}`, "Origin", "https://sluice.example"), 201, "")
	e.Want(e.Browse(j, "POST", "/api/v1/organizations", `{"name":"x"}`, "X-Session-Mode", "console"), 403, "csrf_failed")
	e.Want(call("GET", "/api/v1/auth/me", "", "Origin", apitest.PageOrigin), 400, "invalid_request") // one of cors.origins
	if a := call("GET", "/console/session", "", "Origin", apitest.PageOrigin); a.Object(t)["csrf_token"] != "" {
		t.Errorf("another origin gets the CSRF token: %s", a.Body)
	}
	e.Want(e.Browse(j, "GET", "/api/v1/auth/me", ""), 401, "authentication_required")
	if a := call("GET", "/api/v1/auth/verify", ""); a.Status != 401 {
		t.Errorf("the forward-auth check took the console's cookie: %v", a.Header)
	}
	if e.Want(call("POST", "/api/v1/auth/logout", ""), 204, ""); len(j) != 0 {
		t.Errorf("cookies after the sign-out: %v", j)
	}
}

func TestConsole_SecureCookiesWithoutPublicURL(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.PublicURL = "" })
	j := apitest.Jar{}
	call := consoleOf(e, j, e.Register(), "sluice.example")
	for _, scheme := range []string{"http", "https"} {
		e.Want(call("POST", "/api/v1/auth/refresh", "", "Origin", scheme+"://sluice.example"), 200, "")
		if c := j["sluice-console-refresh"]; c.Secure != (scheme == "https") {
			t.Errorf("over %s: %v", scheme, c)
		}
	}
}

func TestConsole_GivesWayToGatewayRoutes(t *testing.T) {
	t.Parallel()
	echo := echoRoute(t, "/app")
	var live authapi.LiveConfig
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Routes, c.Console.Echo = []route.Route{echo}, echo.Upstream
		live = c.Live()
	})
	j := apitest.Jar{}
	call := consoleOf(e, j, e.Register(), "sluice.example")
	live.Routes = []route.Route{echoRoute(t, "/app")}
	if err := e.Server.SetLive(live); err != nil {
		t.Fatal(err)
	}
	for path, status := range map[string]int{"/console/": 404, "/console/session": 404, "/api/v1/auth/me": 400} {
		if a := call("GET", path, ""); a.Status != status || !strings.Contains(a.Body, "console.host") {
			t.Errorf("%s: %d %s", path, a.Status, a.Body)
		}
	}
	for _, name := range []string{"theirs", "sluice-console-operator-a", "__Host-sluice-console-operator-b"} {
		j[name] = &http.Cookie{Name: name, Value: "1"}
	}
	if a := call("GET", "/app", ""); a.Body != "upstream:theirs=1" {
		t.Errorf("got %q", a.Body)
	}
	off := apitest.StartAccounts(t, func(c *authapi.Config) { c.Console.Off = true })
	off.Want(off.Do("GET", "/console/", ""), 404, "not_found")
}

func TestConsole_OwnHost(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Routes, c.Console.Host, c.APIHosts = []route.Route{echoRoute(t, "/")}, "console.example", []string{"127.0.0.1"}
	})
	j := apitest.Jar{}
	call := consoleOf(e, j, e.Register(), "Console.example:8080")
	for path, status := range map[string]int{"/": 302, "/console": 302, "/console/": 200, "/api/v1/auth/me": 200, "/app": 404, "//app": 404, "/console/../app": 404} {
		if a := call("GET", path, ""); a.Status != status {
			t.Errorf("%s: %d %s, want %d", path, a.Status, a.Body, status)
		}
	}
	e.Want(e.Do("GET", "/console/", ""), 404, "not_found")
	if a := e.Do("GET", "/console/", "", "Host", "shop.example"); a.Body != "upstream:" {
		t.Errorf("the upstream has lost its own /console/: %s", a.Body)
	}
	e.Want(e.Browse(j, "GET", "/api/v1/auth/me", "", "X-Session-Mode", "console"), 400, "invalid_request")
}

func TestConsole_ReadsHaveTheirOwnLimit(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) {
		c.Limit.User, c.Limit.Anonymous, c.Limit.APIKey = apitest.Rule(1), apitest.Rule(1), apitest.Rule(1)
	})
	p, j := e.Register(), apitest.Jar{}
	key := e.CreateKey(p.Token, p.Org, "*")["key"].(string)
	e.Want(e.Send("GET", "/api/v1/auth/me", key, nil), 200, "") // now all three limits are used up
	e.Want(e.Do("GET", "/api/v1/auth/me", "", "X-Session-Mode", "console"), 401, "authentication_required")
	call := consoleOf(e, j, p, "sluice.example")
	for name, a := range map[string]apitest.Answer{
		"a change":            call("POST", "/api/v1/organizations", `{"name":"x"}`),
		"a token":             call("GET", "/api/v1/auth/me", "", "Authorization", "Bearer "+p.Token),
		"a key":               call("GET", "/api/v1/auth/me", "", "X-API-Key", key),
		"a wrong token":       call("GET", "/api/v1/auth/me", "", "Authorization", "Bearer wrong"),
		"a key in the cookie": e.Do("GET", "/api/v1/auth/me", "", "X-Session-Mode", "console", "Cookie", "sluice-console="+key),
		"a check":             call("GET", "/api/v1/auth/verify", "", "X-API-Key", key),
		"an open route":       call("GET", "/api/v1/health", ""),
	} {
		if a.Status != 429 {
			t.Errorf("%s gets round its limit: %d", name, a.Status)
		}
	}
	if a := call("POST", apitest.OrganizationsPath+p.Org+"/why", apitest.Encode(object{"subject": p.Name})); !strings.Contains(a.Body, `"policy":"user"`) {
		t.Errorf("why: %d %s", a.Status, a.Body)
	}
	for range 599 {
		e.Want(call("GET", "/api/v1/auth/me", ""), 200, "")
	}
	e.Want(consoleOf(e, apitest.Jar{}, p, "sluice.example")("GET", "/api/v1/auth/me", ""), 429, "rate_limit_exceeded")
}

func TestConsole_FilesHaveTheirOwnLimit(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.Documents, c.Limit.Anonymous = apitest.Rule(1), apitest.Rule(1) })
	paths := []string{"/console/", "/console/session", "/console/icon.svg", "/console/icon.svg?v=other"}
	for i := range 6000 {
		e.Want(e.Do("GET", paths[i%len(paths)], ""), 200, "")
	}
	for _, path := range paths {
		e.Want(e.Do("GET", path, ""), 429, "rate_limit_exceeded")
	}
	e.Want(e.Do("GET", "/.well-known/jwks.json", ""), 200, "")
	e.Want(e.Do("GET", "/api/v1/health", ""), 200, "")
}

func TestConsole_FilesFollowAHigherLimitForDocuments(t *testing.T) {
	t.Parallel()
	e := apitest.StartAccounts(t, func(c *authapi.Config) { c.Limit.Documents = apitest.Rule(9000) })
	e.WantLeft(e.Do("GET", "/console/", ""), 200, "console.files=8999")
	e.WantLeft(e.Do("GET", "/openapi.json", ""), 200, "documents=8999")
}
