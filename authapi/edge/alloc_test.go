//go:build !race

package edge_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// hotRequests are the requests that must not allocate.
func hotRequests(tb testing.TB, change func(*authapi.Config)) map[string]*apitest.Hot {
	tb.Helper()
	cfg, cluster, _, _ := apitest.NewConfig(func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
		c.Limit.Anonymous, c.Limit.APIKey, c.Limit.User = apitest.Rule(1e12), apitest.Rule(1e12), apitest.Rule(1e12)
		if change != nil {
			change(c)
		}
	})
	srv, err := authapi.New(cfg)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := srv.Shutdown(context.Background()); err != nil {
			tb.Error(err)
		}
	})
	e := &apitest.API{Server: srv, Cluster: cluster}
	key := e.PutKey(nil, "events:read", "triggers:read")
	capped := e.PutKey(func(k *state.APIKey) { k.RateLimit, k.RateWindow, k.RateCapped = 1e12, 30, true })
	limited := e.PutKey(func(k *state.APIKey) { k.RateLimit, k.RateWindow = 1e12, 30 })
	scoped := e.PutKey(nil, strings.Fields("a:a b:b c:c d:d e:e f:f g:g h:h i:i events:read")...)
	var maker string
	e.PutKey(func(k *state.APIKey) {
		maker, k.Owner, k.RateLimit, k.RateWindow, k.RateCapped = k.ID, "a", 1e12, 30, true
	})
	sharing := e.PutKey(func(k *state.APIKey) {
		k.CreatedBy, k.Owner, k.Inherits, k.RateLimit, k.RateWindow = maker, "a", state.SharesLimit, 1e11, 30
	})
	described := "X-Forwarded-Method: GET\r\nX-Forwarded-Uri: /api/v1/events?x=1\r\nX-Forwarded-Host: api.example\r\nX-Forwarded-For: 2001:db8::1, 127.0.0.1\r\n"
	handler, token := srv.Handler(), apitest.SignedIn(tb, srv, cluster)
	if cfg.SelfServiceScopes != nil { // the organizations are then no sellers, and need a plan at a check without scopes
		e.PutOrganization("org_1", "pro")
		e.PutOrganization("org_ann", "pro")
	}
	return map[string]*apitest.Hot{
		"key":               apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?anonymous=deny HTTP/1.1\r\nHost: a\r\nX-API-Key: "+key+"\r\n\r\n"),
		"capped key":        apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?anonymous=deny HTTP/1.1\r\nHost: a\r\nX-API-Key: "+capped+"\r\n\r\n"),
		"limited key":       apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?anonymous=deny HTTP/1.1\r\nHost: a\r\nX-API-Key: "+limited+"\r\n\r\n"),
		"many scopes":       apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?scope=events:read HTTP/1.1\r\nHost: a\r\nX-API-Key: "+scoped+"\r\n\r\n"),
		"sharing key":       apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?anonymous=deny HTTP/1.1\r\nHost: a\r\nX-API-Key: "+sharing+"\r\n\r\n"),
		"described":         apitest.NewHot(tb, handler, "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+key+"\r\n"+described+"\r\n"),
		"marked":            apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?described=1 HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+key+"\r\n"+described+"\r\n"),
		"plain, with query": apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?described=0&anonymous=deny&Other_Name=1 HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+key+"\r\n\r\n"),
		"described by one":  apitest.NewHot(tb, handler, "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\n"+described+"\r\n"),
		"jwt":               apitest.NewHot(tb, handler, "GET /api/v1/auth/verify?anonymous=deny HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer "+token+"\r\n\r\n"),
	}
}

// severalPolicies count every request several times.
func severalPolicies(cfg *authapi.Config) {
	cfg.Limit.Policies = []policy.Policy{
		{Name: "second", By: []policy.Dimension{policy.ByAddress}, Rule: apitest.Rule(1e12)},
		{Name: "a-policy-with-a-name-that-is-rather-long", By: []policy.Dimension{policy.ByAddress, policy.ByRoute}, Rule: apitest.Rule(1e12)},
		{Name: "organization", By: []policy.Dimension{policy.ByOrganization}, Rule: apitest.Window(1e12, 86_400)},
		{Name: "route", By: []policy.Dimension{policy.ByRoute}, Rule: apitest.Window(1e12, 3600)},
		{Name: "keys", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(1e12, 86_400)},
		{Name: "users", By: []policy.Dimension{policy.ByUser}, Rule: apitest.Window(1e12, 86_400)},
		{Name: "trial", By: []policy.Dimension{policy.ByAddress}, Rule: apitest.Rule(1e12), Shadow: true},
	}
}

