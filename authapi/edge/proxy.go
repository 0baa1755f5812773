package edge

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"net/http"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/edge/conn"
	"sluice/authapi/internal/header"
	"sluice/authapi/issuer"
	"sluice/authapi/policy/route"
	"sluice/authapi/usage/meter"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Proxy passes the requests of one configured route on.
type Proxy interface {
	// Serve answers a request that has paid its cost and meets the route's rule. Its error is answered like that of a handler.
	Serve(c *Call) error
}

// RouteBodyTooLarge returns the 413 for a body that is longer than its gateway route allows.
func RouteBodyTooLarge(r *route.CompiledRoute) *web.Problem {
	return web.NewProblem(http.StatusRequestEntityTooLarge, "body_too_large", "the body is longer than this route allows").
		CausedBy(r.Setting("max_body_bytes", r.Settings.MaxBodyBytes))
}

// gateway serves a request to a route with upstreams: it charges the caller, checks the route's rule and calls the proxy.
func (e *Edge) gateway(c *Call, r *route.CompiledRoute) error {
	c.enterRoute(r)
	c.toUpstream = true
	need := c.need.Rule
	cost := int64(1)
	if need != nil {
		cost, c.open = need.Cost, need.Anonymous
	}
	permit := func() error { return c.permitProxied(r, need) }
	if need == route.PreflightRule {
		if err := cmp.Or(c.takePreflight(), permit()); err != nil {
			return err
		}
	} else if err := e.auth.authenticate(c, cost, permit); err != nil {
		return err
	}
	e.noteMisdirected(c, r)
	row := meter.Request{Outcome: state.UsageAdmitted}
	c.describeUsage(&row)
	c.Admission().AwaitUpstream(e.cfg.Meter, &row, r.Tagger != nil, e.clock)
	if c.asking {
		return errAdmitted
	}
	return c.routing.gateways[r].proxy.Serve(c)
}

// longestBody returns the most bytes that the body of a request to a gateway route can have.
func (c *Call) longestBody() int64 {
	if n := c.HTTP.Request.Header.ContentLength(); n != -1 {
		return int64(max(n, 0))
	}
	return c.need.Route.Settings.MaxBodyBytes // it comes in chunks
}

