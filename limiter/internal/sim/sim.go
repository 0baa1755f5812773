// Package sim is the limiter's simulator, and the fixtures that the tests of several packages share. Only tests import it.
//
// It runs real ledgers through a schedule of requests and faults, on a simulated clock, network and disk. It checks the limit
// at every admission. A schedule is made from a seed, so every failure can be repeated, and a failing schedule is shrunk to its
// essential steps.
package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The simulator drives 1 to 200 ledgers through a schedule (sim_plan_test.go), with the load of sim_load_test.go and the
// network of sim_net_test.go. Packets are lost, repeated, delayed and reordered. Nodes pause, leave, and die between any two
// stores. Clocks jump, disks stall, and rosters and limits change. Each step has its own randomness, so sim_shrink_test.go can
// leave steps out.
//
// I1 is the invariant that no limit is exceeded. It is checked at each admission: no run of parts holds more than the highest
// limit in force in it. I6 is in sim_fair_test.go. Token buckets are compared with
// one exact bucket in true time; sim_scene_test.go stages their loans. Their rosters change only while clocks are within the
// skew bound.
//
// In calm schedules, Remaining must not rise by more than what slides out. One schedule in eight ends at rest
// (sim_end_test.go).

type SimOptions struct {
	Nodes      int // at first; steps may let more join
	Buckets    []SimBucket
	loss       int // per cent of packets
	repeat     int
	Delay      int64 // milliseconds at most
	Skew       int64 // clocks are at first at most so far from the true time
	Slots      int   // of each records file
	perShard   int   // buckets in a shard, 0 for plenty
	Full       int   // of these in full form after a call, as far as they can be packed
	Calm       bool  // nothing happens that could make Remaining rise
	Ending     bool  // check at the end what holds of a cluster at rest
	Unsafely   func(l *ledger.Ledger)
	anyBoot    bool // records of another boot are believed
	dozing     bool // the nodes' monotonic clocks stand still while they pause
	lateMark   bool // the persisted mark is where the clock is, not ahead of it
	oneStretch bool // the time before the clock last jumped is not persisted
	Pledges    bool
	unfenced   bool // the log takes pledges of a node that has an heir
	crowded    bool // the token files are full
	noUptime   bool // the machines do not tell how long they have run
	anyLeave   bool // the log takes a leave though its list knows nothing of what the leaver inherited since
}

type SimBucket struct {
	ID   rule.BucketID
	Rule rule.Rule
}

type simRequest struct {
	on       []int // the buckets' indexes
	Charges  []rule.Charge
	Verdicts []rule.Verdict
	W        *table.Waiter
	since    int64
	looked   int64 // when it was last tried
	stale    int64 // milliseconds between the reading of the clock and the decision
	windows  []SimKey
	spends   []*simSpend // an admission of a token bucket
}

type SimNode struct {
	Index   int
	ID      string
	Led     *ledger.Ledger
	debts   *debt.Collector // nil in schedules without debts
	disk    simDisk         // of debts
	Inc     uint64
	boot    int
	Offset  int64 // of its clock
	dozed   int64 // milliseconds by which its monotonic clock is behind, and since when it is paused
	since   int64
	past    []clock.Epoch // persisted
	words   []uint64
	synced  []uint64 // words as they were last on disk
	slots   int
	Applied int
	Up      bool
	paused  bool
	Late    bool     // learns of log entries only when told
	stalled bool     // its disk takes no mark
	dying   int      // dies at so many stores to its records from now on, 0 for not
	corpse  []uint64 // its records when it did
	Leaving bool     // persisted
	left    bool     // a log entry says so
	offers  []simOffer
	pledges []rule.Pledge       // in the log
	lists   map[[32]byte][]byte // what leavers handed over, as stored
	buffer  []simPacket
	Waiting []*simRequest
	Done    []simRequest // admitted, refundable
	said    map[int]simSaid
}

// simSaid is the last Remaining that a node named for a bucket.
type simSaid struct{ n, remaining, ms, limit int64 }

type simTally struct {
	Used  int64
	limit int64 // the highest in force
}

