//go:build unix

package mapped

import (
	"fmt"
	"os"
	"syscall"
	"unsafe"
)

// Map maps the file at path into memory, so that a store to the returned slice changes the file. If size is -1, Map opens an
// existing file at its current size. Otherwise it creates a new file of size bytes. If an existing file has a size that the
// limiter never writes, Map returns an empty slice and no error.
//
// Map allocates the disk blocks for the first backed bytes of the file. The caller must call [Reserve] before it stores anything
// beyond them, because a store to a hole in the file would kill the process on a full disk.
func Map(path string, size, backed int64) (words []uint64, unmap func() error, err error) {
	flags := os.O_RDWR
	if size >= 0 {
		flags |= os.O_CREATE | os.O_EXCL
	}
	f, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if cerr := f.Close(); err == nil && cerr != nil {
			err = cerr
		}
	}()
	if size >= 0 {
		if err := reserve(f, 0, wholePages(backed, size)); err != nil {
			return nil, nil, fmt.Errorf("reserve %d bytes: %w", wholePages(backed, size), err)
		}
		if err := f.Truncate(size); err != nil {
			return nil, nil, err
		}
	} else {
		st, err := f.Stat()
		if err != nil {
			return nil, nil, err
		}
		size = st.Size()
		if size == 0 || size%8 != 0 || size > RecordBytes(MaxSlots) {
			// The limiter never writes a file of this size. Callers treat the empty result as a damaged file.
			return nil, func() error { return nil }, nil
		}
		// An existing file can have holes too, for example after an operator has truncated it.
		if err := reserve(f, size, wholePages(backed, size)); err != nil {
			return nil, nil, fmt.Errorf("reserve %d bytes: %w", wholePages(backed, size), err)
		}
	}
	data, err := syscall.Mmap(int(f.Fd()), 0, int(size), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_SHARED)
	if err != nil {
		return nil, nil, err
	}
	words = unsafe.Slice((*uint64)(unsafe.Pointer(&data[0])), size/8)
	return words, func() error { return syscall.Munmap(data) }, nil
}

// Sync flushes a mapped file to disk. words is the slice that Map returned.
func Sync(words []uint64) error {
	start, length := unsafe.Pointer(&words[0]), uintptr(8*len(words))
	_, _, errno := syscall.Syscall(syscall.SYS_MSYNC, uintptr(start), length, syscall.MS_SYNC)
	if errno != 0 {
		return errno
	}
	return nil
}
