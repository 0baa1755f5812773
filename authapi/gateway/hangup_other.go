//go:build !linux

package gateway

import "net"

// Elsewhere a client that went away is noticed by the first write to it.
const hangupNoticed = false

func hungUp(*net.TCPConn) bool { return false }
