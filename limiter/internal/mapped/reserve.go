package mapped

import (
	"errors"
	"fmt"
	"os"
)

// largestPage is the size of a huge page, in bytes. Linux can cache a file in pieces of up to this size. The first store to such
// a piece needs disk blocks for all of it.
const largestPage = 2 << 20

// wholePages returns how many bytes of a file need disk blocks, so that a store to its first n bytes is safe.
func wholePages(n, fileSize int64) int64 {
	return min((min(n, fileSize)+largestPage-1)/largestPage*largestPage, fileSize)
}

// Reserve allocates the disk blocks for stores to the first size bytes of the file at path. It may overwrite the bytes from the
// offset unused on with zeros, so nothing may have been stored there.
func Reserve(path string, unused, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	size = wholePages(size, st.Size())
	err = reserve(f, unused, size)
	if err != nil {
		err = fmt.Errorf("reserve %d bytes: %w", size, err)
	}
	return errors.Join(err, f.Close())
}

// fill writes zeros to f from the offset at up to size. It is the slow way to allocate blocks, for file systems without
// fallocate.
func fill(f *os.File, at, size int64) error {
	zeros := make([]byte, 1<<16)
	for at < size {
		n, err := f.WriteAt(zeros[:min(int64(len(zeros)), size-at)], at)
		if err != nil {
			return err
		}
		at += int64(n)
	}
	return nil
}
