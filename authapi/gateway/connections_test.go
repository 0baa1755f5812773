package gateway_test

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/limiter/base/longtest"
)

// TestConnections_IdleOnesAreWatched has an upstream that spoils an idle connection. The gateway closes that connection, so
// even a request that cannot be retried gets its own response.
func TestConnections_IdleOnesAreWatched(t *testing.T) {
	t.Parallel()
	for name, spoil := range map[string]func(net.Conn){
		"closed":          func(conn net.Conn) { conn.(*net.TCPConn).CloseWrite() },
		"a second answer": func(conn net.Conn) { io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 7\r\n\r\npoison!") },
	} {
		for framing, first := range map[string]string{
			"length": responseOK, "chunks": "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nok\r\n0\r\n\r\n",
		} {
			t.Run(name+", "+framing, func(t *testing.T) {
				t.Parallel()
				idle, closed := make(chan struct{}), make(chan error, 1)
				s := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
					if n > 1 {
						return good(n, conn, r, req)
					}
					io.WriteString(conn, first)
					<-idle
					spoil(conn)
					_, err := r.ReadByte()
					closed <- err
					return false
				})
				e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.Retries = -1 }, s.url)
				a := e.Do("GET", "/x", "")
				close(idle)
				e.Want(a, 200, "")
				if within(t, "end of the connection", closed) == nil {
					t.Error("the upstream got more bytes")
				}
				if a := e.Do("POST", "/x", "body"); a.Status != 200 || a.Body != "ok" {
					t.Errorf("the next request got %d %q", a.Status, a.Body)
				}
			})
		}
	}
}

// Gunicorn closes a connection after two idle seconds. This upstream does so just as the next request arrives.
func TestConnections_ClosedAsARequestArrives(t *testing.T) {
	t.Parallel()
	var used sync.Map
	s := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		_, again := used.LoadOrStore(conn, true)
		return !again && good(n, conn, r, req)
	})
	e := newRoute(t, nil, s.url)
	for _, method := range []string{"GET", "POST", "PATCH", "GET", "PUT"} {
		for _, body := range []string{"short", strings.Repeat("long", 10_000)} {
			if a := e.Do(method, "/x", body); a.Status != 200 {
				t.Errorf("%s with %d bytes got %d, want 200", method, len(body), a.Status)
			}
			e.Clock.Advance(1900 * time.Millisecond)
		}
	}
}

// TestConnections_ReusedOneWaits checks that a request on a reused connection ends when its client hangs up or its time is over.
func TestConnections_ReusedOneWaits(t *testing.T) {
	for _, hangUp := range []bool{false, true} {
		if hangUp && runtime.GOOS != "linux" {
			continue
		}
		t.Run(fmt.Sprint("hang-up ", hangUp), apitest.BubbledIf(!hangUp, func(t *testing.T) {
			entered, gone := make(chan bool, 1), make(chan error, 1)
			s := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
				if n == 1 {
					return good(n, conn, r, req)
				}
				entered <- true
				_, err := r.ReadByte()
				gone <- err
				return false
			})
			e := newRoute(t, func(_ *authapi.Config, r *route.Route) {
				if r.Timeout = time.Second; hangUp {
					r.Timeout = time.Minute
				}
			}, s.url)
			if a := e.Do("GET", "/x", ""); a.Status != 200 {
				t.Fatalf("the first request: status %d", a.Status)
			}
			began := time.Now()
			conn, r := dial(e, "GET /x HTTP/1.1\r\nHost: a\r\n\r\n")
			within(t, "request", entered)
			if hangUp {
				conn.Close()
			} else if resp, err := http.ReadResponse(r, nil); err != nil || resp.StatusCode != 504 {
				t.Errorf("got %v, %v, want a 504", resp, err)
			} else {
				apitest.WantElapsed(t, began, time.Second)
			}
			if within(t, "end at the upstream", gone) == nil || s.conns.Load() != 1 {
				t.Errorf("the upstream got more bytes, or %d connections", s.conns.Load())
			}
		}))
	}
}

