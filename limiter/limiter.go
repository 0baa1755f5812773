// Package limiter enforces rate limits over a whole cluster, and decides on the node that took the request.
//
// Start with [Open] and [Limiter.Take]. Every node holds a share of each limit and spends only that share. Messages move shares
// between nodes, and the shares never add up to more than the limit. So a lost, repeated or late message never admits a request
// too many; at worst a share stays idle until its window ends. DESIGN.md is the guide to the code.
//
// The package knows nothing of consensus or HTTP. The caller supplies the replicated state and carries the packets.
//
// # Contents
//
//   - Opening and closing: [Config], [DefaultMaxClockSkew], [Isolation], [Open], [Limiter], [Limiter.Close].
//   - Limits: [Rule], [Algorithm], [BucketID], [Limiter.Bucket].
//   - Decisions: [Charge], [Verdict], [Outcome], [Limiter.Take], [Limiter.TryTake], [Limiter.Peek], [Limiter.Refund],
//     [Limiter.Spend], [Limiter.Debts].
//   - The replicated state: [State], [Roster], [Reset], [Leave], [Limiter.SetState].
//   - Packets: [Transport], [MaxPacket], [PacketNumber], [Limiter.Receive].
//   - Leaving: [Limiter.Leave], [Limiter.Leaving], [Bequest], [Limiter.WriteBequest], [Limiter.StoreBequest].
//   - Token buckets under a new roster: [Limiter.TakeCensus], [Limiter.Census], [Limiter.StoreCensus], [MaxCensus].
//   - Pledges: [Pledge], [Limiter.ResumePledges], [Limiter.NextPledges], [Limiter.Pledged], [Limiter.MayInherit], [Limiter.StorePledges].
//   - Explanations: [Limiter.Explain], [Explanation], [CellView], [AskView], [PeerView], [Refusal], [Reason], [Milli], [Sum],
//     [Total].
//   - Metrics: [Limiter.Stats], [Stats], [AuditStats], [WaitBounds], [Limiter.Peers], [PeerStats].
//   - Errors: [ErrConfig], [ErrDamaged], [ErrInUse], [ErrNotLeaving], [ErrLeaving], [ErrBequest].
package limiter

