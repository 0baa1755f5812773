package limiter

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"sluice/limiter/calendar"
)

// pledge does what a node does for its pledges while it reaches the log.
func (s *sim) pledge(n *simNode) {
	if !s.opt.pledges || !n.up || n.paused || n.late {
		return
	}
	if n.led.windows.book.resumed.Load() == 0 {
		n.led.windows.resumePledges(s.instant(n), n.pledges, s.horizon)
	}
	if n.left && !s.opt.unfenced {
		return
	}
	list := n.led.windows.nextPledges(64)
	for _, p := range list {
		if i := slices.IndexFunc(n.pledges, func(q Pledge) bool { return q.Bucket == p.Bucket && q.Number == p.Number }); i >= 0 {
			n.pledges[i].Units = max(n.pledges[i].Units, p.Units)
		} else {
			n.pledges = append(n.pledges, p)
		}
	}
	n.led.windows.pledged(s.instant(n), list)
}

// writeOff gives the heir what n, which is out of the roster and may still run, has not pledged.
func (s *sim) writeOff(n, heir *simNode) {
	if n == heir || n.left || heir.left || heir.leaving || !heir.up || slices.Contains(s.members, n.index) {
		return
	}
	data, _ := pledgeList(n.id, n.pledges, s.horizon)
	q, name, err := readBequest(bytes.NewReader(data), 1<<20)
	if err != nil {
		s.fail("list: %v", err)
		return
	}
	if heir.led.addList(name, q); heir.lists == nil {
		heir.lists = map[[32]byte][]byte{}
	}
	heir.lists[name] = data
	n.offers = []simOffer{{heir.index, Bequest{List: name, MarkMillis: s.horizon, Applied: uint64(len(s.log))}}}
	s.commitLeave(n, 0)
}

func calendarSchedule(seed uint64) *schedule {
	return (&planner{rng: rand.New(rand.NewPCG(seed, 8)), p: schedule{seed: seed}}).calendars()
}

// calendars runs calendar windows under the usual faults, and loses nodes.
func (g *planner) calendars() *schedule {
	o := &g.p.opt
	*o = simOptions{nodes: 1 + g.rng.IntN(4), delay: 2, loss: g.pick(0, 10), slots: g.pick(2, 64), full: g.pick(0, fullPerShard), pledges: true}
	o.skew, o.perShard, g.total = int64(g.pick(0, 900, 70_000)), g.pick(0, 0, 1), o.nodes
	g.rates = rates{
		crash: g.pick(20, 150), reboot: 70, rosters: 20, limits: g.pick(0, 20), resets: g.pick(0, 10), clocks: 20, skew: o.skew, late: 30,
		cuts: 10, replays: 20, horizons: 80, refunds: 30, leaves: g.pick(0, 30), jumps: g.pick(0, 0, 20),
	}
	w, _ := calendar.New([]string{"day", "week", "month", "year"}[g.rng.IntN(4)], []string{"", "America/Santiago"}[g.rng.IntN(2)], 0)
	for i := range byte(2) {
		rule := Rule{Limit: int64(g.pick(10, 60, 200, 100_000)), Window: int64(w), Algorithm: FixedWindow}
		o.buckets = append(o.buckets, simBucket{bucketID(&[16]byte{1}, "policy", rule, []byte{i}), rule})
		o.buckets[i].id[15] = 7
	}
	for range 60 {
		g.faults()
		x := g.rng.IntN(g.total)
		switch g.rng.IntN(30) {
		case 0:
			g.add(step{op: opEdge, a: int64(g.pick(10, 3000, 3_600_000))})
		case 1, 2:
			g.add(step{op: opRemove, node: x})
			g.add(step{op: opWriteOff, node: x, other: g.rng.IntN(g.total)})
		case 3, 4, 5:
			g.add(step{op: opDrain, other: g.anyBucket()})
		default:
			g.add(step{op: opHoard, node: x, other: g.anyBucket(), a: int64(g.pick(1, 5, 20))})
		}
		g.add(step{op: opAdvance, a: int64(g.pick(1, 1, 3, 2000))})
	}
	return &g.p
}

// heirSchedule passes a month's shares from heir to heir. Each one spends, and then leaves or is lost.
func heirSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 10)), p: schedule{seed: seed}}
	nodes := 3 + g.rng.IntN(3)
	g.total = nodes
	g.rates = rates{crash: g.pick(0, 50), reboot: 70, late: g.pick(0, 30), replays: 20, refunds: g.pick(0, 200), horizons: 100}
	rule := Rule{Limit: int64(g.pick(10, 60, 200)), Window: int64(calendar.Month), Algorithm: FixedWindow}
	g.p.opt = simOptions{nodes: nodes, delay: 2, loss: g.pick(0, 10), slots: 64, full: g.pick(0, fullPerShard), pledges: true,
		buckets: []simBucket{{bucketID(&[16]byte{1}, "policy", rule, nil), rule}}}
	spend := func(node, requests int) {
		for range requests {
			g.faults()
			g.add(step{op: opAdvance, a: 2})
			g.add(step{op: opHoard, node: node, a: int64(g.pick(5, 10, 20))})
			g.add(step{op: opAdvance, a: 2})
		}
	}
	for node := range nodes - 1 {
		spend(node, g.rng.IntN(7))
		switch g.rng.IntN(3) {
		case 0: // a loan stays unused
			g.add(step{op: opHoard, node: node, a: int64(g.pick(40, 60))})
			for range 8 {
				g.add(step{op: opAdvance, a: 2})
			}
			g.add(step{op: opRefund, node: node})
		case 1: // nothing stays unused
			for range 30 {
				g.add(step{op: opAdvance, a: 2})
				g.add(step{op: opHoard, node: node, a: 3})
			}
		}
		heir := g.pick(node+1, min(node+2, nodes-1))
		if g.rng.IntN(2) == 0 {
			g.add(step{op: opRemove, node: node})
			g.add(step{op: opWriteOff, node: node, other: heir})
		} else {
			g.add(step{op: opDepart, node: node})
			g.add(step{op: opBequeath, node: node, other: heir})
			g.add(step{op: opLeave, node: node})
		}
		if g.rng.IntN(3) == 0 {
			g.add(step{op: opEdge})
		}
	}
	spend(nodes-1, 12)
	g.add(step{op: opDrain})
	return &g.p
}

