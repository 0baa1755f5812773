package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// addOtherID completes s, the usage around subwindow n, for a bucket that was reset.
//
// A reset moves a bucket to a temporary ID, and later the bucket returns to its original ID. A sliding window that spans the
// return has counters under both IDs. b has one of them, and addOtherID adds the usage under the other. It adds only the
// subwindows from the time when the bucket used that other ID.
func (ws *Windows) addOtherID(s *usageBySubwindow, sh *table.Shard, v *roster.View, b *table.Bucket, n int64) {
	id, ok := table.OtherID(v, b)
	if !ok || ws.Disabled&rule.ChargeHandedBack != 0 {
		return
	}
	gen, isOriginal := v.Generations.Names[b.ID]
	if !isOriginal {
		gen = v.Generations.Names[id]
	}
	other := usageBySubwindow{first: s.first}
	ws.addInheritedUsage(&other, v, &table.Bucket{ID: id, Span: b.Span, Alg: b.Alg}, n)
	otherBucket := sh.Peek(&id)
	if otherBucket == nil {
		otherBucket = sh.Overflows[rule.OverflowID(&id, b.Span, b.Alg)]
	}
	for i := range s.net {
		k := s.first + int64(i)
		if (b.Grid().Aligned(k) < gen.Until) != isOriginal {
			continue
		}
		if otherBucket != nil && otherBucket.Find(k) != nil {
			other.used[i] += otherBucket.Find(k).Used
			other.net[i] += otherBucket.Find(k).Net()
		}
		s.used[i] += other.used[i]
		if other.net[i] > 0 && ws.Disabled&rule.LoanUnderItsName == 0 {
			s.net[i] = max(s.net[i], 0) // an unused loan under one ID must not pay for usage under the other
		}
		s.net[i] += max(other.net[i], 0)
		s.foreign = true
	}
}
