package doubt

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
)

const (
	// firstRecords is the number of records in the first file. The next files double, up to maxDoublings times.
	firstRecords = 1024
	maxDoublings = 7
)

// files hands out records in the mapped files limits.doubt-0, limits.doubt-1 and so on. A node that has never been in doubt has none.
//
// The files are never synced, and are used after a power cut too. A count that has not reached the disk is one more count in doubt.
type files struct {
	dir string

	mu       sync.Mutex
	count    int
	unmap    []func() error
	free     []*record
	failedAt int64 // when a file could last not be made, in Unix milliseconds
}

func (f *files) path(i int) string { return filepath.Join(f.dir, fmt.Sprintf("limits.doubt-%d", i)) }

// open maps the existing files, and passes each record that is in use to keep. If keep wants none, open removes the files.
func (f *files) open(dir string, keep func(*record) bool) error {
	f.dir = dir
	kept := false
	for ; dir != ""; f.count++ {
		words, unmap, err := mapped.Map(f.path(f.count), -1, rule.Forever)
		if errors.Is(err, os.ErrNotExist) {
			break
		} else if err != nil {
			return fmt.Errorf("open the counts in doubt: %w", err)
		}
		f.unmap = append(f.unmap, unmap)
		for ; len(words) >= recordWords; words = words[recordWords:] {
			r := (*record)(words)
			wanted := r.get(wordEnd) != 0 && keep(r)
			if wanted {
				kept = true
			} else {
				f.put(r)
			}
		}
	}
	if kept {
		return nil
	}
	var errs []error
	for ; f.count > 0; f.count-- {
		errs = append(errs, f.unmap[f.count-1](), clock.RemoveFile(f.path(f.count-1)))
	}
	f.unmap, f.free = nil, nil
	return errors.Join(errs...)
}

// take returns a free record. It returns nil if the disk is full, and then tries again at most once a second.
func (f *files) take(ms int64) *record {
	f.mu.Lock()
	defer f.mu.Unlock()
	sinceFailure := max(ms-f.failedAt, f.failedAt-ms) // the clock may have stepped back
	if len(f.free) == 0 && sinceFailure >= recheckMillis {
		if err := f.grow(); err != nil {
			f.failedAt = ms
		}
	}
	if len(f.free) == 0 {
		return nil
	}
	r := f.free[len(f.free)-1]
	f.free = f.free[:len(f.free)-1]
	return r
}

// grow adds a file.
func (f *files) grow() error {
	var words []uint64
	size := int64(recordWords) * firstRecords << min(f.count, maxDoublings)
	if f.dir == "" {
		words = make([]uint64, size)
	} else {
		if err := clock.RemoveFile(f.path(f.count)); err != nil { // a failed attempt leaves a file behind
			return err
		}
		fresh, unmap, err := mapped.Map(f.path(f.count), 8*size, 8*size)
		if err != nil {
			return err
		}
		words = fresh
		f.unmap = append(f.unmap, unmap)
	}
	f.count++
	for ; len(words) > 0; words = words[recordWords:] {
		f.free = append(f.free, (*record)(words))
	}
	return nil
}

// put frees a record.
func (f *files) put(r *record) {
	if r.get(wordEnd) != 0 {
		r.set(wordEnd, 0)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.free = append(f.free, r)
}
