package policy_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestPolicies_SpendFromAllOrNone(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.APIKey = apitest.Window(10, 60)
		c.Limit.Policies = []policy.Policy{
			{Name: "second", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(2, 1)},
			{Name: "day", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(5, 86_400)},
		}
	})
	key := e.PutKey(nil)
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=9 second=1 day=4")
	a := e.Verify("X-API-Key", key)
	e.WantLeft(a, 200, "api_key=8 second=0 day=3")
	for name, want := range map[string]string{
		"X-RateLimit-Limit": "2", "X-RateLimit-Remaining": "0", "X-RateLimit-Window": "1", "X-RateLimit-Reset": fmt.Sprint(apitest.Epoch.Unix() + 1),
		"RateLimit-Policy": `"api_key";q=10;w=60, "second";q=2;w=1, "day";q=5;w=86400`,
	} {
		if got := a.Header.Get(name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	for range 3 {
		a = e.Verify("X-API-Key", key)
		e.WantLeft(a, 429, "api_key=8 second=0 day=3")
		if !strings.Contains(a.Body, `"violated-policies":["second"]`) || a.Header.Get("Retry-After") != "1" || a.Header.Get("X-RateLimit-Limit") != "2" {
			t.Fatalf("a refusal by the second: headers %v, body %s", a.Header, a.Body)
		}
	}
	e.Clock.Advance(time.Second)
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=7 second=1 day=2")
	// The day and the second each admit one more request, and the longer window breaks the tie.
	e.Clock.Advance(time.Second)
	if a := e.Verify("X-API-Key", key); apitest.Left(t, a) != "api_key=6 second=1 day=1" || a.Header.Get("X-RateLimit-Window") != "86400" || a.Header.Get("X-RateLimit-Remaining") != "1" {
		t.Fatalf("headers %v, want the day's", a.Header)
	}
	// Two policies refuse a request of two units; Retry-After is the longer wait, and both are named.
	a = e.Do("GET", "/api/v1/auth/verify?cost=2", "", "X-API-Key", key)
	day := 86_400 - (apitest.Epoch.Unix()+2)%86_400
	if p := a.Problem(t); a.Status != 429 || p.RetryAfter != day || a.Header.Get("Retry-After") != fmt.Sprint(day) || !strings.Contains(a.Body, `"violated-policies":["second","day"]`) {
		t.Fatalf("status %d, Retry-After %q, want 429 and %d; body %s", a.Status, a.Header.Get("Retry-After"), day, a.Body)
	}
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=5 second=0 day=0")
}

func TestPolicies_ByOrganizationKeyAndUser(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{
			{Name: "org", By: []policy.Dimension{policy.ByOrganization}, Rule: apitest.Window(3, 60)},
			{Name: "users", By: []policy.Dimension{policy.ByUser}, Rule: apitest.Window(50, 60)},
			{Name: "keys", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(60, 60), Layers: []string{"api_key"}},
		}
	})
	one, two := e.PutKey(nil), e.PutKey(nil)
	e.PutOrganization("org_2", "")
	elsewhere := e.PutKey(func(k *state.APIKey) { k.OrganizationID = "org_2" })
	e.WantLeft(e.Verify("X-API-Key", one), 200, "api_key=99 org=2 keys=59")
	e.WantLeft(e.Verify("X-API-Key", two), 200, "api_key=99 org=1 keys=59")
	e.WantLeft(e.Verify("X-API-Key", two), 200, "api_key=98 org=0 keys=58")
	a := e.Verify("X-API-Key", one)
	e.WantLeft(a, 429, "api_key=99 org=0 keys=59")
	if !strings.Contains(a.Body, `"violated-policies":["org"]`) {
		t.Errorf("body %s", a.Body)
	}
	e.WantLeft(e.Verify("X-API-Key", elsewhere), 200, "api_key=99 org=2 keys=59")
	token := apitest.SignedIn(t, e.Server, e.Cluster)
	e.WantLeft(e.Verify("Authorization", "Bearer "+token), 200, "user=99 org=2 users=49")
	e.WantLeft(e.Visit(), 200, "anonymous=9")
}

