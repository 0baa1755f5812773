package window_test

import (
	"fmt"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// A node that came in the midst of a window has no share of it. What it borrowed there and did not spend, its heir has when it leaves.
func TestHeir_OfAGuest(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow} {
		s := sim.LeaveSim(1, rule.Rule{Limit: 20, Window: 3600, Algorithm: alg})
		if got := s.Spend(1); got != 1 {
			t.Fatal("the first is refused")
		}
		guest := s.AddNode()
		s.Start(guest, sim.StartKeep)
		s.Members = append(s.Members, guest.Index)
		s.CommitRoster()
		sim.Tick(s, 2)
		s.Gossip()
		sim.Tick(s, 2)
		s.Attempt(guest, s.One(0))
		sim.Tick(s, 25)
		if s.Admitted != 2 {
			t.Fatalf("%d admitted, want one on each node", s.Admitted)
		}
		if v := guest.Led.Peek(s.Instant(guest), s.One(0).Charges[0]); v.Remaining != 18 {
			t.Errorf("the guest names %d as what remains, want 18", v.Remaining)
		}
		sim.Depart(s, guest)
		sim.HandOff(s, guest, s.Nodes[0], false)
		sim.CommitLeave(s, guest, 0)
		sim.Tick(s, 2)
		guest.Up = false
		s.Do(sim.Step{Op: sim.OpRemove, Node: guest.Index})
		sim.Tick(s, 2)
		s.Gossip()
		sim.Tick(s, 4)
		if got := s.Spend(40); got != 18 || s.Failure != "" {
			t.Errorf("algorithm %d: %d more admitted, want 18; %s", alg, got, s.Failure)
		}
	}
}

// All nodes are replaced within one sliding window. One of the new ones has inherited all of it and lent it to the others. In the
// next window, where the three have equal shares, what was not used is there at once, and what slides out as it does.
func TestHeir_OfAllInTheNextWindow(t *testing.T) {
	t.Parallel()
	const window = 3_600_000
	rl := rule.Rule{Limit: 12, Window: window / 1000, Algorithm: rule.SlidingWindow}
	for _, c := range [][2]int{{5, 3}, {5, 4}, {5, 5}, {12, 3}, {12, 5}} {
		used, asking := c[0], c[1]
		s := sim.New(1, sim.SimOptions{Nodes: 3, Slots: 64, Delay: 1, Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), Rule: rl}}})
		s.Advance(window - s.Now%window + window/2)
		s.HorizonAt(s.Now + 60_000)
		for i := range 3 {
			s.Replace(t, i, func(*sim.SimNode) *sim.SimNode { return s.Nodes[3] })
		}
		for i := range used {
			s.Attempt(s.Nodes[4+i%2], s.One(0))
			sim.Tick(s, 25)
			s.Gossip()
		}
		if s.Admitted != used {
			t.Fatalf("%d admitted, want %d", s.Admitted, used)
		}
		s.HorizonAt(s.Now + 2*window)
		s.Advance(window - s.Now%window + 1000)
		spend := func() (admitted int) {
			before := s.Admitted
			for range 30 { // on one node, which has to know who else has something
				s.Attempt(s.Nodes[asking], s.One(0))
				sim.Tick(s, 25)
				s.Gossip()
			}
			return s.Admitted - before
		}
		if got, want := spend(), int(rl.Limit)-used; got != want {
			t.Errorf("node %d, %d used: %d more admitted as the next window begins, want %d", asking, used, got, want)
		}
		s.Advance(window / 2)
		if got, want := spend(), used; got != want {
			t.Errorf("node %d, %d used: %d admitted when it has slid out, want %d", asking, used, got, want)
		}
		if s.Failure != "" {
			t.Error(s.Failure)
		}
	}
}

// Four of ten are spent, then all three nodes are replaced one after another: six more pass.
func TestHeir_ThreeReplacements(t *testing.T) {
	t.Parallel()
	for _, alg := range []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow} {
		for name, heir := range map[string]func(s *sim.Sim, joined *sim.SimNode) *sim.SimNode{
			"the new node": func(_ *sim.Sim, joined *sim.SimNode) *sim.SimNode { return joined },
			"the next of the old": func(s *sim.Sim, joined *sim.SimNode) *sim.SimNode {
				for _, n := range s.Nodes[:3] {
					if !n.Leaving {
						return n
					}
				}
				return joined
			},
		} {
			t.Run(fmt.Sprintf("%s/algorithm=%d", name, alg), func(t *testing.T) {
				t.Parallel()
				rl := rule.Rule{Limit: 10, Window: 3600, Algorithm: alg}
				s := sim.LeaveSim(3, rl)
				if got := s.Spend(4); got != 4 {
					t.Fatalf("%d admitted at first, want 4", got)
				}
				for i := range 3 {
					s.Replace(t, i, func(joined *sim.SimNode) *sim.SimNode { return heir(s, joined) })
				}
				for _, n := range s.Nodes[3:] {
					if v := n.Led.Peek(s.Instant(n), s.One(0).Charges[0]); v.Outcome == rule.Admitted && v.Remaining != 6 {
						t.Errorf("%s names %d as what remains, want 6", n.ID, v.Remaining)
					}
				}
				if got := s.Spend(20); got != 6 {
					t.Errorf("%d more admitted, want 6", got)
				}
				// The next window has nobody's leavings: the new nodes share it.
				s.Advance(3_600_000)
				if got := s.Spend(20); alg == rule.FixedWindow && got != 10 {
					t.Errorf("%d admitted in the next window, want 10", got)
				}
				if s.Failure != "" {
					t.Error(s.Failure)
				}
			})
		}
	}
}

