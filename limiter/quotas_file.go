package limiter

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"sync/atomic"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/table"
)

// quotaPrefix begins the names of the mapped files in which the node counts its allowances. The number of a page follows.
const quotaPrefix = "limits.quotas-"

// The first slot of each page is its header. Only the first page has the words from headerBoot on.
const (
	headerID    = 0 // allowance.File.ID
	headerBoot  = 1 // two words: the boot for which the pages are valid (see clock.CleanShutdown)
	headerPages = 3 // how many pages there are; written last
)

// quotaFile is a allowance.File on disk. It grows by adding pages, so that no mapping moves. Without a directory, it is plain memory.
type quotaFile struct {
	dir    string
	id     uint64
	pages  [][]uint64 // with their headers
	unmaps []func() error
}

// openQuotaFile maps the pages in dir. If they may have lost a write, or one is missing, it replaces them with a file that has a
// new ID. The log then counts the node's allowances as spent.
func openQuotaFile(dir, boot string) (*quotaFile, error) {
	f := &quotaFile{dir: dir}
	b0, b1 := table.BootWords(boot)
	if dir != "" {
		complete, err := f.load([2]uint64{b0, b1})
		if complete {
			return f, nil
		}
		if err = errors.Join(err, f.close()); err != nil {
			return nil, fmt.Errorf("open the counts of quotas: %w", err)
		}
		old, _ := filepath.Glob(filepath.Join(dir, quotaPrefix+"*")) // if Glob misses a page, grow removes it later
		for _, path := range old {
			if err := clock.RemoveFile(path); err != nil {
				return nil, fmt.Errorf("replace the counts of quotas: %w", err)
			}
		}
	}
	var random [8]byte
	rand.Read(random[:])
	f = &quotaFile{dir: dir, id: binary.LittleEndian.Uint64(random[:]) | 1}
	if _, err := f.grow(); err != nil {
		return nil, fmt.Errorf("create the counts of quotas: %w", err)
	}
	f.pages[0][headerBoot], f.pages[0][headerBoot+1] = b0, b1
	return f, nil
}

func (f *quotaFile) path(page int) string {
	return filepath.Join(f.dir, quotaPrefix+strconv.Itoa(page))
}

// pageBytes returns the size of a page: 64 KiB for the first, and twice as much for each further one up to 4 MiB.
func pageBytes(page int) int64 { return 64 << 10 << min(page, 6) }

// load maps the existing pages, and reports whether they are all there and valid for this boot.
func (f *quotaFile) load(boot [2]uint64) (complete bool, err error) {
	for page, count := 0, uint64(1); uint64(page) < count; page++ {
		words, unmap, err := mapped.Map(f.path(page), -1, pageBytes(page))
		if errors.Is(err, fs.ErrNotExist) {
			return false, nil
		} else if err != nil {
			return false, err
		}
		f.pages, f.unmaps = append(f.pages, words), append(f.unmaps, unmap)
		if int64(len(words))*8 != pageBytes(page) {
			return false, nil
		}
		if page == 0 {
			f.id, count = words[headerID], words[headerPages]
		}
		if words[headerID] != f.id || count == 0 || [2]uint64(f.pages[0][headerBoot:]) != boot {
			return false, nil
		}
	}
	return true, nil
}

// grow adds a page, and returns it without its header.
func (f *quotaFile) grow() (words []uint64, err error) {
	page, unmap := len(f.pages), func() error { return nil }
	if f.dir == "" {
		words = make([]uint64, pageBytes(page)/8)
	} else if err = clock.RemoveFile(f.path(page)); err == nil {
		words, unmap, err = mapped.Map(f.path(page), pageBytes(page), pageBytes(page))
	}
	if err != nil {
		return nil, err
	}
	f.pages, f.unmaps, words[headerID] = append(f.pages, words), append(f.unmaps, unmap), f.id
	atomic.StoreUint64(&f.pages[0][headerPages], uint64(len(f.pages)))
	return words[allowance.SlotWords:], nil
}

// counts returns the file as package allowance uses it.
func (f *quotaFile) counts() allowance.File {
	file := allowance.File{ID: f.id, Grow: f.grow}
	for _, page := range f.pages {
		file.Pages = append(file.Pages, page[allowance.SlotWords:])
	}
	return file
}

// sync flushes the pages to disk. f may be nil.
func (f *quotaFile) sync() (err error) {
	for i := 0; f != nil && i < len(f.pages); i++ {
		err = errors.Join(err, mapped.Sync(f.pages[i]))
	}
	return err
}

// close unmaps the pages. f may be nil.
func (f *quotaFile) close() (err error) {
	for i := 0; f != nil && i < len(f.unmaps); i++ {
		err = errors.Join(err, f.unmaps[i]())
	}
	return err
}
