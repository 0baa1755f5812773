package window

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Units are stranded if the cluster as a whole has not used them, but no node may spend them. There are four causes:
//
//   - A node without a share has borrowed more than it needed. It can lend the rest, but is asked only during a search.
//   - A loan was not used up in its subwindow. The borrower must return the rest, so that it no longer counts against the
//     donor.
//   - The roster changed less than a window ago. For example, C joins A and B under a limit of 12. Windows that begin before the
//     change have the shares 6, 6 and 0, and later windows have 4, 4 and 4. A subwindow shortly after the change lies in sliding
//     windows of both kinds. Each node must keep to the smaller of its two shares there: 4, 4 and 0. To free the other 4 units,
//     A and B each give C 2 unspent units of the earlier windows. Such a transfer is called a grant.
//   - The packet with a loan, a return or a grant was lost.
//
// No timer looks for stranded units. A node passes them on whenever it sends or receives a loan request. If a request needs
// stranded units, its node starts a search: it asks every node that may hold units. Each of those nodes also resends its earlier
// transfers. A search also finds units that have moved since the last gossip.
//
// A return is booked like a loan in the opposite direction, in the subwindow of the original loan.
//
// A grant is booked in the last subwindow under the old roster, say subwindow 20. It raises the receiver's share in the windows
// that contain subwindow 20. But if the grant is made in subwindow 23, the receiver may spend it only from subwindow 23 on. The
// giver has checked only that the units are free in the windows that have not ended. It may have spent the same units in the
// windows that ended with subwindow 21 or 22.
//
// In windows of over a minute, both nodes keep the total of a grant in their records, so it survives their restarts.

const (
	// searchPause is the pause, in nanoseconds, after a search for a bucket's stranded units has found too few.
	searchPause = int64(100e6)
	// maxFailedSearches limits the pause between searches for stranded units. The pause starts at searchPause, and doubles with
	// each further failure, at most this many times.
	maxFailedSearches = 5
	// repeatNanos is the minimum time before a node resends a bucket's transfers again.
	repeatNanos = int64(4e6)
)

// holders calls visit once for each peer that has a share in any part of the window ending with subwindow n. The roster may have
// changed during that window. So visit gets the newest of the window's rosters that lists the peer, and the peer's position in
// it.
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

// guests calls visit once for each peer that has no share in the window ending with subwindow n, but is in a later roster. Such a
// peer may hold the unused rest of a loan, also after it has left the roster again.
func guests(v *roster.View, g rule.Grid, n int64, visit func(peer uint16)) {
	first := max(v.IndexAt(g.Begin(g.First(n))), 0)
	for i := v.IndexAt(g.Begin(n)) + 1; i < len(v.Rosters); i++ {
		r := &v.Rosters[i]
		for pos, peer := range r.Peers {
			skip := pos == r.Self || r.Left(pos)
			for j := i - 1; j >= first && !skip; j-- {
				skip = v.Rosters[j].Position(peer) >= 0
			}
			if !skip {
				visit(peer)
			}
		}
	}
}

