package sim

import (
	"bytes"
	"math/rand/v2"
	"slices"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/window"
)

// Pledge commits n's pending pledges to the log, if n is running and reaches the log. After a restart, it first tells the ledger
// what n had pledged before.
func (s *Sim) Pledge(n *SimNode) {
	if !s.opt.Pledges || !n.Up || n.paused || n.Late {
		return
	}
	if n.Led.Windows.Book.Resumed.Load() == 0 {
		n.Led.Windows.Book.ResumePledges(s.Instant(n), n.pledges, s.Horizon)
	}
	if n.left && !s.opt.unfenced {
		return
	}
	list := n.Led.Windows.Book.NextPledges(64)
	for _, p := range list {
		if i := slices.IndexFunc(n.pledges, func(q rule.Pledge) bool { return q.Bucket == p.Bucket && q.Number == p.Number }); i >= 0 {
			n.pledges[i].Units = max(n.pledges[i].Units, p.Units)
		} else {
			n.pledges = append(n.pledges, p)
		}
	}
	n.Led.Windows.Book.Pledged(s.Instant(n), list)
}

// WriteOff makes heir inherit the part of n's shares that n has not pledged. n must have been removed from the roster, but may
// still be running.
func (s *Sim) WriteOff(n, heir *SimNode) {
	if n == heir || n.left || heir.left || heir.Leaving || !heir.Up || slices.Contains(s.Members, n.Index) {
		return
	}
	data, _ := window.PledgeList(n.ID, n.pledges, s.Horizon)
	handoff, sum, err := roster.ReadHandoff(bytes.NewReader(data), 1<<20)
	if err != nil {
		s.fail("list: %v", err)
		return
	}
	if heir.Led.AddHandoff(sum, handoff); heir.handoffs == nil {
		heir.handoffs = map[[32]byte][]byte{}
	}
	heir.handoffs[sum] = data
	n.offers = []simOffer{{heir.Index, roster.HandoffSummary{List: sum, MarkMillis: s.Horizon, Applied: uint64(len(s.Log))}}}
	CommitLeave(s, n, 0)
}

// CalendarSchedule generates a schedule for calendar windows from a seed.
func CalendarSchedule(seed uint64) *schedule {
	return (&planner{rng: rand.New(rand.NewPCG(seed, 8)), p: schedule{Seed: seed}}).calendars()
}

// calendars returns a schedule for calendar windows with pledges. It has the usual faults, and also removes nodes without a
// handoff.
func (g *planner) calendars() *schedule {
	o := &g.p.Opt
	*o = SimOptions{
		Nodes: 1 + g.rng.IntN(4), Delay: 2, loss: g.pick(0, 10), Slots: g.pick(2, 64), Full: g.pick(0, table.UnpackedPerShard), Pledges: true,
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
			g.add(Step{Op: opWriteOff, Node: x, other: g.rng.IntN(g.total)})
		case 3, 4, 5:
			g.add(Step{Op: opDrain, other: g.anyBucket()})
		default:
			g.add(Step{Op: opHoard, Node: x, other: g.anyBucket(), a: int64(g.pick(1, 5, 20))})
		}
		g.add(Step{Op: opAdvance, a: int64(g.pick(1, 1, 3, 2000))})
	}
	return &g.p
}

// HeirSchedule returns a schedule that passes the shares of a monthly limit from heir to heir. Each node spends, and then either
// leaves or is removed without a handoff.
func HeirSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 10)), p: schedule{Seed: seed}}
	nodes := 3 + g.rng.IntN(3)
	g.total = nodes
	g.rates = rates{crash: g.pick(0, 50), reboot: 70, late: g.pick(0, 30), replays: 20, refunds: g.pick(0, 200), horizons: 100}
	rl := rule.Rule{Limit: int64(g.pick(10, 60, 200)), Window: int64(calendar.Month), Algorithm: rule.FixedWindow}
	g.p.Opt = SimOptions{Nodes: nodes, Delay: 2, loss: g.pick(0, 10), Slots: 64, Full: g.pick(0, table.UnpackedPerShard), Pledges: true,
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
		if g.rng.IntN(2) == 0 {
			g.add(Step{Op: OpRemove, Node: node})
			g.add(Step{Op: opWriteOff, Node: node, other: heir})
		} else {
			g.add(Step{Op: opDepart, Node: node})
			g.add(Step{Op: opHandOff, Node: node, other: heir})
			g.add(Step{Op: opLeave, Node: node})
		}
		if g.rng.IntN(3) == 0 {
			g.add(Step{Op: opEdge})
		}
	}
	spend(nodes-1, 12)
	g.add(Step{Op: opDrain})
	return &g.p
}
