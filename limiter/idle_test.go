package limiter

import (
	"slices"
	"testing"
)

// recovered runs a cluster whose majority goes on without n0, and dies. n0 then recovers alone, with shares from margin
// milliseconds after their death by its own clock.
func recovered(seed uint64, rule Rule, margin int64) *sim {
	s := newSim(seed, simOptions{nodes: 3, slots: 64, skew: 1000, buckets: []simBucket{{bucketID(&[16]byte{1}, "policy", rule, nil), rule}}})
	n := s.nodes[0]
	n.late = true
	s.do(step{op: opRemove, node: 0, seed: seed})
	s.horizonAt(s.now + 8*60_000) // as during a restore
	s.advance(70_000 + s.rng.Int64N(10_000))
	s.drain(0)
	for _, m := range s.nodes {
		s.kill(m)
	}
	s.log = slices.Clip(s.log[:n.applied])
	s.horizon = s.log[n.applied-1].HorizonMillis
	s.commitRoster()
	s.horizonAt(s.clock(n) + margin)
	s.members, n.late = []int{0}, false
	s.commitRoster()
	s.horizonAt(s.now + 8*60_000)
	s.start(n, startKeep)
	s.advance(1)
	return s
}

func TestRecovery_TwiceTheSkewIsEnough(t *testing.T) {
	t.Parallel()
	missed := false
	for seed := range uint64(60) {
		rule := Rule{Limit: 12, Window: 4, Algorithm: Algorithm(1 + seed%3)}
		if rule.Algorithm == TokenBucket {
			rule.Burst = 12
		}
		for _, margin := range []int64{2000, 0} {
			s := recovered(seed, rule, margin)
			before := s.admitted
			for range 50 {
				s.drain(0)
				s.advance(200)
			}
			if margin == 0 {
				missed = missed || kind(s.failure) == "I1"
			} else if s.failure != "" || s.admitted == before {
				t.Fatalf("seed %d: %d admitted after the recovery %s", seed, s.admitted-before, s.failure)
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
		rule := Rule{Limit: 12, Window: 60, Algorithm: Algorithm(1 + seed%2)}
		s := recovered(seed, rule, 2000)
		n, r := s.nodes[0], s.one(0)
		r.w = nil
		if s.advance(6000); rule.Algorithm == FixedWindow && s.clock(n)%60_000 < 6000 {
			continue // that window is over already
		}
		if s.attempt(n, r) != Refused {
			t.Fatalf("seed %d: got %+v in a window of the lost nodes", seed, r.verdicts[0])
		}
		wait, state := r.verdicts[0].RetryAfter, s.log[len(s.log)-1]
		percent, until := state.Idle(rule, s.clock(n))
		e, _ := n.led.explain(s.instant(n), s.buckets[0].id, rule)
		if sum := Sum([]Explanation{e}, 1); percent != 100 || wait != ceilDiv(until-s.clock(n), 1000) || sum.Remaining != 0 || sum.NextMillis != until {
			t.Errorf("seed %d: at %d, %d %% are idle until %d, but the wait is %d s and the sum %+v", seed, s.clock(n), percent, until, wait, sum)
		}
		s.advance(until - 1 - s.clock(n))
		early := s.attempt(n, r)
		s.advance(1)
		if percent, _ = state.Idle(rule, until); early != Refused || s.attempt(n, r) != Admitted || percent != 0 {
			t.Errorf("seed %d: the wait does not end at %d", seed, until)
		}
	}
}
