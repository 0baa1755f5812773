package conn

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valyala/fasthttp"
)

const patience = 30 * time.Second

// shop is a server on a Gate whose answers say what it has read.
type shop struct {
	server *fasthttp.Server
	addr   string
	short  atomic.Int32 // requests that took the shortcut
}

// openShop serves until the test ends. change may be nil.
func openShop(tb testing.TB, shortcut bool, change func(*fasthttp.Server)) *shop {
	tb.Helper()
	s := &shop{}
	s.server = &fasthttp.Server{
		ReadBufferSize: 1024, MaxRequestBodySize: 100, StreamRequestBody: true, DisablePreParseMultipartForm: true, Logger: slog.NewLogLogger(slog.DiscardHandler, 0),
		ReadTimeout: patience, WriteTimeout: patience, IdleTimeout: 2 * patience, NoDefaultServerHeader: true, NoDefaultContentType: true, CloseOnShutdown: true,
		Handler: func(ctx *fasthttp.RequestCtx) {
			if ctx.ConnRequestNum() == 0 {
				s.short.Add(1)
			}
			fmt.Fprintf(ctx, "%s %s %s %s %q", ctx.Method(), ctx.Host(), ctx.RequestURI(), ctx.Request.Header.Peek("X-Note"), ctx.PostBody())
			if ctx.QueryArgs().Has("close") {
				ctx.SetConnectionClose()
			}
		},
	}
	if change != nil {
		change(s.server)
	}
	if shortcut {
		(&Shortcut{
			Path: func(path []byte) bool { return string(path) == "/check" },
			Host: func(_, host []byte) bool { return string(host) != "other" },
		}).Attach(s.server)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	s.addr = ln.Addr().String()
	gate := New(Config{Clock: time.Now, Logger: slog.New(slog.DiscardHandler), MaxConns: 100, MaxConnsPerIP: 100})
	served := make(chan error, 1)
	go func() { served <- s.server.Serve(gate.Listen(ln)) }()
	tb.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), patience)
		defer cancel()
		if err := errors.Join(gate.Stop(), s.server.ShutdownWithContext(ctx), <-served); err != nil {
			tb.Error(err)
		}
	})
	return s
}

// visit is a connection whose first request has been answered.
type visit struct {
	*net.TCPConn
	tb testing.TB
	in *bufio.Reader
}

const plainCheck = "GET /check HTTP/1.1\r\nHost: h\r\n\r\n"

func (s *shop) visit(tb testing.TB) *visit {
	tb.Helper()
	c, err := net.Dial("tcp", s.addr)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { c.Close() })
	if err := c.SetDeadline(time.Now().Add(patience)); err != nil {
		tb.Fatal(err)
	}
	v := &visit{c.(*net.TCPConn), tb, bufio.NewReader(c)}
	v.send("GET /first HTTP/1.1\r\nHost: h\r\n\r\n").answer()
	return v
}

func (v *visit) send(request string) *visit {
	v.tb.Helper()
	if _, err := io.WriteString(v, request); err != nil {
		v.tb.Fatal(err)
	}
	return v
}

func (v *visit) answer() (body string, closes bool) {
	v.tb.Helper()
	resp, err := http.ReadResponse(v.in, nil)
	if err != nil {
		v.tb.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		v.tb.Fatal(err)
	}
	return string(b), resp.Close
}

func (v *visit) wantEnd() {
	v.tb.Helper()
	if rest, err := io.ReadAll(v.in); len(rest) > 0 || err != nil {
		v.tb.Errorf("%q and %v instead of the connection's end", rest, err)
	}
}

var dateLine = regexp.MustCompile(`Date: [^\r]*\r\n`)

// all sends request and the end of the stream, and returns every byte of the answers but their dates.
func (s *shop) all(tb testing.TB, request string) string {
	tb.Helper()
	v := s.visit(tb).send(request)
	defer v.Close()
	_ = v.CloseWrite() // the server may have closed already
	got, err := io.ReadAll(v.in)
	if timeout, ok := errors.AsType[net.Error](err); ok && timeout.Timeout() {
		tb.Fatalf("%q: the connection stays open after %q", request, got)
	}
	return dateLine.ReplaceAllString(string(got), "")
}

