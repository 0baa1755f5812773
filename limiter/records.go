package limiter

import (
	"errors"
	"fmt"
	"math"
	"math/bits"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"
)

// The records file: one page of header, then slots of 48 bytes, all in words of 64 bits in the machine's own order (the
// file never leaves the machine: another boot makes it worthless). A slot holds two fixed windows of one bucket, an even and
// an odd one: mostly neighbours. Sliding windows have other slots (records_parts.go).
//
//	header  0 magic · 1 version · 2 number of slots · 3, 4 hash of the boot id · 5 hash of words 0–4 ·
//	        6 lostThrough: windows that begin at or below it and have no record are lost · 7 number of slots ever used
//	slot    0 shape (window length in seconds | algorithm<<22 | cell<<26) <<32 | hash of the shape and words 1, 2; 0 for an
//	        empty slot · 1, 2 bucket · 3 odd window number<<32 | even window number · 4 even window · 5 odd window
//	window  present<<63 | lost<<62 | ceiling on used + given <<31 | received, or winLent | given; 0 for none
//
// Given and received are set off against each other, so one of them is 0. Given only says how much of the ceiling was not used here.
//
// A window is one word, so it changes as a whole: whatever moment the process dies at, the record is either the old one or the
// new one. It is stored before the units it covers are answered for, or counted on. Ceilings are rounded up and what was
// received is rounded down (scaleUp, scaleDown), so ceiling − received is at least the true net. Other words change only while
// the window they name is absent, and word 0 is the first to go and the last to come.
const (
	recordMagic   = 0x31434552_4c554c53
	recordVersion = 2
	headerWords   = 512
	slotWords     = 6

	wordLost = 6
	wordUsed = 7

	// recordedMillis is the shortest window that has records. After a restart shorter ones start again with the next
	// window that begins above the mark, some seconds later.
	recordedMillis = int64(60_000)

	shapeAlg  = 22
	shapeCell = 1 << 26

	winPresent = 1 << 63
	winLost    = 1 << 62
	winCeiling = 31
	winCount   = 1<<31 - 1
	// winLent is a power of two that no count has. Earlier versions take such a file for damaged, and trust nothing in it.
	winLent = 31 << scaleBits
	// lentBits is scaleBits for the units that follow winLent. Up to two million they are exact.
	lentBits = scaleBits - 5

	recordsName = "limits.records"
	markName    = "limits.mark"

	minSlots = 1 << 10
	maxSlots = 1 << 27
)

// recordFile is the mapped file. Slots belong to the shards that claimed them; the list of free ones has its own lock.
type recordFile struct {
	words []uint64
	slots int
	unmap func() error
	// stored, if set, is called after every store: tests die there.
	stored func()

	mu sync.Mutex
	// free is 1 + the first of the slots given back, each of which names the next in its word 1; 0 for none. So
	// the list costs no memory, and slots never used are never touched.
	free  uint64
	inUse int
}

// slotCount allows for buckets that need two slots for a while: when a window opens, the one of the same parity before it
// is not gone yet.
func slotCount(maxBuckets int) int {
	return min(max(maxBuckets+maxBuckets/2, minSlots), maxSlots)
}

func recordBytes(slots int) int64 { return int64(headerWords+slots*slotWords) * 8 }

func hashWords(words ...uint64) uint64 {
	h := uint64(recordMagic)
	for _, w := range words {
		h = mix64(h ^ w + 0x9e3779b97f4a7c15)
	}
	if h == 0 {
		h = 1
	}
	return h
}

func bootWords(boot string) (uint64, uint64) {
	var zero [16]byte
	return sip128(&zero, []byte(boot))
}

// newRecords formats words, all zero, for slots slots.
func newRecords(words []uint64, slots int, boot string, lostThrough int64) *recordFile {
	r := &recordFile{words: words, slots: slots}
	b0, b1 := bootWords(boot)
	h := [5]uint64{recordMagic, recordVersion, uint64(slots), b0, b1}
	r.set(wordLost, uint64(lostThrough))
	for i, w := range h {
		r.set(i, w)
	}
	r.set(5, hashWords(h[:]...))
	return r
}

