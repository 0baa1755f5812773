package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The share rule. Time is divided into subwindows (see rule.Grid). A fixed window is one subwindow. A sliding window reaches into 17
// consecutive subwindows, or into 16 until it is strict. In every window, each node obeys this rule, where Σ adds up the window's subwindows:
//
//	Σ max(0, used + given − received) ≤ the node's share under the roster of the window's first subwindow
//
// Summed over all nodes, the transfers cancel out, and the shares add up to the limit. So no window admits more than the limit.
// The units that are a window old are left out of the sum (see tail.go), so a client that stays within its limit is not refused.
//
// The max(0, …) ties a loan to its subwindow. If a node borrows 5 units in a subwindow and uses 3, that subwindow counts as 0,
// not as −2. So the 2 unused units cannot be spent in other subwindows.

// spendable says how much this node may spend in one subwindow under the share rule above. Amounts are in milliunits.
type spendable struct {
	// base is this node's share in the subwindow, before its spending is subtracted. A restart or a roster change can reduce it.
	base int64
	// available is how much the node may spend or lend now. If it is negative, the node must borrow that much before it can
	// spend.
	available int64
	// wait is the number of subwindows until the node has its full share again after a restart or a roster change, or 0.
	wait int64
	// undecided is true if the node cannot decide without the risk of exceeding the limit. available is then 0.
	undecided bool
	// undecidedBy is the reason why undecided is true.
	undecidedBy rule.Reason
	// lost is true if base is 0 because the node cannot prove what it has spent in the window.
	lost bool
	// overdrawn is true if the other subwindows have taken more than the node's share (see lowered.go).
	overdrawn bool
}

func undecided(why rule.Reason) spendable { return spendable{undecided: true, undecidedBy: why} }

// blockedBy returns the reason why this node may not act in subwindow n, or 0 if it may.
func (ws *Windows) blockedBy(sh *table.Shard, v *roster.View, b *table.Bucket, n int64, t rule.Instant) rule.Reason {
	begin, history := b.Grid().Begin(n), ws.History.Load()
	switch {
	case sh.Left:
		// An heir or a stand-in gets the share with a copy of the counters. It would spend any later units again.
		return rule.ReasonLeft
	case !history.Allows(t.Millis) || begin > history.HighWater:
		// After a restart, the node assumes that it has spent nothing beyond the mark on its disk.
		return rule.ReasonMark
	case v.Governing(begin) == nil:
		return rule.ReasonRoster
	case begin >= v.Horizon && !ws.Available:
		// A roster that this node does not know yet may give its share of this window to other nodes.
		return rule.ReasonHorizon
	case begin > history.Epochs[0].To:
		// The epoch on disk ends before the mark if the clock had passed the horizon. After a restart without records,
		// the node would not know that it has spent in a later window.
		return rule.ReasonMark
	case b.Find(n) == nil && ws.Gone(b, n):
		// The counters may have been dropped. New ones would start at 0, and the share would be spent again.
		return rule.ReasonGone
	}
	return 0
}

// evaluate returns how much this node may spend in subwindow n of b. The amount fits the node's share in every window that
// contains n.
func (ws *Windows) evaluate(
	sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant,
) spendable {
	if why := ws.blockedBy(sh, v, b, n, t); why != 0 {
		return undecided(why)
	}
	g := b.Grid()
	lossCounts := ws.Disabled.Keeps(rule.InheritWithCounters) || len(v.InheritedLeaves) == 0
	if wait := ws.LostFor(v, b, n); wait > 0 && lossCounts {
		// The node has lost its counters, so it must assume that it has spent its whole share. For the same reason, it cannot use
		// the shares that it has inherited from removed nodes.
		s := spendable{lost: true, wait: wait}
		if w := b.Find(n); w != nil {
			s.available = w.Earlier - w.Net() // the unused rest of a loan needs no share
		}
		return s
	}
	r := v.Governing(g.Begin(n))
	rosterChanged := r.From > g.Begin(g.First(n))
	countersAhead := len(b.Subwindows) > 0 && b.Subwindows[len(b.Subwindows)-1].N > n
	if rosterChanged || !ownCountersOnly(v, b, n) || countersAhead {
		return ws.evaluateAll(sh, v, b, n, limit)
	}
	// Several sliding windows contain subwindow n, but it is enough to check the one that ends with n. The later ones have the
	// same roster, and so the same share. They hold no more usage, because no subwindow after n has counters.
	s := spendable{base: ownShare(b, r, limit)}
	free := s.base + ws.tailOf(b, n).relief
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= g.First(n); i-- {
		if w := &b.Subwindows[i]; w.N == n {
			s.available = -w.Net()
		} else if w.Net() > 0 || !ws.Disabled.Keeps(rule.LoanInItsSubwindow) {
			// A negative net is an unused loan, and frees nothing here. The donor is debited only in the loan's
			// subwindow, so a window that contains n but not that subwindow could exceed the limit.
			free -= w.Net()
		}
	}
	s.available += max(free, 0)
	s.overdrawn = free < 0
	return s
}

// ownCountersOnly reports whether b's counters are all that counts against this node's share in subwindow n. The result is
// false on an heir, as long as the removed node's share or usage counts too. It is also false if a reset has split b's usage
// between its original ID and a temporary ID.
func ownCountersOnly(v *roster.View, b *table.Bucket, n int64) bool {
	_, renamed := table.OtherID(v, b)
	if renamed {
		return false
	}
	return len(v.InheritedLeaves) == 0 || b.Grid().Begin(b.Grid().First(n)) >= v.InheritedUntil
}

