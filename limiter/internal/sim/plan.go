package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// op is the operation of one step of a schedule. A step that does not apply, such as the start of a running node, does nothing.
// So any subset of a schedule's steps is a valid schedule.
type op uint8

// The operations. In their comments, Node, other, a and b are the fields of the Step.
const (
	opAdvance      op = iota // time advances by `a` milliseconds
	opEdge                   // time advances to `a` milliseconds before the end of the current window of bucket `other`
	opTake                   // Node gets requests for bucket `other`; `a` is their number; the node read its clock `b` ms ago
	opHorizon                // the leader commits a horizon `a` milliseconds ahead of its clock
	opLeader                 // Node becomes the leader
	OpJoin                   // Node joins the roster; a new node starts first, with its clock `a` milliseconds ahead
	OpRemove                 // Node is removed from the roster, whether it runs or not
	OpReplace                // one log entry replaces Node with a new node, whose clock is `a` milliseconds ahead
	opReorder                // the roster is committed again with its nodes in a random order
	opLearn                  // Node applies more entries of the log; `a` is their maximum number
	opLate                   // if `a` is 1, Node applies log entries only through opLearn; if `a` is 0, it applies them at once
	opLimit                  // bucket `other` gets the limit `a` and, if it is a token bucket, the burst `b`
	opCrash                  // Node is killed, as by kill -9
	opStart                  // Node starts in mode `a` (such as StartKeep), and has lost the last `b` log entries that it applied
	opClock                  // Node's clock is set `a` milliseconds ahead of the true time
	OpPause                  // Node pauses; its clock keeps running, and packets for it are buffered
	OpResume                 // Node resumes after a pause
	opCut                    // packets from Node to node `other` are lost from now on; if `a` is 1, in both directions
	opSplit                  // the network splits the nodes into two random groups
	opHeal                   // all cuts and splits of the network end
	opNet                    // the network loses `a` % of packets, repeats `b` %, and delays them by up to `other` milliseconds
	opReplay                 // the network delivers old packets again; `a` is their number
	opGossip                 // Node runs a gossip round
	opSweep                  // Node sweeps its buckets and frees the expired ones
	opRefund                 // Node refunds one of the requests that it has admitted
	opReset                  // bucket `other` is reset
	opHandBack               // bucket `other` returns to its original ID after a reset
	opForget                 // the log drops the reset of bucket `other`, if the bucket has long had its original ID again
	opStall                  // if `a` is 1, Node's disk stalls and its high-water mark stops rising; if `a` is 0, the disk recovers
	opDie                    // Node will be killed at the `a`-th write to its records file from now
	opDepart                 // Node begins to leave permanently, and stops spending and lending
	opHandOff                // the leaving Node sends its handoff to node `other`; if `a` is 1, the acknowledgement is lost
	opLeave                  // the log commits Node's leave; `a` selects the handoff, counting back from the newest
	opLoseHandoffs           // Node loses the files of the handoffs that it has stored
	opHoard                  // Node gets one request that costs `a` % of the limit or burst of bucket `other`
	opDrain                  // every node gets requests for bucket `other` until it refuses them
	opGovern                 // time advances to `a` milliseconds after the newest roster takes effect
	opSummarize              // Node asks all nodes that it reaches when they last spent from their token buckets
	opRaise                  // the cluster's level rises to 16
	opRestart                // Node stops cleanly, and starts again with its stamps

	// These operations need SimOptions.afterStep (see loss_test.go).

	opAdopt   // node `other` becomes the heir of Node, which was removed without a handoff
	opReport  // the running nodes report their losses
	opRestore // an operator restores the lost shares
	opRecover // all faults end, an operator restores the lost shares, and clients get their limits

	// These operations need SimOptions.afterStep too (see steady_test.go).

	opSteady // `a` milliseconds pass, in which a client sends evenly at `b` % of its limit
	opLose   // Node is killed, and its counters are gone for good
	opSettle // an operator restores the shares that the account lists, if there are any
	opClaim  // the client takes all that it can get, which must be the rest of its limit
)

