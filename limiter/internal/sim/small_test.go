package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// smallSchedule is one of the other schedules under rosters that keep small limits whole. Most of its limits and bursts are small.
// Half of the clusters begin with the previous division, and switch at a random step.
func smallSchedule(seed uint64) *schedule {
	rng := rand.New(rand.NewPCG(seed, 21))
	plans := []func(uint64) *schedule{
		RandomSchedule, RandomSchedule, restoreSchedule, lossSchedule, SlowSchedule, spillSchedule, HeirSchedule, changingBursts,
	}
	p := plans[rng.IntN(len(plans))](seed)
	o := &p.Opt
	small := func(units int64) int64 {
		if units == 0 || rng.IntN(4) == 0 {
			return units
		}
		return 1 + rng.Int64N(4+4*rng.Int64N(2))
	}
	tokens := false
	for i := range o.Buckets {
		rl := &o.Buckets[i].Rule
		if rl.Algorithm == rule.TokenBucket {
			tokens = true
			rl.Burst = small(rl.Burst)
		} else {
			rl.Limit = small(rl.Limit)
		}
	}
	skewed := o.Skew > 900
	for i := range p.Steps {
		switch st := &p.Steps[i]; st.Op {
		case opLimit:
			st.b = small(st.b)
			if o.Buckets[st.other].Rule.Algorithm != rule.TokenBucket {
				st.a = small(st.a)
			}
		case opClock:
			skewed = skewed || max(st.a, -st.a) > 900
		}
	}
	// Token buckets support a new roster only while the clocks differ little.
	fixedRoster := o.Calm || tokens && skewed
	if fixedRoster || rng.IntN(2) == 0 {
		o.Whole = true
		return p
	}
	raiseLevel := Step{Op: opReorder, a: 1}
	p.Steps = slices.Insert(p.Steps, rng.IntN(len(p.Steps)), raiseLevel)
	after := o.afterStep
	o.afterStep = func(s *Sim, st Step) {
		if st == raiseLevel {
			s.opt.Whole = true
			s.CommitRoster()
		}
		if after != nil {
			after(s, st)
		}
	}
	return p
}

// changingBursts drains a token bucket whose burst changes between small and large ones. The bucket's first node goes on with the
// previous burst, so the nodes disagree about whether it holds the whole.
func changingBursts(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 22)), p: schedule{Seed: seed}, total: 3}
	rl := rule.Rule{Limit: int64(g.pick(1, 2)), Window: int64(g.pick(1, 60)), Algorithm: rule.TokenBucket, Burst: 3}
	id := rule.NewBucketID(&[16]byte{1}, "policy", rl, fmt.Append(nil, seed))
	g.p.Opt = SimOptions{Nodes: g.total, Delay: 1, Slots: 8, Full: g.pick(0, table.UnpackedPerShard), Buckets: []SimBucket{{id, rl}}}
	g.p.Opt.afterStep = func(s *Sim, st Step) {
		if st.Op != opHorizon {
			return
		}
		s.Advance(2)
		for _, n := range s.Nodes {
			roster := &n.Led.View.Load().Rosters[0]
			first := roster.First(rule.LowHash(&id)) == roster.Self
			for admitted := n.Up; admitted; {
				r := s.NewRequest([]int{0}, func(int64) int64 { return 1 }, first)
				r.W = nil
				admitted = s.Attempt(n, r) == rule.Admitted
			}
		}
	}
	crashes, loans := g.pick(0, 50), g.pick(0, 0, 300)
	for round := range 60 {
		if round%30 == 0 {
			g.add(Step{Op: opLimit, a: rl.Limit, b: int64(g.pick(9, 12))})
		} else if round%30 == 20 {
			g.add(Step{Op: opLimit, a: rl.Limit, b: int64(g.pick(1, 3))})
		}
		g.add(Step{Op: opAdvance, a: (2000 + g.rng.Int64N(4000)) * rl.Window / rl.Limit})
		for _, background := range []op{opGossip, opSweep} {
			for node := range g.total {
				g.add(Step{Op: background, Node: node})
			}
		}
		if g.chance(crashes) {
			g.crash(g.rng.IntN(g.total))
		}
		if g.chance(loans) {
			g.add(Step{Op: opHoard, Node: g.rng.IntN(g.total), a: 100})
		}
		g.add(Step{Op: opHorizon, a: 7000 * rl.Window})
	}
	return &g.p
}

func TestLedger_NeverOverWithSmallLimits(t *testing.T) {
	t.Parallel()
	wholeFromStart := func(o *SimOptions) { o.Whole = true }
	p, failure, _ := RunSchedules(*SimSchedules/10, changingBursts, wholeFromStart)
	if p == nil {
		p, failure, _ = RunSchedules(*SimSchedules/5, smallSchedule, nil)
	}
	if p != nil {
		p, failure = Shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
	}
}