// worthSearch reports whether it is worth asking all peers for units of subwindow n (a search). The parameter need is what the
// request needs, and left is what the cluster has not used, both in milliunits. Enough must be left without the units that are
// out of reach: those of nodes that have lost their counters, and of peers that cannot be asked now. During the pause after a
// failed search, the result is false.
func (ws *Windows) worthSearch(
	v *roster.View, b *table.Bucket, s *spendable, n, limit, left, need int64, t rule.Instant,
) bool {
	if left < need || t.Mono < b.Ask.SearchFrom {
		return false
	}
	g := b.Grid()
	now := v.Governing(g.Begin(n))
	if s.lost {
		left -= now.Holding(rule.LowHash(&b.ID), now.Self, limit) * rule.Unit
	} else if now.Self >= 0 {
		inheritedLost, _ := v.Lost(now, now.Self, &b.ID, g, n, limit)
		left -= inheritedLost * rule.Unit
	}
	reachable := false
	holders(v, g, n, func(r *roster.Version, pos int) {
		peer := r.Peers[pos]
		k := peerState(b, peer)
		o := PeerShareOf(v, b, r, pos, k, n, limit)
		// A peer that is only in an earlier roster may have been shut down.
		departed := r != now && t.Mono-ws.Peers.At(peer).HeardAt.Load() > roster.AliveNanos
		if o.lost {
			left -= o.full
			return
		}
		// Only the log tells of a loss if the peer is down, or has inherited the lost share.
		lost, _ := v.Lost(r, pos, &b.ID, g, n, limit)
		left -= lost * rule.Unit
		if !ws.askable(b, peer, k, n, t) || departed {
			left -= o.spare(g, k, n)
		} else {
			reachable = true
		}
	})
	guests(v, g, n, func(peer uint16) { reachable = reachable || ws.askable(b, peer, peerState(b, peer), n, t) })
	return reachable && left >= need
}

// noteFailedWait records that a request for b has waited for a loan in vain. If the node has just asked all peers (a search), it
// pauses further searches for b.
func noteFailedWait(b *table.Bucket, t rule.Instant) {
	justSearched := b.Ask.SearchedAt != 0 && t.Mono < b.Ask.SearchedAt+table.StaleNanos
	paused := t.Mono < b.Ask.SearchFrom
	if justSearched && !paused {
		b.Ask.SearchFrom = t.Mono + searchPause<<b.Ask.FailedSearches
		b.Ask.FailedSearches = min(b.Ask.FailedSearches+1, maxFailedSearches)
	}
}

// passOnStranded sends peers the units that this node holds but cannot spend in subwindow n. It gives back the unused loans of
// earlier subwindows. If a roster change has reduced its share, it gives the difference to the nodes whose shares grew. If search
// is true, it resends the totals of its earlier transfers too, in case a packet was lost.
func (ws *Windows) passOnStranded(
	sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, search bool, t rule.Instant, out *wire.Outbox,
) {
	if b.Overflow || ws.blockedBy(sh, v, b, n, t) != 0 {
		return
	}
	g := b.Grid()
	if search && t.Mono >= b.Ask.RepeatFrom {
		b.Ask.RepeatFrom = t.Mono + repeatNanos
		ws.ResendTransfers(b, n, t, out)
	}
	if g.Subwindows == 1 {
		return // a fixed window has no earlier subwindows, and only one roster
	}
	var s usageBySubwindow
	lost := ws.LostFor(v, b, n) > 0
	if lost {
		ws.collectUsage(&s, sh, &roster.View{}, b, n) // with an empty view, usage inherited from removed nodes is left out
	} else {
		ws.collectUsage(&s, sh, v, b, n)
	}
	for i, net := range s.net[:g.Reach()-1] {
		// A negative net is an unused loan. It stays here while a request still waits in that subwindow.
		if j := s.first + int64(i); net < 0 && !b.Awaits(j) {
			ws.returnRest(sh, b, j, rule.FloorToUnit(-net), search, t, out)
		}
	}
	if lost {
		return // the node may have spent its whole share, so a grant could be spent twice
	}
	if v.Governing(g.Begin(n)).From <= g.Begin(s.first) {
		return // the roster has not changed in this window
	}
	for change := s.first + 1; change <= n; change++ {
		before, after := v.Governing(g.Begin(change-1)), v.Governing(g.Begin(change))
		if before != after && before != nil {
			ws.grant(sh, v, b, change, n, limit, search, t, out)
		}
	}
}

