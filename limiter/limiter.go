// Package limiter enforces rate limits over a whole cluster, and decides on the node that took the request.
//
// Start with [Open] and [Limiter.Take]. Every node holds a share of each limit and spends only that share. Messages move shares
// between nodes, and the shares never add up to more than the limit. So a lost, repeated or late message never lets a limit be
// exceeded. At worst, a share stays unused until its window ends. DESIGN.md is the guide to the code.
//
// Quotas, whose windows last for hours or months, have no shares. The cluster's log keeps them: see package quota.
//
// The package knows nothing of consensus or HTTP. The caller supplies the replicated state and carries the packets.
//
// # Contents
//
//   - Opening and closing: [Config], [DefaultMaxClockSkew], [Isolation], [Open], [Limiter], [Limiter.Close].
//   - Limits: [Rule], [Algorithm], [BucketID], [Limiter.Bucket].
//   - Decisions: [Charge], [Verdict], [Outcome], [Limiter.Take], [Limiter.TryTake], [Limiter.Peek], [Limiter.Refund],
//     [Limiter.Spend], [Limiter.Prepare], [Limiter.Settle], [Limiter.Debts].
//   - The replicated state: [State], [Roster], [Reset], [Leave], [Limiter.SetState].
//   - Packets: [Transport], [MaxPacket], [PacketNumber], [PacketSender], [Limiter.Receive].
//   - Leaving: [Limiter.Leave], [Limiter.Leaving], [HandoffSummary], [Limiter.WriteHandoff], [Limiter.StoreHandoff].
//   - Lost shares: [Loss], [Mark], [Limiter.Losses], [Shortfall], [Limiter.Shortfalls], [Holding], [Limiter.HeardOf], [Limiter.Learn].
//   - Serving in doubt: [Doubt], [Limiter.Doubt], [Debit], [Receipt], [Limiter.ApplyDebit].
//   - Restarts: [StandIn], [StandIns], [Limiter.StandIns].
//   - Token buckets under a new roster: [Limiter.TakeSpendSummary], [Limiter.SpendSummary], [Limiter.StoreSpendSummary], [MaxSpendSummary],
//     [Limiter.Switch], [Limiter.Switched].
//   - Quotas: [QuotaID], [QuotaOf], [Limiter.Quotas], [Limiter.QuotaLog], [QuotaLog].
//   - Room: [Tenant], [TenantRoom], [Limiter.Crowding], [Limiter.Free].
//   - Explanations: [Limiter.Explain], [Explanation], [CellView], [AskView], [PeerView], [Refusal], [Reason], [Milli], [Sum],
//     [Total].
//   - Metrics: [Limiter.Stats], [Stats], [AuditStats], [WaitBounds], [Limiter.Peers], [PeerStats].
//   - Errors: [ErrConfig], [ErrDamaged], [ErrInUse], [ErrNotLeaving], [ErrLeaving], [ErrHandoff].
package limiter