import (
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// Defaults of Config.
const (
	DefaultMaxClockSkew   = time.Second
	DefaultMaxBuckets     = 200_000
	DefaultGossipInterval = 50 * time.Millisecond
	DefaultGossipBytes    = 3 << 18
)

const (
	// markLead is how far ahead of the clock the mark is set, markEvery how often.
	markLead  = 5 * time.Second
	markEvery = 2 * time.Second
	// restEach is how many buckets in full form each shard looks at in a gossip interval, to pack those left alone.
	// A turn through a full shard takes four seconds, so a client that calls every second or two is not unpacked each time.
	restEach = 2
	// signOfLife is how long a node is quiet at most to another, so that asks lost on the way do not make it look dead for
	// long; signOfLifeLarge the same if there are many. A resting node is quiet for up to restMost.
	signOfLife      = 200 * time.Millisecond
	signOfLifeLarge = time.Second
)

// Config is what Open needs.
type Config struct {
	// NodeID is this node's id as rosters name it.
	NodeID string
	// Incarnation must be greater at each start. With 0, the limiter counts it in Dir, which is then required.
	Incarnation uint64
	// BucketKey is the same on every node, made once for a cluster and never changed.
	BucketKey [16]byte
	// Dir holds the mark and the records of spending. It must exist; without these files, this is a first start. With "",
	// nothing is stored: Incarnation 1 is then a first start, and a later incarnation has no share in open windows.
	Dir string
	// BootID changes with each boot of the machine. Records of another boot count only after Close. With "", it is read
	// from the system.
	BootID string
	// Clock returns the time. The default is time.Now.
	Clock func() time.Time
	// Transport sends packets to other nodes. It may be nil for a single node.
	Transport Transport
	// Pledges lets calendar weeks, months and years outlive this machine. The caller must then serve NextPledges. It must be
	// the same on all nodes, at every start.
	Pledges bool
	// Isolation is Strict by default.
	Isolation Isolation
	// MaxClockSkew bounds how far the nodes' clocks are believed to differ. 0 means DefaultMaxClockSkew.
	MaxClockSkew time.Duration
	// MaxBuckets bounds the number of buckets. One policy can use a quarter of it. A bucket takes about 50 bytes of memory (a
	// token bucket about 100) and 72 bytes in the records file. 0 means DefaultMaxBuckets.
	MaxBuckets int
	// GossipInterval is how often counters are sent. 0 means DefaultGossipInterval.
	GossipInterval time.Duration
	// GossipBytes bounds the traffic for counters, in bytes per second to all nodes together, without the transport's overhead.
	// 0 means DefaultGossipBytes.
	GossipBytes int
	// Logger receives state changes. With nil, nothing is logged.
	Logger *slog.Logger
}

// Limiter decides for one node. All methods are safe for concurrent use.
type Limiter struct {
	collector // with the ledger

	cfg     Config
	clock   func() time.Time
	running *runningClock
	waiters sync.Pool
	log     *slog.Logger
	pace    pace

	markMu   sync.Mutex
	markFile *markFile   // guarded by markMu once Open is done
	markLag  atomic.Bool // the mark could not be raised in time
	seal     seal
	kick     chan struct{}
	left     atomic.Bool // Leave was called
	listMu   sync.Mutex  // one list is stored or removed at a time

	stopped  sync.Once
	done     sync.WaitGroup
	closeErr error

	waits, timeouts                atomic.Uint64
	waitTimes                      waitTimes
	gossipBytes, gossipPackets     atomic.Uint64
	transferBytes, transferPackets atomic.Uint64
	bytesIn, packetsIn             atomic.Uint64
	recent                         recent
	overadmitted                   uint64 // grains, as last logged; the gossip goroutine's own
	overLogged                     int64  // monotonic; as above
}

// Open starts a limiter. It knows no roster until SetState: until then every Take is Undecided. Errors: ErrConfig,
// ErrInUse, ErrDamaged, and those of the files in Dir, a full disk among them.
func Open(cfg Config) (*Limiter, error) {
	if err := cfg.fill(); err != nil {
		return nil, err
	}
	l := &Limiter{
		cfg: cfg, clock: cfg.Clock, log: cfg.Logger, running: newRunningClock(),
		kick: make(chan struct{}, 1), pace: pace{wake: make(chan struct{}, 1)},
	}
	l.collector = collector{stop: make(chan struct{}), now: l.instant, takeOne: l.takeCharge, send: l.sendGossip}
	l.waiters.New = func() any {
		return &waitSlot{waiter: waiter{ch: make(chan struct{}, 1)}, timer: stoppedTimer()}
	}
	if l.clock == nil {
		l.clock = time.Now
	}
	lc := ledgerConfig{
		self: cfg.NodeID, inc: cfg.Incarnation, available: cfg.Isolation == Available, pledges: cfg.Pledges,
		skewMillis: cfg.MaxClockSkew.Milliseconds(), maxBuckets: cfg.MaxBuckets, startMono: l.instant().mono,
	}
	if err := l.load(&lc); err != nil {
		return nil, err
	}
	l.ledger = newLedger(lc)
	if lc.tokens != nil && lc.tokens.continued {
		// Until the loans of the previous process are over, every token bucket would look empty.
		time.Sleep(time.Duration(l.ledger.tokens.heldUntil - l.instant().mono))
	}
	if l.markFile != nil && l.markFile.leaving {
		l.ledger.depart()
		l.left.Store(true)
	}
	if err := errors.Join(l.debts.open(&cfg), l.loadLists(), l.loadCensus(), l.raiseMark()); err != nil {
		return nil, errors.Join(err, l.release())
	}
	l.done.Add(2)
	go l.keepMark()
	go l.keepGossip()
	l.done.Go(l.keepDebts)
	return l, nil
}

func (c *Config) fill() error {
	switch {
	case c.NodeID == "":
		return fmt.Errorf("%w: no node id", ErrConfig)
	case c.Dir == "" && c.Incarnation == 0:
		return fmt.Errorf("%w: neither a directory nor an incarnation", ErrConfig)
	case c.MaxClockSkew < 0 || c.MaxBuckets < 0 || c.GossipInterval < 0 || c.GossipBytes < 0:
		return fmt.Errorf("%w: negative setting", ErrConfig)
	case c.Isolation > Available:
		return fmt.Errorf("%w: isolation %d", ErrConfig, c.Isolation)
	}
	if c.Transport == nil {
		c.Transport = nowhere{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	if c.MaxClockSkew == 0 {
		c.MaxClockSkew = DefaultMaxClockSkew
	}
	if c.MaxBuckets == 0 {
		c.MaxBuckets = DefaultMaxBuckets
	}
	if c.GossipInterval == 0 {
		c.GossipInterval = DefaultGossipInterval
	}
	if c.GossipBytes == 0 {
		c.GossipBytes = DefaultGossipBytes
	}
	if c.BootID == "" && c.Dir != "" {
		c.BootID = bootID()
	}
	return nil
}

type nowhere struct{}

func (nowhere) Send(string, []byte) {}

// bootID names this boot of the machine; if the system does not tell, every start counts as a boot.
func bootID() string {
	id, err := readBootID()
	if err != nil || id == "" {
		return fmt.Sprintf("unknown at %d", time.Now().UnixNano())
	}
	return id
}

// load reads what earlier starts left.
func (l *Limiter) load(lc *ledgerConfig) error {
	if l.cfg.Dir == "" {
		if lc.inc > 1 {
			// Nothing tells what the earlier incarnations did, nor by which clock.
			lc.past = l.unknownPast()
		}
		return nil
	}
	m, fresh, err := openMark(l.cfg.Dir)
	if err != nil {
		return err
	}
	l.markFile = m
	if err := takeBackRecords(l.cfg.Dir, m.inc); err != nil {
		return errors.Join(fmt.Errorf("open records: %w", err), m.close())
	}
	if err := l.loadFiles(lc, fresh); err != nil {
		return errors.Join(err, m.close())
	}
	return nil
}

func (l *Limiter) loadFiles(lc *ledgerConfig, fresh bool) error {
	m := l.markFile
	switch {
	case lc.inc == 0:
		lc.inc = m.inc + 1
	case lc.inc <= m.inc:
		return fmt.Errorf("%w: incarnation %d is not above %d", ErrConfig, lc.inc, m.inc)
	}
	if lc.past = m.past; fresh && lc.inc > 1 {
		lc.past = l.unknownPast()
	}
	before := m.inc
	l.seal = openSeal(l.cfg.Dir, l.cfg.BootID, before, lc.inc)
	lc.boot, _ = bootWords(l.seal.Name)
	var err error
	lc.records, lc.restored, lc.lostThrough, err = loadRecords(l.cfg.Dir, l.cfg.MaxBuckets, l.seal.Name, unproven(lc.past, lc.boot))
	if err != nil {
		return err
	}
	for i := range lc.past {
		if s := &lc.past[i]; s.boot == bootUnnamed && lc.lostThrough < s.to {
			s.boot = lc.boot // written by a version that did not name it; the records are of this boot
		}
	}
	if fresh && len(lc.restored) > 0 {
		// Only the mark was removed. The incarnation would restart at 1, and old loans to it would count again.
		return errors.Join(ErrDamaged, lc.records.unmap())
	}
	// The incarnation is durable before anything is done under it.
	if err := m.write(lc.inc, &times{list: lc.past}); err != nil {
		return errors.Join(err, lc.records.unmap())
	}
	if err := l.seal.write(l.cfg.Dir); err != nil { // this syncs the directory too
		return errors.Join(fmt.Errorf("write seal: %w", err), lc.records.unmap())
	}
	start := tokenStart{instant: l.instant(), uptime: sinceBoot(), boot: lc.boot, before: before, inc: lc.inc, first: len(lc.past) == 0}
	if lc.tokens, err = loadTokens(l.cfg.Dir, l.cfg.MaxBuckets, start); err != nil {
		return errors.Join(err, lc.records.unmap())
	}
	return nil
}

// unknownPast is what a node that ran before and has no files may have done: anything, up to now.
func (l *Limiter) unknownPast() []stretch {
	now := l.clock().Add(markLead + 2*l.cfg.MaxClockSkew).UnixMilli()
	return []stretch{{from: longAgo, to: now, ended: now, boot: bootUnknown}}
}

// raiseMark makes a mark ahead of the clock durable, then lets decisions go on up to it.
func (l *Limiter) raiseMark() error {
	l.markMu.Lock()
	defer l.markMu.Unlock()
	next := l.ledger.nextTimes(l.instant())
	if l.markFile != nil {
		if err := l.markFile.write(l.ledger.inc, next); err != nil {
			return err
		}
	}
	l.ledger.times.Store(next)
	return nil
}

// keepMark is the goroutine that raises the mark, and forgets what has ended; Close ends it.
func (l *Limiter) keepMark() {
	defer l.done.Done()
	failing := false
	// A kick means that the clock ran past the mark, or jumped.
	repeat(markEvery, l.kick, l.stop, func() {
		err := l.raiseMark()
		if (err != nil) != failing {
			failing = err != nil
			l.markLag.Store(failing)
			if failing {
				l.log.Error("mark cannot be raised; decisions stop when the clock reaches it", "error", err)
			} else {
				l.log.Info("mark is raised again")
			}
		}
	})
}

func (l *Limiter) gossip() {
	t := l.instant()
	if !l.ledger.times.Load().allows(t.ms) {
		l.wakeMark()
	}
	send := func(peer uint16, packet []byte) {
		l.ledger.peers.at(peer).toldAt = t.mono
		l.sendGossip(peer, packet)
	}
	l.ledger.gossip(t, int(int64(l.cfg.GossipBytes)*int64(l.cfg.GossipInterval)/int64(time.Second)), send)
	l.ledger.signsOfLife(t, send)
}

func (l *Limiter) sendGossip(peer uint16, packet []byte) {
	l.gossipBytes.Add(uint64(len(packet)))
	l.gossipPackets.Add(1)
	l.cfg.Transport.Send(l.ledger.peers.at(peer).id, packet)
}

// tick does what token buckets need.
func (l *Limiter) tick() {
	var out outbox
	l.ledger.tokens.tick(l.instant(), &out)
	l.flush(&out)
}

// sweep looks at a few buckets of each shard, so that all are seen every minute or so and no lock is held long. It does
// the work of so many gossip intervals, and reports whether anything waits to be sent to another node.
func (l *Limiter) sweep(intervals int) (pending bool) {
	now := l.instant()
	var over uint64
	for i := range l.ledger.shards {
		sh := &l.ledger.shards[i]
		sh.mu.Lock()
		l.ledger.advance(sh, now.ms)
		l.ledger.sweepShard(sh, 8*sweepRounds+intervals*sh.live/1000)
		l.ledger.sweepCells(sh)
		l.ledger.rest(sh, now.mono, intervals*restEach)
		pending = pending || sh.pending()
		over += sh.stats.audit.over
		sh.mu.Unlock()
	}
	l.ledger.forgetLists()
	l.recent.turn(now.mono, l.audited)
	if over != l.overadmitted && now.mono-l.overLogged >= int64(time.Second) {
		l.log.Error("more was admitted than a limit allows", "units", (over-l.overadmitted+grains-1)/grains)
		l.overadmitted, l.overLogged = over, now.mono
	}
	return pending && len(l.ledger.audience()) > 0
}

// instant reads the clock, once: time.Now carries both readings. A clock of the caller's may not be monotonic at all.
func (l *Limiter) instant() instant {
	now := time.Now()
	mono := l.running.at(l.running.split(now))
	if l.cfg.Clock != nil {
		now = l.cfg.Clock()
	}
	return instant{ms: now.UnixMilli(), mono: mono}
}

// Bucket names the bucket of a subject under a policy. It does not depend on the limit, nor on resets: the name may be kept.
func (l *Limiter) Bucket(policy string, rule Rule, subject []byte) BucketID {
	return bucketID(&l.cfg.BucketKey, policy, rule, subject)
}

// Take charges every charge or none and fills verdicts, which must be as long as charges. It returns the worst outcome: Undecided over
// Refused over Admitted. It notes in charges what Refund needs.
//
// Take waits only if other nodes are believed to hold enough for the request to pass: for 18 ms or nine round trips, or for up to
// half a second while a living node's answer is overdue, tokens keep coming, or this node has no share in the window.
func (l *Limiter) Take(charges []Charge, verdicts []Verdict) Outcome {
	if l.debts.mayCover(charges, verdicts) {
		if l.refusedForDebt(charges, verdicts) {
			return Refused
		}
		defer l.deductDebts(charges, verdicts)
	}
	return l.take(charges, verdicts)
}

// take is Take without regard to debts.
func (l *Limiter) take(charges []Charge, verdicts []Verdict) Outcome {
	if len(charges) == 0 {
		return Admitted
	}
	t := l.instant()
	if !l.ledger.times.Load().allows(t.ms) {
		l.wakeMark()
	}
	slot := l.waiters.Get().(*waitSlot)
	slot.waited = false
	var out outbox
	outcome, pending := l.ledger.take(t, charges, verdicts, &slot.waiter, &out)
	l.flush(&out)
	if pending {
		outcome = l.wait(charges, verdicts, slot)
	}
	l.waiters.Put(slot)
	l.stir()
	return outcome
}

func (l *Limiter) takeCharge(c Charge) Verdict {
	var verdicts [1]Verdict
	l.take([]Charge{c}, verdicts[:])
	return verdicts[0]
}

// probe stands for a request that does not wait.
var probe = waiter{probe: true}

// TryTake is Take for a caller that must not wait. wouldWait is true if the request needs shares that other nodes are believed
// to hold. In that case nothing was charged or asked for, the verdicts are meaningless, and Take can decide.
func (l *Limiter) TryTake(charges []Charge, verdicts []Verdict) (outcome Outcome, wouldWait bool) {
	if len(charges) == 0 {
		return Admitted, false
	}
	if l.debts.mayCover(charges, verdicts) {
		if l.refusedForDebt(charges, verdicts) {
			return Refused, false
		}
		defer l.deductDebts(charges, verdicts)
	}
	t := l.instant()
	if !l.ledger.times.Load().allows(t.ms) {
		l.wakeMark()
	}
	var out outbox
	outcome, wouldWait = l.ledger.take(t, charges, verdicts, &probe, &out)
	l.flush(&out)
	l.stir()
	return outcome, wouldWait
}

func (l *Limiter) wakeMark() {
	select {
	case l.kick <- struct{}{}:
	default:
	}
}

func (l *Limiter) flush(out *outbox) {
	if len(out.to) == 0 {
		return
	}
	l.transferPackets.Add(uint64(len(out.to)))
	l.transferBytes.Add(uint64(len(out.data)))
	for _, p := range out.to {
		l.cfg.Transport.Send(l.ledger.peers.at(p.peer).id, out.data[p.start:p.end])
	}
}

// Peek returns Take's verdict for one charge, without charging or waiting. If Take would wait for shares, the outcome is
// Admitted.
func (l *Limiter) Peek(charge Charge) Verdict {
	t := l.instant()
	return l.peekOwing(t, charge, l.owed(t, &charge))
}

// Refund gives back what Take charged for a request that was then answered with 503. charges must be the same slice, or copies
// of its elements made after Take; a second Refund of the same elements does nothing.
func (l *Limiter) Refund(charges []Charge) {
	l.ledger.refund(charges)
	l.stir()
}

// SetState passes the replicated state to the limiter. Call it after each change. A state that is older than a previous one is
// ignored.
func (l *Limiter) SetState(s State) {
	before := l.ledger.view.Load().newest()
	l.ledger.setState(s)
	if l.ledger.view.Load().newest() != before {
		l.ledger.welcome(l.instant().mono)
		l.stir()
	}
	if l.ledger.times.Load().heldBack(s.HorizonMillis) {
		l.wakeMark()
	}
	l.keepLists(s.Leaves, min(l.instant().ms, s.HorizonMillis))
}

// Receive processes a packet that the node named from sent. It does not keep packet and does not block on the network.
func (l *Limiter) Receive(from string, packet []byte) {
	l.packetsIn.Add(1)
	l.bytesIn.Add(uint64(len(packet)))
	if l.receiveDebts(from, packet) {
		return
	}
	var out outbox
	l.ledger.receive(l.instant(), from, packet, &out)
	l.flush(&out)
	if !isSignOfLife(packet) {
		l.stir()
	}
}

// Close stops the limiter and releases its files; what it spent stays recorded. Every later Take is Undecided.
func (l *Limiter) Close() error {
	l.stopped.Do(func() {
		close(l.stop)
		l.done.Wait()
		l.ledger.close()
		if err := l.closeSeal(); err != nil {
			l.log.Warn("records are not sealed: they will not outlive a reboot", "error", err)
		}
		l.closeErr = l.release()
	})
	return l.closeErr
}

func (l *Limiter) release() error {
	errs := []error{l.debts.close()}
	if l.ledger.records != nil {
		errs = append(errs, l.ledger.records.unmap(), l.ledger.tokens.tokenFile.unmap())
	}
	if l.markFile != nil {
		errs = append(errs, l.markFile.close())
	}
	return errors.Join(errs...)
}
