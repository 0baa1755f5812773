package sim

import (
	"math/rand/v2"

	"sluice/limiter/internal/rule"
)

// Drain spends everything that each running node holds of bucket b. It halves the cost whenever a request is refused. The
// requests do not wait for loans.
func (s *Sim) Drain(b int) {
	for _, n := range s.Nodes {
		if !n.Up || n.paused {
			continue
		}
		for cost := rule.MaxAtOnce(&s.Buckets[b].Rule); cost > 0; cost /= 2 {
			r := s.NewRequest([]int{b}, func(int64) int64 { return cost }, false)
			r.W = nil
			// The loop is bounded, because after the limit was lowered, an old loan can cover billions of requests.
			for left := 1000; left > 0 && n.Up && s.Failure == "" && s.Attempt(n, r) == rule.Admitted; left-- {
				r = s.NewRequest([]int{b}, func(int64) int64 { return cost }, false)
				r.W = nil
			}
		}
	}
}

// SceneSchedule generates a schedule from a seed. It consists of scripted faults during loans of tokens (see planner.bout).
func SceneSchedule(seed uint64) *schedule {
	return (&planner{rng: rand.New(rand.NewPCG(seed, 6)), p: schedule{Seed: seed}}).scenes()
}

// scenes returns a schedule that consists only of the scripted faults of planner.bout. Its token bucket refills quickly.
func (g *planner) scenes() *schedule {
	o, r := &g.p.Opt, &g.rates
	o.Nodes = 2 + g.rng.IntN(4)
	g.total = o.Nodes
	o.Delay, o.Slots = int64(g.pick(1, 5)), 8
	r.crash, r.pauses, r.rosters, r.refunds, r.skew = 1, 1, 1, 1, int64(g.pick(0, 900))
	o.Skew = r.skew
	limit := int64(g.pick(30, 100, 1000))
	rl := rule.Rule{Limit: limit, Window: int64(g.pick(1, 1, 2)), Algorithm: rule.TokenBucket, Burst: g.burst(limit)}
	o.Buckets = []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{0}), rl}}
	for range 4 + g.rng.IntN(6) {
		g.add(Step{Op: opHorizon, a: 20_000})
		g.bout(0)
	}
	return &g.p
}

// bout adds a scripted sequence of steps for the token bucket b. Typically, a node borrows more tokens than its own capacity, and
// then a fault hits that node or its lenders. Finally, every node is asked for all tokens that it holds.
func (g *planner) bout(b int) {
	x, y := g.rng.IntN(g.total), g.rng.IntN(g.total)
	rl := g.p.Opt.Buckets[b].Rule
	if full := 1 + rule.MulFloor(rl.Burst, rl.Window*1000, rl.Limit); full < 20_000 {
		g.add(Step{Op: opAdvance, a: full + 1300}) // Wait until all earlier leases have ended and the bucket is full.
	}
	advance := func(from, to int64) { g.add(Step{Op: opAdvance, a: from + g.rng.Int64N(to-from+1)}) }
	hoard := func(node int, percent ...int) {
		g.add(Step{Op: opHoard, Node: node, other: b, a: int64(g.pick(percent...))})
	}
	// asleep pauses the given nodes while their loans are in flight. The pause has a random length in the range [from, to], in
	// milliseconds.
	asleep := func(from, to int64, nodes ...int) {
		for _, node := range nodes {
			g.add(Step{Op: OpPause, Node: node})
		}
		for range 3 {
			advance(1, 2) // Meanwhile, the other nodes' packets arrive.
		}
		advance(from, to)
		for _, node := range nodes {
			g.add(Step{Op: OpResume, Node: node})
		}
	}
	switch k := g.rng.IntN(7); {
	case k == 0 && g.rates.pauses > 0:
		// Node x lends to w. Then x borrows, and keeps the loan while it waits for a peer that never receives x's request for a
		// loan. Meanwhile, y asks x for tokens.
		w := g.rng.IntN(g.total)
		hoard(w, 30, 40, 50)
		g.add(Step{Op: OpPause, Node: w})
		advance(1, 2)
		g.add(Step{Op: opCut, Node: x, other: g.rng.IntN(g.total)})
		hoard(x, 60, 80, 100)
		advance(2, 3)
		g.add(Step{Op: opHeal})
		hoard(y, 30, 40, 50)
		asleep(100, 800, y)
		g.add(Step{Op: OpResume, Node: w})
	case k == 1 && g.rates.crash > 0:
		hoard(x, 60, 80, 95)
		g.add(Step{Op: OpPause, Node: x})
		advance(1, 3)
		g.add(Step{Op: opCrash, Node: y})
		g.add(Step{Op: opStart, Node: y})
		g.add(Step{Op: opGossip, Node: y})
		advance(100, 950)
		g.add(Step{Op: OpResume, Node: x})
	case k == 4 && g.rates.refunds > 0:
		hoard(x, 5, 10, 20)
		g.add(Step{Op: opAdvance, a: min(1+rule.MulFloor(rl.Burst, rl.Window*1000, rl.Limit), 20_000)})
		hoard(x, 5, 10, 20)
		g.add(Step{Op: opRefund, Node: x})
	case k == 2 && g.rates.pauses > 0:
		hoard(x, 60, 80, 95)
		advance(0, 2)
		asleep(900, 5000, x)
	case k == 3 && g.rates.crash > 0:
		g.add(Step{Op: opDrain, other: b})
		g.add(Step{Op: opCrash, Node: x})
		g.add(Step{Op: opStart, Node: x})
		advance(0, 1500)
	case g.rates.rosters > 0:
		switch g.rng.IntN(3) {
		case 0:
			g.add(Step{Op: OpReplace, Node: x})
			g.total++
		case 1:
			g.add(Step{Op: OpRemove, Node: x})
		default:
			g.add(Step{Op: OpJoin, Node: x})
		}
		g.add(Step{Op: opHorizon, a: 4000})
		g.add(Step{Op: opGovern, a: -900})
		for range 3 {
			advance(100, 700)
			g.add(Step{Op: opGossip, Node: x})
			g.add(Step{Op: opHorizon, a: 4000})
		}
		if g.rng.IntN(2) == 0 {
			hoard(y, 60, 80, 95)
		}
	}
	g.add(Step{Op: opDrain, other: b})
}

// burst returns a random burst for a token bucket with the given limit.
func (g *planner) burst(limit int64) int64 {
	switch g.rng.IntN(4) {
	case 0:
		return min(2*limit, rule.MaxLimit)
	case 1:
		return 1 + limit/2
	case 2:
		return 1 + g.rng.Int64N(limit)
	}
	return limit
}
