package clustertest_test

import (
	"fmt"
	"net/http"
	"testing"

	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// With "serve", load balancers use nodes with full disks exactly while no member can write.
func TestFullDisks_Readiness_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, onFailure := range []string{"serve", "refuse"} {
		t.Run(onFailure, func(t *testing.T) {
			t.Parallel()
			free := nodetest.NewSpaces(3)
			c := nodetest.Start(t, 3, nodetest.WithOptions(free.Options),
				nodetest.WithConfig(func(_ int, cfg *config.Config) { cfg.OnFailure = onFailure }))
			t.Cleanup(func() { // a node does not close its store on a full disk
				for i := range free {
					free[i].Store(50 * nodetest.GiB)
				}
			})
			want := func(query string, status int, members ...int) {
				t.Helper()
				nodetest.WaitFor(t, fmt.Sprintf("/readyz?%s is %d at %v", query, status, members), func() error {
					for _, i := range members {
						if got, _, body := nodetest.Send(t, "GET", nodetest.PublicURL(c.Members[i])+"/readyz?verbose&"+query, "", nil); got != status {
							return fmt.Errorf("member %d: got %d\n%s", i, got, body)
						}
					}
					return nil
				})
			}
			withoutWriter := http.StatusServiceUnavailable
			if onFailure == "serve" {
				withoutWriter = http.StatusOK
			}
			free[0].Store(0)
			free[1].Store(0)
			want("noleader", http.StatusServiceUnavailable, 0, 1)
			free[2].Store(0)
			want("", http.StatusServiceUnavailable, 0, 1, 2)
			want("noleader", withoutWriter, 0, 1, 2)
			want("noleader&fresh", http.StatusServiceUnavailable, 0, 1, 2)
			free[2].Store(50 * nodetest.GiB)
			want("noleader", http.StatusServiceUnavailable, 0, 1)
			c.Stop(2)
			want("noleader", withoutWriter, 0, 1)
		})
	}
}
