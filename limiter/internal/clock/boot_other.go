//go:build !darwin

package clock

import "os"

// ReadBootID returns a string that changes with each boot of the machine.
func ReadBootID() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	return string(b), err
}
