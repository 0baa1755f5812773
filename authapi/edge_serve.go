package authapi

import (
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"runtime/debug"

	"github.com/valyala/fasthttp"

	"sluice/authapi/conn"
	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// newHTTP returns the server of the public API. Serve it on a listener of the gate.
func (s *edge) newHTTP() *fasthttp.Server {
	server := s.baseServer()
	server.Handler, server.ErrorHandler = s.handle, s.handleBroken
	server.ExpectHandler, server.HeaderReceived = s.expect, headerReceived
	server.MaxRequestBodySize, server.StreamRequestBody = web.MaxBody, true
	server.Concurrency = 2 * s.cfg.MaxConns // never reached: the gate is the bound
	return server
}

// NewOpenServer returns a server that gives every request to handle, without credentials, limits or trusted proxies. A body of more than maxBytes is
// refused with the detail tooLarge.
func (s *edge) NewOpenServer(handle handler, maxBytes int, tooLarge string) *fasthttp.Server {
	run := func(ctx *fasthttp.RequestCtx, handle handler) {
		c := s.acquireCall(ctx)
		defer c.finish()
		c.newRequestID()
		c.client = s.gate.Direct(ctx)
		if err := handle(c); err != nil {
			c.fail(err)
		}
	}
	server := s.baseServer()
	server.MaxRequestBodySize, server.Concurrency = maxBytes, s.cfg.MaxConns
	server.Handler = func(ctx *fasthttp.RequestCtx) { run(ctx, handle) }
	server.ErrorHandler = func(ctx *fasthttp.RequestCtx, err error) {
		run(ctx, func(c *call) error {
			c.closeAfter = true
			p := s.brokenProblem(err)
			if errors.Is(err, fasthttp.ErrBodyTooLarge) {
				return web.NewProblem(p.Status, p.Code, tooLarge)
			}
			return p
		})
	}
	return server
}

// baseServer returns a server with the settings that all listeners share.
func (s *edge) baseServer() *fasthttp.Server {
	return &fasthttp.Server{
		ReadBufferSize:               s.cfg.MaxHeader,
		WriteBufferSize:              4 << 10,
		ReadTimeout:                  s.cfg.ReadTimeout,
		WriteTimeout:                 s.cfg.WriteTimeout,
		IdleTimeout:                  s.cfg.IdleTimeout,
		MaxRequestsPerConn:           10_000,
		DisablePreParseMultipartForm: true,
		NoDefaultServerHeader:        true,
		NoDefaultContentType:         true,
		SecureErrorLogMessage:        true,
		CloseOnShutdown:              true,
		Logger:                       httpLogger{s.log},
	}
}

// handle is every request that could be read.
func (s *edge) handle(ctx *fasthttp.RequestCtx) {
	c := admitted(ctx)
	if c != nil {
		defer c.finish()
		if err := c.routing.gateways[c.need.Route].proxy.Serve(c); err != nil {
			c.fail(err)
		}
		return
	}
	c = s.acquireCall(ctx)
	defer c.finish()
	if err := s.serve(c); err != nil {
		c.fail(err)
	}
}

var errPanic = errors.New("handler panicked")

// finish ends a call: it turns a panic into a 500, sets what every response carries and lets the call be used again.
func (c *call) finish() {
	if r := recover(); r != nil {
		c.edge.log.Error("handler panicked", "panic", fmt.Sprint(r), "route", c.pattern(), "stack", string(debug.Stack()), c.logIDs())
		c.waiting = false
		c.fail(errPanic)
	}
	if c.waiting {
		return // for its body; handle goes on with it
	}
	c.ctx.Response.Header.SetCanonical(web.HeaderRequestID, c.idBuf[:c.idLen])
	c.decision.WriteHeaders(&c.ctx.Response.Header, c.now.Unix(), c.edge.cfg.DebugHeader)
	if !c.proxied {
		c.edge.browsers.writeSecurity(c)
	}
	if !c.proxied || c.pages != nil {
		c.edge.browsers.writeCORS(c)
	}
	n := c.ctx.Request.Header.ContentLength()
	if n > 0 && conn.LeavesBody(c.ctx.Conn()) {
		c.closeAfter = true
	}
	if c.closeAfter {
		c.ctx.SetConnectionClose()
	}
	// A client that was too slow has been waited for.
	if (c.closeAfter || n > conn.LingerBody || n == -1) && c.ctx.Response.StatusCode() != http.StatusRequestTimeout {
		conn.Linger(c.ctx.Conn())
	}
	c.edge.requests.note(c)
	c.endSpan()
	c.release()
}

// pattern names the route for the log; never the path, which may hold anything.
func (c *call) pattern() string {
	if c.route == nil {
		return ""
	}
	return c.route.method + " " + c.route.pattern
}

// serve is one request, from the beginning once more where what changes live did before it was admitted.
func (s *edge) serve(c *call) error {
	c.newRequestID() // first, so that even a panic has one
	c.client = s.gate.Client(c.ctx)
	if !c.client.Trusted {
		s.gate.NoteStranger(c.ctx, c.now)
	}
	c.takeRequestID()
	s.beginSpan(c)
	s.holdUntilStart(c)
	err := s.dispatch(c)
	for errors.Is(err, policy.ErrMoved) {
		c.again()
		err = s.dispatch(c)
	}
	return err
}

// dispatch finds the route, spends from the caller's limit, checks what the route needs, and runs it.
func (s *edge) dispatch(c *call) error {
	path := c.ctx.Request.URI().PathOriginal()
	var bad *Problem
	var end *endpoint
	var configured *policy.Matched
	misread := web.Misreadable(&c.ctx.Request)
	switch rest, envoy := envoyRest(path); {
	case misread != "":
		c.closeAfter = true
		bad = web.NewProblem(http.StatusBadRequest, "malformed_request", misread)
	case envoy:
		// What follows is a description, which is checked as such.
		end = s.router.find(path[:len(path)-len(rest)], &c.raw)
	default:
		end, c.need = s.target(c.live, c.ctx, s.gate.ForwardedHost(c.ctx, &c.client), &c.raw)
		configured, bad = c.need.Route, c.need.Bad
	}
	if end != nil {
		c.route = end.pick(c.ctx.Method())
	}
	hostless := misread == "" && len(c.ctx.Request.Header.Host()) == 0 // as balancers ask, and then routes for one host do not count
	if (bad == nil || hostless) && c.route == nil && string(c.ctx.Method()) == http.MethodOptions {
		if c.route = s.ping(path); c.route != nil && bad != nil {
			bad, configured = nil, nil
		}
	}
	switch {
	case bad != nil:
		return c.reject(bad)
	case s.browsers.preflight(c, end, configured):
		return s.browsers.answerPreflight(c)
	case configured != nil && configured.Upstreams != nil:
		return s.gateway(c, configured)
	case c.route == nil:
		if err := s.auth.authenticate(c, 1); err != nil {
			return err
		}
		if end == nil {
			return web.NotFound()
		}
		return web.MethodNotAllowed(end.allow)
	case c.route.layer == layerNone:
		return c.route.handle(c)
	case c.route.layer == layerDocuments:
		if err := c.takeDocument(); err != nil {
			return err
		}
		if err := c.checkQuery(); err != nil {
			return err
		}
		return c.route.handle(c)
	case c.route.verify != 0:
		return s.verify(c)
	}
	if err := s.auth.authenticate(c, c.route.cost); err != nil {
		return err
	}
	if c.byCookie {
		if err := s.browsers.checkCSRF(c, c.principal.SessionID); err != nil {
			return err
		}
	}
	if err := c.permit(); err != nil {
		return err
	}
	if err := c.checkQuery(); err != nil {
		return err
	}
	if c.route.lean {
		return c.route.handle(c)
	}
	c.requestID = string(c.idBuf[:c.idLen])
	c.clientIP = c.client.Addr.String()
	for i := range c.raw {
		c.params[i] = string(c.raw[i])
	}
	return c.route.handle(c)
}

// takeRequestID takes a trusted proxy's X-Request-Id where it is sane, so that one id follows a request through all logs.
func (c *call) takeRequestID() {
	if c.client.Trusted {
		if id := c.ctx.Request.Header.PeekBytes(web.HeaderRequestID); len(id) > 0 && len(id) <= web.RequestIDMax && web.IsToken(id) {
			c.idLen = copy(c.idBuf[:], id)
		}
	}
}

// newRequestID makes an id of 120 random bits, which need not be secret.
func (c *call) newRequestID() {
	c.idLen = 24
	for i := 0; i < c.idLen; i += 12 {
		bits := rand.Uint64()
		for j := range 12 {
			c.idBuf[i+j] = web.Crockford[bits&31]
			bits >>= 5
		}
	}
}

// handleBroken answers what could not be read as a request; the connection closes after it. It shows the anonymous
// policy of the peer and spends nothing: the headers that would say more may not have been read.
func (s *edge) handleBroken(ctx *fasthttp.RequestCtx, err error) {
	c := s.acquireCall(ctx)
	defer c.finish()
	c.closeAfter = true // as fasthttp does
	c.newRequestID()
	c.client = s.gate.Direct(ctx)
	c.decide().GatherUnreadable()
	c.decision.Peek()
	c.fail(s.brokenProblem(err))
}

// brokenProblem says what is wrong with what could not be read as a request.
func (s *edge) brokenProblem(err error) *Problem {
	var small *fasthttp.ErrSmallBuffer
	var netErr net.Error
	switch {
	case errors.As(err, &small):
		return web.NewProblem(http.StatusRequestHeaderFieldsTooLarge, "headers_too_large",
			fmt.Sprintf("the request's first line and headers are longer than %d bytes", s.cfg.MaxHeader))
	case errors.Is(err, fasthttp.ErrBodyTooLarge):
		return errBodyTooLarge
	case errors.As(err, &netErr) && netErr.Timeout():
		return errRequestTimeout
	}
	return web.NewProblem(http.StatusBadRequest, "malformed_request", "the request is not well-formed HTTP/1.1")
}

// httpLogger gives fasthttp's own messages, which are about connections, to the log.
type httpLogger struct{ log *slog.Logger }

func (l httpLogger) Printf(format string, args ...any) {
	l.log.Debug("http server", "message", fmt.Sprintf(format, args...))
}
