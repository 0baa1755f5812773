package sim

import (
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// shortRetry is the longest wait, in seconds, that a refusal may name if its units are only out of reach.
const shortRetry = 3

// lossStep executes the operations that concern lost shares.
func lossStep(s *Sim, st Step) {
	switch st.Op {
	case opAdopt:
		n, heir := s.Nodes[st.Node%len(s.Nodes)], s.Nodes[st.other%len(s.Nodes)]
		if !n.left && !heir.Leaving && !heir.left && slices.Contains(s.Members, heir.Index) {
			s.Adopt(n, heir)
		}
	case opReport:
		s.ReportLosses()
	case opRestore:
		s.RestoreShares()
	case opRecover:
		recoverAll(s)
	default:
	}
}

// exactLeft returns the units that the i-th charge of r finds left of a window, if no refund counts, and no unit of the tail
// has expired.
func exactLeft(s *Sim, r *simRequest, i int) int64 {
	rl, k := r.Charges[i].Rule, r.windows[i]
	left := rl.Limit
	// Once a bucket's return from a reset is scheduled, the nodes report both generations under the original ID.
	names := []SimName{k.SimName}
	for _, h := range s.handed {
		if k.generation == 0 && h.Bucket == k.Bucket {
			names = append(names, h.SimName)
		}
	}
	for n := s.Grid(rl).First(k.N); n <= k.N; n++ {
		for _, name := range names {
			if t := s.tally[SimKey{name, n}]; t != nil {
				left -= t.Used + t.void
			}
		}
	}
	return left
}

// checkUsedUp checks that a window refuses with ReasonUsedUp only if the cluster has used too much of it.
func checkUsedUp(s *Sim, n *SimNode, r *simRequest) {
	for i, v := range r.Verdicts {
		// A bucket that comes out of an overflow bucket starts with the count of other clients.
		if c := r.Charges[i]; v.Reason == rule.ReasonUsedUp && c.Rule.Algorithm != rule.TokenBucket && s.opt.perShard == 0 {
			if left := exactLeft(s, r, i); left >= c.Cost+c.Rule.Limit>>20 { // A record rounds a huge count up.
				s.fail("used up: %s answers a cost of %d in %+v with %+v, but %d of %+v are left", n.ID, c.Cost, r.windows[i], v, left, c.Rule)
			}
		}
	}
}

// listsLoss reports whether the account in st lists a lost share of the rule at the time ms.
func listsLoss(st *rule.State, rl rule.Rule, ms int64) bool {
	return len(st.Shortfalls(rl, ms, func(string) bool { return false })) > 0
}

// loanIsLost reports whether the i-th charge of r lacks units that were lent to a process that has ended. The account does not know
// of loans. But a node must have restarted, and the nodes together must not have the units.
func loanIsLost(s *Sim, r *simRequest, i int) bool {
	c, room := r.Charges[i], rule.Milli(0)
	for _, n := range s.Nodes {
		e, _ := n.Led.Explain(s.Instant(n), c.Bucket, c.Rule)
		if !n.left && n.Up && e.Undecided != 0 {
			return false
		}
		room += max(e.Room, 0) * rule.Milli(Btoi(!n.left && n.Up))
	}
	return c.Rule.Algorithm != rule.TokenBucket && int64(room) < c.Cost*rule.Unit && len(s.Log[len(s.Log)-1].Losses) > 0
}

// checkRefusal checks the reason and the wait of a refusal against the exact tally and the account of losses. The nodes must
// report their losses at once.
func checkRefusal(s *Sim, n *SimNode, r *simRequest) {
	checkUsedUp(s, n, r)
	for i, v := range r.Verdicts {
		c := r.Charges[i]
		if v.Outcome != rule.Refused || v.Reason == rule.ReasonCost {
			continue
		}
		st := &s.Log[n.Applied-1]
		listed := listsLoss(st, c.Rule, r.since+n.Offset) || listsLoss(st, c.Rule, s.Clock(n))
		switch {
		case n.removed: // It gets no more of the log, and no requests either.
		case v.Reason == rule.ReasonLost && !listed && !loanIsLost(s, r, i):
			s.fail("lost: %s answers a cost of %d in %+v (%+v) with %+v, but the account lists no loss", n.ID, c.Cost, r.windows[i], c.Rule, v)
		case v.Reason != rule.ReasonLost && v.Reason != rule.ReasonUsedUp && v.RetryAfter > shortRetry && c.Rule.Algorithm != rule.TokenBucket:
			s.fail("wait: %s answers a cost of %d in %+v (%+v) with %+v", n.ID, c.Cost, r.windows[i], c.Rule, v)
		}
	}
}

// live lets about ms milliseconds pass, in which the running nodes gossip and report their losses.
func live(s *Sim, ms int64) {
	for end := s.Now + ms; s.Now < end; {
		s.HorizonAt(s.Now + 5000)
		s.Advance(min(ms, 1000))
		s.Heartbeats()
		s.ReportLosses()
		for _, n := range s.Nodes {
			if n.Up {
				s.SendUpdates(n)
			}
		}
		Tick(s, 3)
	}
}

// recoverAll ends all faults, and restores the lost shares. The account must then be empty, and a new client gets its whole limit
// in the windows that are still open. The last bucket is that client's.
func recoverAll(s *Sim) {
	s.CalmNet()
	s.Members = slices.DeleteFunc(slices.Clone(s.Members), func(i int) bool { return s.Nodes[i].Leaving })
	if len(s.Members) == 0 {
		return
	}
	s.CommitRoster()
	for _, n := range s.Nodes {
		if n.dying = 0; !slices.Contains(s.Members, n.Index) {
			s.Kill(n)
		} else if !n.Up {
			s.Start(n, StartKeep)
		}
	}
	for _, n := range s.Nodes {
		if !n.left {
			s.Adopt(n, s.Nodes[s.Members[s.Rng.IntN(len(s.Members))]])
		}
	}
	live(s, max(s.Horizon-s.Now, 0)+8000)
	s.RestoreShares()
	live(s, 3000)
	b := len(s.Buckets) - 1
	rl := s.Buckets[b].Rule
	if st := &s.Log[len(s.Log)-1]; listsLoss(st, rl, s.Now) {
		s.fail("restore: the account still lists %+v of %+v", st.Shortfalls(rl, s.Now, func(string) bool { return false }), rl)
	}
	// The last token may lie in fractions on several nodes.
	for sent := int64(0); sent < rule.MaxAtOnce(&rl)-min(rl.Burst, 1) && s.Failure == ""; sent++ {
		n, r := s.Nodes[s.Members[s.Rng.IntN(len(s.Members))]], s.One(b)
		for s.Attempt(n, r); len(n.Waiting) > 0; {
			s.Advance(1)
		}
		if v := r.Verdicts[0]; v.Outcome != rule.Admitted {
			s.fail("restore: a new client gets %d of %+v, and then %+v from %s", sent, rl, v, n.ID)
		}
		if rl.Algorithm == rule.TokenBucket { // Let the nodes return their unused leases.
			live(s, 50)
		}
	}
}

// restoreSchedule adds reports, heirs without a handoff, restores and resets to a random schedule, at random times.
func restoreSchedule(seed uint64) *schedule {
	p := RandomSchedule(seed)
	g := &planner{rng: rand.New(rand.NewPCG(seed, 13)), p: schedule{Seed: seed, Opt: p.Opt}}
	o := &g.p.Opt
	o.Calm, o.Ending, o.afterStep, o.afterRequest = false, false, lossStep, checkUsedUp
	rate := g.pick(2, 20)
	for _, st := range p.Steps {
		g.p.Steps = append(g.p.Steps, st)
		removes := st.Op == OpRemove || st.Op == OpReplace
		if removes && g.chance(700) {
			g.add(Step{Op: opAdopt, Node: st.Node, other: g.rng.IntN(o.Nodes + 1)})
		}
		loses := removes || st.Op == opStart || st.Op == opLeave
		if loses && g.chance(700) || g.chance(50) {
			g.add(Step{Op: opReport})
		}
		if loses && g.chance(10*rate) || g.chance(rate/2) {
			b := g.anyBucket()
			g.add(Step{Op: op(g.pick(int(opRestore), int(opRestore), int(opReset))), other: b})
			g.add(Step{Op: opAdvance, a: 1})
			g.add(Step{Op: opDrain, other: b})
		}
	}
	return &g.p
}

// lossSchedule loses shares in every way, while the clocks are right and every node applies the log and reports at once.
func lossSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 14)), p: schedule{Seed: seed}}
	g.total = 1 + g.rng.IntN(4)
	g.rates = rates{crash: 1, reboot: g.pick(0, 50, 100)}
	rl := rule.Rule{
		Limit: int64(g.pick(3, 10, 30)), Window: int64(g.pick(10, 60, 3600, 86_400)), Algorithm: rule.Algorithm(1 + g.rng.IntN(3)),
	}
	rl.Burst = rl.Limit * int64(Btoi(rl.Algorithm == rule.TokenBucket))
	o := &g.p.Opt
	*o = SimOptions{Nodes: g.total, Delay: 1, Slots: 256, Full: g.pick(0, table.UnpackedPerShard), afterRequest: checkRefusal}
	o.afterStep = func(s *Sim, st Step) {
		if st.Op == opHorizon || st.Op == opStart {
			s.HorizonAt(s.Now + 4000) // Some node is always the leader.
			s.ReportLosses()
			Tick(s, 2)
		}
		if lossStep(s, st); st.Op != opTake && st.Op != opHoard {
			s.ReportLosses()
		}
	}
	for i := range byte(2) {
		o.Buckets = append(o.Buckets, SimBucket{rule.NewBucketID(&[16]byte{1}, "policy", rl, []byte{i}), rl})
	}
	pass := func(ms int64) {
		g.add(Step{Op: opAdvance, a: ms})
		g.add(Step{Op: opHorizon, a: 4000})
		for node := range g.total {
			g.add(Step{Op: opGossip, Node: node})
		}
		g.add(Step{Op: opAdvance, a: 2})
	}
	for range 5 + g.rng.IntN(15) {
		x, y := g.rng.IntN(g.total), g.rng.IntN(g.total)
		switch g.rng.IntN(12) {
		case 0, 1, 2:
			g.add(Step{Op: opCrash, Node: x})
			pass(int64(g.pick(1, 3000)))
			g.add(Step{Op: opStart, Node: x, a: int64(g.pick(StartKeep, StartReboot, StartReboot, startGone))})
		case 3:
			g.add(Step{Op: opCrash, Node: x})
			g.add(Step{Op: OpRemove, Node: x})
			g.add(Step{Op: opAdopt, Node: x, other: y})
		case 4:
			g.add(Step{Op: OpJoin, Node: g.total})
			g.total++
		case 5:
			for _, leave := range []op{opDepart, opHandOff, opLeave, OpRemove, opCrash} {
				g.add(Step{Op: leave, Node: x, other: y})
			}
		case 6:
			g.add(Step{Op: op(g.pick(int(opCut), int(opHeal), int(opCrash))), Node: x, other: y, a: 1})
		case 7:
			g.add(Step{Op: opRestore})
		case 8:
			g.add(Step{Op: op(g.pick(int(opReset), int(opRefund))), Node: x})
		default:
			pass(g.rng.Int64N(rl.Window * 300))
		}
		pass(int64(g.pick(1, 2000, 7000)))
		for range g.pick(1, 4) {
			g.add(Step{Op: opHoard, Node: g.rng.IntN(g.total), a: int64(g.pick(1, 20, 50))})
			for range 6 {
				g.add(Step{Op: opAdvance, a: 2})
			}
		}
	}
	g.add(Step{Op: opRecover})
	return &g.p
}

