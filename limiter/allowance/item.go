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
	// marginRequests is for how many requests a draw leaves a quota's units free. Each of them waits for a commit, and a recall takes
	// about three. So the other nodes' allowances are back before the last of them.
	marginRequests = 8
	// shortestSample keeps two requests in quick succession from counting as a high rate.
	shortestSample = int64(100 * time.Millisecond)
)

// targetSize returns how many units the node should have for requests that have not come yet. w is the node's view of
// the window.
func (n *Node) targetSize(t rule.Instant, e *entry, w *quota.Tally, limit int64) int64 {
	if t.Mono < e.tightUntil || n.draining.Load() || n.idle(t, e) {
		return 0
	}
	if quota.IsSlots(e.id) {
		return e.room() // the node keeps the slots that it has, and draws none ahead
	}
	return n.sizeWithin(e, limit, limit-w.Used())
}

// sizeWithin returns the size of an allowance in a window that has so many units left.
func (n *Node) sizeWithin(e *entry, limit, left int64) int64 {
	// All nodes together draw ahead at most half of what is left. The other half stays free for waiting requests.
	nodes := max(len(n.book.Load().Holders), 1)
	shareOfRest := left / int64(2*nodes)
	most := min(n.mostAtRisk(e, limit), shareOfRest)
	if most < e.cost || most < 0 {
		return 0 // it would not cover one request
	}
	return min(most, max(e.recent, leastRequests*e.cost))
}

// keepsMargin reports whether the entry's draws have a quota.Item.Margin. Only then may Remaining leave out the other nodes' allowances.
func (n *Node) keepsMargin(e *entry) bool { return n.book.Load().Strict && !quota.Windowless(e.id) }

// itemLimit returns the limit for the entry's next item. An item has one limit. If the waiting requests have several,
// those that were never answered come first.
func (e *entry) itemLimit() int64 {
	if len(e.waiters) == 0 {
		return e.limit
	}
	unanswered := slices.IndexFunc(e.waiters, func(r *Request) bool { return !r.answered })
	return e.waiters[max(unanswered, 0)].Charge.Rule.Limit
}

// demand returns the units that an item with the limit itemLimit should get for the waiting requests, and whether the
// item should ask for them now. If not, wanted is 0. w is the node's view of the window.
func (n *Node) demand(t rule.Instant, e *entry, w *quota.Tally, itemLimit int64) (wanted int64, ask bool) {
	limit := e.record.LimitFor(e.id, itemLimit)
	free := limit - w.Load()
	recalling := slices.ContainsFunc(e.waiters, func(r *Request) bool { return r.answered })
	itemMayFreeUnits := n.canAdopt(e) || n.refillDue(t, e)
	for _, r := range e.waiters {
		if r.Charge.Rule.Limit != itemLimit {
			continue
		}
		// If the balance is too low for the request, the item only confirms the refusal. A recall would not help.
		tooLow := quota.IsBalance(e.id) && w.Used()+r.Charge.Cost > limit
		if !tooLow {
			wanted = min(wanted+r.Charge.Cost, quota.MaxUnits)
		}
		// While a recall is under way, further requests need no items of their own.
		firstTry := !r.answered && !recalling
		lastTry := r.lastTry && !n.awaitsReports(e)
		if firstTry || lastTry || r.Charge.Cost <= free || itemMayFreeUnits {
			ask = true
		}
	}
	// An allowance of an ended part cannot grow until its holds have ended.
	heldInEndedPart := e.held != 0 && e.mine.ID != 0 && e.mine.Part < w.Part
	if !ask || heldInEndedPart {
		return 0, false // otherwise an item that returns units would take them again, and two nodes could block each other
	}
	return wanted, true
}

