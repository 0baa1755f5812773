package policy_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

// startTenants starts a gateway whose policy "tenant" allows 50 a minute. change may be nil.
func startTenants(t *testing.T, change func(*authapi.Config), by ...policy.Dimension) *apitest.API {
	up := apitest.CookieEcho(t)
	rules := []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}, {Methods: []string{"PUT"}, Scopes: []string{"events:write"}}}
	return apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.Anonymous = apitest.Rule(100)
		c.Routes = []route.Route{
			{Name: "app", PathPrefix: "/", Upstream: up, Rules: rules},
			{Name: "shop", PathPrefix: "/t/{tenant}", Template: true, Upstream: up, Rules: rules},
			{Name: "ids", PathPrefix: "/v/{version}/{tenant}", Template: true, CaseSensitive: true, Upstream: up, Rules: rules},
			{Name: "sites", Host: "*.sites.example", PathPrefix: "/", Upstream: up, Rules: rules},
		}
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("tenant", apitest.Rule(50), by...)}
		if change != nil {
			change(c)
		}
	})
}

// wantTenantLeft checks that a request has passed, and what it has left of the policy "tenant".
func wantTenantLeft(t *testing.T, what string, a apitest.Answer, left int) {
	t.Helper()
	if got := apitest.Left(t, a); a.Status != 200 || !strings.HasSuffix(got, fmt.Sprint(" tenant=", left)) {
		t.Errorf("%s: got %d with %s, want 200 with tenant=%d", what, a.Status, got, left)
	}
}

func TestChosen_EveryWay(t *testing.T) {
	t.Parallel()
	for _, by := range []policy.Dimension{"host", "header:X-Tenant", "path:tenant"} {
		e := startTenants(t, func(c *authapi.Config) { c.Routes = c.Routes[:2] }, by) // no route needs a host
		e.WantEveryWay(string(by), e.EveryWay("GET", "/t/acme/x?q=1", "X-Tenant", "acme"), 200, "")
		wantTenantLeft(t, string(by)+", the same value", e.Described("GET", "/t/acme", "X-Tenant", "acme"), 44)
		wantTenantLeft(t, string(by)+", another value", e.Do("GET", "/t/beta", "", "X-Tenant", "beta", "Host", "b.example"), 49)

		// A service describes no request, so its checks count with the requests that lack the value. Its stated cost does not count.
		check := object{"credential": e.PutKey(nil), "route": "shop", "method": "GET", "cost": 7}
		e.Want(e.Send("POST", "/api/v1/keys/verify", e.PutKey(nil, "tokens:introspect"), check), 200, "")
		wantTenantLeft(t, string(by)+", no value", e.Verify("X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/"), 48)
	}
}

func TestChosen_NormalForm(t *testing.T) {
	t.Parallel()
	e := startTenants(t, nil, "path:tenant")
	for i, path := range []string{"/t/acme", "/t/ACME/", "/t/%61cme/x", "/t/%2541cme", "/T/acme", "/t/acme;v=1/x", "/t/acme.", "//t/acme", "/v/1/acme"} {
		wantTenantLeft(t, path, e.Described("GET", path), 49-i)
	}
	for _, path := range []string{"/t/acme.eu", "/v/1/ACME", "/t/%C3%A9"} {
		wantTenantLeft(t, path, e.Described("GET", path), 49)
	}
	wantTenantLeft(t, "a capital beyond ASCII", e.Described("GET", "/t/%c3%89"), 48)

	e = startTenants(t, nil, "host")
	for i, host := range []string{"a.sites.example", "A.Sites.Example", "a.sites.example:8443", "a.sites.example.", "a.sites.example.:80"} {
		wantTenantLeft(t, host, e.Do("GET", "/", "", "Host", host), 49-i)
	}
	wantTenantLeft(t, "behind a proxy that changes Host", e.Do("GET", "/", "", "Host", "internal", "X-Forwarded-Host", "a.sites.example"), 44)

	e = startTenants(t, nil, "header:x-tenant")
	wantTenantLeft(t, "a header", e.Do("GET", "/", "", "X-Tenant", "acme"), 49)
	wantTenantLeft(t, "its name as CGI has it", e.Do("GET", "/", "", "X_TENANT", "acme"), 48)
	wantTenantLeft(t, "no header", e.Do("GET", "/", ""), 49)
	wantTenantLeft(t, "an empty header", e.Do("GET", "/", "", "X-Tenant", ""), 48)
}

