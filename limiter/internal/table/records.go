package table

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"unsafe"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/room"
	"sluice/limiter/internal/rule"
)

// The records file keeps the counters of windows of a minute or more, so that they survive the death of the process. It consists
// of one page of header, followed by slots of 48 bytes. All values are 64-bit words in the machine's byte order. That is safe
// because the file is valid under only one boot ID (the kernel's ID for one boot), so no other machine accepts it.
//
// A slot holds two fixed windows of one bucket, one with an even number and one with an odd number. They are usually consecutive.
// Sliding windows use a different slot format, which records_subwindows.go and records_grants.go describe.
//
//	header  word 0      clock.RecordMagic
//	        word 1      version
//	        word 2      number of slots
//	        words 3, 4  hash of the boot ID
//	        word 5      hash of words 0 to 4
//	        word 6      lostThrough: a window that begins at or before this time and has no record is lost
//	        word 7      number of slots that have ever been used
//	slot    word 0      shape <<32 | hash of the shape and of words 1 and 2; 0 in an empty slot
//	        words 1, 2  bucket ID
//	        word 3      number of the odd window <<32 | number of the even window
//	        word 4      the even window; 0 if it is absent
//	        word 5      the odd window; 0 if it is absent
//	shape   window length in seconds | algorithm <<22 | overflow bucket <<26
//	window  present <<63 | lost <<62 | ceiling <<31 | either received, or mapped.CountIsLent | given
//
// The ceiling is an upper bound on used + given. Given and received are offset against each other, so only one of them is stored:
// 5 given and 2 received become 3 given. The amount given serves only to tell how much of the ceiling was lent and not used here.
//
// A window is a single word, so it changes atomically. Whenever the process dies, the file holds either the old record or the new
// record. The node stores the record before it admits a request, lends units, or relies on received units. The ceiling is rounded
// up (mapped.ScaleUp) and received is rounded down (mapped.ScaleDown), so ceiling − received is never below the true used + given − received.
//
// The other words of a slot change only while the window that they describe is absent. Word 0 is written last when a slot is
// assigned, and cleared first when the slot is freed.

const (
	// RecordsName is the name of the records file in the limiter's directory.
	RecordsName = "limits.records"

	recordVersion = 2
	minSlots      = 1 << 10
	// spareSlots is the number of unused slots for which disk space is reserved in advance. They take 18 MiB.
	spareSlots = 3 << 17

	wordLost = 6 // the index of the header word with the time up to which records may be missing
	WordUsed = 7 // the index of the header word that counts the slots ever used

	shapeAlg      = 22      // the position of the algorithm in the upper half of a slot's word 0 (the "shape")
	shapeOverflow = 1 << 26 // the bit in the upper half of a slot's word 0 that marks an overflow bucket

	winPresent = 1 << 63
	winLost    = 1 << 62
	winCeiling = 31        // the bit position, in a window's word, of the upper bound on used + given
	winCount   = 1<<31 - 1 // the mask of one encoded count
)

// RecordFile is the mapped records file. A slot is guarded by the lock of the shard that claimed it.
type RecordFile struct {
	Words []uint64
	slots int
	path  string // "" if the file is only in memory, as in tests
	Unmap func() error
	// Stored, if not nil, is called after every store to the file. Tests use it to simulate a crash at that point.
	Stored func()
	// Tenants holds the tenant of each slot. If it is empty, the slots do not count towards their tenants' room.
	Tenants mapped.Tenants
	room    *room.Account

	// mu guards free, inUse, backed, stuck, and the header words wordLost and WordUsed.
	mu sync.Mutex
	// free is the head of a linked list of the freed slots: the first slot's number plus 1, or 0 if the list is empty. Word 1 of
	// each freed slot holds the next slot's number plus 1. So the list needs no extra memory, and slots that were never used are
	// never touched.
	free uint64
	// inUse is the number of slots that hold records.
	inUse int
	// backed is the number of slots that have disk blocks. The rest of the file is a hole, and is not used until Grow has run.
	backed int
	// stuck is true if the last attempt to reserve more disk space has failed.
	stuck bool
}

// slotCount returns the number of slots in a records file for maxBuckets buckets: 1.5 for each bucket. One slot holds two fixed
// windows. A bucket needs a second slot only while it has three, because window n has opened before window n-2 has expired.
func slotCount(maxBuckets int) int {
	return min(max(maxBuckets+maxBuckets/2, minSlots), mapped.MaxSlots)
}

