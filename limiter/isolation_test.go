package limiter

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// A node that is cut off from the log while the others go on without it: with Strict it decides nothing in windows beyond its
// horizon, and the limit holds; with Available the excess is at most its base share under the roster that it knows.
func TestLedger_Isolation(t *testing.T) {
	t.Parallel()
	for _, available := range []bool{false, true} {
		for _, alg := range []Algorithm{FixedWindow, SlidingWindow} {
			for _, limit := range []int64{1, 2, 10, 100, 1000} {
				t.Run(fmt.Sprintf("available=%v/algorithm=%d/limit=%d", available, alg, limit), func(t *testing.T) {
					t.Parallel()
					checkIsolation(t, available, Rule{Limit: limit, Window: 60, Algorithm: alg})
				})
			}
		}
	}
}

func checkIsolation(t *testing.T, available bool, rl Rule) {
	s := sim.New(uint64(rl.Limit), sim.SimOptions{Nodes: 3, Slots: 64, Delay: 1,
		Buckets:  []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), Rule: rl}},
		Unsafely: func(l *ledger.Ledger) { l.Available = available },
	})
	alone := s.Nodes[2]
	r := alone.Led.View.Load().Governing(s.Now)
	share := r.Share(rule.LowHash(&s.Buckets[0].ID), r.Self, rl.Limit)
	for other := range 2 {
		s.Cut[[2]int{2, other}], s.Cut[[2]int{other, 2}] = true, true
	}
	alone.Late = true
	s.Leader = 0
	s.Members = []int{0, 1}
	s.CommitRoster()
	spent := func(n int64) int64 { return s.At(sim.SimKey{N: n * rule.GridOf(&rl).Subwindows}).Used }
	for window := range 3 {
		n := s.Now/60_000 + 3
		s.HorizonAt(n*60_000 + 1)
		s.Advance(n*60_000 - s.Now)
		others := s.Admitted
		for i := range 300 {
			for range 1 + rl.Limit/100 {
				s.Attempt(s.Nodes[i%2], s.One(0))
			}
			s.Advance(1)
		}
		others = s.Admitted - others
		undecided := s.Undecided
		for range 2 * rl.Limit {
			s.Attempt(alone, s.One(0))
		}
		sim.Tick(s, 30)
		if int64(others) != rl.Limit {
			t.Errorf("window %d: the two that hear each other admit %d, want %d", window, others, rl.Limit)
		}
		switch over := spent(n) - rl.Limit; {
		case !available && (over > 0 || s.Undecided == undecided):
			t.Errorf("window %d: %d over the limit, %d undecided on the node cut off", window, over, s.Undecided-undecided)
		case available && over != share:
			t.Errorf("window %d: %d over the limit, want %d, the share of the node cut off", window, over, share)
		}
	}
	if !available && s.Failure != "" {
		t.Error(s.Failure)
	}
}
