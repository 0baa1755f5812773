// Package porttest supports tests that need a port on which nothing listens. The system may give the port of a closed listener to the
// next one, which would then respond in the place of a stopped server.
package porttest

import (
	"net"
	"testing"
)

// Listen returns a listener on a loopback port. Until the test ends, only those who name this port get it, even after Close.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	// An open connection holds the port.
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return ln
}

// Closed returns a loopback address that refuses connections until the test ends, unless the test itself listens there.
func Closed(t testing.TB) string {
	t.Helper()
	ln := Listen(t)
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	return ln.Addr().String()
}