// shortcutCases says of each request whether it takes the shortcut.
var shortcutCases = map[string]bool{
	plainCheck: true,
	"GET /check?a=1 HTTP/1.1\r\nHost: h\r\nx-note: kept\r\n\r\n":                                true,
	"GET /check?close HTTP/1.1\r\nHost: h\r\n\r\n":                                              true,
	"GET /check HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\n{}":                             true,
	"POST /check HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\n\r\n{}":                            true,
	"POST /check HTTP/1.1\r\nHost: h\r\n\r\n":                                                   true,
	"POST /check HTTP/1.1\r\nHost: h\r\nContent-Length: 3\r\n\r\n{}":                            false,
	"POST /check HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\n{}":                            false,
	"POST /check HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\nContent-Length: 1\r\n\r\n{}":       false,
	"POST /check HTTP/1.1\r\nHost: h\r\nContent-Length: 2\r\nExpect: 100-continue\r\n\r\n{}":    false,
	"POST /check HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n":                     false,
	"POST /check HTTP/1.1\r\nHost: h\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n":            false,
	"POST /check HTTP/1.1\r\nHost: h\r\nContent-Length: 101\r\n\r\n" + strings.Repeat("a", 101): false,
	"GET /check HTTP/1.1\r\nHost: h\r\nX-Note: " + strings.Repeat("a", 1024) + "\r\n\r\n":       false,
	plainCheck + plainCheck:                                       false,
	plainCheck[:20]:                                               false,
	"HEAD /check HTTP/1.1\r\nHost: h\r\n\r\n":                     false,
	"GET /check HTTP/1.0\r\nConnection: keep-alive\r\n\r\n":       false,
	"GET /check HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n": false,
	"GET /check HTTP/1.1\r\n\r\n":                                 false,
	"GET /check HTTP/1.1\r\nHost: [h\r\n\r\n":                     false,
	"GET /check?\x01 HTTP/1.1\r\nHost: h\r\n\r\n":                 false,
	"GET /check HTTP/1.1\r\nHost: other\r\n\r\n":                  false,
	"GET /checks HTTP/1.1\r\nHost: h\r\n\r\n":                     false,
}

func TestShortcut_TakesOnlyWholeSimpleRequests(t *testing.T) {
	t.Parallel()
	s := openShop(t, true, nil)
	for request, want := range shortcutCases {
		s.all(t, request)
		if got := s.short.Swap(0) > 0; got != want {
			t.Errorf("%q: took the shortcut %t, want %t", request, got, want)
		}
	}
}

func FuzzShortcut_AnswersAsTheServerDoes(f *testing.F) {
	with, without := openShop(f, true, nil), openShop(f, false, nil)
	for request := range shortcutCases {
		f.Add(request)
	}
	f.Fuzz(func(t *testing.T, request string) {
		if len(request) > with.server.ReadBufferSize {
			return // unread bytes make a reset, which may overtake the answer
		}
		if got, want := with.all(t, request), without.all(t, request); got != want {
			t.Errorf("%q is answered with\n%q, want\n%q", request, got, want)
		}
	})
}

func TestShortcut_TakesTurnsWithTheServer(t *testing.T) {
	t.Parallel()
	s := openShop(t, true, func(server *fasthttp.Server) { server.MaxRequestsPerConn = 6 })
	v := s.visit(t)
	for i, step := range []struct{ request, want string }{
		{"POST /check HTTP/1.1\r\nHost: h\r\nX-Note: one\r\nContent-Length: 2\r\n\r\n{}", `POST h /check one "{}"`},
		{plainCheck, `GET h /check  ""`},
		{"GET /else HTTP/1.1\r\nHost: h\r\n\r\n", `GET h /else  ""`},
		{"POST /else HTTP/1.1\r\nHost: h\r\nExpect: 100-continue\r\nContent-Length: 32\r\n\r\n", ""},
		{plainCheck, fmt.Sprintf(`POST h /else  %q`, plainCheck)}, // a body, though it arrives like a request
		{plainCheck, `GET h /check  ""`},
	} {
		if got, closes := v.send(step.request).answer(); got != step.want || closes != (i == 5) {
			t.Errorf("step %d: %s, closes %t; want %s", i, got, closes, step.want)
		}
	}
	if v.wantEnd(); s.short.Load() != 3 {
		t.Errorf("%d requests took the shortcut, want 3", s.short.Load())
	}
}

func TestShortcut_RenewsTheTimeOuts(t *testing.T) {
	t.Parallel()
	const timeout = time.Second
	s := openShop(t, true, func(server *fasthttp.Server) { server.IdleTimeout, server.WriteTimeout = timeout, timeout })
	v := s.visit(t)
	for began := time.Now(); time.Since(began) < timeout*3/2; {
		v.send(plainCheck).answer()
	}
	if v.wantEnd(); s.short.Load() == 0 {
		t.Error("no request took the shortcut")
	}
}

func TestShortcut_FinishesItsAnswerAtShutdown(t *testing.T) {
	t.Parallel()
	entered, leave := make(chan *conn), make(chan struct{})
	s := openShop(t, true, func(server *fasthttp.Server) {
		server.Handler = func(ctx *fasthttp.RequestCtx) {
			if ctx.ConnRequestNum() == 0 && ctx.QueryArgs().Has("slow") {
				entered <- ctx.Conn().(*conn)
				<-leave
			}
			ctx.SetBodyString("done")
		}
	})
	idle, busy := s.visit(t), s.visit(t)
	idle.send(plainCheck).answer()
	busy.send("GET /check?slow HTTP/1.1\r\nHost: h\r\n\r\n")
	c, down := <-entered, make(chan error, 1)
	go func() { down <- s.server.Shutdown() }()
	idle.wantEnd()
	for began := time.Now(); c.between.state.Load() != stateClosing && time.Since(began) < patience; {
		runtime.Gosched()
	}
	select {
	case err := <-down:
		t.Fatalf("the shutdown ended with %v during a request", err)
	default:
	}
	close(leave)
	if body, closes := busy.answer(); body != "done" || !closes {
		t.Errorf("%q, closes %t", body, closes)
	}
	busy.wantEnd()
	if err := <-down; err != nil {
		t.Error(err)
	}
}
