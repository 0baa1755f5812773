package table

import (
	"math"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
)

// Claim writes the first record of win, a fixed window of b, and returns the slot that holds it. A slot has space for two
// windows, so Claim prefers one that b already uses. If the file is full, Claim returns NoSlot. If the node then restarts, it has
// no share in this window, nor in any earlier window without a record.
func (r *RecordFile) Claim(b *Bucket, win *Subwindow) int32 {
	if win.N < 0 || win.N > math.MaxUint32 { // The clock shows a time before 1970 or in the far future.
		r.mu.Lock()
		r.NoteLost(b.Span.Begin(win.N))
		r.mu.Unlock()
		return NoSlot
	}
	odd := int(win.N & 1)
	count := recordWord(win)
	for i := range b.Subwindows {
		slot := b.Subwindows[i].Slot
		if slot == NoSlot || r.slot(slot)[4+odd] != 0 {
			continue
		}
		at := r.at(slot)
		r.set(at+3, windowPair(r.Words[at+3], win.N))
		r.set(at+4+odd, count)
		return slot
	}
	slot := r.popFree(b.Span.Begin(win.N))
	if slot == NoSlot {
		return NoSlot
	}
	content := [3]uint64{windowPair(0, win.N)}
	content[1+odd] = count
	r.assign(slot, b, uint32(b.Alg)<<shapeAlg, content)
	return slot
}

// assign fills a newly allocated slot for the bucket b. The parameter shape holds the bits for b's algorithm and flags, and
// content holds words 3 to 5 of the slot. Word 0 is written last, because it makes the slot valid.
func (r *RecordFile) assign(slot int32, b *Bucket, shape uint32, content [3]uint64) {
	shape |= uint32(b.Span.Window())
	if b.Overflow {
		shape |= shapeOverflow
	}
	id0, id1 := GetWords(&b.ID)
	at := r.at(slot)
	r.set(at+1, id0)
	r.set(at+2, id1)
	for i, w := range content {
		r.set(at+3+i, w)
	}
	r.Tenants.Set(int(slot), b.Tenant)
	r.set(at, uint64(shape)<<32|uint64(slotCheck(shape, id0, id1)))
	r.count(slot, 1)
}

// windowPair stores the window number n in a pair of window numbers (word 3 of a slot), and returns the new pair. An even n
// replaces the lower 32 bits of the old pair, and an odd n replaces the upper 32 bits.
func windowPair(old uint64, n int64) uint64 {
	shift := 32 * (n & 1)
	return old&^(math.MaxUint32<<shift) | uint64(n)<<shift
}

// recordWord encodes the counters of the fixed window win as one word of a slot.
func recordWord(win *Subwindow) uint64 {
	lent := win.Given - win.Received
	w := winPresent | mapped.ScaleUp(win.Used+max(lent, 0))<<winCeiling | mapped.ScaleDown(max(-lent, 0))
	if lent >= rule.Unit {
		w |= mapped.ScaleLent(lent)
	}
	if win.Lost {
		w |= winLost
	}
	return w
}

// update stores the counters of the fixed window win in its existing slot.
func (r *RecordFile) update(win *Subwindow) {
	at := r.at(win.Slot) + 4 + int(win.N&1)
	if w := recordWord(win); w != r.Words[at] {
		r.set(at, w)
	}
}

// span returns the window length of the bucket that owns slot.
func (r *RecordFile) span(slot int32) rule.Span {
	return rule.SpanOf(int64(r.slot(slot)[0] >> 32 & (1<<shapeAlg - 1)))
}

// Erase removes the record of the fixed window n from slot. If the slot holds no other window, Erase frees it.
func (r *RecordFile) Erase(slot int32, n int64) {
	at := r.at(slot)
	r.set(at+4+int(n&1), 0)
	if r.Words[at+5-int(n&1)] == 0 {
		r.vacate(slot)
	}
}

// vacate frees a slot that holds no record.
func (r *RecordFile) vacate(slot int32) {
	r.count(slot, -1)
	r.set(r.at(slot), 0)
	r.mu.Lock()
	r.pushFree(slot)
	r.inUse--
	r.mu.Unlock()
}

// compact merges b's half-empty slots. A slot has space for one even-numbered and one odd-numbered window, so windows 7 and 8 can
// share one. Each record is copied before the original is erased, so a crash in between loses nothing.
func (r *RecordFile) compact(b *Bucket) {
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		odd := int(w.N & 1)
		if w.Slot == NoSlot || r.slot(w.Slot)[5-odd] != 0 {
			continue
		}
		for j := range b.Subwindows {
			to := b.Subwindows[j].Slot
			if to == NoSlot || to == w.Slot || r.slot(to)[4+odd] != 0 {
				continue
			}
			at := r.at(to)
			r.set(at+3, windowPair(r.Words[at+3], w.N))
			r.set(at+4+odd, r.slot(w.Slot)[4+odd])
			r.Erase(w.Slot, w.N)
			w.Slot = to
			break
		}
	}
}

// CopyFrom writes records that were read from another file into r. It sets the Slot of each record to its new slot.
func (r *RecordFile) CopyFrom(restored []Record) {
	var b *Bucket
	for i := range restored {
		w := &restored[i]
		// Two windows that shared a slot follow each other in the slice. Keeping b for the second lets them share one again.
		if b == nil || b.ID != w.ID || b.Overflow != w.Overflow {
			b = &Bucket{ID: w.ID, Span: w.Span, Alg: w.Alg, Overflow: w.Overflow}
		}
		if w.Sliding {
			b.Slots = nil // Start a new slot, so that the record is not spread over several. Record.Slot can name only one.
			if w.Lane.IsGrant() {
				w.Slot = r.putGrant(b, w.grant)
			}
			for k, digit := range w.Digits {
				if digit != 0 {
					w.Slot = r.putDigit(b, w.Lane, w.N+int64(k), digit)
				}
			}
			continue
		}
		win := Subwindow{N: w.N, Used: w.Ceiling - w.Given, Given: w.Given, Received: w.Received, Lost: w.Lost, Slot: NoSlot}
		win.Slot = r.Claim(b, &win)
		w.Slot = win.Slot
		b.Subwindows = append(b.Subwindows, win)
	}
}

// Persist writes the counters of win to the records file. It must be called before a client or a peer learns of the change.
// Windows shorter than a minute are not recorded.
//
// Persist writes at every change, which is cheap because the file is mapped into memory. Recording more than was spent would save
// writes, but after a restart the surplus would count as spent.
func (tb *Table) Persist(b *Bucket, win *Subwindow) {
	if tb.Records == nil || !tb.Disabled.Keeps(rule.WriteRecords) || int64(b.Span) < rule.RecordedMillis {
		return
	}
	if b.Alg == rule.SlidingWindow {
		tb.Records.WriteSubwindow(b, win)
		return
	}
	if win.Slot == NoSlot {
		win.Slot = tb.Records.Claim(b, win)
		return
	}
	tb.Records.update(win)
}
