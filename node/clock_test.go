package node_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/nodetest"
)

// A clock that is hours ahead for a moment makes the node unready for as long, and leaves nothing behind: not on a follower, on the
// leader or on a single node, and not after a restart.
func TestClock_AheadForAMoment_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, tt := range []struct {
		name  string
		nodes int
		leads bool
		ahead time.Duration
	}{{"follower", 3, false, 8 * time.Hour}, {"leader", 3, true, 49 * time.Hour}, {"single", 1, true, 8 * time.Hour}} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			clocks, option := nodetest.Clocks(tt.nodes)
			c := nodetest.Start(t, tt.nodes, option, nodetest.WithConfig(nodetest.Generous))
			i := c.Leader()
			if !tt.leads {
				i = c.Followers()[0]
			}
			nodetest.WaitServes(t, "before", c.Members[i].Node)
			clocks[i].Set(tt.ahead)
			url := "http://" + c.Members[i].Node.HTTPAddr().String() + "/api/v1/health"
			for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
				nodetest.Send(t, http.MethodGet, url, "", nil)
			}
			clocks[i].Set(0)
			nodetest.WaitServes(t, "the clock is right again", c.Members[i].Node)
			c.Stop(i)
			c.Start(i)
			nodetest.WaitServes(t, "after a restart", c.Members[i].Node)
		})
	}
}

// A node that started with a wrong clock is back soon after its clock is right: peers accept a certificate of another day no more than
// one that has ended.
func TestClock_WrongAtTheStart(t *testing.T) {
	t.Parallel()
	for _, wrong := range []time.Duration{49 * time.Hour, -40 * 24 * time.Hour} {
		t.Run(wrong.String(), func(t *testing.T) {
			t.Parallel()
			clocks, option := nodetest.Clocks(3)
			c := nodetest.Start(t, 3, option, nodetest.WithConfig(nodetest.Generous))
			i := c.Followers()[0]
			c.Stop(i)
			clocks[i].Set(wrong)
			n := c.Start(i)
			nodetest.WaitFor(t, "the node to be refused by its peers", func() error {
				if n.LeaderID() != "" {
					return fmt.Errorf("it knows the leader %s", n.LeaderID())
				}
				if !strings.Contains(c.Log(), "expired") && !strings.Contains(c.Log(), "not yet valid") {
					return fmt.Errorf("nobody refuses a certificate")
				}
				return nil
			})
			clocks[i].Set(0)
			nodetest.WaitServes(t, "the clock is right", n)
		})
	}
}
