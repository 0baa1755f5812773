package authapi_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/idp"
	"sluice/authapi/operator"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// live returns the default live settings with a change.
func live(change func(*authapi.LiveConfig)) authapi.LiveConfig {
	c := authapi.LiveConfig{Limit: policy.DefaultLimits()}
	change(&c)
	return c
}

func setLive(e *apitest.API, change func(*authapi.LiveConfig)) {
	e.T.Helper()
	if err := e.Server.SetLive(live(change)); err != nil {
		e.T.Fatalf("SetLive: %v", err)
	}
}

// A credential that is remembered goes by the new limits at once, and what it has spent stays spent.
func TestSetLive_Limits(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { apitest.UseLog(t, c) })
	key := e.PutKey(nil)
	bearer := "Bearer " + apitest.SignedIn(t, e.Server, e.Cluster)
	for range 3 {
		e.Want(e.Verify("X-API-Key", key), 200, "")
	}
	e.WantLeft(e.Verify("Authorization", bearer), 200, "user=99")
	e.WantLeft(e.Visit(), 200, "anonymous=9")
	setLive(e, func(c *authapi.LiveConfig) {
		c.Limit.APIKey, c.Limit.User, c.Limit.Anonymous = apitest.Rule(5), apitest.Rule(2), apitest.Rule(50)
		c.Limit.Policies = []policy.Policy{{Name: "day", By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(1, 86_400)}}
	})
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=1 day=0")
	e.WantLeft(e.Verify("X-API-Key", key), 429, "api_key=1 day=0")
	e.WantLeft(e.Verify("Authorization", bearer), 200, "user=0")
	e.WantLeft(e.Verify("Authorization", bearer), 429, "user=0")
	e.WantLeft(e.Visit(), 200, "anonymous=48")
	setLive(e, func(c *authapi.LiveConfig) {
		c.Limit.Plans = map[string]limiter.Rule{"gold": apitest.Rule(1000)}
	})
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=95")
	if _, err := e.Server.Operator.SetPlan(t.Context(), operator.Operator{}, "org_1", "gold"); err != nil {
		t.Errorf("a plan that came up: %v", err)
	}
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=994")
	setLive(e, func(*authapi.LiveConfig) {})
	e.WantLeft(e.Verify("X-API-Key", key), 200, "api_key=93") // a plan that is gone is none
	if _, err := e.Server.Operator.SetPlan(t.Context(), operator.Operator{}, "org_1", "gold"); err == nil {
		t.Error("a plan that is gone could be given")
	}
}

func TestSetLive_RefusedChangesNothing(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	by := []policy.Dimension{policy.ByKey}
	for want, change := range map[string]func(*authapi.LiveConfig){
		"limit user": func(c *authapi.LiveConfig) { c.Limit.User = apitest.Rule(-1) },
		"plan gold":  func(c *authapi.LiveConfig) { c.Limit.Plans = map[string]limiter.Rule{"gold": apitest.Rule(-1)} },
		"policy anonymous": func(c *authapi.LiveConfig) {
			c.Limit.Policies = []policy.Policy{{Name: "anonymous", By: by, Rule: apitest.Rule(1)}}
		},
		"route a": func(c *authapi.LiveConfig) {
			c.Routes = []route.Route{{Name: "a", PathPrefix: "/a", Upstream: "ftp://x"}}
		},
		"redirect URI": func(c *authapi.LiveConfig) { c.RedirectURIs = []string{"javascript:alert(1)"} },
	} {
		err := e.Server.SetLive(live(func(c *authapi.LiveConfig) {
			c.Limit.Anonymous = apitest.Rule(1)
			change(c)
		}))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want something about %q", err, want)
		}
	}
	e.WantLeft(e.Visit(), 200, "anonymous=9")
}

