package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// A node asks for all that its waiting requests lack, at as many peers at once as that takes. It has one ask under way to each. The
// donor gives what is wanted, and something extra for the requests to come, up to half of what it can spare. Peers that are silent
// (peers.go) or keep what they have are left alone for a growing time.

// Beyond wakePeers, an answer that only brings counters wakes no request: each look goes through all peers.
const wakePeers = 32

// MayBorrow reports whether peers are believed to have what b lacks of cost grains. It notes in w, which may be nil, if the
// request should wait even though peers answer promptly.
func (ws *Windows) MayBorrow(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64, t rule.Instant, w *table.Waiter) bool {
	n, limit := b.Grid().At(t.Millis), c.Rule.Limit
	s := ws.evaluate(sh, v, b, n, limit, t)
	if s.undecided {
		return false
	}
	r := v.Governing(b.Grid().Begin(n))
	if w != nil && (ws.waitsWithoutShare(sh, v, b, r, &s, n, c, t) || ws.needsPledge(b) && ws.awaitsPledge(v, b, r, &s, n, limit, cost+b.Ask.BySubwindow[n&1], t)) {
		if !w.Probe {
			w.NoShare = true
		}
		return true
	}
	all := cost + b.Ask.BySubwindow[n&1]
	own, used := ws.usedInWindow(sh, v, b, n)
	if b.Alg == rule.SlidingWindow && own+all > limit*rule.Unit {
		return false // others may have room if the limit was lowered
	}
	return ws.spareElsewhere(v, b, r, n, limit, t, all-s.available) >= all-s.available || ws.worthSearch(v, b, &s, n, limit, limit*rule.Unit-used, all, t)
}

// Borrow asks for what a request of cost grains and those that wait already lack.
func (ws *Windows) Borrow(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64, t rule.Instant, w *table.Waiter, out *wire.Outbox) {
	if !w.MayAsk() {
		return
	}
	g, limit := b.Grid(), c.Rule.Limit
	n := g.At(t.Millis)
	r := v.Governing(g.Begin(n))
	m := wire.AskMessage{BucketName: wireName(b, n), Limit: limit}
	need := cost + b.Ask.BySubwindow[n&1] - ws.evaluate(sh, v, b, n, limit, t).available - ws.awaited(sh, b, n, t)
	for need > 0 {
		pos, spare := ws.chooseDonor(v, b, r, n, limit, t)
		if pos < 0 {
			break
		}
		m.Want, m.Extra = min(need, spare), expectedDemand(b, n)
		ws.SendAsk(sh, v, b, r.Peers[pos], &m, t, out)
		need -= m.Want
	}
	m.Want, m.Extra, m.Search = 0, 0, need > 0 && ws.spareElsewhere(v, b, r, n, limit, t, need) < need
	ws.returnLoans(sh, v, b, n, limit, m.Search, t, out)
	if m.Search {
		m.Want, b.Ask.SearchedAt = need, t.Mono
	} else if !b.Ask.Missed {
		return
	}
	// What is known is out of date. An ask for nothing brings a peer's counters.
	b.Ask.Missed = false
	holders(v, g, n, func(of *roster.Version, pos int) {
		k := EnsurePeer(b, of.Peers[pos])
		if k.AskSeq == 0 && (k.AskSent == 0 || t.Mono-k.AskSent >= table.PollNanos) && ws.askable(k.Peer, k, n, t) &&
			(m.Search || of == r && ws.peerSpare(v, b, r, pos, n, limit, t) > 0) {
			ws.SendAsk(sh, v, b, k.Peer, &m, t, out)
		}
	})
}

// awaited returns what the asks under way should bring in part n. It gives up those that are too old.
func (ws *Windows) awaited(sh *table.Shard, b *table.Bucket, n int64, t rule.Instant) (sum int64) {
	for i := range b.Peers {
		k := &b.Peers[i]
		switch age := t.Mono - k.AskSent; {
		case k.AskSeq == 0:
		case age >= table.AskAgainNanos || age <= -table.AskAgainNanos:
			k.AskSeq = 0
			sh.Stats.AsksUnanswered++
			if age < roster.LongWait { // an older ask says nothing of the peer now
				ws.Overdue(b, k.Peer, t)
			}
		case k.AskSubwindow == n:
			sum += k.AskWant
		}
	}
	return sum
}

