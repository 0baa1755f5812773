package harness

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"sluice/node/base/porttest"
)

// Backend is an upstream that can be killed and started again at the same address. What it is asked as a WebSocket handshake it
// takes, and says back what it hears.
type Backend struct {
	Address  string
	Requests atomic.Int64

	mu    sync.Mutex // guards ln and conns
	ln    net.Listener
	conns map[net.Conn]bool
}

func StartBackend(t *testing.T) *Backend {
	t.Helper()
	b := &Backend{Address: porttest.Closed(t)}
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.Kill)
	return b
}

func (b *Backend) Start() error {
	ln, err := net.Listen("tcp", b.Address)
	if err != nil {
		return fmt.Errorf("start upstream: %w", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.ln, b.conns = ln, map[net.Conn]bool{}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			b.mu.Lock()
			if b.ln != ln {
				conn.Close()
			}
			b.conns[conn] = true
			b.mu.Unlock()
			go b.serve(conn)
		}
	}()
	return nil
}

func (b *Backend) serve(conn net.Conn) {
	defer conn.Close()
	for r := bufio.NewReader(conn); ; {
		req, err := http.ReadRequest(r)
		if err != nil {
			return
		}
		if req.Header.Get("Upgrade") == "websocket" {
			// The accept is that of the key that OpenSocket sends.
			io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
			io.Copy(conn, r)
			return
		}
		if _, err := io.Copy(io.Discard, req.Body); err != nil {
			return
		}
		b.Requests.Add(1)
		if _, err := io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"); err != nil {
			return
		}
	}
}

// Kill ends it as kill -9 does: nothing is finished, and open connections are reset.
func (b *Backend) Kill() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ln == nil {
		return
	}
	b.ln.Close()
	b.ln = nil
	for conn := range b.conns {
		conn.(*net.TCPConn).SetLinger(0)
		conn.Close()
	}
}

// GatewayRoutes are the variables of a cluster with one route, /orders, to the backends.
func GatewayRoutes(backends ...*Backend) []string {
	var urls []string
	for _, b := range backends {
		urls = append(urls, `"http://`+b.Address+`"`)
	}
	return append([]string{
		`SLUICE_ROUTES=[{ name = "orders", path = "/orders", upstreams = [` + strings.Join(urls, ", ") + `], eject_time = "500ms", websocket = true,` +
			` rules = [{ methods = ["*"], scopes = ["triggers:read"] }] }]`,
	}, Wide...)
}
