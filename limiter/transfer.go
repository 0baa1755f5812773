package limiter

import "math/bits"

// A node asks for all that its waiting requests lack, at as many peers at once as that takes. It has one ask under way to each. The
// donor gives what is wanted, and something extra for the requests to come, up to half of what it can spare. Peers that are silent
// (peers.go) or keep what they have are left alone for a growing time.

const (
	// askAgainNanos is how long an answer is awaited before the ask is repeated, to another peer if there is one.
	askAgainNanos = int64(5e6)
	// A share of at least aheadShare is asked for ahead of need once less than 1/aheadDivisor of it is left; with smaller
	// shares that does more harm than good. aheadNanos is the pause between two such asks.
	aheadShare, aheadDivisor = 64, 8
	aheadNanos               = int64(10e6)
	// pollNanos is the least time between two asks to a peer that is believed to have nothing.
	pollNanos = int64(1e6)
	// maxRounds bounds how often answers make one request ask again. After that only its timer does.
	maxRounds = 32
	// Beyond wakePeers, an answer that only brings counters wakes no request: each look goes through all peers.
	wakePeers = 32
	// maxWaiters bounds the requests that wait for one bucket; further ones are refused at once.
	maxWaiters = 4096
)

// seek asks for what the refused charges lack. If the peers are not believed to have enough for this request and for those
// already waiting, the request is refused at once. Only the hopeless charges then stay refused, because the other policies do
// not object.
func (l *ledger) seek(v *view, charges []Charge, verdicts []Verdict, t instant, w *waiter, out *outbox) bool {
	if !w.probe { // all requests share the probe
		w.guest = false
	}
	var hopeful uint64 // by index; a request of more charges than bits is refused by all of those beyond
	hopeless := false
	for i := range charges {
		if verdicts[i].Outcome != Refused {
			continue
		}
		if l.hopeful(v, charges, i, t, w) {
			hopeful |= 1 << i
		} else {
			hopeless = true
		}
	}
	if hopeless {
		for i := range charges {
			if hopeful&(1<<i) != 0 {
				verdicts[i].Outcome = Admitted
			}
		}
		return l.windows.moveOn(charges, verdicts, t, w)
	}
	if w.probe {
		return true
	}
	var on *bucket
	var units, overdueAt int64
	sent := len(out.to)
	if !w.waited {
		w.rounds = 0
	}
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != Refused {
			continue
		}
		sh, b := l.at(c)
		l.borrowFor(sh, v, b, c, asked(charges, i)*grains, t, w, out)
		overdueAt = max(overdueAt, b.ask.overdueAt)
		if on == nil {
			on, units = b, asked(charges, i)*grains
		}
	}
	if on == nil {
		return false
	}
	w.rounds += int(btou(len(out.to) > sent))
	w.ms, w.part = t.ms, on.grid().at(t.ms)
	w.look(t.mono, overdueAt)
	if !w.stuck() || !l.windows.moveOn(charges, verdicts, t, w) {
		on.addWaiter(w, units)
	}
	return true
}

// most is how many units may pass at once.
func (r *Rule) most() int64 {
	switch {
	case r.Algorithm != TokenBucket:
		return r.Limit
	case r.Limit == 0:
		return 0
	}
	return r.Burst
}

// asked is what all charges together take from the i-th one's bucket, which may be named more than once.
func asked(charges []Charge, i int) int64 {
	units := charges[i].Cost
	for j := range charges {
		if j != i && charges[j].Bucket == charges[i].Bucket {
			units += min(max(charges[j].Cost, 0), maxCost)
		}
	}
	return units
}

// leave takes w off the bucket it waits on. charges are those it was left with.
func (l *ledger) leave(w *waiter, charges []Charge) {
	var mask uint64
	for i := range charges {
		mask |= 1 << shardOf(&charges[i].Bucket)
	}
	for m := mask; m != 0; m &= m - 1 {
		l.shards[bits.TrailingZeros64(m)].mu.Lock()
	}
	if w.on != nil {
		w.on.dropWaiter(w)
	}
	l.unlock(mask)
}

