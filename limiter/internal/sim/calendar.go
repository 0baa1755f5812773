package sim

import (
	"math/rand/v2"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// calendars returns a schedule for calendar windows. It has the usual faults.
func (g *planner) calendars() *schedule {
	o := &g.p.Opt
	*o = SimOptions{
		Nodes: 1 + g.rng.IntN(4), Delay: 2, loss: g.pick(0, 10), Slots: g.pick(2, 64), Full: g.pick(0, table.UnpackedPerShard),
	}
	o.Skew, o.perShard, g.total = int64(g.pick(0, 900, 70_000)), g.pick(0, 0, 1), o.Nodes
	g.rates = rates{
		crash: g.pick(20, 150), reboot: 70, rosters: 20, limits: g.pick(0, 20), resets: g.pick(0, 10), clocks: 20, skew: o.Skew, late: 30,
		cuts: 10, replays: 20, horizons: 80, refunds: 30, leaves: g.pick(0, 30), jumps: g.pick(0, 0, 20),
	}
	w, _ := calendar.New([]string{"day", "week", "month", "year"}[g.rng.IntN(4)], []string{"", "America/Santiago"}[g.rng.IntN(2)], 0)
	for i := range byte(2) {
		rl := rule.Rule{Limit: int64(g.pick(10, 60, 200, 100_000)), Window: int64(w), Algorithm: rule.FixedWindow}
		o.Buckets = append(o.Buckets, SimBucket{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{i}), rl})
		o.Buckets[i].ID[15] = 7
	}
	for range 60 {
		g.faults()
		x := g.rng.IntN(g.total)
		switch g.rng.IntN(30) {
		case 0:
			g.add(Step{Op: opEdge, a: int64(g.pick(10, 3000, 3_600_000))})
		case 1, 2:
			g.add(Step{Op: OpRemove, Node: x})
		case 3, 4, 5:
			g.add(Step{Op: opDrain, other: g.anyBucket()})
		default:
			g.add(Step{Op: opHoard, Node: x, other: g.anyBucket(), a: int64(g.pick(1, 5, 20))})
		}
		g.add(Step{Op: opAdvance, a: int64(g.pick(1, 1, 3, 2000))})
	}
	return &g.p
}

// HeirSchedule returns a schedule that passes the shares of a monthly limit from heir to heir. Each node spends, and then leaves.
func HeirSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 10)), p: schedule{Seed: seed}}
	nodes := 3 + g.rng.IntN(3)
	g.total = nodes
	g.rates = rates{crash: g.pick(0, 50), reboot: 70, late: g.pick(0, 30), replays: 20, refunds: g.pick(0, 200), horizons: 100}
	rl := rule.Rule{Limit: int64(g.pick(10, 60, 200)), Window: int64(calendar.Month), Algorithm: rule.FixedWindow}
	g.p.Opt = SimOptions{Nodes: nodes, Delay: 2, loss: g.pick(0, 10), Slots: 64, Full: g.pick(0, table.UnpackedPerShard),
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, nil), rl}}}
	spend := func(node, requests int) {
		for range requests {
			g.faults()
			g.add(Step{Op: opAdvance, a: 2})
			g.add(Step{Op: opHoard, Node: node, a: int64(g.pick(5, 10, 20))})
			g.add(Step{Op: opAdvance, a: 2})
		}
	}
	for node := range nodes - 1 {
		spend(node, g.rng.IntN(7))
		switch g.rng.IntN(3) {
		case 0: // The node borrows and then refunds the request, so that its loan stays unused.
			g.add(Step{Op: opHoard, Node: node, a: int64(g.pick(40, 60))})
			for range 8 {
				g.add(Step{Op: opAdvance, a: 2})
			}
			g.add(Step{Op: opRefund, Node: node})
		case 1: // The node spends everything that it can get.
			for range 30 {
				g.add(Step{Op: opAdvance, a: 2})
				g.add(Step{Op: opHoard, Node: node, a: 3})
			}
		}
		heir := g.pick(node+1, min(node+2, nodes-1))
		g.add(Step{Op: opDepart, Node: node})
		g.add(Step{Op: opHandOff, Node: node, other: heir})
		g.add(Step{Op: opLeave, Node: node})
		if g.rng.IntN(3) == 0 {
			g.add(Step{Op: opEdge})
		}
	}
	spend(nodes-1, 12)
	g.add(Step{Op: opDrain})
	return &g.p
}
