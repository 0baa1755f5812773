package window

import (
	"math/bits"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The auditor adds up what all nodes report as spent in a window, and compares the sum with the limit. It does not use the code
// that computes shares, so it can reveal a fault in that code. Every node audits the buckets that it knows, so several nodes may
// find the same excess.
//
// A peer's report is always somewhat old, and updates get lost. So the auditor uses only counts that never fall. Its sum is then
// never above the true sum, and every excess that it shows is real. If a count could be too high, the reporting node marks it as
// inexact, and the auditor skips its windows. A count is inexact in these cases:
//
//   - A request was refunded, so the used count fell.
//   - The limit changed while the window was open, so some units were spent under a limit that is no longer reported.
//   - The used count comes from a record or an overflow bucket, so it may exceed what this node spent on this bucket.
//   - The node is the heir of a node that left during the window. The handoff does not say which counters were inexact.
//
// A refunded unit may be lent and spent on another node, while the update that reports the refund is lost. The auditor would then
// count that unit twice. So a subwindow that receives units from inexact counters becomes inexact too.
//
// The auditor therefore raises no false alarms, but it has blind spots. It trusts what nodes report. It skips overflow buckets,
// and windows in which a node restarted or was removed. It runs during the periodic sweep over all buckets, so it can miss
// windows that are shorter than one sweep. No single node is chosen to audit a bucket, because that node might be the one that is
// cut off.

// Million is the scale of table.AuditStats.Unused, which counts millionths of a limit.
const Million = 1_000_000

// RefusedSteps lets the field table.Subwindow.Refused fit in a byte. The field holds the part of the limit that was left when a
// request was refused: 1 means nothing, and 1+RefusedSteps the whole limit. 0 means that no request was refused.
const RefusedSteps = 254

// tally is the sum of all nodes' known usage in one window.
type tally struct {
	Used    int64 // in milliunits
	limit   int64 // the highest limit that one of the nodes applied, in units
	Inexact bool  // true if a node's count may be too high, so that the sum proves nothing
	late    bool  // true if a peer's usage is unknown, because its last update covers only subwindows after this window
}

// add adds one node's usage in one subwindow to the tally.
func (a *tally) add(used, limit int64, inexact bool) {
	if used != 0 || inexact {
		// The sum is capped, so that it cannot overflow whatever a peer reports.
		a.Used = min(a.Used+used, table.MaxSum)
		a.limit = max(a.limit, limit)
		a.Inexact = a.Inexact || inexact
	}
}

// mayBeInherited reports whether this node's counts for subwindow n may include a removed node's usage. They may if this node is
// or was an heir, and the removed node could still act in n.
func mayBeInherited(v *roster.View, g rule.Grid, n int64) bool {
	return v.InheritedTo != 0 && g.Begin(n) < v.InheritedTo
}

// Sum returns the tally of b's window that ends with subwindow n. It leaves out the tail, whose units may have expired.
func Sum(b *table.Bucket, v *roster.View, n int64) (a tally) {
	g := b.Grid().WithTail(false)
	a.Inexact = mayBeInherited(v, g, g.First(n))
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; w.N >= g.First(n) && w.N <= n {
			a.add(w.Used, b.Limit, w.Inexact)
		}
	}
	for i := range b.Peers {
		k := &b.Peers[i]
		// A report lists its subwindows by age: subwindow n has the age k.N-n.
		reported := int64(max(k.Ages, bits.Len32(k.Inexact)))
		for age := max(k.N-n, 0); age < min(k.N-n+g.Subwindows, reported, wire.SentSubwindows); age++ {
			a.add(k.Subwindows[age].Used, k.Limit, k.Inexact>>age&1 != 0)
		}
		a.late = a.late || k.N > n+g.Subwindows
	}
	return a
}

