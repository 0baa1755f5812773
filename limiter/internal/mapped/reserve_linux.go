package mapped

import (
	"os"
	"syscall"
)

// reserve extends f to size bytes and allocates its disk blocks.
func reserve(f *os.File, size int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
		switch err {
		case syscall.EINTR:
			continue
		case syscall.EOPNOTSUPP, syscall.ENOSYS:
			return fill(f, size)
		}
		return err
	}
}
