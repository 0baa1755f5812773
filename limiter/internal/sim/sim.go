// Package sim is the limiter's simulator, and the fixtures that the tests of several packages share. Only tests import it.
//
// It runs real ledgers through a schedule of requests and faults, on a simulated clock, network and disk. It checks the limit
// at every admission. A schedule is generated from a seed, so every failure can be repeated, and a failing schedule is shrunk to its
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
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The simulator drives 1 to 200 ledgers through a schedule (plan.go), with the load of load.go and the network of net.go. Packets
// are lost, repeated, delayed and reordered. Nodes pause, leave, and die between any two writes to their records files. Clocks
// jump, disks stall, and rosters and limits change. Each step has its own random seed, so shrink.go can leave steps out.
//
// Failures and comments refer to these invariants by their labels:
//   - I1: No limit is exceeded. At each admission, no window may hold more than the highest limit that was in force in it
//     (check.go). A token bucket is compared with an exact bucket that runs on the true time (token.go).
//   - I2: A client can use nearly the whole limit.
//   - I3: Once all nodes know that a limit is used up, they refuse requests without waiting.
//   - I4: Remaining is correct after gossip. In a schedule with SimOptions.Calm, it rises only by the units that slide out of the
//     window.
//   - I5: Memory is bounded, and expired buckets are freed.
//   - I6: A client that stays within its limit is not refused (fair.go).
//   - I7: A unit that no client has used is either back, or the account lists it as lost and a restore gives it back.
//     Only a bounded part of the loans and grants can be missing otherwise (steady_test.go).
//   - I8: From level 16 on, no span of a sliding window's length holds more than the limit (span.go).
//
// I2, I3 and I6 hold only without faults. One schedule in eight therefore ends by removing all faults and then checking these
// three (end.go).
//
// scene.go scripts faults that hit the loans of token buckets. A schedule with token buckets changes the roster only if the
// clocks differ by no more than the limiter allows.

// SimOptions describes a simulated cluster and its faults.
type SimOptions struct {
	Nodes    int // the initial number of nodes; steps may add more
	Buckets  []SimBucket
	tenants  map[int]rule.Tenant // the tenant of each bucket that has one, by index in Buckets
	loss     int                 // the percentage of packets that are lost
	repeat   int                 // the percentage of packets that are delivered twice
	Delay    int64               // the maximum delay of a packet, in milliseconds
	Skew     int64               // the maximum initial offset of a clock from the true time, in milliseconds
	Slots    int                 // the number of slots in each node's records file
	perShard int                 // the maximum number of buckets in a shard; 0 means more than enough
	Full     int                 // a shard with more unpacked buckets than this packs (serializes) some of them
	Calm     bool                // true if the schedule has no fault that could make Remaining rise
	Ending   bool                // true if the schedule ends by removing all faults and checking the cluster (end.go)

	// Whole is the field Whole of the rosters that are committed.
	Whole bool

	// Unsafely, if not nil, modifies each ledger when its node starts. Tests use it to switch safeguards off.
	Unsafely func(l *ledger.Ledger)
	// started is like Unsafely, but belongs to the schedule.
	started func(l *ledger.Ledger)

	// afterStep and afterRequest, if not nil, let a test add operations and checks.
	afterStep    func(s *Sim, st Step)
	afterRequest func(s *Sim, n *SimNode, r *simRequest)

	anyBoot       bool // true if nodes wrongly trust their records after a reboot
	dozing        bool // true if a node's monotonic clock stands still while the node is paused
	lateHighWater bool // true if the high-water mark on disk is the current time, instead of ahead of it
	oneEpoch      bool // true if the disk keeps only the period since the last jump of the clock
	Level15       bool // true if the cluster's level is below 16 until opRaise
	crowded       bool // true if the token files have no free slots
	noUptime      bool // true if the machines do not report their uptime
	unheard       bool // true if a node learns nothing of its lost counters, so that a restore gives its whole share back
	anyLeave      bool // true if a node may leave with a handoff that it wrote before it became an heir
}

// SimBucket is a bucket that the simulation sends requests to.
type SimBucket struct {
	ID   rule.BucketID
	Rule rule.Rule
}