// Counters go on under a policy's name, come with a new one and go with one that is gone; a shadow policy that is enforced
// from now on counts as such.
func TestSetLive_Counters(t *testing.T) {
	t.Parallel()
	named := func(name string, shadow bool) policy.Policy {
		return policy.Policy{Name: name, By: []policy.Dimension{policy.ByKey}, Rule: apitest.Window(2, 60), Shadow: shadow}
	}
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.Policies = []policy.Policy{named("first", false)} })
	key := e.PutKey(nil)
	e.Want(e.Verify("X-API-Key", key), 200, "")
	if got := apitest.Decisions(t, e.Server, "first").Admitted; got != 1 {
		t.Fatalf("first admitted %d", got)
	}
	setLive(e, func(c *authapi.LiveConfig) {
		c.Limit.Policies = []policy.Policy{named("trial", true), named("second", false), named("first", false)}
	})
	e.Want(e.Verify("X-API-Key", key), 200, "")
	if first, second := apitest.Decisions(t, e.Server, "first").Admitted, apitest.Decisions(t, e.Server, "second").Admitted; first != 2 || second != 1 {
		t.Errorf("first admitted %d, second %d", first, second)
	}
	if got := fmt.Sprint(e.Server.Edge.Live().ShadowCounts()); got != "[{trial 1 0 0}]" {
		t.Errorf("shadow counts %s", got)
	}
	setLive(e, func(c *authapi.LiveConfig) {
		c.Limit.Policies = []policy.Policy{named("second", true), named("trial", true)}
	})
	e.Want(e.Verify("X-API-Key", key), 200, "")
	if got := fmt.Sprint(e.Server.Edge.Live().ShadowCounts()); got != "[{second 1 0 0} {trial 2 0 0}]" {
		t.Errorf("shadow counts %s", got)
	}
	for _, d := range e.Server.Edge.Live().Decisions() {
		if d.Policy == "first" || d.Policy == "second" {
			t.Errorf("still counted: %+v", d)
		}
	}
	if got := apitest.Decisions(t, e.Server, "api_key").Admitted; got != 3 {
		t.Errorf("the layer's own admitted %d", got)
	}
}

func TestSetLive_Routes(t *testing.T) {
	t.Parallel()
	upstream := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, "here: "+r.URL.Path) }))
	defer upstream.Close()
	rules := []route.RouteRule{{Methods: []string{"*"}, Anonymous: true, Cost: 1}}
	e := apitest.Start(t, nil)
	e.Want(e.Do("GET", "/files/1", ""), 404, "not_found")
	setLive(e, func(c *authapi.LiveConfig) {
		c.Routes = []route.Route{{Name: "files", PathPrefix: "/files", Upstream: upstream.URL, Rules: rules}}
		c.Limit.Policies = []policy.Policy{{Name: "each", By: []policy.Dimension{policy.ByRoute}, Rule: apitest.Window(20, 60)}}
	})
	a := e.Do("GET", "/files/1", "")
	e.WantLeft(a, 200, "anonymous=8 each=19")
	if a.Body != "here: /files/1" {
		t.Errorf("body %q", a.Body)
	}
	setLive(e, func(c *authapi.LiveConfig) {
		c.Routes = []route.Route{
			{Name: "more", PathPrefix: "/files/more", Rules: rules},
			{Name: "files", PathPrefix: "/files", Upstream: upstream.URL, Rules: []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{"files:read"}, Cost: 2}}},
		}
		c.Limit.Policies = []policy.Policy{{Name: "each", By: []policy.Dimension{policy.ByRoute}, Rule: apitest.Window(20, 60)}}
	})
	e.Want(e.Do("GET", "/files/1", ""), 401, "authentication_required")
	e.WantLeft(e.Do("GET", "/files/1", "", "X-API-Key", e.PutKey(nil, "files:*")), 200, "api_key=98 each=17")
	setLive(e, func(*authapi.LiveConfig) {})
	e.Want(e.Do("GET", "/files/1", ""), 404, "not_found")
}

