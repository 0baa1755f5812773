package authapi

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"net/http"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/conn"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// routeProxy passes the requests of one configured route on.
type routeProxy interface {
	// Serve answers a request that has paid its cost and meets the route's rule. Its error is answered like that of a handler.
	Serve(c *call) error
}

func errLargeRouteBody() *Problem {
	return web.NewProblem(http.StatusRequestEntityTooLarge, "body_too_large", "the body is longer than this route takes")
}

// gateway is the whole of a request to a configured route that has an upstream: the caller's limit, what the route's
// rule needs, and the upstream's answer.
func (s *edge) gateway(c *call, r *policy.Matched) error {
	c.route, c.target, c.left, c.pages = c.routing.gateways[r].row, c.need.Counted, r.Left, r.CORS
	if r.CORS != nil {
		c.origin = bytes.Clone(c.ctx.Request.Header.PeekBytes(web.HeaderOrigin)) // trailers may come beside the answer
	}
	need := c.need.Rule
	cost := int64(1)
	if need != nil {
		cost, c.open = need.Cost, need.Anonymous
	}
	if need == policy.PreflightRule {
		if err := c.takeDocument(); err != nil {
			return err
		}
	} else if err := s.auth.authenticate(c, cost); err != nil {
		return err
	}
	if need == nil || string(c.ctx.Method()) == http.MethodConnect {
		return web.MethodNotAllowed(r.Allow())
	}
	if err := c.permitRule(need); err != nil {
		return err
	}
	if int64(c.ctx.Request.Header.ContentLength()) > r.Settings.MaxBodyBytes {
		return errLargeRouteBody()
	}
	if c.asking {
		return errAdmitted
	}
	return c.routing.gateways[r].proxy.Serve(c)
}

// gatewayRoute finds the gateway route that a request is for, and what it needs there; nil for none.
func (s *edge) gatewayRoute(c *call) (*policy.Matched, *policy.Rule) {
	var params [maxParams][]byte
	end, n := s.target(c.live, c.ctx, s.gate.ForwardedHost(c.ctx, &c.client), &params)
	if end != nil || n.Bad != nil || n.Route == nil || n.Route.Upstreams == nil {
		return nil, nil
	}
	return n.Route, n.Rule
}

// Introduce sets the headers that tell an upstream who asks: the identity, the request id and X-Forwarded-*.
func (s *edge) Introduce(c *call, h web.HeaderSetter) {
	c.setIdentity(h)
	h.SetCanonical(web.HeaderRequestID, c.idBuf[:c.idLen])
	s.gate.SetForwarded(h, c.ctx, &c.client)
}

// pass remembers why a request was admitted, for a connection that outlives the request. It is not safe for concurrent use.
type pass struct {
	// What the request said, to be judged again when the result may have changed.
	handshake fasthttp.RequestHeader
	from      conn.Client
	// How long the result holds.
	live    uint64 // policy.Set.Seq
	known   bool   // the client showed a credential; the rest is of that
	epoch   uint64
	validTo int64 // Unix milliseconds
}

// newPass returns the pass of an admitted request.
func newPass(c *call) *pass {
	p := &pass{from: c.client.Detached(), live: c.live.Seq()}
	c.ctx.Request.Header.CopyTo(&p.handshake)
	if c.entry != nil {
		p.known, p.epoch, p.validTo = true, c.entry.Epoch, c.entry.ValidTo
	}
	return p
}

// StillAdmits reports whether the request of p would still be admitted. It spends nothing, and looks only at what may have changed. If this node
// cannot tell, the result is true. leads reports whether the route that now covers the path leads to the same place, and whether that is final.
func (s *edge) StillAdmits(p *pass, now time.Time, epoch uint64, leads func(next *policy.Matched, path []byte) (same, final bool)) bool {
	routes := s.routing.Load()
	lv := routes.live
	if lv.Seq() == p.live && (!p.known || epoch == p.epoch && now.UnixMilli() < p.validTo) {
		return true
	}
	var ctx fasthttp.RequestCtx
	p.handshake.CopyTo(&ctx.Request.Header)
	c := &call{edge: s, routing: routes, live: lv, ctx: &ctx, now: now, client: p.from, principal: credential.Anonymous}
	route, rule := s.gatewayRoute(c)
	if route == nil || rule == nil {
		return false
	}
	same, final := leads(route, ctx.Request.URI().PathOriginal())
	if !same {
		return false
	}
	c.route, c.target, c.left = routes.gateways[route].row, route, route.Left
	secret, refused := s.auth.sentCredential(c)
	if refused != nil {
		return false
	}
	var validTo int64
	if secret != nil {
		hash := sha256.Sum256(secret)
		cred := s.credentials.Remembered(&hash, lv.Seq(), now)
		if cred == nil {
			var err error
			cred, err = s.credentials.Lookup(lv, secret, hash, s.auth.meantAsKey(c, secret), now)
			var bad *Problem
			switch {
			case errors.As(err, &bad), errors.Is(err, credential.ErrUnknown):
				return false
			case err != nil:
				return true
			}
		}
		c.principal, c.entry = cred.Principal, cred
		epoch, validTo = cred.Epoch, cred.ValidTo
	}
	if c.permitRule(rule) != nil {
		return false
	}
	p.known, p.epoch, p.validTo = secret != nil, epoch, validTo
	if final {
		p.live = lv.Seq()
	}
	return true
}
