package allowance

import (
	"cmp"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// Balances and slots are drawn like quotas, and this file has what differs. A request holds its units until it is settled, so there
// are no refunds. An allowance ends with a grant or with the node's lease, and not with a part.

// longestPause is the longest time between two Syncs of a node that has balances or slots.
const longestPause = 2*time.Second - TidyEvery

// LeaseEnd returns the monotonic time at which the requests that have slots must be cancelled. Each applied Sync postpones it.
func (n *Node) LeaseEnd() int64 {
	if n.Available {
		return rule.Forever
	}
	return n.leaseEnd.Load()
}

// announceLease sets s.Lease, and reports whether s must be sent even without items.
func (n *Node) announceLease(t rule.Instant, s *quota.Sync) (due bool) {
	if n.tenants.windowless.Load() > 0 {
		s.Lease = n.Lease
	}
	renewalDue := s.Lease > 0 && t.Mono-n.builtAt >= int64(min(n.Lease/4, longestPause))
	return renewalDue || s.Lease != n.lease
}

// leased reports whether the node may use the entry's slots. After the lease, the leader may give them to other nodes.
func (n *Node) leased(t rule.Instant, e *entry) bool {
	if n.Available {
		return true
	}
	return t.Mono < n.LeaseEnd() && !n.book.Load().Ended(e.id, &e.mine)
}

// usable reports whether requests may use the entry's allowance under a limit. It is like current, with the checks of the load, the
// grants and the lease.
func (n *Node) usable(t rule.Instant, e *entry, limit, nowMillis int64) bool {
	b := e.record.Balance
	if b != nil {
		if n.Off.Lacks(quota.StopAtGrantEnd) {
			return true
		}
		// The allowance may be from a grant that has ended, so the node would spend credits that are expired or revoked.
		grantEnded := e.mine.Era != b.Account.Era
		now := max(n.book.Load().Time, nowMillis)
		grantDue := now >= b.Account.NextExpiry()
		refillsDue := b.HasIdlePeriods(now) && n.Off.Keeps(quota.StopAfterIdlePeriod)
		if grantEnded || grantDue || refillsDue {
			return false
		}
	}
	if quota.IsSlots(e.id) && !n.leased(t, e) {
		return false
	}
	// The allowance may be older than a debt or a lowered limit. Spending it would then exceed the limit.
	withinLimit := e.load <= limit || n.Off.Lacks(quota.LoadChecked)
	return withinLimit && n.current(e, nowMillis)
}

// windowlessView is view for a balance or slots. Their only part is 0.
func (e *entry) windowlessView(book *quota.Book) quota.Tally {
	w := e.record.TallyWithout(e.mine.Holder, e.id, book)
	w.Allow(0, e.uncertain())
	w.Book(0, e.held-e.uncertain())
	// The costs of an earlier era may go to a grant that has ended. Taking them from the open grants could refuse a
	// request that those grants cover.
	if e.mine.Era == e.record.Era() {
		w.Book(0, e.unreported())
	}
	return w
}

// refillDue reports whether the entry's next item will bring a refill, once the log's time has caught up after an outage.
func (n *Node) refillDue(t rule.Instant, e *entry) bool {
	return e.record.Balance.RefillDue(max(n.book.Load().Time, n.timeAfterDraw(t)))
}

// refuseWindowless refuses a request that the allowance does not cover, and reports whether the node can do so now.
//
// Unlike a quota, a balance can grow at any moment. So the node asks the log before it refuses, but only once a second.
func (n *Node) refuseWindowless(t rule.Instant, e *entry, r *Request, limit int64) (decided bool) {
	if n.refillDue(t, e) {
		return false
	}
	book := n.book.Load()
	w := e.windowlessView(book)
	if w.Used()+r.Total > limit {
		// The node may not have applied a grant yet, and would refuse a customer who has just paid.
		mayHaveGrown := quota.IsBalance(e.id) && !r.answered && t.Mono >= e.emptyUntil
		if mayHaveGrown && n.Off.Keeps(quota.AskBeforeEmpty) {
			return false
		}
		if r.answered && n.Off.Keeps(quota.RepeatEmpty) {
			e.emptyUntil = t.Mono + tightFor // so that a flood of requests causes no flood of writes
		}
		r.Verdict = e.tooLittle(book, &w, limit)
		n.refusals[r.Verdict.Reason].Add(1)
		n.noteRefusal(t, e, r, &w)
		return true
	}
	recallFailed := t.Mono < e.refusedUntil
	if recallFailed && w.Load()+r.Charge.Cost > limit {
		n.refuseBusy(t, e, r, &w, limit)
		return true
	}
	return false
}

// tooLittle returns the refusal of a cost that a balance or slots cannot cover, even if all allowances and holds come back.
func (e *entry) tooLittle(book *quota.Book, w *quota.Tally, limit int64) rule.Verdict {
	if quota.IsSlots(e.id) {
		return rule.Verdict{Outcome: rule.Refused, Reason: rule.ReasonInFlight, Limit: limit, RetryAfter: 1}
	}
	v := rule.Verdict{Outcome: rule.Refused, Reason: rule.ReasonBalance, Remaining: max(limit-w.Used()-w.Held-e.uncertain(), 0)}
	b := e.record.Balance
	if b == nil {
		return v
	}
	// The account lacks what lost and lapsed nodes still have, and what this node has overspent since its last item.
	others := e.record.TallyWithout(e.mine.Holder, e.id, book)
	v.InDoubt = b.Account.InDoubt + min(others.Used(), limit)
	overspent := max(e.unreported()-limit, 0)
	v.Debt = b.Account.Owed + min(overspent, w.Used())
	return v
}

// peekWindowless is Peek for a balance or slots.
func (e *entry) peekWindowless(t rule.Instant, book *quota.Book, c *rule.Charge) rule.Verdict {
	w := e.windowlessView(book)
	limit := e.record.LimitFor(e.id, c.Rule.Limit)
	// Refills and expiries reach the record only with its next item or command, and Peek sends neither.
	b := e.record.Balance
	expiryDue := b != nil && t.Millis >= b.Account.NextExpiry()
	if expiryDue || b.RefillDue(t.Millis) {
		limit = b.AccountAt(t.Millis).Left()
	}
	if w.Used()+cmp.Or(c.Least, c.Cost) > limit {
		return e.tooLittle(book, &w, limit)
	}
	return rule.Verdict{Outcome: rule.Admitted, Limit: c.Rule.Limit, Remaining: max(limit-w.Used()-w.Held-e.uncertain(), 0)}
}

// keepHold commits a request for a balance or slots, whose units stay held. It reports false if the slots have ended while the request
// waited for its other limits.
func (n *Node) keepHold(t rule.Instant, sh *shard, e *entry, r *Request) (ok bool) {
	if quota.IsSlots(e.id) {
		// After a lapse, the node can have a new lease and a new allowance. The request's slot was not part of that one.
		stillOurs := n.leased(t, e) && r.allowance == e.mine.ID
		return stillOurs || n.Available
	}
	if e.belowHalf() {
		e.low = true
		n.review(t, sh, e)
	}
	return true
}

// settleWindowless releases what a committed charge holds, and books the cost if the charge is for a balance.
func (n *Node) settleWindowless(t rule.Instant, sh *shard, e *entry, c *rule.Charge, cost int64) {
	ticket := rule.TicketOf(c)
	wasHeld := ticket.Charged != 0
	var earlier bool
	if wasHeld {
		earlier = e.release(c)
	}
	switch {
	case e.record.Balance == nil: // slots cost nothing, and a missing balance takes no cost
	case wasHeld && ticket.Since != e.record.Since: // a new balance must not pay for a request of a deleted one
	case n.takesCharges(e, t.Millis):
		n.spend(t, e, cost)
		if earlier {
			e.setRefunded(e.refunded + cost) // after spend, so that a crash cannot give the earlier era the cost of another request
		}
	default:
		e.setCarry(e.carry + cost)
	}
	withinHold := wasHeld && cost <= c.Cost
	unitsWanted := len(e.waiters) > 0 || t.Mono < e.tightUntil || n.draining.Load()
	if withinHold && !unitsWanted {
		sh.queueRoutine(t, e)
		return
	}
	n.serve(t, e, false)
	n.review(t, sh, e)
}

// DoubtMissing reports whether the node's state lacks a balance for which Prepare has made room. If so, the next request for the
// balance asks the log, even if one has just been refused.
func (n *Node) DoubtMissing(id quota.ID) bool {
	sh := n.shardOf(id)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e := sh.byID[id]
	if e == nil || !quota.IsBalance(id) || e.record.Balance != nil {
		return false
	}
	e.emptyUntil = 0
	return true
}

// NewHold returns the hold for the requests' charges, and sets their verdicts as [Node.PlanHold] does. outcome is the worst of them.
func (n *Node) NewHold(t rule.Instant, parts []Request) (h *quota.Hold, outcome rule.Outcome) {
	h = &quota.Hold{At: n.book.Load().Time, Parts: make([]quota.HoldPart, len(parts))}
	h.Now = t.Millis
	outcome = rule.Admitted
	for i := range parts {
		h.Parts[i], parts[i].Verdict = n.PlanHold(t, &parts[i].Charge, h.At)
		outcome = max(outcome, parts[i].Verdict.Outcome)
	}
	return h, outcome
}

// PlanHold returns a charge as the part of a quota.Hold, with the dates for the Unix millisecond at. If the node's state
// has too few free units for it, busy is the refusal to give once the caller has waited long enough. Otherwise busy is zero.
// If busy is Undecided, the part must not be proposed, and the caller may try again with a newer time of the log.
func (n *Node) PlanHold(t rule.Instant, c *rule.Charge, at int64) (part quota.HoldPart, busy rule.Verdict) {
	sh := n.shardOf(c.Quota)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	e := n.inspect(t, sh, c.Quota)
	if e == nil {
		return part, rule.Verdict{Outcome: rule.Undecided, Reason: rule.ReasonClosed, RetryAfter: 1}
	}
	e.noteBilling(c)
	part.Item = quota.Item{Limit: c.Rule.Limit, Need: c.Cost, Label: n.newLabel(t, c)}
	e.describe(&part.Item, at)
	part.Item.Bucket = c.Bucket // e may be temporary, and then has no bucket

	// The log's time is old in a new or idle cluster. Dates move a record by one period at most, so the hold would be checked
	// against a period that has ended. After an outage, the log would only send the hold back.
	tooOld := quota.HasPeriods(e.id) && e.parts().At(t.Millis) > part.Item.Dates.Part+1
	lags := n.book.Load().Lags(t.Millis) && n.Off.Keeps(quota.AwaitLogTime)
	if tooOld || lags {
		n.needsTime.Store(true)
		n.Wake()
		return part, rule.Verdict{Outcome: rule.Undecided, Reason: rule.ReasonDraw, Limit: c.Rule.Limit, RetryAfter: 1}
	}

	// A hold in the log cannot use this node's allowance. So the record counts as it is, and not the node's view.
	w := e.record.Tally(e.id, n.book.Load(), n.Off)
	limit := e.record.LimitFor(e.id, c.Rule.Limit)
	w.Roll(part.Item.Dates.Part, e.record.PastLimit(n.book.Load(), limit))
	w.Expire(at)
	// The record does not include a refill that is due. That refill may cover the cost.
	if w.Load()+c.Cost > limit && !e.record.Balance.RefillDue(at) {
		advances, _ := e.advancesIn(w.Part)
		w.Held += advances
		busy = n.busyVerdict(t, e, c, &w, limit)
	}
	return part, busy
}