func TestPolicies_ByPlan(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Plans = map[string]limiter.Rule{"pro": apitest.Window(1000, 60), "free": apitest.Window(20, 60)}
		c.Limit.Policies = []policy.Policy{
			{Name: "pro-day", By: []policy.Dimension{policy.ByOrganization}, Plans: []string{"pro"}, Rule: apitest.Window(5000, 86_400)},
			{Name: "trial-day", By: []policy.Dimension{policy.ByOrganization}, Plans: []string{"free", policy.PlanNone}, Rule: apitest.Window(50, 86_400)},
		}
	})
	e.PutOrganization("org_pro", "pro")
	e.PutOrganization("org_free", "free")
	e.PutOrganization("org_odd", "a plan that the configuration has no more")
	for org, want := range map[string]string{
		"org_1": "api_key=99 trial-day=49", "org_pro": "api_key=999 pro-day=4999", "org_free": "api_key=19 trial-day=49", "org_odd": "api_key=99 trial-day=49",
	} {
		key := e.PutKey(func(k *state.APIKey) { k.OrganizationID = org })
		e.WantLeft(e.Verify("X-API-Key", key), 200, want)
	}
	// A key's own limit takes the place of the plan's, not of the policies on top.
	own := e.PutKey(func(k *state.APIKey) { k.OrganizationID, k.RateLimit, k.RateWindow = "org_pro", 7, 3600 })
	e.WantLeft(e.Verify("X-API-Key", own), 200, "api_key=6 pro-day=4998")
}

func TestPolicies_ByRoute(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
		c.Limit.Policies = []policy.Policy{
			{Name: "each", By: []policy.Dimension{policy.ByRoute}, Rule: apitest.Window(20, 60)},
			{Name: "both", By: []policy.Dimension{policy.ByKey, policy.ByRoute}, Rule: apitest.Window(8, 60)},
			{Name: "events", By: []policy.Dimension{policy.ByAddress}, Routes: []string{"events"}, Rule: apitest.Window(30, 60)},
		}
	})
	key := e.PutKey(nil, "events:*")
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=999")
	e.WantLeft(e.Described("GET", "/api/v1/events", "X-API-Key", key), 200, "api_key=998 each=19 both=7 events=29")
	e.WantLeft(e.Described("POST", "/api/v1/events/1", "X-API-Key", key), 200, "api_key=993 each=14 both=2 events=24")
	a := e.Described("POST", "/api/v1/events/1", "X-API-Key", key)
	e.WantLeft(a, 429, "api_key=993 each=14 both=2 events=24") // the cost is 5
	if !strings.Contains(a.Body, `"violated-policies":["both"]`) {
		t.Errorf("body %s", a.Body)
	}
	e.WantLeft(e.Described("GET", "/api/v1/events/private/x", "X-API-Key", key), 200, "api_key=992 each=19 both=7")
	e.WantLeft(e.Described("GET", "/api/v1/events", "X-API-Key", e.PutKey(nil, "events:*")), 200, "api_key=999 each=13 both=7 events=23")
	e.WantLeft(e.Described("GET", "/nowhere", "X-API-Key", key), 403, "api_key=991")
	// Where anybody may pass, anybody counts. Where not, or with a bad credential, only the address does.
	e.WantLeft(e.Described("GET", "/api/v1/events"), 200, "anonymous=999 each=12 events=22")
	e.WantLeft(e.Described("DELETE", "/api/v1/events"), 401, "anonymous=994 events=17")
	e.WantLeft(e.Described("GET", "/api/v1/events", "X-API-Key", "sk_live_x"), 401, "anonymous=993 events=16")
	e.WantLeft(e.Do("GET", "/api/v1/auth/verify?anonymous=deny", "", "X-Forwarded-Method", "GET", "X-Forwarded-Uri", "/api/v1/events", "X-Forwarded-Host", "a"), 401, "anonymous=992 events=15")
	e.WantLeft(e.Do("GET", "/api/v1/auth/verify/nginx", "", "X-API-Key", key, "X-Original-Method", "GET", "X-Original-URL", "http://a/api/v1/events"), 200, "api_key=990 each=11 both=1 events=14")
	e.WantLeft(e.Do("GET", "/api/v1/auth/verify/envoy/api/v1/events", "", "X-API-Key", key), 200, "api_key=989 each=10 both=0 events=13")
}

