package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// addOtherID adds to s the usage that a reset bucket has under its other ID. The parameter s holds b's usage in all windows that
// contain subwindow n.
//
// A reset moves a bucket to a temporary ID, and later the bucket returns to its original ID. If it returns in the middle of a
// sliding window, that window has counters under both IDs, but b holds only those of one ID. Of the other ID's counters,
// addOtherID adds the subwindows during which that ID was in use. Otherwise the window would admit its limit once
// under each ID.
func (ws *Windows) addOtherID(s *usageBySubwindow, sh *table.Shard, v *roster.View, b *table.Bucket, n int64) {
	id, ok := table.OtherID(v, b)
	if !ok || !ws.Disabled.Keeps(rule.ChargeHandedBack) {
		return
	}
	gen, isOriginal := v.Generations.Names[b.ID]
	if !isOriginal {
		gen = v.Generations.Names[id]
	}
	other := usageBySubwindow{first: s.first}
	addInheritedUsage(ws.Table, &other, v, &table.Bucket{ID: id, Span: b.Span, Alg: b.Alg, Strict: b.Strict}, n)
	otherBucket := sh.Peek(&id)
	if otherBucket == nil {
		otherBucket = sh.Overflows[rule.OverflowID(&id, b.Span, b.Alg)]
	}
	for i := range s.net {
		k := s.first + int64(i)
		underOriginal := b.Grid().Aligned(k) >= gen.Until
		if underOriginal == isOriginal {
			continue // b's own ID was in use
		}
		if otherBucket != nil && otherBucket.Find(k) != nil {
			other.used[i] += otherBucket.Find(k).Used
			other.net[i] += otherBucket.Find(k).Net()
		}
		s.used[i] += other.used[i]
		if other.net[i] > 0 && ws.Disabled.Keeps(rule.LoanUnderItsName) {
			s.net[i] = max(s.net[i], 0) // a negative value is an unused loan, which must not offset the other ID's usage
		}
		s.net[i] += max(other.net[i], 0)
		s.foreign = true
	}
}