func TestPledges_AMonthOutlivesTheMachines(t *testing.T) {
	t.Parallel()
	const limit = 30_000
	for name, c := range map[string]struct {
		event func(s *sim)
		least int
	}{
		"nothing": {func(*sim) {}, limit},
		"all lose power": {func(s *sim) {
			for _, n := range s.nodes {
				s.kill(n)
				s.start(n, startReboot)
			}
		}, limit * 99 / 100},
		"one is lost": {func(s *sim) {
			s.kill(s.nodes[2])
			s.do(step{op: opRemove, node: 2})
			s.writeOff(s.nodes[2], s.nodes[1])
		}, limit - limit/300},
	} {
		rule := Rule{Limit: limit, Window: int64(calendar.Month), Algorithm: FixedWindow}
		s := newSim(1, simOptions{nodes: 3, slots: 8, pledges: true, buckets: []simBucket{{bucketID(&[16]byte{1}, "policy", rule, nil), rule}}})
		spend := func(n *simNode) {
			r := s.newRequest([]int{0}, func(int64) int64 { return 10 }, false)
			s.attempt(n, r)
			for s.advance(1); len(n.waiting) > 0; {
				s.advance(1)
			}
		}
		for i := range 1800 {
			spend(s.nodes[max(i%3, 2*(i/900))]) // in the end node 2 lives on loans
			s.advance(1000)
		}
		c.event(s)
		s.advance(1000)
		for s.refused+s.undecided == 0 && s.failure == "" {
			spend(s.nodes[0])
		}
		if 10*s.admitted < c.least || s.failure != "" {
			t.Errorf("%s: %d pass before the first refusal, want %d %s", name, 10*s.admitted, c.least, s.failure)
		}
	}
}

// A lost node has spent the share that it had inherited. Its own heir does not spend it again.
func TestPledges_OfALostHeir(t *testing.T) {
	t.Parallel()
	rule := Rule{Limit: 30, Window: int64(calendar.Month), Algorithm: FixedWindow}
	s := newSim(1, simOptions{nodes: 3, slots: 8, pledges: true, buckets: []simBucket{{bucketID(&[16]byte{1}, "policy", rule, nil), rule}}})
	s.depart(s.nodes[1])
	s.bequeath(s.nodes[1], s.nodes[0], false)
	s.commitLeave(s.nodes[1], 0)
	s.advance(rule.End(s.now/1000)*1000 - s.now)
	s.horizonAt(s.now + 60_000)
	s.tick(1)
	for range 20 {
		s.waitOf()
	}
	s.kill(s.nodes[0])
	s.do(step{op: opRemove, node: 0})
	s.writeOff(s.nodes[0], s.nodes[2])
	for range 30 {
		s.tick(2)
		s.attempt(s.nodes[2], s.one(0))
	}
	if s.admitted != 30 || s.failure != "" {
		t.Errorf("%d of 30 admitted %s", s.admitted, s.failure)
	}
}

func TestPledges_Scenes(t *testing.T) {
	t.Parallel()
	if p, failure, _ := runSchedules(*simSchedules/20, calendarSchedule, nil); p != nil {
		p, failure = shrink(p, failure, 3000)
		t.Fatalf("schedule %d: %s", p.seed, p.report(failure))
	}
}

// A decision in a calendar window allocates nothing, and the window ends at the zone's midnight.
func TestCalendar_Decision(t *testing.T) { // not parallel: it counts allocations
	w, _ := calendar.New("month", "Europe/Berlin", 31)
	rule := Rule{Limit: 1e6, Window: int64(w), Algorithm: FixedWindow}
	s := newSim(1, simOptions{nodes: 1, slots: 8, full: fullPerShard, pledges: true, buckets: []simBucket{{BucketID{}, rule}}})
	n, r := s.nodes[0], s.one(0)
	var out outbox
	take := func() { n.led.take(s.instant(n), r.charges, r.verdicts, nil, &out) }
	for range 10 {
		take()
		s.pledge(n)
	}
	allocs, v := testing.AllocsPerRun(100, take), &r.verdicts[0]
	if end := time.Date(2023, 11, 29, 23, 0, 0, 0, time.UTC); allocs > 0 && !raceEnabled || v.Outcome != Admitted || v.ResetAt != end.Unix() {
		t.Errorf("got %+v with %v allocations, want an end at %v", v, allocs, end)
	}
}
