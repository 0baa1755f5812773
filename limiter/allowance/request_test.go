package allowance

import (
	"testing"
	"time"

	"sluice/limiter/internal/rule"
)

// A request that comes during another request's recall has no item of its own. It must not time out if the other one leaves.
func TestWait_OutlastsTheRequestThatRecalls(t *testing.T) {
	for name, leave := range map[string]func(*Node, rule.Instant, *Request){
		"released":  (*Node).Release,
		"timed out": func(n *Node, now rule.Instant, r *Request) { n.Poll(now, r) },
	} {
		c := newCrowd(t, 100, DefaultMaxAllowances)
		hold := func(n *Node, waited time.Duration) *Request {
			r := &Request{Charge: rule.Charge{Quota: c.id(0), Rule: c.rule, Cost: 60}, Waited: waited, Wake: make(chan struct{}, 1)}
			n.Hold(c.now, r, true)
			c.pass(time.Millisecond)
			return r
		}
		hold(c.nodes[1], 0)
		n := c.nodes[0]
		first, second := hold(n, MaxWait-time.Millisecond), hold(n, 0)
		leave(n, c.now, first)
		for range 20 {
			c.pass(MaxWait / 15)
			n.Poll(c.now, second)
		}
		if second.Verdict.Outcome != rule.Refused {
			t.Errorf("%s: got %+v, want a refusal, because the log works", name, second.Verdict)
		}
	}
}
