package conn

import (
	"io"
	"net"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
)

// On a busy machine, a caller can read its response and close the connection before the node runs again.
func TestWrite_IsLostOnlyIfThePeerLeftBeforeIt(t *testing.T) {
	t.Parallel()
	const response, patience = "the response", time.Minute
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	for _, leftBefore := range []bool{true, false} {
		client, err := net.DialTimeout("tcp", ln.Addr().String(), patience)
		if err != nil {
			t.Fatal(err)
		}
		server, err := ln.Accept()
		if err != nil {
			t.Fatal(err)
		}
		if leftBefore {
			client.Close()
		}
		if _, err := io.WriteString(server, response); err != nil {
			t.Fatal(err)
		}
		if !leftBefore {
			client.SetDeadline(time.Now().Add(patience))
			if _, err := io.ReadFull(client, make([]byte, len(response))); err != nil {
				t.Fatal(err)
			}
			client.Close()
		}
		longtest.WaitUntil(t, patience, "the close has arrived", func() bool { return socketHungUp(server) })
		if lost := (Write{OK: true, conn: &conn{Conn: server}}).Lost(); lost != leftBefore {
			t.Errorf("the peer left before the write: %t, but Lost reports %t", leftBefore, lost)
		}
		server.Close()
	}
}