// hopefulWindow reports whether peers are believed to have what b lacks of cost grains. It notes in w, which may be nil, if the
// request should wait even though peers answer promptly.
func (l *windows) hopefulWindow(sh *shard, v *view, b *bucket, c *Charge, cost int64, t instant, w *waiter) bool {
	n, limit := b.grid().at(t.ms), c.Rule.Limit
	s := l.stand(sh, v, b, n, limit, t)
	if s.undecided {
		return false
	}
	r := v.governing(b.grid().begin(n))
	if w != nil && (l.guest(sh, v, b, r, &s, n, c, t) || l.pledges(b) && l.awaitsPledge(v, b, r, &s, n, limit, cost+b.ask.byPart[n&1], t)) {
		if !w.probe {
			w.guest = true
		}
		return true
	}
	all := cost + b.ask.byPart[n&1]
	own, used := l.usedInRun(sh, v, b, n)
	if b.alg == SlidingWindow && own+all > limit*grains {
		return false // others may have room if the limit was lowered
	}
	return l.elsewhere(v, b, r, n, limit, t, all-s.room) >= all-s.room || l.worthSearch(v, b, &s, n, limit, limit*grains-used, all, t)
}

// fetch asks for what a request of cost grains and those that wait already lack.
func (l *windows) fetch(sh *shard, v *view, b *bucket, c *Charge, cost int64, t instant, w *waiter, out *outbox) {
	if !w.mayAsk() {
		return
	}
	g, limit := b.grid(), c.Rule.Limit
	n := g.at(t.ms)
	r := v.governing(g.begin(n))
	m := askMessage{bucketName: b.name(n), limit: limit}
	need := cost + b.ask.byPart[n&1] - l.stand(sh, v, b, n, limit, t).room - l.awaited(sh, b, n, t)
	for need > 0 {
		pos, spare := l.choose(v, b, r, n, limit, t)
		if pos < 0 {
			break
		}
		m.want, m.extra = min(need, spare), b.pace(n)
		l.send(sh, v, b, r.peers[pos], &m, t, out)
		need -= m.want
	}
	m.want, m.extra, m.search = 0, 0, need > 0 && l.elsewhere(v, b, r, n, limit, t, need) < need
	l.release(sh, v, b, n, limit, m.search, t, out)
	if m.search {
		m.want, b.ask.searchedAt = need, t.mono
	} else if !b.ask.missed {
		return
	}
	// What is known is out of date. An ask for nothing brings a peer's counters.
	b.ask.missed = false
	v.holders(g, n, func(of *rosterView, pos int) {
		k := b.learn(of.peers[pos])
		if k.askSeq == 0 && (k.askSent == 0 || t.mono-k.askSent >= pollNanos) && l.askable(k.peer, k, n, t) &&
			(m.search || of == r && l.believed(v, b, r, pos, n, limit, t) > 0) {
			l.send(sh, v, b, k.peer, &m, t, out)
		}
	})
}

// awaited returns what the asks under way should bring in part n. It gives up those that are too old.
func (l *windows) awaited(sh *shard, b *bucket, n int64, t instant) (sum int64) {
	for i := range b.know {
		k := &b.know[i]
		switch age := t.mono - k.askSent; {
		case k.askSeq == 0:
		case age >= askAgainNanos || age <= -askAgainNanos:
			k.askSeq = 0
			sh.stats.asksUnanswered++
			if age < longWait { // an older ask says nothing of the peer now
				l.overdue(b, k.peer, t)
			}
		case k.askPart == n:
			sum += k.askWant
		}
	}
	return sum
}

