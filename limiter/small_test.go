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
						rl := Rule{Limit: units, Window: 300, Algorithm: algorithm}
						if algorithm == TokenBucket {
							rl.Burst = units
						}
						percent := int64(60)
						if missing == "stopped" && algorithm != TokenBucket {
							percent = 100 // the stand-in lends the share
						}
						wantToPass(t, c, rl, units, percent)
					}
				}
				wantToPass(t, c, Rule{Limit: 10, Window: 1, Algorithm: TokenBucket, Burst: 1}, 1, 60)
			})
		})
	}
}

// stopWithStandIn hands the shares of a node to a stand-in, as an orderly stop does.
func (c *testCluster) stopWithStandIn(t *testing.T, node, standIn int) {
	t.Helper()
	s := c.node(node).StandIns()
	long, err := s.Check()
	if err != nil {
		t.Fatal(err)
	}
	in := StandIn{Node: c.names[node], Incarnation: c.node(node).Incarnation(), Holder: c.names[standIn], UntilMillis: c.state.HorizonMillis, Long: long}
	c.state.StandIns = []StandIn{in}
	for i := range c.names {
		c.node(i).SetState(c.state)
	}
	shares, err := s.Give(in)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.node(standIn).StandIns().Hold(shares); err != nil {
		t.Fatal(err)
	}
	time.Sleep(100 * time.Millisecond)
}

// wantToPass sends one request for each of some new clients to the nodes 0 and 1. At least the given percentage must pass.
func wantToPass(t *testing.T, c *testCluster, rl Rule, cost, percent int64) {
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
	if got := passed.Load(); got*100 < clients*percent {
		t.Errorf("%+v, cost %d: %d of %d new clients pass, want at least %d %%", rl, cost, got, clients, percent)
	}
}