// The leaver's clock is ahead, and it has spent in a window that its heir's high-water mark does not reach yet: what the heir spends in
// the one before still counts there.
func TestHeir_LeaverAhead(t *testing.T) {
	t.Parallel()
	for _, unsafe := range []bool{false, true} {
		rl := rule.Rule{Limit: 10, Window: 120, Algorithm: rule.SlidingWindow}
		s := sim.LeaveSim(2, rl)
		s.Advance(120_000 - s.Now%120_000 - 7500)
		leaver, heir := s.Nodes[0], s.Nodes[1]
		if unsafe {
			sim.SwitchOff(rule.CountSubwindowsAhead)(heir.Led)
		}
		leaver.Offset = 8400
		s.HorizonAt(s.Now + 60_000)
		sim.Tick(s, 1)
		for range 10 {
			s.Attempt(leaver, s.One(0))
		}
		s.Cut[[2]int{0, 1}], s.Cut[[2]int{1, 0}] = true, true
		sim.Depart(s, leaver)
		sim.HandOff(s, leaver, heir, false)
		sim.CommitLeave(s, leaver, 0)
		sim.Tick(s, 1)
		for range 20 {
			s.Attempt(heir, s.One(0))
		}
		if (s.Failure != "") != unsafe {
			t.Errorf("safeguard off %t: %s, %d admitted", unsafe, s.Failure, s.Admitted)
		}
	}
}

// grownToThree returns a cluster that has grown from one node to three within a sliding window. The first requests cause grants.
func grownToThree(limit int64) *sim.Sim {
	const subwindow = 225_000
	rl := rule.Rule{Limit: limit, Window: 3600, Algorithm: rule.SlidingWindow}
	s := sim.New(1, sim.SimOptions{Nodes: 1, Slots: 64, Delay: 1,
		Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{}, "p", rl, []byte("s")), Rule: rl}}})
	for range 2 {
		n := s.AddNode()
		s.Start(n, sim.StartKeep)
		s.Members = append(s.Members, n.Index)
	}
	s.CommitRoster()
	s.HorizonAt(s.Now + 3*subwindow)
	s.Advance(2 * subwindow)
	s.Heartbeats()
	return s
}

// leave removes n from the cluster, with a handoff to heir.
func leave(s *sim.Sim, n, heir *sim.SimNode) {
	sim.Depart(s, n)
	sim.HandOff(s, n, heir, false)
	sim.CommitLeave(s, n, 0)
	sim.Tick(s, 2)
	n.Up = false
	s.Do(sim.Step{Op: sim.OpRemove, Node: n.Index})
}

// cutPowerAndRestore restarts n without its counters, and restores the lost shares.
func cutPowerAndRestore(s *sim.Sim, n *sim.SimNode) {
	s.Kill(n)
	s.Start(n, sim.StartReboot)
	s.Advance(10_000)
	s.Heartbeats()
	s.ReportLosses()
	s.RestoreShares()
}

// Two new nodes get grants. Then they leave, one as the heir of the other.
func TestHeir_KeepsGrants(t *testing.T) {
	t.Parallel()
	const limit = 60
	s := grownToThree(limit)
	s.Spend(9)
	leave(s, s.Nodes[2], s.Nodes[1])
	leave(s, s.Nodes[1], s.Nodes[0])
	if s.Spend(2 * limit); s.Admitted != limit || s.Failure != "" {
		t.Errorf("%d admitted, want %d; %s", s.Admitted, limit, s.Failure)
	}
}

// An heir spends an inherited grant and loses power. A restore gives the grant neither to that heir again, nor to the next one.
func TestHeir_RestoreRepeatsNoGrant(t *testing.T) {
	t.Parallel()
	const limit = 60
	for _, heirLeaves := range []bool{false, true} {
		s := grownToThree(limit)
		s.Spend(9)
		heir := s.Nodes[1]
		leave(s, s.Nodes[2], heir)
		if s.Spend(2 * limit); s.Admitted != limit {
			t.Fatalf("%d admitted before the power cut, want %d", s.Admitted, limit)
		}
		cutPowerAndRestore(s, heir)
		if heirLeaves {
			leave(s, heir, s.Nodes[0])
		}
		// The window began when the first node held the whole limit, so the heir has no share in it to get back.
		if got := s.Spend(limit); got != 0 || s.Failure != "" {
			t.Errorf("heir leaves %t: %d more admitted, want 0; %s", heirLeaves, got, s.Failure)
		}
	}
}

// A node's clock was ahead before a power cut. So its leave has the same mark as that earlier loss, which is restored already.
func TestHeir_RestoreRepeatsNoGrantAfterAClockAhead(t *testing.T) {
	t.Parallel()
	const limit = 60
	s := grownToThree(limit)
	leaver, heir := s.Nodes[2], s.Nodes[1]
	leaver.Offset = 100_000
	sim.Tick(s, 1)
	leaver.Offset = 0
	cutPowerAndRestore(s, leaver)
	s.Spend(9)
	leave(s, leaver, heir)
	s.Spend(2 * limit)
	cutPowerAndRestore(s, heir)
	leave(s, heir, s.Nodes[0])
	if s.Spend(limit); s.Admitted != limit || s.Failure != "" {
		t.Errorf("%d admitted, want %d; %s", s.Admitted, limit, s.Failure)
	}
}
