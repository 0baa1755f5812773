package edge

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/credential"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/web/header"
	"sluice/raftfsm/state"
)

// Call is one request on its way through a handler. It lives as long as the handler: nothing in it, and no bytes of
// the request, may be kept afterwards.
type Call struct {
	// Handlers read these fields and do not change them.
	HTTP      *fasthttp.RequestCtx
	Header    *header.Request  // the request's headers; HTTP.Request.Header is only for the method, the target, Host and the length
	Settings  *policy.Settings // from the beginning of the request to its end
	Now       time.Time        // read when the request comes, and again after a wait
	RequestID string           // "" in checks, documents, gateway routes and Lean routes
	ClientIP  string           // canonical text of the client's address; "" if RequestID is ""
	Client    conn.Client
	// attempt has the fields Principal and Credential.
	attempt

	edge     *Edge
	routing  *routing
	id       requestID
	decision *policy.Decision // reused with the call; if it is empty, there are no limit headers
	// traced holds the request's span and none of its bytes; nil if the request is not traced.
	traced context.Context
	// watcher is that of [Call.Watch], or nil.
	watcher replica.Watcher
	// changes is nil until [Call.Context] is called.
	changes *replica.Changes
	// wait is nil unless an attempt has failed for something that may come back. delay is the time from the request's arrival to Now.
	wait  *waiting.Request
	delay time.Duration

	// delivery is reused with the call. It is nil in a call that spends nothing.
	delivery    *delivery
	billsAtOnce bool

	described describedRequest
	body      requestBody
	response  response
	record    record
	buf       buffers
}

// attempt is what a call finds out under one version of the settings and of the state. If the request is judged again,
// [Call.again] discards all of it. So a field belongs here if a second attempt must not see its value.
type attempt struct {
	Principal  *credential.Principal
	Credential *credential.Entry // nil for anonymous

	to           destination
	sent         sentCredential
	statedCost   statedCost
	checkResults checkResults
	// handled means that a handler has begun. It may have read the body, so the request cannot wait and begin again.
	handled bool
}

// buffers is the memory that a call reuses, so that a request allocates nothing.
type buffers struct {
	headers *header.Request   // what Call.Header points to, unless the call borrows those of another
	key     credential.Buffer // holds Principal and Credential of a cached API key
	scratch []byte
	decoded []byte       // holds the user name and the password of HTTP Basic
	picker  headerPicker // a local variable would escape to the heap
	stripe  uint8        // selects the counters that the call writes to
}

// Handler responds to a call. An error becomes problem+json through [web.ProblemOf]. Return a *web.Problem for the client's
// mistakes, and any other error for failures of the node.
type Handler func(c *Call) error

// Context returns a context that bounds what a handler waits for. Its deadline counts from now.
// No command that is proposed with it can raise the cluster's level.
func (c *Call) Context() (context.Context, context.CancelFunc) {
	parent := c.traced
	if parent == nil {
		parent = context.Background()
	}
	if c.watcher != nil {
		parent = replica.WithWatcher(parent, c.watcher)
	}
	if c.changes == nil {
		c.changes = new(replica.Changes)
	}
	parent = replica.WithChanges(parent, c.changes)
	return context.WithTimeout(replica.WithLevelGuard(parent, replica.KeepLevel), c.edge.cfg.HandlerTimeout)
}

// Propose calls [replica.Client.Propose] with a new [Call.Context].
func (c *Call) Propose(cmd state.Command) (state.Result, error) {
	ctx, cancel := c.Context()
	defer cancel()
	return c.edge.cfg.Cluster.Propose(ctx, cmd)
}

// Watch makes w watch the commands that are proposed with a later [Call.Context].
func (c *Call) Watch(w replica.Watcher) { c.watcher = w }

var callPool = sync.Pool{New: func() any {
	return &Call{
		decision: new(policy.Decision), delivery: new(delivery), record: record{entry: new(requestlog.Entry)},
		buf: buffers{headers: new(header.Request), scratch: make([]byte, 0, 256), stripe: uint8(callsMade.Add(1))},
	}
}}

var callsMade atomic.Uint32

// beginCall begins the call of a request, and reads its headers.
func (e *Edge) beginCall(ctx *fasthttp.RequestCtx) *Call {
	c := e.acquireCall()
	c.receive(ctx)
	return c
}

func (c *Call) receive(ctx *fasthttp.RequestCtx) {
	c.HTTP, c.Header = ctx, c.buf.headers
	c.Header.Read(&ctx.Request.Header)
}

// acquireCall returns a call without a request. It reads the server's clock, never ctx.Time, which in ExpectHandler and
// ErrorHandler may be the time of the previous request.
func (e *Edge) acquireCall() *Call {
	c := callPool.Get().(*Call)
	e.prepare(c)
	return c
}

func (e *Edge) prepare(c *Call) {
	c.edge, c.Now = e, e.cfg.Clock()
	c.use(e.routing.Load())
	c.Principal = credential.Anonymous
}

// again resets c to its state before dispatch, with the settings now in force. Nothing is written before a request is admitted.
func (c *Call) again() {
	c.decision.Reset()
	c.record.entry.Setting = ""
	c.use(c.edge.routing.Load())
	c.attempt = attempt{Principal: credential.Anonymous}
}

func (c *Call) release() {
	c.clear()
	callPool.Put(c)
}

// clear keeps only the buffers.
func (c *Call) clear() {
	decision, delivery, entry := c.decision, c.delivery, c.record.entry
	headers, scratch, decoded, stripe := c.buf.headers, c.buf.scratch[:0], c.buf.decoded[:0], c.buf.stripe
	if r := c.body.reading; r != nil {
		r.release()
	}
	decision.Reset()
	entry.Reset()
	*c = Call{}
	c.decision, c.delivery, c.record.entry = decision, delivery, entry
	c.buf.headers, c.buf.scratch, c.buf.decoded, c.buf.stripe = headers, scratch, decoded, stripe
}

// Pattern returns the route's method and pattern for the log. The path is never logged, because it may contain anything.
func (c *Call) Pattern() string {
	if c.to.route == nil {
		return ""
	}
	return c.to.route.Method + " " + c.to.route.Pattern
}

// Param returns the value of the pattern's i-th named segment.
func (c *Call) Param(i int) string { return string(c.to.params[i]) }

// use makes the call follow these settings.
func (c *Call) use(r *routing) { c.routing, c.Settings = r, r.live }

// CloseAfter ends the connection after this response.
func (c *Call) CloseAfter() { c.response.closeAfter = true }

// SetProxied marks the response as an upstream's, so that it gets none of the API's headers for browsers.
func (c *Call) SetProxied() { c.response.source = sourceUpstream }

// Traced returns a context with the request's span, or nil if the request is not traced. The context may outlive the call.
func (c *Call) Traced() context.Context { return c.traced }