func TestRouteCookies_AllocateNothing(t *testing.T) {
	e := apitest.StartForPages(t, func(c *authapi.Config) {
		c.Routes = []route.Route{{PathPrefix: "/", Cookies: true, Rules: []route.RouteRule{{Methods: []string{"*"}, Plans: []string{policy.PlanNone}}}}}
	})
	cookie, csrf := e.CookieSession(e.Register(), "")
	wantNoAllocations(t, "cookie", apitest.NewHot(t, e.Server.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-Forwarded-Method: POST\r\n"+
		"X-Forwarded-Uri: /a\r\nOrigin: "+apitest.PageOrigin+"\r\nCookie: "+cookie+"\r\nX-CSRF-Token: "+csrf+"\r\n\r\n"))
}

func TestSchemes_AllocateNothing(t *testing.T) {
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.APIKey = apitest.Rule(1e12)
		c.Routes = []route.Route{{PathPrefix: "/", Credentials: []string{"authorization", "basic", "scheme:Token"}}}
	})
	key := e.PutKey(nil, "events:read")
	for name, value := range map[string]string{
		"password":  "Basic " + base64.StdEncoding.EncodeToString([]byte("ann:"+key)),
		"user name": "Basic " + base64.StdEncoding.EncodeToString([]byte(key+":")),
		"Token":     "Token " + key,
	} {
		wantNoAllocations(t, name, apitest.NewHot(t, e.Server.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-Forwarded-Method: POST\r\n"+
			"X-Forwarded-Uri: /a\r\nX-Forwarded-Host: a.example\r\nOrigin: https://a.example\r\nAuthorization: "+value+"\r\n\r\n"))
	}
}

func TestSchemes_SharedAllocateNothing(t *testing.T) {
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.APIKey = apitest.Rule(1e12)
		c.Routes = []route.Route{{PathPrefix: "/", Credentials: []string{"x-api-key", "scheme:Bearer"}}}
	})
	wantNoAllocations(t, "the application's token", apitest.NewHot(t, e.Server.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\n"+
		"X-Forwarded-Method: GET\r\nX-Forwarded-Uri: /a\r\nAuthorization: Bearer eyJhbGciOiJIUzI1NiJ9.e30.theirs\r\nX-API-Key: "+e.PutKey(nil)+"\r\n\r\n"))
}

func TestRouteTemplates_AllocateNothing(t *testing.T) {
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.ExemptNetworks = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
		c.Routes = []route.Route{{PathPrefix: "/"}, {
			PathPrefix: "/users/{id}/avatar", Template: true, Exact: true, AnonymousLimit: new(apitest.Rule(1e12)),
			Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}},
		}}
	})
	for from, id := range map[string]string{"198.51.100.7": "7", "192.0.2.7": "a%40b"} {
		wantNoAllocations(t, from, apitest.NewHot(t, e.Server.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\n"+
			"X-Forwarded-Method: GET\r\nX-Forwarded-Uri: /users/"+id+"/avatar\r\nX-Forwarded-For: "+from+"\r\n\r\n"))
	}
}

func TestSites_AllocateNothing(t *testing.T) {
	const api, www = "the-api-of-a-shop-with-a-long-name.example.com", "www.example.com"
	e := startSites(t, false, at(api, "/", anyKey), at(api, "/docs", anybody), at(www, "/", anybody))
	for _, site := range []string{"", www, api, "*", "*.example.com", "api.example.*", "localhost"} {
		wantNoAllocations(t, "the site "+site, apitest.NewHot(t, e.Server.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-Forwarded-Method: GET\r\n"+
			"X-Forwarded-Uri: /docs\r\nX-Forwarded-Host: "+www+"\r\nX-Forwarded-Site: "+site+"\r\n\r\n"))
	}
}

