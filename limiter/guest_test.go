package limiter

import (
	"errors"
	"testing"
	"time"
)

// A node that joined in the midst of a window has nothing there. Its first request passes, though an answer takes longer than requests
// wait for shares: most of the limit is there.
func TestGuest_FirstRequestPasses(t *testing.T) {
	t.Parallel()
	c := openCluster(t, 1, nil)
	c.delay = 20 * time.Millisecond
	c.names = append(c.names, "guest")
	c.state = State{HorizonMillis: testStart + 7_200_000, Rosters: []Roster{
		{Index: 1, Nodes: c.names[:1]}, {Index: 2, FromMillis: testStart + 7_200_000, Nodes: c.names},
	}}
	c.node(0).SetState(c.state)
	guest := c.open(t, 1, nil)
	rule := Rule{Limit: 1000, Window: 3600, Algorithm: SlidingWindow}
	if o, v := take(guest, rule, "s", 1); o != Admitted {
		t.Errorf("the first request: %v %+v", o, v)
	}
	// What is used up is refused as soon as that is known.
	take(c.node(0), rule, "used", 1000)
	waitFor(t, "the news", func() error {
		if v := guest.Peek(Charge{Bucket: guest.Bucket("p", rule, []byte("used")), Rule: rule, Cost: 1}); v.Outcome == Admitted {
			return errors.New("it counts on the others")
		}
		return nil
	})
	waits := guest.Stats().Waits
	if o, v := take(guest, rule, "used", 1); o != Refused || guest.Stats().Waits != waits {
		t.Errorf("nothing is left: %v %+v", o, v)
	}
}

// While a node hands over what it holds, nobody can give. A guest's request waits for the heir.
func TestGuest_WaitsForTheHeir(t *testing.T) {
	t.Parallel()
	t.Run("its first", func(t *testing.T) { guestWaitsForHeir(t, FixedWindow, 0) })
	t.Run("after its loan is spent", func(t *testing.T) { guestWaitsForHeir(t, SlidingWindow, 1) })
}

func guestWaitsForHeir(t *testing.T, alg Algorithm, earlier int) {
	s := leaveSim(1, Rule{Limit: 1000, Window: 3600, Algorithm: alg})
	for range 2 {
		n := s.addNode()
		s.start(n, startKeep)
		s.members = append(s.members, n.index)
	}
	s.commitRoster()
	s.tick(2)
	s.gossip()
	s.tick(2)
	leaver, heir, guest := s.nodes[0], s.nodes[1], s.nodes[2]
	for range earlier {
		s.attempt(guest, s.one(0))
		s.tick(5)
	}
	s.depart(leaver)
	s.attempt(guest, s.one(0))
	s.tick(60)
	if len(guest.waiting) != 1 {
		t.Fatalf("%d refused, want the request to wait", s.refused)
	}
	s.bequeath(leaver, heir, false)
	s.commitLeave(leaver, 0)
	s.tick(30)
	if s.admitted != earlier+1 || s.failure != "" {
		t.Errorf("%d admitted once there is an heir; %s", s.admitted, s.failure)
	}
}
