package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// addOtherName adds to the sheet around part n what b counted under its other name, while that name was in force.
func (ws *Windows) addOtherName(s *usageBySubwindow, sh *table.Shard, v *roster.View, b *table.Bucket, n int64) {
	id, ok := table.OtherName(v, b)
	if !ok || ws.Disabled&rule.ChargeHandedBack != 0 {
		return
	}
	gen, first := v.Generations.Names[b.ID]
	if !first {
		gen = v.Generations.Names[id]
	}
	other := usageBySubwindow{first: s.first}
	ws.addInheritedUsage(&other, v, &table.Bucket{ID: id, Span: b.Span, Alg: b.Alg}, n)
	twin := sh.Peek(&id)
	if twin == nil {
		twin = sh.Overflows[rule.OverflowID(&id, b.Span, b.Alg)]
	}
	for i := range s.net {
		k := s.first + int64(i)
		if (b.Grid().Aligned(k) < gen.Until) != first {
			continue
		}
		if twin != nil && twin.Find(k) != nil {
			other.used[i] += twin.Find(k).Used
			other.net[i] += twin.Find(k).Net()
		}
		s.used[i] += other.used[i]
		if other.net[i] > 0 && ws.Disabled&rule.LoanUnderItsName == 0 {
			s.net[i] = max(s.net[i], 0) // a loan under one name pays for nothing under the other
		}
		s.net[i] += max(other.net[i], 0)
		s.foreign = true
	}
}
