package window

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Units are stranded if they are free by the cluster's counts, but no node has room for them:
//
//   - A loan was not used up in its part. The rest has to be returned, so that it no longer weighs on the donor.
//   - The roster changed less than a window ago. A node whose share grew has the growth only in the later runs, and a node whose
//     share shrank has it only in the earlier ones. The latter has to grant the former what it has not spent there.
//   - The packet with a loan, a return or a grant was lost.
//
// No timer looks for them. A node passes them on whenever it asks or is asked. If a request needs stranded units, its node
// searches: it asks every holder, and each holder also repeats what it has sent before. A search also finds units that have moved
// since the last news.
//
// A return is a loan in the other direction, in the same part. A grant is debited in the last part under the old roster, and raises
// the receiver's share in the runs that hold that part. The giver has checked only the runs that were not over yet. So the receiver
// counts the grant only from the part in which it was made.

const (
	// searchPause is how long a node does not search after a request has waited in vain. It doubles up to maxFailedSearches times.
	searchPause       = int64(100e6)
	maxFailedSearches = 5
	// repeatNanos is the least time between two repetitions of a bucket's cells.
	repeatNanos = int64(4e6)
)

// holders calls visit for each other node that has a share in a run that holds part n, with the last roster that names it.
func holders(v *roster.View, g rule.Grid, n int64, visit func(r *roster.Version, pos int)) {
	last := v.IndexAt(g.Begin(n))
	for i := max(v.IndexAt(g.Begin(g.First(n))), 0); i <= last; i++ {
		r := &v.Rosters[i]
		for pos, peer := range r.Peers {
			skip := pos == r.Self || r.Left(pos)
			for j := i + 1; j <= last && !skip; j++ {
				skip = v.Rosters[j].Position(peer) >= 0
			}
			if !skip {
				visit(r, pos)
			}
		}
	}
}

// worthSearch reports whether need grains are among the left ones in part n, once the shares that are out of reach are taken off.
func (ws *Windows) worthSearch(v *roster.View, b *table.Bucket, s *allowance, n, limit, left, need int64, t rule.Instant) bool {
	if left < need || t.Mono < b.Ask.SearchFrom {
		return false
	}
	g := b.Grid()
	now := v.Governing(g.Begin(n))
	if s.lost {
		left -= now.Holding(rule.LowHash(&b.ID), now.Self, limit) * rule.Unit
	}
	reachable := false
	holders(v, g, n, func(r *roster.Version, pos int) {
		peer := r.Peers[pos]
		k := peerState(b, peer)
		o := peerShareOf(v, b, r, pos, k, n, limit)
		switch {
		case o.lost:
			left -= o.full
		case !ws.askable(peer, k, n, t) || r != now && t.Mono-ws.Peers.At(peer).HeardAt.Load() > roster.AliveNanos:
			left -= o.spare(g, k, n)
		default:
			reachable = true
		}
	})
	return reachable && left >= need
}

// noteFailedWait pauses the searches for b.
func noteFailedWait(b *table.Bucket, t rule.Instant) {
	if t.Mono >= b.Ask.SearchFrom && t.Mono < b.Ask.SearchedAt+table.StaleNanos && b.Ask.SearchedAt != 0 {
		b.Ask.SearchFrom = t.Mono + searchPause<<b.Ask.FailedSearches
		b.Ask.FailedSearches = min(b.Ask.FailedSearches+1, maxFailedSearches)
	}
}

// returnLoans passes on what is stranded here in part n. For a search, it also repeats the cells of the run.
func (ws *Windows) returnLoans(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, search bool, t rule.Instant, out *wire.Outbox) {
	if b.Overflow || ws.blockedBy(sh, v, b, n, t) != 0 {
		return
	}
	g := b.Grid()
	if search && t.Mono >= b.Ask.RepeatFrom {
		b.Ask.RepeatFrom = t.Mono + repeatNanos
		ws.ResendTransfers(b, n, t, out)
	}
	if g.Subwindows == 1 {
		return
	}
	var s usageBySubwindow
	lost := ws.LostFor(v, b, n) > 0
	if lost {
		ws.collectUsage(&s, sh, &roster.View{}, b, n) // without the inheritance
	} else {
		ws.collectUsage(&s, sh, v, b, n)
	}
	for i, net := range s.net[:g.Subwindows-1] {
		if j := s.first + int64(i); net < 0 && !b.Awaits(j) {
			ws.returnRest(sh, b, j, rule.FloorToUnit(-net), search, t, out)
		}
	}
	if lost || v.Governing(g.Begin(n)).From <= g.Begin(s.first) {
		return
	}
	for c := s.first + 1; c <= n; c++ {
		if before, after := v.Governing(g.Begin(c-1)), v.Governing(g.Begin(c)); before != after && before != nil {
			ws.grant(sh, v, b, c, n, limit, t, out)
		}
	}
}

// returnRest gives rest grains of part j back to the donors. A restart or a leave forgets who they were; in a search, the rest
// then goes to any node that has a load in that part.
func (ws *Windows) returnRest(sh *table.Shard, b *table.Bucket, j, rest int64, search bool, t rule.Instant, out *wire.Outbox) {
	w := ws.Subwindow(b, j)
	if w == nil {
		return
	}
	for pass := range 1 + rule.Bit(search) {
		for i := range b.Peers {
			k := &b.Peers[i]
			x := owed(w, k.Peer)
			if pass == 1 {
				_, _, x = k.SumWindow(b.Grid(), j)
			}
			to := wire.TransferCounter{Peer: k.Peer, Inc: ws.Peers.At(k.Peer).Inc.Load(), Out: true}
			if x = min(x, rest); x > 0 && ws.transfer(sh, b, w, to, x, t, out) {
				rest -= x
				if ws.Disabled&rule.DebitReturns != 0 {
					w.Given -= x
				}
			}
		}
	}
}

