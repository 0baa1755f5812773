package table

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/stamps"
	"sluice/limiter/internal/wire"
)

const (
	// maxSavedStamps bounds the number of saved stamps of one bucket. No log comes near it.
	maxSavedStamps = 1 << 16
	// plannedBytes is the memory that a node plans for each of its Config.MaxBuckets.
	plannedBytes = 64
	// leastPlanned is the same for a whole shard with few buckets. An arena needs a page for each size of block.
	leastPlanned = 256 << 10
)

// shortOfMemory reports whether the shard's packed buckets take more memory than was planned. A bucket is then packed with only one
// stamp for each subwindow, so its units return later.
func (tb *Table) shortOfMemory(sh *Shard) bool {
	return sh.Arena.Size() > max(tb.MaxPerShard*plannedBytes, leastPlanned)
}

// MakeStrict gives all sliding windows a tail, for the rest of the process. The caller must hold no shard's lock.
func (tb *Table) MakeStrict() {
	for i := range tb.Shards {
		sh := &tb.Shards[i]
		sh.Mu.Lock()
		sh.strict = true
		for _, b := range sh.Slab {
			if b != nil {
				b.Strict = true
				b.Headroom.Stale = true
			}
		}
		for _, b := range sh.Overflows {
			b.Strict = true
		}
		sh.Mu.Unlock()
	}
}

// AppendStamps appends b's stamps for a stand-in or the next process: their number, and for each the milliseconds since the previous
// one and its units.
func (b *Bucket) AppendStamps(p []byte) []byte {
	count := uint64(0)
	for s, c := b.Stamps.From(0); s.Units > 0; s = b.Stamps.Next(&c) {
		count++
	}
	p = binary.AppendUvarint(p, count)
	previous := int64(0)
	for s, c := b.Stamps.From(0); s.Units > 0; s = b.Stamps.Next(&c) {
		p = binary.AppendUvarint(binary.AppendUvarint(p, uint64(s.Millis-previous)), uint64(s.Units))
		previous = s.Millis
	}
	return p
}

// ReadStamps replaces b's stamps by those that AppendStamps wrote. b must have its counters already, because ReadStamps leaves out
// the stamps that they do not cover. If b is nil, it only skips the stamps.
func ReadStamps(r *wire.Reader, b *Bucket) {
	if b != nil {
		b.Stamps = b.Stamps.Emptied()
	}
	var s stamps.Stamp
	var w *Subwindow
	var unstamped int64 // the units of w that have no stamp yet
	for range r.Bounded(maxSavedStamps) {
		s.Millis += r.Bounded(rule.MaxWireUnit - s.Millis)
		s.Units = r.Bounded(rule.MaxWireUnit)
		if b == nil || b.Alg != rule.SlidingWindow {
			continue
		}
		if n := b.Grid().At(s.Millis); w == nil || w.N != n {
			w = b.Find(n)
			if w == nil {
				continue
			}
			unstamped = w.Used / rule.Unit
		}
		unstamped -= s.Units
		if s.Units > 0 && unstamped >= 0 {
			b.Stamps.Add(b.Grid(), w.N, s, 1)
		}
		unstamped = max(unstamped, -1)
	}
}

// UnstampReleases takes the units that w has released out of b's stamps. A process that gets the stamps without the transfer counters
// would otherwise release the same units again.
func (tb *Table) UnstampReleases(b *Bucket, w *Subwindow) {
	for _, c := range w.Transfers {
		if c.IsGivenRelease() && tb.DisabledStrict.Keeps(rule.ReleaseOnce) {
			b.Stamps.Remove(b.Grid().Begin(w.N), b.Grid().End(w.N)-1, rule.CeilUnits(c.Value))
		}
	}
}
