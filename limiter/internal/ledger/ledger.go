// Package ledger decides whole requests. It locks the shards, passes each charge to its algorithm (dispatch.go), and runs the
// gossip between nodes. Start at [Ledger.Take].
//
// The guarantees:
//   - A request is charged to all of its buckets or to none. A request that waits has spent nothing.
//   - The ledger is deterministic. The time and packets come in as arguments, and packets leave as values. It never waits and
//     starts no goroutine, so the simulator can run it.
//   - Shards are locked in ascending order. Nothing is sent while a shard is locked.
package ledger

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/window"
	"sluice/limiter/internal/wire"
)

// Ledger is the deterministic core of the limiter. Its methods take the current time as an argument, and hand the packets to send
// back to the caller. The same calls in the same order give the same results. The ledger locks shards in ascending order, and never
// waits.
type Ledger struct {
	*table.Table
	Windows window.Windows
	Tokens  tokenbucket.Buckets
	// ServeInDoubt is true if all rates may spend their missing shares outside the ledger (see missing.go). Set it before the first Take.
	ServeInDoubt bool

	known     atomic.Pointer[knownLosses]
	strict    sync.Once
	nextShard atomic.Uint32 // selects the shard at which a gossip round starts
	Relay     relay
	extra     extraRounds
	Malformed atomic.Uint64 // counts the received packets that could not be parsed

	// freed holds, for each shard and under its lock, the tenants for which [Ledger.Free] was called.
	freed [rule.ShardCount]map[rule.Tenant]bool

	handoffMu sync.Mutex                   // guards handoffs
	handoffs  map[[32]byte]*roster.Handoff // the handoffs that leaving nodes sent to this node, by SHA-256
}

// New returns a ledger, and restores its buckets from the files in c. Before the ledger can decide, the caller must call SetState
// and store a high-water mark in Ledger.History.
func New(c table.Config) *Ledger {
	l := &Ledger{Table: table.New(&c)}
	l.Relay.Updates.kind, l.Relay.tokens.kind = wire.TypeRelay, wire.TypeTokenUpdates
	l.extra.announced = make(chan rule.BucketID, maxAnnounced)
	l.Tokens.Load(l.Table, &c)
	l.Tokens.Announce = l.announceNear
	l.Sweep = l.SweepShard
	l.Windows.Load(l.Table, &c)
	return l
}

// HighWaterMillis returns the high-water mark, which is the latest time at which the node may act, in Unix milliseconds.
func (l *Ledger) HighWaterMillis() int64 { return l.History.Load().HighWater }

// Take applies either all of the charges or none, and fills verdicts. It adds the packets to send to out.
//
// The parameter w holds the request's waiting state, or is nil if the request may not wait. If this node needs more units and the
// peers have reported enough to spare, Take asks for a loan. It then queues w at the first bucket that needs units, and returns
// pending = true. The caller must call Take again when w is woken, or after the duration w.Pause(). To give up, the caller calls
// CancelWait, and then calls Take a last time with a nil w.
//
// If w.Probe is true, Take only reports whether the request would wait, and never queues or modifies w. Only such a waiter may be
// shared by concurrent calls.
func (l *Ledger) Take(
	t rule.Instant, charges []rule.Charge, verdicts []rule.Verdict, w *table.Waiter, out *wire.Outbox,
) (outcome rule.Outcome, pending bool) {
	var mask uint64
	for i := range charges {
		mask |= 1 << rule.ShardOf(&charges[i].Bucket)
		rule.TicketOf(&charges[i]).InDoubt = rule.PaidInDoubt{}
	}
	return l.takeLocked(t, charges, verdicts, w, out, mask)
}

// takeLocked does the work of Take. It locks the shards whose bits are set in mask, and unlocks them before it returns.
func (l *Ledger) takeLocked(
	t rule.Instant, charges []rule.Charge, verdicts []rule.Verdict, w *table.Waiter, out *wire.Outbox, mask uint64,
) (rule.Outcome, bool) {
	v, history := l.View.Load(), l.History.Load()
	closed := false
	for m := mask; m != 0; m &= m - 1 {
		sh := &l.Shards[bits.TrailingZeros64(m)]
		sh.Mu.Lock()
		l.Advance(sh, t.Millis)
		closed = closed || sh.Closed
	}
	// Remove the waiting request w from its queue only now, with the shards locked. While w is queued, the units that arrived for
	// it are reserved. If it left the queue earlier, a peer could borrow them before w spends them.
	if w != nil && w.On != nil {
		w.On.DropWaiter(w)
	}
	if closed {
		l.Unlock(mask)
		for i := range charges {
			rule.TicketOf(&charges[i]).Charged = 0
			verdicts[i] = rule.Verdict{Outcome: rule.Undecided, Limit: charges[i].Rule.Limit, RetryAfter: 1}
		}
		return rule.Undecided, false
	}
	for i := range charges {
		c := &charges[i]
		rule.TicketOf(c).ID = v.Name(c.Bucket, c.Rule.Window, t.Millis)
		rule.TicketOf(c).Charged = 0
		rule.TicketOf(c).Announced = false
	}
	outcome, pending := rule.Admitted, false
	taken := l.Windows.TakeHeadroom(v, history, charges, verdicts, t)
	if !taken {
		outcome, pending = l.decide(v, history, charges, verdicts, t, w, out)
	}
	if outcome == rule.Admitted {
		l.announceAdmission(charges, verdicts, taken, t)
	}
	for m := mask; m != 0; m &= m - 1 {
		sh := &l.Shards[bits.TrailingZeros64(m)]
		if outcome == rule.Admitted {
			l.PackNewest(sh, t.Mono)
		}
		l.Trim(sh, t.Mono)
	}
	l.Unlock(mask)
	return outcome, pending
}

