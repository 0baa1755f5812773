package quota

import (
	"encoding/binary"
	"slices"
)

// An offer is an allowance that a node gets with another node's first draw, so that its own first request need not wait. A node must be
// able to return every allowance. So the state lists a holder's offers until the holder has them in its file.

const (
	// OffersLevel is the level that a cluster must have before a node accepts offers.
	OffersLevel = 6
	// MaxOffers bounds the list of one holder's offers.
	MaxOffers = 1024
	// acceptsFor is how long Sync.Accepts is valid, in milliseconds. So a dead node soon gets no more offers.
	acceptsFor = 1000
	// maxSharers is the number of allowances at which a record makes no further offer. It keeps records small in a large cluster.
	maxSharers = 9
)

// OffersKey returns the key of a holder's offers. Its value has the IDs of their quotas, the oldest first.
func OffersKey(holder uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte{OffersPrefix}, holder)
}

// acceptOffers notes how many offers a holder has room for, and removes those that it has taken from its list.
func (s *Rules) acceptOffers(h *Holder, c *Sync) {
	taken := min(c.Taken, h.Offered)
	if h.AcceptsUntil, h.AcceptsUpTo = 0, 0; c.Accepts > 0 {
		h.AcceptsUntil, h.AcceptsUpTo = s.book.Time+acceptsFor, taken+min(c.Accepts, MaxOffers)
	}
	if taken == 0 {
		return
	}
	key := OffersKey(h.ID)
	switch list, rest := s.store.Get(key), int(h.Offered-taken)*len(ID{}); {
	case rest >= len(list):
	case rest == 0:
		s.store.Delete(key)
	default:
		s.store.Put(key, list[len(list)-rest:])
	}
}

// mayOffer reports whether an item is the first draw in the record's present part. Later draws make no offers, because a node
// may be waiting for the free units. Nor does a record that was reset, because nodes may still report on its deleted allowances.
func (s *Rules) mayOffer(r *Record, it *Item) bool {
	return it.Need > 0 && it.Spare > 0 && !r.Reset && !s.book.Upgrading() &&
		!slices.ContainsFunc(r.Allowances, func(a Allowance) bool { return a.Part == r.Part })
}

// offer gives it.Spare units to each holder that accepts offers and has no allowance. It gives out at most half of the free units.
func (s *Rules) offer(r *Record, it *Item, free int64) {
	left := free / 2
	for i := range s.book.Holders {
		h := &s.book.Holders[i]
		if left < it.Spare || len(r.Allowances) >= maxSharers {
			return
		}
		if s.book.Time >= h.AcceptsUntil || h.Offered >= h.AcceptsUpTo || r.AllowanceOf(h.ID) != nil {
			continue
		}
		r.Allowances = append(r.Allowances, Allowance{ID: s.book.next(), Holder: h.ID, Part: r.Part, Out: it.Spare})
		left -= it.Spare
		h.Offered++
		h.Allowances++
		if s.offers == nil {
			s.offers = make([][]byte, len(s.book.Holders))
		}
		s.offers[i] = append(s.offers[i], it.Quota[:]...)
	}
}

// listOffers adds the offers of a Sync to their holders' lists.
func (s *Rules) listOffers() {
	for i, ids := range s.offers {
		if key := OffersKey(s.book.Holders[i].ID); ids != nil {
			s.store.Put(key, slices.Concat(s.store.Get(key), ids))
		}
	}
	s.offers = nil
}

// lose marks a node's holder as lost, and deletes its list of offers.
func (s *Rules) lose(node, cause string) {
	if h := s.book.Holder(node); h != nil && h.Offered > 0 {
		s.store.Delete(OffersKey(h.ID))
	}
	s.book.lose(node, cause)
}
