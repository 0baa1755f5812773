package logstore

import (
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"io"
	"os"
)

// A bbolt file begins with two meta pages, written in turn; the newer valid one says what is in the file. bbolt takes the older
// one if the newer is damaged, and the last commit, which may have been acknowledged, is gone without a word. So both must be
// valid here. A crash does not make one invalid: what counts of a meta page is one sector.
const (
	metaOffset   = 16 // of the meta after its page's header
	metaSize     = 64
	metaChecksum = 56 // FNV-1a of the bytes before it
	metaMagic    = 0xED0CDAED
	metaPageSize = 8  // offset of the page size
	metaRoot     = 16 // offset of the root page's id
	metaPages    = 40 // offset of the number of pages
	metaCommit   = 48 // offset of the commit's number
)

// checkFile checks both meta pages, and the structure of the pages that the newer one leads to.
func checkFile(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	meta, err := readMeta(file, 0)
	if err != nil {
		return err
	}
	pageSize := uint64(binary.NativeEndian.Uint32(meta[metaPageSize:]))
	second, err := readMeta(file, int64(pageSize))
	if err != nil {
		return err
	}
	if binary.NativeEndian.Uint64(second[metaCommit:]) > binary.NativeEndian.Uint64(meta[metaCommit:]) {
		meta = second
	}
	info, err := file.Stat()
	if err != nil {
		return err
	}
	pages := binary.NativeEndian.Uint64(meta[metaPages:])
	if pageSize < pageHeader || pages > uint64(info.Size())/pageSize {
		return fmt.Errorf("%w: the file is cut off", ErrCorrupt)
	}
	tree := pageTree{file: file, pageSize: pageSize, seen: make([]bool, pages)}
	return tree.check(binary.NativeEndian.Uint64(meta[metaRoot:]), nil, nil)
}

// readMeta returns the meta of the page at offset, if it is valid.
func readMeta(file io.ReaderAt, offset int64) ([]byte, error) {
	meta := make([]byte, metaSize)
	if _, err := file.ReadAt(meta, offset+metaOffset); err != nil {
		return nil, fmt.Errorf("%w: meta page at %d: %w", ErrCorrupt, offset, err)
	}
	sum := fnv.New64a()
	sum.Write(meta[:metaChecksum])
	if binary.NativeEndian.Uint32(meta) != metaMagic || binary.NativeEndian.Uint64(meta[metaChecksum:]) != sum.Sum64() {
		return nil, fmt.Errorf("%w: meta page at %d is garbled", ErrCorrupt, offset)
	}
	return meta, nil
}