// permitProxied returns why a request to a gateway route must not go to an upstream. need is nil if no rule covers it.
func (c *Call) permitProxied(r *route.CompiledRoute, need *route.Rule) error {
	if need == nil || string(c.HTTP.Method()) == http.MethodConnect {
		return web.MethodNotAllowed(r.Allow()).CausedBy(r.MethodsSetting())
	}
	if err := c.guardRoute(c.HTTP.Request.Header.Host()); err != nil {
		return err
	}
	if err := c.permitRule(need); err != nil {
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

// enterRoute makes the call count for a route with upstreams, and gives its answer the route's CORS headers.
func (c *Call) enterRoute(r *route.CompiledRoute) {
	c.route, c.target, c.places, c.pages = c.routing.gateways[r].row, c.need.Counted, r.Places, r.CORS
}

// gatewayRoute returns the gateway route of a request and its rule, or nil. It sets c.need.
func (e *Edge) gatewayRoute(c *Call) (*route.CompiledRoute, *route.Rule) {
	var params [maxParams][]byte
	end, n := e.target(c, c.forwardedHost(), &params)
	if end != nil || n.Bad != nil || n.Route == nil || n.Route.Upstreams == nil {
		return nil, nil
	}
	c.need = n
	return n.Route, n.Rule
}

// Introduce sets the headers that tell an upstream who asks: the identity, the request id and X-Forwarded-*.
func (e *Edge) Introduce(c *Call, h web.HeaderSetter) {
	c.setIdentity(h)
	h.SetCanonical(web.HeaderRequestID, c.id.bytes())
	e.acceptor.SetForwarded(h, c.HTTP, c.Header, &c.Client, c.scratch[:0])
}

// Pass remembers why a request was admitted, for a connection that outlives the request. It is not safe for concurrent use.
type Pass struct {
	// What the request said, to be judged again when the result may have changed.
	handshake *fasthttp.RequestHeader
	from      conn.Client
	owner     string // as the upstream was told
	// How long the result holds.
	live    uint64 // policy.Set.Seq
	known   bool   // the client showed a credential; epoch and validTo belong to it
	epoch   uint64
	validTo int64         // Unix milliseconds
	foreign *issuer.Token // nil unless the credential is of another issuer

	token   *credential.Bearer // nil unless the pass outlasts the expiry of its token
	routing *routing           // nil unless the pass keeps the settings that have admitted it
}

// NewPass returns the pass of an admitted WebSocket.
func (c *Call) NewPass() *Pass {
	p := c.newPass()
	p.Detach()
	return p
}

func (c *Call) newPass() *Pass {
	p := &Pass{handshake: &c.HTTP.Request.Header, from: c.Client.Detached(), owner: c.Principal.Owner, live: c.Settings.Seq()}
	if c.Credential != nil {
		p.known, p.epoch, p.validTo = true, c.Credential.Epoch, c.Credential.ValidTo
		p.foreign = c.Principal.Foreign
	}
	return p
}

// NewTransferPass returns the pass of an upload or a response. Its token may expire, because a client cannot renew the token of a
// running request. It keeps the present settings, because the request cannot simply be sent again.
//
// Most transfers end before their pass is used. So the pass refers to the request's header, until Detach is called.
func (c *Call) NewTransferPass() *Pass {
	p := c.newPass()
	if c.Credential != nil && !c.Credential.IsKey() {
		p.token = credential.BearerOf(c.Credential)
	}
	p.routing = c.routing
	return p
}

// Detach gives p its own copy of the request's header.
func (p *Pass) Detach() {
	own := new(fasthttp.RequestHeader)
	p.handshake.CopyTo(own)
	p.handshake = own
}

// FollowSettings makes new settings apply to p.
func (p *Pass) FollowSettings() { p.routing = nil }

// StillAdmits reports whether the request of p would still be admitted. It spends nothing, and looks only at what may have
// changed. If this node cannot tell, the result is true. leads reports whether the route that now covers the path leads to the
// same place, and whether that is final.
func (e *Edge) StillAdmits(p *Pass, now time.Time, epoch uint64, leads func(next *route.CompiledRoute, path []byte) (same, final bool)) bool {
	if e.blocked(p.from.Addr, now) {
		return false
	}
	routes := cmp.Or(p.routing, e.routing.Load())
	set := routes.live
	if set.Seq() == p.live && p.credentialHolds(now, epoch) {
		return true
	}
	var ctx fasthttp.RequestCtx
	p.handshake.CopyTo(&ctx.Request.Header)
	c := &Call{edge: e, routing: routes, Settings: set, HTTP: &ctx, Now: now, Client: p.from, attempt: attempt{Principal: credential.Anonymous}}
	c.Header = new(header.Request)
	c.Header.Read(&ctx.Request.Header)
	matched, rule := e.gatewayRoute(c)
	if matched == nil || rule == nil {
		return false
	}
	same, final := leads(matched, ctx.Request.URI().PathOriginal())
	if !same {
		return false
	}
	c.route, c.target, c.places = routes.gateways[matched].row, matched, matched.Places
	var refused *web.Problem
	c.sent, refused = e.auth.readCredential(c)
	if refused != nil {
		return false
	}
	secret := c.sent.text
	if c.sent.byCookie() && !p.known { // the handshake passed as anonymous, and stays so
		secret = nil
	}
	var validTo int64
	if secret != nil {
		cred, err := e.lookUpAgain(c, p, secret)
		var bad *web.Problem
		switch {
		case errors.As(err, &bad), errors.Is(err, credential.ErrUnknown):
			return false
		case err != nil:
			return true
		}
		if cred.CheckUse(c.Client.Addr) != nil || cred.Principal.Owner != p.owner {
			return false
		}
		c.Principal, c.Credential = cred.Principal, cred
		validTo = cred.ValidTo
	}
	var foreign *web.Problem
	if c.permitRule(rule) != nil || errors.As(c.guardRoute(ctx.Request.Header.Host()), &foreign) {
		return false
	}
	p.known, p.epoch, p.validTo = secret != nil, epoch, validTo
	p.foreign = c.Principal.Foreign
	if final {
		p.live = set.Seq()
	}
	return true
}

// credentialHolds reports whether nothing has happened that may have ended the credential of p.
func (p *Pass) credentialHolds(now time.Time, epoch uint64) bool {
	if !p.known {
		return true
	}
	// An issuer replaces its keys as a routine, so that says nothing about a token that has expired anyway.
	withdrawn := p.foreign != nil && p.foreign.Withdrawn() && !p.token.Expired(now)
	return epoch == p.epoch && now.UnixMilli() < p.validTo && !withdrawn
}

// lookUpAgain returns what the credential of p is now. It never waits. The errors are those of [credential.Store.Lookup].
func (e *Edge) lookUpAgain(c *Call, p *Pass, secret []byte) (*credential.Entry, error) {
	hash := sha256.Sum256(secret)
	if p.token.Expired(c.Now) {
		return e.credentials.LookupBearer(c.Settings, p.token, c.Now)
	}
	if cred := e.credentials.Remembered(&c.key, &hash, c.Settings, c.Now); cred != nil {
		return cred, nil
	}
	cred, err := e.credentials.Lookup(c.Settings, secret, hash, c.sent.keyOnly(), c.Now)
	if errors.Is(err, issuer.ErrMustAsk) {
		return e.credentials.Renew(c.Settings, p.foreign, secret, hash, c.Now)
	}
	return cred, err
}
