package allowance

import (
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
	return s.Lease != n.lease || s.Lease > 0 && t.Mono-n.builtAt >= int64(min(n.Lease/4, longestPause))
}

// leased reports whether the node may use the entry's slots.
func (n *Node) leased(t rule.Instant, e *entry) bool {
	return n.Available || t.Mono < n.LeaseEnd() && !n.book.Load().Ended(e.id, &e.mine)
}

// usable reports whether requests may use the entry's allowance under a limit. It is like current, with the checks of the load, the
// grants and the lease.
func (n *Node) usable(t rule.Instant, e *entry, limit, nowMillis int64) bool {
	switch b := e.record.Balance; {
	case b != nil && n.Off.Lacks(quota.StopAtGrantEnd):
		return true
	case b != nil && (e.mine.Era != b.Account.Era || max(n.book.Load().Time, nowMillis) >= b.Account.NextExpiry()),
		quota.IsSlots(e.id) && !n.leased(t, e):
		return false
	}
	return n.current(e, nowMillis) && (e.load <= limit || n.Off.Lacks(quota.LoadChecked))
}

// windowlessView is view for a balance or slots.
func (e *entry) windowlessView(book *quota.Book) quota.Tally {
	t := e.record.TallyWithout(e.mine.Holder, e.id, book)
	if t.Allow(0, e.held); e.mine.Era == e.record.Era() { // otherwise a grant that has ended may take the costs
		t.Book(0, e.unreported())
	}
	return t
}

// refuseWindowless refuses a request that the allowance does not cover, and reports whether the node can do so now.
//
// Unlike a quota, a balance can grow at any moment. So the node asks the log before it refuses, but only once a second.
func (n *Node) refuseWindowless(t rule.Instant, e *entry, r *Request, limit int64) (decided bool) {
	book := n.book.Load()
	switch w := e.windowlessView(book); {
	case e.record.Balance.RefillDue(book.Time):
		return false
	case w.Used()+r.Total > limit:
		if r.answered && !n.Off.Lacks(quota.RepeatEmpty) {
			e.emptyUntil = t.Mono + tightFor
		} else if !r.answered && t.Mono >= e.emptyUntil && quota.IsBalance(e.id) && !n.Off.Lacks(quota.AskBeforeEmpty) {
			return false
		}
		r.Verdict = e.tooLittle(book, &w, limit)
		n.refusals[r.Verdict.Reason].Add(1)
		n.noteRefusal(t, e, r, &w)
	case w.Load()+r.Charge.Cost > limit && t.Mono < e.refusedUntil:
		n.refuseBusy(t, r, &w, limit)
	default:
		return false
	}
	return true
}

// tooLittle returns the refusal of a cost that a balance or slots cannot cover, even if all allowances and holds come back.
func (e *entry) tooLittle(book *quota.Book, w *quota.Tally, limit int64) rule.Verdict {
	if quota.IsSlots(e.id) {
		return rule.Verdict{Outcome: rule.Refused, Reason: rule.ReasonInFlight, Limit: limit, RetryAfter: 1}
	}
	v := rule.Verdict{Outcome: rule.Refused, Reason: rule.ReasonBalance, Remaining: max(limit-w.Used()-w.Held-e.held, 0)}
	if b := e.record.Balance; b != nil {
		others := e.record.TallyWithout(e.mine.Holder, e.id, book)
		v.InDoubt, v.Debt = b.Account.InDoubt+min(others.Used(), limit), b.Account.Owed+min(max(e.unreported()-limit, 0), w.Used())
	}
	return v
}

// peekWindowless is Peek for a balance or slots.
func (e *entry) peekWindowless(t rule.Instant, book *quota.Book, c *rule.Charge) rule.Verdict {
	w, limit := e.windowlessView(book), e.record.LimitFor(e.id, c.Rule.Limit)
	if b := e.record.Balance; b != nil && (b.RefillDue(t.Millis) || t.Millis >= b.Account.NextExpiry()) {
		limit = b.AccountAt(t.Millis).Left()
	}
	if w.Used()+c.Cost > limit {
		return e.tooLittle(book, &w, limit)
	}
	return rule.Verdict{Outcome: rule.Admitted, Limit: c.Rule.Limit, Remaining: max(limit-w.Used()-w.Held-e.held, 0)}
}

// keepHold commits a request for a balance or slots, whose units stay held. It reports false if the slots have ended while the request
// waited for its other limits.
func (n *Node) keepHold(t rule.Instant, sh *shard, e *entry, r *Request) bool {
	if quota.IsSlots(e.id) {
		return n.Available || n.leased(t, e) && r.allowance == e.mine.ID
	}
	if 2*e.room() < e.target {
		e.low = true
		n.review(t, sh, e)
	}
	return true
}

// settleWindowless releases what a committed charge holds, and books the cost if the charge is for a balance.
func (n *Node) settleWindowless(t rule.Instant, sh *shard, e *entry, c *rule.Charge, cost int64) {
	ticket := rule.TicketOf(c)
	if ticket.Charged != 0 {
		e.held = max(e.held-c.Cost, 0)
	}
	switch {
	case e.record.Balance == nil, ticket.Charged != 0 && ticket.Since != e.record.Since: // slots, or a balance that was deleted
	case n.takesCharges(e, t.Millis):
		n.spend(e, cost)
	default:
		e.setCarry(e.carry + cost)
	}
	if cost <= c.Cost && ticket.Charged != 0 && len(e.waiters) == 0 && t.Mono >= e.tightUntil && !n.draining.Load() {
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

// PlanHold returns a charge as the part of a quota.Hold. If the node's state has too few free units for it, busy is the refusal to
// give once the caller has waited long enough. Otherwise busy is zero.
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
	part.Item.Bucket = c.Bucket
	w, limit := e.record.Tally(e.id, n.book.Load(), n.Off), e.record.LimitFor(e.id, c.Rule.Limit)
	if w.Roll(part.Item.Dates.Part, limit); w.Load()+c.Cost > limit && !e.record.Balance.RefillDue(at) {
		busy = busyVerdict(t, c, &w, limit)
	}
	return part, busy
}
