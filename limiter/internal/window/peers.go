package window

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

const (
	denyNanos    = int64(25e6)
	denyMaxNanos = int64(800e6)
	noUpdate     = -1 << 40
)

// peerState is what peer said; nil for nothing. know is in the order of peers, because in large clusters one decision looks at
// all of them.
func peerState(b *table.Bucket, peer uint16) *table.PeerState {
	if i := peerIndex(b, peer); i < len(b.Peers) && b.Peers[i].Peer == peer {
		return &b.Peers[i]
	}
	return nil
}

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

// EnsurePeer makes room for what is known of peer.
func EnsurePeer(b *table.Bucket, peer uint16) *table.PeerState {
	if k := peerState(b, peer); k != nil {
		return k
	}
	i := peerIndex(b, peer)
	b.Peers = slices.Insert(b.Peers, i, table.PeerState{Peer: peer, Counters: wire.Counters{N: noUpdate}})
	return &b.Peers[i]
}

// mergePeer takes over what a peer says, if it is news. It may change m.
func (ws *Windows) mergePeer(b *table.Bucket, peer uint16, h wire.Header, m *wire.Counters, t rule.Instant) *table.PeerState {
	g, k := b.Grid(), EnsurePeer(b, peer)
	if h.Inc < k.Inc || h.Inc == k.Inc && h.Seq <= k.Seq {
		return k
	}
	// What was said of a part that is yet to come, while one of the two clocks was ahead, gives way.
	if m.N < k.N && g.Begin(k.N) <= t.Millis+ws.SkewMillis {
		return k
	}
	if shift := m.N - k.N; shift >= 0 && shift <= g.Subwindows {
		m.Inexact |= k.Inexact << shift & (2<<g.Subwindows - 1)
		// A restart may have forgotten what the cluster knows; what was admitted stays admitted.
		for age := shift; age < min(int64(k.Ages)+shift, g.Subwindows+1); age++ {
			if used := k.Subwindows[age-shift].Used; used > m.Subwindows[age].Used {
				m.Set(age, used, m.Subwindows[age].Net)
				m.Inexact |= 1 << age
			}
		}
	}
	if h.Inc != k.Inc || m.N != k.N || m.Base-m.Subwindows[0].Net > k.Base-k.Subwindows[0].Net {
		k.Denied, k.BackoffUntil = 0, 0 // it may have something to spare again
	}
	if m.Limit == 0 {
		m.Limit = k.Limit
	}
	k.Inc, k.Seq, k.Counters = h.Inc, h.Seq, *m
	return k
}

// ownCounts fills c, which must be zero, with this node's counts up to part n. They include what it has inherited.
func (ws *Windows) ownCounts(c *wire.Counters, sh *table.Shard, v *roster.View, b *table.Bucket, n int64) {
	g := b.Grid()
	c.N = n
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= n-g.Subwindows; i-- {
		if w := &b.Subwindows[i]; w.N <= n {
			c.Set(n-w.N, w.Used, w.Net())
			c.Inexact |= uint32(rule.Bit(w.Inexact)) << (n - w.N)
		}
	}
	for age := g.Subwindows; age >= 0 && mayBeInherited(v, g, n-age); age-- {
		c.Inexact |= 1 << age
	}
	if ownCountersOnly(v, b) {
		return
	}
	var s usageBySubwindow
	if ws.collectUsage(&s, sh, v, b, n); s.foreign {
		c.Inexact = wire.AllInexact // other nodes may know the same units from the leaver too
		clear(c.Subwindows[:g.Subwindows])
		for i := range g.Subwindows {
			c.Set(g.Subwindows-1-i, s.used[i], s.net[i])
		}
	}
}

// ownCounters fills c, which must be zero, with what this node says of itself.
func (ws *Windows) ownCounters(c *wire.Counters, sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant) {
	s := ws.evaluate(sh, v, b, n, limit, t)
	ws.ownCounts(c, sh, v, b, n)
	c.Limit, c.Base, c.Wait, c.Lost = limit, s.base, uint8(s.wait), s.lost
}

// peerShare is a node's share as far as this node knows, in grains: base for the next wait parts, and full from then on.
type peerShare struct {
	Base, full, wait int64
	lost             bool
}

// peerShareOf is what is believed of the share of the peer at pos of r in part n. k is what the peer said, or nil.
func peerShareOf(v *roster.View, b *table.Bucket, r *roster.Version, pos int, k *table.PeerState, n, limit int64) (o peerShare) {
	g, low := b.Grid(), rule.LowHash(&b.ID)
	o.full = r.Holding(low, pos, limit) * rule.Unit
	o.Base = o.full
	switch {
	case k != nil && n < k.N+max(int64(k.Wait), 1) && k.N < n+g.Subwindows:
		// If the limit has changed since, the share has too. One that was held back stays so.
		if k.Limit == limit || k.Base != r.Holding(low, pos, k.Limit)*rule.Unit {
			o.Base, o.wait, o.lost = k.Base, k.N+max(int64(k.Wait), 1)-n, k.Lost
		}
	case r.From > g.Begin(g.First(n)):
		before := v.Governing(g.Begin(g.First(n)))
		o.Base = min(o.full, before.Holding(low, before.Position(r.Peers[pos]), limit)*rule.Unit)
		o.wait = g.At(r.From-1) + g.Subwindows - n
	}
	return o
}

// spare is the room in part n of a peer with this outlook.
func (o *peerShare) spare(g rule.Grid, k *table.PeerState, n int64) int64 {
	if k == nil {
		return o.Base
	}
	_, load, net := k.SumWindow(g, n)
	return max(min(max(o.Base-load, 0), o.full)-net, 0)
}

