package table

import (
	"math"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// Claim writes the first record of win. It uses the slot of a neighbouring window if possible, otherwise a new slot. If the
// table is full, it returns NoSlot. Windows up to this one are then lost at the next start, unless they have a record.
func (r *recordFile) Claim(b *Bucket, win *Subwindow) int32 {
	if win.N < 0 || win.N > math.MaxUint32 { // a clock before 1970, or far beyond any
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

// assign fills a fresh slot and makes it b's.
func (r *recordFile) assign(slot int32, b *Bucket, shape uint32, content [3]uint64) {
	shape |= uint32(b.Span.Window())
	if b.Overflow {
		shape |= shapeOverflow
	}
	id0, id1 := getWords(&b.ID)
	at := r.at(slot)
	r.set(at+1, id0)
	r.set(at+2, id1)
	for i, w := range content {
		r.set(at+3+i, w)
	}
	r.set(at, uint64(shape)<<32|uint64(slotCheck(shape, id0, id1)))
}

func windowPair(old uint64, n int64) uint64 {
	shift := 32 * (n & 1)
	return old&^(math.MaxUint32<<shift) | uint64(n)<<shift
}

// recordWord is win's record.
func recordWord(win *Subwindow) uint64 {
	lent := win.Given - win.Received
	w := winPresent | scaleUp(win.Used+max(lent, 0))<<winCeiling | scaleDown(max(-lent, 0))
	if lent >= rule.Unit {
		w |= scaleLent(lent)
	}
	if win.Lost {
		w |= winLost
	}
	return w
}

// update makes win's record say what win does.
func (r *recordFile) update(win *Subwindow) {
	at := r.at(win.Slot) + 4 + int(win.N&1)
	if w := recordWord(win); w != r.Words[at] {
		r.set(at, w)
	}
}

// span is the window length of the bucket that slot is of.
func (r *recordFile) span(slot int32) rule.Span {
	return rule.SpanOf(int64(r.slot(slot)[0] >> 32 & (1<<shapeAlg - 1)))
}

// Erase takes win's record away, and gives the slot back once it holds no other.
func (r *recordFile) Erase(slot int32, n int64) {
	at := r.at(slot)
	r.set(at+4+int(n&1), 0)
	if r.Words[at+5-int(n&1)] == 0 {
		r.vacate(slot)
	}
}

// vacate frees a slot that holds nothing.
func (r *recordFile) vacate(slot int32) {
	r.set(r.at(slot), 0)
	r.mu.Lock()
	r.pushFree(slot)
	r.inUse--
	r.mu.Unlock()
}

// compact brings two windows of b that have a slot each together again. In between both slots say the same of one.
func (r *recordFile) compact(b *Bucket) {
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

// takeOver writes the records that another file proved, and notes their slots in restored.
func (r *recordFile) CopyFrom(restored []Record) {
	var b *Bucket
	for i := range restored {
		w := &restored[i]
		if b == nil || b.ID != w.ID || b.Overflow != w.Overflow { // windows of one slot follow each other
			b = &Bucket{ID: w.ID, Span: w.Span, Alg: w.Alg, Overflow: w.Overflow}
		}
		if w.Sliding {
			b.Slots = nil // its digits stay together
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

// Persist writes win's ceiling ahead of the use that it covers. It is exact: one store to mapped memory costs less than
// what raising by chunks would leave unused after a restart.
func (tb *Table) Persist(b *Bucket, win *Subwindow) {
	if tb.Records == nil || tb.Disabled&rule.WriteRecords != 0 || int64(b.Span) < roster.RecordedMillis {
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
