package edge

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/http2"
	"sluice/authapi/web"
)

// This file makes the HTTP servers, and responds to what they cannot parse.

// NewServer returns the server of the public API. Serve it on a listener of the acceptor.
func (e *Edge) NewServer() *fasthttp.Server {
	server := e.baseServer()
	server.Handler, server.ErrorHandler = e.handle, e.ifUsed(e.handleBroken)
	server.ExpectHandler, server.HeaderReceived = e.inTime(e.expect), headerReceived
	server.MaxRequestBodySize, server.StreamRequestBody = web.MaxBody, true
	server.Concurrency = 3 * e.cfg.HTTP.MaxConns // never reached: the acceptor limits connections, and the streams that outlive theirs
	streams := &http2.Server{
		Handle: e.handle, HandleBroken: e.handleBroken, Acceptor: e.cfg.Acceptor, Tracker: &e.conns, HTTP: e.cfg.HTTP, Log: e.cfg.Logger, ConnLog: server.Logger,
	}
	server.NextProto(http2.Protocol, streams.Serve) // only if the listener's TLS offers it
	return server
}

// NewOpenServer returns a server that gives every request to handle, without credentials, limits or trusted proxies. A body of
// more than maxBytes is refused with the detail tooLarge.
func (e *Edge) NewOpenServer(handle Handler, maxBytes int, tooLarge string) *fasthttp.Server {
	run := func(ctx *fasthttp.RequestCtx, handle Handler) {
		c := e.beginCall(ctx)
		defer c.finish()
		c.id.generate()
		c.Client = e.cfg.Acceptor.Direct(ctx)
		if err := handle(c); err != nil {
			c.fail(err)
		}
	}
	server := e.baseServer()
	server.MaxRequestBodySize, server.Concurrency = maxBytes, e.cfg.HTTP.MaxConns
	server.Handler = func(ctx *fasthttp.RequestCtx) { run(ctx, handle) }
	server.ExpectHandler = e.inTime(func(*fasthttp.RequestCtx) int { return http.StatusContinue })
	server.ErrorHandler = e.ifUsed(func(ctx *fasthttp.RequestCtx, err error) {
		run(ctx, func(c *Call) error {
			c.response.closeAfter, c.record.unreadable = true, true
			p := e.brokenProblem(err)
			if errors.Is(err, fasthttp.ErrBodyTooLarge) {
				return web.NewProblem(p.Status, p.Code, tooLarge)
			}
			return p
		})
	})
	return server
}

// CheckInside is [conn.Acceptor.CheckInside] for a call at a server from [Edge.NewOpenServer].
func (c *Call) CheckInside(cure string) *web.Problem {
	return c.edge.cfg.Acceptor.CheckInside(c.HTTP.RemoteAddr(), cure)
}

// ifUsed returns an ErrorHandler that closes a connection without a response if no request has begun on it. A client that connected
// in advance would read a 408 as the response to its first request. It retries after a closed connection, but not after a response.
func (e *Edge) ifUsed(respond func(*fasthttp.RequestCtx, error)) func(*fasthttp.RequestCtx, error) {
	return func(ctx *fasthttp.RequestCtx, err error) {
		if conn.Unused(ctx.Conn()) {
			_ = ctx.Conn().Close() // fasthttp writes a response in any case
			return
		}
		respond(ctx, err)
		e.renewWriteDeadline(ctx)
	}
}

// inTime returns an ExpectHandler that renews the write deadline for 100 Continue.
func (e *Edge) inTime(expect func(*fasthttp.RequestCtx) int) func(*fasthttp.RequestCtx) int {
	return func(ctx *fasthttp.RequestCtx) int {
		defer e.renewWriteDeadline(ctx)
		return expect(ctx)
	}
}

// renewWriteDeadline runs before 100 Continue and the response to an unreadable request. fasthttp 1.81 writes these under the deadline of
// the previous response, which may have passed while the connection was idle. With fasthttp 1.84 this is no longer needed.
func (e *Edge) renewWriteDeadline(ctx *fasthttp.RequestCtx) {
	_ = ctx.Conn().SetWriteDeadline(time.Now().Add(e.cfg.HTTP.WriteTimeout)) // fails only if the connection is closed
}

// baseServer returns a server with the settings that all listeners share.
func (e *Edge) baseServer() *fasthttp.Server {
	return &fasthttp.Server{
		ReadBufferSize:               e.cfg.HTTP.MaxHeader,
		WriteBufferSize:              4 << 10,
		ReadTimeout:                  e.cfg.HTTP.ReadTimeout,
		WriteTimeout:                 e.cfg.HTTP.WriteTimeout,
		IdleTimeout:                  e.cfg.HTTP.IdleTimeout,
		MaxRequestsPerConn:           10_000,
		DisablePreParseMultipartForm: true,
		NoDefaultServerHeader:        true,
		NoDefaultContentType:         true,
		SecureErrorLogMessage:        true,
		LazyRequestTime:              true,
		CloseOnShutdown:              true,
		ConnState:                    e.conns.NoteState,
		Logger:                       httpLogger{e.cfg.Logger},
	}
}

// handleBroken responds to a request that could not be parsed, and the connection is then closed. The response shows the peer's
// anonymous limit. Nothing is spent, because the headers that identify the caller may not have been read.
func (e *Edge) handleBroken(ctx *fasthttp.RequestCtx, err error) {
	c := e.beginCall(ctx)
	defer c.finish()
	c.response.closeAfter = true // as fasthttp does
	c.record.unreadable = true
	c.id.generate()
	c.Client = e.cfg.Acceptor.Direct(ctx)
	c.decide().GatherUnreadable()
	c.decision.Peek()
	c.fail(e.brokenProblem(err))
}

// brokenProblem returns the problem for a request that could not be parsed.
func (e *Edge) brokenProblem(err error) *web.Problem {
	var small *fasthttp.ErrSmallBuffer
	var netErr net.Error
	var named *web.Problem
	switch {
	case errors.As(err, &named):
		return named
	case errors.As(err, &small):
		return web.NewProblem(http.StatusRequestHeaderFieldsTooLarge, "headers_too_large",
			fmt.Sprintf("the request's first line and headers are longer than %d bytes", e.cfg.HTTP.MaxHeader)).
			CausedBy(web.NewSetting("http.max_header_bytes", e.cfg.HTTP.MaxHeader))
	case errors.Is(err, fasthttp.ErrBodyTooLarge):
		return errBodyTooLarge
	case errors.As(err, &netErr) && netErr.Timeout():
		return requestTimeout(e.cfg.HTTP.ReadTimeout)
	}
	return web.NewProblem(http.StatusBadRequest, "malformed_request", "the request is not well-formed HTTP/1.1")
}

// httpLogger writes fasthttp's own messages, which are about connections, to the log.
type httpLogger struct{ log *slog.Logger }

func (l httpLogger) Printf(format string, args ...any) {
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			// Even with SecureErrorLogMessage, fasthttp quotes a malformed line of a request. That line may contain a credential.
			args[i], _, _ = strings.Cut(err.Error(), `"`)
		}
	}
	l.log.Debug("http server", "message", fmt.Sprintf(format, args...))
}