var opNames = [...]string{
	"advance", "edge", "take", "horizon", "leader", "join", "remove", "replace", "reorder", "learn", "late", "limit", "crash",
	"start", "clock", "pause", "resume", "cut", "split", "heal", "net", "replay", "news", "sweep", "refund", "reset",
	"hand back", "forget", "stall", "die", "depart", "bequeath", "leave", "lose lists", "hoard", "drain", "govern", "summary",
	"write off", "raise", "restart", "adopt", "report", "restore", "recover", "steady", "lose", "settle", "claim",
}

// In an opTake step, these values of Step.Node spread the requests over several nodes.
const (
	toAttacker = -1 // the client moves to the next node after each refusal
	toTurns    = -2 // the requests go to the nodes in turn
	toAny      = -3 // each request goes to a random node
	toZipf     = -4 // most requests go to the first few nodes
)

// In an opTake step, these values of Step.other choose the buckets at random.
const (
	someBucket  = -1 // each request charges one random bucket
	zipfBucket  = -2 // most requests charge one of the first few buckets
	manyBuckets = -3 // each request charges a random set of buckets
)

// Step is one step of a schedule. The comment of each op says what Node, other, a and b mean.
type Step struct {
	Op          op
	Node, other int
	a, b        int64
	Seed        uint64
}

func (st Step) String() string {
	return fmt.Sprintf("%s node=%d other=%d a=%d b=%d seed=%d", opNames[st.Op], st.Node, st.other, st.a, st.b, st.Seed)
}

// schedule is a complete, repeatable simulation. It holds the cluster's options and the steps to execute.
type schedule struct {
	Seed  uint64
	Opt   SimOptions
	Steps []Step
}

// Run executes the schedule up to the first violation of an invariant, and returns the simulation. If tracing is true, the
// simulation's Trace lists all steps and events.
func (p *schedule) Run(tracing bool) *Sim {
	s := New(p.Seed, p.Opt)
	s.tracing = tracing
	for _, st := range p.Steps {
		if s.tracing {
			s.Trace = append(s.Trace, fmt.Sprintf("%d %s", s.Now, st))
		}
		if s.Do(st); p.Opt.afterStep != nil {
			p.Opt.afterStep(s, st)
		}
		if s.Failure != "" {
			return s
		}
	}
	if p.Opt.Ending {
		s.pcg.Seed(p.Seed, 99)
		end(s)
	}
	return s
}

