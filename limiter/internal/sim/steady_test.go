package sim

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The schedules in this file check I7: every unit that a client has not used is either back, or the account lists it as lost and a
// restore gives it back. The account knows no loans, so these units are excused:
//   - A return was on its way to a process that had just ended, or a grant to a node that had just written its handoff.
//   - A grant was on its way to a process that had just ended, and one of the two nodes has left for good since.
//   - A node has lost its counters while it held an unused loan, or within a window after its share had grown. A restore gives it
//     neither the loan nor its grants again, because that could exceed the announcement.

const (
	// requestsPerWindow is how many requests the steady client needs to use its limit.
	requestsPerWindow = 30
	// noticeMillis is how long the peers may take to notice that a process has ended.
	noticeMillis = 1600
)

// running returns the members that take requests.
func running(s *Sim) (nodes []*SimNode) {
	for _, i := range s.Members {
		if n := s.Nodes[i]; n.Up && !n.paused && !n.Leaving {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// pass lets ms milliseconds pass in one step. The running nodes then send heartbeats and updates, and report their losses.
func pass(s *Sim, ms int64) {
	s.HorizonAt(s.Now + ms + 4000)
	s.Advance(ms)
	for _, from := range s.Nodes {
		if !from.Up || from.paused {
			continue
		}
		for _, to := range s.Nodes {
			if to != from {
				s.Put(from, to.ID, from.Led.Heartbeat(s.Instant(from)))
			}
		}
		s.SendUpdates(from)
	}
	s.ReportLosses()
	Tick(s, 2)
}

// send sends a request to a random running node, or to the first one if sticky is true. It reports whether the request passed.
func send(s *Sim, cost int64, sticky bool) bool {
	nodes := running(s)
	if len(nodes) == 0 {
		return false
	}
	n := nodes[s.Rng.IntN(len(nodes))*Btoi(!sticky)]
	admitted := s.await(n, cost).Verdicts[0].Outcome == rule.Admitted
	Tick(s, 2)
	return admitted
}

// excuseUndelivered excuses the transfers in a packet that comes just too late for its receiver.
func excuseUndelivered(s *Sim, p simPacket) {
	r, to := wire.Reader{B: p.data}, s.Nodes[p.to]
	if r.Header().Kind != wire.TypeTransfers || s.Now-to.killedAt > noticeMillis {
		return
	}
	for _, x := range r.Transfers().Transfers {
		switch grant := x.Kind == wire.TransferGrant; {
		case grant && to.Leaving:
			s.excused += x.Value
		case grant && !to.Up:
			s.Nodes[p.from].undelivered += x.Value
			to.undelivered += x.Value
		case !grant && (!to.Up || x.Inc != to.Inc):
			s.excused += x.Value
		}
	}
}

// excuseHeld excuses the loans that n has not used up, and the grants that it can have in the open window.
func excuseHeld(s *Sim, n *SimNode) {
	id, rl := &s.Buckets[0].ID, s.Buckets[0].Rule
	if b := n.Led.Shards[rule.ShardOf(id)].Get(id); b != nil {
		for _, w := range b.Subwindows {
			s.excused += max(-w.Net(), 0)
		}
	}
	v, g := n.Led.View.Load(), rule.GridOf(&rl)
	for change := g.First(g.At(s.Now)) + 1; g.Subwindows > 1 && change <= g.At(s.Horizon)+1; change++ {
		before, after := v.Governing(g.Begin(change-1)), v.Governing(g.Begin(change))
		for pos, node := range after.IDs {
			if rule.FinalHeir(v.State.Leaves, node) == n.ID {
				had := before.Share(rule.LowHash(id), slices.Index(before.IDs, node), rl.Limit)
				s.excused += max(after.Share(rule.LowHash(id), pos, rl.Limit)-had, 0) * rule.Unit
			}
		}
	}
}

// settle restores the lost shares if the account lists any, as an operator would.
func settle(s *Sim) {
	pass(s, 8000)
	if listsLoss(&s.Log[len(s.Log)-1], s.Buckets[0].Rule, s.Now) {
		s.RestoreShares()
		pass(s, 100)
	}
}

// claim takes all that the cluster admits, and checks that the open window then holds the whole limit (I7).
func claim(s *Sim) {
	st, rl := &s.Log[len(s.Log)-1], s.Buckets[0].Rule
	down := func(id string) bool {
		return !slices.ContainsFunc(s.Nodes, func(n *SimNode) bool { return n.ID == id && n.Up && !n.paused })
	}
	if len(running(s)) == 0 || len(st.Shortfalls(rl, s.Now, down)) > 0 {
		return // Only a shrunk schedule ends with a shortfall.
	}
	g := rule.GridOf(&rl)
	missing := func() int64 {
		left, n := rl.Limit, g.At(s.Now)
		for i := g.First(n); i <= n; i++ {
			left -= s.At(SimKey{N: i}).Used
		}
		return left
	}
	for refusals := 0; missing()*rule.Unit > s.excused && s.Failure == ""; {
		if send(s, max(missing()>>(1+2*refusals), 1), false) {
			continue
		}
		refusals++
		if refusals == 12 {
			s.fail("I7: %d units of %+v are missing, and the account lists no loss", missing(), rl)
		}
		pass(s, 1000) // A node pauses after a search in vain.
	}
}

// steadyStep executes the operations of a steady client's schedule.
func steadyStep(s *Sim, st Step) {
	switch rl := s.Buckets[0].Rule; st.Op {
	case opSteady:
		gap := rl.Window * 1000 * 100 / (requestsPerWindow * max(st.b, 1)) // Shrink may try a percentage of 0.
		for end := s.Now + st.a; s.Now < end && s.Failure == ""; {
			if s.Rng.Int64N(gap) < end-s.Now { // The last gap is shorter, so it has a request less often.
				send(s, rl.Limit/requestsPerWindow, st.other == 1)
			}
			pass(s, max(min(gap, end-s.Now), 1))
		}
	case opLose:
		n := s.Nodes[st.Node%len(s.Nodes)]
		excuseHeld(s, n)
		s.Kill(n)
	case opHandOff:
		s.excused += s.Nodes[st.Node%len(s.Nodes)].undelivered
	case opSettle:
		settle(s)
	case opClaim:
		claim(s)
	default:
		lossStep(s, st)
	}
}

// story generates the schedule of a steady client under a long window.
type story struct {
	planner
	members []int
	percent int64 // of its limit, which the client sends
	sticky  bool  // true if the client stays on one node
}

func newStory(seed uint64, nodes int, rl rule.Rule) *story {
	g := &story{planner: planner{rng: rand.New(rand.NewPCG(seed, 23)), p: schedule{Seed: seed}, total: nodes}, percent: 60}
	g.members = g.rng.Perm(nodes)
	g.p.Opt = SimOptions{
		Nodes: nodes, Delay: 1, Slots: 256, Full: g.pick(0, table.UnpackedPerShard), afterStep: steadyStep, beforePacket: excuseUndelivered,
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{byte(seed)}), rl}},
	}
	return g
}

