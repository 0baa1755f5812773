//go:build unix

package clock

import (
	"os"
	"syscall"

	"sluice/limiter/internal/rule"
)

// lockFile takes the advisory lock that keeps a second process away; it goes with the file's descriptor.
func lockFile(f *os.File) error {
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return rule.ErrInUse
	}
	return nil
}
