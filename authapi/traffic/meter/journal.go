package meter

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"sluice/limiter/base/durable"
)

// The journal is a file of pages. A page in use begins with its batch (three numbers of 8 bytes) and their checksum. Entries
// follow. Any other page is free. A layout that older versions would misread needs a different file name.
const (
	journalFile = "journal-1"
	pageSize    = 4 << 10
	pageHeader  = 32
	segmentSize = 1 << 20 // the file grows and is mapped in these steps
	// MaxJournal bounds the journal, in bytes. That is room for 1.8 million entries without owners.
	MaxJournal = 256 << 20

	segmentPages = segmentSize / pageSize
	// sparePages is the most that reserve keeps free.
	sparePages = 16 * segmentPages
)

// batchID names a batch. started and random name the run of the process that counted it.
type batchID struct{ started, random, number uint64 }

func (id batchID) run() string { return fmt.Sprintf("%010x%016x", id.started, id.random) }

// batch is a list of pages, linked through journal.previous.
type batch struct {
	id          batchID
	first, last uint32
	pages       int
	entries     int
	oldest      int64 // no request is older; Unix seconds
}

// note adds entries whose requests are not older than oldest.
func (b *batch) note(entries int, oldest int64) {
	if entries > 0 {
		if b.entries == 0 || oldest < b.oldest {
			b.oldest = oldest
		}
	}
	b.entries += entries
}

// journal hands out pages. A page, with its element of previous, belongs to whoever holds the batch that it is in.
type journal struct {
	file     *os.File // nil: in memory
	segments [MaxJournal / segmentSize][]byte
	previous [MaxJournal / pageSize]uint32
	inUse    atomic.Int64 // pages

	growing sync.Mutex // taken before mu; guards mapped and failure
	mapped  int        // segments
	failure error      // of the last attempt to grow

	mu   sync.Mutex // guards free
	free batch
}

