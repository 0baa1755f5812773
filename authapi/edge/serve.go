package edge

import (
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"

	"github.com/valyala/fasthttp"

	"sluice/authapi/web"
	"sluice/authapi/web/header"
)

// This file runs the stages of a request, in order:
//
//  1. [Edge.serve] finds out the client's address. It holds the request while the node starts, and refuses it while the node is
//     unavailable (lifecycle.go).
//  2. [Edge.classify] finds out what the request is (classify.go). It has no side effects.
//  3. [Edge.dispatch] admits the request or refuses it, and runs its handler. If the node cannot decide yet, or the settings change
//     meanwhile, the request begins at the second stage again (wait.go).
//  4. [Call.finish] completes the response, and counts and records the request.
//
// [authenticator.authenticate] decides each request whose credential counts (authenticate.go). It reads the credential
// (sentcredential.go), checks the permission (permit.go, require.go), and spends from the caller's limits (layers.go, decide.go). It serves
// [Edge.serveAPI], the gateway (proxy.go) and the forward-auth check (verify.go, forwardauth.go). Three more files have its rules for
// cookies and CORS (browser.go), for the console (console.go), and for other issuers' tokens (authenticate.go). A sign-out needs only a
// genuine token of its session (authenticate.go).
//
// Five more ways in do not begin at [Edge.handle]:
//
//   - If the client of a gateway route waits for 100 Continue, the stages run before it sends its body (body.go). Other requests
//     get their 100 Continue unchecked, and then begin at [Edge.handle].
//   - A check over gRPC begins at [Edge.CheckDescribed] (described.go), and goes on like a check over HTTP. The gRPC listener has
//     authenticated the proxy.
//   - A service asks about its own client with [Call.OnBehalf] (onbehalf.go). The service's own call has passed [Edge.serveAPI].
//   - A WebSocket or a long transfer stays admitted as long as [Edge.StillAdmits] says so (pass.go).
//   - A server from [Edge.NewOpenServer] checks nothing (server.go). It serves only Gubernator's calls, and only to internal addresses.

// handle serves every request that could be read.
func (e *Edge) handle(ctx *fasthttp.RequestCtx) {
	if c := admitted(ctx); c != nil { // it has passed all checks in body.go, and its body follows now
		defer c.finish()
		if err := c.forward(); err != nil {
			c.fail(err)
		}
		return
	}
	c := e.beginCall(ctx)
	defer c.finish()
	if err := e.serve(c); err != nil {
		c.fail(err)
	}
}

// serve runs one request.
func (e *Edge) serve(c *Call) error {
	c.id.generate() // first, so that even a panic has one
	// The address comes before all else. Blocks and limits apply to it, and only a trusted proxy's headers may be believed.
	c.Client = e.cfg.Acceptor.Client(c.HTTP, c.Header)
	if c.Client.Trusted {
		c.id.takeFromProxy(c.Header.Get(header.XRequestID))
	} else {
		e.cfg.Acceptor.NoteUntrusted(c.HTTP, c.Header)
	}
	e.beginSpan(c)
	// A node that has not started may lack the newest settings and revocations. So the wait comes before any route is chosen.
	if err := e.holdUntilStart(c); err != nil {
		return err
	}
	if e.defersToFresh(c) {
		// A 503 would count as a failure of this node, in the proxy and in the metrics.
		askForRetry(&c.HTTP.Response, http.StatusMisdirectedRequest)
		return nil
	}
	return c.judge((*Edge).dispatch)
}