// inheritSchedule lets nodes without a share borrow, leave and inherit. Few of its losses concern a share, so a restore announces
// little, and any other excess shows.
func inheritSchedule(seed uint64) *schedule { return inheritAfter(seed, 1) }

// inheritGrantsSchedule is like inheritSchedule, but a subwindow passes after each join. So the new nodes get grants, and pass them on.
func inheritGrantsSchedule(seed uint64) *schedule { return inheritAfter(seed, 240_000) }

// inheritAfter returns the schedule of inheritSchedule, with a pause after each join.
func inheritAfter(seed uint64, pauseMillis int64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 15)), p: schedule{Seed: seed}}
	rl := rule.Rule{Limit: int64(g.pick(30, 100)), Window: 3600, Algorithm: rule.FixedWindow}
	if g.chance(500) {
		rl.Algorithm = rule.SlidingWindow
	}
	g.total = 1 + g.rng.IntN(2)
	g.p.Opt = SimOptions{
		Nodes: g.total, Delay: 1, Slots: 256, afterStep: lossStep,
		Buckets: []SimBucket{{rule.NewBucketID(&[16]byte{1}, "policy", rl, nil), rl}},
	}
	pass := func(ms int64) {
		for _, st := range []Step{{Op: opAdvance, a: ms}, {Op: opHorizon, a: 4000}, {Op: opAdvance, a: 2}, {Op: opReport}} {
			g.add(st)
		}
		for node := range g.total {
			g.add(Step{Op: opGossip, Node: node})
		}
		g.add(Step{Op: opAdvance, a: 2})
	}
	join := func() int {
		g.add(Step{Op: OpJoin, Node: g.total})
		g.total++
		pass(pauseMillis)
		return g.total - 1
	}
	pass(1)
	holder := 0
	if g.chance(800) {
		holder = join()
	}
	for range 2 + g.rng.IntN(4) {
		for range g.rng.IntN(6) {
			g.add(Step{Op: opHoard, Node: holder, a: int64(g.pick(1, 5))})
			g.add(Step{Op: opAdvance, a: 4})
		}
		if g.chance(150) { // The holder's clock runs so far ahead that it drops its counters.
			g.add(Step{Op: opClock, Node: holder, a: 4 * 3600_000})
			for range 3 {
				pass(40_000)
				g.add(Step{Op: opSweep, Node: holder})
			}
			g.add(Step{Op: opClock, Node: holder})
			pass(1)
		}
		if g.chance(600) {
			heir := join()
			for _, leave := range []op{opDepart, opHandOff, opLeave, OpRemove, opCrash} {
				g.add(Step{Op: leave, Node: holder, other: heir})
			}
			holder = heir
		} else {
			g.add(Step{Op: opCrash, Node: holder})
			g.add(Step{Op: opStart, Node: holder, a: int64(g.pick(StartKeep, StartReboot, StartReboot, startGone))})
		}
		pass(int64(g.pick(1, 6000)))
		pass(1)
		if g.chance(600) {
			g.add(Step{Op: op(g.pick(int(opRestore), int(opRestore), int(opRestore), int(opReset)))})
			pass(1)
		}
		if g.chance(700) {
			g.add(Step{Op: opDrain})
		}
	}
	g.add(Step{Op: opRestore})
	pass(1)
	g.add(Step{Op: opDrain})
	return &g.p
}

