// Package http2 gives the requests of an HTTP/2 connection to the handlers that serve HTTP/1.1.
//
// Start with [Server.Serve].
//
// Package net/http speaks the protocol. Each request's head is written as HTTP/1.1 text and parsed by fasthttp, so that one parser
// judges both protocols (head.go). Bodies are never framed again. A [conn.Stream] takes the connection's place.
//
// It has no plain-text HTTP/2, WebSockets, push or trailers.
package http2

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/apiconfig"
	"sluice/authapi/edge/conn"
)

// Protocol is the name of HTTP/2 in a TLS handshake.
const Protocol = "h2"

const (
	maxStreams = 250
	// refusalTimeout bounds the refusals that net/http makes itself, during which it keeps the request's body.
	refusalTimeout = 2 * time.Second
)

// bounds are those of one connection. Its window is the sum of its streams' windows. With less, the uploads that wait for an upstream's
// worker would stop those that have one. net/http documents at most 4 MiB, but accepts more: see TestHTTP2_TheWindowHoldsAllStreams.
var bounds = http.HTTP2Config{
	MaxConcurrentStreams:          maxStreams,
	MaxReadFrameSize:              16 << 10,
	MaxReceiveBufferPerStream:     conn.StreamWindow,
	MaxReceiveBufferPerConnection: maxStreams * conn.StreamWindow,
}

// Server serves HTTP/2 connections. All fields are required, and do not change. It is safe for concurrent use.
type Server struct {
	Handle       fasthttp.RequestHandler
	HandleBroken func(*fasthttp.RequestCtx, error) // responds to a request that cannot be parsed
	Acceptor     *conn.Acceptor
	Tracker      *conn.Tracker
	HTTP         apiconfig.HTTP
	Log          *slog.Logger
	ConnLog      fasthttp.Logger // gets messages about single connections

	heads sync.Pool // of *head
}

// Serve serves a TLS connection of the Acceptor. It returns when the connection and all its requests have ended.
func (s *Server) Serve(raw net.Conn) error {
	if secure, ok := raw.(*tls.Conn); ok && prohibited(secure.ConnectionState()) {
		return refuseCipher(secure)
	}
	maxHead := 4 * s.HTTP.MaxHeader // up to here our own 431 comes first; beyond it, net/http may close the connection
	shared := s.Tracker.Share(raw, maxHead)
	if shared == nil {
		return errors.New("HTTP/2 needs a TLS connection of the public listener")
	}
	defer shared.Close()
	greeted, closed := make(chan struct{}), make(chan struct{})
	greet := sync.OnceFunc(func() { close(greeted) })
	// Each connection has its own server, because only a server's Shutdown sends GOAWAY to an idle client.
	server := &http.Server{
		Handler:                      http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s.serveStream(shared, w, r) }),
		DisableGeneralOptionsHandler: true,
		HTTP2:                        &bounds,
		MaxHeaderBytes:               maxHead,
		MaxHeaderValueCount:          maxHead, // the default of 500 is below Sluice's own bound
		Protocols:                    new(http.Protocols),
		IdleTimeout:                  s.HTTP.IdleTimeout,
		WriteTimeout:                 refusalTimeout, // serveStream removes it from all other streams
		ErrorLog:                     slog.NewLogLogger(s.Log.Handler(), slog.LevelDebug),
		ConnState: func(_ net.Conn, state http.ConnState) {
			switch state {
			case http.StateActive, http.StateIdle:
				greet()
			case http.StateClosed:
				close(closed)
			case http.StateNew, http.StateHijacked:
			}
		},
	}
	server.Protocols.SetUnencryptedHTTP2(true) // TLS ends below the count of frames
	server.DisableClientPriority = true        // otherwise one stream could starve, and be cut as too slow
	if err := server.Serve(&oneConn{conn: shared.Decrypted(), addr: raw.LocalAddr()}); !errors.Is(err, errAccepted) {
		return fmt.Errorf("serve HTTP/2: %w", err)
	}
	// Before the client's preface, a Shutdown would miss the connection.
	select {
	case <-greeted:
	case <-closed:
	case <-time.After(s.HTTP.ReadTimeout):
		conn.Reset(raw)
	}
	select {
	case <-shared.Leaving():
		ended, cancel := context.WithCancel(context.Background())
		cancel()
		_ = server.Shutdown(ended) // it only says that it has not waited
		<-closed
	case <-closed:
	}
	return nil
}

// serveStream is the handler of net/http. It keeps its place while a request that the client has reset comes to its end, which bounds
// rapid resets. The request runs beside it, so that it can go on for its cost without that place: see [conn.Abandon].
func (s *Server) serveStream(shared *conn.Shared, w http.ResponseWriter, r *http.Request) {
	defer r.Body.Close() // discards what has arrived
	if r.Context().Err() != nil {
		return
	}
	stream := shared.Open(w, r)
	if stream == nil {
		panic(http.ErrAbortHandler)
	}
	defer stream.Detach()
	_ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) // the stream has its own; every HTTP/2 response supports it
	go func() { stream.End(s.run(stream, r)) }()
	if whole := <-stream.Ends(); !whole {
		panic(http.ErrAbortHandler) // resets the stream, so that the client does not take a part of the response for the whole
	}
}

var contexts = sync.Pool{New: func() any { return new(fasthttp.RequestCtx) }}

// run serves a request, and reports whether the client has got the whole response.
func (s *Server) run(stream *conn.Stream, r *http.Request) (whole bool) {
	defer stream.Close()
	ctx := contexts.Get().(*fasthttp.RequestCtx)
	defer func() {
		if failure := recover(); failure != nil {
			s.Log.Error("handler panicked", "panic", fmt.Sprint(failure), "in", "stream", "stack", string(debug.Stack()))
		}
	}()
	defer func() {
		ctx.Response.Reset() // closes a body that was not sent, which ends its billing
		ctx.Request.Reset()
		ctx.Init2(nil, nil, true)
		contexts.Put(ctx)
	}()
	ctx.Init2(stream, s.ConnLog, true)
	ctx.Response.Header.SetNoDefaultContentType(true)
	_ = stream.SetReadDeadline(time.Now().Add(s.HTTP.ReadTimeout)) // cannot fail
	if isGRPC(r) {
		s.Acceptor.NoteGRPC(stream.RemoteAddr())
	}
	err := s.readRequest(&ctx.Request, r, stream)
	clear(r.Header) // net/http keeps r for as long as the stream lasts
	if err != nil {
		s.HandleBroken(ctx, err)
	} else {
		s.Handle(ctx)
	}
	Send(ctx, s.HTTP.WriteTimeout)
	return stream.Whole
}

// errAccepted ends a server's Serve, while its connection goes on.
var errAccepted = errors.New("the connection has been accepted")

// oneConn is a listener that has one connection.
type oneConn struct {
	conn net.Conn // nil after Accept
	addr net.Addr
}

func (l *oneConn) Accept() (net.Conn, error) {
	c := l.conn
	if c == nil {
		return nil, errAccepted
	}
	l.conn = nil
	return c, nil
}

func (l *oneConn) Addr() net.Addr { return l.addr }
func (l *oneConn) Close() error   { return nil }