// simRequest is a request, with what the simulator needs to retry and to check it.
type simRequest struct {
	on       []int // the index in Sim.Buckets for each charge
	Charges  []rule.Charge
	Verdicts []rule.Verdict
	W        *table.Waiter // nil if the request must not wait
	since    int64         // the true time at which the request arrived
	looked   int64         // the true time at which the request was last tried
	stale    int64         // the milliseconds between the reading of the clock and the decision
	stalest  int64         // the value of stale at the first try
	passes   []*simPass    // the admissions under sliding windows
	windows  []SimKey      // the subwindow in which each charge counts
	spends   []*simSpend   // the admission of each charge to a token bucket; nil for other charges
}

// SimNode is a simulated node. It holds the node's ledger, its disk and the state of its faults.
type SimNode struct {
	Index    int
	ID       string
	Led      *ledger.Ledger
	debts    *debt.Collector // nil in schedules without debts
	disk     simDisk         // the file of debts
	Inc      uint64          // the incarnation, which rises with each start
	boot     int             // the number of reboots, which serves as the boot ID
	Offset   int64           // how far the node's wall clock is ahead of the true time, in milliseconds
	dozed    int64           // how far the node's monotonic clock is behind the true time, in milliseconds
	since    int64           // the true time at which the current pause began
	past     []clock.Epoch   // the clock epochs (periods without a jump of the clock) that are on disk
	words    []uint64        // the contents of the records file
	tenants  []uint64        // the list of the records' tenants
	synced   []uint64        // the contents of the records file when it was last synced to disk
	slots    int             // the number of slots in the records file
	Applied  int             // the number of log entries that the node has applied
	Up       bool
	paused   bool
	Late     bool                // true if the node applies log entries only in opLearn steps
	stalled  bool                // true if the disk has stalled, so that the high-water mark cannot rise
	dying    int                 // the number of writes to the records file until the node is killed; 0 means never
	corpse   []uint64            // the contents of the records file at the write at which the node was killed
	Leaving  bool                // true if the node has stored on disk that it is leaving
	left     bool                // true if the log has committed the node's leave
	removed  bool                // true if the node was removed without a handoff, so that it gets no more of the log
	offers   []simOffer          // the node's handoffs that an heir has acknowledged, oldest first
	handoffs map[[32]byte][]byte // the files of the handoffs that the node has stored, by SHA-256
	buffer   []simPacket         // the packets that arrived while the node was paused
	Waiting  []*simRequest       // the requests that wait for a loan
	Done     []simRequest        // admitted requests that can still be refunded
	said     map[int]simSaid     // the last Remaining that the node reported, by index in Sim.Buckets

	switching *roster.SpendSummary // the summaries that the node has collected for the newest roster
	answered  []string             // the nodes whose summaries those are; nil once the node has ended the switch
}

// simSaid is the last Remaining that a node reported for a bucket. The other fields describe that decision: n is its subwindow,
// ms is the node's clock, and limit is the limit in force.
type simSaid struct{ n, remaining, ms, limit int64 }

// simTally is the simulator's own, exact count for one subwindow of a bucket.
type simTally struct {
	Used  int64 // the units that all nodes have admitted, less refunds
	void  int64 // the units that nodes may have reported as used, although they were refunded or never answered
	limit int64 // the highest limit that was in force in the subwindow
}

// simEnd is the end of a node's process.
type simEnd struct {
	node    string
	at      int64 // the true time
	peers   int64 // the number of other nodes that had not left
	rosters int   // the number of rosters in the log
	lost    bool  // true if the node has lost its counters
	left    bool  // true if the node has written its handoff
	busy    bool  // true if a request came before the peers could notice the end
}

// Sim is a simulated cluster with its clock, network and replicated log. It is not safe for concurrent use.
type Sim struct {
	opt     SimOptions
	pcg     *rand.PCG
	Rng     *rand.Rand
	Now     int64        // the true time, in Unix milliseconds
	Horizon int64        // the newest horizon in the log, in Unix milliseconds
	Leader  int          // the index of the node whose clock sets the horizon
	Members []int        // the indexes of the nodes in the newest roster, in the roster's order
	Log     []rule.State // the replicated state after each log entry
	Nodes   []*SimNode
	Buckets []SimBucket
	earlier []rule.Rule // each bucket's rule before its last change
	tokens  map[SimName]*simTokens
	force   []simForce                // each bucket's history of rules
	names   map[rule.BucketID]SimName // the bucket that each ID stands for; a reset adds a new ID
	handed  []simHandBack
	Cut     map[[2]int]bool // the pairs of sender and receiver whose packets are lost
	loss    int
	repeat  int
	delay   int64
	lag     int64 // the milliseconds that every packet takes in addition to its random delay
	net     packetHeap
	Bytes   int64       // the total length of all packets sent
	old     []simPacket // a sample of the packets sent so far, for replays
	tally   map[SimKey]*simTally
	Trace   []string
	tracing bool
	Failure string // the first violation of an invariant, or ""
	turn    int    // the node that got the last request of a round-robin client (toTurns)
	victim  int    // the current node of a client that moves on after each refusal (toAttacker)
	audits  int    // counts the calls of Advance, each of which audits the next node
	packed  [2]int // how often Audit found a packed (serialized) window bucket (index 0) or token bucket (index 1)
	counts  int    // how often Audit found a token bucket from which at least two nodes had admitted requests

	passes                  map[int][]*simPass // the recent admissions under each sliding window, by index in Buckets
	leastOffset, mostOffset int64              // the range of the offsets that any clock has had, and of 0
	strictFrom              int64              // the horizon at which the level became 16, in Unix milliseconds

	restores []rule.State // the replicated state before each restore of lost shares
	ends     []simEnd     // the ends of processes in a steady client's schedule (see steady_test.go)

	Admitted, Refused, Undecided int // the number of requests with each outcome
	RefusedLate                  int // the number of requests that were refused after they had waited
}