type Sim struct {
	opt     SimOptions
	pcg     *rand.PCG
	Rng     *rand.Rand
	Now     int64
	Horizon int64
	Leader  int
	Members []int        // the newest roster, in order
	Log     []rule.State // the replicated state after each entry
	Nodes   []*SimNode
	Buckets []SimBucket
	earlier []rule.Rule // of each bucket before its last change
	tokens  map[SimName]*simTokens
	force   []simForce
	names   map[rule.BucketID]SimName
	handed  []simHandBack
	Cut     map[[2]int]bool
	loss    int
	repeat  int
	delay   int64
	net     packetHeap
	Bytes   int64
	old     []simPacket // of those sent so far, some
	tally   map[SimKey]*simTally
	Trace   []string
	tracing bool
	Failure string
	turn    int // round robin's
	victim  int // the attacker's present node
	audits  int
	packed  [2]int // buckets found in packed form: of windows, of tokens
	counts  int    // token buckets audited of which two nodes or more were known to count

	Admitted, Refused, Undecided int
	RefusedLate                  int // refused after they waited for shares
}

func (s *Sim) logf(format string, args ...any) {
	if s.tracing {
		s.Trace = append(s.Trace, fmt.Sprintf("%d     ", s.Now)+fmt.Sprintf(format, args...))
	}
}

// fail notes the first violation. What stands before the colon is its kind.
func (s *Sim) fail(format string, args ...any) {
	if s.Failure == "" {
		s.Failure = fmt.Sprintf(format, args...)
		s.logf("%s", s.Failure)
	}
}

const simStart = 1_700_000_040_000

func New(seed uint64, opt SimOptions) *Sim {
	pcg := rand.NewPCG(seed, 77)
	s := &Sim{opt: opt, pcg: pcg, Rng: rand.New(pcg), tally: map[SimKey]*simTally{}, Cut: map[[2]int]bool{},
		loss: opt.loss, repeat: opt.repeat, delay: opt.Delay, Buckets: slices.Clone(opt.Buckets)}
	s.names, s.tokens, s.force = map[rule.BucketID]SimName{}, map[SimName]*simTokens{}, make([]simForce, len(s.Buckets))
	for i, b := range s.Buckets {
		s.earlier = append(s.earlier, b.Rule)
		s.names[b.ID] = SimName{Bucket: i}
	}
	s.Now = simStart + s.Rng.Int64N(120_000)
	s.Members = s.Rng.Perm(opt.Nodes)
	s.CommitRoster()
	for range opt.Nodes {
		n := s.AddNode()
		if opt.Skew > 0 {
			n.Offset = s.Rng.Int64N(2*opt.Skew+1) - opt.Skew
		}
		s.Start(n, StartKeep)
	}
	s.CommitHorizon(2000 + s.Rng.Int64N(4000))
	for _, n := range s.Nodes {
		s.learn(n, len(s.Log))
	}
	return s
}

func (s *Sim) AddNode() *SimNode {
	n := &SimNode{Index: len(s.Nodes), ID: fmt.Sprintf("n%d", len(s.Nodes)), slots: s.opt.Slots}
	s.Nodes = append(s.Nodes, n)
	return n
}

// How a node starts.
const (
	StartKeep    = 0 // on the records that it left
	StartReboot  = 1 // of another boot: the records prove nothing
	startGone    = 2 // the records file is gone
	StartResized = 3 // a records file of another size takes over
)

func (s *Sim) Start(n *SimNode, how int) {
	n.Inc++
	if how == StartReboot {
		n.boot += Btoi(!s.opt.anyBoot)
		s.tear(n)
	}
	if how == startGone {
		n.words = nil
	}
	boot := strconv.Itoa(n.boot)
	c := table.Config{Self: n.ID, Inc: n.Inc, SkewMillis: 1000, MaxBuckets: 16_000, Past: n.past, StartMono: s.Instant(n).Mono}
	c.Boot, _ = table.BootWords(boot)
	c.LostThrough = clock.Unproven(n.past, c.Boot)
	ok := false
	if n.words != nil {
		var lost int64
		if c.Records, c.Restored, lost, ok = table.OpenRecords(slices.Clone(n.words), boot); ok {
			c.LostThrough = lost
		}
	}
	if !ok || how == StartResized {
		// As LoadRecords does with files.
		if how == StartResized {
			n.slots = 2 + (n.slots*3+1)%97
		}
		c.Records = table.NewRecords(make([]uint64, mapped.HeaderWords+n.slots*mapped.SlotWords), n.slots, boot, c.LostThrough)
		c.Records.CopyFrom(c.Restored)
	}
	n.words = c.Records.Words
	n.synced = slices.Clone(n.words)
	c.Pledges = s.opt.Pledges
	c.Tokens = tokenFile(s, n, how, c.Boot)
	n.Led = ledger.New(c)
	n.dying, n.corpse = 0, nil
	words := n.words
	c.Records.Stored = func() {
		if n.dying > 0 {
			if n.dying--; n.dying == 0 {
				n.corpse = slices.Clone(words)
			}
		}
	}
	n.Led.FullPerShard = s.opt.Full
	if s.opt.perShard > 0 {
		n.Led.MaxPerShard = s.opt.perShard
	}
	if s.opt.Unsafely != nil {
		s.opt.Unsafely(n.Led)
	}
	n.Up, n.paused, n.said = true, false, nil
	s.raise(n)
	restoreLeaves(s, n)
	if n.Applied > 0 {
		n.Led.SetState(s.Log[n.Applied-1])
	}
}

