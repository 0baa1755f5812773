package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// eachInherited calls visit for each count that a removed node has handed over for b. It visits the subwindows of all windows
// that contain subwindow n, each at most once. If the handoff has no entry for b in a subwindow, visit gets the entry of b's
// overflow bucket, if there is one.
func eachInherited(
	leave *roster.InheritedLeave, b *table.Bucket, n int64, visit func(sub int64, e *roster.HandoffEntry),
) {
	g := b.Grid()
	if leave.List == nil || leave.List.OfPledges() || g.Begin(g.First(n)) > leave.LatestWindow {
		return
	}
	var seen uint64 // bit i is set once subwindow g.First(n)+i has been visited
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

// inherits reports whether this node may spend a removed node's share of b in subwindow n. The parameter k is that node's index
// in v.InheritedLeaves.
//
// The share may have passed through several heirs that were removed in turn. Each earlier holder must have handed over its counts
// for all windows that contain n. Without those counts, this node must assume that the whole share is spent,
// unless the replicated state waives their loss.
func inherits(tb *table.Table, v *roster.View, k int, b *table.Bucket, n int64) bool {
	g := b.Grid()
	// An overflow bucket inherits no share. It counts many clients together, but the removed node may have counted each of them
	// in a separate bucket. The overflow bucket's ID does not lead to those buckets, so their spending is unknown.
	ok := !b.Overflow
	for ; k >= 0 && ok && tb.Disabled.Keeps(rule.InheritCovered); k = v.InheritedLeaves[k].Next {
		leave := &v.InheritedLeaves[k]
		switch {
		case g.Begin(g.First(n)) > leave.LatestWindow: // the removed node never acted in these windows
		case leave.Loss.Waives(leave.Mark(), v.Generation(&b.ID)):
			// The account of losses does not list counts that were dropped, so a restore must not waive them.
			ok = !leave.List.Dropped(g, g.First(n)) || !tb.Disabled.Keeps(rule.WaiveListedOnly)
		default:
			// The removed node's counts must be complete for all windows that contain n. Only old counts can be missing, so it is
			// enough to check the earliest subwindow of those windows.
			ok = leave.List != nil && leave.List.Covers(g, g.First(n))
			eachInherited(leave, b, n, func(_ int64, e *roster.HandoffEntry) { ok = ok && !e.Lost })
		}
	}
	return ok
}

// loanEnded reports whether a removed node's unused loan or grant in subwindow n of b counts as spent. It does not if the records
// of the only heir show what became of it. In short windows a stand-in may have had the counters, so the records prove nothing.
func loanEnded(tb *table.Table, leave *roster.InheritedLeave, b *table.Bucket, n int64) bool {
	if !leave.LoansEnded || !tb.Disabled.Keeps(rule.EndInheritedLoans) {
		return false
	}
	if leave.Next >= 0 || b.Span.Short() {
		return true
	}
	epochs := tb.History.Load().Epochs
	for i := range epochs {
		if epochs[i].EarlierProcess && b.Grid().Aligned(n) <= tb.UnprovenThrough(&epochs[i]) {
			return true // an earlier process may have spent the loan without leaving a record
		}
	}
	return false
}

// addInheritedUsage adds to s what removed nodes have spent from b, if this node has inherited their shares. The parameter s
// holds b's usage in all windows that contain subwindow n.
func addInheritedUsage(tb *table.Table, s *usageBySubwindow, v *roster.View, b *table.Bucket, n int64) {
	for k := range v.InheritedLeaves {
		if leave := &v.InheritedLeaves[k]; inherits(tb, v, k, b, n) {
			addHeardUsage(s, v, k, b)
			eachInherited(leave, b, n, func(sub int64, e *roster.HandoffEntry) {
				if sub > n && !tb.Disabled.Keeps(rule.CountSubwindowsAhead) {
					return
				}
				if sub == s.first && !tb.DisabledStrict.Keeps(rule.InheritTail) {
					return
				}
				s.used[sub-s.first] += e.Used
				// A negative net is an unused loan. If it has ended, adding it would let an heir spend it twice.
				if e.Net > 0 || !loanEnded(tb, leave, b, sub) {
					s.net[sub-s.first] += rule.CeilUnits(e.Net) * rule.Unit
				}
				s.foreign = true
			})
		}
	}
}

// addInheritedGrants adds the grants that removed nodes had received to free, which has an element for each window that contains
// subwindow n. A later restore ends them as it ends loans: an heir may have spent them before it lost its counters.
func addInheritedGrants(
	tb *table.Table, free *[rule.MaxReach]int64, v *roster.View, b *table.Bucket, n int64,
) {
	if b.Alg != rule.SlidingWindow {
		return
	}
	for k := range v.InheritedLeaves {
		if leave := &v.InheritedLeaves[k]; inherits(tb, v, k, b, n) {
			eachInherited(leave, b, n, func(sub int64, e *roster.HandoffEntry) {
				if e.Granted > 0 && n >= sub+int64(e.GrantedAfter) && !loanEnded(tb, leave, b, sub) {
					for i := range sub - b.Grid().First(n) + 1 {
						free[i] += e.Granted
					}
				}
			})
		}
	}
}

// inheritedShare returns the sum of the shares that this node has inherited under the roster r, in milliunits. It counts only
// what the node may use in subwindow n.
func inheritedShare(tb *table.Table, v *roster.View, r *roster.Version, b *table.Bucket, n, limit int64) (sum int64) {
	if r == nil {
		return 0
	}
	low := rule.LowHash(&b.ID)
	for _, slot := range r.InheritedSlots {
		if inherits(tb, v, slot.Leave, b, n) {
			sum += r.Share(low, slot.Slot, limit) * rule.Unit
		}
	}
	return sum
}