// expectedDemand is how many more grains part n is likely to take here. A loan in a fixed window never strands, so it may be large.
// But what is left of it is lost with the borrower's counters, which matters in a window with pledges.
func expectedDemand(b *table.Bucket, n int64) int64 {
	if b.Span.Pledged() {
		return b.Limit / pledgedLoans * rule.Unit
	}
	if b.Alg != rule.SlidingWindow {
		return b.Limit * rule.Unit
	}
	var now, before int64
	if w := b.Find(n); w != nil {
		now = w.Used
	}
	if w := b.Find(n - 1); w != nil {
		before = w.Used
	}
	return rule.FloorToUnit(max(before-now-rule.Unit, now/2))
}

// SendAsk completes an ask and sends it.
func (ws *Windows) SendAsk(sh *table.Shard, v *roster.View, b *table.Bucket, peer uint16, m *wire.AskMessage, t rule.Instant, out *wire.Outbox) {
	p, k := ws.Peers.At(peer), EnsurePeer(b, peer)
	if k.AskSubwindow != m.N {
		k.Denied, k.BackoffUntil = 0, 0
	}
	k.AskSeq, k.AskSubwindow, k.AskWant, k.AskSent, k.Unanswered = ws.Seq.Add(1), m.N, m.Want, t.Mono, true
	if m.Search {
		k.AskWant = 0 // nothing is counted on
	}
	key := wire.TransferCounter{Peer: peer, Inc: p.Inc.Load()}
	// The donor gives up to what is known here plus what is wanted, so a repeated or replayed ask gives nothing more.
	m.Receiver, m.KnownInc, m.Known = p.Hash, key.Inc, b.Find(m.N).Transferred(key)
	m.Counters = wire.Counters{}
	ws.ownCounters(&m.Counters, sh, v, b, m.N, m.Limit, t)
	sh.Stats.Asks++
	out.Add(peer, func(buf []byte) []byte {
		return wire.AppendAsk(buf, wire.Header{Kind: wire.TypeAsk, Sender: ws.SelfHash, Inc: ws.Inc, Seq: k.AskSeq, Clock: t.Millis}, m)
	})
}

// askAhead asks before a large share is gone, so that no request has to wait.
func (ws *Windows) askAhead(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant, out *wire.Outbox) {
	n, limit := rule.TicketOf(c).Charged-1, c.Rule.Limit
	if b.Overflow || t.Mono < b.Ask.BackoffUntil || limit < table.AheadShare || b.Ask.Queued > 0 {
		return
	}
	r := v.Governing(b.Grid().Begin(n))
	share := evenShare(r, limit)
	if share < table.AheadShare*rule.Unit || b.Load(n) < share/2 {
		return
	}
	want := min(rule.FloorToUnit(share/table.AheadDivisor), expectedDemand(b, n))
	if s := ws.evaluate(sh, v, b, n, limit, t); s.undecided || want == 0 || s.available >= want || ws.awaited(sh, b, n, t) > 0 {
		return
	}
	b.Ask.BackoffUntil = t.Mono + table.AheadNanos
	ws.returnLoans(sh, v, b, n, limit, false, t, out)
	if pos, spare := ws.chooseDonor(v, b, r, n, limit, t); spare >= 2*want {
		ws.SendAsk(sh, v, b, r.Peers[pos], &wire.AskMessage{BucketName: wireName(b, n), Limit: limit, Want: want, Extra: expectedDemand(b, n) - want}, t, out)
	}
}

// evenShare is the least share that a node has of limit under r, in grains.
func evenShare(r *roster.Version, limit int64) int64 {
	return limit / int64(max(r.Size, 1)) * rule.Unit
}

func wireName(b *table.Bucket, n int64) wire.BucketName {
	return wire.BucketName{ID: b.ID, Rule: rule.Rule{Window: b.Span.Window(), Algorithm: b.Alg}, N: n}
}

// Receive processes an ask, an answer or gifts. It reports whether the packet was well-formed.
func (ws *Windows) Receive(t rule.Instant, from string, h wire.Header, r wire.Reader, out *wire.Outbox) bool {
	switch h.Kind {
	case wire.TypeAsk:
		m := r.Ask()
		if !r.Done() {
			return false
		}
		if p, ok := ws.Sender(t, from, h, m.Receiver); ok {
			ws.onAsk(t, p, h, &m, out)
		}
	case wire.TypeAnswer:
		m := r.Answer()
		if !r.Done() {
			return false
		}
		if p, ok := ws.Sender(t, from, h, m.Receiver); ok {
			ws.onAnswer(t, p, h, &m)
		}
	case wire.TypeTransfers:
		m := r.Transfers()
		if !r.Done() {
			return false
		}
		if p, ok := ws.Sender(t, from, h, m.Receiver); ok {
			ws.onTransfers(t, p, h, &m)
		}
	default:
		return false
	}
	return true
}

