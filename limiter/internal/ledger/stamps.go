package ledger

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// SaveStamps returns the stamps of the strict windows for the node's next process: the ID and the stamps of each bucket. The ledger
// must be closed, and its records file still mapped. At most one process may load the result.
func (l *Ledger) SaveStamps() (data []byte) {
	for i := range l.Shards {
		sh := &l.Shards[i]
		sh.Mu.Lock()
		sh.All(func(b *table.Bucket) {
			if !b.Strict || b.Overflow || b.Stamps.Empty() {
				return
			}
			for j := range b.Subwindows {
				l.UnstampReleases(b, &b.Subwindows[j])
			}
			data = b.AppendStamps(append(data, b.ID[:]...))
		})
		sh.Mu.Unlock()
	}
	return data
}

// LoadStamps gives the buckets from the records file the stamps that the previous process has saved. Call it after the node's absence
// is known, and before the ledger decides. It reports whether data was well-formed.
func (l *Ledger) LoadStamps(data []byte) bool {
	absence := l.Absence.Load()
	r := wire.Reader{B: data}
	for len(r.B) >= len(rule.BucketID{}) {
		id := rule.BucketID(r.B)
		r.B = r.B[len(id):]
		sh := &l.Shards[rule.ShardOf(&id)]
		sh.Mu.Lock()
		b := sh.Get(&id)
		if b != nil && absence.Lends(b.Span, b.Alg) {
			b = nil // the stand-in has these stamps too, and may have released their units
		}
		table.ReadStamps(&r, b)
		l.Trim(sh, 0)
		sh.Mu.Unlock()
	}
	return r.Done()
}
