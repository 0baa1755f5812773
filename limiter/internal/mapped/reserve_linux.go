package mapped

import (
	"os"
	"syscall"
)

// reserve is like Reserve for an open file, but does not round size up. It extends f if f is shorter than size.
func reserve(f *os.File, unused, size int64) error {
	for {
		err := syscall.Fallocate(int(f.Fd()), 0, 0, size)
		switch err {
		case syscall.EINTR:
			continue
		case syscall.EOPNOTSUPP, syscall.ENOSYS:
			return fill(f, unused, size)
		}
		return err
	}
}