// Do executes one step. It seeds the simulation's random numbers with st.Seed, so that the step does not depend on the random
// numbers that earlier steps used.
func (s *Sim) Do(st Step) {
	s.pcg.Seed(st.Seed, 77)
	var n *SimNode
	if st.Node >= 0 {
		n = s.Nodes[st.Node%len(s.Nodes)]
	}
	runs := n != nil && n.Up && !n.paused
	switch st.Op {
	case opAdvance:
		s.Advance(st.a)
	case opEdge:
		w := rule.Span(s.Buckets[st.other].Rule.Window * 1000)
		to := w.End(w.At(s.Now)) - st.a
		if to <= s.Now {
			to += w.Length()
		}
		s.Advance(to - s.Now)
	case opTake:
		s.takes(st)
	case opHorizon:
		s.CommitHorizon(st.a)
	case opLeader:
		s.Leader = st.Node
	case OpJoin:
		if st.Node >= len(s.Nodes) {
			n = s.AddNode()
			n.Offset = st.a
			s.Start(n, StartKeep)
		}
		if !slices.Contains(s.Members, n.Index) && !n.left {
			s.Members = append(slices.Clone(s.Members), n.Index)
			s.CommitRoster()
		}
	case OpRemove:
		if i := slices.Index(s.Members, n.Index); i >= 0 && len(s.Members) > 1 {
			s.Members = slices.Delete(slices.Clone(s.Members), i, i+1)
			s.CommitRoster()
		}
	case OpReplace:
		if i := slices.Index(s.Members, n.Index); i >= 0 {
			m := s.AddNode()
			m.Offset = st.a
			s.Start(m, StartKeep)
			s.Members = slices.Clone(s.Members)
			s.Members[i] = m.Index
			s.CommitRoster()
		}
	case opReorder:
		s.Members = slices.Clone(s.Members)
		s.Rng.Shuffle(len(s.Members), func(i, j int) { s.Members[i], s.Members[j] = s.Members[j], s.Members[i] })
		s.CommitRoster()
	case opLearn:
		s.learn(n, int(st.a))
	case opLate:
		n.Late = st.a == 1
	case opLimit:
		if s.Buckets[st.other].Rule.Algorithm == rule.TokenBucket {
			endWaits(s) // Let the waiting requests finish under the rule with which they arrived.
		}
		s.earlier[st.other] = s.Buckets[st.other].Rule
		s.Buckets[st.other].Rule.Limit = st.a
		if s.Buckets[st.other].Rule.Algorithm == rule.TokenBucket {
			s.Buckets[st.other].Rule.Burst = st.b
		}
		inForce(s, st.other)
	case opCrash:
		s.Kill(n)
	case opStart:
		if !n.Up && !n.removed {
			n.Applied = max(min(n.Applied, 1), n.Applied-int(st.b))
			s.Start(n, int(st.a))
		}
	case opClock:
		n.Offset = st.a
	case OpPause:
		if n.Up && !n.paused {
			n.paused, n.since = true, s.Now
		}
	case OpResume:
		s.resume(n)
	case opCut:
		s.Cut[[2]int{n.Index, st.other % len(s.Nodes)}] = true
		if st.a == 1 {
			s.Cut[[2]int{st.other % len(s.Nodes), n.Index}] = true
		}
	case opSplit:
		side := make([]bool, len(s.Nodes))
		for i := range side {
			side[i] = s.Rng.IntN(2) == 0
		}
		for i := range side {
			for j := range side {
				if side[i] != side[j] {
					s.Cut[[2]int{i, j}] = true
				}
			}
		}
	case opHeal:
		clear(s.Cut)
	case opNet:
		s.loss, s.repeat, s.delay = int(st.a), int(st.b), int64(st.other)
	case opReplay:
		for range st.a {
			if len(s.old) > 0 {
				s.post(s.old[s.Rng.IntN(len(s.old))], s.Rng.Int64N(10))
			}
		}
	case opGossip:
		if runs {
			s.SendUpdates(n)
		}
	case opSweep:
		if runs {
			s.sweep(n)
		}
	case opRefund:
		if runs {
			s.Refund(n)
		}
	case opReset:
		s.CommitReset(st.other)
	case opHandBack:
		s.CommitHandBack(st.other)
	case opForget:
		s.commitForget(st.other)
	case opStall:
		n.stalled = st.a == 1
	case opDie:
		n.dying = int(st.a)
	case opDepart:
		if runs && len(s.Members) > 1 {
			Depart(s, n)
		}
	case opHandOff:
		HandOff(s, n, s.Nodes[st.other%len(s.Nodes)], st.a == 1)
	case opLeave:
		CommitLeave(s, n, int(st.a))
	case opLoseHandoffs:
		n.handoffs = nil
	case opHoard:
		if runs {
			s.Attempt(n, s.NewRequest([]int{st.other}, func(most int64) int64 { return max(most*st.a/100, 1) }, false))
		}
	case opRaise:
		s.RaiseLevel()
	case opRestart:
		if runs {
			s.Restart(n)
		}
	case opSummarize:
		TakeSummary(s, n)
	case opDrain:
		s.Drain(st.other)
	case opGovern:
		rosters := s.Log[len(s.Log)-1].Rosters
		s.Advance(max(rosters[len(rosters)-1].FromMillis+st.a-s.Now, 0))
	}
}

// resume ends n's pause, and delivers the packets that arrived meanwhile.
func (s *Sim) resume(n *SimNode) {
	if !n.paused {
		return
	}
	n.paused = false
	if s.opt.dozing {
		n.dozed += s.Now - n.since
	}
	buffer := n.buffer
	n.buffer = nil
	for _, p := range buffer {
		s.hand(p)
	}
	s.retry(n)
}