func TestPolicies_FailedCredential(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{
			{Name: "hour", By: []policy.Dimension{policy.ByAddress}, Rule: apitest.Window(3, 3600)},
			{Name: "known", By: []policy.Dimension{policy.ByAddress}, Layers: []string{"api_key"}, Rule: apitest.Window(100, 3600)},
		}
	})
	unknown, _ := apitest.NewKey()
	e.WantLeft(e.Verify("X-API-Key", "nonsense"), 401, "anonymous=9 hour=2")
	e.WantLeft(e.Verify("X-API-Key", unknown), 401, "anonymous=8 hour=1")
	e.WantLeft(e.Visit(), 200, "anonymous=7 hour=0")
	// An address that any of its policies refuses drives only ten probes a second.
	before := e.Cluster.CatchUps()
	a := e.Verify("X-API-Key", unknown)
	e.WantLeft(a, 429, "anonymous=7 hour=0")
	for range 20 {
		e.Verify("X-API-Key", unknown)
	}
	if !strings.Contains(a.Body, `"violated-policies":["hour"]`) || e.Cluster.CatchUps() != before+10 {
		t.Errorf("%d catch-ups more, want 10; body %s", e.Cluster.CatchUps()-before, a.Body)
	}
	// By address for every layer means for keys, too; the operator can leave them out.
	e.WantLeft(e.Verify("X-API-Key", e.PutKey(nil)), 429, "api_key=100 hour=0 known=100")
	e.WantLeft(e.Do("GET", "/openapi.json", ""), 200, "documents=599")
}

func TestPolicies_UndecidedGivesAllBack(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Policies = []policy.Policy{
			{Name: "hour", By: []policy.Dimension{policy.ByAddress}, Rule: apitest.Window(5, 3600)},
			{Name: "trial", By: []policy.Dimension{policy.ByAddress}, Rule: apitest.Window(5, 60), Shadow: true},
		}
	})
	bearer := "Bearer " + apitest.SignedIn(t, e.Server, e.Cluster)
	e.Cluster.SetUnavailable(state.ErrUnavailable)
	a := e.Do("POST", "/api/v1/auth/logout", "", "Authorization", bearer)
	e.WantLeft(a, 503, "user=100 hour=5")
	if got := e.Limits.Refunded(); got != 3 {
		t.Errorf("%d units given back, want one of each policy", got)
	}
	e.Cluster.SetUnavailable(nil)
	e.WantLeft(e.Verify("Authorization", bearer), 200, "user=99 hour=4")
	e.Limits.Undecided.Store(true)
	a = e.Verify("Authorization", bearer)
	e.WantLeft(a, 503, "user=0 hour=0")
}

func TestShadow_IsCountedAndNeverEnforced(t *testing.T) {
	t.Parallel()
	for _, wait := range []bool{false, true} {
		t.Run(fmt.Sprintf("wait=%v", wait), func(t *testing.T) {
			t.Parallel()
			var log bytes.Buffer
			e := apitest.Start(t, func(c *authapi.Config) {
				c.Logger = slog.New(slog.NewTextHandler(&log, nil))
				c.Limit.APIKey = apitest.Window(10, 60)
				c.Limit.Policies = []policy.Policy{
					{Name: "trial", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(3, 60), Shadow: true},
					{Name: "day", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(8, 86_400)},
				}
			})
			e.Limits.WouldWait.Store(wait)
			key := e.PutKey(nil)
			for i := range 8 {
				a := e.Verify("X-API-Key", key)
				e.WantLeft(a, 200, fmt.Sprintf("api_key=%d day=%d", 9-i, 7-i))
				if strings.Contains(fmt.Sprint(a.Header), "trial") {
					t.Fatalf("the shadow policy shows: %v", a.Header)
				}
			}
			want := policy.ShadowCount{Policy: "trial", Admitted: 3, Refused: 5}
			apitest.WaitFor(t, func() error {
				if got := e.Server.Edge.Live().ShadowCounts(); !slices.Equal(got, []policy.ShadowCount{want}) {
					return fmt.Errorf("counts %+v, want %+v", got, want)
				}
				return nil
			})
			// What the others refuse spends nothing of it, and a refusal of its own names it nowhere.
			e.Clock.Advance(time.Minute)
			a := e.Verify("X-API-Key", key)
			e.WantLeft(a, 429, "api_key=10 day=0")
			if strings.Contains(a.Body, "trial") {
				t.Errorf("body %s", a.Body)
			}
			if got := e.Server.Edge.Live().ShadowCounts(); !slices.Equal(got, []policy.ShadowCount{want}) {
				t.Errorf("counts after a refusal %+v, want %+v", got, want)
			}
			e.Server.Shadows.Report()
			e.Server.Shadows.Report()
			if got := log.String(); strings.Count(got, "shadow policy would have refused") != 1 || !strings.Contains(got, "policy=trial requests=5") || strings.Contains(got, "key_") || strings.Contains(got, key) {
				t.Errorf("log:\n%s\nwant one line of 5 requests that names no client", got)
			}
		})
	}
}

