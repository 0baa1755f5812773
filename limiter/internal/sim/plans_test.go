package sim

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
)

// setPlan gives the client another limit, and a token bucket the same burst.
func (c *tokenClient) setPlan(limit int64) { c.Do(Step{Op: opLimit, a: limit, b: limit}) }

// spendUpTo sends requests to one node until they have spent the given units, or until a single unit is refused.
func (c *tokenClient) spendUpTo(node int, units int64) (spent int64) {
	for cost := units; cost > 0; c.pause(200) {
		if c.take(node, cost).Outcome == rule.Admitted {
			spent += cost
			cost = min(cost, units-spent)
		} else {
			cost /= 2
		}
	}
	return spent
}

// A customer switches plans back and forth while nodes restart. The window is so long that no unit returns, so the model is one
// number: the units that were spent.
func TestLedger_PlanChangesKeepWhatWasSpent(t *testing.T) {
	t.Parallel()
	plans := []int64{10, 30, 100, 400, 1000}
	for seed := *SimFirst; seed < *SimFirst+uint64(*SimSchedules/5); seed++ {
		nodes := []int{1, 3}[seed%2]
		alg := []rule.Algorithm{rule.TokenBucket, rule.FixedWindow, rule.TokenBucket, rule.SlidingWindow, rule.TokenBucket}[seed%5]
		rl := rule.Rule{Limit: plans[0], Window: 30 * 86_400, Algorithm: alg}
		if alg == rule.TokenBucket {
			rl.Burst = rl.Limit
		}
		c := &tokenClient{Sim: RestingSim(seed, nodes, rl), rl: rl}
		rng := rand.New(rand.NewPCG(seed, 11))
		var spent, highest, previous int64
		var restarted bool
		for step := range 8 {
			limit, node := plans[rng.IntN(len(plans))], rng.IntN(nodes)
			c.setPlan(limit)
			if rng.IntN(3) == 0 {
				n := c.Nodes[rng.IntN(nodes)]
				restarted = true
				c.Kill(n)
				c.Start(n, StartKeep)
				c.pause(2000)
			}
			highest = max(highest, limit)
			left := max(limit-spent, 0)
			want := []int64{1, 1 + limit/10, limit}[rng.IntN(3)]
			got := c.spendUpTo(node, want)
			spent += got
			// Nodes collect each other's tokens only when they lower a burst, and only if they have not restarted since the spending.
			tooMany := got > left && (nodes == 1 || limit == highest || (previous == highest && !restarted))
			previous = limit
			if got < min(want, left) || tooMany || spent > highest || c.Failure != "" {
				t.Fatalf("seed %d, step %d, algorithm %d on %d nodes: %d of %d units pass, and %d of %d were left %s",
					seed, step, alg, nodes, got, want, left, limit, c.Failure)
			}
			if nodes > 1 && limit < highest { // the peers' reports do not show what a node still owes
				continue
			}
			left -= got
			remaining := c.Nodes[node].Led.Peek(c.Instant(c.Nodes[node]), c.One(0).Charges[0]).Remaining
			var all []rule.Explanation
			for _, n := range c.Nodes {
				e, _ := n.Led.Explain(c.Instant(n), c.Buckets[0].ID, c.Buckets[0].Rule)
				all = append(all, e)
			}
			if sum := ledger.Sum(all, 1); sum.Remaining != left || remaining != left {
				t.Fatalf("seed %d, step %d, algorithm %d on %d nodes: Remaining is %d, and explained as %+v; want %d of %d",
					seed, step, alg, nodes, remaining, sum, left, limit)
			}
		}
	}
}

func TestTokens_LoweredBurstCountsWhatOneNodeHasSpent(t *testing.T) {
	t.Parallel()
	for _, spent := range []int64{2, 6, 20} {
		for first := range 3 {
			c := newTokenClient(1, 3, rule.Rule{Limit: 60, Window: 86_400, Burst: 60}, 0)
			c.spendUpTo(0, spent)
			c.setPlan(10)
			var got int64
			for i := range 12 {
				got += c.spendUpTo((first+i)%3, 1)
			}
			c.setPlan(60)
			if raised := c.spendUpTo(first, 60); got != max(10-spent, 0) || spent+got+raised != 60 || c.Failure != "" {
				t.Errorf("%d spent, from node %d on: %d pass under 10, and then %d under 60 %s", spent, first, got, raised, c.Failure)
			}
		}
	}
}

