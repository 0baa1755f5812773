package edge

import (
	"cmp"
	"errors"
	"net/http"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/web"
)

// The steps of a request whose client waits for 100 Continue before it sends the body (RFC 9110, section 10.1.1).

// expect is fasthttp's ExpectHandler. It refuses a body that will not be read before the client sends it. A request to a
// gateway route goes through all its checks here.
func (e *Edge) expect(ctx *fasthttp.RequestCtx) int {
	if isForwardAuth(ctx.Request.Header.RequestURI()) {
		e.handle(ctx) // which reads no body
		return ctx.Response.StatusCode()
	}
	if _, envoy := envoyRest(ctx.Request.URI().PathOriginal()); !envoy {
		c := e.beginCall(ctx)
		to := e.match(c.arrival(), nil)
		set := c.Settings
		c.release()
		if r := to.gatewayRoute(); r != nil {
			if set.ReadsBody(cmp.Or(to.need.Counted, r)) && int64(ctx.Request.Header.ContentLength()) <= r.Settings.MaxBodyBytes {
				return http.StatusContinue // its limits cannot decide without the body
			}
			return e.admitBeforeBody(ctx)
		} else if to.end != nil {
			if r := to.end.Pick(ctx.Method()); r != nil && r.Layer == LayerReports {
				return http.StatusContinue
			}
		}
	}
	if ctx.Request.Header.ContentLength() <= web.MaxBody {
		return http.StatusContinue
	}
	e.handle(ctx) // responds without reading the body
	return ctx.Response.StatusCode()
}

// errAdmitted means that the request has passed and the client may send its body.
var errAdmitted = errors.New("admitted")

type admittedKey struct{}

// waitingCall is an admitted call that waits for its body.
type waitingCall Call

// Close implements io.Closer. fasthttp calls it if the connection ends before handle has taken the call.
func (c *waitingCall) Close() error {
	call := (*Call)(c)
	call.Admission().Finish(policy.Ending{Kind: policy.Failed})
	call.end(http.StatusBadRequest)
	call.NoteClientGone()
	call.endRecord(http.StatusBadRequest, call.edge.cfg.Clock())
	conn.NoteRecorded(call.HTTP.Conn()) // fasthttp goes on to report the missing body as a request that it could not read
	return nil
}

// admitBeforeBody checks a request to a gateway route before the client sends its body. If the request passes, status is 100 and the call
// waits for handle. Otherwise status is that of the response.
func (e *Edge) admitBeforeBody(ctx *fasthttp.RequestCtx) (status int) {
	e.ask(ctx)
	if ctx.UserValue(admittedKey{}) != nil {
		return http.StatusContinue
	}
	return ctx.Response.StatusCode() // read after finish, which may have turned a panic into a 500
}

// ask stores the call in ctx if the request passes. Otherwise it writes the response.
func (e *Edge) ask(ctx *fasthttp.RequestCtx) {
	c := e.beginCall(ctx)
	defer c.finish()
	c.body.state = bodyAnnounced
	switch err := e.serve(c); {
	case errors.Is(err, errAdmitted):
		c.body.state = bodyAwaited
		ctx.SetUserValue(admittedKey{}, (*waitingCall)(c))
	case err != nil:
		c.fail(err)
	}
}

// admitted returns the call that admitBeforeBody has stored in ctx, or nil.
func admitted(ctx *fasthttp.RequestCtx) *Call {
	c, _ := ctx.UserValue(admittedKey{}).(*waitingCall)
	if c != nil {
		ctx.RemoveUserValue(admittedKey{}) // does not call Close
		c.body.resume()
	}
	return (*Call)(c)
}

// headerReceived is the HTTP library's HeaderReceived.
func headerReceived(h *fasthttp.RequestHeader) fasthttp.RequestConfig {
	if h.ContentLength() > 0 && isForwardAuth(h.RequestURI()) {
		return fasthttp.RequestConfig{ReadTimeout: conn.UnaskedBody}
	}
	// fasthttp reads up to 8 KiB of a body before it calls the handler, but no more than this. Only the handler knows how long the
	// client may take, and whose request has stalled.
	return fasthttp.RequestConfig{MaxRequestBodySize: 1}
}