// evaluateAll is the general case of evaluate: it checks every window that contains subwindow n. It handles roster changes,
// counters in later subwindows, inherited shares, and usage under the temporary ID that a reset gives a bucket.
func (ws *Windows) evaluateAll(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64) (s spendable) {
	g := b.Grid()
	var usage usageBySubwindow
	ws.collectUsage(&usage, sh, v, b, n)
	free := ws.freeByWindow(&usage, v, b, limit)
	least := free[0]
	for i := int64(1); i < g.Reach(); i++ {
		least = min(least, free[i])
		if a := g.First(n) + i; v.IndexAt(g.Begin(a)) != v.IndexAt(g.Begin(a-1)) {
			s.wait = i // in i subwindows, the window that ends then begins under the new roster
		}
	}
	s.available = max(least, 0) - usage.net[g.Reach()-1] // that is the net of subwindow n
	s.overdrawn = least < 0
	// The base is the share before spending, so add back what the earlier subwindows have taken.
	for _, net := range usage.net[:g.Reach()-1] {
		least += max(net, 0)
	}
	s.base = max(least, 0)
	return s
}

// usageBySubwindow holds all usage that counts against this node's share, in milliunits. It covers one subwindow and up to 16 on
// either side. For subwindow 20 of a sliding window, these are subwindows 4 to 36.
type usageBySubwindow struct {
	first int64                      // the number of the subwindow at index 0
	used  [2*rule.MaxReach - 1]int64 // what was admitted in each subwindow
	net   [2*rule.MaxReach - 1]int64 // used + given − received in each subwindow
	// foreign is true if some of the usage comes from a removed node, or was counted under another ID because of a reset.
	foreign bool
}

// collectUsage fills s, which must be zero, with b's usage in all windows that contain subwindow n.
func (ws *Windows) collectUsage(s *usageBySubwindow, sh *table.Shard, v *roster.View, b *table.Bucket, n int64) {
	g := b.Grid()
	s.first = g.First(n)
	// Subwindows after n can have counters, as when the clock has stepped back. They share windows with n, so those
	// windows could exceed the limit if the counters were left out.
	last := g.Last(n)
	if !ws.Disabled.Keeps(rule.CountSubwindowsAhead) {
		last = n
	}
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; w.N >= s.first && w.N <= last {
			s.used[w.N-s.first] = w.Used
			s.net[w.N-s.first] = w.Net()
		}
	}
	addInheritedUsage(ws.Table, s, v, b, n)
	ws.addOtherID(s, sh, v, b, n)
	tl := ws.tailOf(b, n)
	s.used[0] -= tl.expired
	s.net[0] -= max(min(tl.relief, s.net[0]), 0)
}

// freeByWindow returns the milliunits that may still be spent in the middle subwindow of s. For example, if s covers subwindows 4
// to 36, that is subwindow 20. The result has one element for each window that contains it: 4 to 20, 5 to 21, and so on. A grant
// is a transfer of unspent units from a node whose share has shrunk. Each element is
//
//	share + grants received after a roster change − Σ max(0, used + given − received) over the other subwindows
func (ws *Windows) freeByWindow(
	s *usageBySubwindow, v *roster.View, b *table.Bucket, limit int64,
) (free [rule.MaxReach]int64) {
	g := b.Grid()
	n := g.Last(s.first)
	var load, share int64
	var shareRoster *roster.Version
	for _, net := range s.net[:g.Reach()-1] {
		load += max(net, 0)
	}
	for i := range g.Reach() {
		// Each window has the roster of its first subwindow. Otherwise a node whose share has grown could spend the
		// growth in a window in which another node has already spent it.
		r := v.Governing(g.Begin(s.first + i))
		if !ws.Disabled.Keeps(rule.ShareOfEachWindow) {
			r = v.Governing(g.Begin(n))
		}
		if !ws.DisabledStrict.Keeps(rule.RosterOfTail) {
			r = v.Governing(g.Begin(min(s.first+i+g.Tail, n)))
		}
		if r != shareRoster {
			shareRoster = r
			share = ownShare(b, r, limit) + inheritedShare(ws.Table, v, r, b, n, limit)
		}
		if i > 0 { // the window slides: one subwindow enters it, and one leaves
			load += max(s.net[g.Reach()-1+i], 0) - max(s.net[i-1], 0)
		}
		free[i] = share - load
		if i > 0 && !ws.DisabledStrict.Keeps(rule.RelievePresentOnly) {
			free[i] += tailAt(b, n+i, g.End(n+i)-1).relief
		}
	}
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		for _, c := range w.Transfers {
			receivedGrant := c.Kind == wire.TransferGrant && !c.Out
			if !receivedGrant || w.N >= n {
				continue
			}
			if n < w.N+int64(c.After) && ws.Disabled.Keeps(rule.GrantFromItsSubwindow) {
				continue // the giver may have spent the same units in the windows that ended before it gave them
			}
			for a := s.first; a <= w.N; a++ { // the windows that contain w
				free[a-s.first] += c.Value
			}
		}
	}
	addInheritedGrants(ws.Table, &free, v, b, n)
	return free
}

// ownShare returns this node's own share of limit under r, in milliunits. It does not include inherited shares.
func ownShare(b *table.Bucket, r *roster.Version, limit int64) int64 {
	if r == nil || r.Self < 0 || r.Self >= r.Size {
		return 0
	}
	return table.ShareOf(b, r, r.Self, limit, r.Reserved(limit)) * rule.Unit
}
