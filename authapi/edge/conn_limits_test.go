package edge_test

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestConnections_PerAddress(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.MaxConnsPerIP = 3 })
	var conns []net.Conn
	for range 3 {
		conn, err := e.Open()
		if err != nil {
			t.Fatalf("connection %d: %v", len(conns)+1, err)
		}
		defer conn.Close()
		conns = append(conns, conn)
	}
	if conn, err := e.Open(); err == nil {
		conn.Close()
		t.Fatal("a fourth connection was served")
	}
	conns[0].Close()
	apitest.Eventually(t, "another connection after one has closed", func() bool {
		conn, err := e.Open()
		if err == nil {
			conn.Close()
		}
		return err == nil
	})
}

func TestConnections_TrustedProxiesAreSpared(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.MaxConnsPerIP = 1; apitest.TrustLoopback(c) })
	for range 5 {
		conn, err := e.Open()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
}

func TestConnections_InAll(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) { c.MaxConns = 2; apitest.TrustLoopback(c) })
	first, err := e.Open()
	if err != nil {
		t.Fatal(err)
	}
	second, err := e.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer second.Close()
	// A third waits in the kernel until a slot is free, and is served then.
	waiting, err := net.Dial("tcp", e.Addr)
	if err != nil {
		t.Fatal(err)
	}
	io.WriteString(waiting, "GET /livez HTTP/1.1\r\nHost: a\r\n\r\n")
	waiting.SetDeadline(time.Now().Add(100 * time.Millisecond))
	if n, err := waiting.Read(make([]byte, 1)); n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("a connection beyond the bound got %d bytes, error %v", n, err)
	}
	waiting.Close()
	served := make(chan error, 1)
	go func() {
		conn, err := e.Open()
		if err == nil {
			conn.Close()
		}
		served <- err
	}()
	first.Close()
	if err := <-served; err != nil {
		t.Errorf("third connection: %v", err)
	}
}