// decide is the slow path of Take. It evaluates all charges from the buckets' counters, and fills verdicts. It returns the
// request's outcome, and whether the request must wait for a loan. The caller holds the locks of the charges' shards.
func (l *Ledger) decide(
	v *roster.View, history *clock.History, charges []rule.Charge, verdicts []rule.Verdict,
	t rule.Instant, w *table.Waiter, out *wire.Outbox,
) (rule.Outcome, bool) {
	outcome := rule.Admitted
	for i := range charges {
		verdicts[i].Outcome = l.try(v, &charges[i], t)
		outcome = max(outcome, verdicts[i].Outcome) // Undecided outranks Refused, which outranks Admitted
	}
	sent := len(out.To)
	waited := w != nil && w.Waited
	if outcome == rule.Admitted {
		for i := range charges {
			l.commit(v, &charges[i], t, out)
		}
		if waited {
			l.Tokens.ResetFailedBorrows(charges)
		}
	} else {
		// A request that is not admitted must not use up its other limits, not even while it waits.
		for i := range charges {
			l.undo(&charges[i])
		}
	}
	if outcome == rule.Refused {
		if w != nil {
			pending := l.borrowOrRefuse(v, charges, verdicts, t, w, out)
			if pending {
				return outcome, true
			}
		}
		if w == nil || waited {
			l.Tokens.NoteFailedBorrow(charges, verdicts, w, t)
		}
	}
	for i := range charges {
		c, verdict := charges[i], &verdicts[i]
		refused := verdict.Outcome == rule.Refused && rule.ValidCharge(&c)
		if refused {
			// The reason depends on all that the request needs of the bucket. Only the copy c gets that cost.
			c.Cost = min(rule.TotalCost(charges, i), rule.MaxCost)
		}
		verdict.Reason = l.report(v, &c, verdict, t, true, w == nil)
		l.nameMark(verdict, history)
		if refused {
			verdict.Remaining = min(verdict.Remaining, charges[i].Cost-1)
		}
	}
	outcome = leaveToOthers(outcome, verdicts[:len(charges)])
	final := outcome == rule.Admitted || !l.Doubtful(charges, verdicts)
	for i := range charges {
		if final {
			l.count(&charges[i], outcome, verdicts[i].Reason, t)
		}
		if outcome != rule.Admitted {
			// Only now, or the verdict would miss the tokens that are on their way back.
			l.Tokens.ReturnUnused(&charges[i], t, out)
			l.Tokens.AnnounceRule(&charges[i], t, out)
			if waited || w == nil {
				l.announceRefusal(&charges[i], t)
			}
		}
	}
	// Cache how many units each bucket has left, so that the next requests only need to subtract from that number. Skip this if
	// the decision has produced a packet. The packet may give units away, which would make the cached number too high.
	if outcome == rule.Admitted && len(out.To) == sent {
		for i := range charges {
			l.Windows.SaveHeadroom(v, history, &charges[i], &verdicts[i], t)
		}
	}
	return outcome, false
}

// nameMark corrects the reason of a verdict if the mark was raised since before was read. report looks for the reason once more, and
// blames a lack of room if it finds none.
func (l *Ledger) nameMark(verdict *rule.Verdict, before *clock.History) {
	if verdict.Outcome == rule.Undecided && verdict.Reason == rule.ReasonRoom && l.History.Load() != before {
		verdict.Reason = rule.ReasonMark
	}
}

// leaveToOthers returns the final outcome of a request. A refusal becomes Undecided if this node only failed to reach the units
// of each refused charge, because another node may admit the request.
func leaveToOthers(outcome rule.Outcome, verdicts []rule.Verdict) rule.Outcome {
	if outcome != rule.Refused {
		return outcome
	}
	for i := range verdicts {
		if verdicts[i].Outcome == rule.Refused && verdicts[i].Reason != rule.ReasonUnreachable {
			// This refusal stands, so no verdict may say that another node could admit the request.
			for j := range verdicts {
				if verdicts[j].Reason == rule.ReasonUnreachable {
					verdicts[j].Reason = rule.ReasonSilent
				}
			}
			return rule.Refused
		}
	}
	for i := range verdicts {
		if verdicts[i].Outcome == rule.Refused {
			verdicts[i].Outcome = rule.Undecided
			outcome = rule.Undecided
		}
	}
	return outcome
}

