package callers

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// MaxQuotas is how many of a credential's quotas its Terms can hold.
const MaxQuotas = 8

// maxPrices is how many kinds of request a credential's Terms can hold.
const maxPrices = 4

// Terms are what a credential was admitted with. An end is agreed unless the terms have become worse. Comparing terms finds every
// way to that: settings, plans, overrides, and changes to the key or its parents. Times are in Unix milliseconds.
type Terms struct {
	At int64 `cbor:"1,keyasint,omitzero"` // of the last admission
	// Expires is the latest expiry that the key has had, or math.MaxInt64 for none.
	Expires int64 `cbor:"2,keyasint,omitzero"`
	// Quotas has the limits. Unless the array is full, there is no other quota.
	Quotas [MaxQuotas]Term  `cbor:"3,keyasint,omitzero"`
	Prices [maxPrices]Price `cbor:"4,keyasint,omitzero"`
	// EndedAt is when the credential was last found at an agreed end.
	EndedAt int64 `cbor:"5,keyasint,omitzero"`
}

// Term is a value of which more is better for the customer. Its ID is 0 if there is no such value.
type Term struct {
	ID     uint32 `cbor:"1,keyasint,omitzero"`
	Window uint32 `cbor:"5,keyasint,omitzero"` // of a quota, in seconds
	Value  int64  `cbor:"2,keyasint,omitzero"`
	// Better is the last higher value, and BetterAt is when that admitted a request. BetterAt is 0 if there was no higher value.
	Better   int64 `cbor:"3,keyasint,omitzero"`
	BetterAt int64 `cbor:"4,keyasint,omitzero"`
}

// Price has the negated price of one kind of request.
type Price struct {
	Term
	At int64 `cbor:"6,keyasint,omitzero"` // when the credential has last sent such a request
}

// follow notes whether t is worse than the same term was at an earlier time.
func (t *Term) follow(earlier Term, at int64) {
	if earlier.Value <= t.Value {
		earlier.Value, at = earlier.Better, earlier.BetterAt
	}
	if earlier.Value > t.Value && at > t.BetterAt {
		t.Better, t.BetterAt = earlier.Value, at
	}
}

// quota returns a quota's limit. It is the highest possible value if there is no such quota, and 0 if that is not known.
func (t *Terms) quota(id uint32) Term {
	for _, q := range t.Quotas {
		switch q.ID {
		case id:
			return q
		case 0:
			return Term{Value: math.MaxInt64}
		}
	}
	return Term{}
}

// merge returns the later of two terms, with a note of what has become worse. If their times are equal, b is the later one.
func merge(a, b Terms) Terms {
	if a.At > b.At {
		a, b = b, a
	}
	b.Expires, b.EndedAt = max(a.Expires, b.Expires), max(a.EndedAt, b.EndedAt)
	for i := range b.Quotas {
		if q := &b.Quotas[i]; q.ID != 0 && !upgraded(&a, &b, q) {
			q.follow(a.quota(q.ID), a.At)
		}
	}
	b.mergePrices(&a)
	return b
}

// upgraded reports whether q is a new quota that allows at least as much as one that has gone. A higher plan may have its own policy.
func upgraded(earlier, later *Terms, q *Term) bool {
	return earlier.quota(q.ID).ID == 0 && slices.ContainsFunc(earlier.Quotas[:], func(old Term) bool {
		gone := old.Window != 0 && later.quota(old.ID).ID == 0
		return gone && q.Value/int64(max(q.Window/old.Window, 1)) >= old.Value
	})
}

// mergePrices adds the prices of earlier terms. If too many kinds of request are in use, all nodes keep those with the highest IDs.
func (t *Terms) mergePrices(earlier *Terms) {
	all := append(make([]Price, 0, 2*maxPrices), t.Prices[:]...)
	for _, p := range earlier.Prices {
		i := slices.IndexFunc(all, func(known Price) bool { return known.ID == p.ID })
		if i < 0 {
			all = append(all, p)
			continue
		}
		if p.At > all[i].At {
			p, all[i] = all[i], p
		}
		all[i].follow(p.Term, p.At)
	}
	inUse := t.At - Lately.Milliseconds()
	slices.SortFunc(all, func(a, b Price) int {
		return cmp.Or(cmp.Compare(min(b.At, inUse), min(a.At, inUse)), cmp.Compare(b.ID, a.ID))
	})
	copy(t.Prices[:], all)
}

// Worsened reports whether a quota is new or lower, or a price is higher, in the present terms. quota is 0 for a balance. A change no
// longer counts once the credential is admitted a whole window later. It does not count if the credential was at an agreed end already.
func (t *Terms) Worsened(present Terms, quota uint32, window time.Duration) bool {
	known := *t
	if t.EndedAt < t.At {
		known = merge(known, present)
	}
	since := known.quota(quota).BetterAt
	for _, p := range known.Prices {
		since = max(since, p.BetterAt)
	}
	return since != 0 && t.At-since <= window.Milliseconds()
}
