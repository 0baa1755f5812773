package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/stamps"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// A node borrows by sending asks, which are requests for a loan. It asks for everything that its waiting requests lack. If one
// peer cannot spare that much, it asks several peers at once. It has at most one unanswered ask per peer and bucket.
//
// The donor (the peer that lends) gives the wanted amount if it can. It adds an extra amount for future requests, up to a total
// of half of what it can spare. For example, a donor with 20 spare units is asked for 3: it lends between 3 and 10. If a peer
// does not answer (see roster.Peer) or denies loans, the node stops asking that peer for a time that grows with each failure.

// wakePeers is a number of peers above which a node avoids needless retries of waiting requests. A retry iterates over all peers,
// so it is expensive in a large cluster. Normally every answer from a peer wakes the bucket's waiting requests. If the bucket
// knows more peers than this, an answer wakes them only if it brings a loan or was expected to bring one.
const wakePeers = 32

// smallLoans is how many small loans make up the limit of a fixed window (see expectedDemand).
const smallLoans = 1000

// minExtra is the least demand that a node expects in a long fixed window, in milliunits. Without it, each of the first
// requests would wait for a loan.
const minExtra = 16 * rule.Unit

// unusedDivisor divides the limit of a window of over a minute to give the most that a node borrows in advance (see advance).
const unusedDivisor = 32

// MayBorrow reports whether a request should wait for a loan. It should if, according to gossip, the peers can lend what this
// node lacks. The parameter cost is in milliunits.
//
// If the node has no share, MayBorrow also sets w.LongWait, which lets the request wait for up to half
// a second. w may be nil.
func (ws *Windows) MayBorrow(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64, t rule.Instant, w *table.Waiter,
) bool {
	n, limit := b.Grid().At(t.Millis), c.Rule.Limit
	s := ws.evaluate(sh, v, b, n, limit, t)
	if s.undecided {
		return false
	}
	if ws.exceedsLowered(sh, v, b, &s, n, limit, cost) {
		return ws.awaitsRecheck(b, n, t, w)
	}
	r := v.Governing(b.Grid().Begin(n))
	all := cost + b.Ask.BySubwindow[n&1] // this request, and those that already wait in subwindow n
	if w != nil && ws.waitsWithoutShare(sh, v, b, r, &s, n, c, t) {
		if !w.Probe { // concurrent calls share a probe
			w.LongWait = true
		}
		return true
	}
	own, used := ws.usedInWindow(sh, v, b, n)
	if b.Alg == rule.SlidingWindow && own+all > limit*rule.Unit {
		// This node's own spending plus this request and the waiting ones would already exceed the limit, so no loan can help.
		// The peers' reports may still show spare units, if the limit was lowered recently.
		return false
	}
	lacking := all - s.available
	if ws.spareElsewhere(v, b, r, n, limit, t, lacking) >= lacking {
		return true
	}
	return ws.worthSearch(v, b, &s, n, limit, limit*rule.Unit-used+ws.maybeExpired(b, n), all, t)
}

