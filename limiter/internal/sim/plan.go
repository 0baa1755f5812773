package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// op is what one step of a schedule does. A step that makes no sense where it stands (a start of a node that runs) does
// nothing, so that any part of a schedule is a schedule.
type op uint8

const (
	opAdvance   op = iota // a milliseconds pass
	opEdge                // time moves to a milliseconds before the next edge of bucket other's window
	opTake                // a requests at node, or where toX says, for bucket other or someX, by a clock read b milliseconds ago
	opHorizon             // the leader commits a horizon a milliseconds ahead of its clock
	opLeader              // node leads from now on
	OpJoin                // node joins the roster, and starts if it never ran
	OpRemove              // node is removed, whether it runs or not
	OpReplace             // node is removed and a new one joins in its place, in one entry
	opReorder             // the roster is committed anew in another order
	opLearn               // node applies a more entries of the log
	opLate                // from now on node learns of entries only by opLearn (a = 1), or as they come (a = 0)
	opLimit               // bucket other's limit is a from now on, and its burst b
	opCrash               // kill -9
	opStart               // node starts as a says (StartKeep and others), having lost the last b entries that it applied
	opClock               // node's clock is a milliseconds ahead of the true time from now on
	OpPause               // node stops; its clock goes on, and what is sent to it waits
	OpResume              // and goes on
	opCut                 // packets from node to other are lost; with a = 1 both ways
	opSplit               // the nodes are cut in two groups
	opHeal                // nothing is cut any more
	opNet                 // a per cent of packets are lost, b per cent repeated, other milliseconds delay at most
	opReplay              // a packets of any age are sent again
	opNews                // node sends its counters
	opSweep               // node forgets what has ended
	opRefund              // node gives back the units of an admitted request
	opReset               // bucket other is reset
	opHandBack            // bucket other gets its first name back
	opForget              // the reset of bucket other is forgotten, if it was handed back long ago
	opStall               // node's disk takes no mark (a = 1), or does again
	opDie                 // node is killed at the a-th store to its records from now on
	opDepart              // node leaves for good: from now on it spends and gives nothing
	opBequeath            // node, which is leaving, hands its list to other; with a = 1 it gets lost on the way
	opLeave               // one of the lists that node handed over (a from the last one back) is committed with its heir
	opLoseLists           // node's files with what it inherited are gone
	opHoard               // node is asked for a per cent of bucket other's limit or burst at once
	opDrain               // every node is asked for bucket other until it refuses
	opGovern              // time moves to a milliseconds after the newest roster begins to govern
	opCensus              // node takes a census
	opWriteOff            // other inherits what node, which is out of the roster, has not pledged
)

var opNames = [...]string{"advance", "edge", "take", "horizon", "leader", "join", "remove", "replace", "reorder", "learn", "late",
	"limit", "crash", "start", "clock", "pause", "resume", "cut", "split", "heal", "net", "replay", "news", "sweep", "refund", "reset", "hand back",
	"forget", "stall", "die", "depart", "bequeath", "leave", "lose lists", "hoard", "drain", "govern", "census", "write off"}

const (
	toAttacker = -1 // goes to another node at each refusal
	toTurns    = -2 // round robin
	toAny      = -3 // each request at random: a flash crowd
	toZipf     = -4 // most at the first nodes

	someBucket  = -1
	zipfBucket  = -2
	manyBuckets = -3 // all of several at once, or none
)

type Step struct {
	Op          op
	Node, other int
	a, b        int64
	Seed        uint64
}

func (st Step) String() string {
	return fmt.Sprintf("%s node=%d other=%d a=%d b=%d seed=%d", opNames[st.Op], st.Node, st.other, st.a, st.b, st.Seed)
}

type schedule struct {
	Seed  uint64
	Opt   SimOptions
	Steps []Step
}

