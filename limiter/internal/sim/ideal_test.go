package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
)

// These tests compare a connected cluster with an ideal limiter: one central counter that decides every request at once. The
// simulator's exact tally serves as that counter.

// settleMillis is how long the nodes need to hear of a change, if a packet takes a millisecond.
const settleMillis = 120

// idealLeft returns the units that the ideal limiter has left of bucket 0 in subwindow n. The result is negative if more than a
// lowered limit is used. A tail counts in full, because that is all that a node can be sure of for its peers' units.
func (s *Sim) idealLeft(n int64) int64 {
	rl := s.Buckets[0].Rule
	left := rl.Limit
	for i := s.Grid(rl).First(n); i <= n; i++ {
		if t := s.tally[SimKey{N: i}]; t != nil {
			left -= t.Used
		}
	}
	return left
}

// idealRetry returns when the ideal limiter admits a cost that it refuses in subwindow n, in Unix milliseconds.
func (s *Sim) idealRetry(n, cost int64) int64 {
	g := s.Grid(s.Buckets[0].Rule)
	for last := g.Last(n); n < last && s.idealLeft(n+1) < cost; {
		n++
	}
	return g.End(n)
}

// exactLeft is like idealLeft at the time ms, but leaves out the units of a tail that have expired.
func (s *Sim) exactLeft(n, ms int64) int64 {
	g := s.Grid(s.Buckets[0].Rule)
	if g.Tail == 0 {
		return s.idealLeft(n)
	}
	left := s.Buckets[0].Rule.Limit
	for _, p := range s.passes[0] {
		left -= p.units * int64(Btoi(p.at > ms-g.Length()))
	}
	return left
}

// await sends a request for bucket 0 to node n, and waits for its verdict.
func (s *Sim) await(n *SimNode, cost int64) *simRequest {
	r := s.NewRequest([]int{0}, func(int64) int64 { return cost }, false)
	for s.Attempt(n, r); len(n.Waiting) > 0; {
		s.RunUntil(s.Now + 1)
	}
	return r
}

// idealClient sends one request at a time, and compares each verdict with that of the ideal limiter.
type idealClient struct {
	*Sim
	spentAt   int64 // when the last request was admitted
	changedAt int64 // when the last request was refunded, or the limit last changed
	lowered   bool  // true once the limit has been lowered
}

// pause lets ms milliseconds pass.
func (c *idealClient) pause(ms int64) {
	if c.RunUntil(c.Now + ms); ms > 200 {
		c.Heartbeats()
	}
}

// send sends one request to node n, and returns its verdict. As long as gossip is under way, it checks only what does not depend
// on gossip.
func (c *idealClient) send(n *SimNode, cost int64) rule.Verdict {
	rl, at := c.Buckets[0].Rule, c.Now
	sub := rule.GridOf(&rl).At(at)
	left, retry := c.idealLeft(sub), c.idealRetry(sub, cost)
	informed := at >= c.changedAt+settleMillis
	settled := informed && at >= c.spentAt+settleMillis
	due := left // what must not be refused
	if rl.Limit <= 1024 && !c.lowered {
		due = max(due, c.exactLeft(sub, at-wrongMillis))
	}
	r := c.await(n, cost)
	v := r.Verdicts[0]
	most := c.exactLeft(sub, c.Now)
	wrong := func(what string) {
		c.fail("ideal: %s: %s answers a cost of %d at %d with %+v; %d of %+v are left, retry at %d", what, n.ID, cost, at, v, left, rl, retry)
	}
	if v.Outcome == rule.Admitted {
		c.spentAt = c.Now
		left = c.idealLeft(r.windows[0].N) + cost // A waiting request may have moved to the next subwindow.
		most = c.exactLeft(r.windows[0].N, c.Now) + cost
	}
	g := c.Grid(rl)
	retryAt := c.Now + v.RetryAfter*1000
	switch {
	case v.Outcome == rule.Undecided:
		wrong("undecided")
	case v.Outcome == rule.Admitted && cost > most && (settled || !c.lowered):
		wrong("admitted")
	case v.Outcome == rule.Admitted && settled && (v.Remaining < left-cost || v.Remaining > most-cost):
		wrong("remaining")
	case v.Outcome == rule.Admitted || !informed:
	case cost <= due:
		wrong("refused")
	case settled && (v.Remaining < left || v.Remaining > max(most, 0)):
		wrong("remaining")
	case cost > rl.Limit: // No wait helps.
	case settled && cost > most && v.Reason != rule.ReasonUsedUp:
		wrong("reason")
	case v.RetryAfter > rule.CeilDiv(retry-at, 1000):
		wrong("late retry")
	case settled && cost > most && c.exactLeft(g.At(retryAt), retryAt+g.Tail) < cost:
		wrong("early retry")
	}
	return v
}

