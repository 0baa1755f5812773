package quota

import (
	"cmp"
	"slices"
)

// BookingsLevel is the level that a cluster must have before a node sends a Booking.
const BookingsLevel = 6

// BookingID orders the bookings of one node. It does not depend on the node's file, so it outlasts a power cut.
type BookingID struct {
	Incarnation uint64 `cbor:"1,keyasint"`
	Number      uint64 `cbor:"2,keyasint"`
}

// Compare orders two IDs by age.
func (id BookingID) Compare(other BookingID) int {
	return cmp.Or(cmp.Compare(id.Incarnation, other.Incarnation), cmp.Compare(id.Number, other.Number))
}

// Booking is what a node has served in one part without an allowance, because the log did not answer. A node sends its bookings
// in the order of their IDs, and repeats each until Holder.Booked has reached it.
type Booking struct {
	ID    BookingID `cbor:"1,keyasint"`
	Part  int64     `cbor:"2,keyasint,omitempty"`
	Units int64     `cbor:"3,keyasint,omitempty"` // negative if it refunds an earlier booking
	// Since is the Record.Since that the node knew.
	Since uint64 `cbor:"4,keyasint,omitempty"`
}

// Precedes reports whether the booking belongs to the time before a reset of r. It then counts only in its calendar period.
func (b *Booking) Precedes(r *Record) bool {
	return b.Since != r.Since && (r.Reset || b.Units < 0 && b.Since != 0)
}

// noteBooks updates BooksFrom. A node answers a recount only when the log has all its bookings.
func (h *Holder) noteBooks(c *Sync, now int64) {
	switch {
	case c.Counted == 0 && h.BooksFrom != 0:
	case c.Books:
		h.BooksFrom = cmp.Or(c.At, now)
	default:
		h.BooksFrom = 0
	}
}

// AwaitsBookings reports whether a node that has answered no recount after the mark may have bookings for a time before until.
// Such a node needs no allowance to add to a period.
func (b *Book) AwaitsBookings(until int64, mark uint64) bool {
	return slices.ContainsFunc(b.Holders, func(h Holder) bool { return h.Counted <= mark && h.BooksFrom != 0 && h.BooksFrom < until })
}

// bookingItem applies an item with a Booking. If it returns false, the node must send this booking and all later ones again.
func (s *Rules) bookingItem(h *Holder, at int64, it *Item) (done bool) {
	id, b, now := it.Quota, it.Booking, s.book.Time
	if b.ID.Compare(h.Booked) <= 0 {
		return true
	}
	// Right after an outage, the horizon and the item's dates may still be those from before it.
	if at > now || b.Part > it.Dates.Part && (s.capped || now >= it.Dates.End) && !s.off.Lacks(BookingAwaitsTime) {
		return false
	}
	h.Booked = b.ID
	r, t := s.openQuota(at, it)
	s.adopt(r, &t, it)
	part := min(b.Part, t.Part) // the node's clock may be ahead
	if s.off.Lacks(BookingInItsPart) {
		part = t.Part
	}
	period, earlier := Period{Served: b.Units}, int64(0)
	if part < t.Part && HasPeriods(id) {
		ended := read[Period](s, PeriodKey(id, part))
		if earlier = ended.Served; ended.Limit == 0 {
			period.Limit, period.Plan = it.Limit, it.Label.plan()
		}
	}
	s.countInPeriod(id, r, part, period)
	if !b.Precedes(r) {
		t.bookLate(part, b.Units, it.Limit, earlier)
	}
	t.pay(it.Limit)
	s.saveQuota(r, &t, it)
	return true
}

// bookLate counts units that no allowance has covered in their part. What exceeds the limit is owed. If the part has left the window,
// earlier is what the part is known to have served.
func (t *Tally) bookLate(part, units, limit, earlier int64) {
	var owed int64
	switch {
	case units > 0 && t.inWindow(part):
		owed = min(max(t.Load()+units-limit, 0), units)
	case units > 0:
		owed = min(max(earlier+units-limit, 0), units)
	case t.inWindow(part):
		owed = max(units, -t.Owed)
	}
	t.Book(part, units-owed)
	t.Owed = min(t.Owed+owed, MaxUnits)
}