func TestPolicies_Gateway(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, func(c *authapi.Config, _ *route.Route) {
		c.Limit.Policies = []policy.Policy{
			{Name: "each", By: []policy.Dimension{policy.ByRoute}, Rule: apitest.Window(7, 60)},
			{Name: "day", By: []policy.Dimension{policy.ByOrganization}, Rule: apitest.Window(100, 86_400)},
		}
	})
	key := e.PutKey(nil, "events:*")
	e.WantLeft(e.Do("GET", "/api/v1/events", ""), 200, "anonymous=999 each=6")
	e.WantLeft(e.Do("GET", "/api/v1/events/9", "", "X-API-Key", key), 200, "api_key=999 each=5 day=99")
	e.WantLeft(e.Do("POST", "/api/v1/events", "x", "X-API-Key", key), 200, "api_key=994 each=0 day=94")
	e.WantLeft(e.Do("GET", "/api/v1/events", "", "X-API-Key", key), 429, "api_key=994 each=0 day=94")
	e.WantLeft(e.Do("POST", "/api/v1/events", "x"), 401, "anonymous=994")
	e.WantLeft(e.Do("GET", "/api/v1/health", "", "X-API-Key", key), 200, "api_key=993 day=93")
}

func TestNew_RefusesPolicies(t *testing.T) {
	t.Parallel()
	by := []policy.Dimension{policy.ByKey}
	for want, policies := range map[string][]policy.Policy{
		"the name is not of":    {{Name: "A", By: by, Rule: apitest.Rule(1)}},
		"the name is taken":     {{Name: "user", By: by, Rule: apitest.Rule(1)}},
		"sign_in_hour: the na":  {{Name: "sign_in_hour", By: by, Rule: apitest.Rule(1)}},
		"policy a: the name":    {{Name: "a", By: by, Rule: apitest.Rule(1)}, {Name: "a", By: by, Rule: apitest.Rule(1)}},
		"counts by nothing":     {{Name: "a", Rule: apitest.Rule(1)}},
		`counts by "colour"`:    {{Name: "a", By: []policy.Dimension{"colour"}, Rule: apitest.Rule(1)}},
		"limit -1":              {{Name: "a", By: by, Rule: apitest.Rule(-1)}},
		"9 policies would":      apitest.ManyPolicies(8),
		"policy a0: the name":   append(apitest.ManyPolicies(2), policy.Policy{Name: "a0", By: by, Rule: apitest.Rule(1)}),
		"of layer api_key, its": apitest.ManyPolicies(9),
	} {
		cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) { c.Limit.Policies = policies })
		if _, err := authapi.New(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want an error with %q", policies, err, want)
		}
	}
	cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) { c.Limit.Policies = apitest.ManyPolicies(7) })
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatalf("seven policies by key: %v", err)
	}
	if err := srv.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
}