// logf adds a line to s.Trace if tracing is on.
func (s *Sim) logf(format string, args ...any) {
	if s.tracing {
		s.Trace = append(s.Trace, fmt.Sprintf("%d     ", s.Now)+fmt.Sprintf(format, args...))
	}
}

// fail records a violation of an invariant, unless an earlier violation is recorded. The text before the first colon is the
// failure's kind.
func (s *Sim) fail(format string, args ...any) {
	if s.Failure == "" {
		s.Failure = fmt.Sprintf(format, args...)
		s.logf("%s", s.Failure)
	}
}

// simStart is the earliest true time at which a simulation starts, in Unix milliseconds.
const simStart = 1_700_000_040_000

// New returns a cluster whose nodes are running and know the first roster and horizon.
func New(seed uint64, opt SimOptions) *Sim {
	pcg := rand.NewPCG(seed, 77)
	s := &Sim{opt: opt, pcg: pcg, Rng: rand.New(pcg), tally: map[SimKey]*simTally{}, Cut: map[[2]int]bool{},
		loss: opt.loss, repeat: opt.repeat, delay: opt.Delay, Buckets: slices.Clone(opt.Buckets)}
	s.names, s.tokens, s.force = map[rule.BucketID]SimName{}, map[SimName]*simTokens{}, make([]simForce, len(s.Buckets))
	s.passes = map[int][]*simPass{}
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

// AddNode creates a node. The node is not started and is not in the roster.
func (s *Sim) AddNode() *SimNode {
	n := &SimNode{Index: len(s.Nodes), ID: fmt.Sprintf("n%d", len(s.Nodes)), slots: s.opt.Slots}
	s.Nodes = append(s.Nodes, n)
	return n
}

// The modes in which Start can start a node.
const (
	StartKeep    = 0 // the node finds its records file as it left it
	StartReboot  = 1 // the machine has rebooted, so the records may be incomplete and are not trusted
	startGone    = 2 // the records file and the token file are missing
	StartResized = 3 // the records are copied to a new file of a different size
)

// Start starts a new process of node n, with a new ledger. The parameter how is a start mode, such as StartKeep.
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
		} else if !s.opt.unheard {
			c.Salvaged, _ = table.Salvage(n.words, boot)
		}
	}
	if !ok || how == StartResized {
		// Create a new records file and copy the restored records, as table.LoadRecords does with real files.
		if how == StartResized {
			n.slots = 2 + (n.slots*3+1)%97
		}
		c.Records = table.NewRecords(make([]uint64, mapped.HeaderWords+n.slots*mapped.SlotWords), n.slots, boot, c.LostThrough)
		c.Records.CopyFrom(c.Restored)
		n.tenants = make([]uint64, mapped.TenantWords(n.slots))
	}
	n.words, c.Records.Tenants.Words = c.Records.Words, n.tenants
	n.synced = slices.Clone(n.words)
	c.Tokens = tokenFile(s, n, how, c.Boot)
	n.Led = ledger.New(c)
	n.dying, n.corpse = 0, nil
	words := n.words
	c.Records.Stored = func() {
		if n.dying > 0 {
			if n.dying--; n.dying == 0 {
				n.corpse, n.tenants = slices.Clone(words), slices.Clone(n.tenants)
			}
		}
	}
	n.Led.UnpackedPerShard = s.opt.Full
	if s.opt.perShard > 0 {
		n.Led.MaxPerShard = s.opt.perShard
	}
	if s.opt.started != nil {
		s.opt.started(n.Led)
	}
	if s.opt.Unsafely != nil {
		s.opt.Unsafely(n.Led)
	}
	n.Up, n.paused, n.said, n.switching = true, false, nil, nil
	s.raise(n)
	restoreLeaves(s, n)
	if n.Applied > 0 {
		n.Led.SetState(s.Log[n.Applied-1])
	}
}

