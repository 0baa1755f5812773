package limiter

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"

	"sluice/limiter/allowance"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/table"
)

// quotaPrefix begins the names of the mapped files in which the node counts its allowances. The number of a page follows.
const quotaPrefix = "limits.quotas-"

// checksSuffix ends the name of the file with a page's checksums. They have their own file, so that release 0.5.0 can use the pages.
const checksSuffix = ".sums"

// The first file record of each page is its header. Only the first page has the words from headerBoot on.
const (
	headerID    = 0 // allowance.File.ID
	headerBoot  = 1 // two words: the boot for which the pages are valid (see clock.CleanShutdown)
	headerPages = 3 // how many pages there are
	// headerWriter names the last process that has kept the checksums. If a release without checksums has run since, they are out of date.
	headerWriter = 4
)

// writerWord returns the value for headerWriter. It has the incarnation twice, so that damage cannot pass for another process.
func writerWord(incarnation uint64) uint64 { return incarnation<<32 | incarnation&(1<<32-1) }

// The reasons why a quotaFile is replaced.
var (
	errNoCounts      = errors.New("no counts of this boot")
	errCountsDamaged = errors.New("damaged counts")
)

// quotaFile is an allowance.File on disk. It grows by adding pages, so that no mapping moves. Without a directory, it is plain memory.
type quotaFile struct {
	dir    string
	id     uint64
	pages  []allowance.Page // with their headers
	unmaps []func() error
}

// openQuotaFile maps the pages in dir. If they may have lost a write, or one is missing or damaged, it replaces them with a file that has a
// new ID. The log then counts the node's allowances as spent. inc is the incarnation of this process, and previous that of the last.
func openQuotaFile(dir, boot string, previous, inc uint64, log *slog.Logger) (*quotaFile, error) {
	f := &quotaFile{dir: dir}
	b0, b1 := table.BootWords(boot)
	if dir != "" {
		err := f.load([2]uint64{b0, b1}, previous)
		switch {
		case err == nil:
			f.pages[0].Set(headerWriter, writerWord(inc))
			return f, nil
		case errors.Is(err, errCountsDamaged):
			log.Error("the counts of quotas are damaged, so this node's allowances are lost: check the disk, unless the power has failed", "error", err)
			err = nil
		case errors.Is(err, errNoCounts):
			err = nil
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
		return nil, fmt.Errorf("create the counts of quotas: %w", errors.Join(err, f.close()))
	}
	f.pages[0].Set(headerWriter, writerWord(inc))
	f.pages[0].Set(headerBoot, b0)
	f.pages[0].Set(headerBoot+1, b1)
	return f, nil
}

func (f *quotaFile) path(page int) string {
	return filepath.Join(f.dir, quotaPrefix+strconv.Itoa(page))
}

// pageBytes returns the size of a page: 64 KiB for the first, and twice as much for each further one up to 4 MiB.
func pageBytes(page int) int64 { return 64 << 10 << min(page, 6) }

// load maps the existing pages. It returns nil if they are all there, undamaged and valid for this boot.
func (f *quotaFile) load(boot [2]uint64, previous uint64) (err error) {
	if _, err := os.Stat(f.path(0)); errors.Is(err, fs.ErrNotExist) {
		return errNoCounts
	}
	var writer uint64
	for i, count := 0, uint64(1); uint64(i) < count; i++ {
		var p allowance.Page
		if p.Words, err = f.mapExisting(f.path(i), pageBytes(i)); err != nil {
			return err
		}
		if i == 0 {
			f.id, count, writer = p.Words[headerID], p.Words[headerPages], p.Words[headerWriter]
		}
		if p.Words[headerID] != f.id || count == 0 || writer != writerWord(writer>>32) {
			return fmt.Errorf("%w: %s has a wrong header", errCountsDamaged, f.path(i))
		}
		checked, mapChecks := writer != 0 && writer == writerWord(previous), f.create
		if checked {
			mapChecks = f.mapExisting
		}
		if p.Checks, err = mapChecks(f.path(i)+checksSuffix, pageBytes(i)/allowance.RecordWords); err != nil {
			return err
		}
		if checked && !p.Intact() {
			return fmt.Errorf("%w: %s does not match its checksums", errCountsDamaged, f.path(i))
		}
		if i == 0 && [2]uint64(p.Words[headerBoot:]) != boot {
			return errNoCounts
		}
		p.Accept()
		f.pages = append(f.pages, p)
	}
	return nil
}

// mapExisting maps a file that must have this size.
func (f *quotaFile) mapExisting(path string, size int64) ([]uint64, error) {
	words, unmap, err := mapped.Map(path, -1, size)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s is missing", errCountsDamaged, path)
	} else if err != nil {
		return nil, err
	}
	if f.unmaps = append(f.unmaps, unmap); int64(len(words))*8 != size {
		return nil, fmt.Errorf("%w: %s does not have %d bytes", errCountsDamaged, path, size)
	}
	return words, nil
}

// create replaces a file with zeros, and maps it.
func (f *quotaFile) create(path string, size int64) ([]uint64, error) {
	if f.dir == "" {
		return make([]uint64, size/8), nil
	}
	if err := clock.RemoveFile(path); err != nil {
		return nil, err
	}
	words, unmap, err := mapped.Map(path, size, size)
	if err == nil {
		f.unmaps = append(f.unmaps, unmap)
	}
	return words, err
}

// grow adds a page, and returns it without its header.
func (f *quotaFile) grow() (p allowance.Page, err error) {
	i, before := len(f.pages), len(f.unmaps)
	if p.Checks, err = f.create(f.path(i)+checksSuffix, pageBytes(i)/allowance.RecordWords); err != nil {
		return allowance.Page{}, err
	}
	if p.Words, err = f.create(f.path(i), pageBytes(i)); err != nil {
		err = errors.Join(err, f.unmaps[before]())
		f.unmaps = f.unmaps[:before]
		return allowance.Page{}, err
	}
	f.pages = append(f.pages, p)
	p.Set(headerID, f.id)
	f.pages[0].Set(headerPages, uint64(len(f.pages)))
	return withoutHeader(p), nil
}

func withoutHeader(p allowance.Page) allowance.Page {
	return allowance.Page{Words: p.Words[allowance.RecordWords:], Checks: p.Checks[1:]}
}

// counts returns the file as package allowance uses it.
func (f *quotaFile) counts() allowance.File {
	file := allowance.File{ID: f.id, Grow: f.grow}
	for _, page := range f.pages {
		file.Pages = append(file.Pages, withoutHeader(page))
	}
	return file
}

// sync flushes the pages to disk. f may be nil.
func (f *quotaFile) sync() (err error) {
	for i := 0; f != nil && i < len(f.pages); i++ {
		err = errors.Join(err, mapped.Sync(f.pages[i].Words), mapped.Sync(f.pages[i].Checks))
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
