package edge

import (
	"io"
	"net/http"
	"time"

	"sluice/authapi/policy/param"
	"sluice/authapi/web"
)

// This file gives the limits the values in the body of a request to a gateway route. The body is read only when a policy asks, which is
// after the caller has shown its permission.

// Ahead is the part of a body that was read before the request was admitted. The upstream must get it first.
type Ahead struct {
	// Bytes may be the call's memory, unless Whole is set.
	Bytes []byte
	// Whole is set for a long body, which counts against a bound until it is closed. Whoever takes it sets the field to nil.
	Whole io.ReadCloser
	// Complete means that Bytes is the whole body.
	Complete bool
	// Problem says why the body cannot be read. It refuses the request only if an enforced policy needs a value.
	Problem *web.Problem
}

// Ahead returns what has been read of the request's body.
func (c *Call) Ahead() *Ahead { return &c.body.ahead }

// staleAfter is how long reading a body may take before the request is judged again. Its credential may have been revoked meanwhile.
const staleAfter = 10 * time.Millisecond

var errUnasked = web.NewProblem(http.StatusBadRequest, "malformed_request", "a limit depends on a value in the body: send it without Expect")

// bodyValues implements route.Body.
type bodyValues Call

// Value implements route.Body.
func (v *bodyValues) Value(path string, must bool) param.Value {
	c := (*Call)(v)
	ahead := c.Ahead()
	if c.body.state == bodyAnnounced { // the settings have just changed, or only another reading of the path has the policy
		return param.Value{Unclear: errUnasked}
	}
	if !ahead.Complete && ahead.Problem == nil {
		c.routing.gateways[c.to.need.Route].proxy.ReadAhead(c, &c.buf.ahead, must)
		if took := c.edge.clock().Sub(c.Now); took > staleAfter && len(ahead.Bytes) > 0 && ahead.Complete {
			c.body.tookLong = true
		}
	}
	switch {
	case ahead.Problem != nil:
		return param.Value{Unclear: ahead.Problem}
	case !ahead.Complete:
		return param.Value{Unclear: errBodyTooLarge} // only for a shadow policy, so nobody gets it
	}
	return c.buf.document.Find(ahead.Bytes, path)
}
