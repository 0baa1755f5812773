package logstore

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
)

// When bbolt opens a file, it walks all pages in its own goroutine. A damaged page causes a panic there, which no caller can
// recover from. So the store checks the structure of the pages first.
const (
	pageHeader    = 16 // id (8), type (2), number of elements (2), number of further pages (4)
	elementSize   = 16 // in a branch: offset (4), key's length (4), child (8); in a leaf: flags, offset, key's and value's length (4 each)
	bucketHeader  = 16 // root page (8), sequence (8)
	branchPage    = 1
	leafPage      = 2
	bucketElement = 1 // a flag
)

// pageTree is the pages of a file that is not open.
type pageTree struct {
	file     io.ReaderAt
	pageSize uint64
	seen     []bool // one for each page of the file
}

func garbledPage(id uint64) error { return fmt.Errorf("%w: page %d is garbled", ErrCorrupt, id) }

// read returns a page with its further pages. Each page may be read only once.
func (t *pageTree) read(id uint64) ([]byte, error) {
	var page []byte
	for next, last := id, id; next <= last; next++ {
		if next >= uint64(len(t.seen)) || t.seen[next] {
			return nil, garbledPage(id)
		}
		t.seen[next] = true
		page = append(page, make([]byte, t.pageSize)...)
		if _, err := t.file.ReadAt(page[(next-id)*t.pageSize:], int64(next*t.pageSize)); err != nil {
			return nil, err
		}
		last = id + uint64(binary.NativeEndian.Uint32(page[12:]))
	}
	return page, nil
}

// check checks a page and all below it. Its keys must be at least low, and below high unless that is nil.
func (t *pageTree) check(id uint64, low, high []byte) error {
	page, err := t.read(id)
	if err != nil {
		return err
	}
	kind, count := binary.NativeEndian.Uint16(page[8:]), int(binary.NativeEndian.Uint16(page[10:]))
	if binary.NativeEndian.Uint64(page) != id || kind != branchPage && kind != leafPage || pageHeader+count*elementSize > len(page) {
		return garbledPage(id)
	}
	for i := count - 1; i >= 0; i-- {
		key, child, ok := readElement(kind, page[pageHeader+i*elementSize:])
		switch {
		case !ok || bytes.Compare(key, low) < 0 || high != nil && bytes.Compare(key, high) >= 0:
			err = garbledPage(id)
		case kind == branchPage:
			err = t.check(child, key, high)
		case child != 0:
			err = t.check(child, nil, nil)
		}
		if err != nil {
			return err
		}
		high = key
	}
	return nil
}

// readElement returns the key of the element at the start of rest, and the page that the element points to, or 0.
func readElement(kind uint16, rest []byte) (key []byte, child uint64, ok bool) {
	word := func(i int) uint64 { return uint64(binary.NativeEndian.Uint32(rest[4*i:])) }
	if kind == branchPage {
		if word(0)+word(1) > uint64(len(rest)) {
			return nil, 0, false
		}
		return rest[word(0):][:word(1)], binary.NativeEndian.Uint64(rest[8:]), true
	}
	value, isBucket := word(1)+word(2), word(0)&bucketElement != 0
	if value+word(3) > uint64(len(rest)) || isBucket && word(3) < bucketHeader {
		return nil, 0, false
	}
	if !isBucket {
		return rest[word(1):value], 0, true
	}
	child = binary.NativeEndian.Uint64(rest[value:])
	holdsItsPage := word(3) >= bucketHeader+pageHeader
	return rest[word(1):value], child, child != 0 || holdsItsPage
}
