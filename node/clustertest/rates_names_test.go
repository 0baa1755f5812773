package clustertest_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

func TestStatus_NamesEachRoutesCounterOnce(t *testing.T) {
	t.Parallel()
	const public = `rules = [{ methods = ["GET"], anonymous = true }], anonymous_limit = { limit = 600, window = "1h" }`
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	m := c.Members[c.Leader()]
	put(t, m, 0, `routes = [
  { name = "site", path = "/site", `+public+` },
  { name = "blog", path = "/site/blog", parent = "site" },
  { name = "search", path = "/site/search", parent = "site", anonymous_limit = { limit = 60, window = "1h" } },
  { host = "a.example", path = "/docs", `+public+` },
  { host = "b.example", path = "/docs", `+public+` },
]`)
	c.Stop(c.Followers()[0])
	want := []string{
		"routes.search.anonymous_limit", "routes.site.anonymous_limit",
		"routes[3].anonymous_limit (a.example/docs)", "routes[4].anonymous_limit (b.example/docs)",
	}
	var got []string
	nodetest.WaitFor(t, "a shortfall of the hourly limits", func() error {
		status, err := nodetest.ClusterStatus(m)
		i := slices.IndexFunc(status.Shortfalls, func(f adminapi.Shortfall) bool { return f.WindowSeconds == 3600 })
		if err != nil || i < 0 {
			return fmt.Errorf("got %+v and %w", status.Shortfalls, err)
		}
		got = containing(status.Shortfalls[i].Limits, "anonymous_limit")
		return nil
	})
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the limits differ (-want +got):\n%s", diff)
	}
}
