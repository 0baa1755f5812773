package limiter

// This file passes each operation on to the bucket's algorithm. Every switch names all algorithms and has no default, so the
// linter finds the places that a new algorithm must be added to. The caller holds the lock of the bucket's shard, except in receive.

// try spends c in memory if the limit allows it, so that a bucket named twice counts twice. Either undo or settle follows under
// the same lock.
func (l *ledger) try(v *view, c *Charge, t instant) Outcome {
	if !validCharge(c) {
		return Refused
	}
	sh := &l.shards[shardOf(&c.Bucket)]
	b := l.obtain(sh, &ticketOf(c).id, c.Rule, false)
	if b == nil || !b.is(&c.Rule) {
		return Undecided
	}
	switch b.alg {
	case FixedWindow, SlidingWindow:
		return l.windows.tryWindow(sh, v, b, c, t)
	case TokenBucket:
		return l.tokens.tryTokens(sh, v, b, c, t)
	}
	return Undecided
}

// undo takes back what try spent.
func (l *ledger) undo(c *Charge) {
	if ticketOf(c).charged == 0 {
		return
	}
	if _, b := l.at(c); b != nil {
		switch b.alg {
		case FixedWindow, SlidingWindow:
			l.windows.undoWindow(b, c)
		case TokenBucket:
			l.tokens.undoTokens(b, c)
		}
	}
	ticketOf(c).charged = 0
}

// settle makes the spending of try final.
func (l *ledger) settle(v *view, c *Charge, t instant, out *outbox) {
	sh, b := l.at(c)
	switch b.alg {
	case FixedWindow, SlidingWindow:
		l.windows.settleWindow(sh, v, b, c, t, out)
	case TokenBucket:
		l.tokens.settleTokens(sh, v, b, c, t, out)
	}
}

// refundCharge gives c back to b, and wakes the requests that wait for b.
func (l *ledger) refundCharge(sh *shard, b *bucket, c *Charge) {
	refunded := false
	switch b.alg {
	case FixedWindow, SlidingWindow:
		refunded = l.windows.refundWindow(sh, b, c)
	case TokenBucket:
		refunded = l.tokens.refundTokens(sh, b, c)
	}
	if refunded {
		b.wake()
	}
}

// report fills all of the verdict except its outcome. It returns why the charge is not admitted, or 0 if it is. all is the
// outcome of all charges together; it is 0 for a peek, which is not counted. last is true if the request has waited without
// success.
func (l *ledger) report(v *view, c *Charge, verdict *Verdict, t instant, all Outcome, last bool) Reason {
	sh := &l.shards[shardOf(&c.Bucket)]
	verdict.Limit = c.Rule.Limit
	verdict.Remaining, verdict.RetryAfter, verdict.Waited = 0, 0, false
	switch all {
	case Admitted:
		sh.stats.admitted++
	case Refused:
		sh.stats.refused++
	case Undecided:
		sh.stats.undecided++
	}
	if validCharge(c) {
		switch c.Rule.Algorithm {
		case FixedWindow, SlidingWindow:
			return l.windows.reportWindow(v, c, verdict, t, all != 0, last)
		case TokenBucket:
			return l.tokens.reportTokens(v, c, verdict, t, all != 0, last)
		}
	}
	verdict.resetAt(t.ms + 1)
	verdict.RetryAfter = 1
	return 0
}

// hopeful reports whether peers are believed to have what the i-th charge lacks here. It notes in w, which may be nil, if the
// request should wait even though peers answer promptly.
func (l *ledger) hopeful(v *view, charges []Charge, i int, t instant, w *waiter) bool {
	c, units := &charges[i], asked(charges, i)
	if !validCharge(c) || units > c.Rule.most() {
		return false
	}
	sh, b := l.at(c)
	if b == nil || b.cell || b.ask.queued >= maxWaiters {
		return false
	}
	switch b.alg {
	case FixedWindow, SlidingWindow:
		return l.windows.hopefulWindow(sh, v, b, c, units*grains, t, w)
	case TokenBucket:
		return l.tokens.hopefulTokens(sh, v, b, c, units*grains, t, w)
	}
	return false
}

// borrowFor asks peers for what b lacks of cost grains.
func (l *ledger) borrowFor(sh *shard, v *view, b *bucket, c *Charge, cost int64, t instant, w *waiter, out *outbox) {
	switch b.alg {
	case FixedWindow, SlidingWindow:
		l.windows.fetch(sh, v, b, c, cost, t, w, out)
	case TokenBucket:
		l.tokens.borrowTokens(sh, v, b, c, cost, t, w, out)
	}
}

// receive processes one packet of the node named from. It counts a packet that it does not understand.
func (l *ledger) receive(t instant, from string, packet []byte, out *outbox) {
	r := reader{b: packet}
	understood := false
	if h := r.header(); !r.bad && h.inc != 0 && len(packet) <= MaxPacket {
		switch h.kind {
		case typeAsk, typeAnswer, typeGifts:
			understood = l.windows.receiveWindow(t, from, h, r, out)
		case typeLeaseAsk, typeLeaseAnswer, typeLeaseOver, typeClock:
			understood = l.tokens.receiveTokens(t, from, h, r, out)
		case typeNews:
			understood = l.onNews(t, from, h, r)
		case typeRelay, typeLevels:
			understood = l.onRelay(t, from, h, r)
		}
	}
	if !understood {
		l.refused.Add(1)
	}
}

// tell appends b's counters to p. It reports false if the packet is too full for them.
func (l *ledger) tell(sh *shard, v *view, b *bucket, t instant, p *newsPacket) bool {
	switch b.alg {
	case FixedWindow, SlidingWindow:
		return l.windows.tellWindow(sh, v, b, t, p)
	case TokenBucket:
		return l.tokens.tellLevel(sh, v, b, t, p)
	}
	return true
}

// idle reports whether b has nothing left to remember. Unsent news does not keep a bucket alive.
func (l *ledger) idle(sh *shard, b *bucket) bool {
	if b.ask.waiters != nil {
		return false
	}
	switch b.alg {
	case FixedWindow, SlidingWindow:
		return l.windows.idleWindow(sh, b)
	case TokenBucket:
		return l.tokens.idleTokens(sh, b)
	}
	return true
}

// audit checks that the cluster has admitted no more than b's limit. It skips overflow cells.
func (l *ledger) audit(sh *shard, b *bucket) {
	if b.cell {
		return
	}
	switch b.alg {
	case FixedWindow, SlidingWindow:
		l.windows.auditWindow(sh, b)
	case TokenBucket:
		l.tokens.auditTokens(sh, b)
	}
}

// explainBucket adds b's counters to e.
func (l *ledger) explainBucket(sh *shard, v *view, b *bucket, t instant, e *Explanation) {
	switch e.Rule.Algorithm {
	case FixedWindow, SlidingWindow:
		l.windows.explainWindow(sh, v, b, t, e)
	case TokenBucket:
		l.tokens.explainTokens(sh, v, b, t, e)
	}
}
