package allowance

import (
	"slices"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// An allowance should cover leastRequests requests or the spending during aheadFor, whichever is more. Its size affects only how
// often requests wait, and how many units are lost with a node.
const (
	leastRequests = 32
	aheadFor      = int64(10 * time.Second)
	// shortestSample keeps two requests in quick succession from counting as a high rate.
	shortestSample = int64(100 * time.Millisecond)
)

// targetSize returns how many units the node should hold for requests that have not come yet. w is the node's view of the window.
func (n *Node) targetSize(t rule.Instant, e *entry, w *quota.Tally, limit int64) int64 {
	if t.Mono < e.tightUntil || n.draining.Load() || n.idle(t, e) {
		return 0
	}
	if quota.IsSlots(e.id) {
		return e.room() // the node keeps the slots that it has, and draws none ahead
	}
	most := min(int64(float64(limit)*n.Allowance), (limit-w.Used())/int64(2*max(len(n.book.Load().Holders), 1)))
	if most < e.cost || most < 0 {
		return 0
	}
	return min(most, max(e.recent, leastRequests*e.cost))
}

// plan returns the item that the entry would send now, how soon it is needed, and the size of the allowance that it aims at. ask means
// that the item draws for the waiting requests.
func (n *Node) plan(t rule.Instant, e *entry) (it quota.Item, due priority, size int64, ask bool) {
	// An item has one limit. If the waiting requests have several, those that were never answered come first.
	given := e.limit
	if len(e.waiters) > 0 {
		given = e.waiters[max(slices.IndexFunc(e.waiters, func(r *Request) bool { return !r.answered }), 0)].Charge.Rule.Limit
	}
	limit := e.record.LimitFor(e.id, given)
	w := n.view(e, limit, 0)
	free := limit - w.Load() // includes this node's room
	size = n.targetSize(t, e, &w, limit)
	usable := n.usable(t, e, limit, t.Millis)
	var kept int64
	if usable {
		kept = min(e.room(), size)
	}
	it = quota.Item{Limit: given, Keep: kept + e.held, Close: n.idle(t, e) && e.carry == 0 && len(e.refunds)+len(e.running) == 0}
	if n.Off.Lacks(quota.KeepHolds) {
		it.Keep = kept
	}

	var wanted int64
	recalling := slices.ContainsFunc(e.waiters, func(r *Request) bool { return r.answered })
	outdated := n.canAdopt(e) || e.record.Balance.RefillDue(n.book.Load().Time)
	for _, r := range e.waiters {
		if r.Charge.Rule.Limit == given {
			if !quota.IsBalance(e.id) || w.Used()+r.Charge.Cost <= limit { // otherwise the item only confirms the refusal
				wanted = min(wanted+r.Charge.Cost, quota.MaxUnits)
			}
			// While a recall is under way, further requests need no items of their own.
			ask = ask || r.lastTry && !n.awaitsReports(e) || r.Charge.Cost <= free || !r.answered && !recalling || outdated
		}
	}
	// An allowance of an ended part cannot grow until its holds have ended.
	ask = ask && (e.held == 0 || e.mine.Part >= w.Part || e.mine.ID == 0)
	if !ask {
		wanted = 0 // otherwise an item that returns units would take them again, and two nodes could block each other
	}
	refill := usable && (e.low && 2*kept < size && free > kept || 2*kept < size && n.Off.Lacks(quota.RefillNeedsFree))
	refill = refill || size > 0 && free > 0 && n.renews(e)
	// With many quotas, a report also replaces what was spent. That saves most refills.
	many := n.Len() >= n.Many
	topUp := many && usable && e.spent > e.mine.Spent && len(e.waiters) == 0 && !quota.Windowless(e.id)
	if it.Need = max(wanted-kept, 0); (wanted > 0 || refill || topUp) && !quota.IsSlots(e.id) {
		it.Spare = size - max(kept-wanted, 0)
	}
	if t.Mono < e.tightUntil && n.Off.Lacks(quota.NoSpareWhenShort) {
		it.Spare = int64(float64(limit) * n.Allowance)
	}

	refunds := e.refunded - e.mine.Refunded
	surplus := e.room() > kept
	switch {
	case ask, refill && (!many || e.inBurst(t)),
		t.Mono < e.tightUntil && (surplus || e.dirty()),  // another node waits
		e.spent > e.mine.Spent+e.mine.Out || e.carry > 0, // other nodes must learn of spending beyond the allowance
		refunds > 0 && 8*refunds > free,                  // and of a refund that decides whether requests pass
		len(e.refunds)+len(e.late) > 0:                   // these may need several items
		return it, urgent, size, ask
	case e.evicted && it.Close && e.mine.ID != 0:
		return it, eviction, size, ask
	case refill:
		return it, soon, size, ask
	case surplus, e.dirty(), it.Close && e.mine.ID != 0, n.canAdopt(e):
		return it, routine, size, ask
	}
	return it, never, size, ask
}

// inBurst reports whether several requests have come in the second since the last item. A refill must not wait for others then.
func (e *entry) inBurst(t rule.Instant) bool {
	return e.spent+e.held-e.mine.Spent >= 4*max(e.cost, 1) && t.Mono-e.sentAt < int64(time.Second)
}

// review queues the entry for an item if it needs one.
func (n *Node) review(t rule.Instant, sh *shard, e *entry) {
	if e.queued[urgent] || e.sent { // it is reviewed again when its item is built or applied
		return
	}
	due := urgent // plan needs the first Sync applied, and a current copy of the record
	if n.holder.Load() != 0 && e.epoch == n.epoch.Load() {
		_, due, _, _ = n.plan(t, e)
	}
	switch due {
	case eviction, urgent, soon:
		n.enqueue(t, due, e)
	case routine:
		sh.queueRoutine(t, e)
	case never:
	}
}

// enqueue queues the entry for an item that is not routine.
func (n *Node) enqueue(t rule.Instant, p priority, e *entry) {
	if e.queued[p] {
		return
	}
	e.queued[p] = true
	if n.tenants.push(t, p, e); p != soon {
		n.Wake()
	}
}

// queueRoutine queues the entry for a routine item.
func (sh *shard) queueRoutine(t rule.Instant, e *entry) {
	if !e.queued[routine] {
		e.queued[routine], e.queuedAt, sh.changed = true, t.Mono, append(sh.changed, e)
	}
}

// build handles an entry that was taken from the queue p. If the entry still needs an item, build adds one to s and marks it as sent.
func (n *Node) build(t rule.Instant, e *entry, p priority, s *quota.Sync) {
	sh := n.shardOf(e.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if e.queued[p] = false; sh.closed || e.removed || e.sent || !n.refresh(t, sh, e) {
		return
	}
	n.serve(t, e, false)
	if e.carry > 0 && n.takesCharges(e, t.Millis) {
		carry := e.carry
		e.setCarry(0) // first, so that a crash cannot charge it twice
		n.spend(e, carry)
	}
	recent := e.recent
	e.recent = max(recent-recent/8, rule.MulFloor(e.spent-e.mine.Spent, aheadFor, max(t.Mono-e.sentAt, shortestSample)))
	it, due, size, asks := n.plan(t, e)
	if due == never {
		if e.recent, e.low = recent, false; e.evicted {
			n.removeIfDone(t, sh, e)
		}
		return
	}
	if it.Need > 0 && it.Spare > 0 && !quota.Windowless(e.id) && !n.current(e, t.Millis) {
		n.countFirstDraw(t)
	}
	e.describe(&it, s.At)
	n.reportTerms(e, &it)
	it.Allowance, it.Spent, it.Refunded = e.mine.ID, e.spent, e.refunded
	if e.refunded > e.mine.Refunded {
		it.RefundPart = e.fileRecord.get(wordRefundPart)
	}
	if rise := e.spent - e.mine.Spent; e.dirty() && quota.HasPeriods(e.id) {
		it.Rise, it.RefundRise = quota.Units{Part: e.mine.Part, Units: rise}, e.refunded-e.mine.Refunded
	}
	if len(e.late) > 0 {
		it.Late, e.late = e.late[0], e.late[1:]
	}
	if !n.Off.Lacks(quota.LowerFirst) {
		e.ceiling = min(e.ceiling, e.spent+it.Keep)
	}
	e.sent, e.sentAt, e.closing, e.target, e.low = true, t.Mono, it.Close, size, false
	e.reported.spent, e.reported.refunded = e.spent, e.refunded
	for _, r := range e.waiters {
		r.asked, r.askedAt = asks && r.Charge.Rule.Limit == it.Limit, t.Mono
	}
	s.Items, n.entries = append(s.Items, it), append(n.entries, e)
	n.bytes += len(quota.Encode(&it))
}

// describe sets the fields that name an item's record, and its dates at a time.
func (e *entry) describe(it *quota.Item, at int64) {
	it.Quota = e.id
	if b := e.record.Balance; b != nil {
		it.Refill = b.Refill.Dates(at)
	} else if !quota.Windowless(e.id) {
		it.Bucket, it.Dates, it.Cycle = e.bucket, e.parts().Dates(at), e.cycle
	}
}