// planner generates a random schedule.
type planner struct {
	rng   *rand.Rand
	p     schedule
	rates rates
	total int // the number of nodes that the schedule has created so far
}

// rates says how often each fault occurs in a schedule. Unless a field says otherwise, its value is the chance per thousand in
// each round of steps.
type rates struct {
	crash    int   // a node is killed
	reboot   int   // the percentage of restarts at which the records are invalid or missing
	rosters  int   // the roster changes
	limits   int   // a bucket's limit changes
	resets   int   // a bucket is reset, or returns to its original ID after a reset
	clocks   int   // a node's clock is set to a new offset of at most rates.skew
	skew     int64 // the maximum offset of a clock from the true time, in milliseconds
	late     int   // the leader changes, or a node starts or stops lagging behind the log
	stalls   int   // a disk stalls or recovers
	cuts     int   // the network is cut or heals
	pauses   int   // a node pauses
	replays  int   // old packets are delivered again
	horizons int   // the percentage of rounds in which the leader raises the horizon
	refunds  int   // a node refunds a request
	stale    int   // the percentage of opTake steps that use an old reading of the clock
	leaves   int   // a node leaves permanently
	jumps    int   // a node's clock jumps by far more than rates.skew
}

func (g *planner) pick(v ...int) int { return v[g.rng.IntN(len(v))] }

func (g *planner) chance(perMille int) bool { return g.rng.IntN(1000) < perMille }

// add appends a step to the schedule, and gives the step its own random seed.
func (g *planner) add(st Step) {
	st.Seed = g.rng.Uint64() >> 40
	g.p.Steps = append(g.p.Steps, st)
}

// RandomSchedule generates a schedule from a seed. The seed determines the cluster, the buckets, the load and the faults.
func RandomSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 5)), p: schedule{Seed: seed}}
	switch g.rng.IntN(12) {
	case 0:
		return g.scenes()
	case 1:
		return g.subwindowScenes()
	}
	switch seed % 16 {
	case 0:
		return g.slowScenes()
	case 8:
		return g.calendars()
	}
	rounds := 40 + g.rng.IntN(140)
	o := &g.p.Opt
	switch k := g.rng.IntN(1000); {
	case k < 500:
		o.Nodes = 2 + g.rng.IntN(2)
	case k < 900:
		o.Nodes = 2 + g.rng.IntN(7)
	case k < 970:
		o.Nodes = 9 + g.rng.IntN(12)
	case k < 995:
		o.Nodes = 1
	case k < 999:
		o.Nodes, rounds = 21+g.rng.IntN(40), 40
	default:
		o.Nodes, rounds = 61+g.rng.IntN(140), 20
	}
	g.total = o.Nodes
	r := &g.rates
	o.Calm = g.rng.IntN(5) == 0
	o.Ending = g.rng.IntN(8) == 0 && o.Nodes <= 20
	o.loss, o.repeat, o.Delay = g.pick(0, 0, 5, 30), g.pick(0, 10, 30), int64(g.pick(1, 5, 50, 3000))
	o.Slots = g.pick(2, 8, 64, 64)
	o.Full = g.pick(0, 0, 1, table.UnpackedPerShard)
	crowd := g.rng.IntN(6) == 0 && !o.Calm
	r.horizons = g.pick(10, 33, 33, 60)
	r.cuts, r.pauses, r.replays = g.pick(0, 0, 10, 30), g.pick(0, 0, 10), g.pick(0, 0, 20, 100)
	r.late = g.pick(0, 10, 50)
	r.skew = int64(g.pick(0, 50))
	if !o.Calm {
		r.skew = int64(g.pick(0, 50, 900, 10_000, 70_000))
		r.crash, r.reboot = g.pick(0, 5, 20, 60), g.pick(0, 30, 100)
		r.rosters, r.limits, r.clocks = g.pick(0, 0, 5, 20), g.pick(0, 0, 10), g.pick(0, 5, 30)
		r.resets = g.pick(0, 0, 10, 40)
		r.stalls, r.refunds, r.stale = g.pick(0, 0, 20), g.pick(0, 30), g.pick(0, 0, 5)
		r.leaves = g.pick(0, 0, 0, 10, 40)
		r.jumps = g.pick(0, 0, 0, 10, 30)
		// The log normally does not let a node leave with an outdated handoff. That check only keeps inherited shares from being
		// wasted, so the limit must also hold without the check.
		o.anyLeave = g.rng.IntN(4) == 0
	}
	o.Skew = r.skew
	var tokens []int
	for i := range 1 + g.rng.IntN(3) {
		b := SimBucket{Rule: rule.Rule{
			Limit:     int64(g.pick(1, 2, 3, 4, 6, 10, 10, 20, 20, 100, 1000, 1e12)),
			Window:    int64(g.pick(1, 2, 10, 10, 60, 60, 60, 120, 120, 3600, 86_400, 2_592_000)),
			Algorithm: rule.Algorithm(1 + g.rng.IntN(3)),
		}}
		if b.Rule.Algorithm == rule.TokenBucket {
			b.Rule.Burst = g.burst(b.Rule.Limit)
			b.Rule.Window = int64(g.pick(1, 1, 1, 2, 10, 60, 3600, 2_592_000))
			tokens = append(tokens, i)
		}
		b.ID = rule.NewBucketID(&[16]byte{1}, "policy", b.Rule, []byte{byte(i)})
		if crowd {
			o.perShard = 1
			b.ID[15] = 7
		}
		o.Buckets = append(o.Buckets, b)
	}
	if len(tokens) > 0 && (r.skew > 900 || r.jumps > 0) {
		r.rosters, r.leaves = 0, 0 // Token buckets support roster changes only while the clocks differ little.
	}
	if len(tokens) > 0 && r.limits > 0 {
		r.stale = 0 // With an old clock reading, the check of token buckets would apply the wrong rule.
	}
	for round := 0; round < rounds; {
		// Each phase uses one load pattern for several rounds.
		phase := 10 + g.rng.IntN(40)
		pattern := g.rng.IntN(8)
		sticky := g.rng.IntN(g.total)
		for ; phase > 0 && round < rounds; phase, round = phase-1, round+1 {
			g.time()
			g.faults()
			g.load(pattern, sticky)
			if len(tokens) > 0 && !o.Calm && g.rng.IntN(12) == 0 {
				g.bout(tokens[g.rng.IntN(len(tokens))])
			}
		}
	}
	return &g.p
}