// A node without a share borrows more than it needs. The client then turns to another node, and still gets its whole limit.
func TestLedger_FairAfterALoanToANewNode(t *testing.T) {
	t.Parallel()
	s := LeaveSim(1, rule.Rule{Limit: 30, Window: 3600, Algorithm: rule.FixedWindow})
	s.Do(Step{Op: OpJoin, Node: 1})
	live(s, 50)
	s.await(s.Nodes[1], 1)
	for range 29 {
		s.await(s.Nodes[0], 1)
	}
	if s.Admitted != 30 || s.Failure != "" {
		t.Errorf("%d of 30 admitted %s", s.Admitted, s.Failure)
	}
}

// A node starts without its records, and restarts in the same window. The account ends exactly when the share is back.
func TestLedger_LossAfterMissingRecords(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 10, Window: 3600, Algorithm: rule.SlidingWindow}
	s := ClockSim(1, rl)
	n := s.Nodes[0]
	for _, how := range []int{startGone, StartKeep} {
		live(s, 500_000)
		s.Kill(n)
		s.Start(n, how)
	}
	live(s, 1000)
	lost := s.Log[len(s.Log)-1].Shortfalls(rl, s.Now, func(string) bool { return false })
	if v := s.await(n, 1).Verdicts[0]; len(lost) != 1 || v.Reason != rule.ReasonLost || v.ResetAtMillis != lost[0].UntilMillis {
		t.Errorf("the account lists %+v, but the node answers %+v", lost, v)
	}
}

