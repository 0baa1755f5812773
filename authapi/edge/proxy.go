package edge

import (
	"cmp"
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Proxy passes the requests of one configured route on.
type Proxy interface {
	// Serve responds to a request that has paid its cost and meets the route's rule. Its error is treated like that of a handler.
	Serve(c *Call) error
	// ReadAhead fills [Call.Ahead]. room is memory for a short body. Without must, it leaves a long body alone.
	ReadAhead(c *Call, room *[]byte, must bool)
}

// RouteBodyTooLarge returns the 413 for a body that is longer than its gateway route allows.
func RouteBodyTooLarge(r *route.CompiledRoute) *web.Problem {
	return web.NewProblem(http.StatusRequestEntityTooLarge, "body_too_large", "the body is longer than this route allows").
		CausedBy(r.Setting("max_body_bytes", r.Settings.MaxBodyBytes))
}

// gateway serves a request to a route with upstreams: it charges the caller, checks the route's rule and calls the proxy.
func (e *Edge) gateway(c *Call) error {
	r := c.to.need.Route
	sent := &c.HTTP.Request.Header
	c.record.entry.Terms.Pack(&requestlog.Terms{Via: requestlog.ViaGateway, Method: sent.Method(), ContentLength: int64(sent.ContentLength())})
	if c.to.need.Rule == route.PreflightRule { // browsers send it without a credential, and the application responds to it
		if err := cmp.Or(c.takePreflight(), c.permitProxied()); err != nil {
			return err
		}
	} else if err := e.auth.authenticate(c, c.to.cost(), c.permitProxied); err != nil {
		c.noteRefusedPreflight(err)
		return err
	}
	if err := c.checkClient(); err != nil {
		return err
	}
	e.noteMisdirected(c, r)
	row := meter.Request{Outcome: state.UsageAdmitted}
	c.describeUsage(&row)
	c.Admission().AwaitUpstream(e.cfg.Meter, &row, r.Tagger != nil, e.cfg.Clock)
	if c.body.state == bodyAnnounced {
		return errAdmitted
	}
	return c.forward()
}

// forward gives an admitted request to the proxy of its route.
func (c *Call) forward() error { return c.routing.gateways[c.to.need.Route].proxy.Serve(c) }

// longestBody returns the most bytes that the body of a request to a gateway route can have.
func longestBody(h *fasthttp.RequestHeader, r *route.CompiledRoute) int64 {
	if n := h.ContentLength(); n != -1 {
		return int64(max(n, 0))
	}
	return r.Settings.MaxBodyBytes // it comes in chunks
}

// permitProxied returns why a request to a gateway route must not go to an upstream.
func (c *Call) permitProxied() error {
	r, need := c.to.need.Route, c.to.need.Rule
	if need == nil || string(c.HTTP.Method()) == http.MethodConnect {
		return web.MethodNotAllowed(r.Allow()).CausedBy(r.MethodsSetting())
	}
	if err := c.guardRoute(c.HTTP.Request.Header.Host()); err != nil {
		return err
	}
	if err := c.caller().permitRule(need); err != nil {
		lacksCredential := c.Principal.Method == credential.MethodAnonymous && !need.Anonymous
		if lacksCredential && c.edge.servesElsewhere(c.HTTP.URI()) {
			return noCredentialOnThisHost().CausedBy(web.NewSetting("api_hosts", c.edge.cfg.HTTP.APIHosts))
		}
		return err
	}
	if int64(c.HTTP.Request.Header.ContentLength()) > r.Settings.MaxBodyBytes {
		return RouteBodyTooLarge(r)
	}
	return nil
}

// Introduce sets the headers that tell an upstream who asks: the identity, a forwarded token, the request id and X-Forwarded-*.
func (e *Edge) Introduce(c *Call, h web.HeaderSetter) {
	c.setIdentity(h)
	if c.forwardsToken() {
		c.setAuthorization(h)
	}
	h.SetCanonical(web.HeaderRequestID, c.id.bytes())
	e.cfg.Acceptor.SetForwarded(h, c.HTTP, c.Header, &c.Client, c.buf.scratch[:0])
}