// BootWords returns the 128-bit hash of a boot ID, as the header of the records file stores it.
func BootWords(boot string) (uint64, uint64) {
	var zero [16]byte
	return rule.Hash128(&zero, []byte(boot))
}

// NewRecords initializes an empty records file with the given number of slots. The slice words must be all zero. The parameter
// lostThrough is the time up to which records may be missing, in Unix milliseconds.
func NewRecords(words []uint64, slots int, boot string, lostThrough int64) *RecordFile {
	r := &RecordFile{Words: words, slots: slots, backed: slots}
	b0, b1 := BootWords(boot)
	h := [5]uint64{clock.RecordMagic, recordVersion, uint64(slots), b0, b1}
	r.set(wordLost, uint64(lostThrough))
	for i, w := range h {
		r.set(i, w)
	}
	r.set(5, clock.HashWords(h[:]...))
	return r
}

// OpenRecords reads the records file of an earlier process from words. The result restored holds all the file's records. The
// result lostThrough is the time up to which records may be missing, in Unix milliseconds. The result ok is false if words is not
// a records file, is damaged, or has another version or boot ID.
func OpenRecords(words []uint64, boot string) (r *RecordFile, restored []Record, lostThrough int64, ok bool) {
	if !validHeader(words) {
		return nil, nil, 0, false
	}
	r = &RecordFile{Words: words, slots: int(words[2]), backed: int(words[2])}
	if !r.ofBoot(boot) {
		return nil, nil, 0, false
	}
	for i := int32(words[WordUsed]) - 1; i >= 0; i-- {
		if r.slot(i)[0] == 0 {
			r.pushFree(i)
			continue
		}
		had := len(restored)
		restored, ok = r.appendSlot(restored, i)
		if !ok {
			return nil, nil, 0, false
		}
		r.inUse++
		if len(restored) == had { // The process claimed the slot, but died before it stored a count.
			r.vacate(i)
		}
	}
	return r, restored, int64(words[wordLost]), true
}

// validHeader reports whether words is a records file of this version, with an intact header and the size that it names.
func validHeader(words []uint64) bool {
	if len(words) < mapped.HeaderWords {
		return false
	}
	slots := words[2]
	intact := words[0] == clock.RecordMagic && words[1] == recordVersion && words[5] == clock.HashWords(words[:5]...)
	sizeMatches := slots <= mapped.MaxSlots && uint64(len(words)) == mapped.HeaderWords+slots*mapped.SlotWords
	return intact && sizeMatches && words[WordUsed] <= slots
}

// ofBoot reports whether the file was written under this boot ID.
func (r *RecordFile) ofBoot(boot string) bool {
	b0, b1 := BootWords(boot)
	return r.Words[3] == b0 && r.Words[4] == b1
}

// appendSlot appends the records of the used slot i to restored. The result ok is false if the slot is damaged.
func (r *RecordFile) appendSlot(restored []Record, i int32) (_ []Record, ok bool) {
	s := r.slot(i)
	shape := uint32(s[0] >> 32)
	w := Record{
		Slot: i, Span: rule.SpanOf(int64(shape & (1<<shapeAlg - 1))), Alg: rule.Algorithm(shape >> shapeAlg & 15),
		Overflow: shape&shapeOverflow != 0,
	}
	w.Sliding = w.Alg == algSubwindows
	if w.Sliding {
		w.Alg = rule.SlidingWindow
		w.Lane = r.lane(i)
	}
	rl := rule.Rule{Window: w.Span.Window(), Algorithm: w.Alg}
	validLane := w.Lane>>3 <= CountBorrowed && w.Lane&7 < countBytes
	if w.Lane.IsGrant() {
		validLane = s[5] <= uint64(rule.MaxWireUnit)
	}
	if uint32(s[0]) != slotCheck(shape, s[1], s[2]) || !rule.ValidRule(&rl) || !validLane {
		return nil, false
	}
	PutWords(&w.ID, s[1], s[2])
	switch {
	case w.Lane.IsGrant():
		w.grant = r.grant(i)
		w.N = w.grant.n
		return append(restored, w), true
	case w.Sliding:
		return r.appendDigits(restored, w), true
	}
	return r.appendWindows(restored, w)
}

