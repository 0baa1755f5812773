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
	// Wake gets a signal when Poll has news. It needs a capacity of 1.
	Wake    chan struct{}
	Verdict rule.Verdict

	entry             *entry // set while the request waits or holds
	allowance         uint64 // the ID of the allowance that admitted it
	waiting           bool
	arrived, askedAt  int64
	asked             bool // the item under way covers the request
	answered, lastTry bool // answered: a draw got too little; lastTry: if the next one does too, refuse the request
	answeredAt        int64
}

// Hold decides a request, or returns true if the request needs a draw. Such a request is queued only if mayWait is true.
func (n *Node) Hold(t rule.Instant, r *Request, mayWait bool) (waits bool) {
	*r = Request{Charge: r.Charge, Total: max(r.Total, r.Charge.Cost), Wake: r.Wake, arrived: t.Mono - int64(r.Waited)}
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
	if n.decide(t, e, r, false) || n.isolated(t) && n.passIsolated(t, e, r) {
		return false
	}
	if len(e.waiters) >= maxWaiters || n.leaderless() {
		n.refuse(t, r, rule.Undecided, rule.ReasonDraw, 0)
		return false
	}
	if mayWait {
		r.entry, r.waiting, e.waiters = e, true, append(e.waiters, r)
		n.waits.Add(1)
		n.review(t, sh, e)
	}
	return true
}

// decide admits or refuses a request if the node can do so now. drawn means that an item for the request has just been applied.
func (n *Node) decide(t rule.Instant, e *entry, r *Request, drawn bool) (decided bool) {
	limit, cost, clock := e.record.LimitFor(e.id, r.Charge.Rule.Limit), r.Charge.Cost, t.Millis
	if drawn && !n.Off.Lacks(quota.LogDecides) || n.Off.Lacks(quota.EndsByOwnClock) {
		clock = 0
	}
	// During a recall, a released slot goes back to the log. Otherwise busy nodes could pass it among themselves while another waits.
	recalled := !drawn && t.Mono < e.tightUntil && quota.IsSlots(e.id)
	if cost <= e.room() && !recalled && n.usable(t, e, limit, clock) {
		first, end := e.mine.Part, e.untilMillis
		if r.Charge.Rule.Algorithm == rule.SlidingWindow {
			g := e.parts()
			first, end = g.First(e.mine.Part), g.End(g.Last(e.mine.Part))
		}
		remaining := limit - e.used - e.unreported()
		if e.refunded > e.mine.Refunded && e.fileRecord.get(wordRefundPart) < first { // that refund goes to an earlier window
			remaining -= e.refunded - e.mine.Refunded
		}
		e.hold(r, e.mine.Part, min(remaining, limit), end)
		return true
	}
	if quota.Windowless(e.id) {
		return n.refuseWindowless(t, e, r, limit)
	}
	// Do not refuse from a record that may be wrong. Before the first Sync is applied, the record may be old. If it is ahead of the
	// log's time, an item must move it back first. But a node that serves without a leader will get no better record.
	mayBeOld := n.holder.Load() == 0 && (!n.Available || !n.leaderless())
	if r.Total <= limit && (mayBeOld || e.record.At > n.book.Load().Time || !r.answered && n.Off.Lacks(quota.LocalRefusal)) {
		return false
	}
	if clock = t.Millis; r.answered || n.Off.Lacks(quota.RefusalByOwnClock) {
		clock = 0
	}
	switch w := n.view(e, limit, clock); {
	case w.Used()+r.Total > limit:
		r.Verdict = quota.UsedUp(t, &w, e.parts(), limit, r.Total)
		n.refusals[r.Verdict.Reason].Add(1)
		n.noteRefusal(t, e, r, &w)
	case w.Load()+cost > limit && t.Mono < e.refusedUntil && !n.awaitsReports(e) && (r.answered || !n.Off.Lacks(quota.RepeatRefusal)):
		n.refuseBusy(t, r, &w, limit)
	default:
		return false
	}
	return true
}