func (g *planner) anyBucket() int { return g.rng.IntN(len(g.p.Opt.Buckets)) }

// time adds a step that advances the time, usually by a few milliseconds.
func (g *planner) time() {
	w := g.p.Opt.Buckets[g.anyBucket()].Rule.Window * 1000
	switch g.rng.IntN(24) {
	case 0:
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(w/3 + 1)})
	case 1:
		g.add(Step{Op: opEdge, other: g.anyBucket(), a: g.rng.Int64N(40)})
	case 2:
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(2000)})
	default:
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(6)})
	}
}

// faults adds the faults and the background work of one round, at random according to g.rates.
func (g *planner) faults() {
	r := &g.rates
	node := g.rng.IntN(g.total)
	if g.rng.IntN(100) < r.horizons {
		g.add(Step{Op: opHorizon, a: 2000 + g.rng.Int64N(4000)})
	}
	if r.rosters > 0 && g.chance(r.rosters) {
		switch g.rng.IntN(4) {
		case 0:
			if g.rng.IntN(2) == 0 && g.total < 200 {
				node = g.total
				g.total++
			}
			g.add(Step{Op: OpJoin, Node: node, a: g.offset()})
		case 1:
			g.add(Step{Op: OpRemove, Node: node})
		case 2:
			g.add(Step{Op: OpReplace, Node: node, a: g.offset()})
			g.total++
		default:
			g.add(Step{Op: opReorder})
		}
		if g.rng.IntN(3) == 0 { // Sometimes a second change of the roster follows at once.
			g.add(Step{Op: OpRemove, Node: g.rng.IntN(g.total)})
		}
	}
	if g.chance(r.leaves) {
		g.leave(node)
	}
	if g.chance(r.late) {
		g.add(Step{Op: opLeader, Node: g.rng.IntN(g.total)})
	}
	if g.chance(r.late) {
		g.add(Step{Op: opLate, Node: node, a: int64(g.pick(0, 1, 1))})
	}
	if r.late > 0 && g.rng.IntN(6) == 0 {
		g.add(Step{Op: opLearn, Node: g.rng.IntN(g.total), a: 1 + g.rng.Int64N(4)})
	}
	if g.chance(r.limits) {
		b := g.anyBucket()
		limit := 1 + g.rng.Int64N(24)
		if g.rng.IntN(3) == 0 {
			limit = 1 + g.rng.Int64N(2*g.p.Opt.Buckets[b].Rule.Limit)
		}
		limit = min(limit, rule.MaxLimit)
		g.add(Step{Op: opLimit, other: b, a: limit, b: g.burst(limit)})
	}
	if g.chance(r.resets) {
		g.add(Step{Op: opReset, other: g.anyBucket()})
	}
	if g.chance(r.resets) {
		g.add(Step{Op: opHandBack, other: g.anyBucket()})
	}
	if g.chance(r.resets) {
		g.add(Step{Op: opForget, other: g.anyBucket()})
	}
	if r.skew > 0 && g.chance(r.clocks) {
		g.add(Step{Op: opClock, Node: node, a: g.offset()})
		// Deliver old packets again. The node must not credit a loan twice, even if it has dropped the loan's window.
		if r.replays > 0 && g.rng.IntN(2) == 0 {
			g.add(Step{Op: opReplay, a: 16})
			g.add(Step{Op: opAdvance, a: 10})
			g.add(Step{Op: opTake, Node: node, other: someBucket, a: 4})
		}
	}
	if g.chance(r.jumps) {
		g.jump(node)
	}
	if g.chance(r.crash) {
		g.crash(node)
	}
	if g.chance(r.stalls) {
		g.add(Step{Op: opStall, Node: node, a: int64(g.pick(0, 1))})
		if g.rng.IntN(2) == 0 { // Advance the time until the clock is near the high-water mark.
			g.add(Step{Op: opAdvance, a: 3500 + g.rng.Int64N(2000)})
		}
	}
	if g.chance(r.pauses) {
		g.add(Step{Op: OpPause, Node: node})
		if g.rng.IntN(2) == 0 {
			g.add(Step{Op: opAdvance, a: g.rng.Int64N(5000)})
		}
	}
	if r.pauses > 0 && g.rng.IntN(20) == 0 {
		g.add(Step{Op: OpResume, Node: g.rng.IntN(g.total)})
	}
	if g.chance(r.cuts) {
		switch g.rng.IntN(5) {
		case 0:
			g.add(Step{Op: opSplit})
		case 1:
			g.add(Step{Op: opHeal})
		default: // Cut the link between two nodes, in one direction or both. Other nodes still reach both of them.
			g.add(Step{Op: opCut, Node: node, other: g.rng.IntN(g.total), a: int64(g.pick(0, 1))})
		}
	}
	if g.chance(2) {
		g.add(Step{Op: opNet, a: int64(g.pick(0, 10, 50)), b: int64(g.pick(0, 30)), other: g.pick(0, 20, 3000)})
	}
	if g.chance(r.replays) {
		g.add(Step{Op: opReplay, a: 1 + g.rng.Int64N(8)})
	}
	if g.rng.IntN(8) == 0 {
		g.add(Step{Op: opGossip, Node: g.rng.IntN(g.total)})
	}
	if g.rng.IntN(10) == 0 {
		g.add(Step{Op: opSweep, Node: g.rng.IntN(g.total)})
	}
	if g.chance(r.refunds) {
		g.add(Step{Op: opRefund, Node: g.rng.IntN(g.total)})
	}
}