// Borrow adds loan requests (asks) to out, for the milliunits that this node lacks. It asks for enough to pay for the request w
// and for all requests that already wait. If the peers have not reported enough spare units, Borrow starts a search: it asks
// every node that may hold units (see stranded.go).
func (ws *Windows) Borrow(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, cost int64,
	t rule.Instant, w *table.Waiter, out *wire.Outbox,
) {
	if !w.MayAsk() {
		return
	}
	g, limit := b.Grid(), c.Rule.Limit
	n := g.At(t.Millis)
	s := ws.evaluate(sh, v, b, n, limit, t)
	if ws.exceedsLowered(sh, v, b, &s, n, limit, cost) {
		ws.recheck(sh, v, b, n, limit, t, out) // no loan can help, but a fresh report may show a refund
		return
	}
	r := v.Governing(g.Begin(n))
	m := wire.AskMessage{BucketName: ws.WireName(b, n), Limit: limit}
	awaited := ws.expireAsks(sh, b, n, t)
	need := cost + b.Ask.BySubwindow[n&1] - s.available - awaited
	for need > 0 {
		pos, spare := ws.chooseDonor(v, b, r, n, limit, t)
		if pos < 0 {
			break
		}
		m.Want = min(need, spare)
		m.Extra = advance(b, r, n)
		ws.SendAsk(sh, v, b, r.Peers[pos], &m, t, out)
		need -= m.Want
	}
	m.Want, m.Extra = 0, 0
	// chooseDonor skips the peers that still owe an answer. If they can spare the rest, no search is needed.
	m.Search = need > 0 && ws.spareElsewhere(v, b, r, n, limit, t, need) < need
	ws.passOnStranded(sh, v, b, n, limit, m.Search, t, out)
	if m.Search {
		m.Want = need
		b.Ask.SearchedAt = t.Mono
	} else if !b.Ask.Missed {
		return
	}
	// The peers' reports seem out of date: they show too few spare units, or a peer lent less than it had reported. So ask the
	// peers again. Even a request for 0 units is answered with the peer's current counters.
	b.Ask.Missed = false
	poll := func(peer uint16) {
		k := EnsurePeer(b, peer)
		justAsked := k.AskSent != 0 && t.Mono-k.AskSent < table.PollNanos
		if k.AskSeq == 0 && !justAsked && ws.askable(b, peer, k, n, t) {
			ws.SendAsk(sh, v, b, peer, &m, t, out)
		}
	}
	holders(v, g, n, func(of *roster.Version, pos int) {
		if !m.Search {
			// Only a search also asks the peers of earlier rosters, and those that report nothing to spare.
			if of != r || ws.peerSpare(v, b, r, pos, n, limit, t) <= 0 {
				return
			}
		}
		poll(of.Peers[pos])
	})
	if m.Search {
		guests(v, g, n, poll)
	}
}

// expireAsks abandons each loan request that has been unanswered for table.AskAgainNanos or longer. It returns the milliunits that
// this node expects from the remaining loan requests for subwindow n.
func (ws *Windows) expireAsks(sh *table.Shard, b *table.Bucket, n int64, t rule.Instant) (sum int64) {
	for i := range b.Peers {
		k := &b.Peers[i]
		switch age := t.Mono - k.AskSent; {
		case k.AskSeq == 0: // no ask is open
		case age >= table.AskAgainNanos || age <= -table.AskAgainNanos:
			k.AskSeq = 0
			sh.Stats.AsksUnanswered++
			if age < roster.LongWait { // only a recent unanswered request shows that the peer is slow now
				ws.NoteOverdue(b, k.Peer, t)
			}
		case k.AskSubwindow == n:
			sum += k.AskWant
		}
	}
	return sum
}

// advance returns the milliunits that this node asks a peer for in subwindow n, in addition to what it lacks. A fault can lose the
// unused rest of a loan, and no restore gives it back. So in a window of over a minute, the advance and the node's unused loans
// together stay within a small part of the limit.
func advance(b *table.Bucket, r *roster.Version, n int64) int64 {
	demand := expectedDemand(b, r, n)
	if b.Span.Short() {
		return demand
	}
	room := b.Limit / unusedDivisor * rule.Unit
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; w.N >= b.Grid().First(n) {
			room -= max(-w.Net(), 0)
		}
	}
	return min(demand, rule.FloorToUnit(max(room, 0)))
}

// expectedDemand estimates how many more milliunits this node will need in subwindow n. The estimate follows the node's own
// spending. In a long fixed window the node expects to spend as much again, so few loans are needed. In a short one a loss ends
// soon, so the node takes all that the peer offers, unless it has no share in r and borrows for every client.
func expectedDemand(b *table.Bucket, r *roster.Version, n int64) int64 {
	small := b.Limit / smallLoans * rule.Unit
	var now, before int64
	if w := b.Find(n); w != nil {
		now = w.Used
	}
	if b.Alg != rule.SlidingWindow {
		if b.Span.Short() && r.Self >= 0 {
			return b.Limit * rule.Unit
		}
		return max(rule.FloorToUnit(now), small, minExtra)
	}
	if w := b.Find(n - 1); w != nil {
		before = w.Used
	}
	// Expect this subwindow's usage to reach that of the previous one, or to grow by half, whichever is more.
	return rule.FloorToUnit(max(before-now-rule.Unit, now/2))
}

