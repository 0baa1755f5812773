package clock

import "syscall"

// ReadBootID returns a string that changes with each boot of the machine.
func ReadBootID() (string, error) { return syscall.Sysctl("kern.bootsessionuuid") }