// TestConnections_AreReused sends bodies around the size of the buffers, and gets responses in each framing, on one connection.
func TestConnections_AreReused(t *testing.T) {
	t.Parallel()
	s := newScript(t, func(_ int64, conn net.Conn, _ *bufio.Reader, req *http.Request) bool {
		body, _ := io.ReadAll(req.Body)
		size, _ := strconv.Atoi(req.URL.Query().Get("size"))
		resp := http.Response{
			StatusCode: 200, ProtoMajor: 1, ProtoMinor: 1, Request: req, ContentLength: int64(size),
			Header: http.Header{"X-Read": {strconv.Itoa(len(body))}}, Body: io.NopCloser(strings.NewReader(strings.Repeat("y", size))),
		}
		if req.URL.Query().Has("chunks") {
			resp.TransferEncoding, resp.Trailer = []string{"chunked"}, http.Header{"X-Sum": {"1"}}
		}
		var whole bytes.Buffer
		resp.Write(&whole)
		_, err := conn.Write(whole.Bytes())
		return err == nil
	})
	e := newRoute(t, nil, s.url)
	for _, sent := range []int{0, 1, 8 << 10} {
		for _, size := range []int{0, 1, 8000, 8 << 10, 16 << 10, 100_000} {
			for _, framing := range []string{"", "&chunks"} {
				target := "/x?size=" + strconv.Itoa(size) + framing
				a := e.Do("POST", target, strings.Repeat("x", sent))
				if a.Status != 200 || a.Header.Get("X-Read") != strconv.Itoa(sent) || a.Body != strings.Repeat("y", size) {
					t.Fatalf("%d bytes to %s: status %d, %s bytes read, %d answered", sent, target, a.Status, a.Header.Get("X-Read"), len(a.Body))
				}
				e.Want(e.Do("HEAD", target, ""), 200, "")
			}
		}
	}
	if n := s.conns.Load(); n != 1 {
		t.Errorf("%d connections, want 1", n)
	}
}

// endNoting notes whether a read has failed, as it does at the end of the connection.
type endNoting struct {
	net.Conn
	ended bool
}

func (c *endNoting) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.ended = c.ended || err != nil
	return n, err
}

// TestConnections_IdleTLSEndsWithAnAlert_Long waits until an idle connection is closed. crypto/tls returns io.EOF with or without
// close_notify, but without it only after the TCP connection has ended.
func TestConnections_IdleTLSEndsWithAnAlert_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	certified := httptest.NewTLSServer(nil) // only its certificate is used
	certified.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	notified := make(chan bool, 1)
	go func() {
		tcp, err := ln.Accept()
		if err != nil {
			return
		}
		raw := &endNoting{Conn: tcp}
		conn := tls.Server(raw, certified.TLS)
		defer conn.Close()
		r := bufio.NewReader(conn)
		if _, err = http.ReadRequest(r); err == nil {
			io.WriteString(conn, responseOK)
			_, err = r.ReadByte()
		}
		notified <- err == io.EOF && !raw.ended
	}()
	pool := x509.NewCertPool()
	pool.AddCert(certified.Certificate())
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.UpstreamCA = pool }, "https://"+ln.Addr().String())
	e.Want(e.Do("GET", "/x", ""), 200, "")
	if !within(t, "end of the connection", notified) {
		t.Error("the connection ended without close_notify")
	}
}

// TestConnections_EndedHandshakeIsNotAFailure ends a WebSocket whose upstream has not responded yet. That must not count towards
// the upstream's ejection.
func TestConnections_EndedHandshakeIsNotAFailure(t *testing.T) {
	t.Parallel()
	entered := make(chan bool, 1)
	s := newScript(t, func(_ int64, _ net.Conn, r *bufio.Reader, _ *http.Request) bool {
		entered <- true
		io.Copy(io.Discard, r)
		return false
	})
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.WebSocket = true }, s.url)
	conn, r := dial(e, "GET /x HTTP/1.1\r\nHost: a\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a2V5\r\n\r\n")
	within(t, "handshake", entered)
	ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
	defer cancel()
	stopped := make(chan error, 1)
	go func() { stopped <- e.Server.Shutdown(ctx) }()
	if resp, err := http.ReadResponse(r, nil); err != nil || resp.StatusCode != 502 {
		t.Errorf("got %v, %v, want a 502", resp, err)
	}
	conn.Close()
	if err := within(t, "shutdown", stopped); err != nil {
		t.Errorf("Shutdown: %v", err)
	}
	if got := upstream(e, 0); got.Failed != 0 || got.Abandoned != 1 {
		t.Errorf("counts %+v, want one abandoned attempt", got)
	}
}

// A busy route must dial again, or it would never see a new address of its upstream's name. The TLS session goes on.
func TestConnections_OldOnesAreReplaced(t *testing.T) {
	t.Parallel()
	up := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Resumed", strconv.FormatBool(r.TLS.DidResume))
		io.WriteString(w, r.RemoteAddr)
	}))
	defer up.Close()
	pool := x509.NewCertPool()
	pool.AddCert(up.Certificate())
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.UpstreamCA = pool }, up.URL)
	first := e.Do("GET", "/x", "")
	e.Clock.Advance(59 * time.Second)
	if a := e.Do("GET", "/x", ""); a.Body != first.Body {
		t.Errorf("within a minute, requests came from %s and %s", first.Body, a.Body)
	}
	e.Clock.Advance(time.Second)
	if a := e.Do("GET", "/x", ""); a.Body == first.Body || a.Header.Get("X-Resumed") != "true" {
		t.Errorf("after a minute, requests came from %s and %s, with %v", first.Body, a.Body, a.Header)
	}
}
