package limiter

// restoreWindows sets l up on tb, and puts back what the records of earlier processes prove.
func (l *windows) restoreWindows(tb *bucketTable, c *ledgerConfig) {
	l.bucketTable = tb
	l.book.on, l.book.ready = c.pledges, make(chan struct{}, 1)
	for _, parts := range [...]bool{true, false} { // a weighted window is added to the parts' records
		for _, r := range c.restored {
			if r.parts == parts {
				l.restore(r)
				l.trim(&l.shards[shardOf(&r.id)], 0)
			}
		}
	}
	for _, r := range c.restored {
		// What a bucket took over from its cell has no separate record until the bucket spends in the same window.
		sh := &l.shards[shardOf(&r.id)]
		if b := sh.get(&r.id); b != nil {
			l.adopt(sh, b)
		}
		l.trim(sh, 0)
	}
}

// restore puts back what a record proves. Records are fewer than MaxBuckets allows, or were when they were written.
func (l *windows) restore(r restoredWindow) {
	sh := &l.shards[shardOf(&r.id)]
	g := grid{r.span, 1}
	if r.parts {
		g.parts = slidingParts
	} else if l.goneBy(g, r.n) != nil {
		if r.slot != noSlot {
			l.records.release(r.slot, r.n)
		}
		return
	}
	var b *bucket
	if r.cell {
		if b = sh.cells[r.id]; b == nil {
			b = sh.addCell(r.id, r.span, r.alg)
		}
		// A cell stands for buckets that may have had their own counters, which found no room in the file.
		r.lost = r.lost || g.begin(r.n) <= l.lostThrough
	} else if b = sh.get(&r.id); b == nil {
		if b = sh.add(&r.id, r.span, r.alg); b == nil {
			// There is no room for names made up to collide: what the record proves cannot be kept apart.
			l.lostThrough = max(l.lostThrough, g.begin(r.n+ringParts*int64(btou(r.parts))))
			return
		}
	}
	if r.parts {
		l.restoreDigits(b, &r)
		return
	}
	if r.alg == SlidingWindow {
		l.restoreWeighted(b, &r)
		return
	}
	if b.find(r.n) != nil { // the process died while it moved the record: this is a copy
		if r.slot != noSlot {
			l.records.release(r.slot, r.n)
		}
		return
	}
	// The limit that it was spent under is not recorded.
	*b.open(r.n) = window{n: r.n, used: r.ceiling - r.given, given: r.given, received: r.received, slot: r.slot, lost: r.lost, vague: true}
}

// restoreDigits adds a slot's bytes to their parts.
func (l *windows) restoreDigits(b *bucket, r *restoredWindow) {
	if r.slot != noSlot {
		b.slots = append(b.slots, r.slot)
	}
	for i, digit := range r.digits {
		if digit == 0 {
			continue
		}
		w := b.open(r.n + int64(i))
		w.vague = true // the limit that it was spent under is not recorded
		x := int64(digit) << (r.lane & 7 * 8) * grains
		switch r.lane >> 3 {
		case countUsed:
			w.used += x
		case countLent:
			w.given += x
		case countBorrowed:
			if b.grid().aligned(w.n) > l.lostThrough { // otherwise the loan may have been spent without a record
				w.received += x
			}
		}
	}
}

// restoreWeighted restores a record that a node below level 4 wrote for a whole sliding window. Its units count as spent in the
// last part in which the node can have acted.
func (l *windows) restoreWeighted(b *bucket, r *restoredWindow) {
	g := b.grid()
	n := g.nearest(r.n, l.times.Load().reach())
	if r.lost {
		l.lostThrough = max(l.lostThrough, g.begin(n))
		l.records.losing(g.begin(n))
	}
	w := b.open(n)
	w.used, w.vague = max(w.used, whole(r.ceiling-r.received+grains-1)), true
	w.received = max(w.received, whole(r.received-r.ceiling))
	l.record(b, w)
	if r.slot != noSlot {
		l.records.release(r.slot, r.n)
	}
}
