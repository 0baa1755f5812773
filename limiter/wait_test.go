package limiter

import (
	"testing"
	"time"
)

// slowPeer is a cluster of two in which node 0 has used its share of 5, and node 1 has stopped running.
func slowPeer(alg Algorithm) *sim {
	s := restingSim(1, 2, Rule{Limit: 10, Window: 3600, Algorithm: alg, Burst: 10 * int64(btoi(alg == TokenBucket))})
	for range 5 {
		s.attempt(s.nodes[0], s.one(0))
	}
	s.signsOfLife()
	s.do(step{op: opPause, node: 1})
	return s
}

// waitOf sends a request to node 0 and returns how many milliseconds it waits.
func (s *sim) waitOf() int64 {
	began := s.now
	for s.attempt(s.nodes[0], s.one(0)); len(s.nodes[0].waiting) > 0; {
		s.advance(1)
	}
	return s.now - began
}

func TestWait_ForABusyPeer(t *testing.T) {
	t.Parallel()
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
		for _, stall := range []int64{0, 1500} { // of the whole machine
			s := slowPeer(alg)
			s.attempt(s.nodes[0], s.one(0))
			s.advance(stall)
			s.tick(300)
			s.attempt(s.nodes[0], s.one(0))
			s.do(step{op: opResume, node: 1})
			if s.tick(100); s.admitted != 7 || s.failure != "" {
				t.Errorf("algorithm %d, stall of %d ms: %d admitted, want 7 %s", alg, stall, s.admitted, s.failure)
			}
		}
	}
}

// These clients get a series of late answers, each of which arrives before the waiting request finds it overdue.
func TestWait_AfterLateAnswers(t *testing.T) {
	t.Parallel()
	for _, client := range []uint64{52017, 56697, 64050} {
		if failure := busySchedule(client, TokenBucket, 0); failure != "" {
			t.Error(failure)
		}
	}
}

func TestWait_InVainCostsNoUnits(t *testing.T) {
	t.Parallel()
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
		s := slowPeer(alg)
		s.waitOf()
		s.do(step{op: opResume, node: 1})
		s.runUntil(s.now + 2000)
		for range 6 {
			s.waitOf()
		}
		if s.admitted != 10 || s.failure != "" {
			t.Errorf("algorithm %d: %d of 10 admitted %s", alg, s.admitted, s.failure)
		}
	}
}

// A peer that never answers costs one long wait, even if its own packets arrive. One that has long been silent costs none.
func TestWait_ForADeadPeer(t *testing.T) {
	t.Parallel()
	for _, alg := range []Algorithm{FixedWindow, SlidingWindow, TokenBucket} {
		s := slowPeer(alg)
		if ms := s.waitOf(); ms > 520 {
			t.Errorf("algorithm %d: the first request waits %d ms", alg, ms)
		}
		for range 20 {
			s.advance(300)
			s.signsOfLife()
			if ms := s.waitOf(); ms > 18 {
				t.Errorf("algorithm %d: a later request waits %d ms", alg, ms)
			}
		}
		s = slowPeer(alg)
		s.advance(3000)
		if ms := s.waitOf(); ms > 18 {
			t.Errorf("algorithm %d: after 3 s of silence a request waits %d ms", alg, ms)
		}
	}
}

// Units that a donor has sent are in no node's counters. They are still no reason to name the end of the window.
func TestWait_RetryAfterWithUnitsOnTheirWay(t *testing.T) {
	t.Parallel()
	s := restingSim(1, 2, Rule{Limit: 4, Window: 86_400, Algorithm: FixedWindow})
	s.signsOfLife()
	r := s.newRequest([]int{0}, func(int64) int64 { return 4 }, false)
	s.cut[[2]int{1, 0}] = true
	s.attempt(s.nodes[0], r)
	s.tick(3)
	s.cut = map[[2]int]bool{{0, 1}: true}
	s.gossip()
	if s.tick(600); s.refused != 1 || r.verdicts[0].RetryAfter != 1 {
		t.Errorf("%d refused with %+v, want a retry after 1 s", s.refused, r.verdicts[0])
	}
}

func TestLimiter_SlowNetwork(t *testing.T) {
	t.Parallel()
	c := openCluster(t, 0, nil)
	c.delay, c.names = 15*time.Millisecond, []string{"a", "b", "c"}
	c.state.Rosters[0].Nodes = c.names
	for i := range c.names {
		c.open(t, i, nil)
	}
	for _, rule := range []Rule{{Algorithm: FixedWindow}, {Algorithm: SlidingWindow}, {Algorithm: TokenBucket, Burst: 5}} {
		rule.Limit, rule.Window = 5, 3600
		for i := range 6 {
			if o, v := take(c.node(0), rule, "s", 1); (o == Admitted) != (i < 5) {
				t.Errorf("%+v, request %d: %+v", rule, i+1, v)
			}
		}
	}
}