// hold admits a request in a part. remaining is what was left before it, and endMillis is when the whole limit is free again.
func (e *entry) hold(r *Request, part, remaining, endMillis int64) {
	e.held += r.Charge.Cost
	r.entry, r.Verdict = e, rule.Verdict{Outcome: rule.Admitted, Limit: r.Charge.Rule.Limit, Remaining: max(remaining-e.held, 0)}
	if r.allowance = e.mine.ID; endMillis != rule.Forever {
		rule.SetReset(&r.Verdict, endMillis)
	}
	*rule.TicketOf(&r.Charge) = rule.Ticket{Charged: part + 1, Since: e.record.Since}
}

// refuse ends a request for a temporary reason, with a RetryAfter of one second.
func (n *Node) refuse(t rule.Instant, r *Request, outcome rule.Outcome, reason rule.Reason, remaining int64) {
	n.refusals[reason].Add(1)
	r.Verdict = rule.Verdict{Outcome: outcome, Reason: reason, Limit: r.Charge.Rule.Limit, Remaining: max(remaining, 0), RetryAfter: 1}
	rule.SetReset(&r.Verdict, t.Millis+1000)
}

// refuseBusy ends a request whose units exist, but are with holds or other nodes.
func (n *Node) refuseBusy(t rule.Instant, r *Request, w *quota.Tally, limit int64) {
	r.Verdict = busyVerdict(t, &r.Charge, w, limit)
	n.refusals[r.Verdict.Reason].Add(1)
}

func busyVerdict(t rule.Instant, c *rule.Charge, w *quota.Tally, limit int64) rule.Verdict {
	v := rule.Verdict{Outcome: rule.Refused, Limit: c.Rule.Limit, RetryAfter: 1}
	switch {
	case quota.IsSlots(c.Quota):
		v.Reason = rule.ReasonInFlight
	case quota.IsBalance(c.Quota):
		v.Reason, v.Remaining = rule.ReasonHeld, max(limit-w.Load(), 0)
	default:
		v.Reason, v.Remaining = rule.ReasonSilent, max(limit-w.Used()-w.Held, 0)
	}
	rule.SetReset(&v, t.Millis+1000)
	return v
}

// overdue reports whether the Sync under way has taken longer than the given nanoseconds.
func (n *Node) overdue(t rule.Instant, after int64) bool { return t.Mono-after >= n.sentAt.Load() }

// patience returns how long a request waits for other nodes to return their units, in nanoseconds.
func (n *Node) patience() int64 {
	return min(max(recallCommits*n.commit.Load(), int64(n.DrawWait)), int64(MaxWait))
}

// serve decides the waiting requests that can be decided. applied means that the entry's item has just been applied.
func (n *Node) serve(t rule.Instant, e *entry, applied bool) {
	e.waiters = slices.DeleteFunc(e.waiters, func(r *Request) bool {
		drawn := applied && (r.asked || n.Off.Lacks(quota.ItemAfterRequest))
		// If the item took long, the log was stuck and other nodes could not return anything. The request's wait then begins again.
		if drawn && (!r.answered || t.Mono-r.askedAt > n.patience()) {
			r.answered, r.answeredAt, r.lastTry = true, t.Mono, false
		}
		r.asked = r.asked && !applied
		if r.waiting = !n.decide(t, e, r, drawn); r.waiting && drawn && r.lastTry {
			e.refusedUntil = t.Mono + tightFor
			r.waiting = !n.decide(t, e, r, drawn)
		}
		if drawn || !r.waiting {
			select {
			case r.Wake <- struct{}{}:
			default:
			}
		}
		return !r.waiting
	})
}

