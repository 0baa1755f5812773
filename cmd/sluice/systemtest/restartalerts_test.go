package systemtest

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/url"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestRestart_FiresNoAlert_Long restarts nodes with leave_on_stop in turn, while a real Prometheus watches. Clients send only 11
// requests a second, so that a few failures weigh much. TestRestart_RollingRefusesNobody_Long watches nodes without that setting.
func TestRestart_FiresNoAlert_Long(t *testing.T) {
	longtest.Skip(t)
	program := harness.NeedProgram(t, "prometheus")
	t.Parallel()
	// Nodes stay members of a cluster of three, so only the last case lets them leave and join again.
	for _, c := range []struct{ nodes, restarts int }{{3, 3}, {4, 2}} {
		t.Run(fmt.Sprintf("%d nodes", c.nodes), func(t *testing.T) {
			t.Parallel()
			s := harness.StartSeller(t, c.nodes, "SLUICE_LEAVE_ON_STOP=true")
			key := s.NewKey(1, "", harness.AmpleQuota)
			s.WaitCleanStatus()
			waitScrapes, wantNoAlert := watchAlerts(s.Control, program)
			var down atomic.Int64
			end := sendLightLoad(s, key, &down)
			defer end()
			for node := 1; node <= c.restarts; node++ {
				<-time.After(2 * time.Second) // as an operator waits
				down.Store(int64(node))
				s.End(syscall.SIGTERM, node)
				<-time.After(10 * time.Second) // the time for which the node is down
				s.Start(node)
				down.Store(0)
				s.WaitCleanStatus()
			}
			waitScrapes()
			end()
			wantNoAlert()
		})
	}
}

// watchAlerts starts a Prometheus that scrapes all nodes. waitScrapes waits until it has scraped each node again.
// wantNoAlert fails the test if anything since the start causes an alert.
func watchAlerts(c harness.Control, program string) (waitScrapes, wantNoAlert func()) {
	t := c.T
	t.Helper()
	var targets []string
	for node := 1; node <= len(c.URLs); node++ {
		targets = append(targets, harness.MetricsAddress(t, c.Cluster, node))
	}
	p := startPrometheus(t, program, targets)
	begun := time.Now()
	waitScrapes = func() {
		t.Helper()
		// Scrapes are a second apart. This finds the second one from now, because a rate needs two samples.
		scraped := fmt.Sprintf(`up == 1 and timestamp(up) >= %d / 1000`, time.Now().Add(time.Second).UnixMilli())
		harness.Eventually(t, 3*harness.ReadyWithin, "Prometheus has scraped every node again", func() error {
			if n, err := p.query(scraped); n != len(targets) {
				return fmt.Errorf("got %d nodes, want %d (%v)", n, len(targets), err)
			}
			return nil
		})
	}
	return waitScrapes, func() {
		t.Helper()
		p.wantNoAlert(t, begun)
		// The alert tolerates a few such packets, but a longer restart would send more.
		if n, err := p.query(`max_over_time(sluice_gossip_packets_replayed_total[1h]) > 0`); n != 0 || err != nil {
			t.Errorf("%d nodes have counted replayed packets, want none (%v)", n, err)
		}
	}
}

// sendLightLoad sends 11 requests a second to the nodes that are not down, until end is called. The clients use at most 60 % of their limits.
func sendLightLoad(s *harness.Seller, key harness.APIKey, down *atomic.Int64) (end func()) {
	var running sync.WaitGroup
	stop := make(chan struct{})
	every := func(pause time.Duration, r harness.Request) {
		running.Go(func() {
			for {
				select {
				case <-time.After(pause):
				case <-stop:
					return
				}
				node := 1 + rand.IntN(len(s.URLs))
				if node == int(down.Load()) {
					node = 1 + node%len(s.URLs)
				}
				if res, err := harness.Send(s.URLs[node-1], r); err != nil || res.Status != http.StatusOK {
					s.T.Logf("%s at node%d: got %v, %v", r.Path, node, res, err)
				}
			}
		})
	}
	check := func(algorithm string, limit, seconds int) harness.Request {
		return harness.Request{Method: "POST", Path: "/api/v1/limits/check", Key: key.Secret,
			Body: harness.Object{"key": harness.Unique("light"), "limit": limit, "window_seconds": seconds, "algorithm": algorithm}}
	}
	every(time.Second/3, harness.Request{Path: "/api/v1/auth/verify?anonymous=deny", Key: key.Secret})
	every(time.Second/3, check("sliding_window", 5, 1))
	every(time.Second/2, check("token_bucket", 4, 1))
	every(time.Second, check("sliding_window", 100, 60))
	every(time.Second, check("fixed_window", 100, 60))
	every(time.Second, check("sliding_window", 6000, 3600))
	return sync.OnceFunc(func() { close(stop); running.Wait() })
}

// wantNoAlert fails for each alert that has fired since begun, or that will fire because of what has happened since then. It need
// not wait for that, because Prometheus also evaluates an expression at times in the future.
func (p *prometheus) wantNoAlert(t *testing.T, begun time.Time) {
	t.Helper()
	rules, err := p.rules()
	if err != nil || len(rules) == 0 {
		t.Fatalf("got %d rules, %v", len(rules), err)
	}
	for _, r := range rules {
		var data struct {
			Result []struct {
				Metric map[string]string
				Values [][2]any // a time and a value for each second in which the expression holds
			}
		}
		path := fmt.Sprintf("/api/v1/query_range?step=1&start=%d&end=%d&query=%s", begun.Unix(), time.Now().Add(time.Hour).Unix(), url.QueryEscape(r.Query))
		if err := p.get(path, &data); err != nil {
			t.Fatalf("%s: %v", r.Name, err)
		}
		for _, series := range data.Result {
			var since, previous, longest float64
			for _, point := range series.Values {
				at := point[0].(float64)
				if at > previous+1 {
					since = at
				}
				previous = at
				longest = max(longest, at-since)
			}
			t.Logf("%s %v holds for %.0f s, first with the value %v; it fires after %.0f s", r.Name, series.Metric, longest, series.Values[0][1], r.Duration)
			if longest >= r.Duration {
				t.Errorf("%s fires, want no alert", r.Name)
			}
		}
	}
}
