package table

import (
	"math"
	"slices"

	"sluice/limiter/internal/rule"
)

// This file stores sliding windows in the records file. Each subwindow has three counts, in whole units: used, lent and borrowed.
// Lent and borrowed are offset against each other, so one of them is 0.
//
// A count is split into bytes, called digits. A slot holds one digit of one count for 20 consecutive subwindows. So most buckets
// need one slot. A bucket needs more if it has loans, or more than 255 units in a subwindow.
//
//	words 0 to 2  as in records.go; the shape has algSubwindows as its algorithm, plus count <<30 | digit position <<27
//	words 3 to 5  the number of the first subwindow (4 bytes), then a ring of 20 bytes: subwindow n uses byte n mod 20
//
// The digits of a count cannot change atomically. They are stored in an order that keeps the recorded net at or above the smaller
// of its old and new values at every moment. The ring advances only if all subwindows that drop out of it have the digit 0.

const (
	// algSubwindows is the algorithm number in the slots of sliding windows. Versions without subwindows consider a file with
	// this number damaged, and trust nothing in it.
	algSubwindows = 10
	// shapeLane is the bit position of the lane in a slot's shape.
	shapeLane = 27
	// RingLen is the number of consecutive subwindows in a slot.
	RingLen = 20
	// countBytes is the number of digits in a count.
	countBytes = 6
)

// These constants number the three counts of a subwindow.
const (
	CountUsed     = 0
	CountLent     = 1
	CountBorrowed = 2
)

// lane says which digit of which count a slot holds: the count's number <<3 | the digit's position. Position 0 is the lowest
// byte.
type lane uint8

func (r *recordFile) lane(slot int32) lane { return lane(r.slot(slot)[0] >> (32 + shapeLane)) }

func (r *recordFile) firstSubwindow(slot int32) int64 { return int64(uint32(r.slot(slot)[3])) }

// ringPlace returns where a slot stores the digit of subwindow n: the index of the word, and the bit position in that word.
func ringPlace(n int64) (word int, shift uint64) {
	at := 4 + uint64(n)%RingLen
	return 3 + int(at/8), at % 8 * 8
}

// digit returns the digit that a slot holds for subwindow n. It returns 0 if n is outside the slot's ring.
func (r *recordFile) digit(slot int32, n int64) byte {
	if uint64(n-r.firstSubwindow(slot)) >= RingLen {
		return 0
	}
	word, shift := ringPlace(n)
	return byte(r.slot(slot)[word] >> shift)
}

// WriteSubwindow stores the counters of win in the records of the sliding-window bucket b. It rounds used and lent up to whole
// units, and borrowed down.
func (r *recordFile) WriteSubwindow(b *Bucket, win *Subwindow) {
	var old [3]int64
	for _, slot := range b.Slots {
		ln := r.lane(slot)
		old[ln>>3] += int64(r.digit(slot, win.N)) << (ln & 7 * 8)
	}
	lent := win.Given - win.Received
	for count, to := range [3]int64{rule.CeilDiv(win.Used, rule.Unit), rule.CeilDiv(max(lent, 0), rule.Unit), max(-lent, 0) / rule.Unit} {
		from := old[count]
		highFirst := (to > from) != (count == CountBorrowed)
		for i := 0; i < countBytes && from != to; i++ {
			place := i
			if highFirst {
				place = countBytes - 1 - i
			}
			if digit := byte(to >> (8 * place)); digit != byte(from>>(8*place)) {
				r.putDigit(b, lane(count<<3|place), win.N, digit)
			}
		}
	}
}

// putDigit stores one digit of subwindow n and returns the slot that it used. A slot whose digits are all 0 afterwards is freed.
// If no slot is available, putDigit returns NoSlot, and the subwindow counts as lost after a restart.
func (r *recordFile) putDigit(b *Bucket, ln lane, n int64, digit byte) int32 {
	i := slices.IndexFunc(b.Slots, func(s int32) bool { return r.lane(s) == ln && r.digit(s, n) != 0 })
	if i < 0 {
		if i = r.slotFor(b, ln, n); i < 0 {
			return NoSlot
		}
	}
	slot := b.Slots[i]
	s := r.slot(slot)
	word, shift := ringPlace(n)
	r.set(r.at(slot)+word, s[word]&^(0xff<<shift)|uint64(digit)<<shift)
	if s[3]>>32|s[4]|s[5] == 0 {
		b.Slots = slices.Delete(b.Slots, i, i+1)
		r.vacate(slot)
	}
	return slot
}

// slotFor returns the index in b.Slots of a slot of lane ln whose ring includes subwindow n. If necessary, it advances a ring or
// allocates a slot. If that fails, it notes the loss in the header and returns -1.
func (r *recordFile) slotFor(b *Bucket, ln lane, n int64) int {
	g := b.Grid()
	// A return or a grant can still be booked in subwindow n until subwindow g.Last(n), so a loss must cover that time too.
	reach := g.Begin(g.Last(n))
	if n < RingLen || n > math.MaxUint32 {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.NoteLost(reach)
		return -1
	}
	for i, slot := range b.Slots {
		if r.lane(slot) == ln && r.rotate(slot, n) {
			return i
		}
	}
	slot := r.popFree(reach)
	if slot == NoSlot {
		return -1
	}
	r.assign(slot, b, algSubwindows<<shapeAlg|uint32(ln)<<shapeLane, [3]uint64{uint64(n - RingLen + 1)})
	b.Slots = append(b.Slots, slot)
	return len(b.Slots) - 1
}

// rotate advances a slot's ring until it includes subwindow n. It returns false if that would drop a digit other than 0, or if n
// lies before the ring.
func (r *recordFile) rotate(slot int32, n int64) bool {
	first, to := r.firstSubwindow(slot), n-RingLen+1
	for k := first; k < min(to, first+RingLen); k++ {
		if r.digit(slot, k) != 0 {
			return false
		}
	}
	if to > first {
		r.set(r.at(slot)+3, r.slot(slot)[3]&^math.MaxUint32|uint64(to))
	}
	return n >= first
}

// appendDigits fills in w.N and w.Digits from the slot w.Slot, and appends w to restored. If all digits are 0, it appends
// nothing.
func (r *recordFile) appendDigits(restored []Record, w Record) []Record {
	w.N = r.firstSubwindow(w.Slot)
	for i := range w.Digits {
		w.Digits[i] = r.digit(w.Slot, w.N+int64(i))
	}
	if w.Digits == [RingLen]byte{} {
		return restored
	}
	return append(restored, w)
}
