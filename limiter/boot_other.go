//go:build !darwin

package limiter

import "os"

// readBootID returns a text that changes with each boot of the machine.
func readBootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(b), err
}
