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
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

const (
	highWaterEvery = 2 * time.Second
	// packEach is how many buckets in full form each shard looks at in a gossip interval, to pack those left alone.
	// A turn through a full shard takes four seconds, so a client that calls every second or two is not unpacked each time.
	packEach = 2
)

// Limiter decides for one node. All methods are safe for concurrent use.
type Limiter struct {
	ledger    *ledger.Ledger
	collector debt.Collector
	stop      chan struct{} // closed by Close

	cfg       Config
	clock     func() time.Time
	monotonic *clock.Monotonic
	waiters   sync.Pool
	log       *slog.Logger
	signal    gossipSignal

	highWaterMu      sync.Mutex
	highWater        *clock.HighWaterFile // guarded by highWaterMu once Open is done
	highWaterFailing atomic.Bool          // the mark could not be raised in time
	shutdown         clock.CleanShutdown
	kick             chan struct{}
	left             atomic.Bool // Leave was called
	handoffMu        sync.Mutex  // one list is stored or removed at a time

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
		cfg: cfg, clock: cfg.Clock, log: cfg.Logger, monotonic: clock.NewMonotonic(),
		stop: make(chan struct{}), kick: make(chan struct{}, 1), signal: gossipSignal{wake: make(chan struct{}, 1)},
	}
	l.waiters.New = func() any {
		return &waitSlot{Waiter: table.Waiter{Ch: make(chan struct{}, 1)}, timer: stoppedTimer()}
	}
	if l.clock == nil {
		l.clock = time.Now
	}
	lc := table.Config{
		Self: cfg.NodeID, Inc: cfg.Incarnation, Available: cfg.Isolation == Available, Pledges: cfg.Pledges,
		SkewMillis: cfg.MaxClockSkew.Milliseconds(), MaxBuckets: cfg.MaxBuckets, StartMono: l.instant().Mono,
	}
	if err := l.load(&lc); err != nil {
		return nil, err
	}
	l.ledger = ledger.New(lc)
	l.collector = debt.Collector{Ledger: l.ledger, Stop: l.stop, Now: l.instant, TakeOne: l.takeCharge, Send: l.sendGossip}
	if lc.Tokens != nil && lc.Tokens.Continued {
		// Until the loans of the previous process are over, every token bucket would look empty.
		time.Sleep(time.Duration(l.ledger.Tokens.HeldUntil - l.instant().Mono))
	}
	if l.highWater != nil && l.highWater.Leaving {
		l.ledger.Depart()
		l.left.Store(true)
	}
	if err := errors.Join(l.collector.Debts.Open(cfg.Dir, cfg.MaxBuckets, cfg.Logger), l.loadHandoffs(), l.loadSummary(), l.raiseHighWater()); err != nil {
		return nil, errors.Join(err, l.closeFiles())
	}
	l.done.Add(2)
	go l.highWaterLoop()
	go l.gossipLoop()
	l.done.Go(l.debtLoop)
	return l, nil
}

// instant reads the clock, once: time.Now carries both readings. A clock of the caller's may not be monotonic at all.
func (l *Limiter) instant() rule.Instant {
	now := time.Now()
	mono := l.monotonic.At(l.monotonic.Split(now))
	if l.cfg.Clock != nil {
		now = l.cfg.Clock()
	}
	return rule.Instant{Millis: now.UnixMilli(), Mono: mono}
}

// Bucket names the bucket of a subject under a policy. It does not depend on the limit, nor on resets: the name may be kept.
func (l *Limiter) Bucket(policy string, rl Rule, subject []byte) BucketID {
	return rule.NewBucketID(&l.cfg.BucketKey, policy, rl, subject)
}

// Take charges every charge or none and fills verdicts, which must be as long as charges. It returns the worst outcome: Undecided over
// Refused over Admitted. It notes in charges what Refund needs.
//
// Take waits only if other nodes are believed to hold enough for the request to pass: for 18 ms or nine round trips, or for up to
// half a second while a living node's answer is overdue, tokens keep coming, or this node has no share in the window.
func (l *Limiter) Take(charges []Charge, verdicts []Verdict) Outcome {
	if l.collector.Debts.MayCover(charges, verdicts) {
		if l.collector.RefusedForDebt(charges, verdicts) {
			return Refused
		}
		defer l.collector.DeductDebts(charges, verdicts)
	}
	return l.take(charges, verdicts)
}

