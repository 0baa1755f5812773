package table

import (
	"errors"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"unsafe"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
)

const (
	recordVersion = 2

	wordLost = 6
	wordUsed = 7

	shapeAlg      = 22
	shapeOverflow = 1 << 26

	winPresent = 1 << 63
	winLost    = 1 << 62
	winCeiling = 31
	winCount   = 1<<31 - 1
	// winLent is a power of two that no count has. Earlier versions take such a file for damaged, and trust nothing in it.
	winLent = 31 << scaleBits
	// lentBits is scaleBits for the units that follow winLent. Up to two million they are exact.
	lentBits = scaleBits - 5

	RecordsName = "limits.records"

	minSlots = 1 << 10
)

// recordFile is the mapped file. Slots belong to the shards that claimed them; the list of free ones has its own lock.
type recordFile struct {
	Words []uint64
	slots int
	Unmap func() error
	// stored, if set, is called after every store: tests die there.
	Stored func()

	mu sync.Mutex
	// free is 1 + the first of the slots given back, each of which names the next in its word 1; 0 for none. So
	// the list costs no memory, and slots never used are never touched.
	free  uint64
	inUse int
}

// slotCount allows for buckets that need two slots for a while: when a window opens, the one of the same parity before it
// is not gone yet.
func slotCount(maxBuckets int) int {
	return min(max(maxBuckets+maxBuckets/2, minSlots), mapped.MaxSlots)
}

func BootWords(boot string) (uint64, uint64) {
	var zero [16]byte
	return rule.Sip128(&zero, []byte(boot))
}

// NewRecords formats words, all zero, for slots slots.
func NewRecords(words []uint64, slots int, boot string, lostThrough int64) *recordFile {
	r := &recordFile{Words: words, slots: slots}
	b0, b1 := BootWords(boot)
	h := [5]uint64{clock.RecordMagic, recordVersion, uint64(slots), b0, b1}
	r.set(wordLost, uint64(lostThrough))
	for i, w := range h {
		r.set(i, w)
	}
	r.set(5, clock.HashWords(h[:]...))
	return r
}

// OpenRecords reads words as an earlier process left them. ok is false if they prove nothing: not a records file, of another
// version or boot, or torn.
func OpenRecords(words []uint64, boot string) (r *recordFile, restored []Record, lostThrough int64, ok bool) {
	if len(words) < mapped.HeaderWords || words[0] != clock.RecordMagic || words[1] != recordVersion ||
		words[5] != clock.HashWords(words[:5]...) || words[2] > mapped.MaxSlots || uint64(len(words)) != mapped.HeaderWords+words[2]*mapped.SlotWords ||
		words[wordUsed] > words[2] {
		return nil, nil, 0, false
	}
	if b0, b1 := BootWords(boot); words[3] != b0 || words[4] != b1 {
		return nil, nil, 0, false
	}
	r = &recordFile{Words: words, slots: int(words[2])}
	for i := int32(words[wordUsed]) - 1; i >= 0; i-- {
		s := r.slot(i)
		if s[0] == 0 {
			r.pushFree(i)
			continue
		}
		shape := uint32(s[0] >> 32)
		w := Record{Slot: i, Span: rule.SpanOf(int64(shape & (1<<shapeAlg - 1))), Alg: rule.Algorithm(shape >> shapeAlg & 15), Overflow: shape&shapeOverflow != 0}
		if w.Sliding = w.Alg == algSubwindows; w.Sliding {
			w.Alg, w.Lane = rule.SlidingWindow, r.lane(i)
		}
		rl := rule.Rule{Window: w.Span.Window(), Algorithm: w.Alg}
		if uint32(s[0]) != slotCheck(shape, s[1], s[2]) || !rule.ValidRule(&rl) || w.Lane>>3 > CountBorrowed || w.Lane&7 >= countBytes {
			return nil, nil, 0, false
		}
		r.inUse++
		putWords(&w.ID, s[1], s[2])
		had := len(restored)
		if w.Sliding {
			restored = r.appendDigits(restored, w)
		}
		for odd := int64(0); odd < 2 && !w.Sliding; odd++ {
			c := s[4+odd]
			if c&winPresent == 0 {
				continue
			}
			w.N = int64(uint32(s[3] >> (32 * odd)))
			w.Ceiling, w.Received, w.Lost = unscale(c>>winCeiling&winCount), unscale(c&winCount), c&winLost != 0
			if w.Given = 0; c&winLent == winLent {
				w.Given, w.Received = min(unscaleLent(c), w.Ceiling), 0
			}
			if w.N&1 != odd || w.Ceiling > rule.MaxWireUnit || w.Received > rule.MaxWireUnit {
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
	units := uint64(v / rule.Unit)
	e := max(bits.Len64(units)-lentBits, 0)
	return winLent | uint64(e)<<lentBits | units>>e
}

func unscaleLent(x uint64) int64 {
	return int64(x&(1<<lentBits-1)) << (x >> lentBits & 31) * rule.Unit
}

func slotCheck(shape uint32, id0, id1 uint64) uint32 {
	return uint32(clock.HashWords(uint64(shape), id0, id1)) | 1
}

func putWords(id *rule.BucketID, a, b uint64) {
	*(*[2]uint64)(unsafe.Pointer(id)) = [2]uint64{a, b}
}

func getWords(id *rule.BucketID) (a, b uint64) {
	var w [2]uint64
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&w)), 16), id[:])
	return w[0], w[1]
}

