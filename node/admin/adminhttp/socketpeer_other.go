//go:build !linux

package adminhttp

import "net"

// socketUser returns "": who is at the other end of a Unix socket is not known here.
func socketUser(*net.UnixConn) string { return "" }