// returnRest gives back to the lenders what this node borrowed in subwindow j and did not use. The parameter rest is that amount
// in milliunits.
//
// The node does not know the lenders if it has restarted, or has inherited the loan from a removed node. It then guesses, but
// only if the parameter search is true, which means that a request needs the units now. It picks the peers that have used and
// lent more in subwindow j than they received.
func (ws *Windows) returnRest(
	sh *table.Shard, b *table.Bucket, j, rest int64, search bool, t rule.Instant, out *wire.Outbox,
) {
	w := ws.Subwindow(b, j)
	if w == nil {
		return
	}
	for pass := range 1 + rule.Bit(search) {
		for i := range b.Peers {
			k := &b.Peers[i]
			amount := owed(w, k.Peer)
			if pass == 1 { // guess the lenders of what is still left
				_, _, amount = k.SumWindow(b.Grid(), j)
			}
			amount = min(amount, rest)
			if amount <= 0 || ws.mayHaveEnded(k.Peer, t) {
				continue
			}
			to := wire.TransferCounter{Peer: k.Peer, Inc: ws.Peers.At(k.Peer).Inc.Load(), Out: true}
			sent := ws.transfer(sh, b, w, to, amount, t, out)
			if !sent {
				continue
			}
			rest -= amount
			if !ws.Disabled.Keeps(rule.DebitReturns) {
				w.Given -= amount // without the debit, both nodes can spend the returned units
			}
		}
	}
}

// mayHaveEnded reports whether the peer's heartbeats have stopped. A return to that peer could be lost, because the peer's next
// process does not accept it. A node outside the newest roster gets no heartbeats, so it cannot tell.
func (ws *Windows) mayHaveEnded(peer uint16, t rule.Instant) bool {
	rosters := ws.View.Load().Rosters
	return rosters[len(rosters)-1].Self >= 0 && ws.Peers.At(peer).Unheard(t.Mono)
}

// owed returns the milliunits that the peer has lent to this node in subwindow w, minus those that went back to the peer
// or were released to it.
func owed(w *table.Subwindow, peer uint16) (sum int64) {
	for _, c := range w.Transfers {
		switch {
		case c.Peer != peer || c.Kind == wire.TransferGrant:
		case c.Out:
			sum -= c.Value
		case c.Kind == table.TransferLoan:
			sum += c.Value
		}
	}
	return sum
}

// grant gives the units that this node loses in a roster change to the nodes that gain them. The parameter change is the first
// subwindow under the new roster, and n is the current subwindow. The node gives only units that are still free in the windows of
// the old roster.
//
// That is not always enough. The pairs change if a node leaves its shares to an heir, and an unused loan can leave a node with more
// than it owes. Such a node cannot tell who lacks its surplus. So in a search it passes the surplus to the next node of the roster,
// which keeps what it needs and passes on the rest.
func (ws *Windows) grant(
	sh *table.Shard, v *roster.View, b *table.Bucket, change, n, limit int64, search bool,
	t rule.Instant, out *wire.Outbox,
) {
	g, low := b.Grid(), rule.LowHash(&b.ID)
	before, after := v.Governing(g.Begin(change-1)), v.Governing(g.Begin(change))
	if !search && excess(before, after, before.Self, low, limit) == 0 {
		return
	}
	var s usageBySubwindow
	ws.collectUsage(&s, sh, v, b, n)
	free := ws.freeByWindow(&s, v, b, limit)
	// The grant is debited in all windows that begin under the old roster, so it must fit into the fullest of them.
	// The node keeps what it has taken in subwindow n, or what the new roster lets it take there.
	freeBefore := slices.Min(free[:change-s.first])
	keep := max(free[change-s.first], s.net[g.Reach()-1], 0)
	spare := rule.FloorToUnit(freeBefore - keep)
	if spare <= 0 {
		return
	}
	w := ws.Subwindow(b, change-1)
	if w == nil {
		return
	}
	var postponed int64
	// give raises the total that the peer has got from w, as far as the spare units allow.
	give := func(peer uint16, total int64) {
		key := ws.grantKey(w, peer, n)
		amount := min(total-w.Transferred(key), spare)
		if amount <= 0 {
			return
		}
		// Unless a request needs the units, they wait if they could be lost. A peer outside the newest roster may have written its
		// handoff. A silent one would get them in a later search, but one of the two nodes may have left for good by then.
		mayBeLost := v.Rosters[len(v.Rosters)-1].Position(peer) < 0 || ws.mayHaveEnded(peer, t)
		if mayBeLost && !search {
			postponed += amount
			return
		}
		sent := ws.transfer(sh, b, w, key, amount, t, out)
		if !sent {
			postponed += amount
			return
		}
		spare -= amount
		if !ws.Disabled.Keeps(rule.DebitGrants) {
			w.Given -= amount // without the debit, both nodes can spend the granted units
		}
	}
	eachGainer(before, after, low, limit, give)
	spare -= postponed
	if !search || spare <= 0 {
		return
	}
	if peer, ok := ws.nextInRoster(v, b, after, n, limit, t); ok {
		give(peer, limit*rule.Unit) // the bound ends the rounds of a surplus that nobody needs
	}
}

