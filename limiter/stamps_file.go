package limiter

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"

	"github.com/cespare/xxhash/v2"

	"sluice/limiter/base/durable"
	"sluice/limiter/internal/clock"
)

const (
	// stampsName is the name of the file that takes the stamps of sliding windows through a clean restart. Without stamps, units
	// return up to a sixteenth of a window late. The file has a checksum (8 bytes), the incarnation of its writer (8), and the
	// result of Ledger.SaveStamps.
	stampsName = "limits.stamps"
	stampsHead = 16
)

// saveStamps writes the stamps for the next process. The ledger must be closed.
func (l *Limiter) saveStamps() error {
	if l.cfg.Dir == "" {
		return nil
	}
	saved := l.ledger.SaveStamps()
	if len(saved) == 0 {
		return nil
	}
	data := append(make([]byte, stampsHead, stampsHead+len(saved)), saved...)
	binary.LittleEndian.PutUint64(data[8:], l.ledger.Inc)
	binary.LittleEndian.PutUint64(data, xxhash.Sum64(data[8:]))
	return durable.WriteFile(filepath.Join(l.cfg.Dir, stampsName), ".new", data)
}

// loadStamps reads and removes the file of stamps. Only the stamps of the previous process count, because a process in between may
// have released their units.
func (l *Limiter) loadStamps(previousInc uint64) error {
	if l.cfg.Dir == "" {
		return nil
	}
	path := filepath.Join(l.cfg.Dir, stampsName)
	data, err := os.ReadFile(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	intact := err == nil && len(data) >= stampsHead && binary.LittleEndian.Uint64(data) == xxhash.Sum64(data[8:])
	if intact && binary.LittleEndian.Uint64(data[8:]) == previousInc {
		intact = l.ledger.LoadStamps(data[stampsHead:])
	}
	if !intact {
		l.log.Warn("cannot read the times of admissions; sliding windows may return units late for one window", "file", path)
	}
	return clock.RemoveFile(path)
}
