package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The auditor is independent of the ledger's rules, so that a fault in them shows. It adds up what all nodes say they have
// spent in a run of parts, and compares the sum with the limit.
// Every node audits the buckets that it knows of, so the same excess may be found by several.
//
// What a node says of itself is old, and news is lost; so each term must be such that more news only raises it. Then the
// sum is never above the true one, and what is over is over. Terms that could fall are marked *vague* by the node that
// says them, and a window with a vague term is left out:
//
//   - a request was refunded (used fell);
//   - the limit changed while the window was open (used was spent under one that is not named any more);
//   - used comes from a record or an overflow cell (it counts more than this node spent on this bucket);
//   - the node is the heir of a node that left in the window (a leaver's list does not say what was vague).
//
// A refunded unit may be given away and spent elsewhere while the news of the refund is lost. So units carry the mark: a
// window that is given something out of a vague one is vague from then on.
//
// So there are no false alarms, but there are blind spots. The auditor believes what nodes say. It skips overflow cells and the
// window of a restart or a leave, and sees only some of the windows that are shorter than one round of the sweep. A bucket has no
// single auditor, because that node might be the one that is cut off.

const million = 1_000_000

// tally is what is known of a run.
type tally struct {
	Used, limit int64
	Inexact     bool
	late        bool // a peer has moved on so far that what it used is not known any more
}

func (a *tally) add(used, limit int64, vague bool) {
	if used != 0 || vague {
		// Whatever a member claims, sums stay far from overflowing.
		a.Used, a.limit, a.Inexact = min(a.Used+used, table.MaxSum), max(a.limit, limit), a.Inexact || vague
	}
}

// mayBeInherited reports whether this node is or was the heir of a node that may have acted in part n or later.
func mayBeInherited(v *roster.View, g rule.Grid, n int64) bool {
	return v.InheritedTo != 0 && g.Begin(n) < v.InheritedTo
}

// sum is what is known of the run of b that ends with part n.
func sum(b *table.Bucket, v *roster.View, n int64) (a tally) {
	g := b.Grid()
	a.Inexact = mayBeInherited(v, g, g.First(n))
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; w.N >= g.First(n) && w.N <= n {
			a.add(w.Used, b.Limit, w.Inexact)
		}
	}
	for i := range b.Peers {
		k := &b.Peers[i]
		for age := max(k.N-n, 0); age < min(k.N-n+g.Subwindows, wire.SentSubwindows); age++ {
			a.add(k.Subwindows[age].Used, k.Limit, k.Inexact>>age&1 != 0)
		}
		a.late = a.late || k.N > n+g.Subwindows
	}
	return a
}

// Audit looks at one bucket, by the greatest clock reading acted on in its shard.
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
		// Stock is taken once in a window, at the last part that was used.
		if w.Audited || i+1 < len(b.Subwindows) && g.Aligned(b.Subwindows[i+1].N) == g.Aligned(w.N) {
			continue
		}
		if sh.MaxMillis >= g.End(w.N|(g.Subwindows-1))+auditDelay(ws.Table, b.Span)/g.Subwindows && !ws.ComesBack(b, w.N) {
			w.Audited = true
			closeWindow(ws.Table, sh, b, w)
		}
	}
	for n := newest - 1; n <= newest; n++ {
		if a := sum(b, ws.View.Load(), n); !a.Inexact && a.Used > a.limit*rule.Unit {
			sh.NoteOver(table.AuditKey{ID: b.ID, N: n / g.Subwindows}, a.Used-a.limit*rule.Unit)
		}
	}
}

// auditDelay is how long after a window's end its news is in, and yet what was used in it is still known.
func auditDelay(tb *table.Table, s rule.Span) int64 { return min(int64(s)/2, 2*tb.SkewMillis+1000) }

// closeWindow takes stock of a window of this node's that has ended.
func closeWindow(tb *table.Table, sh *table.Shard, b *table.Bucket, w *table.Subwindow) {
	st := &sh.Stats.Audit
	a := sum(b, tb.View.Load(), w.N)
	if a.Inexact || a.late || a.limit == 0 {
		st.Inexact++
		return
	}
	st.Windows++
	if w.Refused == 0 {
		return
	}
	st.Contested++
	// What slid out later was not available when the request was refused.
	left := min(int64(w.Refused-1)*million/refusedSteps, rule.MulFloor(max(a.limit*rule.Unit-a.Used, 0), million, a.limit*rule.Unit))
	st.Unused += uint64(left)
}

const refusedSteps = 254

// noteRefusal notes that c was refused in window n while left units were left in the cluster, as far as this node knows. Units
// that are fewer than c asked for are not wasted.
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
		w.Refused += uint8(rule.MulFloor(left, refusedSteps, max(c.Rule.Limit, left)))
	}
}

// SetLimit notes the limit that applies from now on.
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