// Run does the whole schedule, or up to the first violation.
func (p *schedule) Run(tracing bool) *Sim {
	s := New(p.Seed, p.Opt)
	s.tracing = tracing
	for _, st := range p.Steps {
		if s.tracing {
			s.Trace = append(s.Trace, fmt.Sprintf("%d %s", s.Now, st))
		}
		s.Do(st)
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
			endWaits(s) // what waits is decided by the rule that it came under, and waits no longer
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
		if !n.Up {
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
	case opNews:
		if runs {
			s.News(n)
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
	case opBequeath:
		Bequeath(s, n, s.Nodes[st.other%len(s.Nodes)], st.a == 1)
	case opLeave:
		CommitLeave(s, n, int(st.a))
	case opLoseLists:
		n.lists = nil
	case opHoard:
		if runs {
			s.Attempt(n, s.NewRequest([]int{st.other}, func(most int64) int64 { return max(most*st.a/100, 1) }, false))
		}
	case opWriteOff:
		s.WriteOff(n, s.Nodes[st.other%len(s.Nodes)])
	case opCensus:
		Census(s, n)
	case opDrain:
		s.Drain(st.other)
	case opGovern:
		rosters := s.Log[len(s.Log)-1].Rosters
		s.Advance(max(rosters[len(rosters)-1].FromMillis+st.a-s.Now, 0))
	}
}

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

// planner writes schedules.
type planner struct {
	rng   *rand.Rand
	p     schedule
	rates rates
	total int // nodes ever
}

// rates are the faults of one schedule: chances in a thousand for each round of steps, unless said otherwise.
type rates struct {
	crash, reboot int // reboot: per cent of the starts
	rosters       int
	limits        int
	resets        int
	clocks        int
	skew          int64
	late          int
	stalls        int
	cuts          int
	pauses        int
	replays       int
	horizons      int // per cent of rounds
	refunds       int
	stale         int // per cent of requests' steps
	leaves        int
	jumps         int
}

func (g *planner) pick(v ...int) int { return v[g.rng.IntN(len(v))] }

func (g *planner) chance(perMille int) bool { return g.rng.IntN(1000) < perMille }

func (g *planner) add(st Step) {
	st.Seed = g.rng.Uint64() >> 40
	g.p.Steps = append(g.p.Steps, st)
}

// RandomSchedule makes the schedule of a seed.
func RandomSchedule(seed uint64) *schedule {
	g := &planner{rng: rand.New(rand.NewPCG(seed, 5)), p: schedule{Seed: seed}}
	switch g.rng.IntN(12) {
	case 0:
		return g.scenes()
	case 1:
		return g.partScenes()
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
	o.Full = g.pick(0, 0, 1, table.FullPerShard)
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
		o.anyLeave = g.rng.IntN(4) == 0 // the refusal saves what was inherited, not the limit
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
		r.rosters, r.leaves = 0, 0 // token buckets change their rosters only among clocks within the skew bound
	}
	if len(tokens) > 0 && r.limits > 0 {
		r.stale = 0 // which rule was in force when, goes by the true time
	}
	for round := 0; round < rounds; {
		// A phase of one load pattern.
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
		if g.rng.IntN(3) == 0 { // the next may follow at once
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
		if r.replays > 0 && g.rng.IntN(2) == 0 { // what it was lent once, and may have forgotten, comes again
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
		if g.rng.IntN(2) == 0 { // until the clock comes near the mark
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
		default: // one way, or a pair both of whom a third still hears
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
		g.add(Step{Op: opNews, Node: g.rng.IntN(g.total)})
	}
	if g.rng.IntN(10) == 0 {
		g.add(Step{Op: opSweep, Node: g.rng.IntN(g.total)})
	}
	if g.chance(r.refunds) {
		g.add(Step{Op: opRefund, Node: g.rng.IntN(g.total)})
	}
}

func (g *planner) offset() int64 {
	if g.rates.skew == 0 {
		return 0
	}
	return g.rng.Int64N(2*g.rates.skew+1) - g.rates.skew
}

// jump lets a clock be wrong for a while, by up to months; the node may lead meanwhile, or start. Then time may come to where the clock was.
func (g *planner) jump(node int) {
	b := g.anyBucket()
	w := g.p.Opt.Buckets[b].Rule.Length() * 1000
	by := int64(g.pick(int(w/2), int(w), int(2*w), int(3*w), 60_000, 3_600_000, 8*3_600_000, 49*3_600_000, 40*86_400_000))
	by += g.rng.Int64N(w/4 + 1)
	back := g.rng.IntN(5) == 0 // it is behind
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
	case 0: // until windows were dropped
		g.add(Step{Op: opAdvance, a: 2*min(w, 60_000) + 4000})
		g.add(Step{Op: opHorizon, a: 4000})
		g.add(Step{Op: opSweep, Node: node})
		spend(node)
	case 1:
		g.add(Step{Op: opAdvance, a: 5000})
	}
	if g.rng.IntN(8) == 0 {
		return // it stays wrong, unless another step sets it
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

func (g *planner) crash(node int) {
	if g.rng.IntN(2) == 0 {
		g.add(Step{Op: opDie, Node: node, a: 1 + g.rng.Int64N(int64(g.pick(2, 20)))})
		g.add(Step{Op: opTake, Node: node, other: g.pick(someBucket, manyBuckets), a: 1 + g.rng.Int64N(4)})
		g.add(Step{Op: opAdvance, a: g.rng.Int64N(20)}) // or while it gives
	}
	g.add(Step{Op: opCrash, Node: node})
	if g.rates.skew > 0 && g.rates.clocks > 0 && g.rng.IntN(3) == 0 {
		g.add(Step{Op: opClock, Node: node, a: g.offset()})
	}
	switch g.rng.IntN(6) {
	case 0: // it stays down, unless a start meant for another crash comes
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
