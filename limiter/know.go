package limiter

import "slices"

// toldParts is how many parts a node tells of: one more than a run, for a receiver whose clock is still in the part before.
const toldParts = slidingParts + 1

// counters is what a node says of itself for one bucket: knowledge, never a right. It tells whom to ask, what Remaining is, and
// when asking is pointless. All but the limit is in grains.
type counters struct {
	n     int64 // the newest part
	limit int64
	base  int64 // base, wait and lost are those of its standing in part n
	wait  uint8
	lost  bool
	vague uint32 // a bit for each of the parts: see audit.go
	ages  int    // parts[ages:] are zero
	// parts[i] is part n−i.
	parts [toldParts]struct{ used, net int64 }
}

const allVague = 1<<toldParts - 1

// set notes the counts of a part.
func (c *counters) set(age, used, net int64) {
	if used != 0 || net != 0 {
		c.parts[age].used, c.parts[age].net, c.ages = used, net, max(c.ages, int(age)+1)
	}
}

// run returns, for the run that ends with part n, what was used, the load of the parts before n, and the net of n.
func (c *counters) run(g grid, n int64) (used, load, net int64) {
	for age := max(c.n-n, 0); age < min(c.n-n+g.parts, int64(c.ages)); age++ {
		p := &c.parts[age]
		if used += p.used; c.n-age == n {
			net = p.net
		} else {
			load += max(p.net, 0)
		}
	}
	return used, load, net
}

// known is what a peer last said of a bucket, and how this node's asks to it stand.
type known struct {
	peer   uint16
	denied uint8 // answers in a row that gave nothing, though the peer had something
	owing  bool  // the last ask has had no answer
	inc    uint64
	seq    uint64 // of the packet that the counters came in; a lower one is old news
	// The last ask: its sequence (0 once it is answered or given up), part, grains and monotonic time.
	askSeq                    uint64
	askPart, askWant, askSent int64
	// quietTo is the monotonic time before which the peer is not asked again for askPart.
	quietTo int64
	counters
}

const (
	denyNanos    = int64(25e6)
	denyMaxNanos = int64(800e6)
	neverTold    = -1 << 40
)

// knowledge is what peer said; nil for nothing. know is in the order of peers, because in large clusters one decision looks at
// all of them.
func (b *bucket) knowledge(peer uint16) *known {
	if i := b.knowAt(peer); i < len(b.know) && b.know[i].peer == peer {
		return &b.know[i]
	}
	return nil
}

