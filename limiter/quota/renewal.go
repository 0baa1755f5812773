package quota

import "slices"

// The fixed windows of most customers end at the same moment. So a node draws ahead: its allowance gets a successor, which is an
// allowance for the next part. When the log's time reaches that part, the node renews its allowance from the successor without asking.
// Its next item tells the log.

// maxSuccessors bounds the successors of a record. In a very large cluster, a full Sync would otherwise not fit into one transaction.
const maxSuccessors = 16

// Renewal says that a node has moved its allowance to the next part, where it has the units of the successor. The totals go on.
type Renewal struct {
	// Successor is the successor's ID, and Spent was the allowance's total at that moment.
	Successor uint64 `cbor:"1,keyasint,omitempty"`
	Spent     int64  `cbor:"2,keyasint,omitempty"`
	// Rise is what the log lacks of that total, and the ended part. As with Item.Rise, the log uses it only if the allowance is gone.
	Rise Units `cbor:"3,keyasint,omitzero"`
}

// isSuccessor reports whether a still waits for its node to renew.
func (a *Allowance) isSuccessor() bool { return a.From != 0 }

// SuccessorOf returns the successor of a holder's allowance, or nil.
func (r *Record) SuccessorOf(holder uint64) *Allowance {
	for i := range r.Allowances {
		if a := &r.Allowances[i]; a.Holder == holder && a.isSuccessor() {
			return a
		}
	}
	return nil
}

// successors returns how many of the record's allowances are successors.
func (r *Record) successors() (n int) {
	for i := range r.Allowances {
		if r.Allowances[i].isSuccessor() {
			n++
		}
	}
	return n
}

// TakesSuccessor reports whether the record has room for another successor.
func (r *Record) TakesSuccessor() bool { return r.successors() < maxSuccessors }

// deleteSuccessor deletes the successor of a holder's allowance. Results of AllowanceOf are invalid afterwards.
func (r *Record) deleteSuccessor(holder uint64) {
	r.Allowances = slices.DeleteFunc(r.Allowances, func(a Allowance) bool { return a.Holder == holder && a.isSuccessor() })
}

// FreeAhead returns the units that the record can still give out for the part after the window t. Only a fixed window has any, because
// a sliding one would have both allowances of a lost node. What debts and the ledgers' reports leave of that part is not known yet.
func (r *Record) FreeAhead(id ID, book *Book, t *Tally, limit int64) int64 {
	if Windowless(id) || t.parts != 1 || t.Owed > 0 || book.Upgrading() || r.Adoption.Reserved > 0 {
		return 0
	}
	return max(limit-t.Held-t.next.spent-t.next.out, 0)
}

// Renew changes a node's copy of the record as the item with this renewal will, except for the calendar periods. It returns the renewal
// with its Rise. If the record no longer has the successor, Renew changes nothing and returns zero.
func (r *Record) Renew(holder uint64, c Renewal) Renewal {
	a, next := r.AllowanceOf(holder), r.SuccessorOf(holder)
	if r.Balance != nil {
		return r.renewBalance(a, c)
	}
	if next == nil || next.ID != c.Successor {
		return Renewal{}
	}
	c.Rise = Units{Part: a.Part, Units: c.Spent - a.Spent}
	if r.Part < next.Part {
		r.Part = next.Part
		r.At = max(r.At, next.From)
		r.Spent = append(r.Spent[:0], r.SpentAhead)
		r.SpentAhead = 0
	}
	a.Spent = c.Spent
	a.Held = 0
	r.succeed(holder)
	return c
}

// succeed gives a holder's allowance the part and the units of its successor, and deletes the successor.
func (r *Record) succeed(holder uint64) {
	a, next := r.AllowanceOf(holder), r.SuccessorOf(holder)
	a.Part = next.Part
	a.Out = next.Out
	r.deleteSuccessor(holder)
}