// owed is what a peer has lent in this part, less what went back.
func owed(w *table.Subwindow, peer uint16) (sum int64) {
	for _, c := range w.Transfers {
		switch {
		case c.Peer != peer || c.Kind != table.TransferLoan:
		case c.Out:
			sum -= c.Value
		default:
			sum += c.Value
		}
	}
	return sum
}

// grant hands over, in part n, what this node's share shrank by with the roster of part c, as far as the earlier runs leave it.
// All losses and all gains are lined up in the rosters' order, so that each node knows whose gain its loss is.
func (ws *Windows) grant(sh *table.Shard, v *roster.View, b *table.Bucket, c, n, limit int64, t rule.Instant, out *wire.Outbox) {
	g, low := b.Grid(), rule.LowHash(&b.ID)
	before, after := v.Governing(g.Begin(c-1)), v.Governing(g.Begin(c))
	more := func(r, than *roster.Version, pos int) int64 {
		return max(r.Holding(low, pos, limit)-than.Holding(low, than.Position(r.Peers[pos]), limit), 0) * rule.Unit
	}
	if before.Self < 0 || more(before, after, before.Self) == 0 {
		return
	}
	var s usageBySubwindow
	ws.collectUsage(&s, sh, v, b, n)
	free := ws.freeByWindow(&s, v, b, limit)
	spare := rule.FloorToUnit(slices.Min(free[:c-s.first]) - max(free[c-s.first], s.net[g.Subwindows-1], 0))
	if spare <= 0 {
		return
	}
	var from int64
	for pos := range before.Self {
		from += more(before, after, pos)
	}
	to := from + more(before, after, before.Self)
	w := ws.Subwindow(b, c-1)
	for pos := 0; pos < len(after.Peers) && w != nil; pos++ {
		gain := more(after, before, pos)
		x := min(to, gain) - max(from, 0)
		from, to = from-gain, to-gain
		key := wire.TransferCounter{Peer: after.Peers[pos], Kind: wire.TransferGrant, Out: true, After: uint8(n - w.N)}
		if x = min(x-w.Transferred(key), spare); x > 0 && ws.transfer(sh, b, w, key, x, t, out) {
			spare -= x
			if ws.Disabled&rule.DebitGrants != 0 {
				w.Given -= x
			}
		}
	}
}

// transfer debits x grains and sends them unasked. It reports whether it could.
func (ws *Windows) transfer(sh *table.Shard, b *table.Bucket, w *table.Subwindow, to wire.TransferCounter, x int64, t rule.Instant, out *wire.Outbox) bool {
	if ws.Peers.At(to.Peer).Suspect(t.Mono) {
		return false
	}
	c := ws.debit(sh, b, w, to, x)
	if c != nil {
		ws.sendTransfers(b, to.Peer, []wire.Transfer{{N: w.N, TransferCounter: *c}}, t, out)
	}
	return c != nil
}

// ResendTransfers sends this node's cells of the run that ends with part n once more.
func (ws *Windows) ResendTransfers(b *table.Bucket, n int64, t rule.Instant, out *wire.Outbox) {
	var all []wire.Transfer
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		for _, c := range w.Transfers {
			if c.Out && w.N >= b.Grid().First(n) && w.N <= n {
				all = append(all, wire.Transfer{N: w.N, TransferCounter: c})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b wire.Transfer) int { return int(a.Peer) - int(b.Peer) })
	for len(all) > 0 {
		count := 1
		for count < min(len(all), wire.MaxTransfers) && all[count].Peer == all[0].Peer {
			count++
		}
		ws.sendTransfers(b, all[0].Peer, all[:count], t, out)
		all = all[count:]
	}
}

func (ws *Windows) sendTransfers(b *table.Bucket, peer uint16, gifts []wire.Transfer, t rule.Instant, out *wire.Outbox) {
	m := wire.TransferMessage{Receiver: ws.Peers.At(peer).Hash, BucketName: wireName(b, gifts[0].N), Limit: b.Limit, Transfers: gifts}
	m.Inexact = slices.ContainsFunc(b.Subwindows, func(w table.Subwindow) bool { return w.Inexact }) ||
		mayBeInherited(ws.View.Load(), b.Grid(), b.Grid().First(m.N))
	out.Add(peer, func(buf []byte) []byte {
		return wire.AppendTransfers(buf, ws.Header(wire.TypeTransfers, t), &m)
	})
}

// onTransfers processes cells that came unasked.
func (ws *Windows) onTransfers(t rule.Instant, from uint16, h wire.Header, m *wire.TransferMessage) {
	sh := &ws.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer ws.Trim(sh, t.Mono)
	b := ws.ObtainRemote(sh, &m.BucketName, m.Limit, t)
	if b == nil {
		return
	}
	for _, x := range m.Transfers {
		// A grant is part of the share, so it holds for every incarnation.
		if x.Kind == wire.TransferGrant || x.Inc == ws.Inc {
			x.Peer, x.Inc = from, h.Inc
			ws.credit(sh, b, x, m.Inexact || m.Limit != b.Limit)
		}
	}
}
