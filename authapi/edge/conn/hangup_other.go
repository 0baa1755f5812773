//go:build !linux

package conn

import "net"

// socketHungUp cannot tell on this system. A client that went away is noticed by the first write to it.
func socketHungUp(net.Conn) bool { return false }

func socketUnacknowledged(net.Conn) bool { return false }
