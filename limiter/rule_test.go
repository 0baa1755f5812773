package limiter

import (
	"fmt"
	"testing"
	"testing/synctest"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/sim"
)

// A limit that changes while in use: at most the highest of those in force passes in the window of the change.
func TestLimiter_LimitChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := openCluster(t, 3, nil)
		low, high := Rule{Limit: 9, Window: 60, Algorithm: FixedWindow}, Rule{Limit: 30, Window: 60, Algorithm: FixedWindow}
		if n := drain(t, c, low, "s"); n != 9 {
			t.Fatalf("%d admitted at first, want 9", n)
		}
		if n := drain(t, c, high, "s"); n != 21 {
			t.Fatalf("%d admitted after the limit was raised, want 21", n)
		}
		if n := drain(t, c, low, "s"); n != 0 {
			t.Fatalf("%d admitted after it was lowered, want 0", n)
		}
		c.move(t, sim.TestStart+60_000)
		if n := drain(t, c, low, "s"); n != 9 {
			t.Fatalf("%d admitted in the next window, want 9", n)
		}
	})
}

// A customer sends one request under a plan of 10 a day, and then gets a plan of 1,000.
func TestLimiter_HigherLimitIsThereAtOnce(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		for _, alg := range []Algorithm{TokenBucket, FixedWindow, SlidingWindow} {
			for _, restart := range []bool{false, true} {
				synctest.Test(t, func(t *testing.T) {
					dirs := inDirs(t, nodes)
					c := openCluster(t, nodes, dirs)
					free, pro := Rule{Limit: 10, Window: 86_400, Algorithm: alg}, Rule{Limit: 1000, Window: 86_400, Algorithm: alg}
					if alg == TokenBucket {
						free.Burst, pro.Burst = free.Limit, pro.Limit
					}
					take(c.node(0), free, "s", 1)
					if restart {
						c.kill(t, 0)
						c.open(t, 0, dirs)
					}
					_, v := take(c.node(0), pro, "s", 1)
					more := drain(t, c, pro, "s")
					if v.Outcome != Admitted || v.Remaining != 998 || more != 998 {
						t.Errorf("%d nodes, algorithm %d, restart %v: got %+v and %d more, want 998", nodes, alg, restart, v, more)
					}
				})
			}
		}
	}
}

// A flood of addresses leaves room for keys, takes no more memory than allowed, and lets nobody over the limit.
func TestLimiter_Flood(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dirs := inDirs(t, 1)
		open := func(i int, c *Config) { dirs(i, c); c.MaxBuckets = 6400 }
		c := openCluster(t, 1, open)
		l := c.node(0)
		rule := Rule{Limit: 3, Window: 60, Algorithm: FixedWindow}
		charge := func(policy string, i int) []Charge {
			return []Charge{{Bucket: l.Bucket(policy, rule, fmt.Append(nil, i)), Rule: rule, Cost: 1}}
		}
		var v [1]Verdict
		late := 0
		for i := range 60_000 {
			if o := l.Take(charge("anonymous", i), v[:]); o == Refused {
				late++
			}
		}
		s := l.Stats()
		if s.Buckets > 6400 || s.OverflowDecisions == 0 || late == 0 {
			t.Fatalf("after the flood: %d buckets, %d decisions in cells, %d refused", s.Buckets, s.OverflowDecisions, late)
		}
		for i := range 1000 {
			for n := range 4 {
				want := Admitted
				if n == 3 {
					want = Refused
				}
				if o := l.Take(charge("api_key", i), v[:]); o != want {
					t.Fatalf("key %d, request %d during the flood: %v %+v", i, n, o, v)
				}
			}
		}
		for i := range 200 {
			n := 0
			for range 5 {
				if l.Take(charge("anonymous", 100_000+i), v[:]) == Admitted {
					n++
				}
			}
			if n > 3 {
				t.Fatalf("an address in a cell got %d of 3", n)
			}
		}
		// A restart in the flood keeps what was spent, though each overflow bucket stood for many clients.
		c.kill(t, 0)
		l = c.open(t, 0, open)
		for i := range 1000 {
			if o := l.Take(charge("api_key", i), v[:]); o == Admitted {
				t.Fatalf("key %d passes again after a restart", i)
			}
		}
		for i := range 200 {
			if l.Take(charge("anonymous", 100_000+i), v[:]) == Admitted {
				t.Fatalf("address %d passes again after a restart", i)
			}
		}
		// Afterwards all is forgotten, a little at a time.
		for at := int64(sim.TestStart); at < sim.TestStart+130_000; at += clock.StepMillis { // as a clock does that does not jump
			c.move(t, at)
		}
		for range 2000 {
			l.sweep(1)
		}
		if s := l.Stats(); s.Buckets != 0 || s.OverflowCells != 0 || s.RecordsUsed != 0 {
			t.Fatalf("long after: %d buckets, %d cells, %d records", s.Buckets, s.OverflowCells, s.RecordsUsed)
		}
	})
}

// Under round robin below the limit almost no decision waits.
func TestLimiter_RoundRobinWaitsForNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, limit := range []int64{10, 100, 10_000} {
			c := openCluster(t, 3, nil)
			rule := Rule{Limit: limit, Window: 60, Algorithm: SlidingWindow}
			waited, n := 0, int(limit*8/10)
			for i := range n {
				o, v := take(c.node(i), rule, "s", 1)
				if o != Admitted {
					t.Fatalf("limit %d, request %d: %v %+v", limit, i, o, v)
				}
				waited += sim.Btoi(v.Waited)
			}
			if waited*100 > n {
				t.Errorf("limit %d: %d of %d decisions waited", limit, waited, n)
			}
		}
	})
}