func TestVerify_AllocatesNothing(t *testing.T) {
	for name, h := range hotRequests(t, nil) {
		wantNoAllocations(t, name, h)
	}
	// The limits of a key are made for each request, and a token bucket has the longest texts.
	for name, h := range hotRequests(t, func(c *authapi.Config) { c.Limit.APIKey = apitest.EveryAlgorithm(1e12, 86_400)["token_bucket"] }) {
		wantNoAllocations(t, name+", token bucket", h)
	}
	for name, h := range hotRequests(t, severalPolicies) {
		wantNoAllocations(t, name+", several policies", h)
		const policies = 3 // at least: the layer's own, second, and one of the credential or the route
		if got := bytes.Count(h.Ctx.Response.Header.Header(), []byte(";r=")); got < policies {
			t.Errorf("%s: RateLimit lists %d policies: %s", name, got, h.Ctx.Response.Header.Header())
		}
	}
}

func TestSelfService_AllocatesNothing(t *testing.T) {
	listed := func(c *authapi.Config) {
		c.SelfServiceScopes = &[]string{"events:*", "a:a", "triggers:write"}
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("owners", apitest.Rule(1e12), policy.ByOwner)}
	}
	for name, h := range hotRequests(t, listed) {
		if h.Ctx.QueryArgs().Has("anonymous") { // such an organization passes only a check that names a scope
			continue
		}
		wantNoAllocations(t, name, h)
		if header := &h.Ctx.Response.Header; string(header.Peek("X-Auth-Owner")) != string(header.Peek("X-Auth-Organization")) {
			t.Errorf("%s: the organization is not the owner: %s", name, header.Header())
		}
	}
	e := apitest.Start(t, func(c *authapi.Config) {
		listed(c)
		c.Limit.APIKey = apitest.Rule(1e12)
	})
	body := `{"credential":"` + e.PutKey(nil, "*") + `","scope":"events:read"}`
	h := apitest.NewHot(t, e.Server.Handler(), "POST /api/v1/keys/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: "+e.PutKey(nil, "*")+
		"\r\nContent-Type: application/json\r\nContent-Length: "+strconv.Itoa(len(body))+"\r\n\r\n"+body)
	wantNoAllocations(t, "keys/verify", h)
	if got := string(h.Ctx.Response.Body()); !strings.Contains(got, `"valid":true`) || !strings.Contains(got, `"scopes":["events:*","a:a","triggers:write"]`) {
		t.Errorf("keys/verify: got %s, want a valid key with the listed scopes", got)
	}
}

func wantNoAllocations(t *testing.T, name string, h *apitest.Hot) {
	t.Helper()
	if status := h.Run(); status != 200 {
		t.Errorf("%s: status %d; %s", name, status, h.Ctx.Response.Body())
		return
	}
	if n := testing.AllocsPerRun(1000, func() { h.Run() }); n != 0 {
		t.Errorf("%s: %v allocations a request, want none", name, n)
	}
}