// Audit checks that b's newest windows are within the limit, and adds the windows that have ended to the shard's audit
// statistics. As the current time it uses sh.MaxMillis, the latest clock reading that the shard has seen.
func (ws *Windows) Audit(sh *table.Shard, b *table.Bucket) {
	if len(b.Subwindows) == 0 && len(b.Peers) == 0 {
		return
	}
	g, newest := b.Grid(), int64(noUpdate)
	for i := range b.Peers {
		newest = max(newest, b.Peers[i].N)
	}
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		newest = max(newest, w.N)
		// Sliding windows overlap, so the statistics take only a sample. With a limit per minute, they count one window for each
		// minute of the clock: the window that ends with that minute's last subwindow with counters. Skip the other subwindows.
		if w.Audited {
			continue
		}
		if i+1 < len(b.Subwindows) && g.Aligned(b.Subwindows[i+1].N) == g.Aligned(w.N) {
			continue
		}
		alignedEnd := g.End(w.N | (g.Subwindows - 1)) // in the example, the end of w's minute
		due := alignedEnd + auditDelay(ws.Table, b.Span)/g.Subwindows
		if sh.MaxMillis >= due && !ws.ComesBack(b, w.N) {
			w.Audited = true
			closeWindow(ws.Table, sh, b, w)
		}
	}
	for n := newest - 1; n <= newest; n++ {
		if a := Sum(b, ws.View.Load(), n); !a.Inexact && a.Used > a.limit*rule.Unit {
			sh.NoteOver(table.AuditKey{ID: b.ID, N: n / g.Subwindows}, a.Used-a.limit*rule.Unit)
		}
	}
}

// auditDelay returns the number of milliseconds that the auditor waits after a window's end before it counts the window. The
// delay is long enough for the peers' updates to arrive, and short enough that the counters have not been dropped.
func auditDelay(tb *table.Table, s rule.Span) int64 { return min(int64(s)/2, 2*tb.SkewMillis+1000) }

// closeWindow adds the finished window that ends with subwindow w to the shard's audit statistics.
func closeWindow(tb *table.Table, sh *table.Shard, b *table.Bucket, w *table.Subwindow) {
	st := &sh.Stats.Audit
	a := Sum(b, tb.View.Load(), w.N)
	if a.Inexact || a.late || a.limit == 0 {
		st.Inexact++
		return
	}
	st.Windows++
	if w.Refused == 0 {
		return
	}
	st.Contested++
	// Count the units that stayed unused although a request was refused. Count no more than were left at the refusal: a sliding
	// window may have freed more since, but those came too late for the request.
	leftAtRefusal := int64(w.Refused-1) * Million / RefusedSteps
	leftAtEnd := rule.MulFloor(max(a.limit*rule.Unit-a.Used, 0), Million, a.limit*rule.Unit)
	st.Unused += uint64(min(leftAtRefusal, leftAtEnd))
}

// noteRefusal records for the auditor that the charge c was refused in subwindow n. The parameter left is how many units the
// cluster still had, as far as this node knows. If they would have covered c's cost, the auditor may count them as wasted.
func noteRefusal(b *table.Bucket, n, left int64, c *rule.Charge) {
	if len(b.Subwindows) == 0 || b.Overflow {
		return
	}
	w := &b.Subwindows[len(b.Subwindows)-1]
	if w.N > n || w.N < b.Grid().First(n) {
		return
	}
	w.Refused = 1
	if left >= c.Cost {
		w.Refused += uint8(rule.MulFloor(left, RefusedSteps, max(c.Rule.Limit, left)))
	}
}

// SetLimit sets the limit that applies to b from now on. If b had a different limit, SetLimit marks b's counters as inexact, so
// that the auditor does not compare them with the new limit.
func SetLimit(b *table.Bucket, limit int64) {
	if b.Limit == limit {
		return
	}
	if b.Limit != 0 {
		for i := range b.Subwindows {
			b.Subwindows[i].Inexact = true
		}
	}
	b.Limit = limit
}
