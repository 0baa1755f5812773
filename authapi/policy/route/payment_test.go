package route_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
)

var anyCredential = []route.RouteRule{{Methods: []string{"*"}}}

func quota(name string, limit int64, routes ...string) policy.Policy {
	return policy.Policy{Name: name, By: []policy.Dimension{policy.ByKey}, Routes: routes, Rule: apitest.Monthly(limit)}
}

func rate(name string, limit int64, routes ...string) policy.Policy {
	return policy.Policy{Name: name, By: []policy.Dimension{policy.ByKey}, Routes: routes, Rule: apitest.Rule(limit)}
}

// counters returns the names of the configured policies that have counted a request.
func counters(a apitest.Answer) string {
	var names []string
	for item := range strings.SplitSeq(a.Header.Get("RateLimit-Policy"), ",") {
		name, _, _ := strings.Cut(strings.TrimSpace(item), ";")
		if name = strings.Trim(name, `"`); name != "api_key" && name != "anonymous" {
			names = append(names, name)
		}
	}
	return strings.Join(names, " ")
}

func TestReadings_NeverMakeAPaidRequestFree(t *testing.T) {
	t.Parallel()
	onlyPost, byRoute := quota("own", 99, "rep"), quota("paid", 99, "app")
	onlyPost.Methods, byRoute.By = []string{"POST"}, []policy.Dimension{policy.ByKey, policy.ByRoute}
	crowd := []policy.Policy{quota("paid", 99, "app")}
	for i := range policy.MaxCharges - 1 {
		crowd = append(crowd, rate(fmt.Sprint("r", i), 99, "rep"))
	}
	for name, test := range map[string]struct {
		policies []policy.Policy
		want     string
	}{
		"no policy":                     {[]policy.Policy{quota("paid", 99, "app")}, "paid"},
		"a rate":                        {[]policy.Policy{quota("paid", 99, "app"), rate("strict", 99, "rep")}, "paid strict"},
		"a quota of all routes":         {[]policy.Policy{quota("paid", 99, "app"), quota("all", 99)}, "paid all"},
		"a quota for another method":    {[]policy.Policy{quota("paid", 99, "app"), onlyPost}, "paid"},
		"another quota in its place":    {[]policy.Policy{quota("paid", 99, "app"), quota("own", 99, "rep")}, "own"},
		"a counter for each route":      {[]policy.Policy{byRoute}, "paid"},
		"as many policies as may count": {crowd, "paid r0 r1 r2 r3 r4 r5"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShop(t, func(c *authapi.Config) { c.Limit.Policies = test.policies },
				route.Route{Name: "app", PathPrefix: "/", Rules: anyCredential}, route.Route{Name: "rep", PathPrefix: "/rep", Rules: anyCredential})
			key := "X-API-Key: " + s.PutKey(nil)
			targets := []string{"/rep.json", "/Rep", "//rep", "/rep;a", "/rep%2Fx"}
			for _, target := range targets {
				if a := s.plain(t, target, "a", key); a.Status != http.StatusOK || counters(a) != test.want {
					t.Errorf("%s: got %d from %q, want 200 from %q", target, a.Status, counters(a), test.want)
				}
			}
			left := 99 - 1 - len(targets)
			if test.want == "own" {
				left = 99 - 1
			}
			if got, want := s.plain(t, "/", "a", key).Header.Get("RateLimit"), fmt.Sprintf(`"paid";r=%d;`, left); !strings.Contains(got, want) {
				t.Errorf("app has %s, want %s", got, want)
			}
		})
	}
}

func TestReadings_UsedUpQuotaRefusesInEveryWay(t *testing.T) {
	t.Parallel()
	s := newShop(t, func(c *authapi.Config) { c.Limit.Policies = []policy.Policy{quota("paid", 1, "app")} },
		route.Route{Name: "app", PathPrefix: "/", Rules: anyCredential}, route.Route{Name: "rep", PathPrefix: "/rep", Rules: anyCredential})
	key := s.PutKey(nil)
	s.API.Want(s.plain(t, "/", "a", "X-API-Key: "+key), http.StatusOK, "")
	s.want(t, request{method: "GET", target: "/rep", key: key}, "200")
	for way, got := range s.ways(t, request{method: "GET", target: "/rep.json", key: key}) {
		if !strings.HasSuffix(got, "_exceeded") {
			t.Errorf("%s: got %s, want a refusal by the quota", way, got)
		}
	}
}