// While a node is missing, and while it refills after its return, only the clients whose limit lies on that node are refused.
func TestSmallLimits_MissingNodeCostsAThird(t *testing.T) {
	t.Parallel()
	const clients = 30
	for _, rl := range []rule.Rule{
		{Limit: 3, Window: 30, Algorithm: rule.SlidingWindow}, {Limit: 1, Window: 30, Algorithm: rule.TokenBucket, Burst: 1},
	} {
		opt := SimOptions{Nodes: 3, Slots: 64, Delay: 1, Whole: true}
		for i := range 3 * clients {
			opt.Buckets = append(opt.Buckets, SimBucket{rule.NewBucketID(&[16]byte{1}, "policy", rl, fmt.Append(nil, i)), rl})
		}
		s, next := New(1, opt), 0
		first := s.Nodes[0].Led.View.Load().Rosters[0]
		missing := slices.Index(first.IDs, s.Nodes[2].ID)
		check := func(when string) {
			var requests []*simRequest
			for b := next; b < next+clients; b++ {
				requests = append(requests, s.NewRequest([]int{b}, func(most int64) int64 { return most }, false))
				s.Attempt(s.Nodes[b%2], requests[b-next])
			}
			next += clients
			s.RunUntil(s.Now + 600)
			for _, r := range requests {
				affected := first.First(rule.LowHash(&r.Charges[0].Bucket)) == missing
				if v := r.Verdicts[0]; !affected && v.Outcome != rule.Admitted {
					t.Errorf("%+v, %s: client %d is not on the missing node, but gets %+v", rl, when, r.on[0], v)
				}
			}
		}
		live(s, 2000)
		s.Kill(s.Nodes[2])
		check("after a kill")
		s.Do(Step{Op: OpRemove, Node: 2})
		live(s, 10_000)
		check("under the next roster")
		s.Start(s.Nodes[2], StartKeep)
		s.Do(Step{Op: OpJoin, Node: 2})
		live(s, 10_000)
		check("after the node's return")
		if s.Failure != "" {
			t.Error(s.Failure)
		}
	}
}

// newWholeClient returns a client of three nodes that keep small bursts whole.
func newWholeClient(rl rule.Rule) *tokenClient {
	rl.Algorithm = rule.TokenBucket
	s := New(1, SimOptions{
		Nodes: 3, Slots: 64, Delay: 1, Full: table.UnpackedPerShard, Whole: true,
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{}, "p", rl, nil), rl}},
	})
	s.HorizonAt(s.Now + 1000*rl.Window*1000)
	s.Advance(100)
	c := &tokenClient{Sim: s, rl: rl}
	c.skip = c.millisFor(rl.Burst*rule.Unit) / 5 / 50 * 50
	return c
}

// A burst that lies on one node refills at the whole rate, whichever node the client asks.
func TestSmallLimits_WholeBurstRefillsAtTheWholeRate(t *testing.T) {
	t.Parallel()
	for _, rl := range []rule.Rule{
		{Limit: 10, Window: 1, Burst: 1}, {Limit: 1, Window: 300, Burst: 1}, {Limit: 10, Window: 1, Burst: 3},
	} {
		for node := range 3 {
			c := newWholeClient(rl)
			for _, cost := range []int64{rl.Burst, rl.Burst, rl.Burst, 1, 1, 1, rl.Burst} {
				// The ideal bucket can pay the cost after this pause. Messages take 10 ms more, and the drift of clocks 1 %.
				pause := c.millisFor(cost*rule.Unit-c.ideal())*101/100 + 10
				c.pause(pause / 2)
				for _, n := range c.Nodes { // The nodes must not forget the spilled refill if they pack or drop the bucket.
					n.Led.UnpackedPerShard = 0
					n.Led.Peek(c.Instant(n), c.One(0).Charges[0])
					c.sweep(n)
					n.Led.UnpackedPerShard = table.UnpackedPerShard
				}
				c.pause(pause - pause/2)
				if v := c.take(node, cost); v.Outcome != rule.Admitted {
					t.Errorf("%+v at node %d: a cost of %d gets %+v, but the ideal bucket holds %d milliunits", rl, node, cost, v, c.ideal())
					break
				}
			}
			for range 3 {
				c.pause(60)
				v := c.take(node, rl.Burst)
				if most := rule.FillMillis(&c.rl)*101/100_000 + 1; v.Outcome != rule.Refused || v.RetryAfter > most {
					t.Errorf("%+v at node %d: an empty bucket answers %+v, want a wait of at most %d s", rl, node, v, most)
				}
				c.checkRetry(node, rl.Burst, v)
			}
			if c.Failure != "" {
				t.Errorf("%+v at node %d: %s", rl, node, c.Failure)
			}
		}
	}
}
