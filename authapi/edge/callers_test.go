package edge_test

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/callers"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

func TestCallers_AreCountedByTheCauseOfTheirRefusal(t *testing.T) {
	t.Parallel()
	const path = "/api/v1/events"
	get := func(e *apitest.API, path, key string) int { return e.Do("GET", path, "", "X-API-Key", key).Status }
	revoke := func(e *apitest.API, record state.APIKey) {
		record.RevokedAt = 1
		e.Cluster.PutKey(record)
	}
	for name, tt := range map[string]struct {
		// fail returns the status of its last request.
		fail   func(e *apitest.API, key string, record state.APIKey) int
		status int
		want   callers.Outcome // Admitted: no refusal
	}{
		"the upstream's 404": {func(e *apitest.API, key string, _ state.APIKey) int { return get(e, path, key) }, 404, callers.Admitted},
		"no route":           {func(e *apitest.API, key string, _ state.APIKey) int { return get(e, "/gone", key) }, 404, callers.NoRoute},
		"no route in a check": {func(e *apitest.API, key string, _ state.APIKey) int {
			return e.Verify("X-API-Key", key, "X-Forwarded-Uri", "/gone", "X-Forwarded-Method", "GET").Status
		}, 403, callers.NoRoute},
		"no route, beyond the limit": {func(e *apitest.API, key string, _ state.APIKey) int {
			get(e, "/gone", key)
			return get(e, "/gone", key)
		}, 429, callers.NoRoute},
		"a limit": {func(e *apitest.API, key string, _ state.APIKey) int {
			get(e, path, key)
			get(e, path, key)
			return get(e, path, key)
		}, 429, callers.Limited},
		"a method, beyond the limit": {func(e *apitest.API, key string, _ state.APIKey) int {
			e.Do("DELETE", path, "", "X-API-Key", key)
			return e.Do("DELETE", path, "", "X-API-Key", key).Status
		}, 429, callers.Refused},
		"a path that is refused before the key is read": {func(e *apitest.API, key string, _ state.APIKey) int {
			return get(e, path+"/%2e%2e/x", key)
		}, 400, callers.Refused},
		"a revoked key": {func(e *apitest.API, key string, record state.APIKey) int {
			revoke(e, record)
			return get(e, path, key)
		}, 401, callers.Unauthorized},
		"a revoked key, beyond the address's limit": {func(e *apitest.API, key string, record state.APIKey) int {
			revoke(e, record)
			get(e, path, "a stranger's")
			return get(e, path, key)
		}, 429, callers.Unauthorized},
		"a revoked key in a JSON check": {func(e *apitest.API, key string, record state.APIKey) int {
			revoke(e, record)
			get(e, path, key) // the service is the same customer, and its admitted call weighs as much as the check
			return e.Send("POST", "/api/v1/keys/verify", e.PutKey(nil, "tokens:introspect"), apitest.Object{"credential": key}).Status
		}, 200, callers.Unauthorized},
	} {
		clock := authtest.NewClock(time.Now())
		e := apitest.StartGateway(t, http.NotFound, func(c *authapi.Config, _ *route.Route) {
			c.Clock = clock.Now // the limits keep a clock that stands still
			c.Limit.Anonymous, c.Limit.APIKey = apitest.Rule(1), apitest.Rule(2)
			apitest.TrustLoopback(c)
		})
		var record state.APIKey
		key := e.PutKey(func(k *state.APIKey) { record = *k }, "*")
		get(e, path, key)
		clock.Advance(2 * time.Minute)
		if status := tt.fail(e, key, record); status != tt.status {
			t.Errorf("%s: the status is %d, want %d", name, status, tt.status)
		}
		want := callers.Counts{Recent: 1}
		want.Had[tt.want] = 1
		if got := e.Server.Edge.Callers(); got != want {
			t.Errorf("%s: the callers are %+v, want %+v", name, got, want)
		}
	}
}

// Anybody may choose the owners of keys, but only a seller's owners are the operator's customers.
func TestCallers_OwnersCountOnlyInASeller(t *testing.T) {
	t.Parallel()
	for seller, want := range map[bool]int{false: 1, true: 3} {
		e := apitest.StartGateway(t, http.NotFound, nil)
		e.Cluster.PutOrganization(state.Organization{ID: "org_1", Seller: seller})
		for i := range 6 {
			key := e.PutKey(func(k *state.APIKey) { k.Owner = fmt.Sprint("cus_", i/2) }, "*")
			e.Do("GET", "/api/v1/events", "", "X-API-Key", key)
		}
		if got := e.Server.Edge.Callers().Recent; got != want {
			t.Errorf("seller: %t: six keys of three owners are %d callers, want %d", seller, got, want)
		}
	}
}

