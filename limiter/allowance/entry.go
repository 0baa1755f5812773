package allowance

import (
	"cmp"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// logTimeOnly is the value for a parameter nowMillis that leaves out the node's own clock.
const logTimeOnly = 0

// entry is one quota on one node. Its shard's lock guards it. Times without a unit are monotonic nanoseconds.
type entry struct {
	id         quota.ID
	bucket     rule.BucketID
	tenant     *tenant
	fileRecord fileRecord
	index      int // in shard.all
	terms
	renewals
	heardLimit

	// The node's copy of the replicated state.
	epoch       uint64          // Node.epoch when the record was read; 0 before that
	record      quota.Record    // only follow and renew change it
	caughtUp    bool            // the record was read after the process had applied its first Sync
	mine        quota.Allowance // this node's allowance in the record; zero if there is none
	used, load  int64           // of the record's window; used includes its holds, and other nodes' advances
	untilMillis int64           // the end of mine.Part
	// tail is the part of used that returns at the Unix millisecond tailUntil.
	tail, tailUntil int64

	// The allowance. A request passes if spent + carry + held + advanced + its cost ≤ ceiling.
	ceiling         int64
	spent, refunded int64 // totals, which only rise; the file record has them too
	spentMillis     int64 // when spent last rose in this process, or 0
	held            int64 // by requests that other limits may still refuse, and by running requests for a balance or slots
	heldIsolated    int64 // the part of a quota's held that has passed without the allowance
	heldEarlier     int64 // the part of a balance's held that was admitted before the allowance's era
	// advances are those of a quota's running requests. advanced is the sum of those that the allowance must cover.
	advances []advance
	advanced int64
	// certain is the part of a quota's advances, or of a balance's held, that charges with Certain hold.
	certain int64
	// carry is what was charged while no allowance could take it. It is in the file record too, and waits for the next allowance.
	// carryAtItem was the carry when the last item was built.
	carry, carryAtItem int64
	// refunds wait to be added to the total refunded; see moveRefunds.
	refunds []refund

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
func (e *entry) room() int64 { return max(e.ceiling-e.spent-e.carry-e.held-e.advanced, 0) }

// belowHalf reports whether less than half of the allowance that the last item aimed at is left.
func (e *entry) belowHalf() bool { return 2*e.room() < e.target }

// unreported returns this node's spending that the record does not include yet, minus such refunds.
func (e *entry) unreported() int64 {
	return e.spent - e.mine.Spent + e.carry - (e.refunded - e.mine.Refunded)
}

// dirty reports whether the node knows anything that the record lacks.
func (e *entry) dirty() bool {
	totalsChanged := e.spent != e.mine.Spent || e.refunded != e.mine.Refunded || e.advanced != e.mine.Held
	unitsWait := e.carry > 0 || len(e.refunds) > 0 || e.renewal.Rise.Units > 0
	// What the node has left of the previous window would pay that window's debt.
	paysDebt := e.renewal.Successor != 0 && e.record.Ended.Units < 0 && e.record.Ended.Part == e.renewal.Rise.Part
	return totalsChanged || unitsWait || paysDebt || e.termsChanged()
}

// follow updates the entry from a new version of the record. value is nil if there is no record. epoch is Node.epoch
// from before the record was read.
func (n *Node) follow(t rule.Instant, e *entry, value []byte, epoch uint64) error {
	book, r := n.book.Load(), &e.record
	firstRead := e.epoch == 0
	oldSince, oldShort, oldLimit := r.Since, r.Short, r.Limit
	e.successor = nil // it points into the old version
	if err := r.DecodeUnnamed(value); err != nil {
		e.epoch = 0 // the copy may be half overwritten, so it must be read again
		return err
	}
	if r.Label != nil && e.label != nil && e.label.At == 0 {
		e.label = nil // it was only to name the record, and its limit could cause a wrong notice
	}
	e.epoch = epoch
	n.countWindow(e)
	e.setCycle(r.Cycle)
	e.hearRecord(firstRead, oldLimit)
	e.countAdvances()
	if e.limit < 0 {
		e.limit = r.Limit
	}
	holder := n.holder.Load()
	if holder == 0 {
		// Until the first Sync is applied, the previous process's last Sync can still return the allowance's units.
		return nil
	}

	// The carry was served before the reset, so it must not use up the new limit. But a new process replays the log,
	// and a reset that it sees then may be older than the carry in the file.
	wasReset := r.Reset && oldSince != 0 && r.Since != oldSince
	if wasReset && e.caughtUp && n.Off.Keeps(quota.ChargeNotAcrossReset) {
		carry := e.carry
		e.setCarry(0)
		n.addLate(e, e.parts().At(book.Time), carry)
	}
	if quota.IsBalance(e.id) && r.Balance == nil {
		e.setCarry(0) // the balance does not exist, so no allowance will ever take the carry
	}
	if !e.caughtUp {
		n.recoverDropped(e)
		e.caughtUp = true
	}
	n.followAllowance(e, r.AllowanceOf(holder))
	e.countAdvances() // the allowance may have moved to the present part
	n.followSuccessor(e)
	e.followEra()

	// A new entry has seen no Short yet. One from before its allowance does not concern it.
	predatesAllowance := firstRead && r.Short <= e.mine.ID
	newShort := r.Short > oldShort && !predatesAllowance
	if newShort && e.mine.ID != 0 && n.Off.Keeps(quota.ReturnWhenShort) {
		// Another node lacks units. If this node kept its spare ones, that node would refuse although units are left.
		e.tightUntil = t.Mono + tightFor
	}
	n.moveRefunds(e)
	return nil
}

// countWindow brings e.used and e.load up to date, after a change of the record.
func (n *Node) countWindow(e *entry) {
	window := e.record.Tally(e.id, n.book.Load(), n.Off)
	e.used = window.Used() + window.Held + n.heldElsewhere(e, e.record.Part)
	e.load = window.Load()
	e.tail, e.tailUntil = window.Tail()
}

// recoverDropped queues what the previous process has spent and refunded, but not reported, of an allowance that a
// reset has deleted. Otherwise the invoice of that period would lack these units.
func (n *Node) recoverDropped(e *entry) {
	a := e.dropped()
	if a == nil {
		return
	}
	spent := max(e.fileRecord.get(wordSpent)-a.Spent, 0)
	refunded := max(e.fileRecord.get(wordRefunded)-a.Refunded, 0)
	var renewed int64 // the part of spent that is from after a renewal
	last := e.storedRenewal()
	if slices.ContainsFunc(e.record.Dropped, func(next quota.Allowance) bool { return next.ID == last.Successor }) {
		renewed = min(max(e.fileRecord.get(wordSpent)-last.Spent, 0), spent)
	}
	n.rewindFile(e, a.ID, a.Spent, a.Refunded)
	n.addLate(e, a.Part, spent-renewed)
	n.addLate(e, a.Part+1, renewed)
	n.addLate(e, e.fileRecord.get(wordRefundPart), -refunded)
}

// followAllowance updates the entry from the node's allowance in the record. a is nil if there is none.
func (n *Node) followAllowance(e *entry, a *quota.Allowance) {
	var mine quota.Allowance
	if a != nil {
		mine = *a
	}
	if mine.ID != e.mine.ID {
		n.replaceAllowance(e, mine)
	}
	endUnknown := mine.Part != e.mine.Part || e.untilMillis == 0
	if mine.ID != 0 && endUnknown {
		e.untilMillis = e.parts().End(mine.Part)
	}
	e.mine = mine
	// While an item is under way, the record still shows the units that the item returns. If the node spent them,
	// another node could spend them too.
	if !e.sent || n.Off.Lacks(quota.RaiseAfterSync) {
		e.ceiling = mine.Spent + mine.Out
	}
}

// replaceAllowance switches the entry to the allowance a, which may be zero. If the file has totals for a, as after a restart,
// the entry continues from them. The caller sets e.mine afterwards.
func (n *Node) replaceAllowance(e *entry, a quota.Allowance) {
	// The old allowance can take no more reports. What no item has carried yet still belongs on its period's invoice.
	n.rewindFile(e, e.mine.ID, e.reported.spent, e.reported.refunded)
	beforeRenewal := max(e.renewal.Spent-e.reported.spent, 0)
	n.addLate(e, e.renewal.Rise.Part, beforeRenewal)
	n.addLate(e, e.mine.Part, e.spent-e.reported.spent-beforeRenewal)
	n.addLate(e, e.fileRecord.get(wordRefundPart), e.reported.refunded-e.refunded)

	e.ceiling = 0
	e.untilMillis = 0
	e.spent = a.Spent
	e.refunded = a.Refunded
	e.reported.spent = a.Spent
	e.reported.refunded = a.Refunded
	if e.sent {
		e.closing = true // if a is an offer, the item does not name it, and will replace it
	} else if a.Spent == 0 {
		// No request has told the node yet what size it needs.
		e.target = a.Out
		e.recent = max(e.recent, a.Out)
	}

	// The totals of another allowance were reported with that allowance. Continuing from them would charge them twice.
	fileNamesIt := e.fileRecord.words[wordAllowance] == a.ID
	skipsCheck := e.mine.ID == 0 && n.Off.Lacks(quota.FileNamesAllowance)
	if a.ID != 0 && (fileNamesIt || skipsCheck) {
		e.spent = max(e.spent, e.fileRecord.get(wordSpent))
		e.refunded = max(e.refunded, e.fileRecord.get(wordRefunded))
	}
	if a.ID == 0 && e.dropped() != nil {
		return // the file keeps its totals until an item has reported them
	}
	if !fileNamesIt && e.renewalRecord.words != nil {
		e.renewalRecord.set(wordSuccessor, 0) // a new balance counts its eras from 0 again, and must not find this renewal
	}
	e.fileRecord.set(wordSpent, e.spent)
	e.fileRecord.set(wordRefunded, e.refunded)
	e.fileRecord.set(wordAllowance, int64(a.ID)) // last, so that a crash cannot leave the old totals under the new ID
}

// dropped returns the allowance that the file names, if a reset has moved it to Record.Dropped. Otherwise it returns nil.
func (e *entry) dropped() *quota.Allowance {
	i := slices.IndexFunc(e.record.Dropped, func(a quota.Allowance) bool {
		return a.ID == e.fileRecord.words[wordAllowance]
	})
	if i < 0 {
		return nil
	}
	return &e.record.Dropped[i]
}

// window returns the entry's parts, with the tail that a strict sliding window has.
func (n *Node) window(e *entry) quota.Parts { return e.parts().Under(n.book.Load()) }

// presentPart returns the part that contains the log's time or nowMillis, whichever is later.
func (n *Node) presentPart(e *entry, nowMillis int64) int64 {
	return e.parts().At(max(n.book.Load().Time, nowMillis))
}

// current reports whether the entry has an allowance whose part is still open, both at the log's time and at nowMillis.
func (n *Node) current(e *entry, nowMillis int64) bool {
	return e.mine.ID != 0 && e.mine.Part >= e.record.Part && max(n.book.Load().Time, nowMillis) < e.untilMillis
}

// takesCharges reports whether a charge after the answer can go to the allowance. The log counts an allowance's whole total in its
// part, so that part must not have ended.
func (n *Node) takesCharges(e *entry, nowMillis int64) bool {
	if e.closing && n.Off.Keeps(quota.CarryWhileClosing) {
		return false // the charge would be lost with the allowance
	}
	return n.current(e, nowMillis)
}

// spendCarry moves the carry to the allowance, as far as that takes it. For what was charged before the last item, only the log's
// time counts. Otherwise a node whose clock is ahead could not report it.
func (n *Node) spendCarry(t rule.Instant, e *entry) {
	if e.carry == 0 || !n.takesCharges(e, logTimeOnly) {
		return
	}
	units := e.carry
	if !n.takesCharges(e, t.Millis) {
		units = min(units, e.carryAtItem)
	}
	e.setCarry(e.carry - units) // first, so that a crash cannot charge it twice
	n.spend(t, e, units)
}

// spend raises the allowance's total, even above the ceiling. The log counts the excess as owed.
func (n *Node) spend(t rule.Instant, e *entry, units int64) {
	e.spentMillis = max(t.Millis, n.book.Load().Time)
	e.spent = min(e.spent+units, quota.MaxUnits)
	if n.Off.Keeps(quota.CountInFile) { // otherwise a crash before the next item would lose the charge
		e.fileRecord.set(wordSpent, e.spent)
	}
}

// setCarry sets the carry, in the file too.
func (e *entry) setCarry(units int64) {
	e.carry = min(max(units, 0), quota.MaxUnits)
	e.fileRecord.set(wordCarry, e.carry)
}

// addLate queues units that count in what a calendar period has served, but not against the limit. They are negative
// for a refund. Other quotas have no periods, so their units are dropped.
func (n *Node) addLate(e *entry, part, units int64) {
	if units == 0 || !quota.HasPeriods(e.id) {
		return
	}
	b := quota.Booking{Part: part, Units: units, PeriodOnly: true}
	if ok := n.extendBooking(e, b, e.limit); !ok {
		n.beginBooking(e, b, e.limit, nil)
	}
}

// rewindFile lowers the file's totals of an allowance that is gone, if the rest is about to be booked. Call it first, so that a new
// process cannot book the same units again.
func (n *Node) rewindFile(e *entry, allowance uint64, spent, refunded int64) {
	if allowance != 0 && e.fileRecord.words[wordAllowance] == allowance {
		e.fileRecord.set(wordSpent, spent)
		e.fileRecord.set(wordRefunded, refunded)
	}
}

// addUnits adds units to a list that has one element for each part, and returns the list.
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
	w, now := e.record.Tally(e.id, book, n.Off), max(book.Time, nowMillis)
	if !book.IsLost(e.mine.Holder) { // Tally has counted all of a lost allowance as spent already
		covered := w.Spend(&e.mine, e.spent-e.mine.Spent, cmp.Or(e.spentMillis, now))
		if e.mine.Part < w.Part && n.keepsWholeCosts(e) {
			w.Owed = e.record.Owed // the ended window may have room for the rest, so it must cause no refusal yet
		}
		unused := max(e.mine.Out-covered-e.held, 0)
		w.Allow(e.mine.Part, -unused)
		if e.successor != nil {
			w.AllowSuccessor(e.successor.Part, -e.successor.Out)
		}
	}
	if e.refunded > e.mine.Refunded {
		w.Book(e.fileRecord.get(wordRefundPart), e.mine.Refunded-e.refunded)
	}
	for _, r := range e.refunds {
		w.Book(r.units().Part, -r.units().Units)
	}
	w.Roll(e.parts().At(now), e.record.PastLimit(n.book.Load(), limit))
	w.Expire(now)
	// These units were served without an allowance. They are added after Roll, so that no ended part pays for them.
	w.Owed += e.carry + n.unbooked(e, w.Part, n.leaderless())
	advances, _ := e.advancesIn(w.Part)
	certain := min(e.certain, advances)
	w.Held += advances - certain
	w.Owed += certain
	return w
}

// canAdopt reports whether an item would bring the entry's record up to date with the ledgers' reports. The reports
// know a quota only by its bucket, so a request must have named that.
func (n *Node) canAdopt(e *entry) bool {
	return e.record.Outdated(n.book.Load()) && e.bucket != rule.BucketID{}
}

// awaitsReports reports whether the entry's record reserves units that a ledger's report may soon release. A request
// must not be refused then.
func (n *Node) awaitsReports(e *entry) bool {
	book := n.book.Load()
	reportExpected := e.record.Adoption.Reserved > 0 && book.Time < book.ReportsDue
	return reportExpected || n.canAdopt(e)
}