// plan returns the item that the entry would send now, how soon it is needed, and the size of the allowance that it aims at. ask means
// that the item draws for the waiting requests. plan changes nothing, and leaves the item's report to build.
func (n *Node) plan(t rule.Instant, e *entry) (it quota.Item, due priority, size int64, ask bool) {
	it.Limit = e.itemLimit()
	limit := e.record.LimitFor(e.id, it.Limit)
	w := n.view(e, limit, logTimeOnly)
	free := limit - w.Load() // includes this node's room
	size = n.targetSize(t, e, &w, limit)
	usable := n.usable(t, e, limit, t.Millis)
	tight := t.Mono < e.tightUntil

	// What the node keeps.
	var kept int64 // of its room
	if usable {
		kept = min(e.room(), size)
	}
	it.Keep = kept
	if n.Off.Keeps(quota.KeepHolds) {
		// Otherwise another node could draw the units that admitted requests are about to spend.
		it.Keep += e.held - e.heldIsolated + e.advanced - e.uncovered()
	}
	it.Held = e.advanced
	// Even an empty allowance stays while a charge or a refund may still need it.
	it.Close = n.idle(t, e) && e.carry == 0 && len(e.refunds) == 0 && len(e.running) == 0

	// What the node asks for.
	wanted, ask := n.demand(t, e, &w, it.Limit)
	// Until the allowance covers what was admitted without the log, other nodes can spend those units a second time.
	cover := min(e.uncovered(), max(free, 0))
	it.Need = min(max(wanted-kept, 0)+cover, quota.MaxUnits)
	halfEmpty := usable && 2*kept < size
	canGetMore := e.low && free > kept // a refill that gets nothing would be repeated for ever
	follows := size > 0 && free > 0 && n.followsOthers(e)
	replenishes := halfEmpty && (canGetMore || n.Off.Lacks(quota.RefillNeedsFree))
	refill := replenishes || follows
	// With many quotas, a report also replaces what was spent. That saves most refills. It does not while requests wait:
	// if demand has asked for nothing, a recall is under way, and spare units would be taken from those that it collects.
	// Nor does it for a balance, which loses a lost node's units for good, and so draws only when half is spent.
	many := n.Len() >= n.Many
	topUp := many && usable && e.spent > e.mine.Spent && len(e.waiters) == 0 && !quota.Windowless(e.id)
	// The node renews only by the log's time. If the part has ended by its own clock, the item keeps nothing, and the log frees the
	// successor. So the item draws in its place, or the customer's next request would wait.
	losesSuccessor := e.successor != nil && !n.current(e, t.Millis) && len(e.waiters) == 0
	draws := wanted > 0 || refill || topUp || losesSuccessor
	if draws && !quota.IsSlots(e.id) {
		keptForLater := max(kept-wanted, 0)
		it.Spare = size - keptForLater
		it.Margin = marginRequests * e.cost * int64(rule.Bit(n.keepsMargin(e)))
	}
	if tight && n.Off.Lacks(quota.NoSpareWhenShort) {
		it.Spare = int64(float64(limit) * n.Allowance)
	}

	it.Ahead = n.aheadSize(t, e, &w, limit)

	// How soon the item is needed.
	refillCanWait := many && !e.inBurst(t)
	returnsSuccessor := e.successor != nil && it.Ahead == 0
	surplus := e.room() > kept || returnsSuccessor
	closes := it.Close && e.mine.ID != 0
	switch {
	case ask, refill && !refillCanWait:
		due = urgent
	case cover > 0 && e.advanced > e.mine.Held: // once only, because the item may get nothing
		due = urgent
	case tight && (surplus || e.dirty()): // another node waits
		due = urgent
	case e.reportIsUrgent(free):
		due = urgent
	case closes && e.evicted:
		due = eviction
	case refill, n.mustShrink(t, e):
		due = soon
	case surplus, e.dirty(), closes, n.canAdopt(e), it.Ahead > 0 && n.lacksSuccessor(t, e):
		due = routine
	default:
		due = never
	}
	return it, due, size, ask
}

// reportIsUrgent reports whether the entry has counts that must not wait for a routine item. free is the quota's free
// units in the node's view.
func (e *entry) reportIsUrgent(free int64) bool {
	// Until other nodes learn of spending beyond the allowance, they admit requests for units that are gone.
	beyondAllowance := e.spent > e.mine.Spent+max(e.mine.Out-e.advanced, 0) || e.carry > 0
	// Near the end of the quota, they refuse requests that a refund or a released advance would let pass.
	refunds := e.refunded - e.mine.Refunded + max(e.mine.Held-e.advanced, 0)
	refundDecides := refunds > 0 && 8*refunds > free
	// An item has refunds and late units for only one part each, so these may need several items.
	backlog := len(e.refunds) > 0
	return beyondAllowance || refundDecides || backlog || e.planChanged()
}

