package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// onLeaseAsk lends what it can spare, debiting itself before it answers. It always answers, so that the asker need not wait;
// but not an ask that it has answered, or one from too long ago.
func (bs *Buckets) onLeaseAsk(t rule.Instant, from uint16, h wire.Header, m *wire.LeaseAsk, out *wire.Outbox) {
	if age := t.Millis - h.Clock; age > bs.pauseMillis() || age < -bs.pauseMillis() {
		return
	}
	answer := wire.LeaseAnswer{Receiver: h.Sender, TokenName: m.TokenName, ReceiverInc: h.Inc, Ask: m.Ask, Flags: wire.FlagDenied}
	sh := &bs.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	if sh.Closed {
		sh.Mu.Unlock()
		return
	}
	bs.Advance(sh, t.Millis)
	b := bs.Obtain(sh, &m.ID, m.Rule, true)
	v := bs.View.Load()
	if ps := bs.Entitled(v, t); ps != nil && b != nil && b.Is(&m.Rule) {
		own := bs.reckon(b, ps, &m.Rule, t.Mono)
		named := inName(bs, v, b, t)
		k := Learn(b.Tok.Dealings(), from)
		if h.Inc < k.ServedInc || h.Inc == k.ServedInc && m.Ask < k.ServedSeq {
			sh.Mu.Unlock()
			return
		}
		if h.Inc == k.ServedInc && m.Ask == k.ServedSeq {
			// The answer was lost, or this is a copy of the ask. A lease that is over is not given again.
			if i := findOut(b.Tok.Trade, from, h.Inc, m.Ask); i >= 0 {
				answer.Lent = b.Tok.Trade.Out[i].Units
			}
		} else {
			k.ServedInc, k.ServedSeq = h.Inc, m.Ask
			k.Hear(m.Content, h.Inc, h.Seq, t.Mono)
			if named {
				answer.Lent = bs.lend(sh, b, own, from, h, m)
			}
			if b.Tok.Content > 0 && !bs.Keeps(b, h.Sender) {
				// It yields to the asker, who may need what others lent to this node: they must have it to lend it.
				bs.giveBack(sh, b, bs.most(b, ps.At(b.Tok.At), b.Tok.Limit, b.Tok.Burst), t, out)
			}
		}
		if answer.Lent > 0 {
			answer.Flags = rule.Bit(b.Tok.Blurred()) * wire.FlagBlurred
		}
		answer.Content = b.Tok.Content
	}
	sh.Stats.AsksAnswered++
	bs.Trim(sh, t.Mono)
	seq := bs.Seq.Add(1)
	sh.Mu.Unlock()
	out.Add(from, func(buf []byte) []byte {
		return wire.AppendLeaseAnswer(buf, wire.Header{Kind: wire.TypeLeaseAnswer, Sender: bs.SelfHash, Inc: bs.Inc, Seq: seq, Clock: t.Millis}, &answer)
	})
}

func findOut(tr *table.TokenTrade, peer uint16, inc, seq uint64) int {
	for i := range tr.Out {
		if o := &tr.Out[i]; o.Peer == peer && o.Inc == inc && o.Seq == seq {
			return i
		}
	}
	return -1
}

// lend takes content only from this node's own part. Borrowed content is due sooner than the asker would return it.
func (bs *Buckets) lend(sh *table.Shard, b *table.Bucket, own int64, from uint16, h wire.Header, m *wire.LeaseAsk) int64 {
	tk := b.Tok
	have := min(tk.Content, own)
	if bs.Off&rule.LendOwnOnly != 0 {
		have = tk.Content
	}
	if have <= 0 || sh.Left || bs.Keeps(b, h.Sender) || len(tk.Trade.Out) >= maxLeases {
		return 0
	}
	x := min(have, max(m.Want, min(tk.Content/2, m.More)))
	end := tk.At + rule.LeaseNanos + rule.GraceNanos
	if bs.Off&rule.DonorWaits != 0 {
		end = tk.At + 1
	}
	tk.Trade.Out = append(tk.Trade.Out, table.Lease{Units: x, End: end, Inc: h.Inc, Seq: m.Ask, Peer: from})
	spend(tk, x) // and the cap with it: the room stays
	bs.recordLoan(b, end)
	sh.Stats.Given += uint64(x)
	touchTokens(sh, b)
	return x
}