// pace is how many more grains part n is likely to take here. A loan in a fixed window never strands, so it may be large.
// But what is left of it is lost with the borrower's counters, which matters in a window with pledges.
func (b *bucket) pace(n int64) int64 {
	if b.span.pledged() {
		return b.limit / pledgedLoans * grains
	}
	if b.alg != SlidingWindow {
		return b.limit * grains
	}
	var now, before int64
	if w := b.find(n); w != nil {
		now = w.used
	}
	if w := b.find(n - 1); w != nil {
		before = w.used
	}
	return whole(max(before-now-grains, now/2))
}

// send completes an ask and sends it.
func (l *windows) send(sh *shard, v *view, b *bucket, peer uint16, m *askMessage, t instant, out *outbox) {
	p, k := l.peers.at(peer), b.learn(peer)
	if k.askPart != m.n {
		k.denied, k.quietTo = 0, 0
	}
	k.askSeq, k.askPart, k.askWant, k.askSent, k.owing = l.seq.Add(1), m.n, m.want, t.mono, true
	if m.search {
		k.askWant = 0 // nothing is counted on
	}
	key := cell{peer: peer, inc: p.inc.Load()}
	// The donor gives up to what is known here plus what is wanted, so a repeated or replayed ask gives nothing more.
	m.receiver, m.knownInc, m.known = p.hash, key.inc, b.find(m.n).value(key)
	m.counters = counters{}
	l.ownCounters(&m.counters, sh, v, b, m.n, m.limit, t)
	sh.stats.asks++
	out.add(peer, func(buf []byte) []byte { return appendAsk(buf, header{typeAsk, l.selfHash, l.inc, k.askSeq, t.ms}, m) })
}

// askAhead asks before a large share is gone, so that no request has to wait.
func (l *windows) askAhead(sh *shard, v *view, b *bucket, c *Charge, t instant, out *outbox) {
	n, limit := ticketOf(c).charged-1, c.Rule.Limit
	if b.cell || t.mono < b.ask.quietTo || limit < aheadShare || b.ask.queued > 0 {
		return
	}
	r := v.governing(b.grid().begin(n))
	share := r.evenShare(limit)
	if share < aheadShare*grains || b.load(n) < share/2 {
		return
	}
	want := min(whole(share/aheadDivisor), b.pace(n))
	if s := l.stand(sh, v, b, n, limit, t); s.undecided || want == 0 || s.room >= want || l.awaited(sh, b, n, t) > 0 {
		return
	}
	b.ask.quietTo = t.mono + aheadNanos
	l.release(sh, v, b, n, limit, false, t, out)
	if pos, spare := l.choose(v, b, r, n, limit, t); spare >= 2*want {
		l.send(sh, v, b, r.peers[pos], &askMessage{bucketName: b.name(n), limit: limit, want: want, extra: b.pace(n) - want}, t, out)
	}
}

// evenShare is the least share that a node has of limit under r, in grains.
func (r *rosterView) evenShare(limit int64) int64 { return limit / int64(max(r.size, 1)) * grains }

func (b *bucket) name(n int64) bucketName {
	return bucketName{id: b.id, rule: Rule{Window: b.span.window(), Algorithm: b.alg}, n: n}
}

// receiveWindow processes an ask, an answer or gifts. It reports whether the packet was well-formed.
func (l *windows) receiveWindow(t instant, from string, h header, r reader, out *outbox) bool {
	switch h.kind {
	case typeAsk:
		m := r.ask()
		if !r.done() {
			return false
		}
		if p, ok := l.sender(t, from, h, m.receiver); ok {
			l.onAsk(t, p, h, &m, out)
		}
	case typeAnswer:
		m := r.answer()
		if !r.done() {
			return false
		}
		if p, ok := l.sender(t, from, h, m.receiver); ok {
			l.onAnswer(t, p, h, &m)
		}
	case typeGifts:
		m := r.gifts()
		if !r.done() {
			return false
		}
		if p, ok := l.sender(t, from, h, m.receiver); ok {
			l.onGifts(t, p, h, &m)
		}
	default:
		return false
	}
	return true
}