// openRecords reads words as an earlier process left them. ok is false if they prove nothing: not a records file, of another
// version or boot, or torn.
func openRecords(words []uint64, boot string) (r *recordFile, restored []restoredWindow, lostThrough int64, ok bool) {
	if len(words) < headerWords || words[0] != recordMagic || words[1] != recordVersion ||
		words[5] != hashWords(words[:5]...) || words[2] > maxSlots || uint64(len(words)) != headerWords+words[2]*slotWords ||
		words[wordUsed] > words[2] {
		return nil, nil, 0, false
	}
	if b0, b1 := bootWords(boot); words[3] != b0 || words[4] != b1 {
		return nil, nil, 0, false
	}
	r = &recordFile{words: words, slots: int(words[2])}
	for i := int32(words[wordUsed]) - 1; i >= 0; i-- {
		s := r.slot(i)
		if s[0] == 0 {
			r.giveBack(i)
			continue
		}
		shape := uint32(s[0] >> 32)
		w := restoredWindow{slot: i, span: spanOf(int64(shape & (1<<shapeAlg - 1))), alg: Algorithm(shape >> shapeAlg & 15), cell: shape&shapeCell != 0}
		if w.parts = w.alg == algParts; w.parts {
			w.alg, w.lane = SlidingWindow, r.lane(i)
		}
		rule := Rule{Window: w.span.window(), Algorithm: w.alg}
		if uint32(s[0]) != slotCheck(shape, s[1], s[2]) || !validRule(&rule) || w.lane>>3 > countBorrowed || w.lane&7 >= countBytes {
			return nil, nil, 0, false
		}
		r.inUse++
		putWords(&w.id, s[1], s[2])
		had := len(restored)
		if w.parts {
			restored = r.appendDigits(restored, w)
		}
		for odd := int64(0); odd < 2 && !w.parts; odd++ {
			c := s[4+odd]
			if c&winPresent == 0 {
				continue
			}
			w.n = int64(uint32(s[3] >> (32 * odd)))
			w.ceiling, w.received, w.lost = unscale(c>>winCeiling&winCount), unscale(c&winCount), c&winLost != 0
			if w.given = 0; c&winLent == winLent {
				w.given, w.received = min(unscaleLent(c), w.ceiling), 0
			}
			if w.n&1 != odd || w.ceiling > maxWireUnit || w.received > maxWireUnit {
				return nil, nil, 0, false
			}
			restored = append(restored, w)
		}
		if len(restored) == had { // claimed, but the process died before anything was spent
			r.vacate(i)
		}
	}
	return r, restored, int64(words[wordLost]), true
}

// A count takes 31 bits: 5 of a power of two and 26 that it multiplies. Up to 67,000 units it is exact.
const scaleBits = 26

func scaleDown(v int64) uint64 {
	e := max(bits.Len64(uint64(v))-scaleBits, 0)
	return uint64(e)<<scaleBits | uint64(v)>>e
}

func scaleUp(v int64) uint64 {
	x := scaleDown(v)
	if unscale(x) < v {
		// The sum carries into the power of two if it has to: then what it multiplies is 0, and stands for 1<<scaleBits.
		x++
	}
	return x
}

func unscale(x uint64) int64 {
	m, e := x&(1<<scaleBits-1), x>>scaleBits
	if e > 0 && m < 1<<(scaleBits-1) {
		m |= 1 << (scaleBits - 1)
	}
	return int64(m << e)
}

func scaleLent(v int64) uint64 {
	units := uint64(v / grains)
	e := max(bits.Len64(units)-lentBits, 0)
	return winLent | uint64(e)<<lentBits | units>>e
}

func unscaleLent(x uint64) int64 { return int64(x&(1<<lentBits-1)) << (x >> lentBits & 31) * grains }

func slotCheck(shape uint32, id0, id1 uint64) uint32 {
	return uint32(hashWords(uint64(shape), id0, id1)) | 1
}

func putWords(id *BucketID, a, b uint64) {
	*(*[2]uint64)(unsafe.Pointer(id)) = [2]uint64{a, b}
}

func getWords(id *BucketID) (a, b uint64) {
	var w [2]uint64
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&w)), 16), id[:])
	return w[0], w[1]
}

