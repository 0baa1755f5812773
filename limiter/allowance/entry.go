package allowance

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// entry is one quota on one node. Its shard's lock guards it. Times without a unit are monotonic nanoseconds.
type entry struct {
	id         quota.ID
	bucket     rule.BucketID
	tenant     *tenant
	fileRecord fileRecord
	index      int // in shard.all
	terms

	// The node's copy of the replicated state.
	epoch       uint64          // Node.epoch when the record was read; 0 before that
	record      quota.Record    // only follow changes it
	caughtUp    bool            // the record was read after the process had applied its first Sync
	mine        quota.Allowance // this node's allowance in the record; zero if there is none
	used, load  int64           // of the record's window; used includes its holds
	untilMillis int64           // the end of mine.Part

	// The allowance. A request passes if spent + carry + held + its cost ≤ ceiling.
	ceiling         int64
	spent, refunded int64 // totals, which only rise; the file record has them too
	held            int64 // by requests that other limits may still refuse, and by running requests for a balance or slots
	// carry is what was charged while no allowance could take it. It is in the file record too, and waits for the next allowance.
	carry int64
	// refunds wait to be added to the total refunded; see moveRefunds.
	refunds []refund
	// late waits to be sent as Item.Late. It arises only if the record was reset or deleted. A new process finds only the part
	// of it that is in the totals of a dropped allowance.
	late []quota.Units

	// The last item.
	sent     bool                            // the item is under way
	closing  bool                            // the item under way may delete or replace the allowance
	reported struct{ spent, refunded int64 } // its totals
	sentAt   int64
	target   int64 // the size of the allowance that it aimed at
	recent   int64 // the spending of about ten seconds
	low      bool  // half of target has been spent since

	// The requests.
	limit, cost  int64 // of the last one; limit is -1 before the first
	usedAt       int64
	waiters      []*Request
	tightUntil   int64 // until then the node keeps no spare units
	refusedUntil int64 // until then it does not ask again for units that other nodes hold
	emptyUntil   int64 // until then it does not ask again whether a balance has grown

	queued   [priorities]bool
	evicted  bool  // the node needs the entry's room, and no request has come since
	removed  bool  // only a queue for routine items still has the entry; set under tenants.mu too
	queuedAt int64 // for a routine item
}

// room returns what requests can take without a draw.
func (e *entry) room() int64 { return max(e.ceiling-e.spent-e.carry-e.held, 0) }

// unreported returns this node's spending that the record does not include yet, minus such refunds.
func (e *entry) unreported() int64 {
	return e.spent - e.mine.Spent + e.carry - (e.refunded - e.mine.Refunded)
}

// dirty reports whether the node knows anything that the record lacks.
func (e *entry) dirty() bool {
	return e.spent != e.mine.Spent || e.refunded != e.mine.Refunded || e.carry > 0 || len(e.refunds)+len(e.late) > 0 || e.termsChanged()
}

// follow updates the entry from a new version of the record. epoch is Node.epoch from before the record was read.
func (n *Node) follow(t rule.Instant, e *entry, value []byte, epoch uint64) error {
	book, r := n.book.Load(), &e.record
	isNew, oldSince, oldShort := e.epoch == 0, r.Since, r.Short
	if err := quota.DecodeInto(r, value); err != nil {
		e.epoch = 0
		return err
	}
	if r.Label != nil { // no decision needs the names, and each would be another object for the garbage collector
		r.Label.Policy.Name, r.Label.Subject = "", rule.Subject{}
	}
	window := r.Tally(e.id, book, n.Off)
	e.epoch, e.used, e.load = epoch, window.Used()+window.Held, window.Load()
	e.setCycle(r.Cycle)
	if e.limit < 0 {
		e.limit = r.Limit
	}
	holder := n.holder.Load()
	if holder == 0 {
		return nil
	}
	var mine quota.Allowance
	if a := r.AllowanceOf(holder); a != nil {
		mine = *a
	}
	// A reset drops the carry, but not while a new process replays the log: that reset may be older than the carry in the file.
	if e.caughtUp && oldSince != 0 && r.Since != oldSince && r.Reset && !n.Off.Lacks(quota.ChargeNotAcrossReset) {
		carry := e.carry
		e.setCarry(0)
		e.addLate(e.parts().At(book.Time), carry)
	}
	if quota.IsBalance(e.id) && r.Balance == nil {
		e.setCarry(0) // no allowance will ever take it
	}
	if a := e.dropped(); a != nil && !e.caughtUp { // the previous process could not report on it
		e.addLate(a.Part, max(e.fileRecord.get(wordSpent)-a.Spent, 0))
		e.addLate(e.fileRecord.get(wordRefundPart), min(a.Refunded-e.fileRecord.get(wordRefunded), 0))
	}
	e.caughtUp = true
	if mine.ID != e.mine.ID {
		n.replaceAllowance(e, mine)
	}
	if mine.ID != 0 && (mine.Part != e.mine.Part || e.untilMillis == 0) {
		e.untilMillis = e.parts().End(mine.Part)
	}
	e.mine = mine
	if !e.sent || n.Off.Lacks(quota.RaiseAfterSync) {
		e.ceiling = mine.Spent + mine.Out
	}
	// A new entry has seen no Short yet. One from before its allowance does not concern it.
	if r.Short > oldShort && mine.ID != 0 && (!isNew || r.Short > mine.ID) && !n.Off.Lacks(quota.ReturnWhenShort) {
		e.tightUntil = t.Mono + tightFor
	}
	n.moveRefunds(e)
	return nil
}