// TestSeveral_AllocateNothingOverTheLimiter is the hot path as nodes run it, admitted and refused.
func TestSeveral_AllocateNothingOverTheLimiter(t *testing.T) {
	for _, refused := range []bool{false, true} {
		cfg, cluster, _, _ := apitest.NewConfig(severalPolicies)
		cfg.Limit.APIKey = apitest.Rule(1e12)
		apitest.UseLog(t, &cfg)
		if refused {
			cfg.Limit.Policies[2].Rule.Limit = 0
			cfg.Limit.Policies[4].Rule.Limit = 0
		}
		srv, err := authapi.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		e := &apitest.API{Server: srv, Cluster: cluster}
		h := apitest.NewHot(t, srv.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: "+e.PutKey(nil)+"\r\n\r\n")
		want := 200
		if refused {
			want = 429
		}
		if status := h.Run(); status != want {
			t.Fatalf("status %d, want %d; %s", status, want, h.Ctx.Response.Body())
		}
		if n := testing.AllocsPerRun(1000, func() { h.Run() }); n != 0 {
			t.Errorf("status %d: %v allocations a request, want none", want, n)
		}
		if err := srv.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// TestCheck_AllocatesNothing holds one check and a batch, alone and together, to the hot path's rule.
func TestCheck_AllocatesNothing(t *testing.T) {
	one := `{"key":"user:\u0037","limit":1000000000000,"window_seconds":60}`
	batch := "[" + one + strings.Repeat(","+one, 9) + `,{"key":"k","policy":"named"},{"key":"k","policy":"named","cost":0}]`
	refused := `{"key":"k","limit":0,"window_seconds":60}`
	for name, body := range map[string]string{"one": one, "refused": refused, "batch": `{"checks":` + batch + `}`, "atomic": `{"atomic":true,"checks":` + batch + `}`} {
		cfg, cluster, _, _ := apitest.NewConfig(func(c *authapi.Config) {
			c.Limit.Policies = []policy.Policy{{Name: "named", By: []policy.Dimension{policy.ByCheck}, Rule: apitest.Rule(1e12)}}
		})
		cfg.Limit.APIKey = apitest.Rule(1e12)
		apitest.UseLog(t, &cfg)
		srv, err := authapi.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		key := (&apitest.API{Server: srv, Cluster: cluster}).PutKey(nil, "limits:check")
		path := "/api/v1/limits/check"
		if strings.Contains(body, `"checks"`) {
			path += "-many"
		}
		h := apitest.NewHot(t, srv.Handler(), "POST "+path+" HTTP/1.1\r\nHost: a\r\nX-API-Key: "+key+
			"\r\nContent-Type: application/json\r\nContent-Length: "+strconv.Itoa(len(body))+"\r\n\r\n"+body)
		wantNoAllocations(t, name, h)
		if got, passes := h.Ctx.Response.Body(), body != refused; bytes.Contains(got, []byte(`"allowed":true`)) != passes || bytes.Contains(got, []byte(`"allowed":false`)) == passes {
			t.Errorf("%s: %s", name, h.Ctx.Response.Body())
		}
		if err := srv.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// The tests above call the handler. This one includes the connection and the HTTP library.
func TestVerify_AllocatesNothingOnAKeptConnection(t *testing.T) {
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.APIKey, c.Limits = apitest.Rule(1e12), apitest.UseLog(t, c) })
	for _, method := range []string{"GET", "HEAD"} {
		request := method + " /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: " + e.PutKey(nil) + "\r\n\r\n"
		if n := allocationsAt(t, e.Addr, request, "HTTP/1.1 200"); n != 0 {
			t.Errorf("%s: %v allocations a request, want none", method, n)
		}
	}
}

// If fasthttp streams bodies, it allocates a reader after each request with a body, to drain what is left. A check adds nothing.
func TestCheck_AddsNoAllocationOnAKeptConnection(t *testing.T) {
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.APIKey, c.Limits = apitest.Rule(1e12), apitest.UseLog(t, c) })
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	empty := &fasthttp.Server{StreamRequestBody: true, Handler: func(*fasthttp.RequestCtx) {}}
	go empty.Serve(ln) // ends when ln is closed
	body := `{"key":"k","limit":1000000000000,"window_seconds":60}`
	request := "POST /api/v1/limits/check HTTP/1.1\r\nHost: a\r\nX-API-Key: " + e.PutKey(nil, "limits:check") +
		"\r\nContent-Type: application/json\r\nContent-Length: " + strconv.Itoa(len(body)) + "\r\n\r\n" + body
	library := allocationsAt(t, ln.Addr().String(), request, "HTTP/1.1 200")
	if n := allocationsAt(t, e.Addr, request, `"allowed":true`); n > library || n > 1 {
		t.Errorf("%v allocations a request, want at most 1, and no more than the %v of an empty handler", n, library)
	}
}

// allocationsAt repeats a request on one connection, and returns the process's allocations for each. Every response must contain want.
func allocationsAt(t *testing.T, addr, request, want string) float64 {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(apitest.Timeout)); err != nil {
		t.Fatal(err)
	}
	sent, wanted, response := []byte(request), []byte(want), make([]byte, 4096)
	return testing.AllocsPerRun(1000, func() {
		if _, err := conn.Write(sent); err != nil {
			t.Fatal(err)
		}
		if n, err := conn.Read(response); err != nil || !bytes.Contains(response[:n], wanted) {
			t.Fatalf("%s; %v", response[:n], err)
		}
	})
}

