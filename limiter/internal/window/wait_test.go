package window_test

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// slowPeer is a cluster of two in which node 0 has used its share of 5, and node 1 has stopped running.
func slowPeer(alg rule.Algorithm) *sim.Sim {
	s := sim.RestingSim(1, 2, rule.Rule{Limit: 10, Window: 3600, Algorithm: alg, Burst: 10 * int64(sim.Btoi(alg == rule.TokenBucket))})
	for range 5 {
		s.Attempt(s.Nodes[0], s.One(0))
	}
	s.Heartbeats()
	s.Do(sim.Step{Op: sim.OpPause, Node: 1})
	return s
}

func TestWait_ForABusyPeer(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.TokenBucket} {
		for _, stall := range []int64{0, 1500} { // of the whole machine
			s := slowPeer(alg)
			s.Attempt(s.Nodes[0], s.One(0))
			s.Advance(stall)
			sim.Tick(s, 300)
			s.Attempt(s.Nodes[0], s.One(0))
			s.Do(sim.Step{Op: sim.OpResume, Node: 1})
			if sim.Tick(s, 100); s.Admitted != 7 || s.Failure != "" {
				t.Errorf("algorithm %d, stall of %d ms: %d admitted, want 7 %s", alg, stall, s.Admitted, s.Failure)
			}
		}
	}
}

// These clients get a series of late answers, each of which arrives before the waiting request finds it overdue.
func TestWait_AfterLateAnswers(t *testing.T) {
	t.Parallel()
	for _, client := range []uint64{52017, 56697, 64050} {
		if failure := sim.BusySchedule(client, rule.TokenBucket, 0); failure != "" {
			t.Error(failure)
		}
	}
}

func TestWait_InVainCostsNoUnits(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.TokenBucket} {
		s := slowPeer(alg)
		s.WaitOf()
		s.Do(sim.Step{Op: sim.OpResume, Node: 1})
		s.RunUntil(s.Now + 2000)
		for range 6 {
			s.WaitOf()
		}
		if s.Admitted != 10 || s.Failure != "" {
			t.Errorf("algorithm %d: %d of 10 admitted %s", alg, s.Admitted, s.Failure)
		}
	}
}

// A peer that never answers costs one long wait, even if its own packets arrive. One that has long been silent costs none.
func TestWait_ForADeadPeer(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow, rule.TokenBucket} {
		s := slowPeer(alg)
		if ms := s.WaitOf(); ms > 520 {
			t.Errorf("algorithm %d: the first request waits %d ms", alg, ms)
		}
		for range 20 {
			s.Advance(300)
			s.Heartbeats()
			if ms := s.WaitOf(); ms > 18 {
				t.Errorf("algorithm %d: a later request waits %d ms", alg, ms)
			}
		}
		s = slowPeer(alg)
		s.Advance(3000)
		if ms := s.WaitOf(); ms > 18 {
			t.Errorf("algorithm %d: after 3 s of silence a request waits %d ms", alg, ms)
		}
	}
}

// Units that a donor has sent are in no node's counters. They are still no reason to name the end of the window.
func TestWait_RetryAfterWithUnitsOnTheirWay(t *testing.T) {
	t.Parallel()
	s := sim.RestingSim(1, 2, rule.Rule{Limit: 4, Window: 86_400, Algorithm: rule.FixedWindow})
	s.Heartbeats()
	r := s.NewRequest([]int{0}, func(int64) int64 { return 4 }, false)
	s.Cut[[2]int{1, 0}] = true
	s.Attempt(s.Nodes[0], r)
	sim.Tick(s, 3)
	s.Cut = map[[2]int]bool{{0, 1}: true}
	s.Gossip()
	if sim.Tick(s, 600); s.Undecided != 1 || r.Verdicts[0].RetryAfter != 1 {
		t.Errorf("%d undecided with %+v, want a retry after 1 s", s.Undecided, r.Verdicts[0])
	}
}
