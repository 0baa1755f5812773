package clustertest_test

import (
	"fmt"
	"testing"
	"time"

	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

// What a revocation's answer promises: every node that can be reached has it already.
func TestPropose_RevocationIsEverywhereWithItsAnswer(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3)
	const rounds = 60
	revoke := func(on, i int) (session string, took time.Duration) {
		t.Helper()
		by := c.Members[on].Node
		name := fmt.Sprintf("user%d", i)
		nodetest.MustRegister(t, by, name)
		made := nodetest.Register(name).Session
		began := time.Now()
		result, err := by.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(),
			state.EndSession{SessionID: made.ID, UserID: made.UserID, At: made.CreatedAt, Reason: "logout"})
		if err != nil || result.Count != 1 {
			t.Fatalf("end session: %+v, %v", result, err)
		}
		return made.ID, time.Since(began)
	}
	late := 0
	for i := range rounds {
		session, took := revoke(i%len(c.Members), i)
		if took >= 150*time.Millisecond {
			continue // the wait for the other nodes ends then, and a slower answer promises nothing
		}
		for _, m := range c.Members {
			if s, err := m.Node.State().Session(session); err != nil {
				t.Fatal(err)
			} else if s == nil || s.EndedAt == 0 {
				late++
			}
		}
	}
	if late > 0 {
		t.Errorf("%d of %d looks at other nodes after the answer found the session alive", late, 2*rounds)
	}

	// A node that is gone holds nothing up for long.
	c.Stop(c.Followers()[0])
	if _, took := revoke(c.Leader(), rounds); took > time.Second+nodetest.Stall {
		t.Errorf("a revocation without one node took %s", took)
	}
}
