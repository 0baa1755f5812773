package window

import (
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// GiveBack refunds up to this many of the units that this node has admitted and that still count, the latest first. It returns their
// number. Only the bucket and the rule of c matter.
func (ws *Windows) GiveBack(sh *table.Shard, b *table.Bucket, c *rule.Charge, units int64, t rule.Instant) (returned int64) {
	g := b.Grid()
	n := g.At(t.Millis)
	for _, w := range slices.Backward(b.Subwindows) {
		if w.N > n || w.N < g.First(n) {
			continue
		}
		refund, counting := *c, w.Used
		ticket := rule.TicketOf(&refund)
		ticket.Charged, ticket.Millis = w.N+1, g.Begin(w.N)
		if tail := ws.tailOf(b, n); tail.Subwindow != nil && tail.N == w.N {
			// Units that are a window old have returned already, and must keep their stamps.
			counting -= tail.expired
			ticket.Millis = max(ticket.Millis, ws.moment(b, n)-g.Length()+1)
		}
		refund.Cost = min(units-returned, counting/rule.Unit)
		if refund.Cost > 0 && ws.Refund(sh, b, &refund) {
			returned += refund.Cost
		}
	}
	return returned
}
