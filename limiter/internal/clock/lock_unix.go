//go:build unix

package clock

import (
	"os"
	"syscall"

	"sluice/limiter/internal/rule"
)

// lockFile takes an exclusive advisory lock on f, so that a second process cannot use the same files.
func lockFile(f *os.File) error {
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return rule.ErrInUse
	}
	return nil
}

// unlockFile releases the lock. Closing f is not enough, because a child process shares it until it runs its own program.
func unlockFile(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_UN) }
