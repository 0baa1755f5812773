package window_test

import (
	"slices"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// recovered runs a cluster whose majority goes on without n0, and dies. n0 then recovers alone, with shares from margin
// milliseconds after their death by its own clock.
func recovered(seed uint64, rl rule.Rule, margin int64) *sim.Sim {
	s := sim.New(seed, sim.SimOptions{Nodes: 3, Slots: 64, Skew: 1000, Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{1}, "policy", rl, nil), Rule: rl}}})
	n := s.Nodes[0]
	n.Late = true
	s.Do(sim.Step{Op: sim.OpRemove, Node: 0, Seed: seed})
	s.HorizonAt(s.Now + 8*60_000) // as during a restore
	s.Advance(70_000 + s.Rng.Int64N(10_000))
	s.Drain(0)
	for _, m := range s.Nodes {
		s.Kill(m)
	}
	s.Log = slices.Clip(s.Log[:n.Applied])
	s.Horizon = s.Log[n.Applied-1].HorizonMillis
	s.Members = []int{1, 2}
	s.CommitRoster()
	s.HorizonAt(s.Clock(n) + margin)
	s.Members, n.Late = []int{0}, false
	s.CommitRoster()
	s.HorizonAt(s.Now + 8*60_000)
	s.Start(n, sim.StartKeep)
	s.Advance(1)
	return s
}

func TestRecovery_TwiceTheSkewIsEnough(t *testing.T) {
	t.Parallel()
	missed := false
	for seed := range uint64(60) {
		rl := rule.Rule{Limit: 12, Window: 4, Algorithm: rule.Algorithm(1 + seed%3)}
		if rl.Algorithm == rule.TokenBucket {
			rl.Burst = 12
		}
		for _, margin := range []int64{2000, 0} {
			s := recovered(seed, rl, margin)
			before := s.Admitted
			for range 50 {
				s.Drain(0)
				s.Advance(200)
			}
			if margin == 0 {
				missed = missed || sim.Kind(s.Failure) == "I1"
			} else if s.Failure != "" || s.Admitted == before {
				t.Fatalf("seed %d: %d admitted after the recovery %s", seed, s.Admitted-before, s.Failure)
			}
		}
	}
	if !missed {
		t.Error("no limit is exceeded without the margin")
	}
}

func TestRecovery_TellsTheTrueWait(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		rl := rule.Rule{Limit: 12, Window: 60, Algorithm: rule.Algorithm(1 + seed%2)}
		s := recovered(seed, rl, 2000)
		n, r := s.Nodes[0], s.One(0)
		r.W = nil
		s.Adopt(s.Nodes[1], n)
		s.Adopt(s.Nodes[2], n)
		s.ReportLosses()
		if s.Advance(6000); rl.Algorithm == rule.FixedWindow && s.Clock(n)%60_000 < 6000 {
			continue // that window is over already
		}
		if s.Attempt(n, r) != rule.Refused {
			t.Fatalf("seed %d: got %+v in a window of the lost nodes", seed, r.Verdicts[0])
		}
		wait, state := r.Verdicts[0].RetryAfter, s.Log[len(s.Log)-1]
		lost := state.Shortfalls(rl, s.Clock(n), func(string) bool { return false })
		if len(lost) != 2 {
			t.Fatalf("seed %d: the account lists %+v", seed, lost)
		}
		percent, until := lost[0].Percent+lost[1].Percent, lost[0].UntilMillis
		e, _ := n.Led.Explain(s.Instant(n), s.Buckets[0].ID, rl)
		if sum := ledger.Sum([]rule.Explanation{e}, 1); percent != 100 || wait != rule.CeilDiv(until-s.Clock(n), 1000) || sum.Remaining != 0 || sum.NextMillis != until {
			t.Errorf("seed %d: at %d, %d %% are idle until %d, but the wait is %d s and the sum %+v", seed, s.Clock(n), percent, until, wait, sum)
		}
		s.Advance(until - 1 - s.Clock(n))
		early := s.Attempt(n, r)
		s.Advance(1)
		lost = state.Shortfalls(rl, until, func(string) bool { return false })
		if early != rule.Refused || s.Attempt(n, r) != rule.Admitted || len(lost) != 0 {
			t.Errorf("seed %d: the wait does not end at %d", seed, until)
		}
	}
}
