package durable

import "syscall"

// BootID returns a string that changes with each boot of the machine.
func BootID() (string, error) { return syscall.Sysctl("kern.bootsessionuuid") }