import (
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/debt"
	"sluice/limiter/internal/doubt"
	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

const (
	// highWaterEvery is how often the high-water mark is raised.
	highWaterEvery = 2 * time.Second
	// packEach is the number of buckets that each shard checks for idleness per gossip interval. A bucket is idle if it was not
	// used since its last check, and is then packed (serialized) to save memory. In a full shard, a bucket's turn comes every
	// four seconds. So a client that calls every second or two never looks idle.
	packEach = 2
)

// Limiter decides the requests that reach one node. All methods are safe for concurrent use.
type Limiter struct {
	ledger    *ledger.Ledger
	collector debt.Collector
	doubt     doubt.Spender
	stop      chan struct{} // Close closes this channel to stop the goroutines

	quotas   QuotaLog
	standIns StandIns

	cfg       Config
	clock     func() time.Time
	monotonic *clock.Monotonic
	waiters   sync.Pool // holds unused *waitSlot values
	splits    sync.Pool // holds unused *split values
	sharing   sharedWaits
	log       *slog.Logger
	signal    gossipSignal

	highWaterMu      sync.Mutex
	highWater        *clock.HighWaterFile // nil if the node keeps no files; highWaterMu guards it once Open has returned
	highWaterFailing atomic.Bool          // true if the last write of the high-water mark failed
	shutdown         clock.CleanShutdown
	kick             chan struct{} // wakes the goroutine that raises the high-water mark
	left             atomic.Bool   // true if Leave was called, in this process or an earlier one
	handoffMu        sync.Mutex    // held while files from leaving nodes are stored or removed

	stopped  sync.Once
	done     sync.WaitGroup
	closeErr error

	waits, timeouts                atomic.Uint64
	waitTimes                      waitTimes
	gossipBytes, gossipPackets     atomic.Uint64
	transferBytes, transferPackets atomic.Uint64
	bytesIn, packetsIn             atomic.Uint64
	recent                         recent
	// overadmitted is the total excess over the limits that has been logged so far, in milliunits. Only gossipLoop uses it.
	overadmitted uint64
	// overLogged is when an exceeded limit was last logged, in monotonic nanoseconds. Only gossipLoop uses it.
	overLogged int64
}

// Open starts a limiter. Every Take is Undecided until SetState has received a roster.
//
// Open returns ErrConfig, ErrInUse, ErrDamaged or a file error if it fails. A full disk causes a file error.
func Open(cfg Config) (*Limiter, error) {
	if err := cfg.fill(); err != nil {
		return nil, err
	}
	l := &Limiter{
		cfg: cfg, clock: cfg.Clock, log: cfg.Logger, monotonic: clock.NewMonotonic(),
		stop: make(chan struct{}), kick: make(chan struct{}, 1), signal: gossipSignal{wake: make(chan struct{}, 1)},
	}
	l.splits.New = newSplit
	l.waiters.New = func() any {
		return &waitSlot{Waiter: table.Waiter{Ch: make(chan struct{}, 1)}, timer: stoppedTimer()}
	}
	if l.clock == nil {
		l.clock = time.Now
	}
	lc := table.Config{
		Self: cfg.NodeID, Inc: cfg.Incarnation, Available: cfg.Isolation == Available,
		SkewMillis: cfg.MaxClockSkew.Milliseconds(), MaxBuckets: cfg.MaxBuckets, StartMono: l.instant().Mono,
	}
	if err := l.load(&lc); err != nil {
		return nil, err
	}
	l.ledger = ledger.New(lc)
	l.ledger.ServeInDoubt = cfg.ServeInDoubt
	l.doubt = doubt.Spender{Ledger: l.ledger, Now: l.instant, TakeRest: l.takeShares, Call: cfg.CallDebit}
	l.collector = debt.Collector{
		Ledger: l.ledger, Stop: l.stop, Now: l.instant, TakeOne: l.takeCharge, Peek: l.doubt.Peek, Send: l.sendGossip, Go: l.goPay,
	}
	if lc.Tokens != nil && lc.Tokens.Continued {
		// Peers may still hold tokens that this node lent before its restart. Until those leases have ended, its token buckets
		// count as empty. Wait here, instead of refusing the first requests.
		time.Sleep(time.Duration(l.ledger.Tokens.EmptyUntil - l.instant().Mono))
	}
	if l.highWater != nil && l.highWater.Leaving {
		l.ledger.Depart()
		l.left.Store(true)
	}
	err := errors.Join(l.collector.Debts.Open(cfg.Dir, cfg.MaxBuckets, cfg.Logger), l.loadHandoffs(), l.loadSummary(), l.quotas.open(l),
		l.standIns.open(l), l.loadStamps(l.quotas.previousInc),
		l.doubt.Counts.Open(cfg.Dir, cfg.MaxBuckets, l.instant().Millis), l.raiseHighWater())
	if err != nil {
		return nil, errors.Join(err, l.closeFiles())
	}
	l.done.Add(2)
	go l.highWaterLoop()
	go l.gossipLoop()
	l.done.Go(l.debtLoop)
	l.done.Go(l.quotas.flushLoop)
	return l, nil
}

// instant returns the current wall-clock and monotonic times. One call of time.Now provides both. A custom Config.Clock may jump,
// so it replaces only the wall-clock time.
func (l *Limiter) instant() rule.Instant {
	now := time.Now()
	mono := l.monotonic.At(l.monotonic.Split(now))
	if l.cfg.Clock != nil {
		now = l.cfg.Clock()
	}
	return rule.Instant{Millis: now.UnixMilli(), Mono: mono}
}

// Bucket returns the ID of the bucket that counts one client under a policy. The parameter subject identifies the client, for
// example by its address or key. The ID depends neither on the limit nor on resets, so the caller may cache it.
func (l *Limiter) Bucket(policy string, rl Rule, subject []byte) BucketID {
	return rule.NewBucketID(&l.cfg.BucketKey, policy, rl, subject)
}

// Take decides one request. It applies either all of the charges or none, and fills verdicts, which must be as long as charges.
// It returns the worst of the verdicts' outcomes: Undecided is worse than Refused, and Refused is worse than Admitted. Take also
// modifies the elements of charges, so that Refund can undo them.
//
// Take waits only if the peers have reported enough spare units for the request to pass. It normally waits for at most 18 ms, or
// for nine round trips on a slow network. In three cases it can wait up to half a second: a live peer's reply is overdue,
// borrowed tokens keep arriving, or this node has no share in the window. A small burst also waits while a new roster moves it.
//
// For a quota, Take waits if this node's allowance is too small: for one commit of the log, and at most for 1.5 s.
func (l *Limiter) Take(charges []Charge, verdicts []Verdict) Outcome {
	if l.quotas.keepsAny(charges) {
		outcome, _ := l.takeWithQuotas(charges, verdicts, true)
		return outcome
	}
	return l.takeRates(charges, verdicts)
}

// takeRates is Take for rates alone.
func (l *Limiter) takeRates(charges []Charge, verdicts []Verdict) Outcome {
	outcome, _ := l.decideRates(charges, verdicts, true)
	return outcome
}

// decideRates is Take, or TryTake if mayWait is false, for rates alone.
func (l *Limiter) decideRates(charges []Charge, verdicts []Verdict, mayWait bool) (outcome Outcome, wouldWait bool) {
	if len(charges) == 0 {
		return Admitted, false
	}
	if l.collector.Debts.MayCover(charges, verdicts) {
		if l.collector.RefusedForDebt(charges, verdicts) {
			return Refused, false
		}
		defer l.collector.DeductDebts(charges, verdicts)
	}
	return l.take(charges, verdicts, mayWait)
}

// take is like decideRates, but ignores debts.
func (l *Limiter) take(charges []Charge, verdicts []Verdict, mayWait bool) (outcome Outcome, wouldWait bool) {
	outcome, wouldWait = l.takeShares(charges, verdicts, mayWait)
	if outcome != Admitted && !wouldWait && l.ledger.Doubtful(charges, verdicts) {
		return l.doubt.Take(charges, verdicts, mayWait)
	}
	return outcome, wouldWait
}

// takeShares is like take, but spends only the shares that the ledger can reach.
func (l *Limiter) takeShares(charges []Charge, verdicts []Verdict, mayWait bool) (outcome Outcome, wouldWait bool) {
	t := l.instant()
	for l.awaitsSwitch(charges, t) {
		if !mayWait {
			return Refused, true
		}
		time.Sleep(switchPoll)
		t = l.instant()
	}
	if !l.ledger.History.Load().Allows(t.Millis) {
		l.wakeHighWater()
	}
	defer l.wakeGossip()
	var out wire.Outbox
	if !mayWait {
		outcome, wouldWait = l.ledger.Take(t, charges, verdicts, &probe, &out)
		l.flush(&out)
		return outcome, wouldWait
	}
	slot := l.waiters.Get().(*waitSlot)
	slot.Waited = false
	outcome, pending := l.ledger.Take(t, charges, verdicts, &slot.Waiter, &out)
	l.flush(&out)
	if pending {
		outcome = l.wait(charges, verdicts, slot)
	}
	l.waiters.Put(slot)
	return outcome, false
}

// takeCharge decides a single charge without checking the bucket for debts. It is used to pay those debts.
func (l *Limiter) takeCharge(c Charge) Verdict {
	var verdicts [1]Verdict
	l.take([]Charge{c}, verdicts[:], true)
	return verdicts[0]
}

// probe is a placeholder for the state of a waiting request. TryTake passes it to the ledger, which then only reports whether the
// request would have to wait. The ledger never queues or modifies the placeholder, so all requests can share it.
var probe = table.Waiter{Probe: true}

// TryTake is like Take, but never waits. The result wouldWait is true if the request needs a loan, and the peers have reported
// enough spare units. In that case TryTake has neither charged anything nor asked for a loan, and the verdicts are meaningless.
// The same applies if a quota needs a draw. The caller can then call Take to decide the request.
func (l *Limiter) TryTake(charges []Charge, verdicts []Verdict) (outcome Outcome, wouldWait bool) {
	if l.quotas.keepsAny(charges) {
		return l.takeWithQuotas(charges, verdicts, false)
	}
	return l.tryRates(charges, verdicts)
}

// tryRates is TryTake for rates alone.
func (l *Limiter) tryRates(charges []Charge, verdicts []Verdict) (outcome Outcome, wouldWait bool) {
	return l.decideRates(charges, verdicts, false)
}

// flush sends the packets in out, and counts them in Stats.TransferPackets and Stats.TransferBytes. The caller must not hold a
// shard's lock.
func (l *Limiter) flush(out *wire.Outbox) {
	if len(out.To) == 0 {
		return
	}
	l.transferPackets.Add(uint64(len(out.To)))
	l.transferBytes.Add(uint64(len(out.Data)))
	for _, p := range out.To {
		l.standIns.send(l.ledger.Peers.At(p.Peer).ID, out.Data[p.Start:p.End])
	}
}

// Peek returns the verdict that Take would give for one charge, but neither charges nor waits. If Take would wait for a loan, the
// outcome is Admitted.
func (l *Limiter) Peek(charge Charge) Verdict {
	t := l.instant()
	if l.quotas.keeps(&charge) {
		return l.quotas.node.Peek(t, &charge)
	}
	v := l.collector.PeekOwing(t, charge, l.collector.Owed(t, &charge))
	if v.Reason == ReasonUnreachable && v.Debt == 0 {
		v.Outcome = Undecided
	}
	return v
}

// Refund returns the units that Take charged. Call it if an admitted request gets a 503 after all. Pass the same
// slice as to Take, or a copy made after Take has returned. A second Refund of the same elements does nothing.
func (l *Limiter) Refund(charges []Charge) {
	for i := range charges {
		if rule.TicketOf(&charges[i]).OfQuota() {
			l.quotas.node.Settle(l.instant(), &charges[i], 0)
		}
		l.doubt.Refund(&charges[i])
	}
	l.ledger.Refund(charges)
	l.wakeGossip()
}

// SetState passes the replicated state to the limiter. Call it after each change of the state. SetState ignores a state whose
// horizon, roster, leave or reset is older than the current one. It cannot order other changes, so pass states in the log's order.
func (l *Limiter) SetState(s State) {
	before := l.ledger.View.Load().Newest()
	if s.Strict {
		l.doubt.Counts.Strict.Store(true)
	}
	l.ledger.SetState(s)
	l.standIns.follow()
	l.collector.SetState(&s)
	if l.ledger.View.Load().Newest() != before {
		l.ledger.ExpectPeers(l.instant().Mono)
		l.wakeGossip()
	}
	if l.ledger.History.Load().BehindHorizon(s.HorizonMillis) || l.ledger.AwaitsRestore() {
		l.wakeHighWater()
	}
	l.pruneHandoffs(s.Leaves, min(l.instant().Millis, s.HorizonMillis))
}

// Receive processes a packet from a peer. The parameter from is the peer's node ID. Receive does not retain packet, and does not
// block on the network.
func (l *Limiter) Receive(from string, packet []byte) {
	l.packetsIn.Add(1)
	l.bytesIn.Add(uint64(len(packet)))
	from, own := l.standIns.receive(from, packet)
	if !own || l.collector.ReceiveDebts(from, packet) {
		return
	}
	var out wire.Outbox
	l.ledger.Receive(l.instant(), from, packet, &out)
	l.flush(&out)
	if !isHeartbeat(packet) {
		l.wakeGossip()
	}
}

// Close stops the limiter and closes its files. The records of spending stay on disk. Every later Take is Undecided.
func (l *Limiter) Close() error {
	l.stopped.Do(func() {
		close(l.stop)
		l.done.Wait()
		l.standIns.close()
		l.ledger.Close()
		if l.quotas.node != nil {
			l.quotas.node.Close()
		}
		if err := l.saveStamps(); err != nil {
			l.log.Warn("cannot save the times of admissions; sliding windows may return units late for one window", "error", err)
		}
		if err := l.noteCleanShutdown(); err != nil {
			l.log.Warn("records are not sealed: they will not outlive a reboot", "error", err)
		}
		l.closeErr = l.closeFiles()
	})
	return l.closeErr
}

// Explain returns the state of a bucket on this node, and changes nothing. If rule.Window is 0, Explain uses the rule that this
// node last used for the bucket. The result ok is false if the node remembers no such rule, or if the rule is invalid.
func (l *Limiter) Explain(bucket BucketID, rule Rule) (e Explanation, ok bool) {
	if rule.Window == 0 {
		rule = l.collector.Debts.Rule(bucket)
	}
	t := l.instant()
	if e, ok = l.ledger.Explain(t, bucket, rule); ok {
		l.collector.ExplainDebt(t, &e)
		l.doubt.Explain(t, &e)
	}
	return e, ok
}
