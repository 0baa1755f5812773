package window

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// Load initializes ws on tb, and rebuilds the counters from c.Restored, the records that earlier processes wrote.
func (ws *Windows) Load(tb *table.Table, c *table.Config) {
	ws.Table = tb
	// A sliding window's records can have two formats. The current one (r.Sliding is true) has a count for each subwindow. The
	// old one has a single count for the whole window. Load the current format first, because an old count is merged into the
	// restored subwindows.
	for _, sliding := range [...]bool{true, false} {
		for _, r := range c.Restored {
			if r.Sliding == sliding {
				ws.restoreRecord(r)
				ws.Trim(&ws.Shards[rule.ShardOf(&r.ID)], 0)
			}
		}
	}
	for _, r := range c.Restored {
		// While memory was full, this client may have been counted in a shared overflow bucket. When the client got its own
		// bucket, that count was copied into it, but only in memory. The copy is saved only once the bucket spends in the window.
		// So the restart may have lost the copy. Make it again.
		sh := &ws.Shards[rule.ShardOf(&r.ID)]
		b := sh.Get(&r.ID)
		if b != nil {
			ws.ChargeOverflow(sh, b)
		}
		ws.Trim(sh, 0)
	}
	self, _ := tb.Peers.Find(tb.Self)
	for i := range c.Salvaged {
		if !c.Salvaged[i].Span.Pledged() { // the log counts that node's pledge instead
			ws.Learn(rule.Instant{}, self, &c.Salvaged[i])
		}
	}
}

// ResumeGrants reads the grants that earlier processes have recorded. Load cannot do that, because a record names its peer by a
// hash. So the caller must first add the nodes of the rosters to ws.Peers. It must hold no shard's lock.
func (ws *Windows) ResumeGrants() {
	ws.recordedMu.Lock()
	ids := ws.recordedGrants
	ws.recordedGrants = nil
	ws.recordedMu.Unlock()
	for _, id := range ids {
		complete := ws.resumeGrantsOf(&id)
		if !complete { // the node's copy of the log may be behind
			ws.recordedMu.Lock()
			ws.recordedGrants = append(ws.recordedGrants, id)
			ws.recordedMu.Unlock()
		}
	}
}

// resumeGrantsOf reads the recorded grants of one bucket, and reports whether none is left to read.
func (ws *Windows) resumeGrantsOf(id *rule.BucketID) bool {
	sh := &ws.Shards[rule.ShardOf(id)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return true
	}
	defer ws.Trim(sh, 0)
	b := sh.Get(id)
	return b == nil || ws.RestoreGrants(b)
}

// restoreRecord rebuilds the counters of one record. It does not check Config.MaxBuckets, because the records were within that
// limit when they were written.
func (ws *Windows) restoreRecord(r table.Record) {
	tb := ws.Table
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
	var tenant rule.Tenant
	if r.Slot != table.NoSlot {
		tenant = tb.Records.Tenants.At(int(r.Slot))
	}
	if r.Overflow {
		b = sh.Overflows[r.ID]
		if b == nil {
			b = sh.AddOverflow(r.ID, r.Span, r.Alg)
			b.Tenant = tenant
		} else if b.Tenant != tenant {
			b.Tenant = 0
		}
		// The records of windows that began by tb.LostThrough may be incomplete, for example because the file was full. This
		// overflow bucket's count may then be too low. Mark the window as lost, so that the node has no share in it.
		r.Lost = r.Lost || g.Begin(r.N) <= tb.LostThrough
	} else {
		b = sh.Get(&r.ID)
		if b == nil {
			b = sh.Add(&r.ID, r.Span, r.Alg, tenant)
		}
		if b == nil {
			// The shard's hash table has rejected the ID, which happens only if IDs were crafted to collide. So the spending in
			// this record cannot be restored. To be safe, the node gives up its share in the record's windows and in all earlier
			// ones.
			last := r.N
			if r.Sliding {
				last += table.RingLen
			}
			tb.LostThrough = max(tb.LostThrough, g.Begin(last))
			return
		}
	}
	if r.Lane.IsGrant() {
		attached := tb.AttachGrant(b, &r)
		if attached {
			ws.recordedGrants = append(ws.recordedGrants, r.ID)
		}
		return
	}
	if r.Sliding {
		RestoreDigits(tb, b, &r)
		return
	}
	if r.Alg == rule.SlidingWindow {
		restoreWholeWindow(tb, b, &r)
		return
	}
	if b.Find(r.N) != nil { // r is a duplicate, left by a process that died while it moved the record
		if r.Slot != table.NoSlot {
			tb.Records.Erase(r.Slot, r.N)
		}
		return
	}
	// The record does not say which limit applied to this spending. So set the field Inexact, which makes the auditor skip it.
	*b.Open(r.N) = table.Subwindow{
		N: r.N, Used: r.Ceiling - r.Given, Given: r.Given, Received: r.Received, Slot: r.Slot, Lost: r.Lost, Inexact: true,
	}
}

// RestoreDigits adds a sliding window's record to b. In the file, each counter (used, lent or borrowed) is split into bytes,
// called digits: 300 is stored as 44 and 1, because 300 = 44 + 1 × 256. A record holds the same digit of one counter for several
// consecutive subwindows. r.Lane says which counter and which digit.
func RestoreDigits(tb *table.Table, b *table.Bucket, r *table.Record) {
	if r.Slot != table.NoSlot {
		b.Slots = append(b.Slots, r.Slot)
	}
	for i, digit := range r.Digits {
		if digit == 0 {
			continue
		}
		w := b.Open(r.N + int64(i))
		w.Inexact = true // the auditor must skip w, because the record does not say which limit applied
		counter, place := r.Lane>>3, r.Lane&7
		x := (int64(digit) << (8 * place)) * rule.Unit
		switch counter {
		case table.CountUsed:
			w.Used += x
		case table.CountLent:
			w.Given += x
		case table.CountBorrowed:
			// Load borrowed units only if all records of the window have survived. Otherwise a missing record might have shown
			// that the units were spent, and the node would spend them twice.
			if b.Grid().Aligned(w.N) > tb.LostThrough {
				w.Received += x
			}
		}
	}
}

// restoreWholeWindow restores a record in the old format, which has one count for a whole sliding window. Old releases wrote that
// format (below level 4 in docs/operate/nodes.md#upgrading). The record does not say in which subwindows its units were spent. To be safe, they
// all count in the last subwindow in which the node may have spent them, so that they expire as late as possible.
func restoreWholeWindow(tb *table.Table, b *table.Bucket, r *table.Record) {
	g := b.Grid()
	n := g.Nearest(r.N, tb.History.Load().LatestWindow())
	if r.Lost {
		tb.LostThrough = max(tb.LostThrough, g.Begin(n))
		tb.Records.NoteLost(g.Begin(n))
	}
	w := b.Open(n)
	// Keep only the net, in whole units. Spending is rounded up and an unused loan down, so rounding frees nothing.
	net := r.Ceiling - r.Received
	w.Used = max(w.Used, rule.FloorToUnit(net+rule.Unit-1))
	w.Received = max(w.Received, rule.FloorToUnit(-net))
	w.Inexact = true
	tb.Persist(b, w)
	if r.Slot != table.NoSlot {
		tb.Records.Erase(r.Slot, r.N)
	}
}
