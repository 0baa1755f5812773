package allowance

import (
	"slices"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

const (
	// tightFor is how long a node keeps no spare units after it has seen a shortage, and how long it repeats a refusal for units that
	// other nodes hold.
	tightFor = int64(time.Second)
	// recallCommits is how many commits a request waits for other nodes to return their units. A recall takes about three.
	recallCommits = 12
	// maxWaiters is the maximum number of requests that wait for one quota.
	maxWaiters = 4096
)

// Request is one charge of a request while it is being decided. It can be reused afterwards.
//
// The caller sets all exported fields except Verdict, and calls [Node.Hold]. If the request has to wait, the caller calls [Node.Poll]
// until it is decided. An admitted request only holds its units, because other limits may still refuse it. [Node.Commit] or
// [Node.Release] must follow.
type Request struct {
	Charge rule.Charge
	// Total is the cost of all of the request's charges for this quota, if there are several.
	Total int64
	// Waited is how long the request has already waited for other limits. It counts towards MaxWait.
	Waited time.Duration
	// Wake gets a signal when the result of Poll may have changed. It needs a capacity of 1.
	Wake    chan struct{}
	Verdict rule.Verdict

	wanted    int64  // Charge.Cost, before a balance has lowered it
	entry     *entry // set while the request waits or holds
	allowance uint64 // the ID of the allowance that admitted it

	// The request's wait; see serve. The times are monotonic nanoseconds.
	waiting    bool
	asked      bool  // the item under way draws for the request
	answered   bool  // a draw for the request got too little
	lastTry    bool  // if the next draw gets too little too, the request is refused
	arrived    int64 // when it began to wait for any limit
	askedAt    int64 // when the entry's last item was built
	answeredAt int64 // when the wait for other nodes' units began
}

// Hold decides a request, or returns true if the request needs a draw. Such a request is queued only if mayWait is true.
func (n *Node) Hold(t rule.Instant, r *Request, mayWait bool) (waits bool) {
	// Nothing may remain from an earlier use of r.
	*r = Request{Charge: r.Charge, Total: max(r.Total, r.Charge.Cost), Wake: r.Wake, arrived: t.Mono - int64(r.Waited), wanted: r.Charge.Cost}
	*rule.TicketOf(&r.Charge) = rule.Ticket{}
	sh := n.shardOf(r.Charge.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e, outcome, reason := n.obtain(t, sh, &r.Charge)
	if e == nil {
		n.refuse(t, r, outcome, reason, 0)
		return false
	}
	e.cost = min(r.Charge.Cost, e.record.LimitFor(e.id, e.limit))
	decided := n.decide(t, e, r, false)
	if !decided && n.isolated(t) {
		decided = n.passIsolated(t, e, r)
	}
	if decided {
		return false
	}
	if len(e.waiters) >= maxWaiters || n.leaderless() {
		// The units may exist, so the request is not Refused.
		n.refuse(t, r, rule.Undecided, rule.ReasonDraw, 0)
		return false
	}
	if mayWait {
		r.entry = e
		r.waiting = true
		e.waiters = append(e.waiters, r)
		n.waits.Add(1)
		n.review(t, sh, e)
	}
	return true
}

// decide admits or refuses a request if the node can do so now. drawn means that an item for the request has just been applied.
func (n *Node) decide(t rule.Instant, e *entry, r *Request, drawn bool) (decided bool) {
	limit := e.record.LimitFor(e.id, r.Charge.Rule.Limit)
	// An allowance ends by the node's clock too. Otherwise a node that lags would count requests in an ended window.
	// But after a draw, only the log's time counts. Otherwise a node whose clock is ahead could not use what it has drawn.
	// That does not hold for a stale draw, as after a pause of the process. Its part may have left the window since.
	nowMillis := t.Millis
	logDecides := drawn && !n.stale(t, r) && n.Off.Keeps(quota.LogDecides)
	if logDecides {
		nowMillis = n.timeAfterDraw(t)
	}
	if n.Off.Lacks(quota.EndsByOwnClock) {
		nowMillis = logTimeOnly
	}
	if r.Charge.Least > 0 {
		// The advances of running requests are part of the rest. So the request waits for them, and only one at a time is not covered.
		w := e.windowlessView(n.book.Load())
		r.Charge.Cost = min(r.wanted, max(limit-w.Used(), r.Charge.Least))
		r.Total = r.Charge.Cost
	}
	// During a recall, a released slot goes back to the log. Otherwise busy nodes could pass it among themselves while another waits.
	recalled := !drawn && t.Mono < e.tightUntil && quota.IsSlots(e.id)
	covered := r.Charge.Cost <= e.room() && !recalled && n.usable(t, e, limit, nowMillis)
	if !covered {
		if quota.Windowless(e.id) {
			return n.refuseWindowless(t, e, r, limit)
		}
		return n.refuseQuota(t, e, r, limit)
	}

	firstPart, resetMillis := e.mine.Part, e.untilMillis
	if r.Charge.Rule.Algorithm == rule.SlidingWindow {
		parts := n.window(e)
		firstPart = parts.First(e.mine.Part)
		resetMillis = parts.FreeAt(t.Millis, e.mine.Part)
	}
	used := e.used
	if n.keepsMargin(e) {
		used = e.load - e.mine.Out // the other nodes may have spent their allowances, and not have reported it yet
	}
	remaining := limit - used - e.unreported() - e.advanced
	if t.Millis >= e.tailUntil {
		remaining += e.tail
	}
	if e.refunded > e.mine.Refunded && e.fileRecord.get(wordRefundPart) < firstPart {
		remaining -= e.refunded - e.mine.Refunded // that refund goes to an earlier window, and frees nothing in this one
	}
	part := e.mine.Part + int64(e.mine.Era) // a balance has eras in place of parts, so one of the two is 0
	e.hold(r, part, min(remaining, limit), resetMillis)
	return true
}

// timeAfterDraw returns nowMillis for a request whose draw has been applied. That is logTimeOnly, unless the log's time is behind.
// A request of January would then be billed in December, or refused for it. So the request draws again until the log has caught up.
func (n *Node) timeAfterDraw(t rule.Instant) int64 {
	if n.book.Load().Behind && n.Off.Keeps(quota.OwnClockIfBehind) {
		return t.Millis
	}
	return logTimeOnly
}

// refuseQuota refuses a request that the allowance does not cover, and reports whether the node can do so now. If the
// node always asked the log first, a flood of requests for a used-up quota would cause a flood of writes.
func (n *Node) refuseQuota(t rule.Instant, e *entry, r *Request, limit int64) (decided bool) {
	// Do not refuse from a record that may be wrong. Before the first Sync is applied, the record may be old.
	mayBeOld := n.holder.Load() == 0
	if mayBeOld && n.Available && n.leaderless() {
		mayBeOld = false // a node that serves without a leader will get no better record
	}
	aheadOfLog := e.record.At > n.book.Load().Time // the log's time has moved backwards, and an item must move the record back
	alwaysAsks := !r.answered && n.Off.Lacks(quota.LocalRefusal)
	couldFit := r.Total <= limit
	if couldFit && (mayBeOld || aheadOfLog || alwaysAsks) {
		return false
	}

	// The log's time moves only with commands. Without the node's clock, a used-up quota would stay refused after its
	// window has ended.
	nowMillis := t.Millis
	if r.answered {
		nowMillis = n.timeAfterDraw(t)
	}
	if n.Off.Lacks(quota.RefusalByOwnClock) {
		nowMillis = logTimeOnly
	}
	w := n.view(e, limit, nowMillis)
	if w.Used()+r.Total > limit {
		r.Verdict = quota.UsedUp(t, &w, n.window(e), limit, r.Total)
		n.refusals[r.Verdict.Reason].Add(1)
		n.noteRefusal(t, e, r, &w)
		return true
	}

	// The units exist. But if a recall has just failed to get them, an unresponsive node or a hold has them, and a recall for
	// each request would flood the log.
	recallFailed := t.Mono < e.refusedUntil
	mayRepeat := r.answered || n.Off.Keeps(quota.RepeatRefusal)
	if recallFailed && mayRepeat && w.Load()+r.Charge.Cost > limit && !n.awaitsReports(e) {
		n.refuseBusy(t, e, r, &w, limit)
		return true
	}
	return false
}

// hold admits a request in a part, and reserves its cost. remaining is what is left of the limit before the entry's
// holds are subtracted, and endMillis is when the whole limit is free again.
func (e *entry) hold(r *Request, part, remaining, endMillis int64) {
	e.held += r.Charge.Cost
	r.entry = e
	r.allowance = e.mine.ID
	r.Verdict = rule.Verdict{Outcome: rule.Admitted, Limit: r.Charge.Rule.Limit, Remaining: max(remaining-e.held, 0)}
	if endMillis != rule.Forever {
		rule.SetReset(&r.Verdict, endMillis)
	}
	*rule.TicketOf(&r.Charge) = rule.Ticket{Charged: part + 1, Since: e.record.Since}
}

// admittedPart returns the part or era in which hold has admitted a charge. Ticket.Charged is one more, because 0 means that
// the charge was not admitted.
func admittedPart(ticket *rule.Ticket) int64 { return ticket.Charged - 1 }

// refuse ends a request for a temporary reason, with a RetryAfter of one second.
func (n *Node) refuse(t rule.Instant, r *Request, outcome rule.Outcome, reason rule.Reason, remaining int64) {
	n.refusals[reason].Add(1)
	r.Verdict = rule.Verdict{Outcome: outcome, Reason: reason, Limit: r.Charge.Rule.Limit, Remaining: max(remaining, 0), RetryAfter: 1}
	rule.SetReset(&r.Verdict, t.Millis+1000)
}

// refuseBusy ends a request whose units exist, but are with holds or other nodes.
func (n *Node) refuseBusy(t rule.Instant, e *entry, r *Request, w *quota.Tally, limit int64) {
	r.Verdict = n.busyVerdict(t, e, &r.Charge, w, limit)
	n.refusals[r.Verdict.Reason].Add(1)
}

// busyVerdict returns the refusal for refuseBusy. w is the node's view of the window.
func (n *Node) busyVerdict(t rule.Instant, e *entry, c *rule.Charge, w *quota.Tally, limit int64) rule.Verdict {
	v := rule.Verdict{Outcome: rule.Refused, Limit: c.Rule.Limit, RetryAfter: 1}
	switch {
	case quota.IsSlots(c.Quota):
		v.Reason = rule.ReasonInFlight
	case quota.IsBalance(c.Quota):
		v.Reason = rule.ReasonHeld
		v.Remaining = max(limit-w.Load(), 0)
	default:
		v.Reason = rule.ReasonSilent
		v.Remaining = n.remaining(e, w, limit)
		if v.Remaining < c.Cost && w.Used()+c.Cost <= limit {
			v.Reason = rule.ReasonRunning
		}
	}
	rule.SetReset(&v, t.Millis+1000)
	return v
}

// remaining returns the units of a quota that are neither used nor held. w is the node's view of the window.
func (n *Node) remaining(e *entry, w *quota.Tally, limit int64) int64 {
	return max(limit-w.Used()-w.Held-n.heldElsewhere(e, w.Part), 0)
}

// overdue reports whether the Sync under way has taken longer than the given nanoseconds.
func (n *Node) overdue(t rule.Instant, after int64) bool { return t.Mono-after >= n.sentAt.Load() }

// patience returns how long a request waits for other nodes to return their units, in nanoseconds.
func (n *Node) patience() int64 {
	return min(max(recallCommits*n.commit.Load(), int64(n.DrawWait)), int64(MaxWait))
}

// stale reports whether the last draw for a request has taken far longer than commits usually do.
func (n *Node) stale(t rule.Instant, r *Request) bool { return t.Mono-r.askedAt > n.patience() }

// serve decides the waiting requests that can be decided. applied means that the entry's item has just been applied.
//
// If a request's first draw gets too little, it starts a recall, and r.answered is set. After the node's
// patience, Poll starts the last try. If that draw gets too little too, the request is refused.
func (n *Node) serve(t rule.Instant, e *entry, applied bool) {
	n.renew(t, e)
	e.waiters = slices.DeleteFunc(e.waiters, func(r *Request) bool {
		// An item that was built before the request came shows the log of an earlier moment. It could refuse the request
		// although a grant has come since, or admit it in a window that has ended.
		askedFor := r.asked || n.Off.Lacks(quota.ItemAfterRequest)
		drawn := applied && askedFor
		if applied {
			r.asked = false
		}
		// If the item took long, the log was stuck and other nodes could not return anything. The request's wait then begins again.
		firstAnswer := drawn && !r.answered
		logWasStuck := drawn && n.stale(t, r)
		if firstAnswer || logWasStuck {
			r.answered = true
			r.answeredAt = t.Mono
			r.lastTry = false
		}
		decided := n.decide(t, e, r, drawn)
		if !decided && drawn && r.lastTry {
			e.refusedUntil = t.Mono + tightFor // lets decide refuse for units that others keep
			decided = n.decide(t, e, r, drawn)
		}
		r.waiting = !decided
		if decided || drawn { // after a draw, Poll has a new time to wait for
			select {
			case r.Wake <- struct{}{}:
			default:
			}
		}
		return decided
	})
}

// Poll reports whether a request still waits. If so, call it again after a signal on r.Wake, and at the monotonic time next.
//
// A request is refused only if the log works and other nodes keep the units. If the log does not respond, or if a
// report of a ledger is still on its way, the request is Undecided.
func (n *Node) Poll(t rule.Instant, r *Request) (waits bool, next int64) {
	sh := n.shardOf(r.Charge.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !r.waiting {
		return false, 0
	}
	e := r.entry
	// A request waits for MaxWait. It stops earlier if a Sync has been under way for that long, but not before DrawWait.
	syncOverdueAt := n.sentAt.Load() + int64(MaxWait)
	deadline := min(r.arrived+int64(MaxWait), max(r.arrived+int64(n.DrawWait), syncOverdueAt))
	if millis := r.Charge.MaxWaitMillis; millis > 0 {
		deadline = min(deadline, r.arrived+int64(millis)*int64(time.Millisecond))
	}
	if t.Mono >= deadline || sh.closed || n.leaderless() {
		n.stopWaiting(t, sh, e, r)
		n.decideAfterWait(t, sh, e, r)
		return false, 0
	}
	if r.answered && !r.lastTry {
		recallEnd := r.answeredAt + n.patience()
		if t.Mono < recallEnd {
			return true, min(deadline, recallEnd)
		}
		r.lastTry = true
		n.review(t, sh, e)
	}
	return true, deadline
}

// decideAfterWait gives a verdict to a request whose wait has ended without a decision.
func (n *Node) decideAfterWait(t rule.Instant, sh *shard, e *entry, r *Request) {
	if ok := n.refresh(t, sh, e); !ok {
		n.refuse(t, r, rule.Undecided, rule.ReasonClosed, 0)
		return
	}
	limit := e.record.LimitFor(e.id, r.Charge.Rule.Limit)
	w := n.view(e, limit, n.timeAfterDraw(t))
	logWorks := r.answered && !n.overdue(t, int64(n.DrawWait)+2*n.commit.Load())
	othersKeepUnits := w.Load()+r.Charge.Cost > limit && !n.awaitsReports(e)
	if logWorks && othersKeepUnits {
		e.refusedUntil = t.Mono + tightFor
		n.refuseBusy(t, e, r, &w, limit)
		return
	}
	if ok := n.passIsolated(t, e, r); !ok {
		n.refuse(t, r, rule.Undecided, rule.ReasonDraw, limit-w.Used())
	}
}

// stopWaiting takes a request out of its entry's queue. The others may need an item then, because they relied on its recall.
func (n *Node) stopWaiting(t rule.Instant, sh *shard, e *entry, r *Request) {
	e.waiters = slices.DeleteFunc(e.waiters, func(w *Request) bool { return w == r })
	r.waiting = false
	if len(e.waiters) > 0 && !sh.closed {
		n.review(t, sh, e)
	}
}

// Commit spends the units that an admitted request holds. Those of an estimate, a balance or slots stay held until Settle.
// Commit reports false, and releases the units, if the node was closed or the slots have ended meanwhile.
func (n *Node) Commit(t rule.Instant, r *Request) bool { return n.finish(t, r, r.Charge.Cost) }

// Release ends a request that waits or holds units, without spending. It does nothing for other requests.
func (n *Node) Release(t rule.Instant, r *Request) { n.finish(t, r, 0) }

// finish ends a request's wait or hold, and reports whether it has committed the request. cost is the request's cost
// for Commit, and 0 for Release.
func (n *Node) finish(t rule.Instant, r *Request, cost int64) (committed bool) {
	sh := n.shardOf(r.Charge.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e, ticket := r.entry, rule.TicketOf(&r.Charge)
	r.entry = nil // so that a second call cannot spend or release the units again
	if r.waiting {
		n.stopWaiting(t, sh, e, r)
	}
	if e == nil || ticket.Charged == 0 || sh.closed {
		return false
	}
	n.refresh(t, sh, e) // after Reload, the record may have been reset
	if cost > 0 && quota.Windowless(e.id) {
		if ok := n.keepHold(t, sh, e, r); ok {
			e.countCertain(&r.Charge, cost)
			return true
		}
		n.refuse(t, r, rule.Undecided, rule.ReasonDraw, 0)
		cost = 0 // the slots have ended, so the request is released
	}
	e.release(&r.Charge)
	if ticket.Isolated && !quota.Windowless(e.id) {
		e.heldIsolated -= r.Charge.Cost
	}
	if cost > 0 {
		n.noteAdmission(t, sh, e, &r.Charge)
		if r.Charge.Estimate || r.Charge.Certain {
			e.countCertain(&r.Charge, cost)
			n.holdAdvance(t, sh, e, &r.Charge)
			return true
		}
	}
	e.countRunning(&r.Charge, cost)
	switch {
	case cost == 0:
		*ticket = rule.Ticket{} // nothing was spent, so a later Settle must refund nothing
	case ticket.Isolated:
		n.inDoubt.Add(uint64(cost))
		n.addBooking(t, e, &r.Charge, quota.Booking{Part: admittedPart(ticket), Units: cost, Since: ticket.Since}, true)
		if len(e.waiters) == 0 { // urgent items would pile up, and delay the first draws after the outage
			sh.queueRoutine(t, e)
			return true
		}
	case ticket.Since != e.record.Since || e.mine.ID == 0:
		// The allowance that admitted the request is gone, as after a reset. The request must not use up the new limit.
		n.addLate(e, admittedPart(ticket), cost)
	default:
		n.spend(t, e, cost)
		if e.belowHalf() {
			e.low = true
		}
		n.afterSpending(t, sh, e)
		return true
	}
	n.serve(t, e, false)
	n.review(t, sh, e)
	return cost > 0
}

// afterSpending queues the item that an entry needs after a commit.
func (n *Node) afterSpending(t rule.Instant, sh *shard, e *entry) {
	// Most requests end here. No node needs a refill or returned units, so planning an item would be wasted work.
	if !e.low && len(e.waiters) == 0 && t.Mono >= e.tightUntil {
		sh.queueRoutine(t, e)
		return
	}
	n.serve(t, e, false)
	n.review(t, sh, e)
}

// Settle sets a request's final cost, even beyond the limit. If Commit has spent c.Cost, Settle charges or refunds the difference.
// Afterwards c counts as never charged. The result is Admitted unless the node could not record the cost.
func (n *Node) Settle(t rule.Instant, c *rule.Charge, cost int64) (rule.Outcome, rule.Reason) {
	ticket := rule.TicketOf(c)
	defer func() { *ticket = rule.Ticket{Overdue: ticket.Overdue} }() // so that the advance cannot be refunded twice
	more := cost
	if ticket.Charged != 0 {
		more -= c.Cost
	}
	// An exact advance leaves nothing to do, with two exceptions. A running charge keeps its period open until it is settled,
	// and an estimate, a balance or slots only hold the units until then.
	if more == 0 && !isRunning(c) && !ticket.Held && !quota.Windowless(c.Quota) {
		return rule.Admitted, 0
	}
	sh := n.shardOf(c.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e, outcome, reason := n.obtain(t, sh, c)
	if e == nil {
		return outcome, reason
	}
	if ticket.Charged != 0 {
		e.countCertain(c, -c.Cost)
	}
	if quota.Windowless(e.id) {
		n.settleWindowless(t, sh, e, c, cost)
		return rule.Admitted, 0
	}
	e.countRunning(c, -c.Cost)
	switch {
	case n.outlastedPeriod(t, e, c):
		// A closed period never changes. So nothing is refunded, and what is not spent yet counts as a cost without an admission.
		if ticket.Held {
			n.spendAdvance(t, e, c, 0)
			more = cost
		}
		more = max(more, 0)
		*ticket = rule.Ticket{Overdue: true}
	case ticket.Held && n.keepsWholeCosts(e):
		n.spendAdvance(t, e, c, cost)
		more = 0
	case ticket.Held:
		n.spendAdvance(t, e, c, min(cost, c.Cost))
		more = max(more, 0) // the rest of the advance was never spent, and needs no refund
	case more == 0:
		sh.queueRoutine(t, e) // the period stays open until the log knows that the advance is final
		return rule.Admitted, 0
	case ticket.Charged == 0: // a cost without an admission
		n.noteAdmission(t, sh, e, c)
	}
	// The true cost can be far above the advance, and the next allowance must cover such costs.
	e.recent = max(e.recent, min(cost, e.limit)*leastRequests)
	if more > 0 || ticket.Held {
		// If the limit was lowered while the request ran, the rest of its cost must not become a debt for that reason.
		e.admittedUnder = max(e.admittedUnder, c.Rule.Limit)
	}
	if more != 0 {
		n.settleDifference(t, e, c, more)
	}
	if ticket.Held && cost == c.Cost { // no units become free, so this is like any other spending
		n.afterSpending(t, sh, e)
		return rule.Admitted, 0
	}
	n.serve(t, e, false)
	n.review(t, sh, e)
	return rule.Admitted, 0
}

// settleDifference records the difference between a request's final cost and its advance, for a quota. more is
// negative for a refund, and is never 0.
func (n *Node) settleDifference(t rule.Instant, e *entry, c *rule.Charge, more int64) {
	ticket := rule.TicketOf(c)
	// renewed means that the record was reset, or deleted and created again, while the request ran. A request that passed
	// without the log can be older than its record, so only a reset counts for such a request.
	otherRecord := ticket.Charged != 0 && ticket.Since != e.record.Since
	predatesRecord := ticket.Isolated && !e.record.Reset
	renewed := otherRecord && !predatesRecord
	// A record that was deleted and created again takes a higher cost, but has nothing to refund.
	lateCost := more > 0 && e.record.Reset && n.Off.Keeps(quota.ChargeNotAcrossReset)
	lateRefund := more < 0 && n.Off.Keeps(quota.RefundNotAcrossReset)

	switch {
	case more < 0 && ticket.Isolated: // bookings keep their order, so the refund cannot overtake its advance
		n.addBooking(t, e, c, quota.Booking{Part: admittedPart(ticket), Units: more, Since: ticket.Since}, false)
	case renewed && (lateCost || lateRefund):
		// What began before a reset must not count after it. A cost would use up the new limit, and a refund would
		// erase what later requests have spent.
		n.addLate(e, admittedPart(ticket), more)
	case more > 0 && n.isolated(t):
		// A booking names its part. Otherwise the period in which the outage ends would be billed for the cost.
		part := n.presentPart(e, t.Millis)
		n.addBooking(t, e, c, quota.Booking{Part: part, Units: more, Since: e.record.Since}, false)
	case more > 0 && n.takesCharges(e, t.Millis):
		n.spend(t, e, more)
		if e.belowHalf() {
			e.low = true
		}
	case more > 0:
		e.setCarry(e.carry + more)
	default:
		// The refund goes to the part of its advance. In the present part, it would let more than the limit pass.
		n.refund(e, quota.Units{Part: admittedPart(ticket), Units: -more})
	}
}

// Prepare allocates an entry for a charge's quota on this node, and spends nothing. If the result is Admitted, Settle can record a cost.
func (n *Node) Prepare(t rule.Instant, c *rule.Charge) (rule.Outcome, rule.Reason) {
	sh := n.shardOf(c.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e, outcome, reason := n.obtain(t, sh, c)
	if e == nil {
		return outcome, reason
	}
	return rule.Admitted, 0
}

// Peek returns the verdict that a charge would get, without holding or waiting. If it would have to wait, it is Admitted.
func (n *Node) Peek(t rule.Instant, c *rule.Charge) rule.Verdict {
	sh := n.shardOf(c.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	limit := c.Rule.Limit
	e := n.inspect(t, sh, c.Quota)
	if e == nil {
		return rule.Verdict{Outcome: rule.Undecided, Reason: rule.ReasonClosed, Limit: limit, RetryAfter: 1}
	}
	book := n.book.Load()
	if quota.Windowless(e.id) {
		return e.peekWindowless(t, book, c)
	}
	e.noteBilling(c)
	neverAdopted := e.record.Since == 0 && book.Upgrading()
	if neverAdopted || e.record.Outdated(book) {
		// The record is missing what the ledgers have counted. Preview adds that in place, so it gets a copy.
		e = new(*e)
		r := &e.record
		r.Spent = slices.Clone(r.Spent)
		r.Quiet = slices.Clone(r.Quiet)
		r.Allowances = slices.Clone(r.Allowances)
		r.Losses = slices.Clone(r.Losses)
		r.Preview(n.Read, *book, &quota.Item{Quota: c.Quota, Bucket: c.Bucket, Limit: limit})
	}
	w := n.view(e, limit, t.Millis)
	if w.Used()+c.Cost > limit {
		return quota.UsedUp(t, &w, n.window(e), limit, c.Cost)
	}
	v := rule.Verdict{Outcome: rule.Admitted, Limit: limit, Remaining: n.remaining(e, &w, limit)}
	allFreeAt := w.NextPass(e.parts(), limit, limit)
	if w.Used() == 0 {
		allFreeAt = e.parts().End(w.Part)
	}
	rule.SetReset(&v, allFreeAt)
	return v
}

// inspect returns a quota's entry, or a temporary one if the node has none. The temporary entry has no file record, so
// nothing may be charged to it. inspect returns nil if the node is closed, or the state cannot be read.
func (n *Node) inspect(t rule.Instant, sh *shard, id quota.ID) *entry {
	if sh.closed {
		return nil
	}
	if e, ok := sh.byID[id]; ok {
		if ok := n.refresh(t, sh, e); !ok {
			return nil
		}
		return e
	}
	r, err := lookUp[quota.Record](n, quota.RecordKey(id))
	if err != nil {
		return nil
	}
	return &entry{id: id, record: *r, terms: terms{cycle: r.Cycle}}
}