func (r *recordFile) at(slot int32) int { return headerWords + int(slot)*slotWords }

func (r *recordFile) slot(slot int32) []uint64 { return r.words[r.at(slot):][:slotWords] }

// set stores one word as a whole and in order, as seen by whoever maps the file after this process is killed.
func (r *recordFile) set(i int, w uint64) {
	atomic.StoreUint64(&r.words[i], w)
	if r.stored != nil {
		r.stored()
	}
}

// giveBack puts an empty slot on the list of free ones.
func (r *recordFile) giveBack(slot int32) {
	r.set(r.at(slot)+1, r.free)
	r.free = uint64(slot) + 1
}

// fresh takes a slot off the list of free ones; noSlot if the table is full.
func (r *recordFile) fresh(begin int64) int32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.free != 0 {
		slot := int32(r.free - 1)
		r.free = r.words[r.at(slot)+1]
		r.inUse++
		return slot
	}
	used := r.words[wordUsed]
	if used == uint64(r.slots) {
		r.losing(begin)
		return noSlot
	}
	r.set(wordUsed, used+1)
	r.inUse++
	return int32(used)
}

// losing notes that a window beginning at begin has no record: those up to it are lost at the next start unless they
// have one. The caller holds mu.
func (r *recordFile) losing(begin int64) {
	if begin > int64(r.words[wordLost]) || r.words[wordLost] == 0 {
		r.set(wordLost, uint64(begin))
	}
}

// claim writes the first record of win. It uses the slot of a neighbouring window if possible, otherwise a new slot. If the
// table is full, it returns noSlot. Windows up to this one are then lost at the next start, unless they have a record.
func (r *recordFile) claim(b *bucket, win *window) int32 {
	if win.n < 0 || win.n > math.MaxUint32 { // a clock before 1970, or far beyond any
		r.mu.Lock()
		r.losing(b.span.begin(win.n))
		r.mu.Unlock()
		return noSlot
	}
	odd := int(win.n & 1)
	count := recordWord(win)
	for i := range b.wins {
		slot := b.wins[i].slot
		if slot == noSlot || r.slot(slot)[4+odd] != 0 {
			continue
		}
		at := r.at(slot)
		r.set(at+3, windowPair(r.words[at+3], win.n))
		r.set(at+4+odd, count)
		return slot
	}
	slot := r.fresh(b.span.begin(win.n))
	if slot == noSlot {
		return noSlot
	}
	content := [3]uint64{windowPair(0, win.n)}
	content[1+odd] = count
	r.name(slot, b, uint32(b.alg)<<shapeAlg, content)
	return slot
}

