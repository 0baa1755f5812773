package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// whyUndecided returns the reason why [Windows.Try] could neither admit nor refuse the charge c. It repeats that method's work,
// because speed matters little in this case.
func (ws *Windows) whyUndecided(v *roster.View, c *rule.Charge, t rule.Instant) rule.Reason {
	sh, b := ws.BucketOf(c)
	if b != nil {
		if st := ws.evaluate(sh, v, b, b.Grid().At(t.Millis), c.Rule.Limit, t); st.undecided {
			return st.undecidedBy
		}
	}
	return rule.ReasonRoom
}

// Explain fills e with b's counters, the amount that this node may still spend, and the peers' reports. The caller must have set
// e.Rule.
func (ws *Windows) Explain(sh *table.Shard, v *roster.View, b *table.Bucket, t rule.Instant, e *rule.Explanation) {
	explainPeers(ws.Table, b, t, e)
	g, limit := b.Grid(), e.Rule.Limit
	n := g.At(t.Millis)
	e.Window = b.Span.At(t.Millis)
	e.BeginMillis = g.End(n - g.Subwindows) // g.Begin can be early for a calendar window
	e.EndMillis = g.End(n)
	if g.Tail > 0 {
		e.BeginMillis, e.EndMillis = t.Millis-g.Length(), t.Millis
	}
	if r := v.Governing(g.Begin(n)); r != nil {
		e.RosterIndex = r.Index
	}
	holders(v, g, n, func(r *roster.Version, pos int) { e.Idle = e.Idle || ws.Absent(v, r.Peers[pos], t) })
	var sum table.Subwindow
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; w.N >= g.First(n) && w.N <= n {
			sum.Given += w.Given
			sum.Received += w.Received
			for _, c := range w.Transfers {
				if c.Kind != wire.TransferRelease {
					sum.AddTransfer(c, c.Value)
				}
			}
		}
	}
	for _, c := range sum.Transfers {
		e.Cells = append(e.Cells, rule.CellView{
			Peer: ws.Peers.At(c.Peer).ID, Incarnation: c.Inc, Given: c.Out, Units: rule.Milli(c.Value),
		})
	}
	var c wire.Counters
	ws.ownCounts(&c, sh, v, b, n)
	used, load, net := c.SumWindow(g, n)
	for _, p := range c.Subwindows[1:g.Reach()] {
		e.Charge -= rule.Milli(min(p.Net, 0)) // the unused loans of earlier subwindows
	}
	// The counts in c can include a removed node's, whose handoff has only a net, and they leave out the relief. So the part of the
	// net that b's counters do not explain is shown as given or received.
	inherited := load + net - int64(e.Charge) - used - sum.Net()
	e.Used = rule.Milli(used)
	e.Given = rule.Milli(sum.Given + max(inherited, 0))
	e.Received = rule.Milli(sum.Received - min(inherited, 0))
	if g.Subwindows == 1 {
		e.UsedBefore = rule.Milli(c.Subwindows[1].Used)
	}
	st := ws.evaluate(sh, v, b, n, limit, t)
	e.Base = rule.Milli(st.base)
	e.Room = rule.Milli(st.available)
	e.Lost = st.lost
	if sh.Closed {
		st = undecided(rule.ReasonClosed)
	}
	if st.undecided {
		e.Undecided = st.undecidedBy
		return
	}
	f := ws.ownForecast(sh, v, b, &st, n, limit)
	for _, free := range f[:g.Reach()] {
		e.Free = append(e.Free, rule.Milli(free))
	}
	all, lost := ws.forecast(sh, v, b, &st, n, limit)
	e.Idle = e.Idle || lost
	e.NextMillis = all.When(g, n, rule.Unit, t.Millis)
	if ws.Remaining(sh, v, b, n, limit) == 0 {
		e.NextMillis = ws.retryMillis(sh, v, b, n, limit, rule.Unit, e.NextMillis)
	} else if g.Tail > 0 && !e.Idle && e.NextMillis == g.End(n) {
		e.NextMillis = t.Millis // the forecast lacks the relief that an ask would bring
	}
}

// explainPeers fills e.Peers with the peers' last reports on b. If a loan request is still unanswered, it describes that request
// in e.Ask.
func explainPeers(tb *table.Table, b *table.Bucket, t rule.Instant, e *rule.Explanation) {
	g := b.Grid()
	for i := range b.Peers {
		k := &b.Peers[i]
		p := tb.Peers.At(k.Peer)
		if k.AskSeq != 0 {
			// The loan request may have been sent after the time t, while this call waited for the lock. Its age then counts as
			// 0.
			e.Ask = &rule.AskView{
				Peer: p.ID, AgeMillis: max(t.Mono-k.AskSent, 0) / 1e6, Waiting: b.Ask.Queued, Units: rule.Milli(b.Ask.Waiting),
			}
		}
		used, load, net := k.SumWindow(g, k.N)
		e.Peers = append(e.Peers, rule.PeerView{
			Peer: p.ID, Window: k.N / g.Subwindows,
			Base: rule.Milli(k.Base), Used: rule.Milli(used), Net: rule.Milli(load + net),
			Owing: k.Unanswered, Silent: p.Avoid(b.Span, b.Alg, t.Mono), QuietMillis: max(k.BackoffUntil-t.Mono, 0) / 1e6,
		})
	}
}
