package edge

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
	"sluice/authapi/internal/header"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// NewServer returns the server of the public API. Serve it on a listener of the acceptor.
func (e *Edge) NewServer() *fasthttp.Server {
	server := e.baseServer()
	server.Handler, server.ErrorHandler = e.handle, e.ifUsed(e.handleBroken)
	server.ExpectHandler, server.HeaderReceived = e.inTime(e.expect), headerReceived
	server.MaxRequestBodySize, server.StreamRequestBody = web.MaxBody, true
	server.Concurrency = 2 * e.cfg.HTTP.MaxConns // never reached: the acceptor enforces the limit
	return server
}

// NewOpenServer returns a server that gives every request to handle, without credentials, limits or trusted proxies. A body of
// more than maxBytes is refused with the detail tooLarge.
func (e *Edge) NewOpenServer(handle Handler, maxBytes int, tooLarge string) *fasthttp.Server {
	run := func(ctx *fasthttp.RequestCtx, handle Handler) {
		c := e.beginCall(ctx)
		defer c.finish()
		c.id.generate()
		c.Client = e.acceptor.Direct(ctx)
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
			c.closeAfter, c.unreadable = true, true
			p := e.brokenProblem(err)
			if errors.Is(err, fasthttp.ErrBodyTooLarge) {
				return web.NewProblem(p.Status, p.Code, tooLarge)
			}
			return p
		})
	})
	return server
}

// ifUsed returns an ErrorHandler that closes a connection without a response if no request has begun on it. A client that connected
// in advance would read a 408 as the response to its first request. It retries after a closed connection, but not after a response.
func (e *Edge) ifUsed(answer func(*fasthttp.RequestCtx, error)) func(*fasthttp.RequestCtx, error) {
	return func(ctx *fasthttp.RequestCtx, err error) {
		if conn.Unused(ctx.Conn()) {
			_ = ctx.Conn().Close() // fasthttp writes a response in any case
			return
		}
		answer(ctx, err)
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
		Logger:                       httpLogger{e.log},
	}
}

// handle serves every request that could be read.
func (e *Edge) handle(ctx *fasthttp.RequestCtx) {
	c := admitted(ctx)
	if c != nil {
		defer c.finish()
		if err := c.routing.gateways[c.need.Route].proxy.Serve(c); err != nil {
			c.fail(err)
		}
		return
	}
	c = e.beginCall(ctx)
	defer c.finish()
	if err := e.serve(c); err != nil {
		c.fail(err)
	}
}

var errPanic = errors.New("handler panicked")

// finish ends a call: it turns a panic into a 500, sets what every response carries and releases the call for reuse.
func (c *Call) finish() {
	if r := recover(); r != nil {
		c.edge.log.Error("handler panicked", "panic", fmt.Sprint(r), "route", c.Pattern(), "stack", string(debug.Stack()), c.LogIDs())
		c.waiting = false
		c.fail(errPanic)
	}
	if c.waiting {
		return // handle continues when the body arrives
	}
	c.HTTP.Response.Header.SetCanonical(web.HeaderRequestID, c.id.bytes())
	c.end(c.HTTP.Response.StatusCode())
	c.decision.WriteHeaders(&c.HTTP.Response.Header, c.Now.Unix(), c.edge.cfg.HTTP.DebugHeader)
	c.edge.writeForBrowsers(c)
	n := c.HTTP.Request.Header.ContentLength()
	if n > 0 && conn.LeavesBody(c.HTTP.Conn()) {
		c.closeAfter = true
	}
	if c.closeAfter {
		c.HTTP.SetConnectionClose()
	}
	lastBody := n > 0 && c.HTTP.Request.Header.ConnectionClose()
	mayLeaveBody := c.closeAfter || lastBody || n > conn.LingerBody || n == -1
	// After a timeout the node does not wait for the client again.
	if mayLeaveBody && c.HTTP.Response.StatusCode() != http.StatusRequestTimeout {
		accepted := int64(web.MaxBody)
		if r := c.need.Route; r != nil && r.Upstreams != nil {
			accepted = r.Settings.MaxBodyBytes
		}
		conn.Linger(c.HTTP.Conn(), int64(n), accepted)
	}
	now := c.edge.clock()
	c.edge.count(c, now)
	c.recordAnswer(now)
	c.endSpan()
	c.release()
}

// Pattern returns the route's method and pattern for the log. The path is never logged, because it may contain anything.
func (c *Call) Pattern() string {
	if c.route == nil {
		return ""
	}
	return c.route.Method + " " + c.route.Pattern
}

// serve runs one request. If the settings change before the request is admitted, it starts again.
func (e *Edge) serve(c *Call) error {
	c.id.generate() // first, so that even a panic has one
	c.Client = e.acceptor.Client(c.HTTP, c.Header)
	if c.Client.Trusted {
		c.id.takeFromProxy(c.Header.Get(header.XRequestID))
	} else {
		e.acceptor.NoteUntrusted(c.HTTP, c.Header, c.Now)
	}
	e.beginSpan(c)
	if err := e.holdUntilStart(c); err != nil {
		return err
	}
	if e.defersToFresh(c) {
		// A 503 would count as a failure of this node, in the proxy and in the metrics.
		askForRetry(&c.HTTP.Response, http.StatusMisdirectedRequest)
		return nil
	}
	err := e.dispatch(c)
	for errors.Is(err, policy.ErrMoved) {
		c.again()
		err = e.dispatch(c)
	}
	return err
}