// tear simulates the effect of a power loss on n's records file. Each slot either keeps its current contents, or returns to its
// contents at the last start.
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

// raise raises n's high-water mark, and stores on the simulated disk the periods in which n may have acted.
func (s *Sim) raise(n *SimNode) {
	Allow(n.Led, s.Instant(n))
	n.past = slices.Clone(n.Led.History.Load().Epochs)
	if s.opt.lateHighWater {
		n.past[0].To = s.Clock(n)
	}
	if s.opt.oneEpoch {
		n.past = n.past[:1]
	}
}

// Clock returns the time that n's wall clock shows, in Unix milliseconds.
func (s *Sim) Clock(n *SimNode) int64 { return s.Now + n.Offset }

// Instant returns the current readings of n's wall clock and monotonic clock.
func (s *Sim) Instant(n *SimNode) rule.Instant {
	s.leastOffset, s.mostOffset = min(s.leastOffset, n.Offset), max(s.mostOffset, n.Offset)
	return rule.Instant{Millis: s.Clock(n), Mono: (s.Now - n.dozed) * 1e6}
}

// CommitHorizon commits a horizon that is the given number of milliseconds ahead of the leader's clock. It does nothing if the
// leader is down or paused.
func (s *Sim) CommitHorizon(lease int64) {
	leader := s.Nodes[s.Leader%len(s.Nodes)]
	if !leader.Up || leader.paused {
		return
	}
	s.HorizonAt(s.Clock(leader) + lease)
}

// HorizonAt appends a horizon in Unix milliseconds to the log, if it is later than the current horizon.
func (s *Sim) HorizonAt(horizon int64) {
	if horizon > s.Horizon {
		s.Horizon = horizon
		st := s.Log[len(s.Log)-1]
		st.HorizonMillis = horizon
		s.Log = append(s.Log, st)
		s.logf("horizon %d", horizon)
	}
}

// CommitRoster appends a roster of s.Members to the log. The roster takes effect at the current horizon.
func (s *Sim) CommitRoster() {
	var st rule.State
	if len(s.Log) > 0 {
		st = s.Log[len(s.Log)-1]
	}
	r := rule.Roster{Index: uint64(len(s.Log) + 1), FromMillis: s.Horizon, Whole: s.opt.Whole}
	st.Strict = st.Strict || !s.opt.Level15
	for _, i := range s.Members {
		r.Nodes = append(r.Nodes, fmt.Sprintf("n%d", i))
	}
	st.Rosters = append(slices.Clip(st.Rosters), r)
	s.Log = append(s.Log, st)
	s.logf("roster %v from %d", r.Nodes, r.FromMillis)
}

// learn makes n apply the next entries of the log, at most the given number.
func (s *Sim) learn(n *SimNode, count int) {
	to := min(n.Applied+count, len(s.Log))
	if to == n.Applied || !n.Up || n.paused || n.removed {
		return
	}
	n.Applied = to
	n.Led.SetState(s.Log[to-1])
	outdated := n.Led.History.Load().BehindHorizon(s.Log[to-1].HorizonMillis) || n.Led.AwaitsRestore()
	if !n.stalled && outdated {
		s.raise(n)
	}
}

// Key returns the subwindow in which node n counts a request for bucket b when its clock shows ms. If the bucket was reset, the
// key refers to the newest reset that n knows.
func (s *Sim) Key(n *SimNode, b int, ms int64) SimKey {
	rl := s.Buckets[b].Rule
	name := n.Led.View.Load().Name(s.Buckets[b].ID, rl.Window, ms)
	return SimKey{s.names[name], rule.GridOf(&rl).At(ms)}
}

// At returns the simulator's own tally for the subwindow k, and creates the tally if necessary.
func (s *Sim) At(k SimKey) *simTally {
	t := s.tally[k]
	if t == nil {
		t = &simTally{}
		s.tally[k] = t
	}
	return t
}