// sender returns the peer that sent a packet. It checks the sender and the receiver that the packet names, because an address
// may have passed to another node.
func (l *bucketTable) sender(t instant, from string, h header, receiver uint64) (uint16, bool) {
	p, ok := l.peers.add(from)
	if !ok || from == l.self || l.peers.at(p).hash != h.sender || receiver != l.selfHash {
		l.foreign.Add(1)
		return 0, false
	}
	if h.inc > l.peers.at(p).inc.Load() && (h.inc > 1 || l.ranBefore) {
		l.restarted.Store(true)
	}
	l.peers.at(p).heard(h.inc, h.clock-t.ms, t.mono)
	return p, true
}

// named finds or makes the bucket that a peer names; nil if there is no room for it.
func (l *bucketTable) named(sh *shard, name *bucketName, limit int64, t instant) *bucket {
	if sh.closed {
		return nil
	}
	l.advance(sh, t.ms)
	b := l.obtain(sh, &name.id, name.rule, true)
	if b == nil || !b.is(&name.rule) {
		return nil
	}
	if b.limit == 0 {
		b.limit = limit
	}
	return b
}

// onAsk gives what it can spare, debiting itself before it answers. It always answers, so that the asker need not wait.
func (l *windows) onAsk(t instant, from uint16, h header, m *askMessage, out *outbox) {
	answer := answerMessage{
		receiver: h.sender, bucketName: m.bucketName, receiverInc: h.inc, askSeq: h.seq, flags: flagDenied,
	}
	answer.counters.n = m.n
	sh := &l.shards[shardOf(&m.id)]
	sh.mu.Lock()
	if sh.closed {
		sh.mu.Unlock()
		return
	}
	if b := l.named(sh, &m.bucketName, m.limit, t); b != nil {
		v, g, n := l.view.Load(), b.grid(), m.n
		l.believe(b, from, h, &m.counters, t)
		b.goBy(m.limit)
		if t.ms >= g.begin(n)-l.skewMillis && t.ms <= g.end(n)+l.skewMillis {
			l.give(sh, v, b, t, from, h, m, &answer)
			l.release(sh, v, b, n, m.limit, m.search, t, out)
			n = min(max(n, g.at(t.ms)), n+g.parts)
		}
		l.ownCounters(&answer.counters, sh, v, b, n, m.limit, t)
	}
	sh.stats.asksAnswered++
	seq := l.seq.Add(1)
	l.trim(sh, t.mono)
	sh.mu.Unlock()
	out.add(from, func(buf []byte) []byte {
		return appendAnswer(buf, header{typeAnswer, l.selfHash, l.inc, seq, t.ms}, &answer)
	})
}

// give is the loan itself. It lies in the asker's part.
func (l *windows) give(sh *shard, v *view, b *bucket, t instant, from uint16, h header, m *askMessage, answer *answerMessage) {
	l.redeem(sh, v, b, m.n, m.limit, t)
	s := l.stand(sh, v, b, m.n, m.limit, t)
	if s.undecided {
		return
	}
	key := cell{peer: from, inc: h.inc, out: true}
	answer.cell = b.find(m.n).value(key)
	heard := int64(0)
	if m.knownInc == l.inc {
		heard = min(m.known, answer.cell)
	}
	// What is on its way, or was lost on it, counts towards what is wanted.
	need := ceilUnits(m.want-(answer.cell-heard)) * grains
	if need > 0 && l.pledges(b) && l.off&pledgeGifts == 0 {
		room, _ := l.pledgedRoom(sh, b, m.n, need, &s, t)
		s.room = min(s.room, room)
	}
	if w := b.ask.waiters; w != nil && (s.room >= w.units || l.keeps(b, h.sender)) {
		s.room -= b.ask.waiting
	}
	if x := whole(min(s.room, max(need, min(need+m.extra, s.room/2)))); need > 0 && x > 0 {
		if win := l.window(b, m.n); win != nil && l.debit(sh, b, win, key, x) != nil {
			answer.cell += x
		}
	}
	if need <= 0 || answer.cell > heard {
		answer.flags &^= flagDenied
	}
}

