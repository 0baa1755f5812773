package route_test

import (
	"net/netip"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

// passed sends a request n times through the gateway and each dialect of forward auth. It counts the answers other than 429.
func (s *shop) passed(t *testing.T, n int, r request, from string) (count int) {
	t.Helper()
	r.method, r.headers = "GET", "X-Forwarded-For: "+from+"\r\n"
	for range n {
		for way, got := range s.ways(t, r) {
			if way != "grpc" && !strings.HasPrefix(got, "429") { // that way has no address
				count++
			}
		}
	}
	return count
}

func TestAnonymousLimit_AndExemptNetworks(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config) {
		c.Limit.Anonymous, c.Limit.ExemptNetworks = apitest.Rule(3), []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")}
		c.Limit.Policies = []policy.Policy{
			{Name: "each", Rule: apitest.Rule(2), By: []policy.Dimension{policy.ByAddress}, Routes: []string{"/keyed"}},
			{Name: "all", Rule: apitest.Rule(0), By: []policy.Dimension{policy.ByRoute}, Routes: []string{"/closed"}},
		}
	}, route.Route{PathPrefix: "/", Rules: anybody}, route.Route{PathPrefix: "/keyed", Rules: guarded},
		route.Route{PathPrefix: "/closed", Rules: anybody},
		route.Route{PathPrefix: "/health", Exact: true, Rules: anybody, AnonymousLimit: new(apitest.Rule(9))},
		route.Route{PathPrefix: "/signup", Exact: true, Rules: anybody, AnonymousLimit: new(apitest.Rule(1))})
	const office = "198.51.100.7"
	key := s.PutKey(nil, "*")
	for _, test := range []struct {
		target, key, from string
		want              int
	}{
		{"/health", "", "192.0.2.1", 9}, {"/", "", "192.0.2.1", 3}, {"/signup", "", "192.0.2.1", 1}, {"/keyed", key, "192.0.2.1", 2},
		{"/health/", "", "192.0.2.2", 3}, {"/Signup/", "", "192.0.2.2", 1}, {"/health", "wrong", "192.0.2.2", 9},
		{"/", "", office, 12}, {"/signup", "", office, 12}, {"/keyed", key, office, 12}, {"/closed", "", office, 0},
	} {
		if got := s.passed(t, 3, request{target: test.target, key: test.key}, test.from); got != test.want {
			t.Errorf("%s from %s: %d passed, want %d", test.target, test.from, got, test.want)
		}
	}
	get := func(path string) apitest.Answer { return s.plain(t, path, "a", "X-Forwarded-For: "+office) }
	for _, want := range []int{401, 401, 401, 429} {
		if a := get("/api/v1/auth/me"); a.Status != want {
			t.Errorf("Sluice's own API: got %d, want %d", a.Status, want)
		}
	}
	if a := get("/keyed"); a.Status != 401 || a.Header.Get("X-RateLimit-Remaining") != "3" {
		t.Errorf("an exempt address without a key: %d %v", a.Status, a.Header)
	}
	for _, test := range []struct {
		route, from string
		want        int
	}{{"/health", "192.0.2.3", 9}, {"/", "192.0.2.3", 3}, {"/signup", office, 12}} {
		described, verified := 0, 0
		body := apitest.Encode(map[string]any{"credential": "wrong", "route": test.route, "ip": test.from})
		for range 12 {
			d := &edge.Description{Method: "GET", Host: "a", Path: test.route, Source: netip.MustParseAddr(test.from)}
			if s.Server.Edge.CheckDescribed(d).Status == 200 {
				described++
			}
			if a := s.Do("POST", "/api/v1/keys/verify", body, "X-API-Key", key); a.Status == 200 && a.Object(t)["code"] != "rate_limit_exceeded" {
				verified++
			}
		}
		if described != test.want || verified != test.want {
			t.Errorf("%+v: Envoy got %d, and keys/verify %d", test, described, verified)
		}
	}
	subject, err := s.Server.Operator.Subject(office)
	if err != nil || !strings.Contains(subject.Note, "exempt_networks") || subject.Buckets[3].Route != "/health" {
		t.Errorf("explained as %+v, %v", subject, err)
	}
}