// replaceAllowance switches the entry to the allowance a, which may be zero. If the file has totals for a, as after a restart,
// the entry continues from them.
func (n *Node) replaceAllowance(e *entry, a quota.Allowance) {
	e.addLate(e.mine.Part, e.spent-e.reported.spent)
	e.addLate(e.fileRecord.get(wordRefundPart), e.reported.refunded-e.refunded)
	e.ceiling, e.untilMillis, e.spent, e.refunded = 0, 0, a.Spent, a.Refunded
	e.reported.spent, e.reported.refunded = a.Spent, a.Refunded
	if e.sent {
		e.closing = true // if a is an offer, the item does not name it
	} else if a.Spent == 0 {
		e.target, e.recent = a.Out, max(e.recent, a.Out) // no request has told the node yet what size it needs
	}
	if a.ID != 0 && (e.fileRecord.words[wordAllowance] == a.ID || e.mine.ID == 0 && n.Off.Lacks(quota.FileNamesAllowance)) {
		e.spent, e.refunded = max(e.spent, e.fileRecord.get(wordSpent)), max(e.refunded, e.fileRecord.get(wordRefunded))
	}
	if e.dropped() != nil {
		return // the file keeps its totals until an item has reported them
	}
	e.fileRecord.set(wordSpent, e.spent)
	e.fileRecord.set(wordRefunded, e.refunded)
	e.fileRecord.set(wordAllowance, int64(a.ID))
}

// dropped returns the allowance that the file names, if it is in Record.Dropped. Otherwise it returns nil.
func (e *entry) dropped() *quota.Allowance {
	if i := slices.IndexFunc(e.record.Dropped, func(a quota.Allowance) bool { return a.ID == e.fileRecord.words[wordAllowance] }); i >= 0 {
		return &e.record.Dropped[i]
	}
	return nil
}

// current reports whether the entry has an allowance whose part is still open, both at the log's time and at nowMillis.
func (n *Node) current(e *entry, nowMillis int64) bool {
	return e.mine.ID != 0 && e.mine.Part >= e.record.Part && max(n.book.Load().Time, nowMillis) < e.untilMillis
}

// takesCharges reports whether a charge after the answer can go to the allowance. A part that has ended must not pay for the charge.
// So the allowance of such a part qualifies only if it is used up, and no item under way can refill it.
func (n *Node) takesCharges(e *entry, nowMillis int64) bool {
	return e.mine.ID != 0 && (!e.closing || n.Off.Lacks(quota.CarryWhileClosing)) && (n.current(e, nowMillis) || !e.sent && e.spent >= e.mine.Spent+e.mine.Out)
}

// spend raises the allowance's total.
func (n *Node) spend(e *entry, units int64) {
	e.spent = min(e.spent+units, quota.MaxUnits)
	if !n.Off.Lacks(quota.CountInFile) {
		e.fileRecord.set(wordSpent, e.spent)
	}
}

func (e *entry) setCarry(units int64) {
	e.carry = min(max(units, 0), quota.MaxUnits)
	e.fileRecord.set(wordCarry, e.carry)
}

// addLate queues units that count in what a calendar period has served, but not against the limit.
func (e *entry) addLate(part, units int64) {
	if units != 0 && quota.HasPeriods(e.id) {
		e.late = addUnits(e.late, part, units)
	}
}

func addUnits(list []quota.Units, part, units int64) []quota.Units {
	i := slices.IndexFunc(list, func(u quota.Units) bool { return u.Part == part })
	if i < 0 {
		return append(list, quota.Units{Part: part, Units: units})
	}
	list[i].Units = min(list[i].Units+units, quota.MaxUnits)
	return list
}

// view returns the quota's window as this node knows it: the record, with what the node has not reported yet. Of the node's own
// allowance, only the held units are in the load. The window is that of the log's time or of nowMillis, whichever is later.
func (n *Node) view(e *entry, limit, nowMillis int64) quota.Tally {
	book := n.book.Load()
	if quota.Windowless(e.id) {
		return e.windowlessView(book)
	}
	t := e.record.Tally(e.id, book, n.Off)
	if !book.IsLost(e.mine.Holder) {
		rest := e.mine.Out - t.Spend(&e.mine, e.spent-e.mine.Spent)
		t.Allow(e.mine.Part, -max(rest-e.held, 0))
	}
	if e.refunded > e.mine.Refunded {
		t.Book(e.fileRecord.get(wordRefundPart), e.mine.Refunded-e.refunded)
	}
	for _, r := range e.refunds {
		t.Book(r.units().Part, -r.units().Units)
	}
	t.Roll(e.parts().At(max(book.Time, nowMillis)), limit)
	t.Owed += e.carry + n.unbooked(e, t.Part, n.leaderless())
	return t
}

// canAdopt reports whether an item would bring the entry's record up to date with the reports.
func (n *Node) canAdopt(e *entry) bool {
	return e.record.Outdated(n.book.Load()) && e.bucket != rule.BucketID{}
}

// awaitsReports reports whether the entry's record reserves units that a report may soon release. A request must not be refused then.
func (n *Node) awaitsReports(e *entry) bool {
	book := n.book.Load()
	return e.record.Adoption.Reserved > 0 && book.Time < book.ReportsDue || n.canAdopt(e)
}