func openJournal(dir string) (_ *journal, err error) {
	j := new(journal)
	if dir == "" {
		return j, nil
	}
	j.file, err = os.OpenFile(filepath.Join(dir, journalFile), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	info, err := j.file.Stat()
	for err == nil && int64(j.mapped)*segmentSize < min(max(info.Size(), 1), MaxJournal) {
		err = j.mapSegment()
	}
	if err == nil {
		err = errors.Join(durable.Sync(dir), durable.Sync(filepath.Dir(dir)))
	}
	if err != nil {
		return nil, errors.Join(err, j.close())
	}
	return j, nil
}

var errFull = errors.New("the journal is full")

// mapSegment maps the next segment. It writes what the file lacks of it: a store to a hole would end the process on a full disk.
func (j *journal) mapSegment() error {
	if j.mapped == len(j.segments) {
		return errFull
	}
	if j.file == nil {
		j.segments[j.mapped] = make([]byte, segmentSize)
		j.mapped++
		return nil
	}
	info, err := j.file.Stat()
	if err != nil {
		return err
	}
	start := int64(j.mapped) * segmentSize
	for at := info.Size(); at < start+segmentSize; at += int64(len(zeros)) {
		if _, err := j.file.WriteAt(zeros[:min(int64(len(zeros)), start+segmentSize-at)], at); err != nil {
			return err
		}
	}
	j.segments[j.mapped], err = unix.Mmap(int(j.file.Fd()), start, segmentSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	j.mapped++
	return nil
}

var zeros [64 << 10]byte

// grow adds a segment if fewer than spare pages are free, and reports whether it did. After a failure only reserve tries again,
// so that requests do not wait for a full disk.
func (j *journal) grow(spare int64, retry bool) (grown bool, err error) {
	j.growing.Lock()
	defer j.growing.Unlock()
	if int64(j.mapped)*segmentPages-j.inUse.Load() >= spare {
		return false, nil
	}
	if j.failure == nil || retry {
		j.failure = j.mapSegment()
	}
	if j.failure != nil {
		return false, j.failure
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	for i := range segmentPages {
		j.push(&j.free, uint32(j.mapped*segmentPages-1-i))
	}
	return true, nil
}

// reserve grows the journal until twice as many pages are free as in use, or sparePages.
func (j *journal) reserve() error {
	for {
		if grown, err := j.grow(min(2*j.inUse.Load(), sparePages), true); !grown {
			return err
		}
	}
}

// entry returns the bytes from an offset to the end of its page.
func (j *journal) entry(at uint32) entry {
	return j.segments[at/segmentSize][at%segmentSize:][:pageSize-at%pageSize]
}

func (j *journal) page(n uint32) []byte { return j.entry(n * pageSize) }

// headerSum returns the checksum in a page's header. It is written last and erased first, so it is either 0 or right.
func (j *journal) headerSum(n uint32) *atomic.Uint32 { return entry(j.page(n)).word(24 / 4) }

func (j *journal) push(b *batch, page uint32) { j.join(b, batch{first: page, last: page, pages: 1}) }

// join moves the pages of more to the end of b.
func (j *journal) join(b *batch, more batch) {
	if more.pages == 0 {
		return
	}
	if b.pages == 0 {
		b.first = more.first
	}
	j.previous[more.first] = b.last
	b.last = more.last
	b.pages += more.pages
	b.note(more.entries, more.oldest)
}

// extend adds an empty page to b, and reports whether there was one.
func (j *journal) extend(b *batch) bool {
	j.mu.Lock()
	for j.free.pages == 0 {
		j.mu.Unlock()
		if _, err := j.grow(1, false); err != nil {
			return false
		}
		j.mu.Lock()
	}
	n := j.free.last
	j.free.last = j.previous[n]
	j.free.pages--
	j.inUse.Add(1)
	j.mu.Unlock()

	page := j.page(n)
	clear(page)
	for i, number := range [...]uint64{b.id.started, b.id.random, b.id.number} {
		binary.LittleEndian.PutUint64(page[8*i:], number)
	}
	var sum [4]byte
	binary.LittleEndian.PutUint32(sum[:], crc32.Checksum(page[:24], castagnoli))
	j.headerSum(n).Store(binary.NativeEndian.Uint32(sum[:]))
	j.push(b, n)
	return true
}

// release frees the pages of b.
func (j *journal) release(b batch) {
	for n := range j.pagesOf(b) {
		j.headerSum(n).Store(0)
		clear(j.page(n)[:pageHeader])
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	b.entries = 0
	j.join(&j.free, b)
	j.inUse.Add(-int64(b.pages))
}

func (j *journal) pagesOf(b batch) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		for n, left := b.last, b.pages; left > 0 && yield(n); left-- {
			n = j.previous[n]
		}
	}
}

// eachEntry visits the valid entries of b.
func (j *journal) eachEntry(b batch, visit func(at uint32, e entry)) {
	for n := range j.pagesOf(b) {
		for at := n*pageSize + pageHeader; at < (n+1)*pageSize; {
			e, size := j.entry(at), 16 // entries may follow a damaged one
			if e.valid(b.id) {
				visit(at, e)
				size = entrySize(e.length())
				if e.hasUses() {
					size += usesSize
				}
			}
			at += uint32(size)
		}
	}
}

// batches sorts the pages of a journal that was just opened into free ones and batches. It returns the batches, oldest first.
func (j *journal) batches() []batch {
	found := map[batchID]batch{}
	for n := range uint32(j.mapped * segmentPages) {
		page, le := j.page(n), binary.LittleEndian
		if le.Uint32(page[24:]) != crc32.Checksum(page[:24], castagnoli) {
			j.push(&j.free, n)
			continue
		}
		id := batchID{le.Uint64(page), le.Uint64(page[8:]), le.Uint64(page[16:])}
		b := found[id]
		b.id = id
		j.push(&b, n)
		found[id] = b
		j.inUse.Add(1)
	}
	list := slices.SortedFunc(maps.Values(found), func(a, b batch) int {
		return cmp.Or(cmp.Compare(a.id.started, b.id.started), cmp.Compare(a.id.number, b.id.number))
	})
	for i := range list {
		j.eachEntry(list[i], func(_ uint32, e entry) { list[i].note(1, e.began()) })
	}
	return list
}

func (j *journal) sync() error {
	if j.file == nil {
		return nil
	}
	j.growing.Lock()
	segments := j.segments[:j.mapped]
	j.growing.Unlock()
	for _, segment := range segments { // on Linux the file's own sync would be enough
		if err := unix.Msync(segment, unix.MS_ASYNC); err != nil {
			return err
		}
	}
	return j.file.Sync()
}

// close closes the journal. An empty journal gives its space back.
func (j *journal) close() error {
	if j.file == nil {
		return nil
	}
	err := j.sync() // also if it is empty: a draft that was released must not come back
	empty := j.mapped > 0 && j.free.pages == j.mapped*segmentPages
	for _, segment := range j.segments[:j.mapped] {
		err = errors.Join(err, unix.Munmap(segment))
	}
	if empty {
		err = errors.Join(err, j.file.Truncate(segmentSize))
	}
	err = errors.Join(err, j.file.Close())
	j.file = nil
	return err
}
