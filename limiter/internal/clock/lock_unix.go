//go:build unix

package clock

import (
	"os"
	"syscall"

	"sluice/limiter/internal/rule"
)

// lockFile takes an exclusive advisory lock on f, so that a second process cannot use the same files. Closing f releases the
// lock.
func lockFile(f *os.File) error {
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return rule.ErrInUse
	}
	return nil
}