// steady lets so many sixteenths of the window pass.
func (g *story) steady(subwindows int) {
	ms := g.p.Opt.Buckets[0].Rule.Window * 1000 * int64(subwindows) / rule.SlidingSubwindows
	g.wait(ms + 6000)
}

func (g *story) wait(ms int64) {
	g.add(Step{Op: opSteady, a: ms, b: g.percent, other: Btoi(g.sticky)})
}

// outage takes a node away for so long that it leaves the roster, and brings it back.
func (g *story) outage(node int, away op, back Step) {
	g.add(Step{Op: away, Node: node})
	g.wait(5000)
	g.add(Step{Op: OpRemove, Node: node})
	g.steady(g.rng.IntN(4))
	back.Node = node
	g.add(back)
	g.add(Step{Op: OpJoin, Node: node})
}

// replace lets a new node take the place of a member, which either hands its counters over or has lost them.
func (g *story) replace(i int, handsOver bool) {
	node, heir := g.members[i], g.members[(i+1)%len(g.members)]
	if handsOver {
		g.add(Step{Op: OpRemove, Node: node})
		g.wait(6000)
		for _, leave := range []op{opDepart, opHandOff, opLeave, opCrash} {
			g.add(Step{Op: leave, Node: node, other: heir})
		}
	} else {
		g.add(Step{Op: opLose, Node: node})
		g.wait(5000)
		g.add(Step{Op: OpRemove, Node: node})
		g.add(Step{Op: opAdopt, Node: node, other: heir})
	}
	g.steady(g.rng.IntN(2))
	g.members[i] = g.total
	g.add(Step{Op: OpJoin, Node: g.total})
	g.total++
}

