package edge

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge/conn"
	"sluice/authapi/internal/header"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/requestlog"
	"sluice/authapi/web"
)

// Call is one request on its way through a handler. It lives as long as the handler: nothing in it, and no bytes of
// the request, may be kept afterwards.
type Call struct {
	// Handlers read these fields and do not change them.
	HTTP      *fasthttp.RequestCtx
	Header    *header.Request // the request's headers; HTTP.Request.Header is only for the method, the target, Host and the length
	Settings  *policy.Set     // from the beginning of the request to its end
	Now       time.Time       // read once per request
	RequestID string          // "" in checks, documents, gateway routes and Lean routes
	ClientIP  string          // canonical text of the client's address; "" if RequestID is ""
	Client    conn.Client
	// attempt has the fields Principal and Credential.
	attempt

	edge    *Edge
	routing *routing
	params  [maxParams]string // values of the pattern's {…}, in order

	headers  *header.Request // what Header points to, unless the call borrows those of another; reused with the call
	id       requestID
	key      credential.Buffer // holds Principal and Credential of a cached API key
	asked    *Description      // set only in a check that did not come over HTTP
	decision *policy.Decision  // reused with the call; if it is empty, there are no limit headers
	// page: the answer is one of the console's files.
	page        bool
	claimedAddr bool // see policy.Request.Claimed
	noDraw      bool // see policy.Request.NoDraw
	onBehalf    bool // the request is one that a service describes; route is that of the service's call
	// proxied: the answer is an upstream's.
	proxied bool
	tag     string // of the request in usage
	// asking: the client of a gateway route waits for 100 Continue. waiting: the request is admitted and waits for its body.
	asking, waiting bool
	raw             [maxParams][]byte
	body            []byte // the body, once it has been read
	unread          error  // why it could not be read
	scratch         []byte
	picker          headerPicker // a local variable would escape to the heap
	decoded         []byte       // holds the user name and the password of HTTP Basic; reused with the call
	// traced holds the request's span and none of its bytes; nil if the request is not traced.
	traced      context.Context
	entry       *requestlog.Entry // reused with the call
	openRecord  *OpenRecord       // nil unless the answer goes on after the handler
	checkStatus atomic.Int32      // in the last record of a check that the call carries, or 0; checks may overlap
	unreadable  bool              // the request could not be parsed
	described   bool              // entry has the method, host and path of the request that a check describes
	settles     bool              // entry has the customer and the costs of a hold
	clientGone  bool
	// stripe selects the counters that the call writes to. It stays the same when the call is reused.
	stripe uint8
}

// attempt is what a call finds out under one version of the settings. If the settings change before the request is admitted,
// [Call.again] discards all of it. So a field belongs here if a second attempt must not see its value.
type attempt struct {
	Principal  *credential.Principal
	Credential *credential.Entry // nil for anonymous

	route *Route
	// target is the configured route of the request, or of the request that a check describes; nil for none.
	target *route.CompiledRoute
	// need is what a request to a gateway route, or the one that a check describes, has to meet.
	need route.Requirement
	// denial is why the caller may not make the request, or nil.
	denial error
	// guarded is nil unless Guard has refused the request.
	guarded *guardRefusal
	// hold is nil unless a service asks for one.
	hold *policy.Hold
	// stated is the cost that a service states, or 0.
	stated int64
	// trust says which limits take stated and hold.
	trust policy.Trust
	// pages are the route's own CORS rules, if it has any.
	pages *web.CORS
	// fingerprint identifies the credential that was sent, even an invalid one. It is 0 if none was read.
	fingerprint uint64
	// failedKey is the key that was sent, if it is known but was not accepted.
	failedKey *web.Concern
	sent      sentCredential
	// places says where the route has credentials. describedQuery is the query of the request that a check describes.
	places         *route.Places
	describedQuery []byte

	open        bool // target lets requests without a credential pass
	unrouted    bool // neither a configured route nor one of the API covers the path
	toUpstream  bool // the gateway passes the request on, if it is admitted
	usedKey     bool // the credential is a key, and its limits have admitted the request
	unfunded    bool // a balance has refused the request, whatever the status of the answer
	fromConsole bool // the console calls the API, so its cookies count
	closeAfter  bool // the connection ends with this response

	tokenExpired bool // the credential is a genuine token that has expired
}

// Handler answers a call. An error becomes problem+json through [web.ProblemOf]. Return a *web.Problem for the client's
// mistakes, and any other error for failures of the node.
type Handler func(c *Call) error

// Context returns a context that bounds what a handler waits for. Its deadline counts from now.
// No command that is proposed with it can raise the cluster's level.
func (c *Call) Context() (context.Context, context.CancelFunc) {
	parent := c.traced
	if parent == nil {
		parent = context.Background()
	}
	return context.WithTimeout(cluster.WithLevelGuard(parent, cluster.KeepLevel), c.edge.cfg.HandlerTimeout)
}

var callPool = sync.Pool{New: func() any {
	return &Call{
		headers: new(header.Request), scratch: make([]byte, 0, 256), decision: new(policy.Decision), entry: new(requestlog.Entry),
		stripe: uint8(callsMade.Add(1)),
	}
}}

var callsMade atomic.Uint32

// beginCall begins the call of a request, and reads its headers.
func (e *Edge) beginCall(ctx *fasthttp.RequestCtx) *Call {
	c := e.acquireCall()
	c.HTTP, c.Header = ctx, c.headers
	c.Header.Read(&ctx.Request.Header)
	return c
}

// acquireCall returns a call without a request. It reads the server's clock, never ctx.Time, which in ExpectHandler and
// ErrorHandler may be the time of the previous request.
func (e *Edge) acquireCall() *Call {
	c := callPool.Get().(*Call)
	c.edge, c.Now = e, e.clock()
	c.use(e.routing.Load())
	c.Principal = credential.Anonymous
	return c
}

// again resets c to its state before dispatch, with the settings now in force. Nothing is written before a request is admitted.
func (c *Call) again() {
	c.decision.Reset()
	c.use(c.edge.routing.Load())
	c.attempt = attempt{Principal: credential.Anonymous}
}

func (c *Call) release() {
	scratch, decision := c.scratch[:0], c.decision
	decision.Reset()
	c.entry.Reset()
	*c = Call{headers: c.headers, scratch: scratch, decoded: c.decoded[:0], decision: decision, entry: c.entry, stripe: c.stripe}
	callPool.Put(c)
}

// Param returns the value of the pattern's i-th named segment.
func (c *Call) Param(i int) string { return c.params[i] }

// use makes the call follow these settings.
func (c *Call) use(r *routing) { c.routing, c.Settings = r, r.live }

// CloseAfter ends the connection after this answer.
func (c *Call) CloseAfter() { c.closeAfter = true }

// SetProxied marks the answer as an upstream's, so that it gets none of the API's headers for browsers.
func (c *Call) SetProxied() { c.proxied = true }

// Traced returns a context with the request's span, or nil if the request is not traced. The context may outlive the call.
func (c *Call) Traced() context.Context { return c.traced }
