package limiter

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sync/atomic"
)

// A node that leaves permanently hands what it holds to an heir: a list of the net of each bucket in each window whose counters it
// has, and its mark. Once a log entry names the two and the list, the heir's base grows by the leaver's in the windows that the
// list covers, and its net by what the list says; in windows that begin above the leaver's mark, in which the leaver never
// acted, it grows by the whole base. In a window at or below the mark that the list does not cover the leaver's spending is
// unknown, so the heir gets nothing.
//
// Lists are not merged: an heir that leaves in turn hands on the lists that it holds beside its own, because each covers other
// windows. What came by way of several nodes counts only if each of their lists covers the window.
//
// A sliding window is listed by parts. Its share counts only if the list covers every part of the runs in question.
// Windows shorter than a minute are not listed, because they end before the list arrives.

// inheritance is one list of what a leaver spent, as its heir keeps it. It does not change except for entries, which go when
// all their windows are gone.
type inheritance struct {
	leaver string
	// The leaver had no counters for windows that begin at or below lostThrough. ended is the greatest clock reading that it
	// acted on, and slack is how long it kept windows. Windows that were gone by then are not covered.
	lostThrough, ended, slack int64
	until                     int64                       // when the window after the last of the entries ends
	entries                   atomic.Pointer[[]inherited] // sorted by bucket and window
}

// inherited is what a leaver's counters say of one bucket in one window, in grains.
type inherited struct {
	id        BucketID
	n         int64
	used, net int64
	limit     int64 // units, as last asked for there
	span      span
	alg       Algorithm
	cell      bool // of an overflow cell: it stands for the buckets that have no entry
	lost      bool // the leaver could not prove what it did
	weighted  bool // n names a whole sliding window (lists written below level 4)
}

func (e *inherited) grid() grid {
	if e.weighted {
		return grid{e.span, 1}
	}
	return gridOf(e.span, e.alg)
}

func (e *inherited) compare(id *BucketID, n int64) int {
	return cmp.Or(bytes.Compare(e.id[:], id[:]), cmp.Compare(e.n, n))
}

// bequest is what one node hands over: its own list first, then those that it inherited.
type bequest struct {
	lists []*inheritance
}

func (q *bequest) of(leaver string) *inheritance {
	for _, i := range q.lists {
		if i.leaver == leaver {
			return i
		}
	}
	return nil
}

// covers reports whether the leaver knew what it had done in a window.
func (i *inheritance) covers(w grid, n int64) bool {
	if i.ofPledges() && !w.span.pledged() {
		return false
	}
	return w.length() >= recordedMillis && w.aligned(n) > i.lostThrough && w.end(n)+w.length()+i.slack > i.ended &&
		(w.end(n)+w.length() > i.until || i.entries.Load() != nil)
}

// of returns the entries of a bucket.
func (i *inheritance) of(id BucketID) []inherited {
	list := i.entries.Load()
	if list == nil {
		return nil
	}
	from, _ := slices.BinarySearchFunc(*list, 0, func(e inherited, _ int) int { return bytes.Compare(e.id[:], id[:]) })
	to := from
	for to < len(*list) && (*list)[to].id == id {
		to++
	}
	return (*list)[from:to]
}

// legacy is a leave whose leaver's shares have come to this node, by way of others or not.
type legacy struct {
	leaver uint16
	mark   int64
	list   *inheritance // nil if this node does not have it (any more)
	// next is the heir's own leave if the heir has left too, or -1 if the heir is this node.
	next int
}

// each calls visit for b's entries in the runs that hold part n. If a part has none, that of b's overflow cell stands for it.
func (g *legacy) each(b *bucket, n int64, visit func(part int64, e *inherited)) {
	w := b.grid()
	if g.list == nil || g.list.ofPledges() || w.begin(w.first(n)) > g.mark {
		return
	}
	var seen uint32
	for _, id := range [...]BucketID{b.id, overflowID(&b.id, b.span, b.alg)} {
		list := g.list.of(id)
		for i := range list {
			part := list[i].n
			if list[i].weighted {
				part = w.nearest(part, g.mark)
			}
			if at := part - w.first(n); at >= 0 && part <= w.last(n) && seen>>at&1 == 0 {
				seen |= 1 << at
				visit(part, &list[i])
			}
		}
	}
}

