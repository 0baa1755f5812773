//go:build !darwin

package durable

import "os"

// BootID returns a string that changes with each boot of the machine. It keeps the kernel's final newline, because the
// limiter's existing files identify their boot by the whole string.
func BootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(b), err
}