// A client has emptied a large bucket. The small one that replaces it is full after one window, and the large one has gained only
// that refill when it returns.
func TestTokens_LoweredBurstRefillsAtTheNewRate(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		c := newTokenClient(1, nodes, rule.Rule{Limit: 1000, Window: 600, Burst: 1000}, 0)
		c.take(0, 1000)
		c.setPlan(10)
		var spent int64
		for range 3 {
			if v := c.take(0, 1); v.Outcome != rule.Refused || v.RetryAfter > 600 {
				t.Errorf("%d nodes: got %+v, want a refusal for less than a window", nodes, v)
			}
			c.pause(300_000)
			spent += c.spendUpTo(0, 10)
		}
		if spent < 14 || spent > 16 {
			t.Errorf("%d nodes: %d units pass in one and a half windows, want about 15", nodes, spent)
		}
		c.setPlan(1000)
		if got := c.spendUpTo(0, 1000); got > 5 || c.Failure != "" {
			t.Errorf("%d nodes: %d units pass under the large burst, want only the refill of the last seconds %s", nodes, got, c.Failure)
		}
	}
}

// Refill that a lowered bucket has no room for still counts when the burst rises again.
func TestTokens_LoweredBurstWastesNoRefill(t *testing.T) {
	t.Parallel()
	c := newTokenClient(1, 1, rule.Rule{Limit: 1000, Window: 60, Burst: 1000}, 0)
	c.take(0, 1000)
	c.setPlan(10)
	c.take(0, 1)
	for range 5 {
		c.pause(120_000)
		c.take(0, 1)
	}
	c.setPlan(1000)
	// Ten windows have refilled 100 tokens, and 5 are spent. Each request may round away a token.
	if got := c.take(0, 1).Remaining + 1; got < 90 || got > 95 || c.Failure != "" {
		t.Errorf("the bucket holds %d tokens, want 90 to 95 %s", got, c.Failure)
	}
}

// switchSchedule switches a token bucket between two rules, and takes all tokens under each. Meanwhile packets are lost, repeated
// and delayed, nodes restart or lose their files, and the roster changes.
func switchSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 12)), p: schedule{Seed: seed}}
	o, r := &g.p.Opt, &g.rates
	o.Nodes = 1 + g.rng.IntN(4)
	g.total = o.Nodes
	o.loss, o.repeat, o.Delay, o.Slots, o.Full = g.pick(0, 0, 10), g.pick(0, 30), int64(g.pick(1, 1, 300)), 8, g.pick(0, 64)
	r.crash, r.reboot, r.rosters, r.leaves = g.pick(0, 100), g.pick(0, 50), g.pick(0, 0, 60), g.pick(0, 0, 40)
	r.pauses, r.replays, r.refunds, r.resets = g.pick(0, 30), g.pick(0, 100), g.pick(0, 60), g.pick(0, 0, 40)
	rl := rule.Rule{Limit: 100, Window: int64(g.pick(10, 60, 600)), Algorithm: rule.TokenBucket, Burst: 100}
	o.Buckets = []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{0}), rl}}
	plans := []Step{{Op: opLimit, a: int64(g.pick(10, 100)), b: int64(g.pick(2, 10, 50))}, {Op: opLimit, a: rl.Limit, b: rl.Burst}}
	for range 16 {
		g.faults()
		g.add(Step{Op: opHorizon, a: 100_000})
		g.add(plans[g.rng.IntN(2)])
		if g.rng.IntN(2) == 0 {
			g.add(Step{Op: opHoard, Node: g.rng.IntN(g.total), a: int64(g.pick(5, 30, 90))})
		} else {
			g.add(Step{Op: opDrain})
		}
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(int64(g.pick(5, 1500, 8000)))})
		for node := range g.total {
			g.add(Step{Op: opGossip, Node: node})
		}
		g.add(Step{Op: opSweep, Node: g.rng.IntN(g.total)})
	}
	g.add(plans[1])
	g.add(Step{Op: opDrain})
	return &g.p
}

func TestLedger_NeverOverWhilePlansChange(t *testing.T) {
	t.Parallel()
	if p, failure, _ := RunSchedules(*SimSchedules/(10+40*Btoi(RaceEnabled)), switchSchedule, nil); p != nil {
		p, failure = Shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
	}
}