// Each of these schedules has a rare event.
func TestLedger_RareLosses(t *testing.T) {
	t.Parallel()
	for _, p := range []*schedule{
		restoreSchedule(1213), // a process's records are intact at a restore, and go missing afterwards
		restoreSchedule(1445), // a restore fills the token bucket of a node that has not spent from it
		lossSchedule(36),      // a node loses its tokens in a roster that never takes effect
		lossSchedule(68),      // a node has just started, and has not got its recorded tokens back yet
		lossSchedule(108),     // a node loses its share in a roster that governs no subwindow
		lossSchedule(176),     // the missing units belong to a node that is leaving
	} {
		if failure := p.Run(false).Failure; failure != "" {
			t.Errorf("schedule %d: %s", p.Seed, failure)
		}
	}
}

// A restore lets a limit be exceeded only by what the account has announced, and every refusal tells the truth.
func TestLedger_NeverOverWithLosses(t *testing.T) {
	t.Parallel()
	for name, plan := range map[string]func(uint64) *schedule{
		"random": restoreSchedule, "scenes": lossSchedule, "heirs": inheritSchedule, "grants": inheritGrantsSchedule,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if p, failure, _ := RunSchedules(*SimSchedules/(10+40*Btoi(RaceEnabled)), plan, nil); p != nil {
				p, failure = Shrink(p, failure, 1000)
				t.Fatalf("schedule %d: %s", p.Seed, p.Report(failure))
			}
		})
	}
}
