package table

import (
	"math"
	"slices"

	"sluice/limiter/internal/rule"
)

// The records of sliding windows. A part has three counts, in units: what was used, and by how much more was lent than borrowed, or
// borrowed than lent. A slot holds one byte of one of these counts for 20 consecutive parts. So most buckets take one slot. Those
// with loans, or with more than 255 units in a part, take some more.
//
//	slot  0 to 2 as in records.go, with algSubwindows as the algorithm, and the count <<30 | the byte's place <<27 in the shape ·
//	      3 to 5 the number of the first part (4 bytes), then a ring: part n has byte n mod 20
//
// The bytes of a count do not change at once. They are stored in an order by which the net is never below both its old and its new
// value. The first part changes only while all parts that leave the ring are zero.
const (
	algSubwindows = 10 // versions without parts take such a file for damaged, and trust nothing in it
	shapeLane     = 27
	RingLen       = 20

	CountUsed     = 0
	CountLent     = 1
	CountBorrowed = 2
	countBytes    = 6
)

// lane says what a slot holds: the count <<3 | the byte's place.
type lane uint8

func (r *recordFile) lane(slot int32) lane { return lane(r.slot(slot)[0] >> (32 + shapeLane)) }

func (r *recordFile) firstSubwindow(slot int32) int64 { return int64(uint32(r.slot(slot)[3])) }

// ringPlace returns the word of a slot that holds part n, and the byte's shift.
func ringPlace(n int64) (word int, shift uint64) {
	at := 4 + uint64(n)%RingLen
	return 3 + int(at/8), at % 8 * 8
}

// digit returns the slot's byte for part n.
func (r *recordFile) digit(slot int32, n int64) byte {
	if uint64(n-r.firstSubwindow(slot)) >= RingLen {
		return 0
	}
	word, shift := ringPlace(n)
	return byte(r.slot(slot)[word] >> shift)
}

// WriteSubwindow makes b's records say what win does.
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

// putDigit stores one byte, and returns its slot. If there is no room, the part is lost at the next start.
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

// slotFor returns the place in b.slots of a slot whose ring holds part n, or -1.
func (r *recordFile) slotFor(b *Bucket, ln lane, n int64) int {
	g := b.Grid()
	reach := g.Begin(g.Last(n)) // a return or a grant is written so long after its part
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

// rotate moves a slot's ring forward until it holds part n. It reports false if that would drop a count.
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

// appendDigits appends what the slot of w holds.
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
