package limiter

import "slices"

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
	// searchPause is how long a node does not search after a request has waited in vain. It doubles up to maxVainSearches times.
	searchPause     = int64(100e6)
	maxVainSearches = 5
	// repeatNanos is the least time between two repetitions of a bucket's cells.
	repeatNanos = int64(4e6)
)

// holders calls visit for each other node that has a share in a run that holds part n, with the last roster that names it.
func (v *view) holders(g grid, n int64, visit func(r *rosterView, pos int)) {
	last := v.place(g.begin(n))
	for i := max(v.place(g.begin(g.first(n))), 0); i <= last; i++ {
		r := &v.rosters[i]
		for pos, peer := range r.peers {
			skip := pos == r.self || r.left(pos)
			for j := i + 1; j <= last && !skip; j++ {
				skip = v.rosters[j].position(peer) >= 0
			}
			if !skip {
				visit(r, pos)
			}
		}
	}
}

// worthSearch reports whether need grains are among the left ones in part n, once the shares that are out of reach are taken off.
func (l *windows) worthSearch(v *view, b *bucket, s *standing, n, limit, left, need int64, t instant) bool {
	if left < need || t.mono < b.ask.searchFrom {
		return false
	}
	g := b.grid()
	now := v.governing(g.begin(n))
	if s.lost {
		left -= now.holding(b.id.low(), now.self, limit) * grains
	}
	reachable := false
	v.holders(g, n, func(r *rosterView, pos int) {
		peer := r.peers[pos]
		k := b.knowledge(peer)
		o := outlookOf(v, b, r, pos, k, n, limit)
		switch {
		case o.lost:
			left -= o.full
		case !l.askable(peer, k, n, t) || r != now && t.mono-l.peers.at(peer).heardAt.Load() > aliveNanos:
			left -= o.spare(g, k, n)
		default:
			reachable = true
		}
	})
	return reachable && left >= need
}

// waitedInVain pauses the searches for b.
func (b *bucket) waitedInVain(t instant) {
	if t.mono >= b.ask.searchFrom && t.mono < b.ask.searchedAt+staleNanos && b.ask.searchedAt != 0 {
		b.ask.searchFrom = t.mono + searchPause<<b.ask.vain
		b.ask.vain = min(b.ask.vain+1, maxVainSearches)
	}
}

// release passes on what is stranded here in part n. For a search, it also repeats the cells of the run.
func (l *windows) release(sh *shard, v *view, b *bucket, n, limit int64, search bool, t instant, out *outbox) {
	if b.cell || l.barred(sh, v, b, n, t) != 0 {
		return
	}
	g := b.grid()
	if search && t.mono >= b.ask.repeatFrom {
		b.ask.repeatFrom = t.mono + repeatNanos
		l.repeat(b, n, t, out)
	}
	if g.parts == 1 {
		return
	}
	var s sheet
	lost := l.lostFor(v, b, n) > 0
	if lost {
		l.fill(&s, sh, &view{}, b, n) // without the inheritance
	} else {
		l.fill(&s, sh, v, b, n)
	}
	for i, net := range s.net[:g.parts-1] {
		if j := s.first + int64(i); net < 0 && !b.awaits(j) {
			l.returnRest(sh, b, j, whole(-net), search, t, out)
		}
	}
	if lost || v.governing(g.begin(n)).from <= g.begin(s.first) {
		return
	}
	for c := s.first + 1; c <= n; c++ {
		if before, after := v.governing(g.begin(c-1)), v.governing(g.begin(c)); before != after && before != nil {
			l.grant(sh, v, b, c, n, limit, t, out)
		}
	}
}

// returnRest gives rest grains of part j back to the donors. A restart or a leave forgets who they were; in a search, the rest
// then goes to any node that has a load in that part.
func (l *windows) returnRest(sh *shard, b *bucket, j, rest int64, search bool, t instant, out *outbox) {
	w := l.window(b, j)
	if w == nil {
		return
	}
	for pass := range 1 + btou(search) {
		for i := range b.know {
			k := &b.know[i]
			x := w.owed(k.peer)
			if pass == 1 {
				_, _, x = k.run(b.grid(), j)
			}
			to := cell{peer: k.peer, inc: l.peers.at(k.peer).inc.Load(), out: true}
			if x = min(x, rest); x > 0 && l.hand(sh, b, w, to, x, t, out) {
				rest -= x
				if l.off&debitReturns != 0 {
					w.given -= x
				}
			}
		}
	}
}