// inherits reports whether legacy k counts for b in part n. Each node on the way must have known what it had done in the runs that
// hold the part: one that lost its counters may have spent what it inherited.
func (l *windows) inherits(v *view, k int, b *bucket, n int64) bool {
	w := b.grid()
	ok := !b.cell // a cell stands for many buckets, each with its own entries
	for ; k >= 0 && ok && l.off&inheritCovered == 0; k = v.legacies[k].next {
		if g := &v.legacies[k]; w.begin(w.first(n)) <= g.mark {
			ok = g.list != nil && g.list.covers(w, w.first(n)) // and so the later parts
			g.each(b, n, func(_ int64, e *inherited) { ok = ok && !e.lost })
		}
	}
	return ok
}

// addEstates adds to the sheet around part n what the leavers whose shares count have spent.
func (l *windows) addEstates(s *sheet, v *view, b *bucket, n int64) {
	for k := range v.legacies {
		if g := &v.legacies[k]; g.list.ofPledges() && b.span.pledged() {
			// inheritedShare leaves the pledge out. It shows as used, so that Remaining does not promise it.
			r := v.governing(b.span.begin(n))
			s.used[0] += min(g.list.taken(b, n), r.share(b.id.low(), r.position(g.leaver), b.limit)*grains)
			s.foreign = true
		} else if l.inherits(v, k, b, n) {
			v.legacies[k].each(b, n, func(part int64, e *inherited) {
				if part > n && l.off&countPartsAhead != 0 {
					return
				}
				s.used[part-s.first] += e.used
				s.net[part-s.first] += ceilUnits(e.net) * grains
				s.foreign = true
			})
		}
	}
}

// inheritedShare is the sum of the leavers' shares under r that count in part n, in grains.
func (l *windows) inheritedShare(v *view, r *rosterView, b *bucket, n, limit int64) (sum int64) {
	for i := 0; r != nil && i < len(r.heritage); i++ {
		if h := r.heritage[i]; l.inherits(v, h.legacy, b, n) {
			share := r.share(b.id.low(), h.slot, limit) * grains
			if list := v.legacies[h.legacy].list; list.ofPledges() && l.off&inheritUnpledged == 0 {
				share = max(share-list.taken(b, n), 0)
			}
			for k := v.legacies[h.legacy].next; k >= 0 && l.off&chargeLostHeir == 0; k = v.legacies[k].next {
				// What a lost heir pledged beyond its own share, it may have taken from this one.
				if g := &v.legacies[k]; g.list.ofPledges() && b.span.pledged() && b.span.begin(n) <= g.mark {
					share -= max(g.list.taken(b, n)-r.share(b.id.low(), r.position(g.leaver), limit)*grains, 0)
				}
			}
			sum += max(share, 0)
		}
	}
	return sum
}

// heritage is a legacy that matters in the windows of a roster, and its leaver's place there, -1 for one that only
// others' shares came by way of.
type heritage struct{ legacy, slot int }

// bequeathed is the node that has a node's shares now, itself if it did not leave.
func bequeathed(leaves []Leave, node string) string {
	for range leaves { // heirs that left have heirs in turn; the bound is for a state that no log makes
		i := slices.IndexFunc(leaves, func(f Leave) bool { return f.Leaver == node })
		if i < 0 {
			break
		}
		node = leaves[i].Heir
	}
	return node
}

// takeOver fills in what the leaves say: which legacies this node has, and who holds whose share under each roster.
func (v *view) takeOver(leaves []Leave, peers *peerTable, self string, lists func(list [32]byte) *bequest) {
	if len(leaves) == 0 {
		return
	}
	v.leave = leaves[len(leaves)-1].Index
	index := map[string]int{} // leaver -> legacy
	var mark int64
	for _, f := range leaves {
		if mark = max(mark, f.MarkMillis); f.Heir == self {
			v.inheritedTo = mark + 1 // the shares of any earlier leaver may have come along
		}
		if _, twice := index[f.Leaver]; twice || bequeathed(leaves, f.Leaver) != self {
			continue
		}
		p, ok := peers.add(f.Leaver)
		if !ok {
			continue
		}
		index[f.Leaver] = len(v.legacies)
		v.legacies = append(v.legacies, legacy{leaver: p, mark: f.MarkMillis, next: -1})
	}
	for _, f := range leaves {
		if p, ok := peers.find(f.Leaver); ok {
			v.leavers = append(v.leavers, p)
		}
		k, mine := index[f.Leaver]
		if !mine {
			continue
		}
		// The list is with the one that came to this node itself.
		last := f
		if next, ok := index[f.Heir]; ok {
			v.legacies[k].next = next
			for last.Heir != self {
				last = leaves[slices.IndexFunc(leaves, func(g Leave) bool { return g.Leaver == last.Heir })]
			}
		}
		if q := lists(last.List); q != nil {
			v.legacies[k].list = q.of(f.Leaver)
		}
	}
	for i := range v.rosters {
		v.rosters[i].takeOver(v, leaves, peers, self)
	}
}

