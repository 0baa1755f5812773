package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The rule. A window is divided into parts (window.go). A run is as many consecutive parts as make one window. For every run,
// each node keeps
//
//	Σ max(0, used + given − received) ≤ its share under the roster of the run's first part
//
// Summed over the nodes, loans cancel out, and the shares make the limit. So no run admits more than the limit. A run lasts
// exactly one window, so a client that keeps its limit never overfills one. The maximum binds a loan to its part: what is left
// of it makes no room in other parts.

// allowance is what the rule says of one part, in grains.
type allowance struct {
	base      int64 // this node's share, as far as it can use it
	available int64 // what may be spent or given now; if negative, so much must be borrowed first
	// wait is after how many parts the node has its full share, if a restart or a change of the roster holds some back.
	wait int64
	// undecided: the node cannot tell without risking the limit. room is 0 then.
	undecided   bool
	undecidedBy rule.Reason
	lost        bool // the base is 0 because the node cannot prove what it did
}

func undecided(why rule.Reason) allowance { return allowance{undecided: true, undecidedBy: why} }

// blockedBy returns why this node may not act in part n, or 0.
func (ws *Windows) blockedBy(sh *table.Shard, v *roster.View, b *table.Bucket, n int64, t rule.Instant) rule.Reason {
	begin, h := b.Grid().Begin(n), ws.History.Load()
	switch {
	case sh.Left:
		return rule.ReasonLeft
	case !h.Allows(t.Millis) || begin > h.HighWater:
		return rule.ReasonMark
	case v.Governing(begin) == nil:
		return rule.ReasonRoster
	case begin >= v.Horizon && !ws.Available:
		return rule.ReasonHorizon
	case begin > h.Epochs[0].To:
		return rule.ReasonMark
	case b.Find(n) == nil && ws.Gone(b, n):
		return rule.ReasonGone
	}
	return 0
}

// evaluate evaluates the rule at limit for all runs that hold part n of b.
func (ws *Windows) evaluate(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant) allowance {
	if why := ws.blockedBy(sh, v, b, n, t); why != 0 {
		return undecided(why)
	}
	g := b.Grid()
	if wait := ws.LostFor(v, b, n); wait > 0 && (ws.Disabled&rule.InheritWithCounters == 0 || len(v.InheritedLeaves) == 0) {
		// An heir does not know either how much of its inheritance it has spent.
		s := allowance{lost: true, wait: wait}
		if w := b.Find(n); w != nil {
			s.available = -w.Net()
		}
		if taken, ok := ws.recoverable(sh, v, b, n, limit); ok {
			base := ws.share(b, v.Governing(g.Begin(n)), limit) - taken
			s = allowance{base: base, available: s.available + base}
		}
		return s
	}
	r := v.Governing(g.Begin(n))
	if r.From > g.Begin(g.First(n)) || !ownCountersOnly(v, b) || len(b.Subwindows) > 0 && b.Subwindows[len(b.Subwindows)-1].N > n {
		return ws.evaluateAll(sh, v, b, n, limit)
	}
	// With one roster and no later part, the run that ends with n is the tightest.
	s := allowance{base: ws.share(b, r, limit)}
	free := s.base
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= g.First(n); i-- {
		if w := &b.Subwindows[i]; w.N == n {
			s.available = -w.Net()
		} else if w.Net() > 0 || ws.Disabled&rule.LoanInItsSubwindow != 0 {
			free -= w.Net()
		}
	}
	s.available += max(free, 0)
	return s
}

// ownCountersOnly reports whether only b's own counters count for it.
func ownCountersOnly(v *roster.View, b *table.Bucket) bool {
	_, renamed := table.OtherName(v, b)
	return !renamed && len(v.InheritedLeaves) == 0
}

// evaluateAll is stand in general.
func (ws *Windows) evaluateAll(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64) (s allowance) {
	g := b.Grid()
	var sheet usageBySubwindow
	ws.collectUsage(&sheet, sh, v, b, n)
	free := ws.freeByWindow(&sheet, v, b, limit)
	least := free[0]
	for i := int64(1); i < g.Subwindows; i++ {
		least = min(least, free[i])
		if a := g.First(n) + i; v.IndexAt(g.Begin(a)) != v.IndexAt(g.Begin(a-1)) {
			s.wait = i
		}
	}
	s.available = max(least, 0) - sheet.net[g.Subwindows-1]
	for _, net := range sheet.net[:g.Subwindows-1] {
		least += max(net, 0)
	}
	s.base = max(least, 0)
	return s
}

// usageBySubwindow holds all that this node answers for in the runs around one part, in grains. Index 0 is the part first.
type usageBySubwindow struct {
	first     int64
	used, net [2*rule.SlidingSubwindows - 1]int64
	foreign   bool // some of it was counted by a leaver, or under another name
}

// collectUsage makes the sheet around part n.
func (ws *Windows) collectUsage(s *usageBySubwindow, sh *table.Shard, v *roster.View, b *table.Bucket, n int64) {
	g := b.Grid()
	s.first = g.First(n)
	last := g.Last(n)
	if ws.Disabled&rule.CountSubwindowsAhead != 0 {
		last = n
	}
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; w.N >= s.first && w.N <= last {
			s.used[w.N-s.first], s.net[w.N-s.first] = w.Used, w.Net()
		}
	}
	ws.addInheritedUsage(s, v, b, n)
	ws.addOtherName(s, sh, v, b, n)
}

// freeByWindow returns what each run of the sheet leaves for the sheet's middle part, the earliest run first.
func (ws *Windows) freeByWindow(s *usageBySubwindow, v *roster.View, b *table.Bucket, limit int64) (free [rule.SlidingSubwindows]int64) {
	g := b.Grid()
	n := g.Last(s.first)
	var load, share int64
	var by *roster.Version
	for _, net := range s.net[:g.Subwindows-1] {
		load += max(net, 0)
	}
	for i := range g.Subwindows {
		r := v.Governing(g.Begin(s.first + i))
		if ws.Disabled&rule.ShareOfEachWindow != 0 {
			r = v.Governing(g.Begin(n))
		}
		if r != by {
			by, share = r, ws.share(b, r, limit)+ws.inheritedShare(v, r, b, n, limit)
		}
		if i > 0 {
			load += max(s.net[g.Subwindows-1+i], 0) - max(s.net[i-1], 0)
		}
		free[i] = share - load
	}
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		for _, c := range w.Transfers {
			if c.Kind != wire.TransferGrant || c.Out || w.N >= n || n < w.N+int64(c.After) && ws.Disabled&rule.GrantFromItsSubwindow == 0 {
				continue
			}
			for a := s.first; a <= w.N; a++ {
				free[a-s.first] += c.Value
			}
		}
	}
	return free
}

// share is this node's base share of limit under r, in grains.
func (ws *Windows) share(b *table.Bucket, r *roster.Version, limit int64) int64 {
	if r == nil || r.Self < 0 || r.Self >= r.Size {
		return 0
	}
	n := int64(r.Size)
	q, rest := limit/n, limit%n
	// An overflow cell stands for many buckets, each with its own order: only what is certain counts.
	if rest == 0 || b.Overflow {
		return q * rule.Unit
	}
	if int64(table.OwnRank(ws.Table, b, r)) < rest {
		q++
	}
	return q * rule.Unit
}
