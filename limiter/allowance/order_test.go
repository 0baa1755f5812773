package allowance

import (
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// backlog is the number of refills, and of routine reports, that wait in a node from newBacklog.
const backlog = 2 * quota.MaxItems

// newBacklog returns a crowd of one node with these queues. Each allowance is one unit.
func newBacklog(t *testing.T) (*crowd, *Node) {
	c := newCrowd(t, 100, DefaultMaxAllowances)
	c.nodes = c.nodes[:1]
	n := c.nodes[0]
	c.round(backlog, 0)
	for range 4 {
		c.pass(time.Second)
	}

	// New customers draw two units and spend one, which needs a report. The others use up their allowances, which needs a refill.
	requests := c.hold(backlog, backlog)
	c.pass(0)
	for _, r := range append(requests, c.hold(0, backlog)...) {
		if ok := n.Commit(c.now, r); !ok {
			t.Fatalf("got %+v, want an admission", r.Verdict)
		}
	}
	c.now.Millis += time.Second.Milliseconds()
	c.now.Mono += int64(time.Second)
	return c, n
}

// hold sends one request each for count customers to the first node.
func (c *crowd) hold(first, count int) (requests []*Request) {
	for i := range count {
		r := &Request{Charge: rule.Charge{Quota: c.id(first + i), Rule: c.rule, Cost: 1}}
		c.nodes[0].Hold(c.now, r, true)
		requests = append(requests, r)
	}
	return requests
}

type itemKinds struct{ draws, refills, reports int }

func kindsOf(s *quota.Sync) (k itemKinds) {
	for _, it := range s.Items {
		switch {
		case it.Need > 0:
			k.draws++
		case it.Spare > 0:
			k.refills++
		default:
			k.reports++
		}
	}
	return k
}

func TestNext_DrawsGoFirstAndNothingStarves(t *testing.T) {
	const rest = quota.MaxItems - 2*leastItems
	for _, tt := range []struct {
		name    string
		waiting int
		want    itemKinds
	}{
		{"no request waits", 0, itemKinds{0, leastItems + rest, leastItems}},
		{"some wait", 20, itemKinds{20, leastItems + rest - 20, leastItems}},
		{"more wait than fit", 2 * quota.MaxItems, itemKinds{rest, leastItems, leastItems}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c, n := newBacklog(t)
			c.hold(2*backlog, tt.waiting)
			if got := kindsOf(n.Next(c.now)); got != tt.want {
				t.Errorf("got %+v, want %+v", got, tt.want)
			}
		})
	}
}
