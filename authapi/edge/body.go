package edge

import (
	"cmp"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/policy/param"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// bodyState says how far a request's body has come.
type bodyState uint8

const (
	bodyFollows   bodyState = iota // the client sends it without being asked, or has sent it
	bodyAnnounced                  // the client of a gateway route waits for 100 Continue
	bodyAwaited                    // that request is admitted, and waits for its body
	bodyBroken                     // it could not be read to its end, so the start of the next request is unknown
)

// requestBody is the body of a request.
type requestBody struct {
	state bodyState
	bytes []byte // once it has been read
	err   error  // why it could not be read

	reading *reading // nil unless a limit has asked for a value in it
}

// resume says that the request no longer waits for its body.
func (b *requestBody) resume() {
	if b.state == bodyAwaited {
		b.state = bodyFollows
	}
}

// read reads the body and can be called only once. A streamed body is appended to room. timeout is the setting http.read_timeout.
func (b *requestBody) read(request *fasthttp.Request, room []byte, timeout time.Duration) ([]byte, error) {
	bytes, err := readPayload(request, room)
	if err != nil && !errors.Is(err, errBodyTooLarge) {
		b.state = bodyBroken
	}
	if errors.Is(err, errRequestTimeout) {
		return nil, requestTimeout(timeout)
	}
	return bytes, err
}

// Body reads the request's body, up to web.MaxBody bytes. Later calls return the same result. The bytes are valid until the
// handler returns.
func (c *Call) Body() ([]byte, error) {
	b := &c.body
	if b.bytes == nil && b.err == nil {
		b.bytes, b.err = c.ReadBody(nil)
	}
	return b.bytes, b.err
}

// ReadBody reads the body and can be called only once. A streamed body is appended to room.
func (c *Call) ReadBody(room []byte) ([]byte, error) {
	return c.body.read(&c.HTTP.Request, room, c.edge.cfg.HTTP.ReadTimeout)
}

// requestTimeout returns the 408 of a request that has not arrived in time.
func requestTimeout(after time.Duration) *web.Problem {
	return errRequestTimeout.CausedBy(web.NewSetting("http.read_timeout", after))
}

// Decode reads the body into v, a pointer to a struct, by the rules of [web.DecodeJSON].
func (c *Call) Decode(v any) error {
	b, err := c.Body()
	if err != nil {
		return err
	}
	if err := c.CheckBodyHeaders(); err != nil {
		return err
	}
	return web.DecodeJSON(b, v)
}

// DecodeOptional is like Decode, but accepts an empty body and then leaves v unchanged.
func (c *Call) DecodeOptional(v any) error {
	b, err := c.Body()
	if err != nil || web.IsBlank(web.TrimBOM(b)) {
		return err
	}
	return c.Decode(v)
}

// CheckBodyHeaders returns a problem if the headers declare anything but uncompressed JSON.
func (c *Call) CheckBodyHeaders() error { return checkJSONHeaders(c.Header) }

// DecodeForm reads the body as application/x-www-form-urlencoded, by the rules of [web.ParseForm].
func (c *Call) DecodeForm() (map[string]string, error) {
	if err := checkFormHeaders(c.Header); err != nil {
		return nil, err
	}
	b, err := c.Body()
	if err != nil {
		return nil, err
	}
	return web.ParseForm(b)
}

// This part gives the limits the values in the body of a request to a gateway route. The body is read only when a policy asks, which is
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
