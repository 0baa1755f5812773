package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// eachInherited calls visit for the leaver's entries of b in all windows that contain subwindow n. sub is the entry's
// subwindow. If b has no entry for a subwindow, the entry of b's overflow bucket is used instead.
func eachInherited(leave *roster.InheritedLeave, b *table.Bucket, n int64, visit func(sub int64, e *roster.HandoffEntry)) {
	g := b.Grid()
	if leave.List == nil || leave.List.OfPledges() || g.Begin(g.First(n)) > leave.LatestWindow {
		return
	}
	var seen uint32
	for _, id := range [...]rule.BucketID{b.ID, rule.OverflowID(&b.ID, b.Span, b.Alg)} {
		list := leave.List.Of(id)
		for i := range list {
			sub := list[i].N
			if list[i].WholeWindow {
				sub = g.Nearest(sub, leave.LatestWindow)
			}
			if at := sub - g.First(n); at >= 0 && sub <= g.Last(n) && seen>>at&1 == 0 {
				seen |= 1 << at
				visit(sub, &list[i])
			}
		}
	}
}

// inherits reports whether the share of v.InheritedLeaves[k] counts for b in subwindow n. Every node through which the share
// has passed must have known its spending in all windows that contain n. A node that had lost its counters may have spent the
// share.
func (ws *Windows) inherits(v *roster.View, k int, b *table.Bucket, n int64) bool {
	g := b.Grid()
	ok := !b.Overflow // an overflow bucket inherits nothing, because each of its buckets may have its own entries
	for ; k >= 0 && ok && ws.Disabled&rule.InheritCovered == 0; k = v.InheritedLeaves[k].Next {
		if leave := &v.InheritedLeaves[k]; g.Begin(g.First(n)) <= leave.LatestWindow {
			ok = leave.List != nil && leave.List.Covers(g, g.First(n)) // then the later subwindows are covered too
			eachInherited(leave, b, n, func(_ int64, e *roster.HandoffEntry) { ok = ok && !e.Lost })
		}
	}
	return ok
}

// addInheritedUsage adds to s, the usage around subwindow n, the spending of the leavers whose shares this node inherits.
func (ws *Windows) addInheritedUsage(s *usageBySubwindow, v *roster.View, b *table.Bucket, n int64) {
	for k := range v.InheritedLeaves {
		if leave := &v.InheritedLeaves[k]; leave.List.OfPledges() && b.Span.Pledged() {
			// inheritedShare has already subtracted the pledge, so it is not added to the net. It is added to the used count,
			// so that Verdict.Remaining does not promise those units.
			r := v.Governing(b.Span.Begin(n))
			s.used[0] += min(taken(leave.List, b, n), r.Share(rule.LowHash(&b.ID), r.Position(leave.Leaver), b.Limit)*rule.Unit)
			s.foreign = true
		} else if ws.inherits(v, k, b, n) {
			eachInherited(&v.InheritedLeaves[k], b, n, func(sub int64, e *roster.HandoffEntry) {
				if sub > n && ws.Disabled&rule.CountSubwindowsAhead != 0 {
					return
				}
				s.used[sub-s.first] += e.Used
				s.net[sub-s.first] += rule.CeilUnits(e.Net) * rule.Unit
				s.foreign = true
			})
		}
	}
}

// inheritedShare returns the sum, in milliunits, of the leavers' shares under r that this node may use in subwindow n.
func (ws *Windows) inheritedShare(v *roster.View, r *roster.Version, b *table.Bucket, n, limit int64) (sum int64) {
	for i := 0; r != nil && i < len(r.InheritedSlots); i++ {
		if slot := r.InheritedSlots[i]; ws.inherits(v, slot.Leave, b, n) {
			share := r.Share(rule.LowHash(&b.ID), slot.Slot, limit) * rule.Unit
			if list := v.InheritedLeaves[slot.Leave].List; list.OfPledges() && ws.Disabled&rule.InheritUnpledged == 0 {
				share = max(share-taken(list, b, n), 0)
			}
			for k := v.InheritedLeaves[slot.Leave].Next; k >= 0 && ws.Disabled&rule.ChargeLostHeir == 0; k = v.InheritedLeaves[k].Next {
				// An intermediate heir may have been lost too. Whatever it pledged beyond its own share, it may have taken from
				// this share.
				if leave := &v.InheritedLeaves[k]; leave.List.OfPledges() && b.Span.Pledged() && b.Span.Begin(n) <= leave.LatestWindow {
					share -= max(taken(leave.List, b, n)-r.Share(rule.LowHash(&b.ID), r.Position(leave.Leaver), limit)*rule.Unit, 0)
				}
			}
			sum += max(share, 0)
		}
	}
	return sum
}
