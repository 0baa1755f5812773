package clock

import "syscall"

// ReadBootID returns a text that changes with each boot of the machine.
func ReadBootID() (string, error) { return syscall.Sysctl("kern.bootsessionuuid") }