// appendWindows appends a copy of w to restored for each fixed window in the slot w.Slot. The result ok is false if
// the slot is damaged.
func (r *RecordFile) appendWindows(restored []Record, w Record) (_ []Record, ok bool) {
	s := r.slot(w.Slot)
	for odd := range int64(2) {
		c := s[4+odd]
		if c&winPresent == 0 {
			continue
		}
		w.N = int64(uint32(s[3] >> (32 * odd)))
		w.Lost = c&winLost != 0
		w.Ceiling = mapped.Unscale(c >> winCeiling & winCount)
		if c&mapped.CountIsLent == mapped.CountIsLent {
			w.Given = min(mapped.UnscaleLent(c), w.Ceiling)
			w.Received = 0
		} else {
			w.Given = 0
			w.Received = mapped.Unscale(c & winCount)
		}
		if w.N&1 != odd || w.Ceiling > rule.MaxWireUnit || w.Received > rule.MaxWireUnit {
			return nil, false
		}
		restored = append(restored, w)
	}
	return restored, true
}

// slotCheck returns the checksum of a slot's bucket ID and shape (its window length, algorithm and flags). The checksum is never
// 0, so a used slot differs from an empty slot.
func slotCheck(shape uint32, id0, id1 uint64) uint32 {
	return uint32(clock.HashWords(uint64(shape), id0, id1)) | 1
}

// PutWords sets an ID to the two words that [GetWords] returns.
func PutWords(id *rule.BucketID, a, b uint64) {
	*(*[2]uint64)(unsafe.Pointer(id)) = [2]uint64{a, b}
}

// GetWords returns an ID as two words in the byte order of this machine.
func GetWords(id *rule.BucketID) (a, b uint64) {
	var w [2]uint64
	copy(unsafe.Slice((*byte)(unsafe.Pointer(&w)), 16), id[:])
	return w[0], w[1]
}

// at returns the index in r.Words of a slot's first word.
func (r *RecordFile) at(slot int32) int { return mapped.HeaderWords + int(slot)*mapped.SlotWords }

func (r *RecordFile) slot(slot int32) []uint64 { return r.Words[r.at(slot):][:mapped.SlotWords] }

// set stores w in word i of the file. The store is atomic and ordered. So if the process is killed, the next process sees all
// stores up to some point, and no partial store.
func (r *RecordFile) set(i int, w uint64) {
	atomic.StoreUint64(&r.Words[i], w)
	if r.Stored != nil {
		r.Stored()
	}
}

// pushFree adds an empty slot to the list of free slots.
func (r *RecordFile) pushFree(slot int32) {
	r.set(r.at(slot)+1, r.free)
	r.free = uint64(slot) + 1
}

// popFree allocates a slot for a window. The parameter begin is the window's start in Unix milliseconds. If the file is full,
// popFree notes in the header that a record is missing, and returns NoSlot.
func (r *RecordFile) popFree(begin int64) int32 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.free != 0 {
		slot := int32(r.free - 1)
		r.free = r.Words[r.at(slot)+1]
		r.inUse++
		return slot
	}
	used := r.Words[WordUsed]
	if used >= uint64(r.backed) {
		r.NoteLost(begin)
		return NoSlot
	}
	r.set(WordUsed, used+1)
	r.inUse++
	return int32(used)
}

// NoteLost notes in the header that a window could not be recorded. The parameter begin is the window's start in Unix
// milliseconds. After a restart, any window that began at or before that time and has no record counts as lost: the node has no
// share in it. The caller holds r.mu.
func (r *RecordFile) NoteLost(begin int64) {
	if begin > int64(r.Words[wordLost]) || r.Words[wordLost] == 0 {
		r.set(wordLost, uint64(begin))
	}
}

// Usage returns the number of slots that hold records, and the total number of slots. While the file cannot grow, the total
// includes only the slots that have disk space.
func (r *RecordFile) Usage() (used, total int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stuck {
		return r.inUse, r.backed
	}
	return r.inUse, r.slots
}

// NeedsGrow reports whether Grow should run at once: the slots with disk space are running out, although the file has more
// slots. It returns false after Grow has failed, because an immediate second attempt would fail too.
func (r *RecordFile) NeedsGrow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.stuck && r.backed < r.slots && r.backed-int(r.Words[WordUsed]) < spareSlots/2
}

