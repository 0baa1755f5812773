// Package ledger decides whole requests. It locks the shards, passes each charge to its algorithm (dispatch.go), and runs the
// gossip between nodes. Start at [Ledger.Take].
//
// The guarantees:
//   - A request is charged to all of its buckets or to none. A request that waits has spent nothing.
//   - The ledger is deterministic. The time and packets come in as arguments, and packets leave as values. It never waits and
//     starts no goroutine, so the simulator can run it.
//   - Shards are locked in rising order. Nothing is sent while a shard is locked.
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

// Ledger is the deterministic part: every step takes the instant and gives back what to send. Given the same calls in
// the same order it does the same. Shards are locked one by one in rising order; nothing here waits.
type Ledger struct {
	*table.Table
	Windows window.Windows
	Tokens  tokenbucket.Buckets

	nextShard atomic.Uint32
	Relay     relay
	Malformed atomic.Uint64 // packets not understood

	handoffMu sync.Mutex
	handoffs  map[[32]byte]*roster.Handoff // what leavers handed over
}

func New(c table.Config) *Ledger {
	l := &Ledger{Table: table.New(&c)}
	l.Relay.Updates.kind, l.Relay.levels.kind = wire.TypeRelay, wire.TypeLevels
	l.Tokens.Restore(l.Table, &c)
	l.Sweep = l.SweepShard
	l.Windows.Restore(l.Table, &c)
	return l
}

func (l *Ledger) HighWaterMillis() int64 { return l.History.Load().HighWater }

// Take charges all or none and fills verdicts. If shares that others are believed to hold would let the request pass, and w is
// not nil, it asks for them, leaves w with the first bucket that lacks some and returns pending: the caller takes again when w
// is woken, or after a while, and at last, after leave, with a nil w. w must be one that no other call uses.
func (l *Ledger) Take(t rule.Instant, charges []rule.Charge, verdicts []rule.Verdict, w *table.Waiter, out *wire.Outbox) (outcome rule.Outcome, pending bool) {
	var mask uint64
	for i := range charges {
		mask |= 1 << rule.ShardOf(&charges[i].Bucket)
	}
	return l.takeLocked(t, charges, verdicts, w, out, mask)
}

func (l *Ledger) takeLocked(t rule.Instant, charges []rule.Charge, verdicts []rule.Verdict, w *table.Waiter, out *wire.Outbox, mask uint64) (rule.Outcome, bool) {
	v, h := l.View.Load(), l.History.Load()
	closed := false
	for m := mask; m != 0; m &= m - 1 {
		sh := &l.Shards[bits.TrailingZeros64(m)]
		sh.Mu.Lock()
		l.Advance(sh, t.Millis)
		closed = closed || sh.Closed
	}
	if w != nil && w.On != nil { // only now, or what came for it could be given away first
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
		rule.TicketOf(c).Charged, rule.TicketOf(c).ID = 0, v.Name(c.Bucket, c.Rule.Window, t.Millis)
	}
	outcome, pending := rule.Admitted, false
	if !l.Windows.TakeHeadroom(v, h, charges, verdicts, t) {
		outcome, pending = l.decide(v, h, charges, verdicts, t, w, out)
	}
	for m := mask; m != 0; m &= m - 1 {
		l.Trim(&l.Shards[bits.TrailingZeros64(m)], t.Mono)
	}
	l.Unlock(mask)
	return outcome, pending
}

// decide evaluates the rule for all charges and fills verdicts. The caller holds the shards' locks.
func (l *Ledger) decide(v *roster.View, h *clock.History, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant, w *table.Waiter, out *wire.Outbox) (rule.Outcome, bool) {
	outcome := rule.Admitted
	for i := range charges {
		verdicts[i].Outcome = l.try(v, &charges[i], t)
		outcome = max(outcome, verdicts[i].Outcome)
	}
	pending, sent := false, len(out.To)
	if outcome != rule.Admitted {
		for i := range charges {
			l.undo(&charges[i])
		}
		if outcome == rule.Refused && w != nil {
			pending = l.borrowOrRefuse(v, charges, verdicts, t, w, out)
		}
		if outcome == rule.Refused && !pending && (w == nil || w.Waited) {
			l.Tokens.NoteLoss(charges, verdicts, w, t)
		}
		for i := 0; i < len(charges) && !pending; i++ {
			l.Tokens.ReturnUnused(&charges[i], t, out)
		}
	} else {
		for i := range charges {
			l.commit(v, &charges[i], t, out)
		}
		if w != nil && w.Waited {
			l.Tokens.NoteWin(charges)
		}
	}
	if !pending {
		for i := range charges {
			if why := l.report(v, &charges[i], &verdicts[i], t, outcome, w == nil); why != 0 {
				NoteRefusal(&l.Shards[rule.ShardOf(&charges[i].Bucket)], &charges[i], t.Millis, why)
			}
		}
	}
	// If settle sent a packet, it may have given units away. Then what try found is out of date.
	for i := 0; i < len(charges) && outcome == rule.Admitted && len(out.To) == sent; i++ {
		l.Windows.SaveHeadroom(v, h, &charges[i], &verdicts[i], t)
	}
	return outcome, pending
}

// Peek is take without the charge, the waiting and the asking. What peers are believed to have counts as there.
func (l *Ledger) Peek(t rule.Instant, charge rule.Charge) rule.Verdict {
	var verdict rule.Verdict
	charges := [1]rule.Charge{charge}
	c := &charges[0]
	v := l.View.Load()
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
	l.report(v, c, &verdict, t, 0, false)
	return verdict
}

// Refund gives back what take charged, in the window that it charged.
func (l *Ledger) Refund(charges []rule.Charge) {
	for i := range charges {
		c := &charges[i]
		if rule.TicketOf(c).Charged == 0 {
			continue
		}
		sh := &l.Shards[rule.ShardOf(&c.Bucket)]
		sh.Mu.Lock()
		// A bucket that moved between its own counters and an overflow cell meanwhile is left alone: units stay spent.
		if _, b := l.BucketOf(c); b != nil && !b.Overflow && !sh.Closed { // closed: at looks into no record
			l.refundCharge(sh, b, c)
		}
		sh.Mu.Unlock()
		rule.TicketOf(c).Charged = 0
	}
}

// Close ends all deciding and recording: when it returns, nothing touches the records any more.
func (l *Ledger) Close() {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		sh.Closed = true
		sh.Mu.Unlock()
	}
}

// SetState takes over a newer replicated state; one that is older than what is known changes nothing.
func (l *Ledger) SetState(s rule.State) {
	v := roster.NewView(s, l.Peers, l.Self, l.Handoff)
	v.Generations = roster.NewGenerations(s.Resets, l.View.Load().Generations)
	if l.Disabled&rule.ObeyHorizon != 0 && len(v.Rosters) > 0 {
		v.Rosters = v.Rosters[len(v.Rosters)-1:]
		v.Rosters[0].From, v.Horizon = 0, 1<<60
	}
	for {
		old := l.View.Load()
		if v.Older(old) {
			return
		}
		if l.View.CompareAndSwap(old, v) {
			l.announce(old, v)
			return
		}
	}
}
