package allowance

import (
	"math"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// This file lets a quota pass into the next part without the log, and a balance into its next refill. The node prepares that with the
// items that it sends anyway, and reports the renewal with the next one. So the end of a period causes no item.

// drawAheadFor is how long before the end of a part a request makes the node draw ahead, in milliseconds. A customer who pauses for
// longer may have to wait at any time of the day.
const drawAheadFor = idleFor / int64(time.Millisecond)

// A renewal has its own file record, with renewalMark in wordAllowance and the allowance's total in wordSpent.
const (
	renewalMark   = math.MaxUint64 - 1
	wordSuccessor = wordCarry // the ID of the last successor that the node has renewed from
)

// renewals is the part of an entry that concerns the next part.
type renewals struct {
	successor *quota.Allowance // of entry.mine, within entry.record; nil if there is none
	// renewal is zero unless the log lacks it. The entry's copy of the record includes it.
	renewal quota.Renewal
	// renewalRecord is zero until the entry gets its first successor, and then stays as long as the entry.
	renewalRecord fileRecord
}

// usedAtMillis returns the time of the entry's last request, in Unix milliseconds.
func (e *entry) usedAtMillis(t rule.Instant) int64 {
	return t.Millis - (t.Mono-e.usedAt)/int64(time.Millisecond)
}

// aheadSize returns how many units the allowance's successor should have. w is the node's view of the window.
func (n *Node) aheadSize(t rule.Instant, e *entry, w *quota.Tally, limit int64) int64 {
	// A recall concerns only the present part. So a successor goes back only if that is its part, and the node could not renew.
	overdue := e.successor != nil && e.successor.Part <= w.Part
	if overdue || n.draining.Load() || n.idle(t, e) {
		return 0
	}
	if e.successor == nil && !e.record.TakesSuccessor() {
		return 0
	}
	free := e.record.FreeAhead(e.id, n.book.Load(), w, limit)
	if free == 0 || e.usedAtMillis(t) < e.endOf(w.Part)-drawAheadFor {
		return 0
	}
	return min(n.sizeWithin(e, limit, limit), free)
}

// endOf returns when a part ends. It seldom needs the calendar.
func (e *entry) endOf(part int64) int64 {
	if e.mine.ID != 0 && e.mine.Part == part {
		return e.untilMillis
	}
	return e.parts().End(part)
}

// lacksSuccessor reports whether an item should only draw ahead. That is for a quota that is used up, whose requests cause no items.
func (n *Node) lacksSuccessor(t rule.Instant, e *entry) bool {
	if e.successor != nil || !n.current(e, t.Millis) || e.usedAtMillis(t) < e.untilMillis-drawAheadFor {
		return false
	}
	w := n.view(e, e.limit, logTimeOnly)
	return n.aheadSize(t, e, &w, e.limit) > 0
}

// prepareRefill adds to the item of a balance what the log needs to let the allowance pass into the next refill.
func (n *Node) prepareRefill(e *entry, it *quota.Item) {
	b := e.record.Balance
	if b == nil || b.Refill.Amount == 0 {
		return
	}
	it.Ahead = int64(float64(e.record.Limit) * n.Allowance)
	if b.LacksNextRefill() {
		it.NextRefill = b.Refill.Dates(b.RefilledUntil)
	}
}

// renewsFrom returns the log's time from which the node may renew the allowance, or rule.Forever.
func (e *entry) renewsFrom() int64 {
	b := e.record.Balance
	switch {
	case e.successor != nil:
		return max(e.untilMillis, e.successor.From)
	case e.renewal.Successor != 0: // the file has room for one renewal, and the log lacks it
		return rule.Forever
	case e.mine.NextEra != 0: // the log has brought the refill
		return 0
	case e.mine.Renewable && e.mine.Out > 0 && b.Refill.Amount > 0 && !b.LacksNextRefill():
		return b.RefilledUntil
	}
	return rule.Forever
}

// renew moves the allowance to the next part or refill, if that has begun and the record provides for it.
func (n *Node) renew(t rule.Instant, e *entry) {
	from := e.renewsFrom()
	if from == rule.Forever || e.renewalRecord.words == nil {
		return
	}
	// Only the log's time counts. A node that has reached it has also seen each reset and each billing day from before that time.
	now := n.followedUntil.Load()
	if e.epoch != n.epoch.Load() { // read after the time, or a snapshot could bring a later time for the old record
		return
	}
	if n.Off.Lacks(quota.RenewByLogTime) {
		now = max(now, t.Millis)
	}
	if now < from {
		return
	}
	switch {
	case e.sent && n.Off.Keeps(quota.RenewBetweenItems): // the item may return the successor
	case e.held > 0 && n.Off.Keeps(quota.RenewAfterHolds): // these units must still be spent in the ended part
	case n.book.Load().IsLost(e.mine.Holder) && n.Off.Keeps(quota.LostNeverRenews): // other nodes may get the successor's units
	case e.record.Owed > 0 || e.spent > e.mine.Spent+e.mine.Out: // only the log can tell which part pays the debt
	case e.successor != nil:
		e.target = e.successor.Out
		e.low = false
		n.storeRenewal(e, e.successor.ID)
	default:
		n.followRefill(e, now)
		n.followRenewal(e) // an earlier process may have renewed
		if e.mine.NextEra != 0 {
			n.storeRenewal(e, e.mine.NextEra)
		}
	}
}

// storeRenewal writes a renewal at the present total to the file, and applies it.
func (n *Node) storeRenewal(e *entry, successor uint64) {
	e.renewalRecord.set(wordSpent, e.spent)
	e.renewalRecord.set(wordSuccessor, int64(successor)) // last, so that a crash cannot leave the previous total under this ID
	n.followRenewal(e)
}

// followRefill brings a refill into the entry's copy of the record, if it is due at the log's time now and nodes may renew with it.
func (n *Node) followRefill(e *entry, now int64) {
	if _, added := e.record.RefillForRenewals(n.book.Load(), now); added {
		n.countWindow(e)
		n.followAllowance(e, e.record.AllowanceOf(e.mine.Holder))
	}
}

// followSuccessor updates the entry from the successor or the next refill in a new version of the record.
func (n *Node) followSuccessor(e *entry) {
	e.successor = e.record.SuccessorOf(e.mine.Holder)
	e.renewal = quota.Renewal{}
	switch {
	case e.renewsFrom() == rule.Forever:
	case e.renewalRecord.words == nil:
		n.addRenewalRecord(e) // now, so that the file does not grow when the period begins
	default:
		n.followRefill(e, n.followedUntil.Load())
		n.followRenewal(e)
	}
}

// followRenewal applies the renewal in the file to the entry's copy of the record, if the log lacks it. The rest of the node then needs
// to know nothing of successors.
func (n *Node) followRenewal(e *entry) {
	e.renewal = e.record.Renew(e.mine.Holder, e.storedRenewal())
	if e.renewal.Successor == 0 {
		return
	}
	e.successor = nil
	n.countWindow(e)
	n.followAllowance(e, e.record.AllowanceOf(e.mine.Holder))
	e.countAdvances()
}

// storedRenewal returns the last renewal in the file, without its Rise. It is zero if there is none.
func (e *entry) storedRenewal() quota.Renewal {
	if e.renewalRecord.words == nil {
		return quota.Renewal{}
	}
	return quota.Renewal{Successor: e.renewalRecord.words[wordSuccessor], Spent: e.renewalRecord.get(wordSpent)}
}

// addRenewalRecord gives the entry a file record for its renewals. If the file cannot grow, the entry does not renew.
func (n *Node) addRenewalRecord(e *entry) {
	n.tenants.mu.Lock()
	defer n.tenants.mu.Unlock()
	if s, err := n.takeFileRecord(); err == nil {
		s.assign(e.id, [RecordWords]uint64{wordAllowance: renewalMark})
		e.renewalRecord = s
	}
}

// loadRenewal gives a renewal from the file to its entry.
func (n *Node) loadRenewal(s fileRecord) {
	e := n.shardOf(s.quota()).byID[s.quota()]
	if e == nil || n.Off.Lacks(quota.RenewalInFile) {
		n.tenants.release(s)
		return
	}
	e.renewalRecord = s
}