// shop is a gateway with twelve customers, which can be restarted.
type shop struct {
	*apitest.API
	cfg     authapi.Config // of the first server
	keys    []string
	records []state.APIKey
	place   string // where the customers send their keys
	reads   *keyReads
}

// keyReads counts the reads of keys that an admitted request does not need.
type keyReads struct {
	*authtest.Cluster
	n atomic.Int64
}

func (r *keyReads) Key(id string) (*state.APIKey, error) {
	r.n.Add(1)
	return r.Cluster.Key(id)
}

func startShop(t *testing.T, place string) *shop {
	upstream := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(upstream.Close)
	s := &shop{place: place}
	s.API = apitest.Start(t, func(c *authapi.Config) {
		c.Limit.APIKey, c.Limit.Anonymous = apitest.Rule(1e6), apitest.Rule(20)
		c.Limit.Plans = map[string]limiter.Rule{"gold": apitest.Rule(1e6)}
		c.Routes = []route.Route{{
			Name: "orders", PathPrefix: "/orders", Upstream: upstream.URL, Timeout: apitest.ServerTimeout,
			Credentials: []string{place}, Rules: []route.RouteRule{{Methods: []string{"GET"}}},
		}}
		s.cfg = *c
	})
	s.addCustomers("old")
	return s
}

// addCustomers replaces the customers with twelve new ones.
func (s *shop) addCustomers(name string) {
	s.keys, s.records = nil, nil
	for i := range 12 {
		organization := fmt.Sprint("org_", name, i)
		s.PutOrganization(organization, "")
		s.keys = append(s.keys, s.PutKey(func(k *state.APIKey) {
			k.OrganizationID, k.CreatedAt = organization, s.Clock.Now().UnixMilli()
			s.records = append(s.records, *k)
		}, "events:read"))
	}
}

// restart starts another server on the same state, with the table of callers that a clean stop leaves.
func (s *shop) restart(routes []route.Route) {
	s.reads = &keyReads{Cluster: s.Cluster}
	next := apitest.Start(s.T, func(c *authapi.Config) {
		*c = s.cfg
		c.State, c.Routes = s.reads, routes
	})
	next.Server.Edge.CallerTable().Restore(s.Server.Edge.CallerTable().Report(s.Clock.Now()), s.Clock.Now())
	next.Cluster, next.Clock = s.Cluster, s.Clock
	s.API = next
}

func (s *shop) change(edit func(*route.Route, *route.RouteRule)) {
	live := s.cfg.Live()
	r, rule := live.Routes[0], live.Routes[0].Rules[0]
	edit(&r, &rule)
	r.Rules = []route.RouteRule{rule}
	live.Routes = []route.Route{r}
	if err := s.Server.SetLive(live); err != nil {
		s.T.Fatal(err)
	}
}