// SendAsk adds the loan request m for the peer to out, and records that an answer is awaited. It first fills in m's receiver and
// this node's counters.
func (ws *Windows) SendAsk(
	sh *table.Shard, v *roster.View, b *table.Bucket, peer uint16, m *wire.AskMessage, t rule.Instant, out *wire.Outbox,
) {
	p, k := ws.Peers.At(peer), EnsurePeer(b, peer)
	if k.AskSubwindow != m.N {
		k.Denied, k.BackoffUntil = 0, 0 // a denial holds only for its subwindow
	}
	k.AskSeq = ws.Seq.Add(1)
	k.AskSubwindow = m.N
	k.AskWant = m.Want
	k.AskSent = t.Mono
	k.Unanswered = true
	if m.Search {
		k.AskWant = 0 // this request goes to all peers, even those with nothing to spare, so expect no units
	}
	m.Receiver = p.Hash
	key := wire.TransferCounter{Peer: peer, Inc: p.Inc.Load()}
	// m.Known tells the peer how much this node has received from it in this subwindow. That makes a repeated request harmless.
	// Suppose that the peer has lent 8 units, but only 5 have arrived. If this node asks for 3 again, the peer lends nothing new
	// and only repeats its total of 8.
	m.Known = b.Find(m.N).Transferred(key)
	m.KnownInc = key.Inc
	released, _ := ws.release(sh, b, m.N, k, key.Inc)
	m.Released = released.Value
	m.Counters = wire.Counters{}
	ws.ownCounters(&m.Counters, sh, v, b, m.N, m.Limit, t)
	sh.Stats.Asks++
	want := m.Want
	if ws.LacksTotal(b, m.N, key) {
		m.Want = 0 // the first answer only tells the total so far, so a loan in it would be lost
	}
	out.Add(peer, func(buf []byte) []byte {
		header := wire.Header{Kind: wire.TypeAsk, Sender: ws.SelfHash, Inc: ws.Inc, Seq: k.AskSeq, Clock: t.Millis}
		return wire.AppendAsk(buf, header, m)
	})
	m.Want = want
}

// askAhead asks for a loan shortly before a large share is used up, so that no request has to wait.
func (ws *Windows) askAhead(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant, out *wire.Outbox,
) {
	n, limit := rule.TicketOf(c).Charged-1, c.Rule.Limit
	if b.Overflow || t.Mono < b.Ask.BackoffUntil || limit < table.AheadShare || b.Ask.Queued > 0 {
		return
	}
	r := v.Governing(b.Grid().Begin(n))
	share := evenShare(r, limit)
	if share < table.AheadShare*rule.Unit || b.Load(n) < share/2 {
		return
	}
	ahead := advance(b, r, n)
	want := min(rule.FloorToUnit(share/table.AheadDivisor), ahead)
	s := ws.evaluate(sh, v, b, n, limit, t)
	if s.undecided || want == 0 || s.available >= want {
		return
	}
	awaited := ws.expireAsks(sh, b, n, t)
	if awaited > 0 {
		return
	}
	b.Ask.BackoffUntil = t.Mono + table.AheadNanos
	ws.passOnStranded(sh, v, b, n, limit, false, t, out)
	if pos, spare := ws.chooseDonor(v, b, r, n, limit, t); spare >= 2*want {
		m := wire.AskMessage{BucketName: ws.WireName(b, n), Limit: limit, Want: want, Extra: ahead - want}
		ws.SendAsk(sh, v, b, r.Peers[pos], &m, t, out)
	}
}

// evenShare returns an even share of limit under r, rounded down to whole units, in milliunits.
func evenShare(r *roster.Version, limit int64) int64 {
	return limit / int64(max(r.Size, 1)) * rule.Unit
}

// WireName returns the value that identifies subwindow n of b in packets.
func (ws *Windows) WireName(b *table.Bucket, n int64) wire.BucketName {
	return wire.BucketName{
		ID: b.ID, Rule: rule.Rule{Window: b.Span.Window(), Algorithm: b.Alg}, N: n, Tenant: b.PublicTenant(),
	}
}