// tear leaves of the records what the disk has: of each page what was there at the last start, or what is there now.
func (s *Sim) tear(n *SimNode) {
	if len(n.synced) != len(n.words) {
		return
	}
	for at := mapped.HeaderWords; at < len(n.words); at += mapped.SlotWords {
		if s.Rng.IntN(2) == 0 {
			copy(n.words[at:at+mapped.SlotWords], n.synced[at:])
		}
	}
}

func (s *Sim) raise(n *SimNode) {
	Allow(n.Led, s.Instant(n))
	n.past = slices.Clone(n.Led.History.Load().Epochs)
	if s.opt.lateMark {
		n.past[0].To = s.Clock(n)
	}
	if s.opt.oneStretch {
		n.past = n.past[:1]
	}
}

func (s *Sim) Clock(n *SimNode) int64 { return s.Now + n.Offset }

func (s *Sim) Instant(n *SimNode) rule.Instant {
	return rule.Instant{Millis: s.Clock(n), Mono: (s.Now - n.dozed) * 1e6}
}

func (s *Sim) CommitHorizon(lease int64) {
	leader := s.Nodes[s.Leader%len(s.Nodes)]
	if !leader.Up || leader.paused {
		return
	}
	s.HorizonAt(s.Clock(leader) + lease)
}

func (s *Sim) HorizonAt(g int64) {
	if g > s.Horizon {
		s.Horizon = g
		st := s.Log[len(s.Log)-1]
		st.HorizonMillis = g
		s.Log = append(s.Log, st)
		s.logf("horizon %d", g)
	}
}

func (s *Sim) CommitRoster() {
	var st rule.State
	if len(s.Log) > 0 {
		st = s.Log[len(s.Log)-1]
	}
	r := rule.Roster{Index: uint64(len(s.Log) + 1), FromMillis: s.Horizon}
	for _, i := range s.Members {
		r.Nodes = append(r.Nodes, fmt.Sprintf("n%d", i))
	}
	st.Rosters = append(slices.Clip(st.Rosters), r)
	s.Log = append(s.Log, st)
	s.logf("roster %v from %d", r.Nodes, r.FromMillis)
}

// learn lets n apply up to count more entries of the log.
func (s *Sim) learn(n *SimNode, count int) {
	to := min(n.Applied+count, len(s.Log))
	if to == n.Applied || !n.Up || n.paused {
		return
	}
	n.Applied = to
	n.Led.SetState(s.Log[to-1])
	if !n.stalled && n.Led.History.Load().BehindHorizon(s.Log[to-1].HorizonMillis) {
		s.raise(n)
	}
}

// Key is the window of a request for bucket b at ms by n's clock, in the generation that n knows.
func (s *Sim) Key(n *SimNode, b int, ms int64) SimKey {
	rl := s.Buckets[b].Rule
	name := n.Led.View.Load().Name(s.Buckets[b].ID, rl.Window, ms)
	return SimKey{s.names[name], rule.GridOf(&rl).At(ms)}
}

func (s *Sim) At(k SimKey) *simTally {
	t := s.tally[k]
	if t == nil {
		t = &simTally{}
		s.tally[k] = t
	}
	return t
}

// NewRequest makes a request for the buckets on, at the limits that the node goes by.
func (s *Sim) NewRequest(on []int, cost func(limit int64) int64, old bool) *simRequest {
	r := &simRequest{on: on, W: &table.Waiter{}, since: s.Now}
	for _, i := range on {
		rl := s.Buckets[i].Rule
		if old {
			rl = s.earlier[i] // this node has not heard of the new one yet
		}
		r.Charges = append(r.Charges, rule.Charge{Bucket: s.Buckets[i].ID, Rule: rl, Cost: cost(rule.MaxAtOnce(&rl))})
	}
	r.Verdicts = make([]rule.Verdict, len(on))
	r.windows = make([]SimKey, len(on))
	r.spends = make([]*simSpend, len(on))
	return r
}

// One is a request of one unit of one bucket.
func (s *Sim) One(b int) *simRequest {
	return s.NewRequest([]int{b}, func(int64) int64 { return 1 }, false)
}