// Grow reserves disk space for spareSlots more slots if they are running out. So the file takes disk space in proportion to the
// buckets that the node has had. If Grow fails or comes too late, the file counts as full. Calls of Grow must not overlap.
func (r *RecordFile) Grow() error {
	// Only Grow changes r.stuck and r.backed, so it can read them without the lock.
	if !r.stuck && !r.NeedsGrow() {
		return nil
	}
	backed := min(r.backed+spareSlots, r.slots)
	err := errors.Join(
		mapped.Reserve(r.path, mapped.RecordBytes(r.backed), mapped.RecordBytes(backed)),
		r.Tenants.Reserve(r.backed, backed),
	)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.stuck = err != nil
	if r.stuck {
		return fmt.Errorf("grow records: %w", err)
	}
	r.backed = backed
	return nil
}

// LoadRecords opens the records file in dir and returns the records in it. If the file is too small for maxBuckets,
// LoadRecords copies the records to a new file. If the file is missing or invalid, LoadRecords creates an empty file.
//
// The result lostThrough is the time up to which records may be missing, in Unix milliseconds. It comes from the old file's
// header. Without a valid old file, it is the parameter unproven: the latest time at which earlier processes may have spent.
func LoadRecords(
	dir string, maxBuckets int, boot string, unproven int64,
) (r *RecordFile, restored []Record, lostThrough int64, err error) {
	path := filepath.Join(dir, RecordsName)
	slots := slotCount(maxBuckets)
	lostThrough = unproven
	if words, unmap, err := mapped.Map(path, -1, mapped.RecordBytes(spareSlots)); err == nil {
		old, windows, lost, ok := OpenRecords(words, boot)
		switch {
		case ok && old.slots >= slots: // a smaller file might not hold all records
			old.Unmap = unmap
			old.path = path
			old.backed = min(max(int(words[WordUsed]), spareSlots), old.slots)
			// Restoring a record in an old format needs a new slot, so the file must have spare slots already. If the disk is
			// full, the limiter's next call of Grow reports it.
			_ = old.Grow()
			return old, windows, lost, nil
		case ok:
			restored = windows
			lostThrough = lost
		}
		if err := unmap(); err != nil {
			return nil, nil, 0, fmt.Errorf("unmap records: %w", err)
		}
	} else if !os.IsNotExist(err) {
		return nil, nil, 0, fmt.Errorf("open records: %w", err)
	}
	// The new file is built under a temporary name, so that a crash at this point leaves the old file intact.
	next := path + ".new"
	if err := os.Remove(next); err != nil && !os.IsNotExist(err) {
		return nil, nil, 0, fmt.Errorf("make records: %w", err)
	}
	backed := min(len(restored)+spareSlots, slots)
	words, unmap, err := mapped.Map(next, mapped.RecordBytes(slots), mapped.RecordBytes(backed))
	if err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", err)
	}
	r = NewRecords(words, slots, boot, lostThrough)
	r.Unmap = unmap
	r.path = path
	r.backed = backed
	r.CopyFrom(restored)
	// Flush the new file to disk before the rename. Otherwise a power cut could leave it incomplete, and the node might still
	// trust it: the note from the last clean shutdown (clock.CleanShutdown) may still say that the records are safely on disk.
	if err := mapped.Sync(words); err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", errors.Join(err, unmap()))
	}
	if err := os.Rename(next, path); err != nil {
		return nil, nil, 0, fmt.Errorf("make records: %w", errors.Join(err, unmap()))
	}
	return r, restored, lostThrough, nil
}

// Record is a decoded record from the records file: either one fixed window, or one slot of a sliding window.
type Record struct {
	ID       rule.BucketID
	Span     rule.Span
	Alg      rule.Algorithm
	Overflow bool  // true if the record belongs to an overflow bucket
	Lost     bool  // true if the node cannot prove what it spent in the fixed window
	N        int64 // the number of the fixed window, or of the first subwindow in Digits
	Ceiling  int64 // an upper bound on the milliunits used and given in the fixed window
	Given    int64 // a lower bound on given − received in milliunits, or 0 if that is negative
	Received int64 // a lower bound on received − given in milliunits, or 0 if that is negative
	Slot     int32 // the slot that holds the record
	// Sliding is true for the record of a sliding window. Such a record uses Lane and Digits, not Ceiling, Given and Received.
	Sliding bool
	// Lane says what the field Digits holds: which kind of count (used, lent or borrowed), and which byte of it.
	Lane lane
	// A sliding window's counts are split into bytes, and each byte goes to another record. Digits[i] is this record's byte of
	// the count for subwindow N+i.
	Digits [RingLen]byte
	// grant takes the place of Digits if Lane.IsGrant is true.
	grant grantRecord
}