func TestChosen_SeveralValuesAreRefused(t *testing.T) {
	t.Parallel()
	e := startTenants(t, nil, "header:X-Tenant", "host")
	key := e.PutKey(nil)
	for _, second := range []string{"X-Tenant", "X_Tenant"} {
		answers := e.EveryWay("GET", "/", "X-API-Key", key, "X-Tenant", "s3cret", second, "other")
		e.WantEveryWay(second, answers, 400, "malformed_request")
		if body := answers["gateway"].Body; strings.Contains(body, "s3cret") || !strings.Contains(body, "x-tenant") {
			t.Errorf("the answer is %s, want the header's name without its value", body)
		}
	}
	e.WantLeft(e.Do("GET", "/", "", "X-API-Key", key, "X-Tenant", "a", "X-Tenant", "a"), 400, "api_key=89")
	e.WantLeft(e.Do("GET", "/", "", "X-Tenant", "a", "X-Tenant", "b"), 400, "anonymous=99")
	e.WantEveryWay("a list", e.EveryWay("GET", "/", "X-Tenant", "a, b"), 200, "")
	for way, a := range e.EveryWay("GET", "/", "X-Tenant", "a,b") {
		joins := way == "envoy" || way == "gRPC"
		if refused := a.Status == 400; refused != joins {
			t.Errorf("%s answers joined lines with %d, want a 400: %v", way, a.Status, joins)
		}
	}
	e.Want(e.Do("GET", "/", "", "Host", "a.sites.example", "X-Forwarded-Host", "b.sites.example"), 400, "malformed_request")
	e.Want(e.Do("GET", "/", "", "X-Forwarded-Host", "a.example, b.example"), 400, "malformed_request")

	e = startTenants(t, func(c *authapi.Config) { c.Limit.Policies[0].Shadow = true }, "header:X-Tenant")
	e.WantEveryWay("under a shadow policy", e.EveryWay("GET", "/", "X-Tenant", "a", "X-Tenant", "b"), 200, "")
}

// Each of these requests would reach a tenant's application, and count for something else.
func TestChosen_NoWayAround(t *testing.T) {
	t.Parallel()
	at := func(name string) func(*authapi.Config) {
		return func(c *authapi.Config) {
			www := c.Routes[0]
			www.Name, www.Host = "www", "www.sites.example"
			c.Routes = append(c.Routes, www)
			c.Limit.Policies[0].Routes = []string{name}
		}
	}
	e := startTenants(t, at("sites"), "host")
	e.Want(e.Do("GET", "/", "", "Host", "a.sites.example", "X-Forwarded-Host", "www.sites.example"), 400, "malformed_request")
	e.Want(e.Do("GET", "/", "", "Host", "internal", "X-Forwarded-Host", "www.sites.example"), 200, "")

	atShop := func(c *authapi.Config) { c.Routes, c.Limit.Policies[0].Routes = c.Routes[:2], []string{"shop"} }
	e = startTenants(t, atShop, "path:tenant")
	e.Want(e.Described("GET", "/t/acme/%C3/orders"), 400, "malformed_request")
	for _, by := range []policy.Dimension{"address", "header:X-Tenant"} {
		e = startTenants(t, atShop, by)
		for i, path := range []string{"/t/acme/%C3/orders", "/T/acme/%C3/orders"} {
			wantTenantLeft(t, fmt.Sprintf("%s by %s", path, by), e.Described("GET", path, "X-Tenant", "acme"), 49-i)
		}
	}
	e = startTenants(t, nil, "header:X-Tenant")
	e.Want(e.Do("GET", "/", "", "X-Tenant", "acme", "Connection", "keep-alive, x-tenant"), 400, "malformed_request")
}