func TestSetLive_ScopesAndRedirects(t *testing.T) {
	t.Parallel()
	x := apitest.StartOAuth(t, nil).Ready("google")
	b := x.Browser()
	begun := x.IDP.Authorize(t, b.Begin("google", apitest.SignInQuery(apitest.ReturnTo, "")))
	x.IDP.Set(idp.User{Subject: "1001", Name: "ada", Email: "ada@example.com"})
	other := "https://other.example.com/in"
	x.Want(x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(other, ""), ""), 400, "invalid_redirect_uri")
	setLive(x.API, func(c *authapi.LiveConfig) { c.RedirectURIs = []string{other} })
	x.Want(x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(other, ""), ""), 302, "")
	x.Want(x.Do("GET", "/api/v1/auth/google"+apitest.SignInQuery(apitest.ReturnTo, ""), ""), 400, "invalid_redirect_uri")
	// What was begun does not end where no sign-in may return to any more.
	x.Want(b.Get(apitest.CallbackPath(t, begun)), 400, "invalid_redirect_uri")

	ann := x.Register()
	key := func(scope string) apitest.Answer {
		return x.Send("POST", "/api/v1/api-keys", ann.Token, object{"name": "k", "organization_id": ann.Org, "scopes": []string{scope}})
	}
	x.Want(key("invoices:read"), 422, "invalid_input")
	setLive(x.API, func(c *authapi.LiveConfig) { c.ScopeResources = []string{"invoices"} })
	x.Want(key("invoices:read"), 201, "")
	x.Want(key("events:read"), 422, "invalid_input")
	for _, own := range []string{"organizations:read", "api-keys:manage", "audit-logs:read", "limits:check", "tokens:introspect"} {
		x.Want(key(own), 201, "")
	}
}

// Connections to an upstream that a route still leads to are kept, and those to others closed.
func TestSetLive_Upstreams(t *testing.T) {
	t.Parallel()
	var opened, closed atomic.Int64
	upstream := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	upstream.Config.ConnState = func(_ net.Conn, s http.ConnState) {
		switch s {
		case http.StateNew:
			opened.Add(1)
		case http.StateClosed:
			closed.Add(1)
		}
	}
	upstream.Start()
	defer upstream.Close()
	e := apitest.Start(t, nil)
	set := func(url string, cost int64) {
		t.Helper()
		setLive(e, func(c *authapi.LiveConfig) {
			rules := []route.RouteRule{{Methods: []string{"*"}, Anonymous: true, Cost: cost}}
			c.Routes = []route.Route{{Name: "files", PathPrefix: "/files", Upstream: url, Rules: rules}}
		})
	}
	for cost := range int64(3) {
		set(upstream.URL, cost+1)
		e.Want(e.Do("GET", "/files/1", ""), 200, "")
	}
	if opened.Load() != 1 || closed.Load() != 0 {
		t.Errorf("%d connections were opened and %d closed, want one that is kept", opened.Load(), closed.Load())
	}
	set(upstream.URL+"/elsewhere", 1)
	apitest.WaitFor(t, func() error {
		if closed.Load() != 1 {
			return fmt.Errorf("%d connections are closed, want 1", closed.Load())
		}
		return nil
	})
}

// swapLimits calls swap after a Take, once each time it is set.
type swapLimits struct {
	policy.Limits
	swap atomic.Pointer[func()]
}

func (l *swapLimits) Take(charges []limiter.Charge, verdicts []limiter.Verdict) limiter.Outcome {
	outcome := l.Limits.Take(charges, verdicts)
	if swap := l.swap.Swap(nil); swap != nil {
		(*swap)()
	}
	return outcome
}

func (l *swapLimits) TryTake(charges []limiter.Charge, verdicts []limiter.Verdict) (limiter.Outcome, bool) {
	outcome, wait := l.Limits.TryTake(charges, verdicts)
	if swap := l.swap.Swap(nil); swap != nil {
		(*swap)()
	}
	return outcome, wait
}

