package allowance

import (
	"math/rand/v2"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// newSlidingCrowd returns three nodes at the newest level, with a sliding quota of 30 days.
func newSlidingCrowd(t *testing.T, limit int64) *crowd {
	c := newCrowd(t, limit, DefaultMaxAllowances)
	c.level, c.rule.Window, c.rule.Algorithm = quota.NewestLevel, 30*explainedDay/1000, rule.SlidingWindow
	return c
}

// decide sends one request of one unit to a node, and returns its verdict. Each commit takes a millisecond.
func (c *crowd) decide(node int) rule.Verdict {
	n := c.nodes[node%len(c.nodes)]
	r := &Request{Wake: make(chan struct{}, 1), Charge: rule.Charge{Quota: rule.NewQuotaID("o", "p", c.rule, nil), Rule: c.rule, Cost: 1}}
	for waits := n.Hold(c.now, r, true); waits; waits, _ = n.Poll(c.now, r) {
		c.pass(time.Millisecond)
	}
	if r.Verdict.Outcome == rule.Admitted {
		n.Commit(c.now, r)
	}
	return r.Verdict
}

// idle lets a long time pass. The nodes first get a few seconds for their reports.
func (c *crowd) idle(d time.Duration) {
	for range 3 {
		c.pass(time.Second)
	}
	c.pass(d - 3*time.Second)
}

// A job spends its whole quota, and starts again a window plus five seconds after its last request. It is never refused, but it gets
// nothing before its first request is a window old.
func TestStrict_AJobGetsItsQuotaInEachWindow(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 1))
		c := newSlidingCrowd(t, []int64{1, 3, 300}[seed%3])
		window := time.Duration(c.rule.Window) * time.Second
		c.pass(time.Duration(random.Int64N(c.rule.Window)) * time.Second)
		for round := range 3 {
			first := c.now.Millis
			for i := range c.rule.Limit {
				c.pass(time.Duration(random.Int64N(1<<random.IntN(20))) * time.Millisecond)
				if v := c.decide(random.IntN(3)); v.Outcome != rule.Admitted {
					t.Fatalf("seed %d, round %d: request %d of %d got %+v", seed, round, i, c.rule.Limit, v)
				}
			}
			ran := time.Duration(c.now.Millis-first) * time.Millisecond
			c.idle(window - ran - time.Second)
			if v := c.decide(random.IntN(3)); v.Reason != rule.ReasonUsedUp {
				t.Fatalf("seed %d, round %d: a second before the window is over, a request got %+v", seed, round, v)
			}
			c.pass(ran)
			whole := rule.Charge{Quota: rule.NewQuotaID("o", "p", c.rule, nil), Rule: c.rule, Cost: c.rule.Limit}
			if v := c.nodes[0].Peek(c.now, &whole); v.Reason != rule.ReasonUsedUp {
				t.Fatalf("seed %d, round %d: a second before the last request is a window old, the whole quota got %+v", seed, round, v)
			}
			c.idle(6 * time.Second)
		}
	}
}

// A client that only obeys Retry-After gets 3 in 30 days, and waits no longer than that.
func TestStrict_RetryAfterIsAWindow(t *testing.T) {
	for _, step := range []int{0, 1} {
		c := newSlidingCrowd(t, 3)
		c.pass(40 * time.Hour)
		for round := range 3 {
			for i := range 3 {
				if v := c.decide(i * step); v.Outcome != rule.Admitted {
					t.Fatalf("step %d, round %d: request %d got %+v", step, round, i, v)
				}
			}
			v := c.decide(0)
			if v.Reason != rule.ReasonUsedUp || v.RetryAfter != c.rule.Window {
				t.Fatalf("step %d, round %d: got %+v, want a wait of %d s", step, round, v, c.rule.Window)
			}
			c.idle(time.Duration(v.RetryAfter) * time.Second)
		}
	}
}

// A client sends as long as Remaining allows. It never gets a 429, and it has had all its units when it stops.
func TestRemaining_CanBeObeyed(t *testing.T) {
	for seed := range uint64(100) {
		random := rand.New(rand.NewPCG(seed, 2))
		c := newSlidingCrowd(t, []int64{1, 5, 20, 100, 1000}[seed%5])
		if seed%2 == 0 {
			c.rule.Algorithm = rule.FixedWindow
		}
		pause := []time.Duration{0, 50 * time.Millisecond, 1500 * time.Millisecond}[random.IntN(3)]
		stays, node := 1+random.Int64N(1<<random.IntN(10)), 0
		for left := c.rule.Limit - 1; left >= 0; left-- {
			// After its first requests, the client may stay on one node, so that the others keep their allowances.
			if left%stays == 0 || left > c.rule.Limit-4 {
				node++
			}
			v := c.decide(node)
			least := max(left-2*c.rule.Limit/100, min(left, 1))
			if v.Outcome != rule.Admitted || v.Remaining < least || v.Remaining > left {
				t.Fatalf("seed %d: with %d of %d left, got %+v, want a Remaining of at least %d", seed, left, c.rule.Limit, v, least)
			}
			if pause > 0 {
				c.pass(pause)
			}
		}
	}
}
