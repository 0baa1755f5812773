package edge

import (
	"io"
	"net/http"
	"sync"
	"time"

	"sluice/authapi/policy/param"
	"sluice/authapi/policy/route"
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

// Ahead returns what has been read of the request's body, or nil if no limit has asked for it.
func (c *Call) Ahead() *Ahead {
	if c.body.reading == nil {
		return nil
	}
	return &c.body.reading.Ahead
}

// reading is the memory of a request whose body a limit reads. Other requests do not pay for clearing it.
type reading struct {
	Ahead
	room     []byte // for a short body
	document param.Document
	tookLong bool // and the request has not been judged again since
}

var readings = sync.Pool{New: func() any { return new(reading) }}

func (r *reading) release() {
	if r.Whole != nil {
		_ = r.Whole.Close() // it only frees memory
	}
	r.Ahead, r.tookLong = Ahead{}, false
	r.document.Reset()
	readings.Put(r)
}

// staleAfter is how long reading a body may take before the request is judged again. Its credential may have been revoked meanwhile.
const staleAfter = 10 * time.Millisecond

var (
	errUnasked    = web.NewProblem(http.StatusBadRequest, "malformed_request", "a limit depends on a value in the body: send it without Expect")
	errNoUpstream = route.Unclear("no_route", "a limit depends on a value in the body, and only a route with an upstream reads that")
)

// InBody implements route.Details.
func (o *details) InBody(path string, must bool) param.Value {
	c := (*Call)(o)
	switch {
	case c.to.kind != KindGateway:
		return param.Value{Unclear: errNoUpstream}
	case c.body.state == bodyAnnounced: // the settings have just changed, or only another reading of the path has the policy
		return param.Value{Unclear: errUnasked}
	case c.body.reading == nil:
		c.body.reading = readings.Get().(*reading)
	}
	ahead := c.body.reading
	if !ahead.Complete && ahead.Problem == nil {
		c.routing.gateways[c.to.need.Route].proxy.ReadAhead(c, &ahead.room, must)
		ahead.tookLong = ahead.Complete && len(ahead.Bytes) > 0 && c.edge.cfg.Clock().Sub(c.Now) > staleAfter
	}
	switch {
	case ahead.Problem != nil:
		return param.Value{Unclear: ahead.Problem}
	case !ahead.Complete:
		return param.Value{Unclear: errBodyTooLarge} // only for a shadow policy, so nobody gets it
	}
	return ahead.document.Find(ahead.Bytes, path)
}