// A request that was admitted by limits which changed at the same moment is decided anew, whole: it has spent nothing by the old ones,
// and reached no upstream by an old route.
func TestSetLive_WhileARequestIsAdmitted(t *testing.T) {
	t.Parallel()
	var reached atomic.Int64
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached.Add(1) }))
	defer upstream.Close()
	limits := &swapLimits{}
	e := apitest.Start(t, func(c *authapi.Config) {
		limits.Limits = c.Limits
		c.Limits = limits
	})
	set := func(anonymous, check int64, scopes ...string) func() {
		return func() {
			setLive(e, func(c *authapi.LiveConfig) {
				c.Limit.Anonymous = apitest.Rule(anonymous)
				c.Limit.Policies = []policy.Policy{{Name: "sms", By: []policy.Dimension{policy.ByCheck}, Rule: apitest.Rule(check)}}
				rules := []route.RouteRule{{Methods: []string{"*"}, Anonymous: scopes == nil, Scopes: scopes, Cost: 1}}
				c.Routes = []route.Route{{Name: "files", PathPrefix: "/files", Upstream: upstream.URL, Rules: rules}}
			})
		}
	}
	during := func(swap func()) { limits.swap.Store(&swap) }
	set(10, 10)()
	during(set(5, 10))
	e.WantLeft(e.Visit(), 200, "anonymous=4")
	during(set(6, 10, "files:read"))
	e.Want(e.Do("GET", "/files/1", ""), 401, "authentication_required")
	during(set(7, 10))
	e.Want(e.Do("GET", "/files/1", ""), 200, "")
	if got := reached.Load(); got != 1 {
		t.Errorf("the upstream was reached %d times", got)
	}
	during(set(8, 10))
	e.Want(e.Do("GET", "/nowhere", ""), 404, "not_found")
	during(set(0, 10))
	e.WantLeft(e.Visit(), 429, "anonymous=0")
	during(set(1000, 10))
	e.WantLeft(e.Do("GET", "/openapi.json", ""), 200, "documents=599")

	key := e.PutKey(nil, "limits:check")
	check := func(body string) apitest.Answer {
		return e.Do("POST", "/api/v1/limits/check-many", body, "X-API-Key", key, "Content-Type", "application/json")
	}
	for _, batch := range []string{"false", "true"} {
		name := "c" + batch
		body := fmt.Sprintf(`{"checks":[{"key":%q,"policy":"sms"},{"key":%q,"policy":"sms"}],"atomic":%s}`, name, name+"2", batch)
		set(1000, 10)()
		e.Want(check(body), 200, "") // spends one of each
		// The key's own limit is taken first.
		second := set(1000, 3)
		during(func() { during(second) })
		a := check(body)
		e.Want(a, 200, "")
		if strings.Count(a.Body, `"remaining":1`) != 2 || strings.Count(a.Body, `"limit":3`) != 2 {
			t.Errorf("atomic %s: %s", batch, a.Body)
		}
	}
}

// Requests beside changes go by one or the other: with other policies and routes in other places each time, nothing is mixed up.
func TestSetLive_BesideRequests(t *testing.T) {
	t.Parallel()
	by := []policy.Dimension{policy.ByKey, policy.ByRoute}
	rules := []route.RouteRule{{Methods: []string{"*"}, Anonymous: true, Cost: 1}}
	set := func(n int) func(*authapi.LiveConfig) {
		return func(c *authapi.LiveConfig) {
			for i := range n {
				name := fmt.Sprintf("r%d", i)
				c.Routes = append(c.Routes, route.Route{Name: name, PathPrefix: "/" + name, Rules: rules})
				c.Limit.Policies = append(c.Limit.Policies,
					policy.Policy{Name: fmt.Sprintf("p%d", i), By: by, Rule: apitest.Rule(1_000_000), Routes: []string{name}, Shadow: i%2 == 1})
			}
			c.Limit.APIKey = apitest.Rule(1_000_000)
		}
	}
	e := apitest.Start(t, apitest.TrustLoopback)
	setLive(e, set(6))
	key := e.PutKey(nil)
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() {
			for i := range 200 {
				a := e.Described("GET", fmt.Sprintf("/r%d", (i+w)%6), "X-API-Key", key)
				if a.Status != 200 && a.Status != 403 {
					t.Errorf("status %d: %s", a.Status, a.Body)
					return
				}
			}
		})
	}
	for i := range 100 {
		setLive(e, set(i%7))
	}
	wg.Wait()
}

// A field that SetLive never reads would show as changed, and stay as it was until a restart.
func TestSetLive_ReadsEveryField(t *testing.T) {
	t.Parallel()
	source, err := os.ReadFile("live.go")
	if err != nil {
		t.Fatal(err)
	}
	for field := range reflect.TypeFor[authapi.LiveConfig]().Fields() {
		if !strings.Contains(string(source), "cfg."+field.Name) {
			t.Errorf("Server.SetLive in live.go must apply LiveConfig.%s", field.Name)
		}
	}
}