// takeOver computes which node holds which shares of the roster after some of its nodes have left.
func (r *rosterView) takeOver(v *view, leaves []Leave, peers *peerTable, self string) {
	var holds [][]int
	for slot := range r.size {
		id := peers.at(r.peers[slot]).id
		heir := bequeathed(leaves, id)
		if heir == id {
			continue
		}
		p, ok := peers.add(heir)
		if !ok {
			continue // a share whose holder cannot be asked does not count
		}
		if holds == nil {
			holds = make([][]int, len(r.peers), len(r.peers)+len(leaves))
			for i := range holds {
				holds[i] = []int{i}
			}
		}
		holds[slot] = nil
		pos := slices.Index(r.peers, p)
		if pos < 0 {
			pos = len(r.peers)
			r.peers, r.hashes = append(r.peers, p), append(r.hashes, peers.at(p).hash)
			holds = append(holds, nil)
			if heir == self {
				r.self = pos
			}
		}
		holds[pos] = append(holds[pos], slot)
	}
	r.holds = holds
	for k := range v.legacies {
		// A leaver without a place may hold what it borrowed, or a share that came by way of it.
		slot := -1
		if pos := slices.Index(r.peers, v.legacies[k].leaver); pos >= 0 && pos < r.size {
			slot = pos
		}
		r.heritage = append(r.heritage, heritage{legacy: k, slot: slot})
	}
}

// left reports whether the node at pos handed its share to another.
func (r *rosterView) left(pos int) bool { return r.holds != nil && len(r.holds[pos]) == 0 }

// holding is what the node at pos holds of limit, in units: its own share and those of the nodes that left it theirs.
func (r *rosterView) holding(low uint64, pos int, limit int64) (sum int64) {
	if r == nil || pos < 0 {
		return 0
	}
	if r.holds == nil {
		return r.share(low, pos, limit)
	}
	for _, slot := range r.holds[pos] {
		sum += r.share(low, slot, limit)
	}
	return sum
}

// depart ends this node's spending and giving permanently. When it returns no counter of a share changes any more.
func (l *ledger) depart() {
	for i := range l.shards {
		sh := &l.shards[i]
		sh.mu.Lock()
		sh.left = l.off&leaverStops == 0
		sh.mu.Unlock()
	}
}

// parting returns what depart leaves, without the entries. applied is the newest leave that it takes into account. The lists
// know nothing of a later leave that makes this node an heir.
func (l *ledger) parting() (own *inheritance, others []*inheritance, applied uint64) {
	list := l.times.Load().list
	own = &inheritance{leaver: l.self, ended: list[0].from, slack: l.slackMillis}
	for _, s := range list {
		switch {
		case s.old && s.boot != l.boot:
			own.lostThrough = max(own.lostThrough, s.to)
		case s.old:
			own.lostThrough = max(own.lostThrough, min(s.to, l.lostThrough))
		}
		if s.ended-s.from > recordedMillis { // a shorter stretch saw no window end that has records
			own.ended = max(own.ended, s.ended)
		}
	}
	v := l.view.Load()
	for k := range v.legacies {
		if list := v.legacies[k].list; list != nil {
			others = append(others, list)
		}
	}
	return own, others, v.leave
}

// partingEntries appends what one shard has to tell.
func (l *ledger) partingEntries(shard int, own *inheritance, out []inherited) []inherited {
	sh := &l.shards[shard]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.closed {
		return out // nothing is written any more: whoever asked has gone
	}
	add := func(b *bucket) {
		if b.alg != FixedWindow && b.alg != SlidingWindow {
			return
		}
		for i := range b.wins {
			w := &b.wins[i]
			if !own.covers(b.grid(), w.n) || !w.lost && w.used == 0 && w.net() == 0 {
				continue
			}
			out = append(out, inherited{id: b.id, n: w.n, used: w.used, net: w.net(), limit: b.limit, span: b.span, alg: b.alg, cell: b.cell, lost: w.lost})
		}
	}
	sh.all(add) // the order decides nothing: entries are sorted by their receiver
	return out
}