// debit gives x grains of win away, and returns the cell that says so; nil if there is no room for one.
func (l *windows) debit(sh *shard, b *bucket, win *window, to cell, x int64) *cell {
	c := win.raise(to, x)
	if c == nil {
		return nil
	}
	win.given += x
	if l.off&debitFirst == 0 {
		l.record(b, win)
	}
	sh.stats.given += uint64(x)
	sh.touch(b, b.limit, win)
	return c
}

// keeps reports whether this node holds on to a rest that its own waiting requests need more of: of two nodes that would
// each have to gather both rests, one must win.
func (l *bucketTable) keeps(b *bucket, asker uint64) bool {
	low := b.id.low()
	return b.ask.waiting > 0 && mix64(low^l.selfHash) < mix64(low^asker)
}

// onAnswer processes what a donor gave.
func (l *windows) onAnswer(t instant, from uint16, h header, m *answerMessage) {
	l.peers.at(from).answered()
	if m.receiverInc != l.inc && l.off&matchIncarnation == 0 {
		return // given to an incarnation that has ended
	}
	sh := &l.shards[shardOf(&m.id)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	defer l.trim(sh, t.mono)
	l.advance(sh, t.ms)
	sh.stats.answers++
	b := sh.get(&m.id)
	if sh.closed || b == nil || !b.is(&m.rule) {
		return
	}
	k := b.learn(from)
	x := gift{m.n, cell{peer: from, inc: h.inc, value: m.cell}}
	got := l.credit(sh, b, x, m.counters.vague != 0 || m.counters.limit != b.limit)
	l.believe(b, from, h, &m.counters, t)
	l.countTrip(b, m.n, m.askSeq)
	if k.askSeq != m.askSeq || t.mono-k.askSent >= askAgainNanos {
		l.answeredLate(b, t)
	} else {
		l.answeredAfter(b, t.mono-k.askSent, t)
	}
	if k.askSeq != m.askSeq {
		return
	}
	k.askSeq, k.owing = 0, false
	b.ask.missed = b.ask.missed || got < k.askWant
	v := l.view.Load()
	r := v.governing(b.grid().begin(m.n))
	// If newer counters have overtaken a denial, it does not show that the peer keeps what it has now.
	denied := m.flags&flagDenied != 0 && (k.seq <= h.seq || l.off&newestDenial != 0)
	if pos := r.position(from); denied && pos >= 0 && l.believed(v, b, r, pos, m.n, b.limit, t) > 0 {
		k.quietTo = t.mono + min(denyNanos<<k.denied, denyMaxNanos)
		k.denied = min(k.denied+1, 8)
	} else if got > 0 {
		k.denied = 0
	}
	if k.askWant > 0 || len(b.know) <= wakePeers {
		b.wake()
	}
}

// credit merges a cell by maximum, and returns what that brought. vague is true if the units come from vague counts, or were
// given under another limit (audit.go).
func (l *windows) credit(sh *shard, b *bucket, x gift, vague bool) int64 {
	more := x.value
	if l.off&mergeByMaximum == 0 {
		more -= b.find(x.n).value(x.cell)
	}
	// A part that the clock was never in is never gone: its cells could be dropped and then count again.
	if more <= 0 || !l.acted(b, x.n+int64(x.after)) {
		return 0
	}
	win := l.window(b, x.n)
	if win == nil || win.raise(x.cell, more) == nil {
		return 0
	}
	if x.kind != cellGrant {
		win.received += more
	}
	win.vague = win.vague || vague
	if win.slot != noSlot || b.alg == SlidingWindow {
		l.record(b, win)
	}
	sh.stats.received += uint64(more)
	sh.touch(b, b.limit, win)
	b.ask.vain, b.ask.searchFrom = 0, 0
	b.wake()
	return more
}