func (r *recordFile) at(slot int32) int { return mapped.HeaderWords + int(slot)*mapped.SlotWords }

func (r *recordFile) slot(slot int32) []uint64 { return r.Words[r.at(slot):][:mapped.SlotWords] }

// set stores one word as a whole and in order, as seen by whoever maps the file after this process is killed.
func (r *recordFile) set(i int, w uint64) {
	atomic.StoreUint64(&r.Words[i], w)
	if r.Stored != nil {
		r.Stored()
	}
}

// pushFree puts an empty slot on the list of free ones.
func (r *recordFile) pushFree(slot int32) {
	r.set(r.at(slot)+1, r.free)
	r.free = uint64(slot) + 1
}

// popFree takes a slot off the list of free ones; NoSlot if the table is full.
func (r *recordFile) popFree(begin int64) int32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.free != 0 {
		slot := int32(r.free - 1)
		r.free = r.Words[r.at(slot)+1]
		r.inUse++
		return slot
	}
	used := r.Words[wordUsed]
	if used == uint64(r.slots) {
		r.NoteLost(begin)
		return NoSlot
	}
	r.set(wordUsed, used+1)
	r.inUse++
	return int32(used)
}

// NoteLost notes that a window beginning at begin has no record: those up to it are lost at the next start unless they
// have one. The caller holds mu.
func (r *recordFile) NoteLost(begin int64) {
	if begin > int64(r.Words[wordLost]) || r.Words[wordLost] == 0 {
		r.set(wordLost, uint64(begin))
	}
}

// Usage is how many slots hold records.
func (r *recordFile) Usage() (used, total int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.inUse, r.slots
}

// LoadRecords opens or makes the records file in dir. proven is false if windows from before prove nothing; then everything
// that begins at or below mark is lost.
func LoadRecords(dir string, maxBuckets int, boot string, mark int64) (r *recordFile, restored []Record, lostThrough int64, err error) {
	path := filepath.Join(dir, RecordsName)
	slots := slotCount(maxBuckets)
	lostThrough = mark
	if words, unmap, err := mapped.Map(path, -1); err == nil {
		old, windows, lost, ok := OpenRecords(words, boot)
		switch {
		case ok && len(words) == mapped.HeaderWords+slots*mapped.SlotWords:
			old.Unmap = unmap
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
	words, unmap, err := mapped.Map(next, mapped.RecordBytes(slots))
	if err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", err)
	}
	r = NewRecords(words, slots, boot, lostThrough)
	r.Unmap = unmap
	r.CopyFrom(restored)
	// The seal of the previous process may still say that the records are on the disk.
	if err := mapped.Sync(words); err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", errors.Join(err, unmap()))
	}
	if err := os.Rename(next, path); err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", err)
	}
	return r, restored, lostThrough, nil
}

// AsidePrefix begins the name of a records file that was set aside. While its cluster was below level 4, a node of that level
// did so at Close, and left records in the older format in its place. The name ends with the incarnation, so the file counts only
// if no other process has run since.
const AsidePrefix = RecordsName + "-"

// TakeBackRecords restores the records that incarnation inc set aside, and removes those of earlier incarnations.
func TakeBackRecords(dir string, inc uint64) error {
	files, err := os.ReadDir(dir)
	for _, f := range files {
		if path := filepath.Join(dir, f.Name()); f.Name() == fmt.Sprint(AsidePrefix, inc) {
			err = errors.Join(err, os.Rename(path, filepath.Join(dir, RecordsName)))
		} else if strings.HasPrefix(f.Name(), AsidePrefix) {
			err = errors.Join(err, clock.RemoveFile(path))
		}
	}
	return err
}

// Record is what one record proves, in grains.
type Record struct {
	ID       rule.BucketID
	Span     rule.Span
	Alg      rule.Algorithm
	Overflow bool
	Lost     bool
	N        int64
	Ceiling  int64
	Given    int64 // of the ceiling
	Received int64
	Slot     int32
	// A record of parts has, in place of ceiling and received, one byte of a count for each part from n on.
	Sliding bool
	Lane    lane
	Digits  [RingLen]byte
}
