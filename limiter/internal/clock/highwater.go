package clock

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"sluice/limiter/internal/rule"
)

// markFile holds the incarnation and in which times the node may have acted: two copies, written in turn, so that a torn write
// leaves the other. Each is made of words of 64 bits, little endian:
//
//	magic · generation · incarnation · mark (Unix milliseconds; nothing was ever done beyond it) · hash of these ·
//	number of stretches · for each: from · to · least · ended · boot · and a hash of all words before it
//
// A copy without stretches that belong to it, as earlier versions wrote, says that the node may have acted at any time up to the
// mark. A node that leaves permanently has another magic.
type HighWaterFile struct {
	f          *os.File
	generation uint64
	Inc        uint64
	Past       []Epoch
	Leaving    bool
}

const (
	HighWaterMagic = 0x314b52414d4c5553
	leaveMagic     = 0x31455641454c5553
	highWaterWords = 5
	copyStride     = 4096
	// epochWords are those of one stretch, maxCopyLen the bytes of a copy with as many as there can be.
	epochWords = 5
	maxCopyLen = 8 * (highWaterWords + 1 + epochWords*MaxEpochs + 1)
)

// OpenHighWater opens or makes the file in dir. fresh is true if the file did not exist.
func OpenHighWater(dir string) (m *HighWaterFile, fresh bool, err error) {
	path := filepath.Join(dir, HighWaterName)
	f, err := os.OpenFile(path, os.O_RDWR, 0o600)
	if os.IsNotExist(err) {
		fresh = true
		f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	}
	if err != nil {
		return nil, false, fmt.Errorf("open mark: %w", err)
	}
	m = &HighWaterFile{f: f}
	if err := lockFile(f); err != nil {
		return nil, false, errors.Join(err, f.Close())
	}
	found, empty, err := m.read()
	switch {
	case err != nil:
		return nil, false, errors.Join(fmt.Errorf("read mark: %w", err), f.Close())
	case empty:
		// Made by a start that died before its first write, so before it acted in anything.
		fresh = true
	case !found:
		return nil, false, errors.Join(rule.ErrDamaged, f.Close())
	}
	return m, fresh, nil
}

func (m *HighWaterFile) read() (found, empty bool, err error) {
	st, err := m.f.Stat()
	if err != nil {
		return false, false, err
	}
	if st.Size() == 0 {
		return false, true, nil
	}
	for i := range int64(2) {
		var b [maxCopyLen]byte // what the file does not have reads as zeros
		if n, err := m.f.ReadAt(b[:], i*copyStride); err != nil && err != io.EOF {
			return false, false, err
		} else if n < 8*highWaterWords {
			continue
		}
		var w [maxCopyLen / 8]uint64
		for i := range w {
			w[i] = binary.LittleEndian.Uint64(b[8*i:])
		}
		if w[0] != HighWaterMagic && w[0] != leaveMagic || w[4] != HashWords(w[:4]...) || found && w[1] <= m.generation {
			continue
		}
		found = true
		m.generation, m.Inc, m.Past = w[1], w[2], readEpochs(w[:])
		m.Leaving = m.Leaving || w[0] == leaveMagic // of either copy: it never goes back
	}
	return found, false, nil
}

// readEpochs are those of one copy.
func readEpochs(w []uint64) (list []Epoch) {
	count := w[highWaterWords]
	end := highWaterWords + 1 + epochWords*int(min(count, MaxEpochs))
	if count == 0 || count > MaxEpochs || w[end] != HashWords(w[:end]...) {
		mark := int64(w[3])
		if mark == 0 {
			return nil // the first start died before it acted in anything
		}
		return []Epoch{{From: LongAgo, To: mark, Ended: mark}}
	}
	for s := w[highWaterWords+1 : end]; len(s) > 0; s = s[epochWords:] {
		list = append(list, Epoch{From: int64(s[0]), To: int64(s[1]), MinWindow: int64(s[2]), Ended: int64(s[3]), Boot: s[4]})
	}
	return list
}

// Write makes inc and h durable: when it returns nil they survive a power cut.
func (m *HighWaterFile) Write(inc uint64, h *History) error {
	next := m.generation + 1
	words := append(make([]uint64, 0, maxCopyLen/8), HighWaterMagic, next, inc, uint64(h.MaxMillis()))
	if m.Leaving {
		words[0] = leaveMagic
	}
	words = append(words, HashWords(words...), uint64(len(h.Epochs)))
	for _, s := range h.Epochs {
		words = append(words, uint64(s.From), uint64(s.To), uint64(s.MinWindow), uint64(s.Ended), s.Boot)
	}
	words = append(words, HashWords(words...))
	b := make([]byte, 0, maxCopyLen)
	for _, w := range words {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	if _, err := m.f.WriteAt(b, int64(next%2)*copyStride); err != nil {
		return fmt.Errorf("write mark: %w", err)
	}
	if err := m.f.Sync(); err != nil {
		return fmt.Errorf("sync mark: %w", err)
	}
	m.generation, m.Inc = next, inc
	return nil
}

func (m *HighWaterFile) Close() error { return m.f.Close() }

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
	RecordMagic = 0x31434552_4c554c53

	HighWaterName = "limits.mark"
)

func HashWords(words ...uint64) uint64 {
	h := uint64(RecordMagic)
	for _, w := range words {
		h = rule.Mix64(h ^ w + 0x9e3779b97f4a7c15)
	}
	if h == 0 {
		h = 1
	}
	return h
}
