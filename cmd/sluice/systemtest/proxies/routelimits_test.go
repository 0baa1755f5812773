package proxies

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// routeLimits has a route with a higher limit than the basic one, and a limit for each tenant's subdomain. It takes the application's address.
const routeLimits = `
routes = [
  { name = "app", host = "127.0.0.1", path = "/", upstream = "http://%[1]s", rules = [{ methods = ["*"] }] },
  { name = "tiles", host = "127.0.0.1", path = "/tiles", upstream = "http://%[1]s", basic_limit = false, rules = [{ methods = ["*"] }] },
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
	c := s.Cluster
	newKey := func() string { return s.sell(t, harness.Object{}).Secret }
	keys := map[string][2]string{"gateway": {newKey(), newKey()}, "nginx": {newKey(), newKey()}}
	c.ApplySettings(t, fmt.Sprintf(routeLimits, s.App.Address))
	for _, base := range c.URLs {
		harness.Eventually(t, harness.ReadyWithin, "the settings are in force", func() error {
			res, err := harness.Send(base, harness.Request{Path: "/tiles", Key: s.backend})
			if err == nil && res.Header.Get("X-RateLimit-Limit") != "1000" {
				err = fmt.Errorf("got %v with %v", res, res.Header)
			}
			return err
		})
	}
	site := func(name string) []string {
		config := s.AuthConfig("nginx.conf")
		config.Beside = []string{filepath.Join("forward-auth", "nginx-location.conf")}
		config.Replace = append(config.Replace, "set $sluice_site *;", "set $sluice_site "+name+";")
		url := harness.RunProxy(t, config, harness.NginxCommand(harness.NeedProgram(t, "nginx")))
		harness.Eventually(t, harness.ReadyWithin, "nginx listens", func() error {
			_, err := harness.Send(url, harness.Request{Path: "/"})
			return err
		})
		return []string{url}
	}
	for way, at := range map[string][2][]string{"gateway": {c.URLs, c.URLs}, "nginx": {site("127.0.0.1"), site("*.sites.example")}} {
		key, bases := keys[way][0], at[1]
		wantExactly(t, at[0], harness.Request{Path: "/other", Key: key}, 100)
		wantExactly(t, at[0], harness.Request{Path: "/tiles/7", Key: key}, 1000)

		tenant := func(name string) harness.Request {
			return harness.Request{Path: "/", Key: keys[way][1], Host: way + name + ".sites.example"}
		}
		wantExactly(t, bases, tenant("1"), 20)
		wantExactly(t, bases, tenant("2"), 20)

		subject := "host:" + way + "1.sites.example"
		refused := harness.Must(t, bases[0], tenant("1"), http.StatusTooManyRequests).Header.Get("X-Request-Id")
		for _, args := range [][]string{{"why", subject}, {"why", refused}, {"limits", "explain", subject}, {"limits", "explain", refused}} {
			if out := c.Operate(t, 2, args...); !strings.Contains(out, "policy tenant") || !strings.Contains(out, "20 used, 0 left") {
				t.Errorf("%v shows\n%s\nwant the policy tenant with 20 used and 0 left", args, out)
			}
		}
		c.Operate(t, 2, "limits", "reset", subject)
		harness.Eventually(t, harness.ReadyWithin, "the reset is in force", func() error {
			res, err := harness.Send(bases[0], tenant("1"))
			if err == nil && res.Status != http.StatusOK {
				err = fmt.Errorf("got %v", res)
			}
			return err
		})
		harness.Must(t, bases[0], tenant("2"), http.StatusTooManyRequests)
	}
}

// wantExactly sends a request to the bases in turn until limit of them have passed, and requires that no more pass. It tolerates
// early refusals, because a node on a busy machine may answer a loan too late.
func wantExactly(t *testing.T, bases []string, r harness.Request, limit int) {
	t.Helper()
	const beyond, within = 12, 30 * time.Second // the limits are of a minute
	passed, extra := 0, 0
	for i, until := 0, time.Now().Add(within); extra < beyond && time.Now().Before(until); i++ {
		if passed >= limit {
			extra++
		}
		res, err := harness.Send(bases[i%len(bases)], r)
		switch {
		case err != nil:
			t.Fatal(err)
		case res.Status == http.StatusOK:
			passed++
		case res.Status != http.StatusTooManyRequests:
			t.Fatalf("%s%s: got %v, want 200 or 429", r.Host, r.Path, res)
		}
	}
	if passed != limit {
		t.Errorf("%s%s through %v: %d requests passed, want %d", r.Host, r.Path, bases, passed, limit)
	}
}
