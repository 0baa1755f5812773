package limiter

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestSmallLimits_MissingNodeCostsAThird(t *testing.T) {
	t.Parallel()
	for _, missing := range []string{"killed", "stopped"} {
		t.Run(missing, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				dirs := inDirs(t, 3)
				c := openCluster(t, 3, func(i int, cfg *Config) {
					dirs(i, cfg)
					cfg.MaxBuckets = 1 << 16
				})
				if missing == "stopped" {
					c.stopWithStandIn(t, 2, 0)
				}
				c.kill(t, 2)
				for _, algorithm := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
					for units := int64(1); units <= 3; units++ {
						// A stand-in does not lend from a window of five minutes.
						rl := Rule{Limit: units, Window: 300, Algorithm: algorithm}
						if algorithm == TokenBucket {
							rl.Burst = units
						}
						wantMostPass(t, c, rl, units)
					}
				}
				wantMostPass(t, c, Rule{Limit: 10, Window: 1, Algorithm: TokenBucket, Burst: 1}, 1)
			})
		})
	}
}

// stopWithStandIn hands the shares of a node to a stand-in, as an orderly stop does.
func (c *testCluster) stopWithStandIn(t *testing.T, node, standIn int) {
	t.Helper()
	s := c.node(node).StandIns()
	in := StandIn{Node: c.names[node], Incarnation: s.Incarnation(), Holder: c.names[standIn], UntilMillis: c.state.HorizonMillis}
	c.state.StandIns = []StandIn{in}
	for i := range c.names {
		c.node(i).SetState(c.state)
	}
	shares, err := s.Give(in.UntilMillis)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.node(standIn).StandIns().Hold(shares); err != nil {
		t.Fatal(err)
	}
	time.Sleep(100 * time.Millisecond)
}

// wantMostPass sends one request for each of some new clients to the nodes 0 and 1.
func wantMostPass(t *testing.T, c *testCluster, rl Rule, cost int64) {
	t.Helper()
	const clients = 150
	var passed atomic.Int64
	var wg sync.WaitGroup
	for i := range clients {
		wg.Go(func() {
			if outcome, _ := take(c.node(i%2), rl, fmt.Sprint(cost, " ", i), cost); outcome == Admitted {
				passed.Add(1)
			}
		})
	}
	wg.Wait()
	if got := passed.Load(); got*100 < clients*60 {
		t.Errorf("%+v, cost %d: %d of %d new clients pass, want at least 60 %%", rl, cost, got, clients)
	}
}
