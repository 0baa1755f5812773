package table

import (
	"math"
	"slices"

	"sluice/limiter/internal/rule"
)

// This file stores sliding windows in the records file, which consists of slots of six 64-bit words. Each subwindow has three
// counts, in whole units: used, lent and borrowed. Only the difference of lent and borrowed is stored, so one of the two is 0.
//
// A count is split into bytes, called digits. A slot holds one digit of one count for 20 consecutive subwindows. So most buckets
// need one slot. A bucket needs more if it has loans, or more than 255 units in a subwindow.
//
//	word 0        upper half: window length and flags as in records.go | algSubwindows <<22 | digit position <<27 | count <<30
//	              lower half: a hash, as in records.go
//	words 1, 2    the bucket ID
//	words 3 to 5  the number of the first subwindow (4 bytes), then a ring of 20 bytes: subwindow n uses byte n mod 20
//
// The digits of a count lie in different slots, so they cannot change atomically. The order of the stores makes a crash safe: the
// recorded used + lent − borrowed never falls below both its old and its new value. For example, when used rises from 255 to 256,
// the high digit is stored first. A crash in between then leaves 511 and not 0. The ring advances only if all subwindows that
// drop out of it have the digit 0.

const (
	// algSubwindows is the algorithm number in the slots of sliding windows. Releases from before subwindows consider a file with
	// this number damaged, and trust nothing in it.
	algSubwindows = 10
	// shapeLane locates the bits that say which byte of which count a slot holds (see the type lane). They begin at this bit of
	// the upper half of the slot's word 0.
	shapeLane = 27
	// RingLen is the number of consecutive subwindows that one slot of the records file covers.
	RingLen = 20
	// countBytes is the number of bytes (digits) into which a subwindow's count is split.
	countBytes = 6
)

// These constants number the three counts of a subwindow.
const (
	CountUsed     = 0
	CountLent     = 1
	CountBorrowed = 2
)

// lane says what a slot of a sliding window holds: which count (such as CountUsed), and which byte of that count. Its value is
// the count's number <<3 | the byte's position. Position 0 is the lowest byte.
type lane uint8

func (r *RecordFile) lane(slot int32) lane { return lane(r.slot(slot)[0] >> (32 + shapeLane)) }

func (r *RecordFile) firstSubwindow(slot int32) int64 { return int64(uint32(r.slot(slot)[3])) }

// ringPlace returns where a slot stores its byte for subwindow n: the index of the word, and the bit position in that word.
func ringPlace(n int64) (word int, shift uint64) {
	at := 4 + uint64(n)%RingLen
	return 3 + int(at/8), at % 8 * 8
}

// digit returns the byte of a count that a slot holds for subwindow n. It returns 0 if the slot does not cover n.
func (r *RecordFile) digit(slot int32, n int64) byte {
	if uint64(n-r.firstSubwindow(slot)) >= RingLen {
		return 0
	}
	word, shift := ringPlace(n)
	return byte(r.slot(slot)[word] >> shift)
}

// WriteSubwindow stores the counters of win in the records of the sliding-window bucket b. It rounds used and lent up to whole
// units, and borrowed down.
func (r *RecordFile) WriteSubwindow(b *Bucket, win *Subwindow) {
	var old [3]int64
	for _, slot := range b.Slots {
		if ln := r.lane(slot); !ln.IsGrant() {
			old[ln>>3] += int64(r.digit(slot, win.N)) << (ln & 7 * 8)
		}
	}
	lent := win.Given - win.Received
	counts := [3]int64{
		CountUsed:     rule.CeilDiv(win.Used, rule.Unit),
		CountLent:     rule.CeilDiv(max(lent, 0), rule.Unit),
		CountBorrowed: max(-lent, 0) / rule.Unit,
	}
	for count, to := range counts {
		from := old[count]
		// This order keeps a crash between two digits from freeing spent units (see the top of this file). Borrowed
		// units are subtracted, so their order is the opposite.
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

// putDigit stores one byte of a count of subwindow n, and returns the slot that it used. The parameter ln says which byte of
// which count. If the slot holds only zeros afterwards, it is freed. If no slot is available, putDigit returns NoSlot, and after
// a restart the node has no share in the subwindow.
func (r *RecordFile) putDigit(b *Bucket, ln lane, n int64, digit byte) int32 {
	i := slices.IndexFunc(b.Slots, func(s int32) bool { return r.lane(s) == ln && r.digit(s, n) != 0 })
	if i < 0 {
		i = r.slotFor(b, ln, n)
	}
	if i < 0 {
		return NoSlot
	}
	slot := b.Slots[i]
	s := r.slot(slot)
	word, shift := ringPlace(n)
	r.set(r.at(slot)+word, s[word]&^(0xff<<shift)|uint64(digit)<<shift)
	if s[3]>>32|s[4]|s[5] == 0 { // all digits of the ring are 0
		b.Slots = slices.Delete(b.Slots, i, i+1)
		r.vacate(slot)
	}
	return slot
}

// slotFor finds a slot that can store one byte of a count of subwindow n, and returns the slot's index in b.Slots. The parameter
// ln says which byte of which count. If no slot covers n, slotFor shifts a slot's range of subwindows forward, or allocates a new
// slot. If both fail, it notes in the file's header that a record is missing, and returns -1.
func (r *RecordFile) slotFor(b *Bucket, ln lane, n int64) int {
	g := b.Grid()
	// The node can still record a transfer for subwindow n when its clock has reached the last subwindow of its window. So
	// if no slot is available, the file's header must say that records may be missing up to the start of that subwindow.
	reach := g.Begin(g.Last(n))
	if n < RingLen || n > math.MaxUint32 {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.NoteLost(reach)
		return -1
	}
	for i, slot := range b.Slots {
		if r.lane(slot) != ln {
			continue
		}
		covers := r.rotate(slot, n)
		if covers {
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

// rotate shifts the range of subwindows that a slot covers forward until it includes n. For example, a slot for 100 to 119 covers
// 102 to 121 after a call with n = 121. rotate returns false if the shift would drop a byte other than 0, or if n lies before the
// range.
func (r *RecordFile) rotate(slot int32, n int64) bool {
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

// appendDigits reads the sliding-window slot w.Slot into w.N and w.Digits, and appends w to restored. If the slot holds only
// zeros, it appends nothing.
func (r *RecordFile) appendDigits(restored []Record, w Record) []Record {
	w.N = r.firstSubwindow(w.Slot)
	for i := range w.Digits {
		w.Digits[i] = r.digit(w.Slot, w.N+int64(i))
	}
	if w.Digits == [RingLen]byte{} {
		return restored
	}
	return append(restored, w)
}
