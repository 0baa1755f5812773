package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// eachInherited calls visit for b's entries in the runs that hold part n. If a part has none, that of b's overflow cell stands for it.
func eachInherited(g *roster.InheritedLeave, b *table.Bucket, n int64, visit func(part int64, e *roster.HandoffEntry)) {
	w := b.Grid()
	if g.List == nil || g.List.OfPledges() || w.Begin(w.First(n)) > g.HighWater {
		return
	}
	var seen uint32
	for _, id := range [...]rule.BucketID{b.ID, rule.OverflowID(&b.ID, b.Span, b.Alg)} {
		list := g.List.Of(id)
		for i := range list {
			part := list[i].N
			if list[i].WholeWindow {
				part = w.Nearest(part, g.HighWater)
			}
			if at := part - w.First(n); at >= 0 && part <= w.Last(n) && seen>>at&1 == 0 {
				seen |= 1 << at
				visit(part, &list[i])
			}
		}
	}
}

// inherits reports whether legacy k counts for b in part n. Each node on the way must have known what it had done in the runs that
// hold the part: one that lost its counters may have spent what it inherited.
func (ws *Windows) inherits(v *roster.View, k int, b *table.Bucket, n int64) bool {
	w := b.Grid()
	ok := !b.Overflow // a cell stands for many buckets, each with its own entries
	for ; k >= 0 && ok && ws.Disabled&rule.InheritCovered == 0; k = v.InheritedLeaves[k].Next {
		if g := &v.InheritedLeaves[k]; w.Begin(w.First(n)) <= g.HighWater {
			ok = g.List != nil && g.List.Covers(w, w.First(n)) // and so the later parts
			eachInherited(g, b, n, func(_ int64, e *roster.HandoffEntry) { ok = ok && !e.Lost })
		}
	}
	return ok
}

// addInheritedUsage adds to the sheet around part n what the leavers whose shares count have spent.
func (ws *Windows) addInheritedUsage(s *usageBySubwindow, v *roster.View, b *table.Bucket, n int64) {
	for k := range v.InheritedLeaves {
		if g := &v.InheritedLeaves[k]; g.List.OfPledges() && b.Span.Pledged() {
			// inheritedShare leaves the pledge out. It shows as used, so that Remaining does not promise it.
			r := v.Governing(b.Span.Begin(n))
			s.used[0] += min(taken(g.List, b, n), r.Share(rule.LowHash(&b.ID), r.Position(g.Leaver), b.Limit)*rule.Unit)
			s.foreign = true
		} else if ws.inherits(v, k, b, n) {
			eachInherited(&v.InheritedLeaves[k], b, n, func(part int64, e *roster.HandoffEntry) {
				if part > n && ws.Disabled&rule.CountSubwindowsAhead != 0 {
					return
				}
				s.used[part-s.first] += e.Used
				s.net[part-s.first] += rule.CeilUnits(e.Net) * rule.Unit
				s.foreign = true
			})
		}
	}
}

// inheritedShare is the sum of the leavers' shares under r that count in part n, in grains.
func (ws *Windows) inheritedShare(v *roster.View, r *roster.Version, b *table.Bucket, n, limit int64) (sum int64) {
	for i := 0; r != nil && i < len(r.InheritedSlots); i++ {
		if h := r.InheritedSlots[i]; ws.inherits(v, h.Leave, b, n) {
			share := r.Share(rule.LowHash(&b.ID), h.Slot, limit) * rule.Unit
			if list := v.InheritedLeaves[h.Leave].List; list.OfPledges() && ws.Disabled&rule.InheritUnpledged == 0 {
				share = max(share-taken(list, b, n), 0)
			}
			for k := v.InheritedLeaves[h.Leave].Next; k >= 0 && ws.Disabled&rule.ChargeLostHeir == 0; k = v.InheritedLeaves[k].Next {
				// What a lost heir pledged beyond its own share, it may have taken from this one.
				if g := &v.InheritedLeaves[k]; g.List.OfPledges() && b.Span.Pledged() && b.Span.Begin(n) <= g.HighWater {
					share -= max(taken(g.List, b, n)-r.Share(rule.LowHash(&b.ID), r.Position(g.Leaver), limit)*rule.Unit, 0)
				}
			}
			sum += max(share, 0)
		}
	}
	return sum
}
