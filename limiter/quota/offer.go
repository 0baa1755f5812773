package quota

import (
	"encoding/binary"
	"slices"
)

// An offer is an allowance that a node gets with another node's first draw, so that its own first request need not wait. A node must be
// able to return every allowance. So the state lists a holder's offers until the holder has them in its file.

const (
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
	h.AcceptsUntil = 0
	h.AcceptsUpTo = 0
	if c.Accepts > 0 {
		h.AcceptsUntil = s.book.Time + acceptsFor
		h.AcceptsUpTo = taken + min(c.Accepts, MaxOffers)
	}
	if taken == 0 {
		return
	}
	key := OffersKey(h.ID)
	list := s.store.Get(key)
	untakenBytes := int(h.Offered-taken) * len(ID{})
	switch {
	case untakenBytes >= len(list): // an earlier Sync has removed the taken offers
	case untakenBytes == 0:
		s.store.Delete(key)
	default:
		s.store.Put(key, list[len(list)-untakenBytes:])
	}
}

// mayOffer reports whether an item is the first draw in the record's present part. Later draws make no offers, because a node
// may be waiting for the free units. Nor does a record that was reset, because nodes may still report on its deleted allowances.
func (s *Rules) mayOffer(r *Record, it *Item) bool {
	if it.Need <= 0 || it.Spare <= 0 || r.Reset || s.book.Upgrading() {
		return false
	}
	return !slices.ContainsFunc(r.Allowances, func(a Allowance) bool { return a.Part == r.Part })
}

// offer gives it.Spare units to each holder that accepts offers and has no allowance. It gives out at most half of the free units.
// If the item draws ahead, the offers get successors too.
func (s *Rules) offer(r *Record, t *Tally, at int64, it *Item, free int64) {
	left := free / 2
	sharers := len(r.Allowances) - r.successors()
	for i := range s.book.Holders {
		h := &s.book.Holders[i]
		if left < it.Spare || sharers >= maxSharers {
			return
		}
		accepts := s.book.Time < h.AcceptsUntil && h.Offered < h.AcceptsUpTo
		if !accepts || r.AllowanceOf(h.ID) != nil {
			continue
		}
		r.Allowances = append(r.Allowances, Allowance{ID: s.book.next(), Holder: h.ID, Part: r.Part, Out: it.Spare})
		s.drawAhead(r, t, h.ID, at, it)
		left -= it.Spare
		sharers++
		h.Offered++
		h.Allowances++
		// listOffers writes each holder's list once for the whole Sync.
		if s.offers == nil {
			s.offers = make([][]byte, len(s.book.Holders))
		}
		s.offers[i] = append(s.offers[i], it.Quota[:]...)
	}
}

// listOffers adds the offers of a Sync to their holders' lists.
func (s *Rules) listOffers() {
	for i, ids := range s.offers {
		if ids != nil {
			key := OffersKey(s.book.Holders[i].ID)
			s.store.Put(key, slices.Concat(s.store.Get(key), ids))
		}
	}
	s.offers = nil
}

// lose marks a node's holder as lost, and deletes its list of offers.
func (s *Rules) lose(node, cause string) {
	h := s.book.Holder(node)
	if h != nil && h.Offered > 0 {
		s.store.Delete(OffersKey(h.ID))
	}
	s.book.lose(node, cause)
}