// Receive processes a packet with an ask, an answer or transfers. h is the packet's header, and r reads the rest. Receive
// reports whether the packet was well-formed.
func (ws *Windows) Receive(t rule.Instant, from string, h wire.Header, r wire.Reader, out *wire.Outbox) bool {
	switch h.Kind {
	case wire.TypeAsk:
		m := r.Ask()
		if !r.Done() {
			return false
		}
		p, ok := ws.AcceptSender(t, from, h, m.Receiver)
		if ok {
			ws.onAsk(t, p, h, &m, out)
		}
	case wire.TypeAnswer:
		m := r.Answer()
		if !r.Done() {
			return false
		}
		p, ok := ws.AcceptSender(t, from, h, m.Receiver)
		if ok {
			ws.onAnswer(t, p, h, &m)
		}
	case wire.TypeTransfers:
		m := r.Transfers()
		if !r.Done() {
			return false
		}
		p, ok := ws.AcceptSender(t, from, h, m.Receiver)
		if ok {
			ws.onTransfers(t, p, h, &m)
		}
	default:
		return false
	}
	return true
}

// onAsk handles a peer's request for a loan. It lends what this node can spare, and debits the loan before it answers. It answers
// even if it lends nothing, so that the peer does not have to wait for a timeout.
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
	b := ws.ObtainRemote(sh, &m.BucketName, m.Limit, t)
	if b != nil {
		v, g, n := ws.View.Load(), b.Grid(), m.N
		ws.mergePeer(b, from, h, &m.Counters, t)
		SetLimit(b, m.Limit)
		b.Stamps.Merge(g, t.Millis-g.Length())
		if m.KnownInc == ws.Inc {
			total := wire.TransferCounter{Peer: from, Inc: h.Inc, Kind: wire.TransferRelease, Value: m.Released}
			ws.creditRelease(sh, b, wire.Transfer{N: g.WithTail(true).First(n), TransferCounter: total})
		}
		// The clock's history allows for loans only up to SkewMillis after a subwindow's end (see clock.Epoch.Touches).
		// After a restart without records, the node might not know that it has lent in an older subwindow.
		if t.Millis >= g.Begin(n)-ws.SkewMillis && t.Millis <= g.End(n)+ws.SkewMillis {
			ws.lend(sh, v, b, t, from, h, m, &answer)
			ws.passOnStranded(sh, v, b, n, m.Limit, m.Search, t, out)
			if m.Search {
				ws.releaseAll(sh, b, n, t, out)
			}
			// Report up to this node's own subwindow, but only so far that the report still includes the asker's.
			n = min(max(n, g.At(t.Millis)), n+g.Subwindows)
		}
		ws.ownCounters(&answer.Counters, sh, v, b, n, m.Limit, t)
	}
	sh.Stats.AsksAnswered++
	seq := ws.Seq.Add(1)
	ws.Trim(sh, t.Mono)
	sh.Mu.Unlock()
	out.Add(from, func(buf []byte) []byte {
		header := wire.Header{Kind: wire.TypeAnswer, Sender: ws.SelfHash, Inc: ws.Inc, Seq: seq, Clock: t.Millis}
		return wire.AppendAnswer(buf, header, &answer)
	})
}

// lend decides how much to lend for the loan request m, debits that amount, and writes the result into answer. The loan counts in
// the borrower's subwindow m.N, even if this node's clock is in another one.
func (ws *Windows) lend(
	sh *table.Shard, v *roster.View, b *table.Bucket,
	t rule.Instant, from uint16, h wire.Header, m *wire.AskMessage, answer *wire.AnswerMessage,
) {
	s := ws.evaluate(sh, v, b, m.N, m.Limit, t)
	if s.undecided || ws.Room.Overdrawn(b.Tenant) {
		return
	}
	key := wire.TransferCounter{Peer: from, Inc: h.Inc, Out: true}
	if m.KnownInc == ws.Inc {
		ws.resumeTotal(b, m.N, key, m.Known) // the borrower would credit nothing up to the total that it knows
	}
	answer.Total = b.Find(m.N).Transferred(key)
	confirmed := int64(0)
	if m.KnownInc == ws.Inc { // otherwise m.Known counts the loans of an earlier process
		confirmed = min(m.Known, answer.Total)
	}
	// An earlier answer may have been lost, so the borrower may not know of all that it was lent. Subtract that part from the
	// wanted amount. This answer delivers it anyway, because every answer carries the total of all loans.
	need := rule.CeilUnits(m.Want-(answer.Total-confirmed)) * rule.Unit
	if ws.exceedsLowered(sh, v, b, &s, m.N, m.Limit, rule.Unit) {
		s.available = 0 // the cluster has used up a lowered limit, even if this node's share has units left
	}
	if w := b.Ask.Waiters; w != nil {
		// Keep the units of this node's own waiting requests if the newest of them can pass now. If it cannot, one of
		// the two nodes must give way, or neither would ever gather enough.
		if s.available >= w.Cost || ws.OutranksAsker(b, h.Sender) {
			s.available -= b.Ask.Waiting
		}
	}
	withExtra := min(need+m.Extra, s.available/2)
	loan := rule.FloorToUnit(min(s.available, max(need, withExtra)))
	if need > 0 && loan > 0 {
		win := ws.Subwindow(b, m.N)
		if win != nil {
			total := ws.debit(sh, b, win, key, loan)
			if total != nil { // the borrower may learn only of units that this node can no longer spend
				answer.Total += loan
			}
			if !ws.DisabledStrict.Keeps(rule.SpenderStamps) {
				b.Stamps.Add(b.Grid(), m.N, stamps.Stamp{Millis: ws.moment(b, m.N), Units: loan / rule.Unit}, 1)
			}
		}
	}
	if need <= 0 || answer.Total > confirmed {
		answer.Flags &^= wire.FlagDenied
	}
}

