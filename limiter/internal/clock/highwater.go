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

// HighWaterFile is the file that stores the node's incarnation (a number that rises with each start) and its clock history. The
// history tells at which times the node may have acted, that is, spent or lent units. It consists of epochs, periods in which the
// wall clock did not jump.
//
// The file holds two copies, which are written in turn, so a torn write leaves the other copy intact. A copy consists of these
// 64-bit little-endian words:
//
//	magic · generation · incarnation · high-water mark · hash of these four words ·
//	number of epochs · for each epoch: From, To, MinWindow, Ended, Boot · hash of all preceding words
//
// The generation counts the writes, and so tells which copy is newer. The high-water mark is in Unix milliseconds. The node has
// never acted at a later time. Earlier releases wrote no epochs. If a copy has no valid epochs, the node may have acted at any
// time up to the high-water mark.
type HighWaterFile struct {
	f *os.File
	// generation counts the writes. Of the two copies of the data in the file, the one with the higher generation is newer.
	generation uint64
	// Inc is the node's incarnation, a number that rises with each start, as last read or written. It is 0 in a new file.
	Inc uint64
	// Past holds the periods in which the node may have spent or lent units before this start. OpenHighWater reads them.
	Past []Epoch
	// Leaving is true if the node is leaving the cluster permanently. The file stores this as a different magic number.
	Leaving bool
}

const (
	// HighWaterName is the name of the high-water file in the limiter's directory.
	HighWaterName = "limits.mark"

	// HighWaterMagic is the first word of each of the two copies of the data in the high-water file.
	HighWaterMagic = 0x314b52414d4c5553
	// leaveMagic replaces HighWaterMagic if the node is leaving permanently.
	leaveMagic = 0x31455641454c5553
	// highWaterWords is the number of words in the fixed part of the file's data, from the magic number through the first hash.
	highWaterWords = 5
	// copyStride is the byte offset of the second copy of the data in the file.
	copyStride = 4096
	// epochWords is the number of 64-bit words that one [Epoch] (a period without a clock jump) takes in the file.
	epochWords = 5
	// maxCopyLen is the maximum size in bytes of each of the two copies of the data in the file.
	maxCopyLen = 8 * (highWaterWords + 1 + epochWords*MaxEpochs + 1)
)

// OpenHighWater opens or creates the high-water file in dir, and locks it. The result fresh is true if the file was missing or
// empty. The error is [rule.ErrInUse] if the file cannot be locked, and [rule.ErrDamaged] if both copies of its data are invalid.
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
		return nil, false, errors.Join(fmt.Errorf("read mark: %w", err), m.Close())
	case empty:
		// An earlier process created the file but died before its first write, so it cannot have spent or lent any units.
		fresh = true
	case !found:
		return nil, false, errors.Join(rule.ErrDamaged, m.Close())
	}
	return m, fresh, nil
}

// read loads the file's data into m. The file holds two copies, and read takes the newest valid one. The result found is true if
// either copy is valid. The result empty is true if the file has no content.
func (m *HighWaterFile) read() (found, empty bool, err error) {
	st, err := m.f.Stat()
	if err != nil {
		return false, false, err
	}
	if st.Size() == 0 {
		return false, true, nil
	}
	for i := range int64(2) {
		var b [maxCopyLen]byte // Bytes beyond the end of the file stay zero.
		n, err := m.f.ReadAt(b[:], i*copyStride)
		if err != nil && err != io.EOF {
			return false, false, err
		}
		if n < 8*highWaterWords {
			continue
		}
		var w [maxCopyLen / 8]uint64
		for i := range w {
			w[i] = binary.LittleEndian.Uint64(b[8*i:])
		}
		magic, generation, inc, hash := w[0], w[1], w[2], w[4]
		knownMagic := magic == HighWaterMagic || magic == leaveMagic
		older := found && generation <= m.generation
		if !knownMagic || hash != HashWords(w[:4]...) || older {
			continue
		}
		found = true
		m.generation = generation
		m.Inc = inc
		m.Past = readEpochs(w[:])
		// A node cannot cancel its departure from the cluster, so a newer copy never clears m.Leaving.
		m.Leaving = m.Leaving || magic == leaveMagic
	}
	return found, false, nil
}

// readEpochs decodes the periods in which the node may have spent or lent units. The parameter w is one of the two copies of the
// data in the file. If w holds no valid periods, the result is a single period that covers all time up to the high-water mark.
func readEpochs(w []uint64) (list []Epoch) {
	count := w[highWaterWords]
	end := highWaterWords + 1 + epochWords*int(min(count, MaxEpochs))
	if count == 0 || count > MaxEpochs || w[end] != HashWords(w[:end]...) {
		highWater := int64(w[3])
		if highWater == 0 {
			return nil // No high-water mark was ever set, so the node has never spent or lent units.
		}
		return []Epoch{{From: LongAgo, To: highWater, Ended: highWater}}
	}
	for s := w[highWaterWords+1 : end]; len(s) > 0; s = s[epochWords:] {
		list = append(list, Epoch{From: int64(s[0]), To: int64(s[1]), MinWindow: int64(s[2]), Ended: int64(s[3]), Boot: s[4]})
	}
	return list
}

// Write stores the node's incarnation (a number that rises with each start) and its clock history in the file. If Write returns
// nil, both survive a power cut.
func (m *HighWaterFile) Write(inc uint64, history *History) error {
	next := m.generation + 1
	words := append(make([]uint64, 0, maxCopyLen/8), HighWaterMagic, next, inc, uint64(history.MaxMillis()))
	if m.Leaving {
		words[0] = leaveMagic
	}
	words = append(words, HashWords(words...), uint64(len(history.Epochs)))
	for _, epoch := range history.Epochs {
		words = append(words, uint64(epoch.From), uint64(epoch.To), uint64(epoch.MinWindow), uint64(epoch.Ended), epoch.Boot)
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
	m.generation = next
	m.Inc = inc
	return nil
}

// Close closes the file and releases its lock.
func (m *HighWaterFile) Close() error { return errors.Join(unlockFile(m.f), m.f.Close()) }

// RecordMagic is the first word of the records file, whose format table/records.go describes. It is also the seed of HashWords.
const RecordMagic = 0x31434552_4c554c53

// HashWords returns the checksum that the high-water file and the records file use. The result is never 0.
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