func (s *Sim) Attempt(n *SimNode, r *simRequest) rule.Outcome {
	w := r.W
	r.looked = s.Now
	if w != nil && w.Waited && w.Pause() == 0 {
		n.Led.CancelWait(w, r.Charges)
		w = nil
	}
	t := s.Instant(n)
	t.Millis -= r.stale
	t.Mono -= r.stale * 1e6
	if r.W != nil && r.W.Waited {
		t = n.Led.Arrival(r.W, r.Charges, t)
	}
	for i := range r.Charges {
		c := &r.Charges[i]
		r.windows[i] = s.Key(n, r.on[i], t.Millis)
		tally := s.At(r.windows[i])
		tally.limit = max(tally.limit, c.Rule.Limit) // in force from the asking on, not from the answer
	}
	var out wire.Outbox
	outcome, pending := n.Led.Take(t, r.Charges, r.Verdicts, w, &out)
	if s.died(n) {
		return 0
	}
	s.Transmit(n, &out)
	if pending && w.Pause() == 0 {
		return s.Attempt(n, r)
	}
	if pending {
		n.Waiting = append(n.Waiting, r)
		return 0
	}
	s.finish(n, r, outcome)
	return outcome
}

func (s *Sim) retry(n *SimNode) {
	if len(n.Waiting) == 0 {
		return
	}
	waiting := n.Waiting
	n.Waiting = nil
	for _, r := range waiting {
		if !n.Up {
			return
		}
		if r.W.Woken || (s.Now-r.looked)*1e6 >= r.W.Pause() {
			r.stale = 0
			s.Attempt(n, r)
		} else {
			n.Waiting = append(n.Waiting, r)
		}
	}
}

// died says whether n was killed in the middle of what it just did: nobody hears of that, and its records are those of
// then.
func (s *Sim) died(n *SimNode) bool {
	if n.corpse == nil {
		return false
	}
	n.words, n.corpse = n.corpse, nil
	s.Kill(n)
	s.logf("%s dies between two stores", n.ID)
	return true
}

func (s *Sim) Kill(n *SimNode) {
	n.Up, n.paused = false, false
	n.Waiting, n.Done, n.buffer = nil, nil, nil
}

func (s *Sim) Refund(n *SimNode) {
	if len(n.Done) == 0 {
		return
	}
	i := s.Rng.IntN(len(n.Done))
	r := n.Done[i]
	n.Done = slices.Delete(n.Done, i, i+1)
	for i := range r.Charges {
		if r.spends[i] != nil {
			r.spends[i].cost = 0
			s.tokens[r.windows[i].SimName].sorted = false
		} else {
			s.At(r.windows[i]).Used -= r.Charges[i].Cost
		}
	}
	n.Led.Refund(r.Charges)
	n.Led.Refund(r.Charges) // a second one gives nothing
}

func (s *Sim) News(n *SimNode) {
	var out wire.Outbox
	n.Led.Tokens.Tick(s.Instant(n), &out)
	s.Transmit(n, &out)
	n.Led.Gossip(s.Instant(n), 1<<20, func(peer uint16, packet []byte) {
		s.Put(n, n.Led.Peers.At(peer).ID, slices.Clone(packet))
	})
}

func (s *Sim) sweep(n *SimNode) {
	for i := range n.Led.Shards {
		sh := &n.Led.Shards[i]
		n.Led.Advance(sh, s.Clock(n))
		n.Led.SweepShard(sh, 64)
		n.Led.SweepOverflows(sh)
		n.Led.PackIdle(sh, s.Now*1e6, 2)
		if len(sh.Overflows) > table.OverflowsPerShard || sh.Live > max(n.Led.MaxPerShard, len(s.Buckets)) {
			s.fail("I5: a shard of %s holds %d buckets and %d cells", n.ID, sh.Live, len(sh.Overflows))
		}
	}
	s.died(n)
}

// Advance lets time pass, and what runs by itself run.
func (s *Sim) Advance(ms int64) {
	s.Now += ms
	for _, n := range s.Nodes {
		if !n.Up || n.paused {
			continue
		}
		if !n.stalled {
			s.raise(n)
		}
		if !n.Late {
			s.learn(n, len(s.Log))
		}
		s.Pledge(n)
	}
	s.deliver()
	for _, n := range s.Nodes {
		if n.Up && !n.paused {
			s.retry(n)
		}
	}
	s.audits++
	if n := s.Nodes[s.audits%len(s.Nodes)]; n.Up && !n.paused {
		s.Audit(n)
	}
}
