package adminhttp

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"
)

// dialFrom connects to ln, and returns both ends. With a nil address, the system chooses the client's port.
func dialFrom(t *testing.T, ln net.Listener, address net.Addr) (client *net.TCPConn, server net.Conn) {
	t.Helper()
	dialer := net.Dialer{LocalAddr: address, Timeout: time.Minute}
	conn, err := dialer.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	server, err = ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	server.SetDeadline(time.Now().Add(time.Minute))
	return conn.(*net.TCPConn), server
}

func TestLoopbackUser(t *testing.T) {
	for _, host := range []string{"127.0.0.1", "[::1]"} {
		t.Run(host, func(t *testing.T) {
			ln, err := net.Listen("tcp", host+":0")
			if err != nil {
				t.Skipf("this machine lacks the address: %v", err)
			}
			defer ln.Close()

			client, server := dialFrom(t, ln, nil)
			if uid, err := loopbackUser(server); err != nil || uid != os.Geteuid() {
				t.Errorf("an open connection has the user %d (%v), want %d", uid, err, os.Geteuid())
			}
			client.Close()
			io.ReadAll(server)
			if uid, err := loopbackUser(server); !errors.Is(err, errNoSocket) {
				t.Errorf("a closed connection has the user %d (%v), want none", uid, err)
			}

			client, server = dialFrom(t, ln, &net.TCPAddr{IP: ln.Addr().(*net.TCPAddr).IP})
			client.SetLinger(0)
			client.Close()
			io.ReadAll(server)
			dialFrom(t, ln, client.LocalAddr())
			if uid, err := loopbackUser(server); !errors.Is(err, errNoSocket) {
				t.Errorf("a reset connection has the user %d (%v) of the next one on its port, want none", uid, err)
			}
		})
	}
}
