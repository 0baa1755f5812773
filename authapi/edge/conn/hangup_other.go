//go:build !linux

package conn

import "net"

// HungUp cannot tell on this system. A client that went away is noticed by the first write to it.
func HungUp(net.Conn) bool { return false }