// restartAll restarts the members in turn.
func (g *story) restartAll() {
	for _, i := range g.rng.Perm(len(g.members)) {
		g.add(Step{Op: opCrash, Node: g.members[i]})
		g.wait(int64(g.pick(500, 4000)))
		g.add(Step{Op: opStart, Node: g.members[i], a: StartKeep})
		g.wait(int64(g.pick(500, 4000)))
	}
}

// end lets the client claim the rest of its limit.
func (g *story) end() *schedule {
	g.add(Step{Op: opSettle})
	g.add(Step{Op: opClaim})
	return &g.p
}

// steadySchedule has a few outages and replacements within one window, and orderly restarts after them.
func steadySchedule(seed uint64) *schedule {
	p := &planner{rng: rand.New(rand.NewPCG(seed, 24))}
	rl := rule.Rule{Limit: int64(p.pick(30, 300, 12_000)), Window: int64(p.pick(240, 900, 3600)), Algorithm: rule.SlidingWindow}
	if p.chance(200) {
		rl.Algorithm = rule.FixedWindow
	}
	g := newStory(seed, p.pick(2, 3, 3, 3, 4, 5), rl)
	g.percent, g.sticky = int64(g.pick(20, 60, 100, 200)), g.chance(500)
	g.steady(g.rng.IntN(20))
	for range g.pick(1, 1, 2, 3) {
		i := g.rng.IntN(len(g.members))
		switch g.rng.IntN(6) {
		case 0, 1:
			g.outage(g.members[i], opCrash, Step{Op: opStart, a: StartKeep})
		case 2:
			g.outage(g.members[i], OpPause, Step{Op: OpResume})
		case 3:
			g.outage(g.members[i], opLose, Step{Op: opStart, a: StartReboot})
		default:
			g.replace(i, g.chance(300))
		}
		if g.chance(700) {
			g.add(Step{Op: opSettle})
		}
		g.steady(g.rng.IntN(5))
		if g.chance(300) {
			g.restartAll()
		}
	}
	g.restartAll()
	g.steady(g.rng.IntN(3))
	return g.end()
}

func TestLedger_NeverOverNorShort(t *testing.T) {
	t.Parallel()
	if p, failure, _ := RunSchedules(*SimSchedules/(10+40*Btoi(RaceEnabled)), steadySchedule, nil); p != nil {
		p, failure = Shrink(p, failure, 300)
		t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
	}
}

// In these schedules, units are missing unless a surplus is passed on, and an heir takes a return for a time when it was down.
func TestLedger_StrandedUnitsReachTheHeir(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{7553, 15691, 16151, 17677} {
		if s := steadySchedule(seed).Run(false); s.Failure != "" || s.excused > 0 {
			t.Errorf("schedule %d: %d milliunits are excused, want none. %s", seed, s.excused, s.Failure)
		}
	}
}

// outageSchedule lets one of three nodes miss a roster change, and then restarts all in turn.
func outageSchedule(seed uint64) *schedule {
	g := newStory(seed, 3, rule.Rule{Limit: 300, Window: 240, Algorithm: rule.SlidingWindow})
	g.outage(2, opCrash, Step{Op: opStart, a: StartKeep})
	g.steady(4)
	g.sticky, g.percent = true, 200 // the client must borrow, so the nodes make their grants
	g.steady(2)
	g.restartAll()
	return g.end()
}

// Grants outlast the restarts of both their nodes, also if the records move to a file of another size. Below level 8, the records
// must stay as version 0.7.0 reads them.
func TestLedger_GrantsOutlastRestarts(t *testing.T) {
	t.Parallel()
	for _, how := range []int64{StartKeep, StartResized} {
		p := outageSchedule(1)
		for i := range p.Steps {
			if p.Steps[i].Op == opStart {
				p.Steps[i].a = how
			}
		}
		if s := p.Run(false); s.Failure != "" || s.excused > 0 || recordedGrants(s) == 0 {
			t.Errorf("start mode %d: %d grants are recorded and %d milliunits excused, want some and none. %s",
				how, recordedGrants(s), s.excused, s.Failure)
		}
	}
	p := outageSchedule(1)
	p.Opt.level7 = true
	if s := p.Run(false); recordedGrants(s) > 0 || !strings.HasPrefix(s.Failure, "I7") {
		t.Errorf("at level 7, %d grants are recorded and the failure is %q, want none and I7", recordedGrants(s), s.Failure)
	}
}