// onLeaseAnswer takes what a donor lent, once.
func (bs *Buckets) onLeaseAnswer(t rule.Instant, from uint16, h wire.Header, m *wire.LeaseAnswer, out *wire.Outbox) {
	bs.Peers.At(from).Answered()
	if m.ReceiverInc != bs.Inc {
		return // lent to an incarnation that has ended
	}
	sh := &bs.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer bs.Trim(sh, t.Mono)
	b, own := bs.dealt(sh, &m.TokenName, t)
	if b == nil {
		return
	}
	tk := b.Tok
	k := Learn(tk.Dealings(), from)
	k.Hear(m.Content, h.Inc, h.Seq, tk.At)
	if k.AskSeq != m.Ask || t.Mono-k.AskMono >= table.AskAgainNanos {
		bs.AnsweredLate(b, t)
	} else {
		bs.AnsweredAfter(b, t.Mono-k.AskMono, t)
	}
	if m.Ask == k.Replaced && m.Lent > 0 {
		bs.over(&table.Lease{Seq: m.Ask, Peer: from}, m.Lent, b, t, out)
		return
	}
	if k.AskSeq != m.Ask && (bs.Off&rule.LeaseOnce == 0 || m.Ask == 0) {
		return
	}
	end := k.AskMono + rule.LeaseNanos
	k.AskSeq = 0
	switch {
	case m.Flags&wire.FlagDenied != 0:
		k.QuietTo = t.Mono + min(denyTokensNanos<<k.Denied, denyTokensMaxNanos)
		k.Denied = min(k.Denied+1, 8)
	case tk.At >= end || len(tk.Trade.In) >= maxLeases:
		bs.over(&table.Lease{Seq: m.Ask, Peer: from}, m.Lent, b, t, out)
	default:
		k.Denied = 0
		tk.Trade.In = append(tk.Trade.In, table.Lease{Units: m.Lent, End: end, Seq: m.Ask, Peer: from})
		tk.Content += m.Lent
		b.Gather(m.Lent)
		if m.Flags&wire.FlagBlurred != 0 {
			blur(tk, min(tk.Limit, m.Rule.Limit), b.Span.Nanos())
		}
		sh.Stats.Received += uint64(m.Lent)
		if tk.Content <= own {
			bs.giveBack(sh, b, own, t, out)
		} else if !tk.Trade.Listed {
			tk.Trade.Listed = true
			sh.Borrowers = append(sh.Borrowers, b.Index)
		}
		touchTokens(sh, b)
	}
	b.Wake()
}

// giveBack ends all loans to this node, and returns what it cannot keep in its own room.
func (bs *Buckets) giveBack(sh *table.Shard, b *table.Bucket, own int64, t rule.Instant, out *wire.Outbox) {
	tk := b.Tok
	if tk.Trade == nil || len(tk.Trade.In) == 0 || bs.Off&rule.LeaseExpires != 0 {
		return
	}
	for i := range tk.Trade.In {
		in := &tk.Trade.In[i]
		back := min(in.Units, max(tk.Content-own, 0))
		tk.Content -= back
		bs.over(in, back, b, t, out)
	}
	tk.Trade.In = tk.Trade.In[:0]
	note(tk, own)
	bs.recordTokens(b, &b.ID)
	touchTokens(sh, b)
}

// ReturnUnused gives back what was borrowed for a request that was refused in the end.
func (bs *Buckets) ReturnUnused(c *rule.Charge, t rule.Instant, out *wire.Outbox) {
	sh, b := bs.At(c)
	if b == nil || b.Tok == nil || b.Ask.Queued > 0 || b.Tok.Trade == nil || len(b.Tok.Trade.In) == 0 {
		return
	}
	bs.giveBack(sh, b, bs.most(b, bs.Phases.Load().At(b.Tok.At), b.Tok.Limit, b.Tok.Burst), t, out)
}