// excess returns how many more milliunits the node at position pos of r holds under r than under the other roster. It returns 0 if
// pos is negative.
func excess(r, other *roster.Version, pos int, low uint64, limit int64) int64 {
	if pos < 0 {
		return 0
	}
	return max(r.Holding(low, pos, limit)-other.Holding(low, other.Position(r.Peers[pos]), limit), 0) * rule.Unit
}

// eachGainer calls visit for each peer that gains some of the milliunits that this node loses in a roster change.
//
// All nodes agree without a message on who gives to whom. Each node lists the lost units in the order of the old roster, and the
// gained units in the order of the new roster, and pairs them off. For example, A loses 2 units and B loses 1 (A, A, B), while C
// gains 1 and D gains 2 (C, D, D). Then A gives 1 each to C and D, and B gives 1 to D.
func eachGainer(before, after *roster.Version, low uint64, limit int64, visit func(peer uint16, amount int64)) {
	// This node's units are the range [from, to) of the list of lost units.
	var from int64
	for pos := range before.Self {
		from += excess(before, after, pos, low, limit)
	}
	to := from + excess(before, after, before.Self, low, limit)
	for pos, peer := range after.Peers {
		// The peer's units are the range [0, gain), because from and to are shifted past each peer's gain.
		gain := excess(after, before, pos, low, limit)
		if overlap := min(to, gain) - max(from, 0); overlap > 0 {
			visit(peer, overlap)
		}
		from -= gain
		to -= gain
	}
}

// nextInRoster returns the peer after this node in r. After the last position comes the first. It reports false while any node of r
// is down or has lost a share. That node may be the one that lacks a surplus, which would then go round and round.
func (ws *Windows) nextInRoster(
	v *roster.View, b *table.Bucket, r *roster.Version, n, limit int64, t rule.Instant,
) (next uint16, ok bool) {
	for i := range r.Peers {
		pos := (r.Self + 1 + i) % len(r.Peers)
		if lost, _ := v.Lost(r, pos, &b.ID, b.Grid(), n, limit); lost > 0 {
			return 0, false
		}
		peer := r.Peers[pos]
		switch {
		case pos == r.Self, r.Left(pos):
		case ws.mayHaveEnded(peer, t), ws.Peers.At(peer).Avoid(b.Span, b.Alg, t.Mono), ReportsLoss(v, b, r, pos, n):
			return 0, false
		case !ok:
			next, ok = peer, true
		}
	}
	return next, ok
}

// grantKey identifies the total that w has granted to a peer, for a further grant in subwindow n. The total outlasts the peer's
// restarts. It names the peer's process at the first grant, because no earlier process can have spent from it.
func (ws *Windows) grantKey(w *table.Subwindow, peer uint16, n int64) wire.TransferCounter {
	key := wire.TransferCounter{
		Peer: peer, Inc: ws.Peers.At(peer).Inc.Load(), Kind: wire.TransferGrant, Out: true, After: uint8(n - w.N),
	}
	for _, c := range w.Transfers {
		if c.Peer == peer && c.Kind == wire.TransferGrant && c.Out {
			key.Inc = c.Inc
		}
	}
	return key
}

