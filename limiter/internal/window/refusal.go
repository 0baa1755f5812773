package window

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// searchesUntilLost is the number of failed searches after which missing units count as lost, if all peers answer. Such units
// were lent to a process that has ended.
const searchesUntilLost = 3

// refusal returns why c was refused, and when it may pass, in Unix milliseconds. The parameter left is the number of units that
// the cluster has not used, as far as this node knows.
func (ws *Windows) refusal(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, left int64, t rule.Instant,
) (why rule.Reason, at int64) {
	g, limit := b.Grid(), c.Rule.Limit
	n := g.At(t.Millis)
	s := ws.evaluate(sh, v, b, n, limit, t)
	f, lost := ws.forecast(sh, v, b, &s, n, limit)
	cost, begin := c.Cost*rule.Unit, g.Begin(g.First(n))
	settled := v.Governing(g.Begin(n)) == v.Governing(begin)
	why = rule.ReasonUsedUp
	if left >= c.Cost {
		why = v.Reach(ws.Peers, b.Span, b.Alg, begin, g.Begin(n), t.Mono)
		if why == rule.ReasonWait { // all holders answer
			lost = lost || ws.blameLostLoan(sh, v, b, c, n)
		} else {
			// After a roster change, the forecast lacks the units that the previous holders can still grant.
			lost = lost && settled
		}
		if lost && f[0] < cost {
			why = rule.ReasonLost
		}
	}
	why = table.WhyRefused(b, c, why)
	if why.Passing() {
		return why, t.Millis + 1
	}
	at = f.When(g, n, cost, t.Millis)
	if left < c.Cost {
		// The forecast lacks the loans that are on their way back. So if no share can be missing, only the usage counts.
		if settled && !lost && !b.Overflow && !v.EndedSince(begin) {
			at = t.Millis
		}
		at = ws.retryMillis(sh, v, b, n, limit, cost, at)
	}
	return why, max(at, t.Millis+1)
}

// retryMillis returns when cost milliunits can pass, in Unix milliseconds. The cluster's usage must leave no room for them in
// subwindow n. The parameter forecast is that time according to [Forecast.When].
//
// The forecast can be too early: under a lowered limit, or if a donor's last report still shows the units that it has lent. And it
// names only the end of a subwindow, although the units of a tail expire one by one.
func (ws *Windows) retryMillis(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit, cost, forecast int64) int64 {
	g, room := b.Grid(), limit*rule.Unit-cost
	_, used := ws.usedInWindow(sh, v, b, n)
	for last := g.Last(n); n < last; n++ {
		_, next := ws.usedInWindow(sh, v, b, n+1)
		ofPeers, _ := ws.peersExpired(v, b, n+1, ws.moment(b, n+1))
		if next+ofPeers+ws.tailOf(b, n+1).expired <= room { // without the units that expire in the first moment of n+1
			break
		}
		used = next
	}
	switch {
	case room < 0: // the cost never passes, so name the end of the window
		return g.FreeAt(sh.MaxMillis, g.First(n))
	case forecast > g.End(n):
		return forecast
	}
	return ws.whenExpired(v, b, n, used-room)
}

// blameLostLoan reports whether the units that c needs in subwindow n seem to have been lent to a process that has ended. The nodes'
// reports then show more lent than received, and searches find nothing. c is already refused, so this only chooses the reason.
func (ws *Windows) blameLostLoan(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, n int64) bool {
	g := b.Grid()
	if b.Ask.FailedSearches < searchesUntilLost || !v.EndedSince(g.Begin(g.First(n))) {
		return false
	}
	var own wire.Counters
	ws.ownCounts(&own, sh, v, b, n)
	_, load, net := own.SumWindow(g, n)
	taken := load + net
	for i := range b.Peers {
		if k := &b.Peers[i]; !slices.Contains(v.Leavers, k.Peer) {
			_, load, net = k.SumWindow(g, n)
			taken = min(taken+load+net, table.MaxSum)
		}
	}
	return taken > (c.Rule.Limit-c.Cost)*rule.Unit
}

// usable returns the units that clients can still get in subwindow n, as far as this node knows. Unlike [Windows.Remaining], it
// leaves out lost shares.
func (ws *Windows) usable(sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant) int64 {
	left := ws.Remaining(sh, v, b, n, limit)
	if v.MayLack(b.Grid(), n) {
		s := ws.evaluate(sh, v, b, n, limit, t)
		if f, lost := ws.forecast(sh, v, b, &s, n, limit); lost {
			return min(left, f[0]/rule.Unit)
		}
	}
	return left
}
