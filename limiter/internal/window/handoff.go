package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// eachInherited calls visit for each subwindow of b that a removed node's handoff lists, and passes the handoff's entry. It
// covers all windows that contain subwindow n. If b has no entry for a subwindow, the entry of b's overflow bucket is used.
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

// inherits reports whether this node may use the share of the removed node v.InheritedLeaves[k] for b in subwindow n. The share
// may have passed through several heirs. Each earlier holder must have handed over its counts for all windows that contain n.
// Otherwise that holder may have spent the whole share.
func (ws *Windows) inherits(v *roster.View, k int, b *table.Bucket, n int64) bool {
	g := b.Grid()
	// An overflow bucket inherits nothing. The removed node may have counted its buckets separately, and those counts cannot be
	// found from the overflow bucket's ID.
	ok := !b.Overflow
	for ; k >= 0 && ok && ws.Disabled&rule.InheritCovered == 0; k = v.InheritedLeaves[k].Next {
		if leave := &v.InheritedLeaves[k]; g.Begin(g.First(n)) <= leave.LatestWindow {
			// It is enough to check the first subwindow: if the list is complete for it, the list is complete for later ones too.
			ok = leave.List != nil && leave.List.Covers(g, g.First(n))
			eachInherited(leave, b, n, func(_ int64, e *roster.HandoffEntry) { ok = ok && !e.Lost })
		}
	}
	return ok
}

// addInheritedUsage adds the spending of removed nodes to s, the usage around subwindow n. It counts a removed node only if this
// node inherits its share.
func (ws *Windows) addInheritedUsage(s *usageBySubwindow, v *roster.View, b *table.Bucket, n int64) {
	for k := range v.InheritedLeaves {
		if leave := &v.InheritedLeaves[k]; leave.List.OfPledges() && b.Span.Pledged() {
			// The removed node's pledge is already subtracted from the inherited share, so adding it to s.net would count it
			// twice. Add it only to s.used, so that clients are not told that those units remain.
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

// inheritedShare returns the sum of the shares that this node has inherited under the roster r, in milliunits. It counts only
// what the node may use in subwindow n.
func (ws *Windows) inheritedShare(v *roster.View, r *roster.Version, b *table.Bucket, n, limit int64) (sum int64) {
	for i := 0; r != nil && i < len(r.InheritedSlots); i++ {
		if slot := r.InheritedSlots[i]; ws.inherits(v, slot.Leave, b, n) {
			share := r.Share(rule.LowHash(&b.ID), slot.Slot, limit) * rule.Unit
			if list := v.InheritedLeaves[slot.Leave].List; list.OfPledges() && ws.Disabled&rule.InheritUnpledged == 0 {
				share = max(share-taken(list, b, n), 0)
			}
			for k := v.InheritedLeaves[slot.Leave].Next; k >= 0 && ws.Disabled&rule.ChargeLostHeir == 0; k = v.InheritedLeaves[k].Next {
				// The share came here through another heir, which was removed too. If only that heir's pledges are known, it may
				// have taken from this share whatever it pledged beyond its own. For example, with an own share of 100 and a
				// pledge of 130, subtract 30.
				if leave := &v.InheritedLeaves[k]; leave.List.OfPledges() && b.Span.Pledged() && b.Span.Begin(n) <= leave.LatestWindow {
					share -= max(taken(leave.List, b, n)-r.Share(rule.LowHash(&b.ID), r.Position(leave.Leaver), limit)*rule.Unit, 0)
				}
			}
			sum += max(share, 0)
		}
	}
	return sum
}