// over tells a donor that a lease is over, and how much of it comes back.
func (bs *Buckets) over(in *table.Lease, back int64, b *table.Bucket, t rule.Instant, out *wire.Outbox) {
	m := wire.LeaseOver{Receiver: bs.Peers.At(in.Peer).Hash, TokenName: tokenName(b), Ask: in.Seq, Back: back, Flags: rule.Bit(b.Tok.Blurred()) * wire.FlagBlurred}
	h := bs.Header(wire.TypeLeaseOver, t)
	out.Add(in.Peer, func(buf []byte) []byte { return wire.AppendLeaseOver(buf, h, &m) })
}

// onLeaseOver takes back what was lent, sooner than the lease would end.
func (bs *Buckets) onLeaseOver(t rule.Instant, from uint16, h wire.Header, m *wire.LeaseOver) {
	sh := &bs.Shards[rule.ShardOf(&m.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer bs.Trim(sh, t.Mono)
	b, _ := bs.dealt(sh, &m.TokenName, t)
	if b == nil || b.Tok.Trade == nil {
		return
	}
	tk := b.Tok
	i := findOut(tk.Trade, from, h.Inc, m.Ask)
	if i < 0 {
		return
	}
	back := min(m.Back, tk.Trade.Out[i].Units)
	tk.Trade.Out = append(tk.Trade.Out[:i], tk.Trade.Out[i+1:]...)
	tk.Content += back
	missing(tk)
	if back > 0 && m.Flags&wire.FlagBlurred != 0 {
		blur(tk, min(tk.Limit, m.Rule.Limit), b.Span.Nanos())
	}
	note(tk, bs.most(b, bs.Phases.Load().At(tk.At), tk.Limit, tk.Burst)+Borrowed(tk))
	if back > 0 {
		bs.recordTokens(b, &b.ID)
		touchTokens(sh, b)
		b.Wake()
	}
}

// dealt returns the bucket that a packet about a loan names, updated to t by the bucket's rule, and this node's own cap. It
// returns nil if the bucket is missing or may not be used.
func (bs *Buckets) dealt(sh *table.Shard, name *wire.TokenName, t rule.Instant) (b *table.Bucket, own int64) {
	bs.Advance(sh, t.Millis)
	b = sh.Get(&name.ID)
	ps := bs.Entitled(bs.View.Load(), t)
	if sh.Closed || b == nil || !b.Is(&name.Rule) || b.Tok == nil || ps == nil {
		return nil, 0
	}
	rl := rule.Rule{Limit: b.Tok.Limit, Burst: b.Tok.Burst}
	return b, bs.reckon(b, ps, &rl, t.Mono)
}

// Tick is what a node does by itself, some times a second: it notices a change of rosters, and returns loans that no request
// waits for any more.
func (bs *Buckets) Tick(t rule.Instant, out *wire.Outbox) {
	v := bs.View.Load()
	if ps := bs.Entitled(v, t); ps == nil {
		return
	}
	bs.ticked.Store(t.Mono)
	for i := range bs.Shards {
		sh := &bs.Shards[i]
		sh.Mu.Lock()
		if len(sh.Borrowers) > 0 && !sh.Closed {
			bs.returnLoans(sh, v, t, out)
		}
		sh.Mu.Unlock()
	}
}

func (bs *Buckets) returnLoans(sh *table.Shard, v *roster.View, t rule.Instant, out *wire.Outbox) {
	keep := sh.Borrowers[:0]
	for _, index := range sh.Borrowers {
		b := sh.Slab[index]
		if b == nil || b.Tok == nil || b.Tok.Trade == nil || !b.Tok.Trade.Listed {
			continue
		}
		ps := bs.Entitled(v, t)
		if ps == nil || b.Ask.Queued > 0 {
			keep = append(keep, index)
			continue
		}
		rl := rule.Rule{Limit: b.Tok.Limit, Burst: b.Tok.Burst}
		bs.giveBack(sh, b, bs.reckon(b, ps, &rl, t.Mono), t, out)
		b.Tok.Trade.Listed = false
	}
	sh.Borrowers = keep
}