// dispatch finds the route, spends from the caller's limit, checks what the route needs, and runs it.
func (e *Edge) dispatch(c *Call) error {
	path := c.HTTP.Request.URI().PathOriginal()
	var bad *web.Problem
	var end *endpoint
	var configured *route.CompiledRoute
	misread := c.Header.Misreadable(&c.HTTP.Request)
	switch rest, envoy := envoyRest(path); {
	case misread != "":
		c.closeAfter = true
		bad = web.NewProblem(http.StatusBadRequest, "malformed_request", misread)
	case envoy:
		// The rest of the path belongs to the original request, and is checked with it.
		end = e.routes.Find(path[:len(path)-len(rest)], &c.raw)
	default:
		end, c.need = e.target(c, c.forwardedHost(), &c.raw)
		configured, bad = c.need.Route, c.need.Bad
	}
	if end != nil {
		c.route = end.Pick(c.HTTP.Method())
	}
	hostless := misread == "" && len(c.HTTP.Request.Header.Host()) == 0 // a load balancer's probe; routes for one host do not apply
	toGateway := bad == nil && configured != nil && configured.Upstreams != nil
	if (bad == nil || hostless) && !toGateway && c.route == nil && string(c.HTTP.Method()) == http.MethodOptions {
		if c.route = e.ping(path); c.route != nil && bad != nil {
			bad, configured = nil, nil
		}
	}
	switch {
	case e.blocked(c.Client.Addr, c.Now) && (bad != nil || c.route == nil || c.route.Layer != LayerNone):
		return e.refuseBlocked(c)
	case bad != nil:
		return c.rejectUnread(bad)
	case e.preflight(c, end, configured):
		if end == nil {
			c.target = c.need.Counted
		}
		return e.answerPreflight(c, end)
	case configured != nil && configured.Upstreams != nil:
		if c.Header.Has(header.XSluiceCall) {
			return c.rejectUnread(hiddenCall().CausedBy(web.NewSetting("api_hosts", e.cfg.HTTP.APIHosts)))
		}
		return e.gateway(c, configured)
	case c.route == nil:
		c.unrouted = end == nil
		return e.auth.authenticate(c, 1, func() error {
			if end == nil {
				return web.NotFound()
			}
			return web.MethodNotAllowed(end.Allow)
		})
	case c.route.Layer == LayerNone:
		return c.route.Handle(c)
	case c.route.Layer == LayerDocuments:
		if err := c.takeDocument(); err != nil {
			return err
		}
		if err := c.route.checkQuery(c.HTTP.URI()); err != nil {
			return err
		}
		return c.route.Handle(c)
	case c.route.Layer == LayerReports:
		c.RequestID, c.ClientIP = string(c.id.bytes()), c.Client.Addr.String()
		return c.route.Handle(c)
	case c.route.verify != 0:
		return e.verify(c)
	case !c.route.Lean && claimsConsole(c.Header):
		if bad := c.Console().vet(); bad != nil {
			return c.rejectUnread(bad)
		}
		c.fromConsole = true
	}
	if err := e.auth.authenticate(c, 1, c.permit); err != nil {
		return err
	}
	if err := c.route.checkQuery(c.HTTP.URI()); err != nil {
		return err
	}
	if c.route.Creates {
		if err := c.Credential.Payer.SpendCreating(e.limits, c.Now); err != nil {
			return err
		}
	}
	if c.route.Lean {
		return c.route.Handle(c)
	}
	c.RequestID = string(c.id.bytes())
	c.ClientIP = c.Client.Addr.String()
	for i := range c.raw {
		c.params[i] = string(c.raw[i])
	}
	return c.route.Handle(c)
}

// handleBroken responds to a request that could not be parsed, and the connection is then closed. The response shows the peer's
// anonymous limit. Nothing is spent, because the headers that identify the caller may not have been read.
func (e *Edge) handleBroken(ctx *fasthttp.RequestCtx, err error) {
	c := e.beginCall(ctx)
	defer c.finish()
	c.closeAfter = true // as fasthttp does
	c.unreadable = true
	c.id.generate()
	c.Client = e.acceptor.Direct(ctx)
	c.decide().GatherUnreadable()
	c.decision.Peek()
	c.fail(e.brokenProblem(err))
}

// brokenProblem returns the problem for a request that could not be parsed.
func (e *Edge) brokenProblem(err error) *web.Problem {
	var small *fasthttp.ErrSmallBuffer
	var netErr net.Error
	switch {
	case errors.As(err, &small):
		return web.NewProblem(http.StatusRequestHeaderFieldsTooLarge, "headers_too_large",
			fmt.Sprintf("the request's first line and headers are longer than %d bytes", e.cfg.HTTP.MaxHeader)).
			CausedBy(web.NewSetting("http.max_header_bytes", e.cfg.HTTP.MaxHeader))
	case errors.Is(err, fasthttp.ErrBodyTooLarge):
		return errBodyTooLarge
	case errors.As(err, &netErr) && netErr.Timeout():
		return e.requestTimeout()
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