// idealSchedule runs a random client against a connected cluster, and returns the first difference from the ideal limiter, or "".
func idealSchedule(seed uint64, off rule.Safeguards) string {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 11))}
	rl := rule.Rule{
		Limit: int64(g.pick(1, 2, 5, 10, 30, 100, 1000, 10_000)), Window: int64(g.pick(1, 10, 60, 60, 3600, 86_400)),
		Algorithm: rule.Algorithm(g.pick(int(rule.FixedWindow), int(rule.SlidingWindow))),
	}
	c := idealClient{Sim: restingSim(seed, g.pick(3, 9), rl, seed%4 == 1)}
	for _, n := range c.Nodes {
		SwitchOff(off)(n.Led)
	}
	c.Heartbeats()
	moves := g.pick(0, 5, 100)           // the percentage of requests that go to the next node
	refunds := g.pick(0, 0, 30)          // the percentage of requests that are followed by a refund
	changes := g.pick(0, 0, 5)           // the percentage of requests that are followed by a new limit
	parts := int64(g.pick(1, 4, 10, 40)) // a request costs up to this part of the limit
	node, w := 0, rl.Window*1000
	for i := 0; i < 80 && c.Failure == ""; i++ {
		node += Btoi(g.rng.IntN(100) < moves)
		n, limit := c.Nodes[node%len(c.Nodes)], &c.Buckets[0].Rule.Limit
		cost := 1 + g.rng.Int64N(*limit/parts+1)
		if v := c.send(n, cost); v.Outcome == rule.Refused && cost <= *limit && g.rng.IntN(4) == 0 {
			c.pause(v.RetryAfter * 1000)
			c.send(n, cost)
		}
		if g.rng.IntN(100) < refunds {
			c.pause(int64(g.pick(0, settleMillis)))
			c.Refund(c.Nodes[(node+g.pick(0, 0, len(c.Nodes)-1))%len(c.Nodes)])
			c.changedAt = c.Now
		}
		if g.rng.IntN(100) < changes {
			to := 1 + g.rng.Int64N(rl.Limit)
			c.lowered, c.changedAt, *limit = c.lowered || to < *limit, c.Now, to
		}
		c.pause(int64(g.pick(0, 0, 0, 3, settleMillis, settleMillis, settleMillis, int(g.rng.Int64N(w/8)))))
		if g.rng.IntN(40) == 0 {
			c.pause(g.rng.Int64N(2 * w))
		}
	}
	if c.Failure == "" {
		return ""
	}
	return fmt.Sprintf("%s; client %d on %d nodes", c.Failure, seed, len(c.Nodes))
}

// These are seeds of idealSchedule.
const (
	aheadClient     = 285 // a peer denies a loan in advance, just before a request needs its units
	returningClient = 112 // a request is refused while unused loans are on their way back
)

// Windows decide as one central counter would, and report its remaining units and its time for a retry.
func TestLedger_WindowsLikeIdeal(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{aheadClient, returningClient} {
		if failure := idealSchedule(seed, 0); failure != "" {
			t.Error(failure)
		}
	}
	for seed := range uint64(*SimSchedules / (10 + 40*Btoi(RaceEnabled))) {
		if failure := idealSchedule(seed+*SimFirst, 0); failure != "" {
			t.Error(failure)
		}
	}
}

// windowAlgorithms are the algorithms that count in windows.
var windowAlgorithms = []rule.Algorithm{rule.FixedWindow, rule.SlidingWindow}

// hourSim returns a cluster of three at the start of a window, with one limit per hour.
func hourSim(alg rule.Algorithm, limit int64) *idealClient {
	c := &idealClient{Sim: RestingSim(1, 3, rule.Rule{Limit: limit, Window: 3600, Algorithm: alg})}
	c.pause(3_600_000 - c.Now%3_600_000)
	return c
}

// Each node takes an advance of 3,000, and gives it back after its peers have heard of it. The true cost is 70.
func TestLedger_RemainingAfterRefunds(t *testing.T) {
	t.Parallel()
	for _, alg := range windowAlgorithms {
		c := hourSim(alg, 10_000)
		for _, n := range c.Nodes {
			c.send(n, 3000)
		}
		c.pause(settleMillis)
		for _, n := range c.Nodes {
			c.Refund(n)
			c.await(n, 70)
		}
		c.pause(settleMillis)
		for _, n := range c.Nodes {
			if v := n.Led.Peek(c.Instant(n), c.One(0).Charges[0]); v.Remaining != 9790 || c.Failure != "" {
				t.Errorf("algorithm %d: %s has %d remaining, want 9790 %s", alg, n.ID, v.Remaining, c.Failure)
			}
		}
	}
}

// What passes after a limit was lowered does not depend on the node that served the client before.
func TestLedger_LoweredLimit(t *testing.T) {
	t.Parallel()
	for _, alg := range windowAlgorithms {
		for _, tc := range []struct{ from, spent, to, want int64 }{{3000, 200, 150, 0}, {300, 60, 30, 0}, {3000, 145, 150, 5}} {
			c := hourSim(alg, tc.from)
			c.send(c.Nodes[0], tc.spent)
			c.Buckets[0].Rule.Limit, c.lowered = tc.to, true
			for i := range 12 {
				c.pause(settleMillis)
				c.send(c.Nodes[i%3], 1)
			}
			if got := int64(c.Admitted - 1); got != tc.want || c.Failure != "" {
				t.Errorf("algorithm %d, %+v: %d more admitted %s", alg, tc, got, c.Failure)
			}
			c.pause(settleMillis)
			var all []rule.Explanation
			for _, n := range c.Nodes {
				e, _ := n.Led.Explain(c.Instant(n), c.Buckets[0].ID, c.Buckets[0].Rule)
				all = append(all, e)
			}
			if sum := ledger.Sum(all, 1); sum.Remaining != 0 || sum.NextMillis/wrongMillis != (c.Now-c.Now%3_600_000+3_600_000)/wrongMillis {
				t.Errorf("algorithm %d, %+v: explained as %+v at %d, want nothing until the hour ends", alg, tc, sum, c.Now)
			}
		}
	}
}