// name fills a fresh slot and makes it b's.
func (r *recordFile) name(slot int32, b *bucket, shape uint32, content [3]uint64) {
	shape |= uint32(b.span.window())
	if b.cell {
		shape |= shapeCell
	}
	id0, id1 := getWords(&b.id)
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
func recordWord(win *window) uint64 {
	lent := win.given - win.received
	w := winPresent | scaleUp(win.used+max(lent, 0))<<winCeiling | scaleDown(max(-lent, 0))
	if lent >= grains {
		w |= scaleLent(lent)
	}
	if win.lost {
		w |= winLost
	}
	return w
}

// raise makes win's record say what win does.
func (r *recordFile) raise(win *window) {
	at := r.at(win.slot) + 4 + int(win.n&1)
	if w := recordWord(win); w != r.words[at] {
		r.set(at, w)
	}
}

// span is the window length of the bucket that slot is of.
func (r *recordFile) span(slot int32) span {
	return spanOf(int64(r.slot(slot)[0] >> 32 & (1<<shapeAlg - 1)))
}

// release takes win's record away, and gives the slot back once it holds no other.
func (r *recordFile) release(slot int32, n int64) {
	at := r.at(slot)
	r.set(at+4+int(n&1), 0)
	if r.words[at+5-int(n&1)] == 0 {
		r.vacate(slot)
	}
}

// vacate frees a slot that holds nothing.
func (r *recordFile) vacate(slot int32) {
	r.set(r.at(slot), 0)
	r.mu.Lock()
	r.giveBack(slot)
	r.inUse--
	r.mu.Unlock()
}

// gather brings two windows of b that have a slot each together again. In between both slots say the same of one.
func (r *recordFile) gather(b *bucket) {
	for i := range b.wins {
		w := &b.wins[i]
		odd := int(w.n & 1)
		if w.slot == noSlot || r.slot(w.slot)[5-odd] != 0 {
			continue
		}
		for j := range b.wins {
			to := b.wins[j].slot
			if to == noSlot || to == w.slot || r.slot(to)[4+odd] != 0 {
				continue
			}
			at := r.at(to)
			r.set(at+3, windowPair(r.words[at+3], w.n))
			r.set(at+4+odd, r.slot(w.slot)[4+odd])
			r.release(w.slot, w.n)
			w.slot = to
			break
		}
	}
}

// takeOver writes the records that another file proved, and notes their slots in restored.
func (r *recordFile) takeOver(restored []restoredWindow) {
	var b *bucket
	for i := range restored {
		w := &restored[i]
		if b == nil || b.id != w.id || b.cell != w.cell { // windows of one slot follow each other
			b = &bucket{id: w.id, span: w.span, alg: w.alg, cell: w.cell}
		}
		if w.parts {
			b.slots = nil // its digits stay together
			for k, digit := range w.digits {
				if digit != 0 {
					w.slot = r.putDigit(b, w.lane, w.n+int64(k), digit)
				}
			}
			continue
		}
		win := window{n: w.n, used: w.ceiling - w.given, given: w.given, received: w.received, lost: w.lost, slot: noSlot}
		win.slot = r.claim(b, &win)
		w.slot = win.slot
		b.wins = append(b.wins, win)
	}
}

// usage is how many slots hold records.
func (r *recordFile) usage() (used, total int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.inUse, r.slots
}

// loadRecords opens or makes the records file in dir. proven is false if windows from before prove nothing; then everything
// that begins at or below mark is lost.
func loadRecords(dir string, maxBuckets int, boot string, mark int64) (r *recordFile, restored []restoredWindow, lostThrough int64, err error) {
	path := filepath.Join(dir, recordsName)
	slots := slotCount(maxBuckets)
	lostThrough = mark
	if words, unmap, err := mapFile(path, -1); err == nil {
		old, windows, lost, ok := openRecords(words, boot)
		switch {
		case ok && len(words) == headerWords+slots*slotWords:
			old.unmap = unmap
			return old, windows, lost, nil
		case ok:
			restored, lostThrough = windows, lost
		}
		if err := unmap(); err != nil {
			return nil, nil, 0, fmt.Errorf("unmap records: %w", err)
		}
	} else if !os.IsNotExist(err) {
		return nil, nil, 0, fmt.Errorf("open records: %w", err)
	}
	// Make a new file beside the old one, so that a crash here loses nothing.
	next := path + ".new"
	if err := os.Remove(next); err != nil && !os.IsNotExist(err) {
		return nil, nil, 0, fmt.Errorf("make records: %w", err)
	}
	words, unmap, err := mapFile(next, recordBytes(slots))
	if err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", err)
	}
	r = newRecords(words, slots, boot, lostThrough)
	r.unmap = unmap
	r.takeOver(restored)
	// The seal of the previous process may still say that the records are on the disk.
	if err := syncMapped(words); err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", errors.Join(err, unmap()))
	}
	if err := os.Rename(next, path); err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", err)
	}
	return r, restored, lostThrough, nil
}

// asidePrefix begins the name of a records file that was set aside. While its cluster was below level 4, a node of that level
// did so at Close, and left records in the older format in its place. The name ends with the incarnation, so the file counts only
// if no other process has run since.
const asidePrefix = recordsName + "-"

// takeBackRecords restores the records that incarnation inc set aside, and removes those of earlier incarnations.
func takeBackRecords(dir string, inc uint64) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if path := filepath.Join(dir, f.Name()); f.Name() == fmt.Sprint(asidePrefix, inc) {
			err = errors.Join(err, os.Rename(path, filepath.Join(dir, recordsName)))
		} else if strings.HasPrefix(f.Name(), asidePrefix) {
			err = errors.Join(err, removeFile(path))
		}
	}
	return err
}
