package quota

import (
	"slices"
	"time"
)

// A node that has balances or slots sends Syncs regularly. Each renews its lease, and the node uses slots only while the lease
// lasts. If the Syncs stop, the leader ends the lease in the log, well after the node has seen it end.

// Lapse ends the lease of a holder whose last Sync has these numbers.
type Lapse struct {
	Holder      uint64 `cbor:"1,keyasint"`
	Incarnation uint64 `cbor:"2,keyasint"`
	Number      uint64 `cbor:"3,keyasint"`
}

// lapse returns the command that would end the holder's present lease.
func (h *Holder) lapse() Lapse { return Lapse{h.ID, h.Incarnation, h.Number} }

// leased reports whether the holder may be using slots.
func (h *Holder) leased() bool { return h.Lease > 0 && !h.Lapsed }

// find returns the holder with this ID, even if it was removed during its lease. It returns nil if there is none.
func (b *Book) find(holder uint64) *Holder {
	for _, list := range [...][]Holder{b.Holders, b.Removed} {
		for i := range list {
			if list[i].ID == holder {
				return &list[i]
			}
		}
	}
	return nil
}

// lapsed reports whether the leader has ended a holder's lease, and the holder has sent no Sync since.
func (b *Book) lapsed(holder uint64) bool {
	h := b.find(holder)
	return h != nil && h.Lapsed
}

// Ended reports whether an allowance of the record id will never be reported. Its slots are then free, and other units are in doubt.
func (b *Book) Ended(id ID, a *Allowance) bool {
	h := b.find(a.Holder)
	if h != nil && IsSlots(id) {
		// Only a lapse frees these slots. A removed node may still run their requests.
		return a.ID < h.LastLapse
	}
	// A lapsed node may return and report what it has spent, so only its loss ends other allowances.
	return b.IsLost(a.Holder)
}

// lapse ends a holder's lease, which frees its slots.
func (s *Rules) lapse(c Lapse) {
	h := s.book.find(c.Holder)
	if h == nil || s.off.Lacks(NodesLapse) {
		return
	}
	if h.lapse() != c && s.off.Keeps(LapseNamesSync) {
		return // a later Sync has renewed the lease, so the node still uses its slots
	}
	h.Lapsed = true
	h.LastLapse = s.book.next()
	s.book.Removed = slices.DeleteFunc(s.book.Removed, func(h Holder) bool { return h.Lapsed })
}

// LeaseWatch finds the holders that have stopped sending Syncs. It is not replicated. The zero value is ready to use.
type LeaseWatch struct {
	firstSeenAt map[Lapse]time.Duration // by each holder's last Sync
}

// Overdue returns the leases that have not been renewed for deadAfter. Call it regularly, with the time of a monotonic clock.
// The nodes' settings may differ, so it also waits for one and a half times the lease that the holder has announced.
func (w *LeaseWatch) Overdue(book *Book, now, deadAfter time.Duration) (overdue []Lapse) {
	firstSeenAt := map[Lapse]time.Duration{} // a new map, so that earlier Syncs are forgotten
	for _, h := range slices.Concat(book.Holders, book.Removed) {
		at, seen := w.firstSeenAt[h.lapse()]
		if !seen {
			at = now
		}
		firstSeenAt[h.lapse()] = at
		if h.leased() && now-at >= max(deadAfter, h.Lease*3/2) {
			overdue = append(overdue, h.lapse())
		}
	}
	w.firstSeenAt = firstSeenAt
	return overdue
}