// transfer debits amount milliunits from subwindow w, and sends them to the peer to.Peer, which has not asked for them. It gives
// nothing and reports false if the peer is suspected to be down. It does the same if the transfer needs a new counter in
// w.Transfers, and that list is full.
func (ws *Windows) transfer(
	sh *table.Shard, b *table.Bucket, w *table.Subwindow, to wire.TransferCounter, amount int64,
	t rule.Instant, out *wire.Outbox,
) bool {
	if ws.Peers.At(to.Peer).Avoid(b.Span, b.Alg, t.Mono) {
		return false
	}
	c := ws.debit(sh, b, w, to, amount)
	if c != nil {
		ws.sendTransfers(b, to.Peer, []wire.Transfer{{N: w.N, TransferCounter: *c}}, t, out)
	}
	return c != nil
}

// ResendTransfers tells each peer again how much this node has transferred to it in the window that ends with subwindow n. If a
// packet with a transfer was lost, the peer thus still gets the units.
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

// sendTransfers adds a packet to out that tells the peer the running totals of this node's transfers to it. The slice must not be
// empty, and its earliest subwindow must come first.
func (ws *Windows) sendTransfers(
	b *table.Bucket, peer uint16, transfers []wire.Transfer, t rule.Instant, out *wire.Outbox,
) {
	m := wire.TransferMessage{
		Receiver: ws.Peers.At(peer).Hash, BucketName: ws.WireName(b, transfers[0].N), Limit: b.Limit, Transfers: transfers,
	}
	m.Inexact = slices.ContainsFunc(b.Subwindows, func(w table.Subwindow) bool { return w.Inexact }) ||
		mayBeInherited(ws.View.Load(), b.Grid(), b.Grid().First(m.N))
	out.Add(peer, func(buf []byte) []byte {
		return wire.AppendTransfers(buf, ws.Header(wire.TypeTransfers, t), &m)
	})
}

// onTransfers credits units that a peer sent without being asked: returned loans, grants after a roster change, releases, and
// loans that were sent again.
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
		// Accept a loan only if it was made to this process (x.Inc numbers the node's starts). Otherwise this node may have spent
		// the loan before it restarted. A grant after a roster change is part of the node's share, so it stays valid after a
		// restart. But it ends if the counters that show its use are missing, because a restore announces only the roster's share.
		if x.Inc != ws.Inc {
			if x.Kind != wire.TransferGrant {
				continue
			}
			if ws.AnyLost(b, x.N+1, b.Grid().Last(x.N)) && ws.Disabled.Keeps(rule.EndLostGrants) {
				continue
			}
		}
		if x.Kind != wire.TransferGrant && ws.forgot(b, x.N) {
			continue
		}
		x.Peer, x.Inc = from, h.Inc // the packet names the receiver, but this node's counter names the sender
		if x.Kind == wire.TransferRelease {
			ws.creditRelease(sh, b, x)
			continue
		}
		if x.Kind == wire.TransferGrant && b.RecordsGrants() {
			x.Inc = 0 // the sender's total outlasts its restarts, so its next process must not be credited for it again
		}
		if !ws.Acted(b, x.N+int64(x.After)) {
			// The node was down in that subwindow, so credit would ignore the units. They are a grant, or the return of a loan
			// whose lender has left its shares to this node. It is safe to use them only from now on.
			since := min(b.Grid().At(t.Millis), b.Grid().Last(x.N)) - x.N
			x.After = uint8(max(since, int64(x.After)))
		}
		ws.credit(sh, b, x, m.Inexact || m.Limit != b.Limit)
	}
}

// forgot reports whether this node may have dropped a transfer counter of subwindow n, which it can have made in any of the later
// subwindows of the same window. After a jump of the clock, a repeated packet would be credited twice.
func (ws *Windows) forgot(b *table.Bucket, n int64) bool {
	for later := n; later <= b.Grid().Last(n); later++ {
		if ws.Gone(b, later) {
			return true
		}
	}
	return false
}
