// Package window decides for fixed and sliding windows, and moves their shares between nodes. Start at [Windows.Try], then read
// spendable.go and borrow.go.
//
// The guarantees:
//   - No fixed window, and no span of a sliding window's length, admits more than the limit in the whole cluster (see tail.go).
//     Until rule.State.Strict is true, a sliding window keeps its limit only in 16 consecutive subwindows.
//   - A donor debits itself before it replies. A lost, repeated or late packet therefore never creates a unit.
//   - On a connected cluster, a client that stays within its limit is not refused.
//
// Package ledger calls this package. If a function takes a bucket, a shard or a charge, the caller holds the shard's lock. The
// functions that process packets lock the shards themselves.
//
// Package tokenbucket has the same operations for token buckets.
package window

import (
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Windows implements fixed and sliding windows on the buckets of a table.
//
// Throughout this package, n is the number of a subwindow, and t is the time of the operation. A limit is in units. Other amounts
// are in milliunits (thousandths of a unit) unless a comment says otherwise. A node's net is used + given − received. An ask is a
// message that requests a loan. An update is a gossip message with a node's counters.
type Windows struct {
	*table.Table
	NoHeadroom bool // set only by tests, to turn off the cache of decisions (see headroom.go)

	withheld atomic.Pointer[func(node string) bool]

	// recordedGrants lists the buckets whose records hold grants that ResumeGrants has not read yet. recordedMu guards it.
	recordedGrants []rule.BucketID
	recordedMu     sync.Mutex
}

// Withhold makes the node transfer no units of a window that may be a quota's to the nodes for which from is true.
func (ws *Windows) Withhold(from func(node string) bool) { ws.withheld.Store(&from) }

// Try adds the cost of c to b's counters in memory, if this node's share allows it. If the outcome is Admitted, the caller must
// call Commit or Undo before it unlocks the shard.
func (ws *Windows) Try(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant) rule.Outcome {
	g := b.Grid()
	n := g.At(t.Millis)
	ticket, cost := rule.TicketOf(c), c.Cost*rule.Unit
	slidingOverflow := b.Overflow && g.Subwindows > 1
	if slidingOverflow && ws.Disabled.Keeps(rule.NoHandBackToOverflow) && v.HandedBack(&ticket.ID, g.Aligned(g.First(n))) {
		// A reset gave the client's bucket a temporary ID, and the bucket has recently returned to its original ID. So part of
		// the sliding window was counted under the temporary ID. The client is now counted in the overflow bucket b, which cannot
		// look up that part. Admitting the request could therefore exceed the limit.
		return rule.Undecided
	}
	SetLimit(b, c.Rule.Limit)
	if hasOld(b, n) {
		b.Stamps.Merge(g, t.Millis-g.Length())
	}
	s := ws.evaluate(sh, v, b, n, c.Rule.Limit, t)
	if s.undecided {
		return rule.Undecided
	}
	if s.lost {
		noteEarlier(b.Find(n))
		s.available = max(s.available, 0)
	}
	// The shares add up to the limit, so spending more than is available could exceed it. After the limit was
	// lowered, even a free share is not enough: another node may have spent more than its new share.
	if cost > s.available || ws.exceedsLowered(sh, v, b, &s, n, c.Rule.Limit, cost) {
		return rule.Refused
	}
	win := ws.Subwindow(b, n)
	if win == nil {
		return rule.Undecided // units that no counter holds could be spent again
	}
	win.Used += cost
	ticket.Charged = n + 1
	ticket.Spare = s.available - cost
	return rule.Admitted
}

// Undo takes back what Try charged. The shard must have stayed locked since Try.
func (ws *Windows) Undo(b *table.Bucket, c *rule.Charge) {
	if win := b.Find(rule.TicketOf(c).Charged - 1); win != nil {
		win.Used -= c.Cost * rule.Unit
	}
}

// Commit makes the charge of Try final. If the share is nearly used up, it may also ask a peer for a loan. It writes the bucket's
// record at once, because the response goes out right afterwards and a crash must not lose the count.
func (ws *Windows) Commit(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant, out *wire.Outbox,
) {
	win := b.Find(rule.TicketOf(c).Charged - 1)
	ws.Persist(b, win)
	ws.stamp(b, c, win.N, t)
	if !sh.Crowded() || b.MinorMargin(win) < 0 { // a crowded shard gossips no minor usage
		sh.MarkDirty(b, c.Rule.Limit, win)
	}
	ws.askAhead(sh, v, b, c, t, out)
}

// Refund returns c's cost to the subwindow in which it was charged. It reports false if that subwindow no longer holds the
// cost, or takes no refund.
func (ws *Windows) Refund(sh *table.Shard, b *table.Bucket, c *rule.Charge) bool {
	win := b.Find(rule.TicketOf(c).Charged - 1)
	if win == nil || win.Used < c.Cost*rule.Unit {
		return false
	}
	if ok := ws.unstamp(b, win, c); !ok {
		return false
	}
	win.Used -= c.Cost * rule.Unit
	win.Inexact = true // a peer that misses the refund would audit a count that is too high
	ws.Persist(b, win) // otherwise a restart would charge the cost again
	sh.MarkDirty(b, c.Rule.Limit, win)
	return true
}

// Report fills in the verdict's remaining units, reset time and retry time. It returns why the charge was not admitted, or 0 if
// it was admitted.
//
// If the caller only inspects the bucket, it passes counted = false, and Report records no refusal for the auditor. If the
// request has waited for a loan in vain and this is its final try, the caller passes last = true.
func (ws *Windows) Report(
	v *roster.View, c *rule.Charge, verdict *rule.Verdict, t rule.Instant, counted, last bool,
) (why rule.Reason) {
	g := v.State.Grid(&c.Rule)
	n := g.At(t.Millis)
	sh, b := ws.BucketOf(c)
	at := g.FreeAt(sh.MaxMillis, n)
	switch {
	case verdict.Outcome == rule.Undecided:
		rule.SetReset(verdict, at)
		verdict.RetryAfter = 1
		return ws.whyUndecided(v, c, t)
	case b == nil:
		// The bucket is gone: it was still unused, so it was evicted to make room for another bucket of the same request. Report
		// only the time at which the window ends.
	case verdict.Outcome == rule.Refused:
		left := ws.Remaining(sh, v, b, n, c.Rule.Limit)
		if counted {
			noteRefusal(b, n, left, c)
		}
		if last {
			noteFailedWait(b, t)
		}
		// The request is refused, so report fewer remaining units than it costs. Peers may have more units, but this node could
		// not borrow them in time.
		verdict.Remaining = min(ws.usable(sh, v, b, n, c.Rule.Limit, t), c.Cost-1)
		why, at = ws.refusal(sh, v, b, c, left, t)
	default:
		verdict.Remaining = ws.usable(sh, v, b, n, c.Rule.Limit, t)
	}
	rule.SetReset(verdict, at)
	if verdict.Outcome == rule.Refused {
		from := t.Millis
		if g.Tail > 0 {
			from = g.Clamp(sh.MaxMillis, n) // stamps can be later than the request's arrival
		}
		verdict.RetryAfter = max(rule.CeilDiv(at-from, 1000), 1)
	}
	return why
}

// Idle reports whether b can be dropped: it has no counters left, and no peer has reported on a window that still matters.
func (ws *Windows) Idle(sh *table.Shard, b *table.Bucket) bool {
	if len(b.Subwindows) > 0 {
		return false
	}
	g := b.Grid()
	for i := range b.Peers {
		n := b.Peers[i].N
		expired := g.End(n)+b.Span.Length() <= sh.MaxMillis
		// A report from a clock that was far ahead must not keep the bucket in memory until that time.
		if !expired && g.Begin(n) <= sh.MaxMillis+ws.SlackMillis {
			return false
		}
	}
	return true
}
