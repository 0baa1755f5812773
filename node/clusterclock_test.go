package node_test

import (
	"fmt"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/nodetest"
)

// A clock that is set wrong on one node, the leader or another one, does nothing to the accounts of the cluster, neither while it is wrong
// nor later.
func TestClock_SetWrongWhileItServes_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	clocks := make([]nodetest.Clock, 3)
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous), nodetest.WithClock(func(i int) func() time.Time { return clocks[i].Now }))
	p := nodetest.SignUp(t, c.Members[0], "anna")
	sessions := func(when string) {
		t.Helper()
		for i, m := range c.Members {
			live, err := m.Node.State().SessionsOf(p.ID)
			if err != nil || len(live) != 1 {
				t.Errorf("%s: node %d lists %d sessions, %v", when, i, len(live), err)
			}
		}
	}
	follower, leader := c.Followers()[0], 3-c.Followers()[0]-c.Followers()[1]
	for _, i := range []int{follower, leader} {
		clocks[i].Set(100 * 24 * time.Hour)
		// Any change: it goes through the node whose clock is wrong, and bears its time.
		var problem struct{ Status int }
		nodetest.Exchange(t, "POST", nodetest.AdminURL(c.Members[i])+"/users/usr_none/disable", "", struct{}{}, &problem, 404)
		sessions(fmt.Sprintf("node %d is 100 days ahead", i))
		clocks[i].Set(0)
		nodetest.WaitFor(t, "limits to be decided again", func() error {
			if status, _, text := nodetest.Send(t, "GET", nodetest.PublicURL(c.Members[(i+1)%3])+"/api/v1/health", "", nil); status != 200 {
				return fmt.Errorf("%d %s", status, text)
			}
			return nil
		})
		sessions(fmt.Sprintf("node %d was 100 days ahead", i))
	}
}