// Poll reports whether a request still waits. If so, call it again after a signal on r.Wake, and at the monotonic time next.
//
// A request is refused only if the log works and other nodes keep the units. If the log does not answer, or if a
// report of a ledger is still on its way, the request is Undecided.
func (n *Node) Poll(t rule.Instant, r *Request) (waits bool, next int64) {
	sh := n.shardOf(r.Charge.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if !r.waiting {
		return false, 0
	}
	e := r.entry
	next = min(r.arrived+int64(MaxWait), max(r.arrived+int64(n.DrawWait), n.sentAt.Load()+int64(MaxWait)))
	if t.Mono < next && !sh.closed && !n.leaderless() {
		if due := r.answeredAt + n.patience(); r.answered && !r.lastTry && t.Mono < due {
			next = min(next, due)
		} else if r.answered && !r.lastTry {
			r.lastTry = true
			n.review(t, sh, e)
		}
		return true, next
	}
	n.stopWaiting(t, sh, e, r)
	if sh.closed || !n.refresh(t, sh, e) {
		n.refuse(t, r, rule.Undecided, rule.ReasonClosed, 0)
		return false, 0
	}
	limit := e.record.LimitFor(e.id, r.Charge.Rule.Limit)
	switch w := n.view(e, limit, 0); {
	case r.answered && w.Load()+r.Charge.Cost > limit && !n.awaitsReports(e) && !n.overdue(t, int64(n.DrawWait)+2*n.commit.Load()):
		e.refusedUntil = t.Mono + tightFor
		n.refuseBusy(t, r, &w, limit)
	case !n.passIsolated(t, e, r):
		n.refuse(t, r, rule.Undecided, rule.ReasonDraw, limit-w.Used())
	}
	return false, 0
}

// stopWaiting takes a request out of its entry's queue. The others may need an item then, because they relied on its recall.
func (n *Node) stopWaiting(t rule.Instant, sh *shard, e *entry, r *Request) {
	e.waiters = slices.DeleteFunc(e.waiters, func(w *Request) bool { return w == r })
	r.waiting = false
	if len(e.waiters) > 0 && !sh.closed {
		n.review(t, sh, e)
	}
}

// Commit spends the units that an admitted request holds. Those of a balance or slots stay held until Settle. Commit reports
// false, and releases the units, if the node was closed or the slots have ended meanwhile.
func (n *Node) Commit(t rule.Instant, r *Request) bool { return n.finish(t, r, r.Charge.Cost) }

// Release ends a request that waits or holds units, without spending. It does nothing for other requests.
func (n *Node) Release(t rule.Instant, r *Request) { n.finish(t, r, 0) }

func (n *Node) finish(t rule.Instant, r *Request, cost int64) bool {
	sh := n.shardOf(r.Charge.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e, ticket := r.entry, rule.TicketOf(&r.Charge)
	r.entry = nil
	if r.waiting {
		n.stopWaiting(t, sh, e, r)
	}
	if e == nil || ticket.Charged == 0 || sh.closed {
		return false
	}
	n.refresh(t, sh, e) // after Reload, the record may have been reset
	if cost > 0 && quota.Windowless(e.id) {
		if n.keepHold(t, sh, e, r) {
			return true
		}
		n.refuse(t, r, rule.Undecided, rule.ReasonDraw, 0)
		cost = 0
	}
	e.held -= r.Charge.Cost
	e.countRunning(&r.Charge, cost)
	switch {
	case cost == 0:
		*ticket = rule.Ticket{}
	case ticket.Booked:
		n.inDoubt.Add(uint64(cost))
		n.addBooking(t, e, &r.Charge, quota.Booking{Part: ticket.Charged - 1, Units: cost, Since: ticket.Since}, true)
		if len(e.waiters) == 0 { // urgent items would pile up, and delay the first draws after the outage
			sh.queueRoutine(t, e)
			return true
		}
	case ticket.Isolated:
		n.inDoubt.Add(uint64(cost))
		e.setCarry(e.carry + cost)
	case ticket.Since != e.record.Since || e.mine.ID == 0:
		e.addLate(ticket.Charged-1, cost)
	default:
		n.spend(e, cost)
		e.low = e.low || 2*e.room() < e.target
		if !e.low && len(e.waiters) == 0 && t.Mono >= e.tightUntil {
			sh.queueRoutine(t, e)
			return true
		}
	}
	n.serve(t, e, false)
	n.review(t, sh, e)
	return cost > 0
}

// Settle sets a request's final cost, even beyond the limit. If c was committed, c.Cost was the advance, and Settle charges or refunds
// the difference. Afterwards c counts as never charged. The result is Admitted unless the node could not record the cost.
func (n *Node) Settle(t rule.Instant, c *rule.Charge, cost int64) (rule.Outcome, rule.Reason) {
	ticket, more := *rule.TicketOf(c), cost
	defer func() { *rule.TicketOf(c) = rule.Ticket{} }()
	if ticket.Charged != 0 {
		more -= c.Cost
	}
	if more == 0 && !isRunning(c) && !quota.Windowless(c.Quota) {
		return rule.Admitted, 0
	}
	sh := n.shardOf(c.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e, outcome, reason := n.obtain(t, sh, c)
	if e == nil {
		return outcome, reason
	}
	if quota.Windowless(e.id) {
		n.settleWindowless(t, sh, e, c, cost)
		return rule.Admitted, 0
	}
	if e.countRunning(c, -c.Cost); more == 0 {
		sh.queueRoutine(t, e)
		return rule.Admitted, 0
	}
	e.recent = max(e.recent, min(cost, e.limit)*leastRequests)
	if more > 0 {
		e.admittedUnder = max(e.admittedUnder, c.Rule.Limit)
	}
	// A record that was deleted and made again takes a higher cost, but has nothing to refund.
	renewed := ticket.Charged != 0 && ticket.Since != e.record.Since && (!ticket.Isolated || e.record.Reset)
	switch {
	case more < 0 && ticket.Booked: // bookings keep their order, so the refund cannot overtake its advance
		n.addBooking(t, e, c, quota.Booking{Part: ticket.Charged - 1, Units: more, Since: ticket.Since}, false)
	case renewed && (more > 0 && e.record.Reset && !n.Off.Lacks(quota.ChargeNotAcrossReset) || more < 0 && !n.Off.Lacks(quota.RefundNotAcrossReset)):
		e.addLate(ticket.Charged-1, more)
	case more > 0 && n.isolated(t) && n.mayBook():
		part := e.parts().At(max(n.book.Load().Time, t.Millis))
		n.addBooking(t, e, c, quota.Booking{Part: part, Units: more, Since: e.record.Since}, false)
	case more > 0 && n.takesCharges(e, t.Millis):
		n.spend(e, more)
		e.low = e.low || 2*e.room() < e.target
	case more > 0, // an isolated request's refund comes out of the carry, unless the part of its advance has ended
		ticket.Isolated && e.carry+more >= 0 && ticket.Charged > e.parts().At(max(n.book.Load().Time, t.Millis)):
		e.setCarry(e.carry + more)
	default:
		n.refund(e, quota.Units{Part: ticket.Charged - 1, Units: -more})
	}
	n.serve(t, e, false)
	n.review(t, sh, e)
	return rule.Admitted, 0
}

// Prepare makes room for a charge's quota on this node, and spends nothing. If the result is Admitted, Settle can record a cost.
func (n *Node) Prepare(t rule.Instant, c *rule.Charge) (rule.Outcome, rule.Reason) {
	sh := n.shardOf(c.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if e, outcome, reason := n.obtain(t, sh, c); e == nil {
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
	if quota.Windowless(e.id) {
		return e.peekWindowless(t, n.book.Load(), c)
	}
	e.noteBilling(c)
	if book := n.book.Load(); e.record.Since == 0 && book.Upgrading() || e.record.Outdated(book) {
		e = new(*e)
		r := &e.record
		r.Spent, r.Allowances, r.Losses = slices.Clone(r.Spent), slices.Clone(r.Allowances), slices.Clone(r.Losses)
		r.Preview(n.Read, *book, &quota.Item{Quota: c.Quota, Bucket: c.Bucket, Limit: limit})
	}
	w := n.view(e, limit, t.Millis)
	if w.Used()+c.Cost > limit {
		return quota.UsedUp(t, &w, e.parts(), limit, c.Cost)
	}
	v := rule.Verdict{Outcome: rule.Admitted, Limit: limit, Remaining: max(limit-w.Used()-w.Held, 0)}
	rule.SetReset(&v, e.parts().End(max(w.NextPass(limit, limit)-1, w.Part)))
	return v
}

// inspect returns a quota's entry, or a temporary one if the node has none. It returns nil if the state cannot be read.
func (n *Node) inspect(t rule.Instant, sh *shard, id quota.ID) *entry {
	if sh.closed {
		return nil
	}
	if e := sh.byID[id]; e != nil {
		if !n.refresh(t, sh, e) {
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