// debit records that this node gives amount milliunits of the subwindow win to a peer. The subwindow keeps a running total of
// what it has given to each peer, and the parameter "to" identifies the total to raise. debit returns the raised total. If win
// has no room for another total, or if Withhold names the peer, debit gives nothing and returns nil.
func (ws *Windows) debit(
	sh *table.Shard, b *table.Bucket, win *table.Subwindow, to wire.TransferCounter, amount int64,
) *wire.TransferCounter {
	if from := ws.withheld.Load(); from != nil && b.Grid().MayBeQuota() && (*from)(ws.Peers.At(to.Peer).ID) {
		return nil
	}
	c := win.AddTransfer(to, amount)
	if c == nil {
		return nil
	}
	win.Given += amount
	if ws.Disabled.Keeps(rule.DebitFirst) {
		ws.Persist(b, win) // without the record, a restarted node would spend the units that it has given away
		ws.PersistGrant(b, win, c)
	}
	sh.Stats.Given += uint64(amount)
	sh.MarkDirty(b, b.Limit, win)
	return c
}

// onAnswer handles a peer's answer to a loan request. It credits the loan, stores the peer's counters, and wakes the waiting
// requests.
func (ws *Windows) onAnswer(t rule.Instant, from uint16, h wire.Header, m *wire.AnswerMessage) {
	ws.Peers.At(from).NoteAnswered()
	if m.ReceiverInc != ws.Inc && ws.Disabled.Keeps(rule.MatchIncarnation) {
		return // the loan was made to an earlier process of this node, which may have spent it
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
	inexact := m.Counters.Inexact != 0 || m.Counters.Limit != b.Limit
	if k.AskSeq == m.AskSeq && t.Mono-k.AskSent < table.AskAgainNanos { // an older packet may have a lower total
		ws.resumeTotal(b, x.N, x.TransferCounter, x.Value)
	}
	got := ws.credit(sh, b, x, inexact)
	ws.mergePeer(b, from, h, &m.Counters, t)
	ws.CountTrip(b, m.N, m.AskSeq)
	if k.AskSeq != m.AskSeq || t.Mono-k.AskSent >= table.AskAgainNanos {
		ws.NoteLateAnswer(b, t)
	} else {
		ws.NoteTimelyAnswer(b, t.Mono-k.AskSent, t)
	}
	if k.AskSeq != m.AskSeq {
		return // the answer is to an earlier ask, so it does not close the latest one
	}
	k.AskSeq = 0
	k.Unanswered = false
	b.Ask.Missed = b.Ask.Missed || got < k.AskWant
	v := ws.View.Load()
	r := v.Governing(b.Grid().Begin(m.N))
	// Ignore a denial that was overtaken by a newer packet from the peer, because the peer may have gained units in between.
	overtaken := k.Seq > h.Seq && ws.Disabled.Keeps(rule.NewestDenial)
	// Also ignore the denial of a loan in advance (see askAhead). A request that needs the units must still be able to ask.
	askedAhead := b.Ask.BackoffUntil == k.AskSent+table.AheadNanos
	denied := m.Flags&wire.FlagDenied != 0 && !overtaken && !askedAhead
	if pos := r.Position(from); denied && pos >= 0 && ws.peerSpare(v, b, r, pos, m.N, b.Limit, t) > 0 {
		// The peer's report still shows spare units. Without a pause, each retry would ask it again in vain.
		pause := denyNanos
		if b.Grid().Tail > 0 && ws.DisabledStrict.Keeps(rule.AskAgainSoon) {
			pause = table.PollNanos // a release may reach the peer in a moment
		}
		k.BackoffUntil = t.Mono + min(pause<<k.Denied, denyMaxNanos)
		k.Denied = min(k.Denied+1, table.MaxDenied)
	} else if got > 0 {
		k.Denied = 0
	}
	if k.AskWant > 0 || len(b.Peers) <= wakePeers {
		b.Wake()
	}
}

// resumeTotal sets the transfer counter key of subwindow n to the peer's total, if a jump of the clock has cost this node that counter.
// It moves no units.
func (ws *Windows) resumeTotal(b *table.Bucket, n int64, key wire.TransferCounter, total int64) {
	if !ws.LacksTotal(b, n, key) {
		return
	}
	if win := ws.Subwindow(b, n); win != nil {
		win.AddTransfer(key, total)
	}
}

// credit books the units that a peer has transferred to this node, and returns the milliunits gained. x holds the peer's running
// total, and only the increase over the known total is booked. So a repeated or late packet gains nothing.
//
// If inexact is true, the auditor will skip the subwindow. Callers set it if the peer's counts may be too high, or if the peer
// applied another limit (see audit.go).
func (ws *Windows) credit(sh *table.Shard, b *table.Bucket, x wire.Transfer, inexact bool) int64 {
	more := x.Value
	if ws.Disabled.Keeps(rule.MergeByMaximum) {
		more -= b.Find(x.N).Transferred(x.TransferCounter)
	}
	// A repeated packet adds nothing only while this node remembers the transfer. After it has dropped a subwindow's counters,
	// Table.Gone rejects such packets. But Gone knows only the subwindows in which this node may have acted. So a transfer for
	// any other subwindow is ignored here, or it could be credited twice.
	if more <= 0 || !ws.Acted(b, x.N+int64(x.After)) || ws.LacksTotal(b, x.N, x.TransferCounter) {
		return 0
	}
	win := ws.Subwindow(b, x.N)
	if win == nil {
		return 0
	}
	total := win.AddTransfer(x.TransferCounter, more)
	if total == nil {
		return 0 // without a stored total, a repeated packet would be credited again
	}
	if x.Kind != wire.TransferGrant { // a grant raises the share instead (see freeByWindow)
		win.Received += more
	}
	win.Inexact = win.Inexact || inexact
	if win.Slot != table.NoSlot || b.Alg == rule.SlidingWindow {
		ws.Persist(b, win)
		ws.PersistGrant(b, win, total)
	}
	sh.Stats.Received += uint64(more)
	sh.MarkDirty(b, b.Limit, win)
	b.Ask.FailedSearches, b.Ask.SearchFrom = 0, 0
	b.Wake()
	return more
}

// MoveOn moves the waiting request w to the next subwindow of a sliding window, if that subwindow has begun. It reports whether
// it moved the request.
//
// Moving helps if later requests have taken the units that w was waiting for. Suppose that w waits in subwindow 20, and the
// window is full. The units spent in subwindow 5 become free in subwindow 21, so w can pass there but never in 20.
//
// But a moved request counts against the client's limit until a later time. So moving is the last resort, and advances by only
// one subwindow at a time.
func (ws *Windows) MoveOn(charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant, w *table.Waiter) bool {
	if !w.Waited || w.Pause() == 0 || !ws.Disabled.Keeps(rule.MoveOvertaken) {
		return false
	}
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != rule.Refused || c.Rule.Algorithm != rule.SlidingWindow {
			continue
		}
		g := rule.GridOf(&c.Rule)
		next := g.At(t.Millis) + 1
		_, b := ws.BucketOf(c)
		if b != nil && g.Begin(next) <= w.NowMillis && ws.WithinLimit(b, t) {
			w.Millis = g.Begin(next)
			w.Subwindow = next
			w.Rounds, w.Trips = 0, 0
			b.AddWaiter(w, rule.TotalCost(charges, i)*rule.Unit)
			w.Wake()
			return true
		}
	}
	return false
}
