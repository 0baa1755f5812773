package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// Explain fills e with b's state on this node and with the estimates about the peers. It sets e.Base to this node's share of the
// burst. It sets e.Used to the tokens that the node lacks to be full: share − lent + borrowed − the tokens that it has now.
func (bs *Buckets) Explain(sh *table.Shard, v *roster.View, b *table.Bucket, t rule.Instant, e *rule.Explanation) {
	n := b.Span.At(t.Millis)
	e.Window = n
	e.BeginMillis = b.Span.Begin(n)
	e.EndMillis = b.Span.End(n)
	if r := v.Governing(t.Millis); r != nil {
		e.RosterIndex = r.Index
	}
	ps := bs.Governing(v, t)
	switch {
	case sh.Closed:
		e.Undecided = rule.ReasonClosed
	case ps == nil || sh.Left:
		e.Undecided = bs.whyNoTokens(sh, v, t)
	}
	if e.Undecided != 0 || e.Rule.Limit == 0 {
		return
	}
	own := bs.refill(b, ps, &e.Rule, t.Mono)
	tk := b.Tokens
	lent, borrowed := lent(tk), Borrowed(tk)
	e.Base = rule.Milli(own + lent)
	e.Given = rule.Milli(lent)
	e.Received = rule.Milli(borrowed)
	e.Room = rule.Milli(tk.Content)
	e.Used = rule.Milli(max(own+borrowed-tk.Content, 0))
	e.Lost = own == 0 && t.Mono < bs.EmptyUntil
	held := tk.Content + bs.unclaimed(b, ps) + HeldElsewhere(b, ps, &e.Rule, tk.At)
	untilOneToken := NanosUntil(rule.Unit-held, tk.Frac, e.Rule.Limit*rule.Unit, b.Span.Nanos())
	e.NextMillis = t.Millis + rule.CeilDiv(untilOneToken, 1e6)
	if b.Ask.Queued > 0 {
		e.Ask = &rule.AskView{Waiting: b.Ask.Queued, Units: rule.Milli(b.Ask.Waiting)}
	}
	if tk.Loans != nil {
		bs.explainLoans(b, ps, t, e)
	}
}

// explainLoans adds b's active leases and the estimated state of each known peer to e.
func (bs *Buckets) explainLoans(b *table.Bucket, ps *roster.Phases, t rule.Instant, e *rule.Explanation) {
	tr, r := b.Tokens.Loans, ps.Roster()
	for _, lent := range tr.Out {
		e.Cells = append(e.Cells, rule.CellView{
			Peer: bs.Peers.At(lent.Peer).ID, Incarnation: lent.Inc, Given: true, Units: rule.Milli(lent.Amount),
		})
	}
	for _, in := range tr.In {
		donor := bs.Peers.At(in.Peer)
		e.Cells = append(e.Cells, rule.CellView{
			Peer: donor.ID, Incarnation: donor.Inc.Load(), Given: false, Units: rule.Milli(in.Amount),
		})
	}
	for i := range tr.Peers {
		k := &tr.Peers[i]
		p := bs.Peers.At(k.Peer)
		view := rule.PeerView{
			Peer: p.ID, Window: e.Window, Owing: k.AskSeq != 0,
			Silent: p.Avoid(b.Span, b.Alg, t.Mono), QuietMillis: max(k.BackoffUntil-t.Mono, 0) / 1e6,
		}
		if pos := r.Position(k.Peer); pos >= 0 {
			view.Base = rule.Milli(peerBurst(b, r, pos, e.Rule.Burst))
			view.Used = view.Base - rule.Milli(expected(b, r, pos, k, &e.Rule, b.Tokens.At))
			view.Net = view.Used
		}
		if e.Ask != nil && k.AskPending(t.Mono) {
			e.Ask.Peer = p.ID
			e.Ask.AgeMillis = max(t.Mono-k.AskSent, 0) / 1e6
		}
		e.Peers = append(e.Peers, view)
	}
}
