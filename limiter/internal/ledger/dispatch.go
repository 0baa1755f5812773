package ledger

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file passes each operation on to the bucket's algorithm. Every switch names all algorithms and has no default, so the
// linter finds the places where a new algorithm must be added. The caller of each function except Receive holds the lock of the
// bucket's shard.

// try charges c to its bucket provisionally, if the limit allows it. The counters in memory change at once, because a request may
// charge one bucket twice, and the second charge must see the first. The caller must call l.undo or l.commit before it releases
// the shard's lock.
func (l *Ledger) try(v *roster.View, c *rule.Charge, t rule.Instant) rule.Outcome {
	if !rule.ValidCharge(c) {
		return rule.Refused
	}
	sh := &l.Shards[rule.ShardOf(&c.Bucket)]
	ticket := rule.TicketOf(c)
	b := l.Obtain(sh, &ticket.ID, c.Rule, c.Tenant, false)
	ticket.NoRoom = false
	if c.Tenant != 0 {
		// A tenant whose room is full is refused. Evicting a bucket instead would forget what that bucket has spent.
		ticket.NoRoom = b == nil || l.Room.Overdrawn(b.Tenant)
	}
	if ticket.NoRoom {
		return rule.Refused
	}
	if b == nil || !b.Is(&c.Rule) {
		return rule.Undecided // no counter could hold the charge, so admitting it could exceed the limit
	}
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		return l.Windows.Try(sh, v, b, c, t)
	case rule.TokenBucket:
		if b.Tenant == 0 && rule.Tenantless(c) {
			b.NoTenant = true
		}
		return l.Tokens.Try(sh, v, b, c, t)
	}
	return rule.Undecided
}

// undo takes back the units that [Ledger.try] spent for c, if any.
func (l *Ledger) undo(c *rule.Charge) {
	if rule.TicketOf(c).Charged == 0 {
		return
	}
	_, b := l.BucketOf(c)
	if b != nil {
		switch b.Alg {
		case rule.FixedWindow, rule.SlidingWindow:
			l.Windows.Undo(b, c)
		case rule.TokenBucket:
			l.Tokens.Undo(b, c)
		}
	}
	rule.TicketOf(c).Charged = 0
}

// commit makes the charge c final, after [Ledger.try] has admitted it. It saves the bucket's counters for a restart, and queues
// the bucket for gossip. It may add packets for peers to out.
func (l *Ledger) commit(v *roster.View, c *rule.Charge, t rule.Instant, out *wire.Outbox) {
	sh, b := l.BucketOf(c)
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		l.Windows.Commit(sh, v, b, c, t, out)
	case rule.TokenBucket:
		l.Tokens.Commit(sh, v, b, c, t, out)
	}
}

// refundCharge gives the cost of c back to b, and wakes the requests that wait for b.
func (l *Ledger) refundCharge(sh *table.Shard, b *table.Bucket, c *rule.Charge) {
	refunded := false
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		refunded = l.Windows.Refund(sh, b, c)
	case rule.TokenBucket:
		refunded = l.Tokens.Refund(sh, b, c)
	}
	if refunded {
		b.Wake()
	}
}

// report fills all fields of the verdict except its outcome and reason. It returns the reason why the charge is not admitted, or 0
// if it is admitted. The outcome is already decided, and the reason only explains it. But two later steps read the reason:
// leaveToOthers and [Ledger.Doubtful].
//
// The parameter counted is false for a Peek, which the statistics do not count. The parameter last is true on a request's last try,
// after it has waited for a loan without success.
func (l *Ledger) report(
	v *roster.View, c *rule.Charge, verdict *rule.Verdict, t rule.Instant, counted, last bool,
) rule.Reason {
	verdict.Limit = c.Rule.Limit
	verdict.Remaining, verdict.RetryAfter, verdict.Waited = 0, 0, false
	if rule.ValidCharge(c) {
		if rule.TicketOf(c).NoRoom {
			return reportNoRoom(c, verdict, t)
		}
		switch c.Rule.Algorithm {
		case rule.FixedWindow, rule.SlidingWindow:
			return l.blameRoom(c, l.Windows.Report(v, c, verdict, t, counted, last))
		case rule.TokenBucket:
			return l.blameRoom(c, l.Tokens.Report(v, c, verdict, t, counted, last))
		}
	}
	rule.SetReset(verdict, t.Millis+1)
	verdict.RetryAfter = 1
	return 0
}

