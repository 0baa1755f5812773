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
	neverTold    = -1 << 40
)

// knowledge is what peer said; nil for nothing. know is in the order of peers, because in large clusters one decision looks at
// all of them.
func knowledge(b *table.Bucket, peer uint16) *table.Known {
	if i := knowAt(b, peer); i < len(b.Know) && b.Know[i].Peer == peer {
		return &b.Know[i]
	}
	return nil
}

func knowAt(b *table.Bucket, peer uint16) int {
	lo, hi := 0, len(b.Know)
	for lo < hi {
		if mid := (lo + hi) / 2; b.Know[mid].Peer < peer {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// Learn makes room for what is known of peer.
func Learn(b *table.Bucket, peer uint16) *table.Known {
	if k := knowledge(b, peer); k != nil {
		return k
	}
	i := knowAt(b, peer)
	b.Know = slices.Insert(b.Know, i, table.Known{Peer: peer, Counters: wire.Counters{N: neverTold}})
	return &b.Know[i]
}

// believe takes over what a peer says, if it is news. It may change m.
func (ws *Windows) believe(b *table.Bucket, peer uint16, h wire.Header, m *wire.Counters, t rule.Instant) *table.Known {
	g, k := b.Grid(), Learn(b, peer)
	if h.Inc < k.Inc || h.Inc == k.Inc && h.Seq <= k.Seq {
		return k
	}
	// What was said of a part that is yet to come, while one of the two clocks was ahead, gives way.
	if m.N < k.N && g.Begin(k.N) <= t.Millis+ws.SkewMillis {
		return k
	}
	if shift := m.N - k.N; shift >= 0 && shift <= g.Parts {
		m.Vague |= k.Vague << shift & (2<<g.Parts - 1)
		// A restart may have forgotten what the cluster knows; what was admitted stays admitted.
		for age := shift; age < min(int64(k.Ages)+shift, g.Parts+1); age++ {
			if used := k.Parts[age-shift].Used; used > m.Parts[age].Used {
				m.Set(age, used, m.Parts[age].Net)
				m.Vague |= 1 << age
			}
		}
	}
	if h.Inc != k.Inc || m.N != k.N || m.Base-m.Parts[0].Net > k.Base-k.Parts[0].Net {
		k.Denied, k.QuietTo = 0, 0 // it may have something to spare again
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
	for i := len(b.Wins) - 1; i >= 0 && b.Wins[i].N >= n-g.Parts; i-- {
		if w := &b.Wins[i]; w.N <= n {
			c.Set(n-w.N, w.Used, w.Net())
			c.Vague |= uint32(rule.Bit(w.Vague)) << (n - w.N)
		}
	}
	for age := g.Parts; age >= 0 && inheritedPart(v, g, n-age); age-- {
		c.Vague |= 1 << age
	}
	if plain(v, b) {
		return
	}
	var s sheet
	if ws.fill(&s, sh, v, b, n); s.foreign {
		c.Vague = wire.AllVague // other nodes may know the same units from the leaver too
		clear(c.Parts[:g.Parts])
		for i := range g.Parts {
			c.Set(g.Parts-1-i, s.used[i], s.net[i])
		}
	}
}

// ownCounters fills c, which must be zero, with what this node says of itself.
func (ws *Windows) ownCounters(c *wire.Counters, sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant) {
	s := ws.stand(sh, v, b, n, limit, t)
	ws.ownCounts(c, sh, v, b, n)
	c.Limit, c.Base, c.Wait, c.Lost = limit, s.base, uint8(s.wait), s.lost
}

// outlook is a node's share as far as this node knows, in grains: base for the next wait parts, and full from then on.
type outlook struct {
	Base, full, wait int64
	lost             bool
}

// outlookOf is what is believed of the share of the peer at pos of r in part n. k is what the peer said, or nil.
func outlookOf(v *roster.View, b *table.Bucket, r *roster.RosterView, pos int, k *table.Known, n, limit int64) (o outlook) {
	g, low := b.Grid(), rule.LowHash(&b.ID)
	o.full = r.Holding(low, pos, limit) * rule.Grains
	o.Base = o.full
	switch {
	case k != nil && n < k.N+max(int64(k.Wait), 1) && k.N < n+g.Parts:
		// If the limit has changed since, the share has too. One that was held back stays so.
		if k.Limit == limit || k.Base != r.Holding(low, pos, k.Limit)*rule.Grains {
			o.Base, o.wait, o.lost = k.Base, k.N+max(int64(k.Wait), 1)-n, k.Lost
		}
	case r.From > g.Begin(g.First(n)):
		before := v.Governing(g.Begin(g.First(n)))
		o.Base = min(o.full, before.Holding(low, before.Position(r.Peers[pos]), limit)*rule.Grains)
		o.wait = g.At(r.From-1) + g.Parts - n
	}
	return o
}

// spare is the room in part n of a peer with this outlook.
func (o *outlook) spare(g rule.Grid, k *table.Known, n int64) int64 {
	if k == nil {
		return o.Base
	}
	_, load, net := k.Run(g, n)
	return max(min(max(o.Base-load, 0), o.full)-net, 0)
}

// askable reports whether a peer may be asked for part n now.
func (ws *Windows) askable(peer uint16, k *table.Known, n int64, t rule.Instant) bool {
	return !ws.Peers.At(peer).Suspect(t.Mono) && (k == nil || t.Mono >= k.QuietTo || k.AskPart != n)
}

// believed is how much the peer at pos can spare for this node now, or 0 if asking is pointless.
func (ws *Windows) believed(v *roster.View, b *table.Bucket, r *roster.RosterView, pos int, n, limit int64, t rule.Instant) int64 {
	k := knowledge(b, r.Peers[pos])
	if pos == r.Self || r.Left(pos) || !ws.askable(r.Peers[pos], k, n, t) {
		return 0
	}
	o := outlookOf(v, b, r, pos, k, n, limit)
	return o.spare(b.Grid(), k, n)
}

// elsewhere is how much all peers together are believed to spare, counted up to enough.
func (ws *Windows) elsewhere(v *roster.View, b *table.Bucket, r *roster.RosterView, n, limit int64, t rule.Instant, enough int64) (sum int64) {
	for pos := 0; pos < len(r.Peers) && sum < enough; pos++ {
		sum += ws.believed(v, b, r, pos, n, limit, t)
	}
	return sum
}

// choose picks the peer with the most to spare that owes no answer; between equals, by the bucket's order, turned by the asker,
// so that not all nodes ask the same one. A peer that just failed to answer comes last. pos is -1 if no peer has anything.
func (ws *Windows) choose(v *roster.View, b *table.Bucket, r *roster.RosterView, n, limit int64, t rule.Instant) (pos int, spare int64) {
	var best int64
	var bestTie uint64
	pos = -1
	for i, peer := range r.Peers {
		k := knowledge(b, peer)
		if k != nil && k.AskSeq != 0 {
			continue
		}
		has := ws.believed(v, b, r, i, n, limit, t)
		score, tie := has, rule.Mix64(rule.LowHash(&b.ID)^r.Hashes[i]^ws.SelfHash)
		if k != nil && k.Owing {
			score = min(score, 1)
		}
		if score > best || score > 0 && score == best && tie < bestTie {
			pos, spare, best, bestTie = i, has, score, tie
		}
	}
	return pos, spare
}

// usedInRun returns what this node, and what the whole cluster, is known to have used in the run that ends with part n.
func (ws *Windows) usedInRun(sh *table.Shard, v *roster.View, b *table.Bucket, n int64) (own, all int64) {
	g := b.Grid()
	if plain(v, b) {
		for i := len(b.Wins) - 1; i >= 0 && b.Wins[i].N >= g.First(n); i-- {
			if b.Wins[i].N <= n {
				own += b.Wins[i].Used
			}
		}
	} else {
		var c wire.Counters
		ws.ownCounts(&c, sh, v, b, n)
		own, _, _ = c.Run(g, n)
	}
	all = own
	for i := range b.Know {
		if k := &b.Know[i]; !slices.Contains(v.Leavers, k.Peer) { // an heir reports a leaver's use together with its own
			used, _, _ := k.Run(g, n)
			all = min(all+used, table.MaxSum)
		}
	}
	return own, all
}

// remaining is how many units the cluster has left in part n as far as this node knows.
func (ws *Windows) remaining(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64) int64 {
	_, used := ws.usedInRun(sh, v, b, n)
	return max(limit*rule.Grains-used, 0) / rule.Grains
}

// Forecast is how many grains are free in a part and in those after it, if nothing more is spent.
type Forecast [rule.SlidingParts]int64

// add adds a node's share less its counts c, which may be nil. What is left of a loan counts as free, because it will go back.
func (f *Forecast) add(g rule.Grid, n int64, o outlook, c *wire.Counters) {
	var held, left int64
	for i := g.Parts - 1; i >= 0; i-- {
		if c != nil {
			if age := c.N - g.First(n+i); age >= 0 && age < int64(c.Ages) {
				held += max(c.Parts[age].Net, 0)
				left -= min(c.Parts[age].Net, 0)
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
	for i < g.Parts && f[i] < cost {
		i++
	}
	return max(g.End(n+i-1), ms)
}

// ownForecast is the forecast of this node's share from part n on.
func (ws *Windows) ownForecast(sh *table.Shard, v *roster.View, b *table.Bucket, s *standing, n, limit int64) (f Forecast) {
	var c wire.Counters
	ws.ownCounts(&c, sh, v, b, n)
	o := outlook{Base: s.base, full: s.base, wait: s.wait}
	if r := v.Governing(b.Grid().Begin(n)); s.wait > 0 {
		o.full = r.Holding(rule.LowHash(&b.ID), r.Self, limit) * rule.Grains
	}
	f.add(b.Grid(), n, o, &c)
	return f
}

// retryMillis is the time at which cost grains would pass, if nothing else were spent.
func (ws *Windows) retryMillis(sh *table.Shard, v *roster.View, b *table.Bucket, s *standing, limit, cost int64, t rule.Instant) int64 {
	g := b.Grid()
	n := g.At(t.Millis)
	f := ws.ownForecast(sh, v, b, s, n, limit)
	if r := v.Governing(g.Begin(n)); r != nil && !b.Cell {
		for pos, peer := range r.Peers {
			if pos == r.Self || r.Left(pos) || ws.Absent(v, peer, t) {
				continue
			}
			if k := knowledge(b, peer); k != nil {
				f.add(g, n, outlookOf(v, b, r, pos, k, n, limit), &k.Counters)
			} else {
				f.add(g, n, outlookOf(v, b, r, pos, nil, n, limit), nil)
			}
		}
	}
	return f.When(g, n, cost, t.Millis)
}