// renew applies an item's renewal. What the node had spent until then counts in the ended part.
func (s *Rules) renew(r *Record, t *Tally, holder uint64, it *Item) {
	next := r.SuccessorOf(holder)
	if next == nil || next.ID != it.Renewal.Successor {
		return
	}
	if next.Part > t.Part {
		if s.book.Time < next.From {
			// The log's time has fallen, so all that the node has spent counts in the present part. The successor must go, or the
			// node would stay in the future.
			t.AllowSuccessor(next.Part, -next.Out)
			r.deleteSuccessor(holder)
			return
		}
		// A new billing day has reached the log after the part had ended. It is too late, as it is after a draw in the next part.
		s.closePeriod(it.Quota, r)
		t.Roll(next.Part, r.PastLimit(s.book, it.Limit))
		r.Part = t.Part
	}
	s.keepTerms(it.Quota, r, next.Part)
	a := r.AllowanceOf(holder)
	if s.off.Keeps(RenewalSplitsTotal) {
		s.countTotals(r, t, a, &Item{Quota: it.Quota, Spent: it.Renewal.Spent})
	}
	r.succeed(holder)
}

// shrinkSuccessor frees all but keep units of the successor of a. If a has moved to the present part, it frees all of them.
func (r *Record) shrinkSuccessor(t *Tally, a *Allowance, keep int64) {
	next := r.SuccessorOf(a.Holder)
	if next == nil {
		return
	}
	if next.Part != a.Part+1 {
		keep = 0
	}
	freed := max(next.Out-keep, 0)
	next.Out -= freed
	t.AllowSuccessor(next.Part, -freed)
}

// drawAhead fills the successor of a holder's allowance up to it.Ahead, and deletes an empty one. The parameter at is the time for which
// the item's dates were computed. Results of AllowanceOf are invalid afterwards.
func (s *Rules) drawAhead(r *Record, t *Tally, holder uint64, at int64, it *Item) {
	a, next := r.AllowanceOf(holder), r.SuccessorOf(holder)
	datesPresent := at <= s.book.Time && it.Dates.Part == t.Part && it.Cycle.Version >= r.Cycle.Version
	fits := next != nil || r.TakesSuccessor()
	if it.Ahead > 0 && fits && datesPresent && a != nil && a.Part == t.Part {
		if next == nil {
			r.Allowances = append(r.Allowances, Allowance{ID: s.book.next(), Holder: holder, Part: t.Part + 1})
			next = &r.Allowances[len(r.Allowances)-1]
		}
		more := it.Ahead - next.Out
		if s.off.Keeps(AheadOnlyFree) {
			more = min(more, r.FreeAhead(it.Quota, s.book, t, it.Limit))
		}
		next.From = max(it.Dates.End, 1) // 0 would make it a second allowance
		next.Out += more
		t.AllowSuccessor(next.Part, more)
	}
	if next == nil {
		return
	}
	if a == nil || next.Out == 0 {
		t.AllowSuccessor(next.Part, -next.Out)
		r.deleteSuccessor(holder)
	}
}

// postponeSuccessors lets the successors begin at a later time, unless their nodes may have renewed. Otherwise the loss of a node
// would put units of a period in doubt that has not begun.
func (s *Rules) postponeSuccessors(r *Record, until int64) {
	for i := range r.Allowances {
		if a := &r.Allowances[i]; a.isSuccessor() && s.book.Time < a.From {
			a.From = max(a.From, until)
		}
	}
}

// keepTerms gives the record's limit and plan to a successor's period, unless that has its own. The record may never be in that period.
func (s *Rules) keepTerms(id ID, r *Record, part int64) {
	if HasPeriods(id) && part != r.Part && read[Period](s, PeriodKey(id, part)).Limit == 0 {
		s.addToStoredPeriod(id, r, part, Period{Limit: r.lastLimit(), Plan: r.Label.plan()})
	}
}

// inDoubt returns the units that an allowance's holder may have spent without reporting them. A node renews only when the log's time has
// reached the successor. So if the holder was lost before that, the customer loses nothing of the next part.
func (b *Book) inDoubt(a *Allowance) int64 {
	if a.isSuccessor() && b.lostBefore(a.Holder, a.From) {
		return 0
	}
	return a.Out
}