// offset returns a random clock offset in milliseconds, within g.rates.skew of the true time.
func (g *planner) offset() int64 {
	if g.rates.skew == 0 {
		return 0
	}
	return g.rng.Int64N(2*g.rates.skew+1) - g.rates.skew
}

// jump adds steps in which the given node's clock is wrong for a while, by up to months. Meanwhile, the node may become the
// leader or restart. After the clock is corrected, the true time may advance to the time that the wrong clock showed.
func (g *planner) jump(node int) {
	b := g.anyBucket()
	w := g.p.Opt.Buckets[b].Rule.Length() * 1000
	by := int64(g.pick(int(w/2), int(w), int(2*w), int(3*w), 60_000, 3_600_000, 8*3_600_000, 49*3_600_000, 40*86_400_000))
	by += g.rng.Int64N(w/4 + 1)
	back := g.rng.IntN(5) == 0 // true if the clock jumps backwards
	if back {
		by = -by
	}
	spend := func(node int) {
		for range 1 + g.rng.IntN(3) {
			g.add(Step{Op: opAdvance, a: 1 + g.rng.Int64N(20)})
			g.add(Step{Op: opTake, Node: node, other: b, a: 1 + g.rng.Int64N(20)})
		}
	}
	if g.rng.IntN(2) == 0 {
		spend(node)
	}
	if g.rng.IntN(3) == 0 {
		g.add(Step{Op: opLeader, Node: node})
	}
	starts := g.rates.crash > 0 && g.rng.IntN(3) == 0
	if starts {
		g.add(Step{Op: opCrash, Node: node})
	}
	g.add(Step{Op: opClock, Node: node, a: by + g.offset()})
	if starts {
		g.add(Step{Op: opStart, Node: node, a: int64(g.pick(StartKeep, StartKeep, StartReboot))})
	}
	g.add(Step{Op: opHorizon, a: 4000})
	spend(node)
	switch g.rng.IntN(4) {
	case 0: // Advance the time until the node has dropped expired windows.
		g.add(Step{Op: opAdvance, a: 2*min(w, 60_000) + 4000})
		g.add(Step{Op: opHorizon, a: 4000})
		g.add(Step{Op: opSweep, Node: node})
		spend(node)
	case 1:
		g.add(Step{Op: opAdvance, a: 5000})
	}
	if g.rng.IntN(8) == 0 {
		return // The clock stays wrong, unless a later step sets it.
	}
	if g.rates.crash > 0 && g.rng.IntN(4) == 0 {
		g.crash(node)
	}
	g.add(Step{Op: opClock, Node: node, a: g.offset()})
	g.add(Step{Op: opHorizon, a: 4000})
	spend(node)
	if g.rates.crash > 0 && g.rng.IntN(4) == 0 {
		g.crash(node)
	}
	if !back && g.rng.IntN(2) == 0 {
		g.add(Step{Op: opAdvance, a: max(by-g.rng.Int64N(3000), 0)})
		g.add(Step{Op: opHorizon, a: 4000})
		for range 3 {
			spend(node)
		}
		spend(toTurns)
	}
}

// crash adds steps that kill the given node, sometimes in the middle of writing a record. Usually the node then restarts.
func (g *planner) crash(node int) {
	if g.rng.IntN(2) == 0 {
		g.add(Step{Op: opDie, Node: node, a: 1 + g.rng.Int64N(int64(g.pick(2, 20)))})
		g.add(Step{Op: opTake, Node: node, other: g.pick(someBucket, manyBuckets), a: 1 + g.rng.Int64N(4)})
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(20)}) // The node may also die while it lends to a peer.
	}
	g.add(Step{Op: opCrash, Node: node})
	if g.rates.skew > 0 && g.rates.clocks > 0 && g.rng.IntN(3) == 0 {
		g.add(Step{Op: opClock, Node: node, a: g.offset()})
	}
	switch g.rng.IntN(6) {
	case 0: // The node stays down, unless a later step starts it.
		return
	case 1:
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(3000)})
	}
	how := StartKeep
	if g.rng.IntN(100) < g.rates.reboot {
		how = g.pick(StartReboot, StartReboot, startGone)
	} else if g.rng.IntN(10) == 0 {
		how = StartResized
	}
	g.add(Step{Op: opStart, Node: node, a: int64(how), b: g.rng.Int64N(4)})
}
