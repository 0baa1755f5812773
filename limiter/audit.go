package limiter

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

// auditStats is what one shard's audits found.
type auditStats struct {
	over      uint64 // grains spent beyond limits
	windows   uint64 // windows that ended and were summed up
	vague     uint64 // windows that ended and could not be
	contested uint64 // of those summed up, windows in which this node refused a request
	unused    uint64 // millionths of the limit that these left unused, summed up
}

// auditKey names a window, or a token bucket from its first request to when all is back, by −birth.
type auditKey struct {
	id BucketID
	n  int64
}

const (
	// maxOver bounds the windows that are remembered as exceeded, in each shard: a found excess is counted once.
	maxOver = 1024
	maxSum  = int64(1) << 61
	million = 1_000_000
)

// tally is what is known of a run.
type tally struct {
	used, limit int64
	vague       bool
	late        bool // a peer has moved on so far that what it used is not known any more
}

func (a *tally) add(used, limit int64, vague bool) {
	if used != 0 || vague {
		// Whatever a member claims, sums stay far from overflowing.
		a.used, a.limit, a.vague = min(a.used+used, maxSum), max(a.limit, limit), a.vague || vague
	}
}

// inheritedPart reports whether this node is or was the heir of a node that may have acted in part n or later.
func (v *view) inheritedPart(g grid, n int64) bool {
	return v.inheritedTo != 0 && g.begin(n) < v.inheritedTo
}

// sum is what is known of the run of b that ends with part n.
func (b *bucket) sum(v *view, n int64) (a tally) {
	g := b.grid()
	a.vague = v.inheritedPart(g, g.first(n))
	for i := range b.wins {
		if w := &b.wins[i]; w.n >= g.first(n) && w.n <= n {
			a.add(w.used, b.limit, w.vague)
		}
	}
	for i := range b.know {
		k := &b.know[i]
		for age := max(k.n-n, 0); age < min(k.n-n+g.parts, toldParts); age++ {
			a.add(k.parts[age].used, k.limit, k.vague>>age&1 != 0)
		}
		a.late = a.late || k.n > n+g.parts
	}
	return a
}

// auditWindow looks at one bucket, by the greatest clock reading acted on in its shard.
func (l *windows) auditWindow(sh *shard, b *bucket) {
	if len(b.wins) == 0 && len(b.know) == 0 {
		return
	}
	g, newest := b.grid(), int64(neverTold)
	for i := range b.know {
		newest = max(newest, b.know[i].n)
	}
	for i := range b.wins {
		w := &b.wins[i]
		newest = max(newest, w.n)
		// Stock is taken once in a window, at the last part that was used.
		if w.audited || i+1 < len(b.wins) && g.aligned(b.wins[i+1].n) == g.aligned(w.n) {
			continue
		}
		if sh.maxMillis >= g.end(w.n|(g.parts-1))+l.settled(b.span)/g.parts && !l.comesBack(b, w.n) {
			w.audited = true
			l.closeWindow(sh, b, w)
		}
	}
	for n := newest - 1; n <= newest; n++ {
		if a := b.sum(l.view.Load(), n); !a.vague && a.used > a.limit*grains {
			sh.noteOver(auditKey{b.id, n / g.parts}, a.used-a.limit*grains)
		}
	}
}

// noteOver counts an excess, as far as it was not found before.
func (sh *shard) noteOver(key auditKey, over int64) {
	before, known := sh.over[key]
	if over <= before {
		return
	}
	if sh.over == nil {
		sh.over = make(map[auditKey]int64)
	}
	if !known && len(sh.over) >= maxOver {
		return // the alarm rings already
	}
	sh.over[key] = over
	sh.stats.audit.over += uint64(over - before)
}

// settled is how long after a window's end its news is in, and yet what was used in it is still known.
func (l *windows) settled(s span) int64 { return min(int64(s)/2, 2*l.skewMillis+1000) }

// closeWindow takes stock of a window of this node's that has ended.
func (l *windows) closeWindow(sh *shard, b *bucket, w *window) {
	st := &sh.stats.audit
	a := b.sum(l.view.Load(), w.n)
	if a.vague || a.late || a.limit == 0 {
		st.vague++
		return
	}
	st.windows++
	if w.refused == 0 {
		return
	}
	st.contested++
	// What slid out later was not available when the request was refused.
	left := min(int64(w.refused-1)*million/refusedParts, mulFloor(max(a.limit*grains-a.used, 0), million, a.limit*grains))
	st.unused += uint64(left)
}

const refusedParts = 254

// noteRefusal notes that c was refused in window n while left units were left in the cluster, as far as this node knows. Units
// that are fewer than c asked for are not wasted.
func (b *bucket) noteRefusal(n, left int64, c *Charge) {
	if len(b.wins) == 0 || b.cell {
		return
	}
	w := &b.wins[len(b.wins)-1]
	if w.n > n || w.n < b.grid().first(n) {
		return
	}
	w.refused = 1
	if left >= c.Cost {
		w.refused += uint8(mulFloor(left, refusedParts, max(c.Rule.Limit, left)))
	}
}

// goBy notes the limit that applies from now on.
func (b *bucket) goBy(limit int64) {
	if b.limit == limit {
		return
	}
	if b.limit != 0 {
		for i := range b.wins {
			b.wins[i].vague = true
		}
	}
	b.limit = limit
}