// mayBorrow reports whether the peers have reported enough spare units for charges[i]. The parameter w is the request's waiting
// state, or nil. mayBorrow sets w.LongWait if the request should wait longer than usual, for example because this node has no
// share.
func (l *Ledger) mayBorrow(v *roster.View, charges []rule.Charge, i int, t rule.Instant, w *table.Waiter) bool {
	c, units := &charges[i], rule.TotalCost(charges, i)
	if !rule.ValidCharge(c) || units > rule.MaxAtOnce(&c.Rule) || rule.TicketOf(c).NoRoom {
		return false
	}
	sh, b := l.BucketOf(c)
	if b == nil || b.Overflow || b.Ask.Queued >= table.MaxWaiters {
		return false
	}
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		return l.Windows.MayBorrow(sh, v, b, c, units*rule.Unit, t, w)
	case rule.TokenBucket:
		return l.Tokens.MayBorrow(sh, v, b, c, units*rule.Unit, t, w)
	}
	return false
}

// borrow asks peers for the part of the cost that b cannot pay, and adds the packets to out. The cost is in milliunits. w must not be
// nil, and mayBorrow must have returned true since the shard was locked.
func (l *Ledger) borrow(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64,
	t rule.Instant, w *table.Waiter, out *wire.Outbox,
) {
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		l.Windows.Borrow(sh, v, b, c, cost, t, w, out)
	case rule.TokenBucket:
		l.Tokens.Borrow(sh, v, b, c, cost, t, w, out)
	}
}

// Receive processes one packet from a peer, and adds any replies to out. The parameter from is the peer's node ID. If the packet
// cannot be parsed, Receive counts it in l.Malformed.
func (l *Ledger) Receive(t rule.Instant, from string, packet []byte, out *wire.Outbox) {
	r := wire.Reader{B: packet}
	understood := false
	h := r.Header()
	if !r.Bad && h.Inc != 0 && len(packet) <= rule.MaxPacket {
		switch h.Kind {
		case wire.TypeAsk, wire.TypeAnswer, wire.TypeTransfers:
			understood = l.Windows.Receive(t, from, h, r, out)
		case wire.TypeLeaseAsk, wire.TypeLeaseAnswer, wire.TypeLeaseEnd, wire.TypeRefill, wire.TypeClock:
			understood = l.Tokens.Receive(t, from, h, r, out)
		case wire.TypeUpdates:
			understood = l.onUpdates(t, from, h, r)
		case wire.TypeRelay, wire.TypeTokenUpdates:
			understood = l.onRelay(t, from, h, r)
		}
	}
	if !understood {
		l.Malformed.Add(1)
	}
}

// Encode appends an update with b's counters to p. It returns false if the packet has no space for the update.
func (l *Ledger) Encode(sh *table.Shard, v *roster.View, b *table.Bucket, t rule.Instant, p *table.UpdatePacket) bool {
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		return l.Windows.Encode(sh, v, b, t, p)
	case rule.TokenBucket:
		return l.Tokens.Encode(sh, v, b, t, p)
	}
	return true
}

// idle reports whether b can be freed, because none of its state matters any more. That can be true even if its last change has
// not been gossiped yet.
func (l *Ledger) idle(sh *table.Shard, b *table.Bucket) bool {
	if b.Ask.Waiters != nil {
		return false
	}
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		return l.Windows.Idle(sh, b)
	case rule.TokenBucket:
		return l.Tokens.Idle(sh, b)
	}
	return true
}

// Audit checks that the cluster has admitted no more than b's limit, and counts the findings in sh.Stats. It skips overflow
// buckets. It also skips the tenants that this process has freed: they may spend a second time, and peers may still report their
// earlier spending.
func (l *Ledger) Audit(sh *table.Shard, b *table.Bucket) {
	if b.Overflow || l.freed[rule.ShardOf(&b.ID)][b.Tenant] {
		return
	}
	switch b.Alg {
	case rule.FixedWindow, rule.SlidingWindow:
		l.Windows.Audit(sh, b)
	case rule.TokenBucket:
		l.Tokens.Audit(sh, b)
	}
}

// explainBucket adds b's counters to e.
func (l *Ledger) explainBucket(sh *table.Shard, v *roster.View, b *table.Bucket, t rule.Instant, e *rule.Explanation) {
	switch e.Rule.Algorithm {
	case rule.FixedWindow, rule.SlidingWindow:
		l.Windows.Explain(sh, v, b, t, e)
	case rule.TokenBucket:
		l.Tokens.Explain(sh, v, b, t, e)
	}
}