// onAsk gives what it can spare, debiting itself before it answers. It always answers, so that the asker need not wait.
func (ws *Windows) onAsk(t rule.Instant, from uint16, h wire.Header, m *wire.AskMessage, out *wire.Outbox) {
	answer := wire.AnswerMessage{
		Receiver: h.Sender, BucketName: m.BucketName, ReceiverInc: h.Inc, AskSeq: h.Seq, Flags: wire.FlagDenied,
	}
	answer.Counters.N = m.N
	sh := &ws.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	if sh.Closed {
		sh.Mu.Unlock()
		return
	}
	if b := ws.ObtainRemote(sh, &m.BucketName, m.Limit, t); b != nil {
		v, g, n := ws.View.Load(), b.Grid(), m.N
		ws.mergePeer(b, from, h, &m.Counters, t)
		SetLimit(b, m.Limit)
		if t.Millis >= g.Begin(n)-ws.SkewMillis && t.Millis <= g.End(n)+ws.SkewMillis {
			ws.lend(sh, v, b, t, from, h, m, &answer)
			ws.returnLoans(sh, v, b, n, m.Limit, m.Search, t, out)
			n = min(max(n, g.At(t.Millis)), n+g.Subwindows)
		}
		ws.ownCounters(&answer.Counters, sh, v, b, n, m.Limit, t)
	}
	sh.Stats.AsksAnswered++
	seq := ws.Seq.Add(1)
	ws.Trim(sh, t.Mono)
	sh.Mu.Unlock()
	out.Add(from, func(buf []byte) []byte {
		return wire.AppendAnswer(buf, wire.Header{Kind: wire.TypeAnswer, Sender: ws.SelfHash, Inc: ws.Inc, Seq: seq, Clock: t.Millis}, &answer)
	})
}

// lend is the loan itself. It lies in the asker's part.
func (ws *Windows) lend(sh *table.Shard, v *roster.View, b *table.Bucket, t rule.Instant, from uint16, h wire.Header, m *wire.AskMessage, answer *wire.AnswerMessage) {
	ws.recoverLost(sh, v, b, m.N, m.Limit, t)
	s := ws.evaluate(sh, v, b, m.N, m.Limit, t)
	if s.undecided {
		return
	}
	key := wire.TransferCounter{Peer: from, Inc: h.Inc, Out: true}
	answer.Total = b.Find(m.N).Transferred(key)
	heard := int64(0)
	if m.KnownInc == ws.Inc {
		heard = min(m.Known, answer.Total)
	}
	// What is on its way, or was lost on it, counts towards what is wanted.
	need := rule.CeilUnits(m.Want-(answer.Total-heard)) * rule.Unit
	if need > 0 && ws.needsPledge(b) && ws.Disabled&rule.PledgeTransfers == 0 {
		room, _ := ws.pledgedAvailable(sh, b, m.N, need, &s, t)
		s.available = min(s.available, room)
	}
	if w := b.Ask.Waiters; w != nil && (s.available >= w.Cost || ws.OutranksAsker(b, h.Sender)) {
		s.available -= b.Ask.Waiting
	}
	if x := rule.FloorToUnit(min(s.available, max(need, min(need+m.Extra, s.available/2)))); need > 0 && x > 0 {
		if win := ws.Subwindow(b, m.N); win != nil && ws.debit(sh, b, win, key, x) != nil {
			answer.Total += x
		}
	}
	if need <= 0 || answer.Total > heard {
		answer.Flags &^= wire.FlagDenied
	}
}

// debit gives x grains of win away, and returns the cell that says so; nil if there is no room for one.
func (ws *Windows) debit(sh *table.Shard, b *table.Bucket, win *table.Subwindow, to wire.TransferCounter, x int64) *wire.TransferCounter {
	c := win.AddTransfer(to, x)
	if c == nil {
		return nil
	}
	win.Given += x
	if ws.Disabled&rule.DebitFirst == 0 {
		ws.Persist(b, win)
	}
	sh.Stats.Given += uint64(x)
	sh.MarkDirty(b, b.Limit, win)
	return c
}