func (b *bucket) knowAt(peer uint16) int {
	lo, hi := 0, len(b.know)
	for lo < hi {
		if mid := (lo + hi) / 2; b.know[mid].peer < peer {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// learn makes room for what is known of peer.
func (b *bucket) learn(peer uint16) *known {
	if k := b.knowledge(peer); k != nil {
		return k
	}
	i := b.knowAt(peer)
	b.know = slices.Insert(b.know, i, known{peer: peer, counters: counters{n: neverTold}})
	return &b.know[i]
}

// believe takes over what a peer says, if it is news. It may change m.
func (l *windows) believe(b *bucket, peer uint16, h header, m *counters, t instant) *known {
	g, k := b.grid(), b.learn(peer)
	if h.inc < k.inc || h.inc == k.inc && h.seq <= k.seq {
		return k
	}
	// What was said of a part that is yet to come, while one of the two clocks was ahead, gives way.
	if m.n < k.n && g.begin(k.n) <= t.ms+l.skewMillis {
		return k
	}
	if shift := m.n - k.n; shift >= 0 && shift <= g.parts {
		m.vague |= k.vague << shift & (2<<g.parts - 1)
		// A restart may have forgotten what the cluster knows; what was admitted stays admitted.
		for age := shift; age < min(int64(k.ages)+shift, g.parts+1); age++ {
			if used := k.parts[age-shift].used; used > m.parts[age].used {
				m.set(age, used, m.parts[age].net)
				m.vague |= 1 << age
			}
		}
	}
	if h.inc != k.inc || m.n != k.n || m.base-m.parts[0].net > k.base-k.parts[0].net {
		k.denied, k.quietTo = 0, 0 // it may have something to spare again
	}
	if m.limit == 0 {
		m.limit = k.limit
	}
	k.inc, k.seq, k.counters = h.inc, h.seq, *m
	return k
}

// ownCounts fills c, which must be zero, with this node's counts up to part n. They include what it has inherited.
func (l *windows) ownCounts(c *counters, sh *shard, v *view, b *bucket, n int64) {
	g := b.grid()
	c.n = n
	for i := len(b.wins) - 1; i >= 0 && b.wins[i].n >= n-g.parts; i-- {
		if w := &b.wins[i]; w.n <= n {
			c.set(n-w.n, w.used, w.net())
			c.vague |= uint32(btou(w.vague)) << (n - w.n)
		}
	}
	for age := g.parts; age >= 0 && v.inheritedPart(g, n-age); age-- {
		c.vague |= 1 << age
	}
	if v.plain(b) {
		return
	}
	var s sheet
	if l.fill(&s, sh, v, b, n); s.foreign {
		c.vague = allVague // other nodes may know the same units from the leaver too
		clear(c.parts[:g.parts])
		for i := range g.parts {
			c.set(g.parts-1-i, s.used[i], s.net[i])
		}
	}
}

// ownCounters fills c, which must be zero, with what this node says of itself.
func (l *windows) ownCounters(c *counters, sh *shard, v *view, b *bucket, n, limit int64, t instant) {
	s := l.stand(sh, v, b, n, limit, t)
	l.ownCounts(c, sh, v, b, n)
	c.limit, c.base, c.wait, c.lost = limit, s.base, uint8(s.wait), s.lost
}

// outlook is a node's share as far as this node knows, in grains: base for the next wait parts, and full from then on.
type outlook struct {
	base, full, wait int64
	lost             bool
}

// outlookOf is what is believed of the share of the peer at pos of r in part n. k is what the peer said, or nil.
func outlookOf(v *view, b *bucket, r *rosterView, pos int, k *known, n, limit int64) (o outlook) {
	g, low := b.grid(), b.id.low()
	o.full = r.holding(low, pos, limit) * grains
	o.base = o.full
	switch {
	case k != nil && n < k.n+max(int64(k.wait), 1) && k.n < n+g.parts:
		// If the limit has changed since, the share has too. One that was held back stays so.
		if k.limit == limit || k.base != r.holding(low, pos, k.limit)*grains {
			o.base, o.wait, o.lost = k.base, k.n+max(int64(k.wait), 1)-n, k.lost
		}
	case r.from > g.begin(g.first(n)):
		before := v.governing(g.begin(g.first(n)))
		o.base = min(o.full, before.holding(low, before.position(r.peers[pos]), limit)*grains)
		o.wait = g.at(r.from-1) + g.parts - n
	}
	return o
}

// spare is the room in part n of a peer with this outlook.
func (o *outlook) spare(g grid, k *known, n int64) int64 {
	if k == nil {
		return o.base
	}
	_, load, net := k.run(g, n)
	return max(min(max(o.base-load, 0), o.full)-net, 0)
}

// askable reports whether a peer may be asked for part n now.
func (l *windows) askable(peer uint16, k *known, n int64, t instant) bool {
	return !l.peers.at(peer).suspect(t.mono) && (k == nil || t.mono >= k.quietTo || k.askPart != n)
}

// believed is how much the peer at pos can spare for this node now, or 0 if asking is pointless.
func (l *windows) believed(v *view, b *bucket, r *rosterView, pos int, n, limit int64, t instant) int64 {
	k := b.knowledge(r.peers[pos])
	if pos == r.self || r.left(pos) || !l.askable(r.peers[pos], k, n, t) {
		return 0
	}
	o := outlookOf(v, b, r, pos, k, n, limit)
	return o.spare(b.grid(), k, n)
}

// elsewhere is how much all peers together are believed to spare, counted up to enough.
func (l *windows) elsewhere(v *view, b *bucket, r *rosterView, n, limit int64, t instant, enough int64) (sum int64) {
	for pos := 0; pos < len(r.peers) && sum < enough; pos++ {
		sum += l.believed(v, b, r, pos, n, limit, t)
	}
	return sum
}

// choose picks the peer with the most to spare that owes no answer; between equals, by the bucket's order, turned by the asker,
// so that not all nodes ask the same one. A peer that just failed to answer comes last. pos is -1 if no peer has anything.
func (l *windows) choose(v *view, b *bucket, r *rosterView, n, limit int64, t instant) (pos int, spare int64) {
	var best int64
	var bestTie uint64
	pos = -1
	for i, peer := range r.peers {
		k := b.knowledge(peer)
		if k != nil && k.askSeq != 0 {
			continue
		}
		has := l.believed(v, b, r, i, n, limit, t)
		score, tie := has, mix64(b.id.low()^r.hashes[i]^l.selfHash)
		if k != nil && k.owing {
			score = min(score, 1)
		}
		if score > best || score > 0 && score == best && tie < bestTie {
			pos, spare, best, bestTie = i, has, score, tie
		}
	}
	return pos, spare
}

// usedInRun returns what this node, and what the whole cluster, is known to have used in the run that ends with part n.
func (l *windows) usedInRun(sh *shard, v *view, b *bucket, n int64) (own, all int64) {
	g := b.grid()
	if v.plain(b) {
		for i := len(b.wins) - 1; i >= 0 && b.wins[i].n >= g.first(n); i-- {
			if b.wins[i].n <= n {
				own += b.wins[i].used
			}
		}
	} else {
		var c counters
		l.ownCounts(&c, sh, v, b, n)
		own, _, _ = c.run(g, n)
	}
	all = own
	for i := range b.know {
		if k := &b.know[i]; !slices.Contains(v.leavers, k.peer) { // an heir reports a leaver's use together with its own
			used, _, _ := k.run(g, n)
			all = min(all+used, maxSum)
		}
	}
	return own, all
}

// remaining is how many units the cluster has left in part n as far as this node knows.
func (l *windows) remaining(sh *shard, v *view, b *bucket, n, limit int64) int64 {
	_, used := l.usedInRun(sh, v, b, n)
	return max(limit*grains-used, 0) / grains
}

// forecast is how many grains are free in a part and in those after it, if nothing more is spent.
type forecast [slidingParts]int64

// add adds a node's share less its counts c, which may be nil. What is left of a loan counts as free, because it will go back.
func (f *forecast) add(g grid, n int64, o outlook, c *counters) {
	var held, left int64
	for i := g.parts - 1; i >= 0; i-- {
		if c != nil {
			if age := c.n - g.first(n+i); age >= 0 && age < int64(c.ages) {
				held += max(c.parts[age].net, 0)
				left -= min(c.parts[age].net, 0)
			}
		}
		base := o.full
		if i < o.wait {
			base = o.base
		}
		f[i] += min(max(base-held, 0), o.full) + left
	}
}

// when returns the first time from ms on at which cost grains are free. Part n holds ms.
func (f *forecast) when(g grid, n, cost, ms int64) int64 {
	i := int64(0)
	for i < g.parts && f[i] < cost {
		i++
	}
	return max(g.end(n+i-1), ms)
}

// ownForecast is the forecast of this node's share from part n on.
func (l *windows) ownForecast(sh *shard, v *view, b *bucket, s *standing, n, limit int64) (f forecast) {
	var c counters
	l.ownCounts(&c, sh, v, b, n)
	o := outlook{base: s.base, full: s.base, wait: s.wait}
	if r := v.governing(b.grid().begin(n)); s.wait > 0 {
		o.full = r.holding(b.id.low(), r.self, limit) * grains
	}
	f.add(b.grid(), n, o, &c)
	return f
}

// retryMillis is the time at which cost grains would pass, if nothing else were spent.
func (l *windows) retryMillis(sh *shard, v *view, b *bucket, s *standing, limit, cost int64, t instant) int64 {
	g := b.grid()
	n := g.at(t.ms)
	f := l.ownForecast(sh, v, b, s, n, limit)
	if r := v.governing(g.begin(n)); r != nil && !b.cell {
		for pos, peer := range r.peers {
			if pos == r.self || r.left(pos) || l.absent(v, peer, t) {
				continue
			}
			if k := b.knowledge(peer); k != nil {
				f.add(g, n, outlookOf(v, b, r, pos, k, n, limit), &k.counters)
			} else {
				f.add(g, n, outlookOf(v, b, r, pos, nil, n, limit), nil)
			}
		}
	}
	return f.when(g, n, cost, t.ms)
}