// setEntries sorts and sets the entries.
func (i *inheritance) setEntries(list []inherited) {
	slices.SortFunc(list, func(a, b inherited) int { return a.compare(&b.id, b.n) })
	for k := range list {
		i.until = max(i.until, list[k].grid().end(list[k].n)+list[k].span.length())
	}
	i.entries.Store(&list)
}

// addList makes a list known to the next setState.
func (l *ledger) addList(list [32]byte, q *bequest) {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	if l.lists == nil {
		l.lists = make(map[[32]byte]*bequest)
	}
	l.lists[list] = q
}

func (l *ledger) dropList(list [32]byte) {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	delete(l.lists, list)
}

func (l *ledger) listCount() int {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	return len(l.lists)
}

func (l *ledger) listNames() [][32]byte {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	return slices.Collect(maps.Keys(l.lists)) // the order decides nothing
}

func (l *ledger) list(list [32]byte) *bequest {
	l.listMu.Lock()
	defer l.listMu.Unlock()
	return l.lists[list]
}

// forgetLists drops the entries of lists whose windows are all over, by this node's clock and by the cluster's.
func (l *ledger) forgetLists() {
	v := l.view.Load()
	now := min(l.times.Load().ms, v.horizon)
	for k := range v.legacies {
		list := v.legacies[k].list
		if list == nil || list.entries.Load() == nil {
			continue
		}
		if list.until+l.slackMillis <= now {
			list.entries.Store(nil)
		}
	}
}

// announce lets the others hear what this node inherited: they know the leavers' counters, and not those that are asked
// from now on. Nodes that are new to the roster have heard nothing yet of what was spent before: they hear all of it.
func (l *ledger) announce(old, v *view) {
	for k := range v.legacies {
		list := v.legacies[k].list
		if list == nil || list.entries.Load() == nil || slices.ContainsFunc(old.legacies, func(g legacy) bool { return g.list == list }) {
			continue
		}
		for _, e := range *list.entries.Load() {
			if e.cell || list.ofPledges() { // pledges do not name their limits
				continue
			}
			sh := &l.shards[shardOf(&e.id)]
			sh.mu.Lock()
			rule := Rule{Limit: e.limit, Window: e.span.window(), Algorithm: e.alg}
			if b := l.obtain(sh, &e.id, rule, true); b != nil && !sh.closed && b.span == e.span && b.alg == e.alg {
				if b.limit == 0 {
					b.goBy(e.limit)
				}
				sh.touchCold(b)
			}
			sh.mu.Unlock()
		}
	}
	if n := len(v.legacies); v.welcomes(old) || n > len(old.legacies) && v.legacies[n-1].list.ofPledges() {
		l.retell()
	}
}

// retell makes every bucket news.
func (l *bucketTable) retell() {
	for i := range l.shards {
		sh := &l.shards[i]
		sh.mu.Lock()
		for _, b := range sh.slab {
			if b != nil && b.live && !sh.closed {
				sh.touchCold(b)
			}
		}
		sh.arena.markAll()
		sh.mu.Unlock()
	}
}

// welcomes reports whether the newest roster has a node that the one before the change did not have.
func (v *view) welcomes(old *view) bool {
	if len(v.rosters) == 0 || len(old.rosters) == 0 {
		return false
	}
	r, before := &v.rosters[len(v.rosters)-1], &old.rosters[len(old.rosters)-1]
	if r.index == before.index {
		return false
	}
	for pos, p := range r.peers[:r.size] {
		if pos != r.self && !slices.Contains(before.peers[:before.size], p) {
			return true
		}
	}
	return false
}

// touchCold is touch if nothing changed that is near its limit.
func (sh *shard) touchCold(b *bucket) {
	if !b.dirty && !b.cell {
		sh.list(b, coldMark(b.alg))
	}
}

// coldMark is the kind of news of a bucket of which nothing is urgent.
func coldMark(alg Algorithm) int {
	if alg == TokenBucket {
		return markLevel
	}
	return markCold
}