// askable reports whether a peer may be asked for part n now.
func (ws *Windows) askable(peer uint16, k *table.PeerState, n int64, t rule.Instant) bool {
	return !ws.Peers.At(peer).Suspect(t.Mono) && (k == nil || t.Mono >= k.BackoffUntil || k.AskSubwindow != n)
}

// peerSpare is how much the peer at pos can spare for this node now, or 0 if asking is pointless.
func (ws *Windows) peerSpare(v *roster.View, b *table.Bucket, r *roster.Version, pos int, n, limit int64, t rule.Instant) int64 {
	k := peerState(b, r.Peers[pos])
	if pos == r.Self || r.Left(pos) || !ws.askable(r.Peers[pos], k, n, t) {
		return 0
	}
	o := peerShareOf(v, b, r, pos, k, n, limit)
	return o.spare(b.Grid(), k, n)
}

// spareElsewhere is how much all peers together are believed to spare, counted up to enough.
func (ws *Windows) spareElsewhere(v *roster.View, b *table.Bucket, r *roster.Version, n, limit int64, t rule.Instant, enough int64) (sum int64) {
	for pos := 0; pos < len(r.Peers) && sum < enough; pos++ {
		sum += ws.peerSpare(v, b, r, pos, n, limit, t)
	}
	return sum
}

// chooseDonor picks the peer with the most to spare that owes no answer; between equals, by the bucket's order, turned by the asker,
// so that not all nodes ask the same one. A peer that just failed to answer comes last. pos is -1 if no peer has anything.
func (ws *Windows) chooseDonor(v *roster.View, b *table.Bucket, r *roster.Version, n, limit int64, t rule.Instant) (pos int, spare int64) {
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
		if score > best || score > 0 && score == best && tie < bestTie {
			pos, spare, best, bestTie = i, has, score, tie
		}
	}
	return pos, spare
}

// usedInWindow returns what this node, and what the whole cluster, is known to have used in the run that ends with part n.
func (ws *Windows) usedInWindow(sh *table.Shard, v *roster.View, b *table.Bucket, n int64) (own, all int64) {
	g := b.Grid()
	if ownCountersOnly(v, b) {
		for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= g.First(n); i-- {
			if b.Subwindows[i].N <= n {
				own += b.Subwindows[i].Used
			}
		}
	} else {
		var c wire.Counters
		ws.ownCounts(&c, sh, v, b, n)
		own, _, _ = c.SumWindow(g, n)
	}
	all = own
	for i := range b.Peers {
		if k := &b.Peers[i]; !slices.Contains(v.Leavers, k.Peer) { // an heir reports a leaver's use together with its own
			used, _, _ := k.SumWindow(g, n)
			all = min(all+used, table.MaxSum)
		}
	}
	return own, all
}

// remaining is how many units the cluster has left in part n as far as this node knows.
func (ws *Windows) remaining(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64) int64 {
	_, used := ws.usedInWindow(sh, v, b, n)
	return max(limit*rule.Unit-used, 0) / rule.Unit
}

// Forecast is how many grains are free in a part and in those after it, if nothing more is spent.
type Forecast [rule.SlidingSubwindows]int64

// add adds a node's share less its counts c, which may be nil. What is left of a loan counts as free, because it will go back.
func (f *Forecast) add(g rule.Grid, n int64, o peerShare, c *wire.Counters) {
	var held, left int64
	for i := g.Subwindows - 1; i >= 0; i-- {
		if c != nil {
			if age := c.N - g.First(n+i); age >= 0 && age < int64(c.Ages) {
				held += max(c.Subwindows[age].Net, 0)
				left -= min(c.Subwindows[age].Net, 0)
			}
		}
		base := o.full
		if i < o.wait {
			base = o.Base
		}
		f[i] += min(max(base-held, 0), o.full) + left
	}
}

// When returns the first time from ms on at which cost grains are free. Part n holds ms.
func (f *Forecast) When(g rule.Grid, n, cost, ms int64) int64 {
	i := int64(0)
	for i < g.Subwindows && f[i] < cost {
		i++
	}
	return max(g.End(n+i-1), ms)
}

// ownForecast is the forecast of this node's share from part n on.
func (ws *Windows) ownForecast(sh *table.Shard, v *roster.View, b *table.Bucket, s *allowance, n, limit int64) (f Forecast) {
	var c wire.Counters
	ws.ownCounts(&c, sh, v, b, n)
	o := peerShare{Base: s.base, full: s.base, wait: s.wait}
	if r := v.Governing(b.Grid().Begin(n)); s.wait > 0 {
		o.full = r.Holding(rule.LowHash(&b.ID), r.Self, limit) * rule.Unit
	}
	f.add(b.Grid(), n, o, &c)
	return f
}

// retryMillis is the time at which cost grains would pass, if nothing else were spent.
func (ws *Windows) retryMillis(sh *table.Shard, v *roster.View, b *table.Bucket, s *allowance, limit, cost int64, t rule.Instant) int64 {
	g := b.Grid()
	n := g.At(t.Millis)
	f := ws.ownForecast(sh, v, b, s, n, limit)
	if r := v.Governing(g.Begin(n)); r != nil && !b.Overflow {
		for pos, peer := range r.Peers {
			if pos == r.Self || r.Left(pos) || ws.Absent(v, peer, t) {
				continue
			}
			if k := peerState(b, peer); k != nil {
				f.add(g, n, peerShareOf(v, b, r, pos, k, n, limit), &k.Counters)
			} else {
				f.add(g, n, peerShareOf(v, b, r, pos, nil, n, limit), nil)
			}
		}
	}
	return f.When(g, n, cost, t.Millis)
}
