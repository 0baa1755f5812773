package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// each calls visit for b's entries in the runs that hold part n. If a part has none, that of b's overflow cell stands for it.
func each(g *roster.Legacy, b *table.Bucket, n int64, visit func(part int64, e *roster.Inherited)) {
	w := b.Grid()
	if g.List == nil || g.List.OfPledges() || w.Begin(w.First(n)) > g.Mark {
		return
	}
	var seen uint32
	for _, id := range [...]rule.BucketID{b.ID, rule.OverflowID(&b.ID, b.Span, b.Alg)} {
		list := g.List.Of(id)
		for i := range list {
			part := list[i].N
			if list[i].Weighted {
				part = w.Nearest(part, g.Mark)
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
	ok := !b.Cell // a cell stands for many buckets, each with its own entries
	for ; k >= 0 && ok && ws.Off&rule.InheritCovered == 0; k = v.Legacies[k].Next {
		if g := &v.Legacies[k]; w.Begin(w.First(n)) <= g.Mark {
			ok = g.List != nil && g.List.Covers(w, w.First(n)) // and so the later parts
			each(g, b, n, func(_ int64, e *roster.Inherited) { ok = ok && !e.Lost })
		}
	}
	return ok
}

// addEstates adds to the sheet around part n what the leavers whose shares count have spent.
func (ws *Windows) addEstates(s *sheet, v *roster.View, b *table.Bucket, n int64) {
	for k := range v.Legacies {
		if g := &v.Legacies[k]; g.List.OfPledges() && b.Span.Pledged() {
			// inheritedShare leaves the pledge out. It shows as used, so that Remaining does not promise it.
			r := v.Governing(b.Span.Begin(n))
			s.used[0] += min(taken(g.List, b, n), r.Share(rule.LowHash(&b.ID), r.Position(g.Leaver), b.Limit)*rule.Grains)
			s.foreign = true
		} else if ws.inherits(v, k, b, n) {
			each(&v.Legacies[k], b, n, func(part int64, e *roster.Inherited) {
				if part > n && ws.Off&rule.CountPartsAhead != 0 {
					return
				}
				s.used[part-s.first] += e.Used
				s.net[part-s.first] += rule.CeilUnits(e.Net) * rule.Grains
				s.foreign = true
			})
		}
	}
}

// inheritedShare is the sum of the leavers' shares under r that count in part n, in grains.
func (ws *Windows) inheritedShare(v *roster.View, r *roster.RosterView, b *table.Bucket, n, limit int64) (sum int64) {
	for i := 0; r != nil && i < len(r.Heritage); i++ {
		if h := r.Heritage[i]; ws.inherits(v, h.Legacy, b, n) {
			share := r.Share(rule.LowHash(&b.ID), h.Slot, limit) * rule.Grains
			if list := v.Legacies[h.Legacy].List; list.OfPledges() && ws.Off&rule.InheritUnpledged == 0 {
				share = max(share-taken(list, b, n), 0)
			}
			for k := v.Legacies[h.Legacy].Next; k >= 0 && ws.Off&rule.ChargeLostHeir == 0; k = v.Legacies[k].Next {
				// What a lost heir pledged beyond its own share, it may have taken from this one.
				if g := &v.Legacies[k]; g.List.OfPledges() && b.Span.Pledged() && b.Span.Begin(n) <= g.Mark {
					share -= max(taken(g.List, b, n)-r.Share(rule.LowHash(&b.ID), r.Position(g.Leaver), limit)*rule.Grains, 0)
				}
			}
			sum += max(share, 0)
		}
	}
	return sum
}