// dispatch admits or refuses a request by its kind, and runs its handler.
func (e *Edge) dispatch(c *Call) error {
	c.to = e.classify(c.arrival())
	if !c.Client.Trusted && !c.to.isProbe() {
		e.cfg.Acceptor.WatchPeer(c.Header, &c.Client, c.Now)
	}
	switch to := &c.to; to.kind {
	// These are always refused.
	case KindBlocked:
		return c.refuseAddress(errBlocked())
	case KindOutside:
		return c.refuseAddress(to.problem)
	case KindInvalid:
		c.response.closeAfter = c.response.closeAfter || to.misframed
		return c.rejectUnread(to.problem)
	case KindUnrouted, KindWrongMethod: // a limit pays for the error, so that nobody can search for paths free of charge
		return e.auth.authenticate(c, 1, func() error { return to.problem })

	// These are admitted without a credential. None of them reaches an application.
	case KindProbe:
		return to.route.Handle(c)
	case KindPreflight:
		return e.respondToPreflight(c)
	case KindDocument:
		if err := c.takeDocument(); err != nil {
			return err
		}
		if err := to.route.checkQuery(c.HTTP.URI()); err != nil {
			return err
		}
		return to.route.Handle(c)
	case KindReport: // its handler spends from the limit; see [Call.OpenReport]
		c.RequestID, c.ClientIP = string(c.id.bytes()), c.Client.Addr.String()
		c.handled = true
		return to.route.Handle(c)

	// These must meet the rule of a configured route. A check that describes no request has no rule, so it admits anonymous callers
	// unless its query forbids that.
	case KindGateway:
		return e.gateway(c)
	case KindCheck:
		return e.verify(c)

	// These must have what Route.Auth and Route.Scope require, or end a session (Route.EndsSession).
	case KindAPI, KindConsole:
		return e.serveAPI(c)
	}
	return fmt.Errorf("no stage serves a request of kind %d", c.to.kind)
}

// serveAPI admits a call of Sluice's own API, and runs its handler.
func (e *Edge) serveAPI(c *Call) error {
	r := c.to.route
	if err := e.auth.authenticate(c, 1, c.permit); err != nil {
		return err
	}
	// The query and the body come after the permission, so that a refused caller learns nothing from their errors.
	if err := r.checkQuery(c.HTTP.URI()); err != nil {
		return err
	}
	if r.Creates {
		if err := c.Credential.Payer.SpendCreating(e.cfg.Limits, c.Now); err != nil {
			return err
		}
	}
	if !r.Lean {
		c.RequestID, c.ClientIP = string(c.id.bytes()), c.Client.Addr.String()
	}
	c.handled = true
	return r.Handle(c)
}

var errPanic = errors.New("handler panicked")

// finish ends a call: it turns a panic into a 500, sets what every response carries and releases the call for reuse.
func (c *Call) finish() {
	if r := recover(); r != nil {
		c.edge.cfg.Logger.Error("handler panicked", "panic", fmt.Sprint(r), "route", c.Pattern(), "stack", string(debug.Stack()), c.LogIDs())
		c.body.resume()
		c.fail(errPanic)
	}
	if c.body.state == bodyAwaited {
		return // handle continues when the body arrives
	}
	c.refuseIfLeft()
	c.HTTP.Response.Header.SetCanonical(web.HeaderRequestID, c.id.bytes())
	c.end(c.HTTP.Response.StatusCode()) // before the limit headers, which show what is left after a refund
	c.writeLimitHeaders()
	if c.respondsForApplication() {
		c.VaryByCredential()
	}
	c.edge.writeForBrowsers(c)
	c.response.closeAfter = c.response.closeAfter || c.edge.releases(c)
	c.response.endConnection(c.HTTP, c.body.state == bodyBroken, c.to.maxBody())
	now := c.edge.cfg.Clock()
	c.edge.count(c, now)
	if response := &c.HTTP.Response; !response.IsBodyStream() && !c.HTTP.IsHead() && c.described.asked == nil {
		c.record.entry.Bytes = int64(len(response.Body()))
	}
	if c.fillRecord(c.HTTP.Response.StatusCode()) {
		c.sendOnStream()
		c.addRecord(now)
	}
	c.endSpan()
	c.deliver()
	c.release()
}