// onAnswer processes what a donor gave.
func (ws *Windows) onAnswer(t rule.Instant, from uint16, h wire.Header, m *wire.AnswerMessage) {
	ws.Peers.At(from).NoteAnswered()
	if m.ReceiverInc != ws.Inc && ws.Disabled&rule.MatchIncarnation == 0 {
		return // given to an incarnation that has ended
	}
	sh := &ws.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer ws.Trim(sh, t.Mono)
	ws.Advance(sh, t.Millis)
	sh.Stats.Answers++
	b := sh.Get(&m.ID)
	if sh.Closed || b == nil || !b.Is(&m.Rule) {
		return
	}
	k := EnsurePeer(b, from)
	x := wire.Transfer{N: m.N, TransferCounter: wire.TransferCounter{Peer: from, Inc: h.Inc, Value: m.Total}}
	got := ws.credit(sh, b, x, m.Counters.Inexact != 0 || m.Counters.Limit != b.Limit)
	ws.mergePeer(b, from, h, &m.Counters, t)
	ws.CountTrip(b, m.N, m.AskSeq)
	if k.AskSeq != m.AskSeq || t.Mono-k.AskSent >= table.AskAgainNanos {
		ws.AnsweredLate(b, t)
	} else {
		ws.AnsweredAfter(b, t.Mono-k.AskSent, t)
	}
	if k.AskSeq != m.AskSeq {
		return
	}
	k.AskSeq, k.Unanswered = 0, false
	b.Ask.Missed = b.Ask.Missed || got < k.AskWant
	v := ws.View.Load()
	r := v.Governing(b.Grid().Begin(m.N))
	// If newer counters have overtaken a denial, it does not show that the peer keeps what it has now.
	denied := m.Flags&wire.FlagDenied != 0 && (k.Seq <= h.Seq || ws.Disabled&rule.NewestDenial != 0)
	if pos := r.Position(from); denied && pos >= 0 && ws.peerSpare(v, b, r, pos, m.N, b.Limit, t) > 0 {
		k.BackoffUntil = t.Mono + min(denyNanos<<k.Denied, denyMaxNanos)
		k.Denied = min(k.Denied+1, 8)
	} else if got > 0 {
		k.Denied = 0
	}
	if k.AskWant > 0 || len(b.Peers) <= wakePeers {
		b.Wake()
	}
}

// credit merges a cell by maximum, and returns what that brought. vague is true if the units come from vague counts, or were
// given under another limit (audit.go).
func (ws *Windows) credit(sh *table.Shard, b *table.Bucket, x wire.Transfer, vague bool) int64 {
	more := x.Value
	if ws.Disabled&rule.MergeByMaximum == 0 {
		more -= b.Find(x.N).Transferred(x.TransferCounter)
	}
	// A part that the clock was never in is never gone: its cells could be dropped and then count again.
	if more <= 0 || !ws.Acted(b, x.N+int64(x.After)) {
		return 0
	}
	win := ws.Subwindow(b, x.N)
	if win == nil || win.AddTransfer(x.TransferCounter, more) == nil {
		return 0
	}
	if x.Kind != wire.TransferGrant {
		win.Received += more
	}
	win.Inexact = win.Inexact || vague
	if win.Slot != table.NoSlot || b.Alg == rule.SlidingWindow {
		ws.Persist(b, win)
	}
	sh.Stats.Received += uint64(more)
	sh.MarkDirty(b, b.Limit, win)
	b.Ask.FailedSearches, b.Ask.SearchFrom = 0, 0
	b.Wake()
	return more
}

// MoveOn moves a waiting request to the next part of a sliding window, if that has begun. It reports whether it did.
//
// A unit must be free at one node in all runs that hold the request's part. Later requests may have taken those units, and left only
// units that became free afterwards. Moving is the last resort and goes part by part, because the request then counts for longer.
func (ws *Windows) MoveOn(charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant, w *table.Waiter) bool {
	if !w.Waited || w.Pause() == 0 || ws.Disabled&rule.MoveOvertaken != 0 {
		return false
	}
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != rule.Refused || c.Rule.Algorithm != rule.SlidingWindow {
			continue
		}
		g := rule.GridOf(&c.Rule)
		next := g.At(t.Millis) + 1
		if _, b := ws.BucketOf(c); b != nil && g.Begin(next) <= w.NowMillis && ws.WithinLimit(b, t) {
			w.Millis, w.Subwindow, w.Rounds, w.Trips = g.Begin(next), next, 0, 0
			b.AddWaiter(w, rule.TotalCost(charges, i)*rule.Unit)
			w.Wake()
			return true
		}
	}
	return false
}