// round sends one request of each customer.
func (s *shop) round(path string) {
	for _, key := range s.keys {
		switch s.place {
		case "x-api-key":
			s.Do("GET", path, "", "X-API-Key", key)
		case "authorization":
			s.Do("GET", path, "", "Authorization", "Bearer "+key)
		case "basic":
			s.Do("GET", path, "", "Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte("ada:"+key)))
		case "header:token":
			s.Do("GET", path, "", "X-API-Key", "the application's own", "Token", key)
		case "query:key":
			s.Do("GET", path+"?page=1&key="+key, "")
		}
	}
}

// trade lets each customer send a request every 15 seconds.
func (s *shop) trade(d time.Duration) {
	for range d / (15 * time.Second) {
		s.round("/orders")
		s.Clock.Advance(15 * time.Second)
	}
}

// want requires that all twelve customers count for this outcome, and that only a refusal is an outage.
func (s *shop) want(o callers.Outcome) {
	s.T.Helper()
	want := callers.Counts{Recent: 12}
	want.Had[o] = 12
	got := s.Server.Edge.Callers()
	if got != want {
		s.T.Fatalf("the callers are %+v, want %+v", got, want)
	}
	for refusal := callers.Unauthorized; refusal <= callers.Refused; refusal++ {
		if got.Outage(refusal) != (refusal == o) {
			s.T.Errorf("%+v are an outage by the refusal %d: %t", got, refusal, got.Outage(refusal))
		}
	}
}

func TestCallers_WhoNoLongerPassAreAnOutage(t *testing.T) {
	t.Parallel()
	rule := func(edit func(*route.RouteRule)) func(*shop) {
		return func(s *shop) { s.change(func(_ *route.Route, r *route.RouteRule) { edit(r) }) }
	}
	elsewhere := func(s *shop) {
		s.change(func(r *route.Route, _ *route.RouteRule) { r.Credentials = []string{"header:apikey"} })
	}
	usual, everywhere := []string{"x-api-key"}, []string{"x-api-key", "authorization", "basic", "header:token", "query:key"}
	for name, tt := range map[string]struct {
		places []string
		fault  func(*shop)
		want   callers.Outcome
	}{
		"a scope":                  {usual, rule(func(r *route.RouteRule) { r.Scopes = []string{"events:write"} }), callers.Refused},
		"a plan":                   {usual, rule(func(r *route.RouteRule) { r.Plans = []string{"gold"} }), callers.Refused},
		"a method":                 {usual, rule(func(r *route.RouteRule) { r.Methods = []string{"POST"} }), callers.Refused},
		"changed credentials":      {everywhere, elsewhere, callers.Unauthorized},
		"routes lost at a restart": {everywhere, func(s *shop) { s.restart(nil) }, callers.NoRoute},
		"revoked keys and a restart": {usual, func(s *shop) {
			for _, record := range s.records {
				record.RevokedAt = 1
				s.Cluster.PutKey(record)
			}
			s.restart(s.cfg.Routes)
		}, callers.Unauthorized},
	} {
		for _, place := range tt.places {
			t.Run(name+", "+place, func(t *testing.T) {
				s := startShop(t, place)
				s.trade(90 * time.Second)
				s.want(callers.Admitted)
				tt.fault(s)
				s.trade(time.Minute)
				s.round("/favicon.ico") // it must not change the cause
				s.want(tt.want)
			})
		}
	}
}

func TestCallers_AreFoundInADescribedQueryWithoutARoute(t *testing.T) {
	t.Parallel()
	s := startShop(t, "query:key")
	apitest.TrustLoopback(&s.cfg)
	s.restart(s.cfg.Routes)
	checks := func(status int) {
		for range 6 {
			for _, key := range s.keys {
				if got := s.Described("GET", "/orders?key="+key).Status; got != status && got != http.StatusTooManyRequests {
					t.Fatalf("a check got %d, want %d", got, status)
				}
			}
			s.Clock.Advance(15 * time.Second)
		}
	}
	checks(http.StatusOK)
	s.want(callers.Admitted)
	s.change(func(r *route.Route, _ *route.RouteRule) { r.PathPrefix = "/elsewhere" })
	checks(http.StatusForbidden)
	s.want(callers.NoRoute)
}

func TestCallers_StrayRequestsAreNoOutage(t *testing.T) {
	t.Parallel()
	s := startShop(t, "x-api-key")
	for range 20 { // all within one second
		s.round("/orders")
	}
	for range 5 {
		s.round("/favicon.ico")
		s.Clock.Advance(time.Second)
	}
	s.want(callers.Admitted)
}

func TestCallers_AfterAStartOnlyAdmittedKeysCount(t *testing.T) {
	t.Parallel()
	for name, play := range map[string]func(s *shop){
		"keys that were never used": func(s *shop) { s.Clock.Advance(time.Minute); s.restart(nil) },
		"keys that never passed": func(s *shop) {
			s.change(func(_ *route.Route, r *route.RouteRule) { r.Scopes = []string{"events:write"} })
			s.trade(time.Minute)
			s.restart(nil)
		},
		"former customers": func(s *shop) { s.round("/orders"); s.Clock.Advance(61 * time.Minute); s.restart(nil) },
		"strangers": func(s *shop) {
			s.restart(nil)
			s.place = "header:token"
			for i := range s.keys {
				s.keys[i], _ = apitest.NewKey()
			}
		},
	} {
		s := startShop(t, "x-api-key")
		play(s)
		s.trade(time.Minute)
		if got := s.Server.Edge.Callers(); got != (callers.Counts{}) {
			t.Errorf("%s: the callers are %+v, want none", name, got)
		}
		if got := s.reads.n.Load(); got > 0 {
			t.Errorf("%s: the refusals have cost %d reads, want none", name, got)
		}
	}
}
