package sim

import (
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// The schedules in this file check I7: every unit that a client has not used is either back, or the account lists it as lost and a
// restore gives it back. The account knows no loans and no grants. So mostUnlisted bounds what can be missing of those, by the table in
// docs/reference/guarantees.md#borrowed-units. It reads only the schedule and the log, and never a node's counters.

const (
	// requestsPerWindow is how many requests the steady client needs to use its limit.
	requestsPerWindow = 30
	// noticeMillis is how long the peers may take to notice that a process has ended.
	noticeMillis = 1600
	// advancesPerLimit says which part of the limit a node may borrow in advance from each peer.
	advancesPerLimit = 32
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
	for i := range s.ends {
		if s.Now-s.ends[i].at <= noticeMillis {
			s.ends[i].busy = true
		}
	}
	n := nodes[s.Rng.IntN(len(nodes))*Btoi(!sticky)]
	admitted := s.await(n, cost).Verdicts[0].Outcome == rule.Admitted
	Tick(s, 2)
	return admitted
}

// noteEnd records that the process of n ends now.
func noteEnd(s *Sim, n *SimNode, lost bool) {
	e := simEnd{node: n.ID, at: s.Now, rosters: len(s.Log[len(s.Log)-1].Rosters), lost: lost, left: n.left}
	for _, peer := range s.Nodes {
		e.peers += int64(Btoi(peer != n && !peer.left))
	}
	s.ends = append(s.ends, e)
}

// mostUnlisted returns the most units that the open window may lack although the account lists no loss.
func mostUnlisted(s *Sim) (units int64) {
	rl := s.Buckets[0].Rule
	g := s.Grid(rl)
	for _, e := range s.ends {
		if g.At(e.at+noticeMillis) < g.First(g.At(s.Now)) {
			continue
		}
		// A search asks every peer for the request's cost, so each peer may have lent that much in vain.
		loans := e.peers * (rl.Limit/advancesPerLimit + rl.Limit/requestsPerWindow)
		if e.busy {
			units += loans // the peers may have returned their unused loans to the process that had ended
		}
		if e.lost || e.left { // any other process keeps what it has borrowed, because none ends here during a request
			units += loans + movedShare(s, e)
		}
	}
	return units
}

// movedShare adds up by how many units the roster changes in the open window had raised the share of the node that has ended.
// If the node has left, the amounts by which its share had fallen count too: it may have left with a grant undelivered.
func movedShare(s *Sim, e simEnd) (units int64) {
	b := s.Buckets[0]
	g, rosters := s.Grid(b.Rule), s.Log[len(s.Log)-1].Rosters[:e.rosters]
	// shareIn returns the node's share of the window that begins with subwindow n, as an even part of the limit.
	shareIn := func(n int64) (share int64) {
		for _, r := range rosters {
			if r.FromMillis <= g.Begin(n) {
				share = rule.CeilDiv(b.Rule.Limit, int64(len(r.Nodes))) * int64(Btoi(slices.Contains(r.Nodes, e.node)))
			}
		}
		return share
	}
	for n := g.First(g.At(s.Now)) + 1; n <= g.At(s.Now); n++ {
		growth := shareIn(n) - shareIn(n-1)
		switch {
		case growth > 0:
			units += growth + 1 // for the rounding of uneven shares
		case growth < 0 && e.left && g.Begin(n) <= e.at:
			units += 1 - growth
		}
	}
	return units
}

// settle restores the lost shares if the account lists any, as an operator would.
func settle(s *Sim) {
	pass(s, 8000)
	if listsLoss(&s.Log[len(s.Log)-1], s.Buckets[0].Rule, s.Now) {
		s.RestoreShares()
		pass(s, 100)
	}
}

// claim takes all that the cluster admits, and checks that the open window then holds the whole limit, less mostUnlisted (I7).
func claim(s *Sim) {
	st, rl := &s.Log[len(s.Log)-1], s.Buckets[0].Rule
	down := func(id string) bool {
		return !slices.ContainsFunc(s.Nodes, func(n *SimNode) bool { return n.ID == id && n.Up && !n.paused })
	}
	if len(running(s)) == 0 || len(st.Shortfalls(rl, s.Now, down)) > 0 {
		return // Only a shrunk schedule ends with a shortfall.
	}
	g := s.Grid(rl)
	missing := func() int64 {
		left, n := rl.Limit, g.At(s.Now)
		for i := g.First(n); i <= n; i++ {
			left -= s.At(SimKey{N: i}).Used
		}
		return left
	}
	for refusals := 0; missing() > mostUnlisted(s) && s.Failure == ""; {
		if send(s, max(missing()>>(1+2*refusals), 1), false) {
			continue
		}
		refusals++
		if refusals == 12 {
			s.fail("I7: %d units of %+v are missing without a listed loss, want at most %d", missing(), rl, mostUnlisted(s))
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
	case opCrash:
		noteEnd(s, s.Nodes[st.Node%len(s.Nodes)], false)
	case opLose:
		n := s.Nodes[st.Node%len(s.Nodes)]
		noteEnd(s, n, true)
		n.synced = slices.Clone(n.words) // otherwise the client could also lose the borrowed units whose record is missing
		s.Kill(n)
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
		Nodes: nodes, Delay: 1, Slots: 256, Full: g.pick(0, table.UnpackedPerShard), afterStep: steadyStep,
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

// wholeLimit makes the client of p claim its whole limit, whatever faults there were.
func wholeLimit(p *schedule) *schedule {
	p.Opt.afterStep = func(s *Sim, st Step) {
		s.ends = nil
		steadyStep(s, st)
	}
	return p
}

// In these schedules, a node loses its counters soon after its share has grown. Its grants are missing, within their bound.
func TestLedger_LostGrantsAreBounded(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{400, 416} {
		if failure := steadySchedule(seed).Run(false).Failure; failure != "" {
			t.Errorf("schedule %d: %s", seed, failure)
		}
		if failure := wholeLimit(steadySchedule(seed)).Run(false).Failure; Kind(failure) != "I7" {
			t.Errorf("schedule %d tests no bound: without the bound, its failure is %q, want I7", seed, failure)
		}
	}
}

// A node without a share borrows for a burst of requests, and loses power. However long the burst was, little is missing.
func TestLedger_LostLoansAreBounded(t *testing.T) {
	t.Parallel()
	for seed := range uint64(20) {
		rl := rule.Rule{Limit: 600, Window: 3600, Algorithm: windowAlgorithms[seed%2]}
		s := ClockSim(1, rl)
		s.Do(Step{Op: OpJoin, Node: 1, Seed: seed})
		pass(s, 100)
		for range 1 + s.Rng.IntN(300) {
			s.await(s.Nodes[1], 1)
		}
		s.Kill(s.Nodes[1])
		s.Start(s.Nodes[1], StartReboot)
		settle(s)
		for range rl.Limit {
			s.await(s.Nodes[0], 1)
		}
		if want := rl.Limit - rl.Limit/advancesPerLimit - 1; int64(s.Admitted) < want || s.Failure != "" {
			t.Errorf("seed %d: %d units of %+v are admitted, want at least %d. %s", seed, s.Admitted, rl, want, s.Failure)
		}
	}
}

// If a subwindow begins while four nodes run, the heir of one of them holds half of the windows that begin then. That ends after
// one window and its tail.
func TestLedger_HeirHoldsHalfForOneWindow(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 300, Window: 3600, Algorithm: rule.SlidingWindow}
	for sinceMillis, want := range map[int64]int{300_000: 150, 3_825_000: 200} {
		s := ClockSim(3, rl)
		s.Do(Step{Op: OpJoin, Node: 3})
		pass(s, 300_000)
		leaver, heir := s.Nodes[0], s.Nodes[3]
		s.Do(Step{Op: OpRemove, Node: leaver.Index})
		pass(s, 6000)
		Depart(s, leaver)
		HandOff(s, leaver, heir, false)
		CommitLeave(s, leaver, 0)
		s.Kill(leaver)
		pass(s, sinceMillis)
		s.Kill(heir)
		pass(s, 3000)
		for range rl.Limit {
			send(s, 1, false)
		}
		if s.Admitted != want || s.Failure != "" {
			t.Errorf("%d ms after the replacement, %d units are admitted without the heir, want %d. %s", sinceMillis, s.Admitted, want, s.Failure)
		}
	}
}

// In these schedules, units are missing unless a surplus is passed on, and an heir takes a return for a time when it was down.
func TestLedger_StrandedUnitsReachTheHeir(t *testing.T) {
	t.Parallel()
	for _, seed := range []uint64{7553, 15691, 16151, 17677} {
		if failure := steadySchedule(seed).Run(false).Failure; failure != "" {
			t.Errorf("schedule %d: %s", seed, failure)
		}
		p := wholeLimit(steadySchedule(seed))
		p.Opt.unheard = true // a whole restored share makes up for the lost loans, so that only stranded units can be missing
		if failure := p.Run(false).Failure; failure != "" {
			t.Errorf("schedule %d: %s", seed, failure)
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
	return wholeLimit(g.end())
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
		if s := p.Run(false); s.Failure != "" || recordedGrants(s) == 0 {
			t.Errorf("start mode %d: %d grants are recorded, want some. %s", how, recordedGrants(s), s.Failure)
		}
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