// NewRequest returns a request that charges the buckets with the given indexes in s.Buckets. For each bucket, it calls the
// function cost with the highest cost that the bucket can admit, and charges the result. If old is true, the request uses each
// bucket's previous rule.
func (s *Sim) NewRequest(on []int, cost func(limit int64) int64, old bool) *simRequest {
	r := &simRequest{on: on, W: &table.Waiter{}, since: s.Now}
	for _, i := range on {
		rl := s.Buckets[i].Rule
		if old {
			rl = s.earlier[i] // The node has not learned the new rule yet.
		}
		r.Charges = append(r.Charges, rule.Charge{Bucket: s.Buckets[i].ID, Rule: rl, Cost: cost(rule.MaxAtOnce(&rl)), Tenant: s.opt.tenants[i]})
	}
	r.Verdicts = make([]rule.Verdict, len(on))
	r.windows = make([]SimKey, len(on))
	r.spends = make([]*simSpend, len(on))
	return r
}

// One returns a request for one unit of bucket b.
func (s *Sim) One(b int) *simRequest {
	return s.NewRequest([]int{b}, func(int64) int64 { return 1 }, false)
}

// Attempt tries the request r at node n, and checks the result. It returns 0 if the node dies, or if the request has to wait. A
// waiting request joins n.Waiting, and Advance retries it.
func (s *Sim) Attempt(n *SimNode, r *simRequest) rule.Outcome {
	w := r.W
	r.looked, r.stalest = s.Now, max(r.stalest, r.stale)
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
		// A limit counts as in force from the first try of a request, because the node may already borrow under that limit.
		tally.limit = max(tally.limit, c.Rule.Limit)
	}
	var out wire.Outbox
	outcome, pending := n.Led.Take(t, r.Charges, r.Verdicts, w, &out)
	if s.died(n) {
		for i, k := range r.windows {
			s.At(k).void += r.Charges[i].Cost
		}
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

// retry tries again each of n's waiting requests that was woken or whose pause has passed.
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

// died reports whether n was killed in the middle of its last operation (see opDie). If so, died stops the node, and resets its
// records to their contents at the moment of the kill. The caller must then discard the operation's results and packets.
func (s *Sim) died(n *SimNode) bool {
	if n.corpse == nil {
		return false
	}
	n.words, n.corpse = n.corpse, nil
	s.Kill(n)
	s.logf("%s dies between two stores", n.ID)
	return true
}

// Kill stops n as kill -9 would. The node loses its requests and buffered packets, but keeps its files.
func (s *Sim) Kill(n *SimNode) {
	n.Up, n.paused = false, false
	n.Waiting, n.Done, n.buffer = nil, nil, nil
}

// Restart stops n cleanly without a stand-in, and starts it again at once.
func (s *Sim) Restart(n *SimNode) {
	n.Led.Close()
	saved := n.Led.SaveStamps()
	s.Kill(n)
	s.Start(n, StartKeep)
	if ok := n.Led.LoadStamps(saved); !ok {
		s.fail("stamps: %s cannot read what it has saved", n.ID)
	}
}

// Refund refunds a random one of the requests that n has admitted.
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
			s.At(r.windows[i]).void += r.Charges[i].Cost
		}
	}
	for _, p := range r.passes {
		p.units = 0
	}
	n.Led.Refund(r.Charges)
	n.Led.Refund(r.Charges) // A second refund must have no effect.
}

// SendUpdates runs one gossip round on n, including the periodic work of its token buckets.
func (s *Sim) SendUpdates(n *SimNode) {
	var out wire.Outbox
	n.Led.Tokens.Tick(s.Instant(n), &out)
	s.Transmit(n, &out)
	n.Led.Gossip(s.Instant(n), 1<<20, func(peer uint16, packet []byte) {
		s.Put(n, n.Led.Peers.At(peer).ID, slices.Clone(packet))
	})
}

// ExtraRounds runs the extra gossip rounds that n's requests and loans have asked for.
func (s *Sim) ExtraRounds(n *SimNode) {
	for len(n.Led.Announced()) > 0 {
		n.Led.ExtraRound(s.Instant(n), <-n.Led.Announced(), func(peer uint16, packet []byte) {
			s.Put(n, n.Led.Peers.At(peer).ID, slices.Clone(packet))
		})
	}
}

// sweep sweeps all of n's shards, and checks that none of them exceeds its capacity (I5).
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

// Advance moves the true time forward by ms milliseconds in one step, and then runs the nodes' background work once. The nodes
// raise their high-water marks, apply the log, receive packets and retry waiting requests. They do not gossip or
// sweep.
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
		s.switchRoster(n)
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
