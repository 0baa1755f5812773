package window

import (
	"cmp"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// This file subtracts what is known of lost counters from a restored share. Several sources can tell of the same units, so the
// greatest count holds, and not their sum.

// HeardOf calls add for each subwindow of the open window in which the peer has reported spending from b.
func (ws *Windows) HeardOf(b *table.Bucket, peer uint16, t rule.Instant, add func(*table.Spent)) {
	if _, renamed := table.OtherID(ws.View.Load(), b); renamed {
		return // the peer has reported the same units under both IDs
	}
	k, g := peerState(b, peer), b.Grid()
	for age := 0; k != nil && age < k.Ages; age++ {
		n, counts := k.N-int64(age), k.Subwindows[age]
		if n >= g.First(g.At(t.Millis)) && max(counts.Used, counts.Net) > 0 {
			add(&table.Spent{
				ID: b.ID, Tenant: b.Tenant, Span: b.Span, Alg: b.Alg, Limit: b.Limit,
				N: n, Used: counts.Used, Net: max(counts.Net, 0), Reported: true,
			})
		}
	}
}

// Learn notes what this node or a removed peer had spent. It locks the shard itself, and reports false if the table has no room.
func (ws *Windows) Learn(t rule.Instant, peer uint16, s *table.Spent) bool {
	own := ws.Peers.At(peer).ID == ws.Self
	if own && !ws.AnyLost(&table.Bucket{ID: s.ID, Span: s.Span, Alg: s.Alg}, s.N, s.N) {
		return true // this node's counters are more recent
	}
	sh := &ws.Shards[rule.ShardOf(&s.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return false
	}
	defer ws.Trim(sh, t.Mono)
	rl := s.Rule()
	b := ws.Obtain(sh, &s.ID, rl, s.Tenant, true)
	if b == nil || !b.Is(&rl) {
		return false
	}
	b.Limit = cmp.Or(b.Limit, s.Limit)
	if own {
		ws.raiseOwn(b, s)
	} else {
		EnsurePeer(b, peer).Raise(s.N, s.Used, s.Net)
	}
	sh.MarkDirtyNormal(b)
	return true
}

// raiseOwn raises this node's counters to s. A loan that the node has received since its loss stays usable.
func (ws *Windows) raiseOwn(b *table.Bucket, s *table.Spent) {
	v, w := ws.View.Load(), ws.Subwindow(b, s.N)
	if w == nil {
		return // the subwindow has expired
	}
	used, taken := s.Used, s.Net
	for k := 0; s.Reported && k < len(v.InheritedLeaves); k++ {
		usage := usageBySubwindow{first: b.Grid().First(s.N)}
		addHeardUsage(&usage, v, k, b)
		used -= usage.used[s.N-usage.first]
		taken -= usage.net[s.N-usage.first]
		eachInherited(&v.InheritedLeaves[k], b, s.N, func(n int64, e *roster.HandoffEntry) {
			if n == s.N {
				used -= e.Used
				taken -= rule.CeilUnits(max(e.Net, 0)) * rule.Unit
			}
		})
	}
	noteEarlier(w)
	net := w.Net() + max(taken-w.Earlier, 0)
	w.Earlier = max(w.Earlier, taken)
	w.Used = max(w.Used, rule.FloorToUnit(used))
	w.SetNet(net)
	w.Inexact = true
	ws.Persist(b, w)
}

// noteEarlier must be called before a node without a share borrows for w, which may be nil. Such a node takes no more than it borrows.
// So it has paid for the net from its share before the loss, and need not borrow that much again.
func noteEarlier(w *table.Subwindow) {
	if w != nil {
		w.Earlier = max(w.Earlier, w.Net())
	}
}

// addHeardUsage adds to s what the node of v.InheritedLeaves[i] has reported of b, if it was removed without a handoff.
func addHeardUsage(s *usageBySubwindow, v *roster.View, i int, b *table.Bucket) {
	leave := &v.InheritedLeaves[i]
	inHeirsReport := leave.Next >= 0 && v.InheritedLeaves[leave.Next].List == nil
	if leave.List != nil || inHeirsReport {
		return
	}
	k := peerState(b, leave.Leaver)
	for age := 0; k != nil && age < k.Ages; age++ {
		if at := k.N - int64(age) - s.first; at >= 0 && at < 2*b.Grid().Reach()-1 {
			s.used[at] += k.Subwindows[age].Used
			s.net[at] += max(k.Subwindows[age].Net, 0)
			s.foreign = true
		}
	}
}