func TestChosen_OwnHeadersCountSluicesValue(t *testing.T) {
	t.Parallel()
	e := startTenants(t, func(c *authapi.Config) { c.Routes = c.Routes[:2] }, "header:X-Real-IP")
	from := func(address string, more ...string) apitest.Answer {
		return e.Do("GET", "/", "", append(more, "X-Forwarded-For", address)...)
	}
	wantTenantLeft(t, "no copy", from("192.0.2.1"), 49)
	wantTenantLeft(t, "two copies", from("192.0.2.1", "X-Real-IP", "a", "X_Real_IP", "b"), 48)
	wantTenantLeft(t, "a check", e.Described("GET", "/", "X-Forwarded-For", "192.0.2.1", "X-Real-IP", "c"), 47)
	wantTenantLeft(t, "another address", from("192.0.2.2", "X-Real-IP", "192.0.2.1"), 49)

	// Any organization can name an address in a check of its own key.
	check := object{"credential": e.PutKey(nil), "route": "app", "method": "GET", "ip": "192.0.2.1"}
	e.Want(e.Send("POST", "/api/v1/keys/verify", e.PutKey(nil, "tokens:introspect"), check), 200, "")
	wantTenantLeft(t, "after a service's claim", from("192.0.2.1"), 46)

	e = startTenants(t, func(c *authapi.Config) { c.Routes, c.Identity.Owner = c.Routes[:2], "X-Customer" }, "header:x_customer")
	keyOf := func(owner string) string { return e.PutKey(func(k *state.APIKey) { k.Owner = owner }) }
	wantTenantLeft(t, "a forged owner", e.Do("GET", "/", "", "X-API-Key", keyOf("acme"), "X-Customer", "beta"), 49)
	e.WantEveryWay("the same owner", e.EveryWay("GET", "/", "X-API-Key", keyOf("acme")), 200, "")
	wantTenantLeft(t, "once more", e.Do("GET", "/", "", "X-API-Key", keyOf("acme")), 43)
	wantTenantLeft(t, "the forged owner", e.Do("GET", "/", "", "X-API-Key", keyOf("beta")), 49)
	wantTenantLeft(t, "no owner", e.Do("GET", "/", "", "X-Customer", "acme"), 49)
}

func TestChosen_OnlyPermittedRequestsSpend(t *testing.T) {
	t.Parallel()
	for _, by := range [][]policy.Dimension{{"host"}, {"host", policy.ByAddress}} {
		e := startTenants(t, nil, by...)
		key := e.PutKey(nil)
		e.WantLeft(e.Do("PUT", "/", ""), 401, "anonymous=99")
		e.WantLeft(e.Do("GET", "/", "", "X-API-Key", "wrong"), 401, "anonymous=98")
		e.WantLeft(e.Do("PUT", "/", "", "X-API-Key", key), 403, "api_key=99")
		e.WantLeft(e.Do("POST", "/", "", "X-API-Key", key), 405, "api_key=98")
		e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=97") // no route has permitted it
		e.WantLeft(e.Do("GET", "/", "", "X-API-Key", key), 200, "api_key=96 tenant=49")
	}
}