// owed is what a peer has lent in this part, less what went back.
func (w *window) owed(peer uint16) (sum int64) {
	for _, c := range w.cells {
		switch {
		case c.peer != peer || c.kind != cellLoan:
		case c.out:
			sum -= c.value
		default:
			sum += c.value
		}
	}
	return sum
}

// grant hands over, in part n, what this node's share shrank by with the roster of part c, as far as the earlier runs leave it.
// All losses and all gains are lined up in the rosters' order, so that each node knows whose gain its loss is.
func (l *windows) grant(sh *shard, v *view, b *bucket, c, n, limit int64, t instant, out *outbox) {
	g, low := b.grid(), b.id.low()
	before, after := v.governing(g.begin(c-1)), v.governing(g.begin(c))
	more := func(r, than *rosterView, pos int) int64 {
		return max(r.holding(low, pos, limit)-than.holding(low, than.position(r.peers[pos]), limit), 0) * grains
	}
	if before.self < 0 || more(before, after, before.self) == 0 {
		return
	}
	var s sheet
	l.fill(&s, sh, v, b, n)
	free := l.runs(&s, v, b, limit)
	spare := whole(slices.Min(free[:c-s.first]) - max(free[c-s.first], s.net[g.parts-1], 0))
	if spare <= 0 {
		return
	}
	var from int64
	for pos := range before.self {
		from += more(before, after, pos)
	}
	to := from + more(before, after, before.self)
	w := l.window(b, c-1)
	for pos := 0; pos < len(after.peers) && w != nil; pos++ {
		gain := more(after, before, pos)
		x := min(to, gain) - max(from, 0)
		from, to = from-gain, to-gain
		key := cell{peer: after.peers[pos], kind: cellGrant, out: true, after: uint8(n - w.n)}
		if x = min(x-w.value(key), spare); x > 0 && l.hand(sh, b, w, key, x, t, out) {
			spare -= x
			if l.off&debitGrants != 0 {
				w.given -= x
			}
		}
	}
}

// hand debits x grains and sends them unasked. It reports whether it could.
func (l *windows) hand(sh *shard, b *bucket, w *window, to cell, x int64, t instant, out *outbox) bool {
	if l.peers.at(to.peer).suspect(t.mono) {
		return false
	}
	c := l.debit(sh, b, w, to, x)
	if c != nil {
		l.sendGifts(b, to.peer, []gift{{w.n, *c}}, t, out)
	}
	return c != nil
}

// repeat sends this node's cells of the run that ends with part n once more.
func (l *windows) repeat(b *bucket, n int64, t instant, out *outbox) {
	var all []gift
	for i := range b.wins {
		w := &b.wins[i]
		for _, c := range w.cells {
			if c.out && w.n >= b.grid().first(n) && w.n <= n {
				all = append(all, gift{w.n, c})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b gift) int { return int(a.peer) - int(b.peer) })
	for len(all) > 0 {
		count := 1
		for count < min(len(all), maxGifts) && all[count].peer == all[0].peer {
			count++
		}
		l.sendGifts(b, all[0].peer, all[:count], t, out)
		all = all[count:]
	}
}

func (l *windows) sendGifts(b *bucket, peer uint16, gifts []gift, t instant, out *outbox) {
	m := giftMessage{receiver: l.peers.at(peer).hash, bucketName: b.name(gifts[0].n), limit: b.limit, gifts: gifts}
	m.vague = slices.ContainsFunc(b.wins, func(w window) bool { return w.vague }) ||
		l.view.Load().inheritedPart(b.grid(), b.grid().first(m.n))
	out.add(peer, func(buf []byte) []byte {
		return appendGifts(buf, l.header(typeGifts, t), &m)
	})
}

// onGifts processes cells that came unasked.
func (l *windows) onGifts(t instant, from uint16, h header, m *giftMessage) {
	sh := &l.shards[shardOf(&m.id)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	defer l.trim(sh, t.mono)
	b := l.named(sh, &m.bucketName, m.limit, t)
	if b == nil {
		return
	}
	for _, x := range m.gifts {
		// A grant is part of the share, so it holds for every incarnation.
		if x.kind == cellGrant || x.inc == l.inc {
			x.peer, x.inc = from, h.inc
			l.credit(sh, b, x, m.vague || m.limit != b.limit)
		}
	}
}
