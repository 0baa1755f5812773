package limiter

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

func explain(t *testing.T, l *Limiter, rule Rule, subject string) Explanation {
	t.Helper()
	e, ok := l.Explain(l.Bucket("p", rule, []byte(subject)), rule)
	if !ok {
		t.Fatal("no explanation")
	}
	return e
}

func explainAll(t *testing.T, c *testCluster, rule Rule, subject string) (parts []Explanation) {
	t.Helper()
	for i := range c.names {
		parts = append(parts, explain(t, c.node(i), rule, subject))
	}
	return parts
}

// What the nodes say adds up: shares to the limit, what was spent to what passed, what was given to what was received.
func TestExplain_AddsUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, alg := range []Algorithm{FixedWindow, SlidingWindow} {
			c := openCluster(t, 3, nil)
			rule := Rule{Limit: 10, Window: 3600, Algorithm: alg}
			e := explain(t, c.node(0), rule, "s")
			switch {
			case e.Known:
				t.Errorf("%v before any request: Known is true, want false", alg)
			case e.Base < 3000 || e.Base > 4000:
				t.Errorf("%v before any request: Base is %v, want 3000 to 4000", alg, e.Base)
			case e.Room != e.Base:
				t.Errorf("%v before any request: Room is %v, want %v", alg, e.Room, e.Base)
			case e.NextMillis != sim.TestStart:
				t.Errorf("%v before any request: NextMillis is %v, want %v", alg, e.NextMillis, int64(sim.TestStart))
			case e.RosterIndex != 1:
				t.Errorf("%v before any request: RosterIndex is %v, want 1", alg, e.RosterIndex)
			}
			for i := range 10 {
				waitFor(t, fmt.Sprint("request ", i), func() error {
					if o, _ := take(c.node(0), rule, "s", 1); o != Admitted {
						return fmt.Errorf("outcome %d", o)
					}
					return nil
				})
			}
			waitFor(t, "the news", func() error {
				for i := range c.names {
					if o, v := take(c.node(i), rule, "s", 1); o != Refused || v.Waited {
						return fmt.Errorf("node %d: outcome %d, waited %v", i, o, v.Waited)
					}
				}
				return nil
			})
			parts := explainAll(t, c, rule, "s")
			var base, used, given, received Milli
			for i, e := range parts {
				base, used, given, received = base+e.Base, used+e.Used, given+e.Given, received+e.Received
				var cells Milli
				for _, cell := range e.Cells {
					if cell.Given {
						cells += cell.Units
					} else {
						cells -= cell.Units
					}
				}
				if cells != e.Given-e.Received || e.Room != e.Base-e.Used-e.Given+e.Received {
					t.Errorf("node %d: %+v", i, e)
				}
				if e.Refusal == nil || e.Refusal.Reason != ReasonUsedUp || e.Refusal.AtMillis != sim.TestStart || e.Refusal.Cost != 1 {
					t.Errorf("node %d: refusal %+v", i, e.Refusal)
				}
				if e.BeginMillis > sim.TestStart || e.EndMillis-e.BeginMillis != 3_600_000 || e.Undecided != 0 || e.Shared || len(e.Peers) == 0 {
					t.Errorf("node %d: %+v", i, e)
				}
			}
			if base != 10_000 || used != 10_000 || given != received || given == 0 {
				t.Errorf("together: base %d, used %d, given %d, received %d", base, used, given, received)
			}
			sum := Sum(parts, 1)
			if sum.Used != 10_000 || sum.UsedBefore != 0 || sum.Remaining != 0 {
				t.Errorf("sum %+v", sum)
			}
			next := sum.NextMillis
			if next <= sim.TestStart {
				t.Fatalf("next at %d", next)
			}
			// It holds: a moment before nobody admits, and then somebody does.
			for _, at := range []int64{next - 1, next} {
				c.state.HorizonMillis = next + 3_600_000
				for i := range c.names {
					c.node(i).SetState(c.state)
				}
				c.move(t, at)
				passes := func() error {
					for i := range c.names {
						if o, _ := take(c.node(i), rule, "s", 1); o == Admitted {
							return nil
						}
					}
					return fmt.Errorf("algorithm %d: all nodes refuse", alg)
				}
				if at == next {
					waitFor(t, "a request at the time that was said", passes) // the clock stands still while shares are under way
				} else if passes() == nil {
					t.Errorf("algorithm %d: a request passed 1 ms early", alg)
				}
			}
		}
	})
}

