package node_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/nodetest"
)

// setClock sets a member's clock, and waits until its limiter has taken up the new time.
func setClock(t *testing.T, m *nodetest.Member, clock *nodetest.Clock, ahead time.Duration) {
	t.Helper()
	clock.Set(ahead)
	nodetest.WaitFor(t, "the limiter to follow the clock", func() error {
		if lead := nodetest.Metric(t, m.Node, "sluice_limit_mark_ahead_seconds{}"); lead <= 0 || lead > 10 {
			return fmt.Errorf("its mark is %v s ahead", lead)
		}
		return nil
	})
}

// waitPasses waits until a member admits an anonymous request.
func waitPasses(t *testing.T, m *nodetest.Member, client string) {
	t.Helper()
	nodetest.WaitFor(t, "a request to pass", func() error {
		if status := nodetest.Verify(t, m, client); status != http.StatusOK {
			return fmt.Errorf("it gets a %d", status)
		}
		return nil
	})
}

// A clock goes two days ahead and back. It does so in three steps, because a node keeps its counters through two.
func TestClock_JumpCostsSharesThatReturn_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, tt := range []struct {
		nodes   int
		restart bool
	}{{1, false}, {1, true}, {3, false}} {
		t.Run(fmt.Sprintf("%d nodes, restart %t", tt.nodes, tt.restart), func(t *testing.T) {
			t.Parallel()
			clocks, option := nodetest.Clocks(tt.nodes)
			c := nodetest.Start(t, tt.nodes, option, nodetest.WithConfig(func(i int, cfg *config.Config) {
				nodetest.Hourly(i, cfg)
				cfg.Limits.Anonymous.Limit, cfg.Limits.Anonymous.Algorithm = 300, "sliding_window"
				cfg.RestoreSharesAfter = tomlfile.Duration(time.Minute) // as sluice init writes
			}))
			i := (c.Leader() + 1) % tt.nodes
			m := c.Members[i]
			waitPasses(t, m, "192.0.2.1")
			for _, ahead := range []time.Duration{12 * time.Hour, 24 * time.Hour, 48 * time.Hour, 0} {
				setClock(t, m, clocks[i], ahead)
			}
			back := time.Now()
			if tt.restart {
				c.Stop(i)
				c.Start(i)
			}
			nodetest.WaitFor(t, "the status to name the cause and its end", func() error {
				s, err := nodetest.ClusterStatus(m)
				namesClock := func(cause string) bool {
					return strings.Contains(cause, "limits.anonymous") && strings.Contains(cause, "before a clock jumped")
				}
				if err != nil || !slices.ContainsFunc(s.Causes, namesClock) || !strings.Contains(fmt.Sprint(s.Warnings), "return automatically") {
					return errors.Join(err, fmt.Errorf("the causes are %q, and the warnings %q", s.Causes, s.Warnings))
				}
				return nil
			})
			if status := nodetest.Verify(t, m, "192.0.2.2"); status == http.StatusOK && tt.nodes == 1 {
				t.Fatal("a request passes before the restore")
			}

			const skipped = 55 * time.Second // of the wait for the restore
			for _, clock := range clocks {
				clock.Set(skipped)
			}
			waitPasses(t, m, "192.0.2.2")
			nodetest.WaitFor(t, "a clean status that names the excess", func() error {
				s, err := nodetest.ClusterStatus(m)
				if err != nil || len(s.Causes) > 0 || !strings.Contains(fmt.Sprint(s.Warnings), "lost shares were last restored") {
					return errors.Join(err, fmt.Errorf("the causes are %q, and the warnings %q", s.Causes, s.Warnings))
				}
				return nil
			})
			if took := time.Since(back) + skipped; took > 2*time.Minute+nodetest.Stall {
				t.Errorf("the rate is back after %v, want at most two minutes", took)
			}
			if got := nodetest.Spend(t, c, "192.0.2.3", 301, i); got != 300 {
				t.Errorf("a new client gets %d requests, want 300", got)
			}
		})
	}
}

func TestClock_JumpBeginsAPeriodEarly_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	now := time.Now().UTC()
	end := time.Date(now.Year(), now.Month()+2, 1, 0, 0, 0, 0, time.UTC)
	const day = 24 * time.Hour
	eve := end.Sub(now) - day
	clocks, option := nodetest.Clocks(1)
	clocks[0].Set(eve)
	m := nodetest.Start(t, 1, option, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Hourly(i, cfg)
		cfg.Limits.Anonymous.Limit, cfg.Limits.Anonymous.Window = 300, tomlfile.Month
	})).Members[0]
	waitPasses(t, m, "192.0.2.1")
	setClock(t, m, clocks[0], eve+2*day)
	// The cluster's time follows a jump a moment later than the limiter's own clock.
	nodetest.WaitFor(t, "a request to count in the next month", func() error {
		resp, err := nodetest.Operator.Do(nodetest.VerifyRequest(t, m, "192.0.2.1"))
		if err != nil {
			return err
		}
		resp.Body.Close()
		reset, want := resp.Header.Get("X-RateLimit-Reset"), fmt.Sprint(end.AddDate(0, 1, 0).Unix())
		if resp.StatusCode != http.StatusOK || reset != want {
			return fmt.Errorf("it gets a %d with the reset %s, want 200 and %s", resp.StatusCode, reset, want)
		}
		return nil
	})
	setClock(t, m, clocks[0], eve)
	wantOutage(t, m, "period_begun_early", "It really begins at "+end.Format(time.RFC3339))
	waitPasses(t, m, "192.0.2.1")
	setClock(t, m, clocks[0], eve+day+time.Hour)
	wantOutage(t, m, "", "")
}