func TestKeyVerify_AllocatesNothing(t *testing.T) {
	cfg, cluster, _, _ := apitest.NewConfig(nil)
	cfg.Limit.APIKey, cfg.Limits = apitest.Rule(1e12), apitest.UseLog(t, &cfg)
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	key := (&apitest.API{Server: srv, Cluster: cluster}).PutKey(func(k *state.APIKey) {
		k.Owner, k.Networks, k.Metadata = "Müller", "192.0.2.0/24 0.0.0.0/0", state.NewMetadata(map[string]string{"plan": "pro"})
	}, "*")
	one := `{"credential":"` + key + `","scope":"events:read events:write","cost":2,"ip":"192.0.2.1"}`
	for path, body := range map[string]string{apitest.KeyVerifyPath: one, apitest.KeyVerifyPath + "-many": `{"checks":[` + one + strings.Repeat(","+one, 9) + `]}`} {
		h := apitest.NewHot(t, srv.Handler(), "POST "+path+" HTTP/1.1\r\nHost: a\r\nX-API-Key: "+key+
			"\r\nContent-Type: application/json\r\nContent-Length: "+strconv.Itoa(len(body))+"\r\n\r\n"+body)
		wantNoAllocations(t, path, h)
		if got := h.Ctx.Response.Body(); !bytes.Contains(got, []byte(`"plan":"pro"`)) || bytes.Contains(got, []byte("false")) {
			t.Errorf("%s: %s", path, got)
		}
	}
	if err := srv.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestRefused_AllocatesNothing(t *testing.T) {
	cfg, _, _, _ := apitest.NewConfig(allowUnrouted)
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	h := apitest.NewHot(t, srv.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-Forwarded-Uri: /\r\n\r\n")
	for range 11 {
		h.Run()
	}
	if status := h.Run(); status != 429 {
		t.Fatalf("status %d, want 429", status)
	}
	if n := testing.AllocsPerRun(1000, func() { h.Run() }); n != 0 {
		t.Errorf("%v allocations a refusal, want none", n)
	}
}

func TestNamedCredentials_AllocateNothing(t *testing.T) {
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.APIKey = apitest.Rule(0) // so no request goes to the upstream
		c.Routes = []route.Route{{
			PathPrefix: "/v1", Upstream: apitest.RawUpstream(t, ""), Errors: "openai", Credentials: []string{"header:apikey", "query:key"},
		}}
	})
	key := e.PutKey(nil, "events:read")
	h := apitest.NewHot(t, e.Server.Handler(), "GET /v1/a?b=1&key="+key+" HTTP/1.1\r\nHost: a\r\nApikey: "+key+"\r\n\r\n")
	if status := h.Run(); status != 429 {
		t.Fatalf("status %d, want 429", status)
	}
	if n := testing.AllocsPerRun(1000, func() { h.Run() }); n != 0 {
		t.Errorf("%v allocations a request, want none", n)
	}
}

func BenchmarkVerify(b *testing.B) {
	for suffix, change := range map[string]func(*authapi.Config){"": nil, "/several policies": severalPolicies} {
		for name, h := range hotRequests(b, change) {
			b.Run(name+suffix, func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					h.Run()
				}
			})
		}
	}
}

func BenchmarkFailedCredential(b *testing.B) {
	cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(1e12) })
	srv, err := authapi.New(cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := srv.Shutdown(context.Background()); err != nil {
			b.Error(err)
		}
	})
	h := apitest.NewHot(b, srv.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: sk_live_x\r\n\r\n")
	b.ReportAllocs()
	for b.Loop() {
		if status := h.Run(); status != 401 {
			b.Fatal(status)
		}
	}
}

func TestBalance_BusyOneAllocatesNothing(t *testing.T) {
	for name, h := range busyRequests(t, apitest.Balance("credits", policy.ByOwner)) {
		for range 5000 { // until the allowance has grown
			h.Run()
		}
		wantNoAllocations(t, name, h)
	}
}
