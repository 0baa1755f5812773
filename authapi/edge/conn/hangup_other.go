//go:build !linux

package gateway

import "net"

// hungUp cannot tell on this system. A client that went away is noticed by the first write to it.
func hungUp(*net.TCPConn) bool { return false }
