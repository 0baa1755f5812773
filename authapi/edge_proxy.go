package authapi

import (
	"bytes"
	"net/http"
)

func errLargeRouteBody() *Problem {
	return problem(http.StatusRequestEntityTooLarge, "body_too_large", "the body is longer than this route takes")
}

// gateway is the whole of a request to a configured route that has an upstream: the caller's limit, what the route's
// rule needs, and the upstream's answer.
func (c *call) gateway(r *configured) error {
	c.route, c.target, c.left, c.pages = r.row, c.need.counted, r.left, r.cors
	if r.cors != nil {
		c.origin = bytes.Clone(c.ctx.Request.Header.PeekBytes(headerOrigin)) // trailers may come beside the answer
	}
	need := c.need.rule
	cost := int64(1)
	if need != nil {
		cost, c.open = need.cost, need.anonymous
	}
	if need == preflightRule {
		if err := c.takeDocument(); err != nil {
			return err
		}
	} else if err := c.authenticate(cost); err != nil {
		return err
	}
	if need == nil || string(c.ctx.Method()) == http.MethodConnect {
		p := problem(http.StatusMethodNotAllowed, "method_not_allowed", "this path does not take the method; Allow lists those that it takes")
		p.Allow = r.allow()
		return p
	}
	if err := c.permitRule(need); err != nil {
		return err
	}
	if int64(c.ctx.Request.Header.ContentLength()) > r.maxBody {
		return errLargeRouteBody()
	}
	if c.asking {
		return errAdmitted
	}
	return c.proxy(r)
}

// handleGateway stands in the rows of configured routes, which are run by gateway.
func handleGateway(c *call) error { return errNotFound() }

// gatewayRoute finds the gateway route that a request is for, and what it needs there; nil for none.
func (c *call) gatewayRoute() (*configured, *rule) {
	var params [maxParams][]byte
	end, n := c.srv.target(c.live, c.ctx, c.forwardedHost(), &params)
	if end != nil || n.bad != nil || n.route == nil || n.route.upstreams == nil {
		return nil, nil
	}
	return n.route, n.rule
}