// count adds a charge of a request with this outcome to the statistics, and remembers why it was not admitted.
func (l *Ledger) count(c *rule.Charge, outcome rule.Outcome, why rule.Reason, t rule.Instant) {
	sh := &l.Shards[rule.ShardOf(&c.Bucket)]
	switch outcome {
	case rule.Admitted:
		sh.Stats.Admitted++
	case rule.Refused:
		sh.Stats.Refused++
	case rule.Undecided:
		sh.Stats.Undecided++
	}
	if why != 0 {
		NoteRefusal(sh, c, t.Millis, why)
	}
}

// Peek returns the verdict that Take would give for one charge, but does not charge, wait or borrow. If the peers have reported
// enough spare units for a loan, the outcome is Admitted. With rule.ReasonUnreachable, the outcome is Refused and not Undecided.
func (l *Ledger) Peek(t rule.Instant, charge rule.Charge) rule.Verdict {
	var verdict rule.Verdict
	charges := [1]rule.Charge{charge}
	c := &charges[0]
	v, history := l.View.Load(), l.History.Load()
	sh := &l.Shards[rule.ShardOf(&c.Bucket)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return rule.Verdict{Outcome: rule.Undecided, Limit: c.Rule.Limit, RetryAfter: 1}
	}
	defer l.Trim(sh, t.Mono)
	l.Advance(sh, t.Millis)
	rule.TicketOf(c).ID = v.Name(c.Bucket, c.Rule.Window, t.Millis)
	verdict.Outcome = l.try(v, c, t)
	switch {
	case verdict.Outcome == rule.Admitted:
		l.undo(c)
	case verdict.Outcome == rule.Refused && l.mayBorrow(v, charges[:], 0, t, nil):
		verdict.Outcome = rule.Admitted
	}
	verdict.Reason = l.report(v, c, &verdict, t, false, false)
	l.nameMark(&verdict, history)
	return verdict
}

// Refund returns the units that Take charged, to the window in which they were charged.
func (l *Ledger) Refund(charges []rule.Charge) {
	for i := range charges {
		c := &charges[i]
		if rule.TicketOf(c).Charged == 0 {
			continue
		}
		sh := &l.Shards[rule.ShardOf(&c.Bucket)]
		sh.Mu.Lock()
		// A client that is counted in an overflow bucket gets no refund. It is safe to call BucketOf before checking sh.Closed.
		// The records file of a closed shard is no longer mapped, but BucketOf does not read it then.
		_, b := l.BucketOf(c)
		if b != nil && !b.Overflow && !sh.Closed {
			l.refundCharge(sh, b, c)
			l.announceRefund(c)
		}
		sh.Mu.Unlock()
		rule.TicketOf(c).Charged = 0 // a second refund would free units that other requests have spent
	}
}

// Close stops the ledger from deciding and recording. After Close has returned, the ledger no longer accesses the mapped files.
func (l *Ledger) Close() {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		sh.Closed = true
		sh.Mu.Unlock()
	}
}

// SetState applies a new replicated state. It ignores a state that is older than the current one.
func (l *Ledger) SetState(s rule.State) {
	if s.Strict {
		l.strict.Do(l.MakeStrict) // before the view, whose horizon may allow subwindows that must be strict
	}
	v := roster.NewView(s, l.Peers, l.Self, l.Handoff)
	l.Windows.ResumeGrants() // NewView has added the peers
	v.Generations = roster.NewGenerations(s.Resets, l.View.Load().Generations)
	if !l.Disabled.Keeps(rule.ObeyHorizon) && len(v.Rosters) > 0 {
		// Without the safeguard, each node divides all windows by the newest roster that it knows. Shares from
		// different rosters can add up to more than the limit.
		v.Rosters = v.Rosters[len(v.Rosters)-1:]
		v.Rosters[0].From = 0
		v.Horizon = 1 << 60 // never reached
	}
	for {
		old := l.View.Load()
		if v.Older(old) {
			return
		}
		swapped := l.View.CompareAndSwap(old, v)
		if swapped {
			l.noteStandIns(&v.State)
			l.announce(old, v)
			return
		}
	}
}

// noteStandIns records which peers have a stand-in that sends packets on their behalf.
func (l *Ledger) noteStandIns(s *rule.State) {
	for _, in := range s.StandIns {
		p, ok := l.Peers.Find(in.Node)
		if !ok {
			continue
		}
		if in.Holder == "" { // the stand-in was revoked
			l.Peers.At(p).StandIn.Store(nil)
		} else {
			l.Peers.At(p).StandIn.Store(&in)
		}
	}
}
