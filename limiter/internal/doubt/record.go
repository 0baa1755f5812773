package doubt

import (
	"encoding/binary"
	"math"
	"slices"
	"sync/atomic"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/stamps"
)

// The words of a record. They are on disk.
const (
	wordEnd    = 0 // when the count stops mattering, in Unix milliseconds; 0 if the record is free
	wordBucket = 1 // two words
	// wordTenant has the tenant in its lower half. Its upper half has the units of a strict window's tail, which the ring has no word
	// for. Versions below level 16 ignore that half.
	wordTenant = 3
	// wordAt is the number of a window's newest subwindow. For a token bucket, it is the Unix nanosecond up to which it has refilled.
	wordAt = 4
	// wordSpent is the first of a ring with one word for each subwindow. A token bucket uses one word.
	wordSpent   = 5
	recordWords = wordSpent + rule.SlidingSubwindows

	// manyInTail stands for all counts of a tail that are too high for half a word.
	manyInTail = math.MaxUint32

	// maxMillis is the latest time whose nanoseconds fit into a word, with room for sums.
	maxMillis = rule.Forever / 1e6
	// jumpMillis is how far a time may lie before a count's window until the count is taken for that of a wrong clock.
	jumpMillis = 60_000
)

// record is one bucket's count, in mapped memory. The process can die between any two stores, so their order never forgets a
// unit whose request was answered.
type record [recordWords]uint64

func (r *record) get(word int64) int64 { return int64(r[word]) }

// set stores a word. The store is atomic, so that the compiler keeps the order.
func (r *record) set(word, value int64) { atomic.StoreUint64(&r[word], uint64(value)) }

func (r *record) tenant() rule.Tenant { return rule.Tenant(r[wordTenant]) }

func (r *record) tail() int64 {
	if units := int64(r[wordTenant] >> 32); units < manyInTail {
		return units
	}
	return rule.MaxLimit
}

func (r *record) setTail(units int64) {
	r.set(wordTenant, min(units, manyInTail)<<32|int64(r.tenant()))
}

func (r *record) bucket() (id rule.BucketID) {
	binary.LittleEndian.PutUint64(id[:], r[wordBucket])
	binary.LittleEndian.PutUint64(id[8:], r[wordBucket+1])
	return id
}

// sound reports whether the numbers of a stored record are in range.
func (r *record) sound() bool {
	return r[wordAt] <= uint64(rule.Forever) && slices.Max(r[wordSpent:]) <= uint64(rule.MaxLimit)
}

// begin makes a free record the empty count of a bucket.
func (r *record) begin(id rule.BucketID, tenant rule.Tenant, endMillis int64) {
	*r = record{}
	r[wordBucket] = binary.LittleEndian.Uint64(id[:])
	r[wordBucket+1] = binary.LittleEndian.Uint64(id[8:])
	r[wordTenant] = uint64(tenant)
	r.set(wordEnd, endMillis) // last, because it marks the record as in use
}

// cell returns the word that counts subwindow n.
func cell(g rule.Grid, n int64) int64 { return wordSpent + n&(g.Subwindows-1) }

// spent moves the count on to the time of d, and returns the units that still count. An earlier time moves nothing back, because
// the nodes' clocks differ a little.
func (e entry) spent(g rule.Grid, d *Debit) (units int64) {
	if d.Rule.Algorithm == rule.TokenBucket {
		return e.refill(d)
	}
	n, at := g.At(d.Millis), e.get(wordAt)
	if at > g.At(d.Millis+jumpMillis) {
		at = n - g.Reach() // the count is that of a wrong clock, so all of it is cleared below
		*e.stamps = e.stamps.Emptied()
	}
	if n > at {
		e.moveOn(g, at, n)
	}
	if g.Tail > 0 {
		expired := e.stamps.Sum(g.Begin(g.First(max(n, at))), d.Millis-g.Length())
		units = max(e.tail()-expired, 0)
	}
	for i := range g.Subwindows {
		units += e.get(wordSpent + i)
	}
	return units
}

// moveOn moves the count from subwindow "at" on to the later subwindow n.
func (e entry) moveOn(g rule.Grid, at, n int64) {
	if g.Tail > 0 {
		e.setTail(e.get(cell(g, n)) * int64(rule.Bit(g.First(n) <= at))) // the tail had the word that n takes
	}
	// The word of n is cleared last. If a crash came between that and wordAt, the next process would take 0 for the tail.
	for i := max(at+1, n-g.Subwindows+1); i < n; i++ {
		e.set(cell(g, i), 0)
	}
	e.set(wordAt, n)
	e.set(cell(g, n), 0)
	e.stamps.RemoveAll(0, g.Begin(g.First(n))-1)
}

// refill is spent for a token bucket.
func (r *record) refill(d *Debit) int64 {
	now, at, units := d.Millis*1e6, r.get(wordAt), r.get(wordSpent)
	switch {
	case d.Millis >= r.get(wordEnd) || at > now+jumpMillis*1e6: // the count has ended, or is that of a wrong clock
		at, units = now, 0
	case now <= at: // moving back would refill the same time twice
	case d.RefillNanos == 0:
		at = now
	case (now-at)/d.RefillNanos >= units:
		at, units = now, 0
	default:
		gained := (now - at) / d.RefillNanos
		units -= gained
		at += gained * d.RefillNanos // not now, which would lose the fraction of the next unit
	}
	r.set(wordAt, at)
	r.set(wordSpent, units)
	return units
}

// spend adds units to the count. Call spent first.
func (e entry) spend(g rule.Grid, d *Debit, units int64) {
	at := e.get(wordAt)
	word := cell(g, at)
	if d.Rule.Algorithm == rule.SlidingWindow {
		e.stamps.Add(g, at, stamps.Stamp{Millis: g.Clamp(d.Millis, at), Units: units}, stamps.Grain(d.Part))
	}
	units += e.get(word)
	if d.Rule.Algorithm == rule.TokenBucket {
		// A count that ended before it has been refilled would renew the part early.
		refillMillis := min(rule.MulFloor(units, d.RefillNanos, 1e6), maxMillis) + 1
		e.set(wordEnd, d.Millis+max(d.LastsMillis, refillMillis))
	} else {
		e.set(wordEnd, g.End(g.Last(at)))
	}
	e.set(word, units)
}

// refund takes the units of d out of the count, unless they have left the ring.
func (e entry) refund(d *Debit) {
	g, at := rule.GridOf(&d.Rule), e.get(wordAt)
	n, units := g.At(d.Millis), -d.Units
	if d.Rule.Algorithm == rule.TokenBucket {
		// The refill since the debit may have replaced the units already.
		units -= rule.MulFloor(max(at-d.Millis*1e6, 0), d.Rule.Limit, g.Span.Nanos())
	} else if n > at || n < g.First(at) {
		return // the word of n counts another subwindow, whose units are not refunded
	}
	e.stamps.Remove(d.Millis, g.End(n)-1, units)
	e.set(cell(g, n), max(e.get(cell(g, n))-max(units, 0), 0))
}
