package limiter

import "syscall"

// readBootID returns a text that changes with each boot of the machine.
func readBootID() (string, error) { return syscall.Sysctl("kern.bootsessionuuid") }
