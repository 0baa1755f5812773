package gateway_test

import (
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// cacheDirectives says for each directive whether it lets shared caches keep a response, and whether it forbids that.
var cacheDirectives = []struct {
	text               string
	shared, restricted bool
}{
	{text: "public", shared: true}, {text: "s-maxage=60", shared: true}, {text: "private", restricted: true},
	{text: "no-store", restricted: true}, {text: "max-age=60"}, {text: "no-cache"}, {text: "must-revalidate"}, {text: "immutable"},
	{text: "publicly"}, {text: "x-no-store"}, {text: `private="Set-Cookie"`}, {text: `no-cache="a, public, b"`},
	{text: "x=" + strings.Repeat("a", 300)},
}

// inLines returns request headers with this name that have the entries, in any case and number of lines.
func inLines(random *rand.Rand, name string, entries []string) (headers []string) {
	for i, entry := range entries {
		if random.IntN(3) == 0 {
			entry = strings.ToUpper(entry)
		}
		if i == 0 || random.IntN(2) == 0 {
			headers = append(headers, name, entry)
		} else {
			headers[len(headers)-1] += ", " + entry
		}
	}
	return headers
}

// TestCaching_Headers compares Cache-Control and Vary of generated responses with the section "Caches" of docs/protect/gateway.md.
func TestCaching_Headers(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		credentials   []string
		cookies, cors bool
		keyIn         string // a header, or "" for the query
		varies        []string
	}{
		{keyIn: "X-API-Key", varies: []string{"X-API-Key", "Authorization"}},
		{keyIn: "X-API-Key", cookies: true, cors: true, varies: []string{"X-API-Key", "Authorization", "Cookie"}},
		{credentials: []string{"x-api-key"}, keyIn: "X-API-Key", varies: []string{"X-API-Key"}},
		{credentials: []string{"x-api-key", "scheme:Token"}, keyIn: "X-API-Key", varies: []string{"X-API-Key", "Authorization"}},
		{credentials: []string{"basic", "header:x-key", "query:key"}, keyIn: "X-Key", varies: []string{"Authorization", "X-Key"}},
		{credentials: []string{"basic", "header:authorization"}, keyIn: "Authorization", varies: []string{"Authorization"}},
		{credentials: []string{"query:key"}},
		{credentials: []string{"query:key"}, cors: true},
	} {
		e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header()["Cache-Control"], w.Header()["Vary"] = r.Header["Say-Cache-Control"], r.Header["Say-Vary"]
			status, _ := strconv.Atoi(r.Header.Get("Say-Status"))
			w.WriteHeader(status)
		}, func(c *authapi.Config, r *route.Route) {
			c.Limit.Anonymous, c.Limit.APIKey, c.Auth.CookieSessions = apitest.Rule(1e6), apitest.Rule(1e6), true
			r.Credentials, r.Cookies = tt.credentials, tt.cookies
			if tt.cors {
				r.CORS = &route.RouteCORS{CORSConfig: web.CORSConfig{Origins: []string{"https://app.example"}}}
			}
		})
		key, random := e.PutKey(nil, "events:read"), rand.New(rand.NewPCG(1, 2))
		for range 200 {
			var directives []string
			shared, restricted := false, false
			for range random.IntN(4) {
				d := cacheDirectives[random.IntN(len(cacheDirectives))]
				directives, shared, restricted = append(directives, d.text), shared || d.shared, restricted || d.restricted
			}
			own := []string{"Accept-Encoding", "Accept-Language", "Origin", "Authorization", "X-Key-Id", "*", strings.Repeat("a", 300)}
			random.Shuffle(len(own), func(i, j int) { own[i], own[j] = own[j], own[i] })
			own = own[:random.IntN(3)]
			status := []int{200, 304, 304, 404}[random.IntN(4)]
			headers := slices.Concat(inLines(random, "Say-Cache-Control", directives), inLines(random, "Say-Vary", own))
			headers = append(headers, "Say-Status", strconv.Itoa(status))

			target, known, added := "/api/v1/events", true, slices.Clone(tt.varies)
			switch way := random.IntN(5); {
			case way < 2:
				known = false
			case way == 2:
				headers, added = append(headers, "Sec-WebSocket-Protocol", "sluice.token."+key), append(added, "Sec-WebSocket-Protocol")
			case tt.keyIn == "":
				target += "?key=" + key
			default:
				headers = append(headers, tt.keyIn, key)
			}

			keepsStored := func(list []string) bool { return status == 304 && len(list) == 0 }
			if known && !shared && !restricted && !keepsStored(directives) {
				directives = append([]string{"private"}, directives...)
			}
			if shared {
				added = nil
			}
			if tt.cors {
				added = append(added, "Origin")
			}
			vary := slices.Clone(own)
			if !keepsStored(own) && !slices.Contains(own, "*") {
				vary = append(vary, slices.DeleteFunc(added, func(name string) bool { return slices.Contains(own, name) })...)
			}
			a := e.Do("GET", target, "", headers...)
			e.Want(a, status, "")
			for name, want := range map[string][]string{"Cache-Control": directives, "Vary": vary} {
				got := a.Header.Values(name)
				if len(got) != min(len(want), 1) || !strings.EqualFold(strings.Join(got, ""), strings.Join(want, ", ")) {
					t.Fatalf("route %+v, request %q: %s is %q, want %q in one line", tt, headers, name, got, want)
				}
			}
		}
	}
}

// A cache that ignores no-store must not give one caller's refusal to the others.
func TestCaching_RefusalsVary(t *testing.T) {
	t.Parallel()
	var unavailable atomic.Bool
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		c.Unavailable = unavailable.Load
		r.Credentials, r.MaxBodyBytes = []string{"x-api-key", "header:x-key"}, 4
		r.Rules = append(r.Rules, route.RouteRule{Methods: []string{"PATCH"}, Cost: 1e6})
	})
	const path = "/api/v1/events"
	check := func(status int, a apitest.Answer) {
		t.Helper()
		if got, want := a.Header.Get("Vary"), "X-Api-Key, X-Key"; a.Status != status || got != want {
			t.Errorf("got %d with Vary %q, want %d with %q", a.Status, got, status, want)
		}
	}
	reader, writer := e.PutKey(nil, "events:read"), e.PutKey(nil, "events:write")
	check(400, e.Do("GET", path, "", "X-HTTP-Method-Override", "?"))
	check(401, e.Do("POST", path, ""))
	check(401, e.Do("GET", path, "", "X-Key", "wrong"))
	check(401, e.Described("POST", path))
	check(403, e.Do("POST", path, "", "X-Key", reader))
	check(403, e.Described("POST", path, "X-Key", reader))
	check(405, e.Do("DELETE", path, "", "X-Key", reader))
	check(413, e.Do("POST", path, "12345", "X-Key", writer))
	check(429, e.Do("PATCH", path, "", "X-Key", writer))
	check(502, e.Do("GET", path, "", "X-Key", reader))
	unavailable.Store(true)
	check(503, e.Do("GET", path, "", "X-Key", reader))
}
