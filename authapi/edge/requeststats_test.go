package edge_test

import (
	"slices"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

func requests(srv *authapi.Server, route, status string) uint64 {
	var n uint64
	for _, r := range srv.Edge.Traffic().Requests() {
		if r.Route == route && r.Status == status {
			n += r.Count
		}
	}
	return n
}

func timed(t *testing.T, srv *authapi.Server, group string) (n uint64, sum time.Duration) {
	t.Helper()
	all := srv.Edge.Traffic().RequestDurations()
	i := slices.IndexFunc(all, func(d edge.RequestDurations) bool { return d.Group == group })
	if i < 0 {
		t.Fatalf("no group %q", group)
	}
	for _, c := range all[i].Reading.Counts {
		n += c
	}
	return n, all[i].Reading.Sum
}

// Each request counts once, under its route as the table has it and the status that the client saw; nothing that a client makes up
// becomes a name.
func TestRequests_ByRouteAndStatus(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Anonymous, c.Limit.APIKey = apitest.Rule(6), apitest.Rule(1000)
	})
	key := e.PutKey(nil, "events:read")
	for range 3 {
		e.Do("GET", "/api/v1/auth/verify", "", "X-API-Key", key)
	}
	e.Do("HEAD", "/api/v1/auth/verify", "", "X-API-Key", key)
	e.Do("GET", "/api/v1/auth/verify/envoy/made/up", "", "X-API-Key", key)
	e.Do("GET", "/made-up-by-a-client", "")
	e.Do("DELETE", "/api/v1/health", "")
	e.Do("GET", "/api/v1/auth/me", "")
	e.Do("GET", "/livez", "")
	for range 10 {
		e.Do("GET", "/api/v1/health", "")
	}
	for _, want := range []struct {
		route, status string
		n             uint64
	}{
		{"/api/v1/auth/verify", "200", 4}, {"/api/v1/auth/verify/envoy/*", "200", 1}, {"none", "404", 1}, {"none", "405", 1}, {"/api/v1/auth/me", "401", 1}, {"/livez", "200", 1},
		{"/api/v1/health", "200", 3}, {"/api/v1/health", "429", 7},
	} {
		if got := requests(e.Server, want.route, want.status); got != want.n {
			t.Errorf("%s %s: %d, want %d of %+v", want.route, want.status, got, want.n, e.Server.Edge.Traffic().Requests())
		}
	}
	for group, want := range map[string]uint64{"verify": 5, "none": 2, "health": 1, "api": 11, "gateway": 0} {
		if got, _ := timed(t, e.Server, group); got != want {
			t.Errorf("%d timed as %s, want %d", got, group, want)
		}
	}
	cache := e.Server.Edge.CredentialCache()
	if cache.Hits != 4 || cache.Misses != 1 || cache.Entries != 1 || cache.Room < 1000 {
		t.Errorf("cache %+v, want 4 hits and 1 miss", cache)
	}
}

// A gateway route counts on under its name when settings change, and goes with the route.
func TestRequests_ConfiguredRoutes(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, apitest.AddRoutes)
	before := e.Server.Edge.Traffic().Requests()
	live := authapi.LiveConfig{Limit: policy.DefaultLimits(), Routes: []route.Route{{
		Name: "reports", PathPrefix: "/reports", Upstream: "http://127.0.0.1:9", Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}},
	}}}
	if err := e.Server.SetLive(live); err != nil {
		t.Fatal(err)
	}
	e.Do("GET", "/reports/1", "") // nobody is there
	if err := e.Server.SetLive(live); err != nil {
		t.Fatal(err)
	}
	e.Do("PUT", "/reports/2", "")
	if got := requests(e.Server, "reports", "502"); got != 2 {
		t.Errorf("%d requests, want 2 of %+v (before: %+v)", got, e.Server.Edge.Traffic().Requests(), before)
	}
	live.Routes = nil
	if err := e.Server.SetLive(live); err != nil {
		t.Fatal(err)
	}
	if got := requests(e.Server, "reports", "502"); got != 0 {
		t.Errorf("%d requests of a route that is no more", got)
	}
}
