package systemtest

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
)

// routeLimits has a route with a higher limit than the basic one, and a limit for each tenant's subdomain. It takes the application's address.
const routeLimits = `
routes = [
  { name = "app", path = "/", upstream = "http://%[1]s", rules = [{ methods = ["*"] }] },
  { name = "tiles", path = "/tiles", upstream = "http://%[1]s", basic_limit = false, rules = [{ methods = ["*"] }] },
  { name = "sites", host = "*.sites.example", path = "/", upstream = "http://%[1]s", rules = [{ methods = ["*"] }] },
]
limits.api_key = { limit = 100, window = "1m" }
limits.policies = [
  { name = "tiles", by = ["key"], routes = ["tiles"], limit = 1000, window = "1m" },
  { name = "tenant", by = ["host"], routes = ["sites"], limit = 20, window = "1m" },
]
`

// limitsOfRoutes replaces the cluster's routes and limits, so it must be the last trial.
func (s *shop) limitsOfRoutes(t *testing.T) {
	c := s.cluster
	newKey := func() string { return s.sell(t, object{}).secret }
	keys := map[string][2]string{"gateway": {newKey(), newKey()}, "nginx": {newKey(), newKey()}}
	c.applySettings(t, fmt.Sprintf(routeLimits, s.app.address))
	for _, base := range c.urls {
		eventually(t, readyWithin, "the settings are in force", func() error {
			res, err := send(base, request{path: "/tiles", key: s.backend})
			if err == nil && res.header.Get("X-RateLimit-Limit") != "1000" {
				err = fmt.Errorf("got %v with %v", res, res.header)
			}
			return err
		})
	}
	for way, bases := range map[string][]string{"gateway": c.urls, "nginx": {s.site}} {
		key := keys[way][0]
		wantExactly(t, bases, request{path: "/other", key: key}, 100)
		wantExactly(t, bases, request{path: "/tiles/7", key: key}, 1000)

		tenant := func(name string) request {
			return request{path: "/", key: keys[way][1], host: way + name + ".sites.example"}
		}
		wantExactly(t, bases, tenant("1"), 20)
		wantExactly(t, bases, tenant("2"), 20)

		subject := "host:" + way + "1.sites.example"
		refused := must(t, bases[0], tenant("1"), http.StatusTooManyRequests).header.Get("X-Request-Id")
		for _, args := range [][]string{{"why", subject}, {"why", refused}, {"limits", "explain", subject}, {"limits", "explain", refused}} {
			if out := c.operate(t, 2, args...); !strings.Contains(out, "policy tenant: ") || !strings.Contains(out, "20 used, 0 left") {
				t.Errorf("%v shows\n%s\nwant the policy tenant with 20 used and 0 left", args, out)
			}
		}
		c.operate(t, 2, "limits", "reset", subject)
		eventually(t, readyWithin, "the reset is in force", func() error {
			res, err := send(bases[0], tenant("1"))
			if err == nil && res.status != http.StatusOK {
				err = fmt.Errorf("got %v", res)
			}
			return err
		})
		must(t, bases[0], tenant("2"), http.StatusTooManyRequests)
	}
}

// wantExactly sends a request to the bases in turn until limit of them have passed, and requires that no more pass. It tolerates
// early refusals, because a node on a busy machine may answer a loan too late.
func wantExactly(t *testing.T, bases []string, r request, limit int) {
	t.Helper()
	const beyond, within = 12, 30 * time.Second // the limits are of a minute
	passed, extra := 0, 0
	for i, until := 0, time.Now().Add(within); extra < beyond && time.Now().Before(until); i++ {
		if passed >= limit {
			extra++
		}
		res, err := send(bases[i%len(bases)], r)
		switch {
		case err != nil:
			t.Fatal(err)
		case res.status == http.StatusOK:
			passed++
		case res.status != http.StatusTooManyRequests:
			t.Fatalf("%s%s: got %v, want 200 or 429", r.host, r.path, res)
		}
	}
	if passed != limit {
		t.Errorf("%s%s through %v: %d requests passed, want %d", r.host, r.path, bases, passed, limit)
	}
}
