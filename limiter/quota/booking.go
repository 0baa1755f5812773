package quota

import (
	"cmp"
	"slices"
)

// BookingID orders the bookings of one node. It does not depend on the node's file, so it outlasts a power cut.
type BookingID struct {
	Incarnation uint64 `cbor:"1,keyasint"`
	Number      uint64 `cbor:"2,keyasint"`
}

// Compare orders two IDs by age.
func (id BookingID) Compare(other BookingID) int {
	return cmp.Or(cmp.Compare(id.Incarnation, other.Incarnation), cmp.Compare(id.Number, other.Number))
}

// Booking is what a node has served in one part without an allowance, because the log did not answer or the part had ended.
// A node sends its bookings in the order of their IDs, and repeats each until Holder.Booked has reached it.
type Booking struct {
	ID    BookingID `cbor:"1,keyasint"`
	Part  int64     `cbor:"2,keyasint,omitempty"`
	Units int64     `cbor:"3,keyasint,omitempty"` // negative if it refunds an earlier booking
	// Since is the Record.Since that the node knew.
	Since uint64 `cbor:"4,keyasint,omitempty"`
	// PeriodOnly means that an allowance held the units until their window ended or was reset. It requires AdvancesLevel.
	PeriodOnly bool `cbor:"100,keyasint,omitempty"`
	// Outlived takes the place of PeriodOnly if the window has ended. The units may then be owed. It requires PeriodEndLevel.
	// From WholeCostLevel on, a node without a leader sets it too, because the window may end before the booking arrives.
	Outlived bool `cbor:"120,keyasint,omitempty"`
}

// Precedes reports whether the booking is from before r's window or last reset, or refunds units of a record that was deleted.
// It then counts only in its calendar period.
func (b *Booking) Precedes(r *Record) bool {
	if b.PeriodOnly {
		return true
	}
	if b.Since == r.Since {
		return false
	}
	// In r, such a refund would free units that r has never counted.
	refundsOtherRecord := b.Units < 0 && b.Since != 0
	return r.Reset || refundsOtherRecord || b.Outlived
}

// noteBooks updates BooksFrom after a Sync.
func (h *Holder) noteBooks(c *Sync, now int64) {
	// Only the answer to a recount shows that the log has all of the node's bookings. If BooksFrom moved without one, an invoice
	// could become final while a booking for its period is still in the node's journal.
	if h.BooksFrom != 0 && c.Counted == 0 {
		return
	}
	if c.Books {
		h.BooksFrom = cmp.Or(c.At, now)
	} else {
		h.BooksFrom = 0
	}
}

// AwaitsBookings reports whether a node that has answered no recount after the mark may have bookings for a time before until.
// Such a node needs no allowance to add to a period.
func (b *Book) AwaitsBookings(until int64, mark uint64) bool {
	return slices.ContainsFunc(b.Holders, func(h Holder) bool {
		silent := h.Counted <= mark
		return silent && h.BooksFrom != 0 && h.BooksFrom < until
	})
}

// bookingItem applies an item with a Booking. If it returns false, the node must send this booking and all later ones again.
func (s *Rules) bookingItem(h *Holder, at int64, it *Item) (done bool) {
	id, b, now := it.Quota, it.Booking, s.book.Time
	if b.ID.Compare(h.Booked) <= 0 {
		return true // a repeated booking must not be charged twice
	}
	if at > now { // the log's time has fallen, and the dates are in the future
		return false
	}
	// Right after an outage, the log's time and the item's dates may still be those from before it. The booking would then be
	// billed in a part before its own.
	datesLag := s.capped || s.book.Behind || now >= it.Dates.End
	if b.Part > it.Dates.Part && datesLag && s.off.Keeps(BookingAwaitsTime) {
		return false
	}
	h.Booked = b.ID
	r, t := s.openQuota(at, it)
	s.adopt(r, &t, it)
	part := min(b.Part, t.Part) // the node's clock may be ahead
	if s.off.Lacks(BookingInItsPart) {
		part = t.Part
	}
	period := Period{Served: b.Units}
	var servedEarlier int64
	if part < t.Part && HasPeriods(id) {
		ended := read[Period](s, PeriodKey(id, part))
		servedEarlier = ended.Served
		if ended.Limit == 0 { // the period has no terms yet, and its invoice needs them
			period.Limit = it.Limit
			period.Plan = it.Label.plan()
		}
	}
	s.countInPeriod(id, r, part, period)
	stillRuns := part == t.Part && s.level >= WholeCostLevel
	switch {
	case b.Precedes(r):
	case b.Outlived && !stillRuns:
		s.bookOutlived(r, &t, b.Units, it.Limit)
	case b.Units < 0 && part < t.Part && HasPeriods(id):
		s.bookInEnded(r, &t, part, b.Units)
	default:
		// The booking's own limit decides what is owed, because the window may have ended under a lower one.
		owed := t.bookLate(part, b.Units, it.Limit, servedEarlier)
		fits := min(max(b.Units-owed, 0), max(r.Ended.Units, 0))
		s.countInEnded(r, &t, part, fits+owed)
	}
	t.pay(it.Limit)
	s.notify(r, &t, it)
	s.saveQuota(r, &t, it)
	return true
}

// bookLate counts units that no allowance has covered in their part. It returns what exceeds the limit, which is owed. If the part has
// left the window, earlier is what the part is known to have served.
func (t *Tally) bookLate(part, units, limit, earlier int64) (owed int64) {
	switch {
	case units > 0 && t.inWindow(part):
		owed = min(max(t.Load()+units-limit, 0), units)
	case units > 0:
		owed = min(max(earlier+units-limit, 0), units)
	case t.inWindow(part):
		// A refund first lowers the debt, or later parts would pay for units that were given back.
		owed = max(units, -t.Owed)
	}
	t.Book(part, units-owed)
	t.Owed = min(t.Owed+owed, MaxUnits)
	return owed
}