// TestPolicies_OverTheLimiter holds seconds, minutes and days at once over the limiter itself: neither is exceeded, and
// what one refuses leaves the others as they are.
func TestPolicies_OverTheLimiter(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.APIKey = apitest.Window(6, 60)
		c.Limit.Policies = []policy.Policy{
			{Name: "second", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(3, 1)},
			{Name: "day", By: []policy.Dimension{policy.ByOrganization}, Rule: limiter.Rule{Limit: 9, Window: 86_400, Algorithm: limiter.SlidingWindow}},
			{Name: "trial", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(4, 60), Shadow: true},
		}
	})
	one, two := e.PutKey(nil), e.PutKey(nil)
	for i := range 3 {
		e.WantLeft(e.Verify("X-API-Key", one), 200, fmt.Sprintf("api_key=%d second=%d day=%d", 5-i, 2-i, 8-i))
	}
	a := e.Verify("X-API-Key", one)
	e.WantLeft(a, 429, "api_key=3 second=0 day=6")
	if !strings.Contains(a.Body, `"violated-policies":["second"]`) {
		t.Errorf("body %s", a.Body)
	}
	e.WantLeft(e.Verify("X-API-Key", two), 200, "api_key=5 second=2 day=5")
	e.Clock.Advance(time.Second)
	for i := range 3 {
		e.WantLeft(e.Verify("X-API-Key", one), 200, fmt.Sprintf("api_key=%d second=%d day=%d", 2-i, 2-i, 4-i))
	}
	a = e.Verify("X-API-Key", one)
	e.WantLeft(a, 429, "api_key=0 second=0 day=2")
	if !strings.Contains(a.Body, `"violated-policies":["api_key","second"]`) || a.Header.Get("Retry-After") != "52" {
		t.Errorf("Retry-After %s, body %s", a.Header.Get("Retry-After"), a.Body)
	}
	e.Clock.Advance(time.Second)
	for i := range 2 {
		e.WantLeft(e.Verify("X-API-Key", two), 200, fmt.Sprintf("api_key=%d second=%d day=%d", 4-i, 2-i, 1-i))
	}
	a = e.Verify("X-API-Key", two)
	e.WantLeft(a, 429, "api_key=3 second=1 day=0")
	if !strings.Contains(a.Body, `"violated-policies":["day"]`) {
		t.Errorf("body %s", a.Body)
	}
	if got, want := e.Server.Edge.Live().ShadowCounts(), []policy.ShadowCount{{Policy: "trial", Admitted: 7, Refused: 2}}; !slices.Equal(got, want) {
		t.Errorf("shadow counts %+v, want %+v", got, want)
	}
}

// A token bucket shows what it holds, which may be more than its limit in a window, and when it will be full.
func TestLimits_TokenBucketHeaders(t *testing.T) {
	t.Parallel()
	// The limiter takes a wall clock that stands still for a clock that has jumped. In the bubble the monotonic clock stands still too.
	synctest.Test(t, func(t *testing.T) {
		cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) {
			c.Limit.Anonymous = limiter.Rule{Limit: 2, Window: 7200, Algorithm: limiter.TokenBucket, Burst: 3}
			c.TrustedProxies, c.RoutesDefaultAllow = []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}, true
			apitest.UseLog(t, c)
		})
		srv, err := authapi.New(cfg)
		if err != nil {
			t.Fatal(err)
		}
		defer srv.Shutdown(t.Context())
		want := func(query string, status int, headers map[string]string) (body string) {
			t.Helper()
			h := apitest.NewHot(t, srv.Handler(), "GET /api/v1/auth/verify"+query+" HTTP/1.1\r\nHost: a\r\nX-Forwarded-Uri: /\r\n\r\n")
			if got := h.Run(); got != status {
				t.Fatalf("%q: status %d, want %d; body %s", query, got, status, h.Ctx.Response.Body())
			}
			for name, want := range headers {
				got := ""
				for key, value := range h.Ctx.Response.Header.All() {
					if strings.EqualFold(string(key), name) {
						got = string(value)
					}
				}
				if got != want {
					t.Errorf("%s = %q, want %q", name, got, want)
				}
			}
			return string(h.Ctx.Response.Body())
		}
		for i, remaining := range []string{"2", "1", "0"} {
			want("", 200, map[string]string{
				"X-RateLimit-Limit": "2", "X-RateLimit-Remaining": remaining, "X-RateLimit-Window": "7200",
				"RateLimit-Policy":  `"anonymous";q=2;w=7200;sluice-burst=3`,
				"X-RateLimit-Reset": fmt.Sprint(apitest.Epoch.Unix() + 3600*int64(i+1)), // a token comes back in an hour
			})
		}
		body := want("", 429, map[string]string{
			"Retry-After": "3600", "X-RateLimit-Remaining": "0", "RateLimit": `"anonymous";r=0;t=3600;a=0;w=3600`,
		})
		if !strings.Contains(body, `"code":"rate_limit_exceeded"`) {
			t.Errorf("body %s, want the code rate_limit_exceeded", body)
		}
		want("?cost=4", 429, nil) // more than the burst
	})
}