func TestExplain_Reasons(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 2, nil)
		rl := Rule{Limit: 6, Window: 3600, Algorithm: FixedWindow}
		reason := func(i int, subject string) Reason {
			t.Helper()
			if e := explain(t, c.node(i), rl, subject); e.Refusal != nil {
				return e.Refusal.Reason
			}
			return 0
		}
		if take(c.node(0), rl, "dear", 7); reason(0, "dear") != ReasonCost {
			t.Errorf("cost above the limit: %s", reason(0, "dear"))
		}
		if got := reason(1, "dear"); got != 0 {
			t.Errorf("another node: %s", got)
		}
		// The other node's answers are lost.
		c.mu.Lock()
		c.loss = 100
		c.mu.Unlock()
		for range 4 {
			take(c.node(0), rl, "cut", 1)
		}
		if got := reason(0, "cut"); got != ReasonUnreachable {
			t.Errorf("waited in vain: %s", got)
		}
		e := explain(t, c.node(0), rl, "cut")
		if len(e.Peers) != 1 || !e.Peers[0].Owing || e.Peers[0].Peer != "node-1" {
			t.Errorf("peers %+v", e.Peers)
		}
		c.clock.ms.Store(c.state.HorizonMillis + 3_600_000)
		waitFor(t, "the mark", func() error {
			if o, _ := take(c.node(0), rl, "beyond", 1); o != Undecided {
				return fmt.Errorf("outcome %d", o)
			}
			if got := reason(0, "beyond"); got != ReasonHorizon {
				return errors.New(got.String())
			}
			return nil
		})
		if e := explain(t, c.node(0), rl, "beyond"); e.Undecided != ReasonHorizon || e.NextMillis != 0 {
			t.Errorf("beyond the horizon: %+v", e)
		}
		if got := Sum(explainAll(t, c, rl, "beyond"), 1).NextMillis; got != 0 {
			t.Errorf("nobody can decide, and yet the next passes at %d", got)
		}
		for why, text := range rule.ReasonTexts {
			if why.String() != text || Reason(99).String() != "unknown" {
				t.Errorf("reason %d is %q", why, why)
			}
		}
	})
}

// By name alone a node tells what it counts by; after a reset it shows the new generation.
func TestExplain_ByNameAndAfterReset(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 1, nil)
		rl := Rule{Limit: 4, Window: 3600, Algorithm: SlidingWindow}
		l := c.node(0)
		id := l.Bucket("p", rl, []byte("s"))
		if _, ok := l.Explain(id, Rule{}); ok {
			t.Error("a bucket that nobody counts in is explained")
		}
		take(l, rl, "s", 3)
		e, ok := l.Explain(id, Rule{})
		if !ok || e.Rule != rl || e.Used != 3000 || e.Generation != 0 {
			t.Errorf("by its name: %+v", e)
		}
		c.resetOn(id, 77, 1)
		if e, ok := l.Explain(id, Rule{}); !ok || e.Used != 3000 || e.Generation != 0 && e.Known {
			t.Logf("before the new generation is used: %+v", e)
		}
		if e, _ := l.Explain(id, rl); e.Generation != 77 || e.Known || e.Used != 0 || e.Room != 4000 {
			t.Errorf("reset: %+v", e)
		}
		take(l, rl, "s", 1)
		if e, _ := l.Explain(id, Rule{}); e.Generation != 77 || e.Used != 1000 || e.Bucket != id {
			t.Errorf("used after the reset: %+v", e)
		}
		for _, bad := range []Rule{{Limit: 1, Window: -1, Algorithm: FixedWindow}, {Limit: -1, Window: 60, Algorithm: FixedWindow}, {Limit: 1, Window: 60, Algorithm: 99}, {Limit: 1, Window: rule.MaxWindow + 1, Algorithm: FixedWindow}} {
			if _, ok := l.Explain(id, bad); ok {
				t.Errorf("rule %+v is explained", bad)
			}
		}
	})
}

func TestExplain_OverflowCell(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 1, func(_ int, cfg *Config) { cfg.MaxBuckets = 64 })
		rule := Rule{Limit: 2, Window: 3600, Algorithm: FixedWindow}
		for i := range 3000 {
			subject := fmt.Sprint(i)
			o, _ := take(c.node(0), rule, subject, 1)
			if o != Refused {
				continue
			}
			if e := explain(t, c.node(0), rule, subject); !e.Shared || e.Refusal == nil || e.Refusal.Reason != ReasonOverflow || e.Used != 2000 {
				t.Errorf("%+v, refusal %+v", e, e.Refusal)
			}
			return
		}
		t.Fatal("no bucket overflowed")
	})
}

func TestExplain_WhileWaiting(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 2, func(_ int, cfg *Config) { cfg.GossipInterval = time.Hour })
		rule := Rule{Limit: 6, Window: 3600, Algorithm: FixedWindow}
		take(c.node(0), rule, "s", 3)
		c.mu.Lock()
		c.loss = 100
		c.mu.Unlock()
		var request sync.WaitGroup
		defer request.Wait()
		request.Go(func() { take(c.node(0), rule, "s", 1) })
		synctest.Wait()
		ask := explain(t, c.node(0), rule, "s").Ask
		if ask == nil || ask.Waiting != 1 || ask.Peer != "node-1" || ask.Units != 1000 || ask.AgeMillis < 0 {
			t.Errorf("the ask is %+v, want one request that waits for one unit of node-1", ask)
		}
	})
}
