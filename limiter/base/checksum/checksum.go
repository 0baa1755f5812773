// Package checksum detects damage to counts in a mapped file, although the process can be killed between any two stores.
//
// A count and its checksum cannot change in one store. So a [Word] holds two checksums: while a count changes, one matches the old
// value and one the new. At all other times the two are equal.
package checksum

import (
	"encoding/binary"
	"sync/atomic"

	"github.com/cespare/xxhash/v2"
)

// Word guards a few counts. The zero value fits counts that are all zero. Only one goroutine at a time may change the counts.
type Word uint64

// Of returns the checksum of some counts.
func Of(counts []uint64) (sum uint32) {
	for i, count := range counts {
		sum ^= term(i, count)
	}
	return sum
}

func term(i int, count uint64) uint32 {
	if count == 0 {
		return 0
	}
	var b [9]byte
	binary.LittleEndian.PutUint64(b[:], count)
	b[8] = byte(i)
	return uint32(xxhash.Sum64(b[:]))
}

// Fits reports whether the counts with this checksum are undamaged.
func (w *Word) Fits(sum uint32) bool { return uint32(*w) == sum || uint32(*w>>32) == sum }

// Reset makes w fit only this checksum. A new process must call it before it changes a count.
func (w *Word) Reset(sum uint32) {
	if both := uint64(sum)<<32 | uint64(sum); uint64(*w) != both { // an unchanged page need not be written to the disk
		atomic.StoreUint64((*uint64)(w), both)
	}
}

// Change calls store, which must change the count with the index i from old to value in one atomic store. Change does not read
// the other counts, so it never makes a damaged count valid.
func (w *Word) Change(i int, old, value uint64, store func()) {
	before := uint32(*w)
	after := before ^ term(i, old) ^ term(i, value)
	atomic.StoreUint64((*uint64)(w), uint64(after)<<32|uint64(before))
	store()
	w.Reset(after)
}
