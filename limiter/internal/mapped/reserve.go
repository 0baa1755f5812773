package mapped

import (
	"errors"
	"fmt"
	"os"
)

// Reserve allocates the disk blocks for the first size bytes of the file at path. It may overwrite the bytes from the offset
// unused on with zeros, so nothing may have been stored there.
func Reserve(path string, unused, size int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if err = reserve(f, unused, size); err != nil {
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
