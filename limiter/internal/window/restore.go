package window

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// Restore sets l up on tb, and puts back what the records of earlier processes prove.
func (ws *Windows) Restore(tb *table.Table, c *table.Config) {
	ws.Table = tb
	ws.Book.On, ws.Book.Ready = c.Pledges, make(chan struct{}, 1)
	for _, parts := range [...]bool{true, false} { // a weighted window is added to the parts' records
		for _, r := range c.Restored {
			if r.Sliding == parts {
				restoreRecord(ws.Table, r)
				ws.Trim(&ws.Shards[rule.ShardOf(&r.ID)], 0)
			}
		}
	}
	for _, r := range c.Restored {
		// What a bucket took over from its cell has no separate record until the bucket spends in the same window.
		sh := &ws.Shards[rule.ShardOf(&r.ID)]
		if b := sh.Get(&r.ID); b != nil {
			ws.ChargeOverflow(sh, b)
		}
		ws.Trim(sh, 0)
	}
}

// restoreRecord puts back what a record proves. Records are fewer than MaxBuckets allows, or were when they were written.
func restoreRecord(tb *table.Table, r table.Record) {
	sh := &tb.Shards[rule.ShardOf(&r.ID)]
	g := rule.Grid{Span: r.Span, Subwindows: 1}
	if r.Sliding {
		g.Subwindows = rule.SlidingSubwindows
	} else if tb.GoneBy(g, r.N) != nil {
		if r.Slot != table.NoSlot {
			tb.Records.Erase(r.Slot, r.N)
		}
		return
	}
	var b *table.Bucket
	if r.Overflow {
		if b = sh.Overflows[r.ID]; b == nil {
			b = sh.AddOverflow(r.ID, r.Span, r.Alg)
		}
		// A cell stands for buckets that may have had their own counters, which found no room in the file.
		r.Lost = r.Lost || g.Begin(r.N) <= tb.LostThrough
	} else if b = sh.Get(&r.ID); b == nil {
		if b = sh.Add(&r.ID, r.Span, r.Alg); b == nil {
			// There is no room for names made up to collide: what the record proves cannot be kept apart.
			tb.LostThrough = max(tb.LostThrough, g.Begin(r.N+table.RingLen*int64(rule.Bit(r.Sliding))))
			return
		}
	}
	if r.Sliding {
		RestoreDigits(tb, b, &r)
		return
	}
	if r.Alg == rule.SlidingWindow {
		restoreWholeWindow(tb, b, &r)
		return
	}
	if b.Find(r.N) != nil { // the process died while it moved the record: this is a copy
		if r.Slot != table.NoSlot {
			tb.Records.Erase(r.Slot, r.N)
		}
		return
	}
	// The limit that it was spent under is not recorded.
	*b.Open(r.N) = table.Subwindow{N: r.N, Used: r.Ceiling - r.Given, Given: r.Given, Received: r.Received, Slot: r.Slot, Lost: r.Lost, Inexact: true}
}

// RestoreDigits adds a slot's bytes to their parts.
func RestoreDigits(tb *table.Table, b *table.Bucket, r *table.Record) {
	if r.Slot != table.NoSlot {
		b.Slots = append(b.Slots, r.Slot)
	}
	for i, digit := range r.Digits {
		if digit == 0 {
			continue
		}
		w := b.Open(r.N + int64(i))
		w.Inexact = true // the limit that it was spent under is not recorded
		x := int64(digit) << (r.Lane & 7 * 8) * rule.Unit
		switch r.Lane >> 3 {
		case table.CountUsed:
			w.Used += x
		case table.CountLent:
			w.Given += x
		case table.CountBorrowed:
			if b.Grid().Aligned(w.N) > tb.LostThrough { // otherwise the loan may have been spent without a record
				w.Received += x
			}
		}
	}
}

// restoreWholeWindow restores a record that a node below level 4 wrote for a whole sliding window. Its units count as spent in the
// last part in which the node can have acted.
func restoreWholeWindow(tb *table.Table, b *table.Bucket, r *table.Record) {
	g := b.Grid()
	n := g.Nearest(r.N, tb.History.Load().LatestWindow())
	if r.Lost {
		tb.LostThrough = max(tb.LostThrough, g.Begin(n))
		tb.Records.NoteLost(g.Begin(n))
	}
	w := b.Open(n)
	w.Used, w.Inexact = max(w.Used, rule.FloorToUnit(r.Ceiling-r.Received+rule.Unit-1)), true
	w.Received = max(w.Received, rule.FloorToUnit(r.Received-r.Ceiling))
	tb.Persist(b, w)
	if r.Slot != table.NoSlot {
		tb.Records.Erase(r.Slot, r.N)
	}
}