func TestChosen_Explained(t *testing.T) {
	t.Parallel()
	for by, subject := range map[policy.Dimension]string{
		"host": "host:A.example:80", "header:X-Tenant": "header:x-TENANT=s3cret", "path:tenant": "path:tenant=%733cret",
	} {
		e := startTenants(t, func(c *authapi.Config) { c.Limit.Policies[0].Rule.Limit = 1 }, by)
		e.Want(e.Described("GET", "/t/other", "X-Tenant", "other"), 200, "")
		e.Described("GET", "/t/s3cret", "X-Tenant", "s3cret")
		refused := e.Described("GET", "/t/s3cret", "X-Tenant", "s3cret")
		id := refused.Header.Get("X-Request-Id")
		e.Want(e.Do("PUT", "/", ""), 401, "")

		s, err := e.Server.Operator.Subject(subject)
		if err != nil || len(s.Buckets) != 1 || strings.Contains(s.ID, "3cret") {
			t.Fatalf("%s names %+v, %v, want one bucket and no secret", subject, s, err)
		}
		found, err := e.Server.Explain.Find(t.Context(), id)
		if err != nil || len(found) != 1 || found[0].Subject.Buckets[0].Bucket != s.Buckets[0].Bucket {
			t.Errorf("the refused request names %+v, %v, want the bucket of %s", found, err, subject)
		}
		why, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: subject}, "")
		if err != nil || len(why.Refusals) == 0 {
			t.Fatalf("why %s: got %+v, %v, want its refusals", subject, why, err)
		}
		for _, r := range why.Refusals {
			if r.Policy != "tenant" {
				t.Errorf("why %s lists %+v, want only refusals by its bucket", subject, r)
			}
		}
	}
}

func TestChosen_FloodHarmsNobody(t *testing.T) {
	t.Parallel()
	flood(t, 10_000, 4096)
}

func TestChosen_AMillionValues_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	flood(t, 1_000_000, limiter.DefaultMaxBuckets)
}

// flood sends different values of a counted header with one key. Other keys of its organization, and another policy, must then
// still get exact counters.
func flood(t *testing.T, values, maxBuckets int) {
	e := startTenants(t, func(c *authapi.Config) {
		apitest.UseLog(t, c, func(l *limiter.Config) { l.MaxBuckets = maxBuckets })
		c.Limit.Policies[0].Rule = apitest.Rule(1e9)
		c.Routes, c.Limit.Policies[0].Routes = c.Routes[:2], []string{"app"}
		other := apitest.PolicyBy("other", apitest.Rule(50), "path:tenant")
		other.Routes = []string{"shop"}
		c.Limit.Policies = append(c.Limit.Policies, other)
	}, policy.ByKey, "header:X-Tenant")
	known := e.PutKey(nil)
	e.WantLeft(e.Described("GET", "/t/known", "X-API-Key", known), 200, "api_key=99 other=49")

	flooder := e.PutKey(func(k *state.APIKey) { k.RateLimit, k.RateWindow = 1e9, 60 })
	hot := apitest.NewHot(t, e.Server.Handler(), "GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: "+flooder+
		"\r\nX-Forwarded-Method: GET\r\nX-Forwarded-Host: a\r\nX-Forwarded-Uri: /\r\nX-Tenant: 0000000\r\n\r\n")
	raw := hot.Ctx.Request.Header.RawHeaders()
	digits := raw[strings.Index(string(raw), "0000000\r\n"):]
	for i := range values {
		copy(digits, strconv.Itoa(1_000_000+i))
		if status := hot.Run(); status != 200 {
			t.Fatalf("value %d gets %d, want 200", i, status)
		}
	}
	stats := e.Limiter().Limiter().Stats()
	if got := stats.Buckets; got < maxBuckets/8 || got > maxBuckets/2 {
		t.Errorf("the limiter has %d buckets, want about a quarter of %d", got, maxBuckets)
	}
	e.WantLeft(e.Described("GET", "/t/known", "X-API-Key", known), 200, "api_key=98 other=48")
	for i := range 20 {
		e.WantLeft(e.Described("GET", fmt.Sprint("/t/new", i), "X-API-Key", e.PutKey(nil)), 200, "api_key=99 other=49")
	}
}
