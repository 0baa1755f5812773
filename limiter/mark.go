package limiter

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// markFile holds the incarnation and in which times the node may have acted: two copies, written in turn, so that a torn write
// leaves the other. Each is made of words of 64 bits, little endian:
//
//	magic · generation · incarnation · mark (Unix milliseconds; nothing was ever done beyond it) · hash of these ·
//	number of stretches · for each: from · to · least · ended · boot · and a hash of all words before it
//
// A copy without stretches that belong to it, as earlier versions wrote, says that the node may have acted at any time up to the
// mark. A node that leaves permanently has another magic.
type markFile struct {
	f          *os.File
	generation uint64
	inc        uint64
	past       []stretch
	leaving    bool
}

const (
	markMagic  = 0x314b52414d4c5553
	leaveMagic = 0x31455641454c5553
	markWords  = 5
	markStride = 4096
	// stretchWords are those of one stretch, maxMarkLen the bytes of a copy with as many as there can be.
	stretchWords = 5
	maxMarkLen   = 8 * (markWords + 1 + stretchWords*maxStretches + 1)
)

// openMark opens or makes the file in dir. fresh is true if the file did not exist.
func openMark(dir string) (m *markFile, fresh bool, err error) {
	path := filepath.Join(dir, markName)
	f, err := os.OpenFile(path, os.O_RDWR, 0o600)
	if os.IsNotExist(err) {
		fresh = true
		f, err = os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	}
	if err != nil {
		return nil, false, fmt.Errorf("open mark: %w", err)
	}
	m = &markFile{f: f}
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
		return nil, false, errors.Join(ErrDamaged, f.Close())
	}
	return m, fresh, nil
}

func (m *markFile) read() (found, empty bool, err error) {
	st, err := m.f.Stat()
	if err != nil {
		return false, false, err
	}
	if st.Size() == 0 {
		return false, true, nil
	}
	for i := range int64(2) {
		var b [maxMarkLen]byte // what the file does not have reads as zeros
		if n, err := m.f.ReadAt(b[:], i*markStride); err != nil && err != io.EOF {
			return false, false, err
		} else if n < 8*markWords {
			continue
		}
		var w [maxMarkLen / 8]uint64
		for i := range w {
			w[i] = binary.LittleEndian.Uint64(b[8*i:])
		}
		if w[0] != markMagic && w[0] != leaveMagic || w[4] != hashWords(w[:4]...) || found && w[1] <= m.generation {
			continue
		}
		found = true
		m.generation, m.inc, m.past = w[1], w[2], readStretches(w[:])
		m.leaving = m.leaving || w[0] == leaveMagic // of either copy: it never goes back
	}
	return found, false, nil
}

// readStretches are those of one copy.
func readStretches(w []uint64) (list []stretch) {
	count := w[markWords]
	end := markWords + 1 + stretchWords*int(min(count, maxStretches))
	if count == 0 || count > maxStretches || w[end] != hashWords(w[:end]...) {
		mark := int64(w[3])
		if mark == 0 {
			return nil // the first start died before it acted in anything
		}
		return []stretch{{from: longAgo, to: mark, ended: mark}}
	}
	for s := w[markWords+1 : end]; len(s) > 0; s = s[stretchWords:] {
		list = append(list, stretch{from: int64(s[0]), to: int64(s[1]), least: int64(s[2]), ended: int64(s[3]), boot: s[4]})
	}
	return list
}

// write makes inc and h durable: when it returns nil they survive a power cut.
func (m *markFile) write(inc uint64, h *times) error {
	next := m.generation + 1
	words := append(make([]uint64, 0, maxMarkLen/8), markMagic, next, inc, uint64(h.most()))
	if m.leaving {
		words[0] = leaveMagic
	}
	words = append(words, hashWords(words...), uint64(len(h.list)))
	for _, s := range h.list {
		words = append(words, uint64(s.from), uint64(s.to), uint64(s.least), uint64(s.ended), s.boot)
	}
	words = append(words, hashWords(words...))
	b := make([]byte, 0, maxMarkLen)
	for _, w := range words {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	if _, err := m.f.WriteAt(b, int64(next%2)*markStride); err != nil {
		return fmt.Errorf("write mark: %w", err)
	}
	if err := m.f.Sync(); err != nil {
		return fmt.Errorf("sync mark: %w", err)
	}
	m.generation, m.inc = next, inc
	return nil
}

func (m *markFile) close() error { return m.f.Close() }

// syncDir makes the names in dir durable.
func syncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