// take is Take without regard to debts.
func (l *Limiter) take(charges []Charge, verdicts []Verdict) Outcome {
	if len(charges) == 0 {
		return Admitted
	}
	t := l.instant()
	if !l.ledger.History.Load().Allows(t.Millis) {
		l.wakeHighWater()
	}
	slot := l.waiters.Get().(*waitSlot)
	slot.Waited = false
	var out wire.Outbox
	outcome, pending := l.ledger.Take(t, charges, verdicts, &slot.Waiter, &out)
	l.flush(&out)
	if pending {
		outcome = l.wait(charges, verdicts, slot)
	}
	l.waiters.Put(slot)
	l.wakeGossip()
	return outcome
}

func (l *Limiter) takeCharge(c Charge) Verdict {
	var verdicts [1]Verdict
	l.take([]Charge{c}, verdicts[:])
	return verdicts[0]
}

// probe stands for a request that does not wait.
var probe = table.Waiter{Probe: true}

// TryTake is Take for a caller that must not wait. wouldWait is true if the request needs shares that other nodes are believed
// to hold. In that case nothing was charged or asked for, the verdicts are meaningless, and Take can decide.
func (l *Limiter) TryTake(charges []Charge, verdicts []Verdict) (outcome Outcome, wouldWait bool) {
	if len(charges) == 0 {
		return Admitted, false
	}
	if l.collector.Debts.MayCover(charges, verdicts) {
		if l.collector.RefusedForDebt(charges, verdicts) {
			return Refused, false
		}
		defer l.collector.DeductDebts(charges, verdicts)
	}
	t := l.instant()
	if !l.ledger.History.Load().Allows(t.Millis) {
		l.wakeHighWater()
	}
	var out wire.Outbox
	outcome, wouldWait = l.ledger.Take(t, charges, verdicts, &probe, &out)
	l.flush(&out)
	l.wakeGossip()
	return outcome, wouldWait
}

func (l *Limiter) flush(out *wire.Outbox) {
	if len(out.To) == 0 {
		return
	}
	l.transferPackets.Add(uint64(len(out.To)))
	l.transferBytes.Add(uint64(len(out.Data)))
	for _, p := range out.To {
		l.cfg.Transport.Send(l.ledger.Peers.At(p.Peer).ID, out.Data[p.Start:p.End])
	}
}

// Peek returns Take's verdict for one charge, without charging or waiting. If Take would wait for shares, the outcome is
// Admitted.
func (l *Limiter) Peek(charge Charge) Verdict {
	t := l.instant()
	return l.collector.PeekOwing(t, charge, l.collector.Owed(t, &charge))
}

// Refund gives back what Take charged for a request that was then answered with 503. charges must be the same slice, or copies
// of its elements made after Take; a second Refund of the same elements does nothing.
func (l *Limiter) Refund(charges []Charge) {
	l.ledger.Refund(charges)
	l.wakeGossip()
}

// SetState passes the replicated state to the limiter. Call it after each change. A state that is older than a previous one is
// ignored.
func (l *Limiter) SetState(s State) {
	before := l.ledger.View.Load().Newest()
	l.ledger.SetState(s)
	if l.ledger.View.Load().Newest() != before {
		l.ledger.ExpectPeers(l.instant().Mono)
		l.wakeGossip()
	}
	if l.ledger.History.Load().BehindHorizon(s.HorizonMillis) {
		l.wakeHighWater()
	}
	l.pruneHandoffs(s.Leaves, min(l.instant().Millis, s.HorizonMillis))
}

// Receive processes a packet that the node named from sent. It does not keep packet and does not block on the network.
func (l *Limiter) Receive(from string, packet []byte) {
	l.packetsIn.Add(1)
	l.bytesIn.Add(uint64(len(packet)))
	if l.collector.ReceiveDebts(from, packet) {
		return
	}
	var out wire.Outbox
	l.ledger.Receive(l.instant(), from, packet, &out)
	l.flush(&out)
	if !isHeartbeat(packet) {
		l.wakeGossip()
	}
}

// Close stops the limiter and releases its files; what it spent stays recorded. Every later Take is Undecided.
func (l *Limiter) Close() error {
	l.stopped.Do(func() {
		close(l.stop)
		l.done.Wait()
		l.ledger.Close()
		if err := l.noteCleanShutdown(); err != nil {
			l.log.Warn("records are not sealed: they will not outlive a reboot", "error", err)
		}
		l.closeErr = l.closeFiles()
	})
	return l.closeErr
}

// Explain returns the state of a bucket on this node. It changes nothing. If the rule has no window, Explain takes the rule
// that this node last used for the bucket. ok is false if that rule is unknown, or if the rule is invalid.
func (l *Limiter) Explain(bucket BucketID, rule Rule) (e Explanation, ok bool) {
	if rule.Window == 0 {
		rule = l.collector.Debts.Rule(bucket)
	}
	t := l.instant()
	if e, ok = l.ledger.Explain(t, bucket, rule); ok {
		l.collector.ExplainDebt(t, &e)
	}
	return e, ok
}
