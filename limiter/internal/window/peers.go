package window

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

const (
	// denyNanos is how long this node leaves a peer alone after the peer has denied a loan despite reporting spare units. The
	// pause doubles with each further denial.
	denyNanos = int64(25e6)
	// denyMaxNanos is the longest pause after a denial.
	denyMaxNanos = int64(800e6)
	// noUpdate is the value of PeerState.N for a peer that has not reported yet. It is below every real subwindow number.
	noUpdate = -1 << 40
)

// peerState returns b's state for the peer, or nil if b has none.
func peerState(b *table.Bucket, peer uint16) *table.PeerState {
	if i := peerIndex(b, peer); i < len(b.Peers) && b.Peers[i].Peer == peer {
		return &b.Peers[i]
	}
	return nil
}

// peerIndex returns the peer's index in b.Peers, or the index at which to insert the peer. It uses binary search, because in a
// large cluster one decision looks up every peer.
func peerIndex(b *table.Bucket, peer uint16) int {
	lo, hi := 0, len(b.Peers)
	for lo < hi {
		if mid := (lo + hi) / 2; b.Peers[mid].Peer < peer {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// EnsurePeer returns b's state for the peer, and creates it if necessary. Creating it invalidates pointers to b's other peer
// states.
func EnsurePeer(b *table.Bucket, peer uint16) *table.PeerState {
	if k := peerState(b, peer); k != nil {
		return k
	}
	i := peerIndex(b, peer)
	b.Peers = slices.Insert(b.Peers, i, table.PeerState{Peer: peer, Counters: wire.Counters{N: noUpdate}})
	return &b.Peers[i]
}

// mergePeer stores the counters m that a peer has reported, unless b already has a newer report. It returns the peer's state.
// It may modify m.
func (ws *Windows) mergePeer(
	b *table.Bucket, peer uint16, h wire.Header, m *wire.Counters, t rule.Instant,
) *table.PeerState {
	k := EnsurePeer(b, peer)
	ws.mergeReport(b.Grid(), k, h, m, t)
	return k
}

// mergeReport is like mergePeer for the peer's state k, in a bucket with the grid g.
func (ws *Windows) mergeReport(g rule.Grid, k *table.PeerState, h wire.Header, m *wire.Counters, t rule.Instant) {
	fromEarlierProcess := h.Inc < k.Inc
	overtaken := h.Inc == k.Inc && h.Seq <= k.Seq
	if fromEarlierProcess || overtaken {
		return
	}
	// Ignore a report that is about an earlier subwindow than the stored report. But accept it if the stored subwindow has not
	// begun yet. Then the peer's clock or this node's clock was ahead when that report was stored.
	if m.N < k.N && g.Begin(k.N) <= t.Millis+ws.SkewMillis {
		return
	}
	if shift := m.N - k.N; shift >= 0 && shift <= g.Subwindows {
		// Inexact has one bit for each age. A subwindow that was inexact stays so, and is now older by shift.
		allAges := uint32(2)<<g.Subwindows - 1
		m.Inexact |= (k.Inexact << shift) & allAges
		// A peer that has restarted may have forgotten what it admitted, so keep the higher count. The same holds if it reports
		// no limit, and so does not know the bucket. Otherwise a lower count comes from a refund, and is true.
		forgot := h.Inc != k.Inc || m.Lost || m.Limit == 0
		for age := shift; forgot && age < min(int64(k.Ages)+shift, g.Subwindows+1); age++ {
			before, now := k.Subwindows[age-shift], m.Subwindows[age]
			if m.Lost && before.Net > max(now.Net, 0) {
				now.Net = before.Net // the peer will ask what it had taken of its share (see known.go)
				m.Set(age, now.Used, now.Net)
			}
			if before.Used > now.Used {
				m.Set(age, before.Used, now.Net)
				m.Inexact |= 1 << age
				m.Newest = 0 // the hint does not cover these units
			}
		}
	}
	if h.Inc != k.Inc || m.N != k.N || m.Base-m.Subwindows[0].Net > k.Base-k.Subwindows[0].Net {
		k.Denied, k.BackoffUntil = 0, 0 // the peer may have spare units again
	}
	if m.Limit == 0 {
		m.Limit = k.Limit
	}
	k.Inc, k.Seq = h.Inc, h.Seq
	k.Counters = *m
	ws.localizeHints(g, k.Peer, &k.Counters)
}

// ownCounts fills c, which must be zero, with this node's counts for the subwindows up to n: the units used, and the net (used +
// given − received). The counts include the usage of removed nodes whose shares this node has inherited.
func (ws *Windows) ownCounts(c *wire.Counters, sh *table.Shard, v *roster.View, b *table.Bucket, n int64) {
	g := b.Grid()
	c.N = n
	tl := ws.tailOf(b, n)
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= n-g.Subwindows; i-- {
		if w := &b.Subwindows[i]; w.N <= n {
			used, net := w.Used, w.Net()
			if w == tl.Subwindow {
				used, net = used-tl.expired, net-tl.relief
			}
			c.Set(n-w.N, used, net)
			c.Inexact |= uint32(rule.Bit(w.Inexact)) << (n - w.N)
		}
	}
	for age := g.Subwindows; age >= 0 && mayBeInherited(v, g, n-age); age-- {
		c.Inexact |= 1 << age
	}
	if ownCountersOnly(v, b, n) {
		return
	}
	var s usageBySubwindow
	ws.collectUsage(&s, sh, v, b, n)
	if s.foreign {
		// These counts include usage from a removed node or from before a reset, so tell the peers' auditors to skip them. An
		// auditor may still have the removed node's last report, and would count its units twice.
		c.Inexact = wire.AllInexact
		clear(c.Subwindows[:g.Reach()])
		for i := range g.Reach() {
			c.Set(g.Reach()-1-i, s.used[i], s.net[i])
		}
	}
}

// ownCounters fills c, which must be zero, with this node's full report for its peers: its usage, the limit and its share.
func (ws *Windows) ownCounters(
	c *wire.Counters, sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant,
) {
	s := ws.evaluate(sh, v, b, n, limit, t)
	ws.ownCounts(c, sh, v, b, n)
	ws.addHints(c, b)
	c.Limit = limit
	c.Base = s.base
	c.Wait = uint8(s.wait)
	c.Lost = s.lost
}

// peerShare is a node's share, as far as this node knows. A restart or a roster change can reduce a share for some subwindows.
type peerShare struct {
	Base int64 // the share for now, which may be reduced, in milliunits
	full int64 // the share without any reduction, in milliunits
	wait int64 // the number of subwindows until the node has its full share
	lost bool  // true if the node has reported that it lost its counters
}

// PeerShareOf estimates the share, in subwindow n, of the peer at position pos of r. k is the peer's last report, or nil.
func PeerShareOf(
	v *roster.View, b *table.Bucket, r *roster.Version, pos int, k *table.PeerState, n, limit int64,
) (o peerShare) {
	g, low := b.Grid(), rule.LowHash(&b.ID)
	o.full = r.Holding(low, pos, limit) * rule.Unit
	o.Base = o.full
	lostUnits, lostFor := v.Lost(r, pos, &b.ID, g, n, limit)
	// A reported share holds in its own subwindow, and for as long as the peer has said that it stays reduced.
	current := k != nil && n < k.N+max(int64(k.Wait), 1) && k.N < n+g.Subwindows
	restoredSince := current && k.Lost && v.Restored(r, pos)
	switch {
	case current && !restoredSince:
		// Use the share that the peer reported, unless the limit has changed since and the reported share was not reduced. In
		// that case, assume that the peer has its full share of the new limit.
		if k.Limit == limit || k.Base != r.Holding(low, pos, k.Limit)*rule.Unit {
			o.Base = k.Base
			o.wait = k.N + max(int64(k.Wait), 1) - n
			o.lost = k.Lost
		}
		if lostUnits > 0 { // the report may be older than the loss, which an heir gets without any change to the bucket
			o.Base = min(o.Base, o.full-lostUnits*rule.Unit)
			o.wait = max(o.wait, lostFor)
		}
	case lostUnits > 0:
		o.Base = o.full - lostUnits*rule.Unit
		o.wait = lostFor
	case r.From > g.Begin(g.First(n)):
		// The roster has changed in this window, so the peer keeps to the smaller of its two shares.
		before := v.Governing(g.Begin(g.First(n)))
		o.Base = min(o.full, before.Holding(low, before.Position(r.Peers[pos]), limit)*rule.Unit)
		o.wait = g.At(r.From-1) + g.Reach() - n
	}
	return o
}

// ReportsLoss reports whether the peer at position pos of r has said that it lacks its counters of b in subwindow n.
func ReportsLoss(v *roster.View, b *table.Bucket, r *roster.Version, pos int, n int64) bool {
	k := peerState(b, r.Peers[pos])
	return k != nil && k.Lost && PeerShareOf(v, b, r, pos, k, n, k.Limit).lost
}

// spare returns the milliunits that a peer with the share o has free in subwindow n. k is the peer's last report, or nil.
func (o *peerShare) spare(g rule.Grid, k *table.PeerState, n int64) int64 {
	if k == nil {
		return o.Base
	}
	_, load, net := k.SumWindow(g, n)
	return max(min(max(o.Base-load, 0), o.full)-net, 0)
}

// askable reports whether this node may ask the peer for a loan in subwindow n now. The result is false if the peer is suspected
// to be down, or has recently denied a loan for n. k is the peer's state, or nil.
func (ws *Windows) askable(b *table.Bucket, peer uint16, k *table.PeerState, n int64, t rule.Instant) bool {
	recentlyDenied := k != nil && t.Mono < k.BackoffUntil && k.AskSubwindow == n
	return !ws.Peers.At(peer).Avoid(b.Span, b.Alg, t.Mono) && !recentlyDenied
}

// peerSpare returns the milliunits that the peer at position pos of r can lend, according to its last update. It returns 0 if
// the position is this node's, or if the peer has left or may not be asked now.
func (ws *Windows) peerSpare(
	v *roster.View, b *table.Bucket, r *roster.Version, pos int, n, limit int64, t rule.Instant,
) int64 {
	k := peerState(b, r.Peers[pos])
	if pos == r.Self || r.Left(pos) || !ws.askable(b, r.Peers[pos], k, n, t) {
		return 0
	}
	o := PeerShareOf(v, b, r, pos, k, n, limit)
	if k != nil {
		o.Base += ws.peerRelief(b, k, n)
	}
	return o.spare(b.Grid(), k, n)
}

// spareElsewhere returns the milliunits that all peers together can lend, according to their last updates. To save time, it stops
// adding when the sum reaches the parameter enough.
func (ws *Windows) spareElsewhere(
	v *roster.View, b *table.Bucket, r *roster.Version, n, limit int64, t rule.Instant, enough int64,
) (sum int64) {
	for pos := 0; pos < len(r.Peers) && sum < enough; pos++ {
		sum += ws.peerSpare(v, b, r, pos, n, limit, t)
	}
	return sum
}

// chooseDonor returns the position in r of the peer to ask next, and the milliunits that this peer can spare. The position is
// -1 if no peer has spare units.
//
// It picks the peer with the most to spare, and skips peers whose answer is still awaited. A peer whose last answer never came is
// chosen last. Ties are broken by a hash of the bucket, the peer and this node, so that different nodes ask different peers.
func (ws *Windows) chooseDonor(
	v *roster.View, b *table.Bucket, r *roster.Version, n, limit int64, t rule.Instant,
) (pos int, spare int64) {
	var best int64
	var bestTie uint64
	pos = -1
	for i, peer := range r.Peers {
		k := peerState(b, peer)
		if k != nil && k.AskSeq != 0 {
			continue
		}
		has := ws.peerSpare(v, b, r, i, n, limit, t)
		score, tie := has, rule.Mix64(rule.LowHash(&b.ID)^r.Hashes[i]^ws.SelfHash)
		if k != nil && k.Unanswered {
			score = min(score, 1)
		}
		winsTie := score > 0 && score == best && tie < bestTie
		if score > best || winsTie {
			pos, spare = i, has
			best, bestTie = score, tie
		}
	}
	return pos, spare
}

// usedInWindow returns the milliunits used in the window that ends with subwindow n. The result own is this node's usage. The
// result all is the whole cluster's usage, according to the peers' last updates.
func (ws *Windows) usedInWindow(sh *table.Shard, v *roster.View, b *table.Bucket, n int64) (own, all int64) {
	g := b.Grid()
	if ownCountersOnly(v, b, n) {
		for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= g.First(n); i-- {
			if b.Subwindows[i].N <= n {
				own += b.Subwindows[i].Used
			}
		}
		own -= ws.tailOf(b, n).expired
	} else {
		var c wire.Counters
		ws.ownCounts(&c, sh, v, b, n)
		own, _, _ = c.SumWindow(g, n)
	}
	all = own
	for i := range b.Peers {
		if k := &b.Peers[i]; !slices.Contains(v.Leavers, k.Peer) { // skip removed nodes; their heirs report their usage
			all = min(all+ws.peerUsed(b, k, n), table.MaxSum)
		}
	}
	return own, all
}

// Remaining returns the whole units that the cluster has left in subwindow n, according to the peers' last updates.
func (ws *Windows) Remaining(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64) int64 {
	_, used := ws.usedInWindow(sh, v, b, n)
	return max(limit*rule.Unit-used, 0) / rule.Unit
}

// Forecast holds the milliunits that will be free if nothing more is spent. Index 0 is the current subwindow, and the other
// indexes are the following subwindows.
type Forecast [rule.MaxReach]int64

// add adds one node's free milliunits to f, a forecast that starts at subwindow n. The parameter o is the node's share. The
// parameter c holds the node's counters, and may be nil. Units that the node has borrowed but not used count as free, because it
// will return them to the lender.
func (f *Forecast) add(g rule.Grid, n int64, o peerShare, c *wire.Counters) {
	// The loop goes back in time, so each step adds one older subwindow to those that still count at index i.
	var held, unusedLoans int64
	for i := g.Reach() - 1; i >= 0; i-- {
		if c != nil {
			if age := c.N - g.First(n+i); age >= 0 && age < int64(c.Ages) {
				held += max(c.Subwindows[age].Net, 0)
				unusedLoans -= min(c.Subwindows[age].Net, 0)
			}
		}
		base := o.full
		if i < o.wait {
			base = o.Base
		}
		f[i] += min(max(base-held, 0), o.full) + unusedLoans
	}
}

// When returns the earliest time at which cost milliunits will be free, in Unix milliseconds. The parameter ms is the current
// time, and the result is never earlier. The parameter n is the subwindow that contains ms. The forecast must start there.
func (f *Forecast) When(g rule.Grid, n, cost, ms int64) int64 {
	i := int64(0)
	for i < g.Reach() && f[i] < cost {
		i++
	}
	return max(g.End(n+i-1), ms)
}

// ownForecast returns how much of this node's share will be free in subwindow n and in the following ones. The parameter s is the
// node's spendable in n.
func (ws *Windows) ownForecast(
	sh *table.Shard, v *roster.View, b *table.Bucket, s *spendable, n, limit int64,
) (f Forecast) {
	var c wire.Counters
	ws.ownCounts(&c, sh, v, b, n)
	o := peerShare{Base: s.base, full: s.base, wait: s.wait}
	if r := v.Governing(b.Grid().Begin(n)); s.wait > 0 {
		o.full = r.Holding(rule.LowHash(&b.ID), r.Self, limit) * rule.Unit
	}
	f.add(b.Grid(), n, o, &c)
	return f
}

// forecast returns how much of the whole limit will be free in subwindow n and in the following ones, if all nodes answer. The
// parameter s is what this node may spend in n. The result lost is true if the forecast lacks a lost share.
func (ws *Windows) forecast(
	sh *table.Shard, v *roster.View, b *table.Bucket, s *spendable, n, limit int64,
) (f Forecast, lost bool) {
	g := b.Grid()
	r := v.Governing(g.Begin(n))
	f = ws.ownForecast(sh, v, b, s, n, limit)
	lost = s.lost && r != nil && r.Self >= 0 // a node without a share has lost none
	if r == nil || b.Overflow {
		return f, lost
	}
	for pos, peer := range r.Peers {
		if pos == r.Self || r.Left(pos) {
			continue
		}
		k := peerState(b, peer)
		o := PeerShareOf(v, b, r, pos, k, n, limit)
		lost = lost || o.lost
		if k != nil {
			f.add(g, n, o, &k.Counters)
		} else {
			f.add(g, n, o, nil)
		}
	}
	// The log may know of a loss that no report shows, under any roster of this window.
	var checked *roster.Version
	for i := g.First(n); !lost && v.MayLack(g, n) && i <= n; i++ {
		r = v.Governing(g.Begin(i))
		if r == nil || r == checked {
			continue
		}
		checked = r
		for pos := range r.Peers {
			units, _ := v.Lost(r, pos, &b.ID, g, n, limit)
			lost = lost || units > 0
		}
	}
	return f, lost
}
