//go:build !linux || race

package quiet

import "net"

// Conn returns c. Only Linux has a stable interface for direct system calls, and the race detector needs the usual calls to see
// that a write comes before its read.
func Conn(c net.Conn) net.Conn { return c }