// A node has cached its spare units under the lowered limit. Then it hears what a peer has spent under the higher one.
func TestLedger_LoweredLimitEndsHeadroom(t *testing.T) {
	t.Parallel()
	for _, alg := range windowAlgorithms {
		c := hourSim(alg, 3000)
		c.await(c.Nodes[0], 200)
		c.Buckets[0].Rule.Limit = 150
		c.await(c.Nodes[1], 1)
		c.SendUpdates(c.Nodes[0])
		c.Now++ // Advance would raise the high-water mark, which ends the cache too.
		c.deliver()
		if v := c.await(c.Nodes[1], 1).Verdicts[0]; v.Outcome != rule.Refused {
			t.Errorf("algorithm %d: got %+v, want a refusal", alg, v)
		}
	}
}

// A node that has not heard of the usage gets no loan from a node that has.
func TestLedger_LoweredLimitEndsLoans(t *testing.T) {
	t.Parallel()
	for _, alg := range windowAlgorithms {
		c := hourSim(alg, 3000)
		c.Cut[[2]int{0, 2}] = true
		c.await(c.Nodes[0], 200)
		c.pause(settleMillis)
		c.Buckets[0].Rule.Limit = 150
		if v := c.await(c.Nodes[2], 60).Verdicts[0]; v.Outcome != rule.Refused {
			t.Errorf("algorithm %d: got %+v, want a refusal", alg, v)
		}
	}
}

// The update about a refund is lost. The report from before it does not refuse the client under a lowered limit.
func TestLedger_LoweredLimitAfterALostRefund(t *testing.T) {
	t.Parallel()
	for _, alg := range windowAlgorithms {
		c := hourSim(alg, 3000)
		c.send(c.Nodes[0], 200)
		c.pause(settleMillis)
		c.Refund(c.Nodes[0])
		c.Cut[[2]int{0, 1}] = true
		c.pause(settleMillis)
		clear(c.Cut)
		c.Buckets[0].Rule.Limit = 150
		if c.send(c.Nodes[1], 1); c.Admitted != 2 || c.Failure != "" {
			t.Errorf("algorithm %d: %d of 2 admitted %s", alg, c.Admitted, c.Failure)
		}
	}
}

// distantSchedule sends bursts within the limit to nodes that are 160 to 280 ms apart, there and back.
func distantSchedule(seed uint64) *Sim {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 12))}
	rl := rule.Rule{
		Limit: int64(g.pick(5, 20, 100, 300)), Window: int64(g.pick(10, 60, 3600, 86_400)), Algorithm: windowAlgorithms[seed%2],
	}
	s := RestingSim(seed, g.pick(3, 3, 9), rl)
	s.lag, s.delay = int64(g.pick(80, 100, 135)), 5
	pick := LoadPatterns[[]string{"one node", "two nodes", "random"}[g.rng.IntN(3)]]
	for range 2 {
		s.RunUntil(s.Now + 2*rl.Window*1000)
		var sent []*simRequest
		for burst, i := int64(g.pick(1, 20, 300)), int64(0); i < rl.Limit; i++ {
			r := s.One(0)
			if sent = append(sent, r); i%burst == 0 {
				s.RunUntil(s.Now + int64(g.pick(5, 20, 50)))
				s.Heartbeats()
			}
			s.Attempt(s.Nodes[pick(s, int(i))], r)
		}
		s.RunUntil(s.Now + 1000)
		for _, r := range sent {
			if v := r.Verdicts[0]; v.Outcome != rule.Admitted && (v.Reason == rule.ReasonUsedUp || v.RetryAfter > 1) {
				s.fail("ideal: a request within %+v gets %+v on %d nodes", rl, v, len(s.Nodes))
			}
		}
	}
	return s
}

// On a slow network, a loan can come too late. The client is then told to retry at once, and never that its limit is used up.
func TestLedger_DistantLikeIdeal(t *testing.T) {
	t.Parallel()
	admitted, refused := 0, 0
	for seed := range uint64(*SimSchedules / (50 + 200*Btoi(RaceEnabled))) {
		s := distantSchedule(seed + *SimFirst)
		if admitted, refused = admitted+s.Admitted, refused+s.Refused+s.Undecided; s.Failure != "" {
			t.Errorf("%s; client %d", s.Failure, seed+*SimFirst)
		}
	}
	if refused*50 > admitted {
		t.Errorf("%d admitted and %d refused, want at most 2 %% refused", admitted, refused)
	}
}
