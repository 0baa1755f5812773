package window_test

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// While a node hands over what it holds, nobody can give. A request at a node without a share waits for the heir.
func TestGuest_WaitsForTheHeir(t *testing.T) {
	t.Parallel()
	t.Run("its first", func(t *testing.T) { guestWaitsForHeir(t, rule.FixedWindow, 0) })
	t.Run("after its loan is spent", func(t *testing.T) { guestWaitsForHeir(t, rule.SlidingWindow, 1) })
}

func guestWaitsForHeir(t *testing.T, alg rule.Algorithm, earlier int) {
	s := sim.LeaveSim(1, rule.Rule{Limit: 1000, Window: 3600, Algorithm: alg})
	for range 2 {
		n := s.AddNode()
		s.Start(n, sim.StartKeep)
		s.Members = append(s.Members, n.Index)
	}
	s.CommitRoster()
	sim.Tick(s, 2)
	s.Gossip()
	sim.Tick(s, 2)
	leaver, heir, guest := s.Nodes[0], s.Nodes[1], s.Nodes[2]
	for range earlier {
		s.Attempt(guest, s.One(0))
		sim.Tick(s, 5)
	}
	sim.Depart(s, leaver)
	s.Attempt(guest, s.One(0))
	sim.Tick(s, 60)
	if len(guest.Waiting) != 1 {
		t.Fatalf("%d refused, want the request to wait", s.Refused)
	}
	sim.HandOff(s, leaver, heir, false)
	sim.CommitLeave(s, leaver, 0)
	sim.Tick(s, 30)
	if s.Admitted != earlier+1 || s.Failure != "" {
		t.Errorf("%d admitted once there is an heir; %s", s.Admitted, s.Failure)
	}
}

// borrowingGuest adds a node in the middle of a fixed window with a limit of 1,000, and lets it admit one request.
func borrowingGuest(t *testing.T) (*sim.Sim, *sim.SimNode) {
	s := sim.LeaveSim(1, rule.Rule{Limit: 1000, Window: 60, Algorithm: rule.FixedWindow})
	guest := s.AddNode()
	s.Start(guest, sim.StartKeep)
	s.Members = append(s.Members, guest.Index)
	s.CommitRoster()
	sim.Tick(s, 2)
	s.Gossip()
	sim.Tick(s, 2)
	s.Attempt(guest, s.One(0))
	if sim.Tick(s, 25); s.Admitted != 1 {
		t.Fatal("the guest has refused the first request")
	}
	return s, guest
}

func spendAt(s *sim.Sim, n *sim.SimNode, requests int) {
	for range requests {
		s.Attempt(n, s.One(0))
		sim.Tick(s, 3)
	}
}

func TestGuest_LendsItsLoanBackAfterLeavingTheRoster(t *testing.T) {
	t.Parallel()
	s, _ := borrowingGuest(t)
	s.Members = s.Members[:1]
	s.CommitRoster()
	sim.Tick(s, 2)
	if spendAt(s, s.Nodes[0], 1010); s.Admitted != 1000 || s.Failure != "" {
		t.Errorf("%d admitted, want 1000; %s", s.Admitted, s.Failure)
	}
}

func TestGuest_DiesWithASmallLoan(t *testing.T) {
	t.Parallel()
	s, guest := borrowingGuest(t)
	guest.Up = false
	if spendAt(s, s.Nodes[0], 1000); s.Admitted < 980 || s.Failure != "" {
		t.Errorf("%d admitted, want at least 980; %s", s.Admitted, s.Failure)
	}
}