// inBurst reports whether several requests have come in the second since the last item. A refill must not wait for others then.
func (e *entry) inBurst(t rule.Instant) bool {
	return e.spent+e.held+e.advanced-e.mine.Spent >= 4*max(e.cost, 1) && t.Mono-e.sentAt < int64(time.Second)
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
	n.tenants.push(t, p, e)
	if p != soon { // refills are gathered, so that they share a Sync
		n.Wake()
	}
}

// queueRoutine queues the entry for a routine item. The entry waits in its shard until tidy hands it to its tenant, so
// that a request needs no lock but the shard's.
func (sh *shard) queueRoutine(t rule.Instant, e *entry) {
	if e.queued[routine] {
		return
	}
	e.queued[routine] = true
	e.queuedAt = t.Mono
	sh.changed = append(sh.changed, e)
}

// build handles an entry that was taken from the queue p. If the entry still needs an item, build adds one to s and marks it as sent.
// The caller holds syncMu, and build takes the shard's lock.
func (n *Node) build(t rule.Instant, e *entry, p priority, s *quota.Sync) {
	sh := n.shardOf(e.id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e.queued[p] = false
	if e.removed || e.sent {
		return
	}
	if ok := n.refresh(t, sh, e); !ok {
		return
	}
	n.serve(t, e, false)
	n.spendCarry(t, e)

	// The estimate follows higher spending at once, and falls by at most an eighth with each item.
	oldRecent := e.recent
	sampleTime := max(t.Mono-e.sentAt, shortestSample)
	e.recent = max(oldRecent-oldRecent/8, rule.MulFloor(e.spent-e.mine.Spent, aheadFor, sampleTime))
	it, due, size, ask := n.plan(t, e)
	if due == never {
		e.recent = oldRecent // without an item, the sample goes on
		e.low = false
		if e.evicted {
			n.removeIfDone(t, sh, e)
		}
		return
	}
	firstDraw := it.Need > 0 && it.Spare > 0 && !quota.Windowless(e.id) && !n.current(e, t.Millis)
	if firstDraw {
		n.countFirstDraw(t)
	}
	e.describe(&it, s.At)
	n.prepareRefill(e, &it)
	n.reportTerms(e, &it)
	n.awaitBookings(e, &it)
	e.reportCounts(&it)
	if e.spent > e.mine.Spent && n.window(e).Tail > 0 {
		it.SpentAt = e.spentMillis
	}

	// Other nodes can draw the returned units before this node has applied the item. If it went on spending them, they
	// would be spent twice.
	if n.Off.Keeps(quota.LowerFirst) {
		e.ceiling = min(e.ceiling, e.spent+it.Keep)
	}
	e.sent = true
	e.sentAt = t.Mono
	e.closing = it.Close
	e.carryAtItem = e.carry
	e.target = size
	e.low = false
	for _, r := range e.waiters {
		r.asked = ask && r.Charge.Rule.Limit == it.Limit
		r.askedAt = t.Mono
	}
	s.Items = append(s.Items, it)
	n.entries = append(n.entries, e)
	n.bytes += len(quota.Encode(&s.Items[len(s.Items)-1])) // &it would move each item to the heap
}

// reportCounts puts the allowance's totals into an item, and moves the oldest late units there.
func (e *entry) reportCounts(it *quota.Item) {
	it.Allowance = e.mine.ID
	it.Spent = e.spent
	it.Refunded = e.refunded
	it.Renewal = e.renewal
	e.reported.spent = e.spent
	e.reported.refunded = e.refunded
	if e.refunded > e.mine.Refunded {
		it.RefundPart = e.fileRecord.get(wordRefundPart)
	}
	// If a reset deletes the allowance before the item arrives, the log cannot compute the increases from the totals.
	// The period's invoice would then lack them.
	if e.dirty() && quota.HasPeriods(e.id) {
		it.Rise = quota.Units{Part: e.mine.Part, Units: e.spent - e.mine.Spent}
		it.RefundRise = e.refunded - e.mine.Refunded
	}
}

// describe sets the fields that name an item's record, and its dates at the Unix millisecond at. The node computes the
// dates, because the replicas' tables of time zones may differ.
func (e *entry) describe(it *quota.Item, at int64) {
	it.Quota = e.id
	switch {
	case e.record.Balance != nil:
		it.Refill = e.record.Balance.Refill.Dates(at)
	case !quota.Windowless(e.id):
		it.Bucket = e.bucket
		it.Dates = e.parts().Dates(at)
		it.Cycle = e.cycle
	}
}