func recordedGrants(s *Sim) (count int) {
	for _, n := range s.Nodes {
		_, records, _, _ := table.OpenRecords(slices.Clone(n.words), "0")
		for _, r := range records {
			count += Btoi(r.Lane.IsGrant())
		}
	}
	return count
}

// A node keeps an unused loan while its lender is down, and returns it to the lender's next process.
func TestLedger_ReturnWaitsForTheLender(t *testing.T) {
	t.Parallel()
	s := ClockSim(2, rule.Rule{Limit: 300, Window: 3600, Algorithm: rule.SlidingWindow})
	borrower, lender := s.Nodes[0], s.Nodes[1]
	s.await(borrower, 150)
	pass(s, 300_000)
	s.await(borrower, 1) // borrows for as many requests as the previous subwindow had
	s.Kill(lender)
	pass(s, 300_000)
	s.await(borrower, 1)
	pass(s, 3000)
	s.Start(lender, StartKeep)
	pass(s, 3000)
	claim(s)
	if s.Failure != "" {
		t.Error(s.Failure)
	}
}

// An heir keeps the grants of a removed node if it restarts in order, even if an operator then restores shares.
func TestLedger_InheritedGrantsOutlastARestore(t *testing.T) {
	t.Parallel()
	s := ClockSim(1, rule.Rule{Limit: 300, Window: 3600, Algorithm: rule.SlidingWindow})
	heir := s.Nodes[0]
	s.Do(Step{Op: OpJoin, Node: 1})
	pass(s, 300_000)
	leaver := s.Nodes[1]
	s.await(leaver, 1) // gets its grant
	Depart(s, leaver)
	HandOff(s, leaver, heir, false)
	CommitLeave(s, leaver, 0)
	s.Kill(leaver)
	s.Do(Step{Op: OpRemove, Node: 1})
	pass(s, 10_000)
	s.Kill(heir)
	s.Start(heir, StartKeep)
	pass(s, 10_000)
	s.RestoreShares()
	claim(s)
	if s.Failure != "" {
		t.Error(s.Failure)
	}
}

// A node that has left the roster may have written its handoff already. So its grant waits, and goes to its heir.
func TestLedger_GrantWaitsForTheHeir(t *testing.T) {
	t.Parallel()
	s := ClockSim(2, rule.Rule{Limit: 300, Window: 3600, Algorithm: rule.SlidingWindow})
	s.Do(Step{Op: OpJoin, Node: 2})
	pass(s, 300_000)
	leaver := s.Nodes[2]
	s.Do(Step{Op: OpRemove, Node: 2})
	pass(s, 6000)
	Depart(s, leaver)
	HandOff(s, leaver, s.Nodes[1], false)
	s.await(s.Nodes[0], 101) // borrows, which makes both nodes look for grants to make
	CommitLeave(s, leaver, 0)
	s.Kill(leaver)
	pass(s, 3000)
	claim(s)
	if s.Failure != "" {
		t.Error(s.Failure)
	}
}

// A node gets a grant that was made while it was down.
func TestLedger_GrantReachesANodeThatWasDown(t *testing.T) {
	t.Parallel()
	s := ClockSim(2, rule.Rule{Limit: 300, Window: 3600, Algorithm: rule.SlidingWindow})
	s.Do(Step{Op: OpJoin, Node: 2})
	pass(s, 100)
	s.Kill(s.Nodes[2])
	pass(s, 300_000)
	s.await(s.Nodes[0], 101) // borrows, which makes both nodes look for grants to make
	pass(s, 300_000)
	s.Start(s.Nodes[2], StartKeep)
	pass(s, 3000)
	claim(s)
	if s.Failure != "" {
		t.Error(s.Failure)
	}
}
