package callers

import (
	"math"
	"time"
)

// MaxQuotas is how many of a credential's quotas its Terms can hold.
const MaxQuotas = 8

// Terms are what a credential was admitted with. An end is agreed unless the terms have become worse. Comparing terms finds every
// way to that: settings, plans, overrides, and changes to the key or its parents. Times are in Unix milliseconds.
type Terms struct {
	At int64 `cbor:"1,keyasint,omitzero"` // of the last admission
	// Expires is the latest expiry that the key has had, or math.MaxInt64 for none.
	Expires int64 `cbor:"2,keyasint,omitzero"`
	// Quotas has the limits. Unless the array is full, there is no other quota.
	Quotas [MaxQuotas]Term `cbor:"3,keyasint,omitzero"`
	// Price is the negated price of one kind of request, which the credential has last sent at PricedAt.
	Price    Term  `cbor:"4,keyasint,omitzero"`
	PricedAt int64 `cbor:"5,keyasint,omitzero"`
	// EndedAt is when the credential was last found at an agreed end.
	EndedAt int64 `cbor:"6,keyasint,omitzero"`
}

// Term is a value of which more is better for the customer. Its ID is 0 if there is no such value.
type Term struct {
	ID    uint32 `cbor:"1,keyasint,omitzero"`
	Value int64  `cbor:"2,keyasint,omitzero"`
	// Better is the last higher value, and BetterAt is when that admitted a request. BetterAt is 0 if there was no higher value.
	Better   int64 `cbor:"3,keyasint,omitzero"`
	BetterAt int64 `cbor:"4,keyasint,omitzero"`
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
		if q := &b.Quotas[i]; q.ID != 0 {
			q.follow(a.quota(q.ID), a.At)
		}
	}
	// Of the kinds of request in use, all nodes watch the one with the highest ID.
	if a.Price.ID == b.Price.ID && a.PricedAt <= b.PricedAt {
		b.Price.follow(a.Price, a.PricedAt)
	} else if a.Price.ID >= b.Price.ID && b.At-a.PricedAt < Lately.Milliseconds() {
		b.Price, b.PricedAt = a.Price, a.PricedAt
	}
	return b
}

// Worsened reports whether a quota is new or lower, or the price is higher, in the present terms. quota is 0 for a balance. A change no
// longer counts once the credential is admitted a whole window later. It does not count if the credential was at an agreed end already.
func (t *Terms) Worsened(present Terms, quota uint32, window time.Duration) bool {
	known := *t
	if t.EndedAt < t.At {
		known = merge(known, present)
	}
	since := max(known.quota(quota).BetterAt, known.Price.BetterAt)
	return since != 0 && t.At-since <= window.Milliseconds()
}
