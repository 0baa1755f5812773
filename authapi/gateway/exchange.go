package gateway

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
	"sluice/authapi/gateway/chatusage"
	"sluice/authapi/gateway/readahead"
	"sluice/authapi/policy/route"
)

// maxEvictions bounds the transfers that end for one request. A freed place is rarely taken by another request first.
const maxEvictions = 3

// maxSends is how often upstreams may receive one request. If the request kills its worker, each further time kills another one
// (RFC 9110, section 9.2.2).
const maxSends = 2

// exchange is one request's way to an upstream and back. It may go on after the handler, as long as the response's body or a tunnel
// does, so it holds nothing that dies with the call.
type exchange struct {
	gateway *Gateway
	route   *proxy
	conn    net.Conn
	body    *uploadReader             // nil if there is no body or a short one
	billing *billing                  // nil unless the request's Admission is kept
	chat    *chatusage.Request        // nil unless the gateway asks for the usage; it reads the body
	ahead   *readahead.Buffer[holder] // nil unless chat reads a compressed upload
	whole   io.ReadCloser             // nil unless a limit has read a long body
	scheme  string                    // that upstreams are told the client uses
	prefix  string                    // what strip_prefix has removed, if the route's path is a template
	up      *upstream                 // of the present attempt; nil between attempts
	sent    bool                      // the upstream of the present attempt may have received the request
	sends   uint8                     // how often upstreams may have received it
	reached bool                      // the upstream of any attempt may have handled it
	dropped bool                      // the last upstream that may have received it has closed or reset the connection before the end of a header
	reused  bool                      // the present attempt's last connection came from the pool
	late    bool                      // the route's timeout has passed, and the last attempt's connection still waits for the response
	stale   bool                      // the last attempt has failed on a reused connection, before the response's first byte

	known      bool    // the caller has a credential
	costIsRead bool    // an enforced policy reads its cost from the response, which must then run to its end unless it is a subscription
	obscured   bool    // chat is set, and a header may give the body another meaning than chat has found
	events     *stream // nil unless the response is an event stream

	traced context.Context // as edge.Call.Traced

	once      sync.Once
	place     atomic.Pointer[upstream] // against whose max_requests the exchange counts, or nil
	held      *holding                 // in the holdings of place, or nil; upstreams.mu guards it
	delivered atomic.Int64             // bytes of a response that is buffered or goes on after the handler

	idle *idleTimer // nil until a body is streamed; only the handler sets it

	mu     sync.Mutex      // guards what follows
	cause  error           // why the exchange was cancelled; nil until then
	peer   *upstreamConn   // the last connection that it has used
	due    time.Time       // zero until the first call of deadline
	ctx    context.Context // nil until the first call of context
	stop   context.CancelFunc
	ended  bool
	relays bool             // see beginRelay
	record *edge.OpenRecord // nil unless it waits for the end
	// writePause is how long the client may take nothing of the response after the upload has moved. It is zero if that does not help.
	writePause time.Duration

	// For watch.go.
	watching      *time.Timer // runs check; nil if the exchange is not watched
	pass          *edge.Pass  // nil unless check follows the caller's access
	downloadBegan time.Time   // zero until the response's body is being written
	gone          bool        // the client has hung up
	wasSlow       bool        // slowUploads may have the exchange
}

var exchanges = sync.Pool{New: func() any { return new(exchange) }}

// newExchange begins an exchange. The caller must call end.
func (g *Gateway) newExchange(c *edge.Call, r *proxy) *exchange {
	x := exchanges.Get().(*exchange)
	*x = exchange{gateway: g, route: r, conn: c.HTTP.Conn(), traced: c.Traced(), known: c.Credential != nil}
	if x.known {
		conn.Vouch(x.conn)
	}
	if c.Admission().Kept() {
		x.follow(c)
	}
	return x
}

// end is endWith for the cause that cancel was given, if any.
func (x *exchange) end() { x.endWith(x.cancelled()) }

// endWith releases everything. failure is why the client has not got the whole response, or nil. Only the first call counts. Other
// goroutines than the exchange's own call cancel, unless it is a tunnel.
func (x *exchange) endWith(failure error) {
	x.once.Do(func() {
		x.mu.Lock()
		x.ended = true
		x.unwatchLocked()
		record, wasSlow := x.record, x.wasSlow
		x.mu.Unlock()
		x.cancel(errEnded)
		x.billing.finish(false)
		if x.idle != nil {
			x.idle.stop()
		}
		if x.body != nil {
			x.body.stop()
		}
		if x.ahead != nil {
			_ = x.ahead.Close()
		}
		if x.whole != nil {
			_ = x.whole.Close()
		}
		if wasSlow {
			x.route.pool.slowUploads.Delete(x)
		}
		if x.events != nil {
			x.gateway.streams.remove(x.events)
		}
		x.leaveUpstream()
		if record != nil {
			x.endRecord(record, failure)
		}
	})
}

// keepRecordOpen makes the request's record wait for the end of the exchange. Another goroutine may have ended it already.
func (x *exchange) keepRecordOpen(c *edge.Call) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if !x.ended {
		x.record = c.KeepRecordOpen()
	}
}

func (x *exchange) endRecord(record *edge.OpenRecord, failure error) {
	transfer := edge.Transfer{Bytes: x.delivered.Load()}
	switch {
	case failure == nil, errors.Is(failure, errEnded), errors.Is(failure, errSubscriptionEnded):
	case errors.Is(failure, errClientGone):
		transfer.ClientLeft = !x.events.subscribes() // a subscription has no other end
	default:
		transfer.Cut = x.problemOf(failure)
	}
	record.End(transfer)
}

// leaveUpstream frees the exchange's place at an upstream, if it has one.
func (x *exchange) leaveUpstream() {
	if u := x.place.Swap(nil); u != nil {
		x.route.pool.leave(x, u)
	}
}

// cancel interrupts whatever waits for the upstream, or for a client that does not read. Only the first cause counts. It may be called
// from any goroutine.
func (x *exchange) cancel(cause error) {
	x.mu.Lock()
	if x.cause == nil {
		x.cause = cause
		if x.relays {
			conn.LimitGain(x.conn, 0)
		}
		if !x.ended && !x.downloadBegan.IsZero() {
			_ = x.conn.SetWriteDeadline(time.Now().Add(lastWrite)) // fails only if the connection is closed
		}
	}
	peer, stop := x.peer, x.stop
	x.mu.Unlock()
	if peer != nil {
		peer.abort(x)
	}
	if stop != nil {
		stop()
	}
}

// cancelled returns the cause that cancel was given, or nil.
func (x *exchange) cancelled() error {
	x.mu.Lock()
	defer x.mu.Unlock()
	return x.cause
}

// wasQuick reports whether a short request has got a short response at once, on an idle connection. No timer, goroutine or stream knows
// such an exchange, so it can be reused after its end.
func (x *exchange) wasQuick(out *outgoing) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	short := x.body == nil && out.response.body == nil && !out.upgrade
	return short && x.billing == nil && x.watching == nil && x.ctx == nil && x.cause == nil
}

// context returns a context that cancel ends. Most exchanges never need one.
func (x *exchange) context() context.Context {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.ctx == nil {
		x.ctx, x.stop = context.WithCancel(context.Background())
		if x.cause != nil {
			x.stop()
		}
	}
	return x.ctx
}

// send sends the request, with retries, and leaves the response in out. It returns the last attempt's error. If no attempt was
// made, the error is a *web.Problem.
func (x *exchange) send(c *edge.Call, out *outgoing) error {
	p := x.route.pool
	var tried uint64
	var last error
	for attempt := 0; ; attempt++ {
		began := x.gateway.cfg.Clock()
		u, index, full := x.choose(c, began, tried)
		if u == nil {
			switch {
			case last != nil:
				return last
			case full != 0:
				x.gateway.upstreamsBusy.Add(1)
				x.route.noteFull(c, "max_requests", p.maxRequests, p.filler(full))
				return errTooManyRequests
			}
			return errBadGateway()
		}
		if attempt > 0 {
			p.retried.Add(1)
		}
		x.up, c.Entry().Upstream = u, u.URL
		x.place.Store(u)
		if attempt == 0 && out.needsUsage {
			x.askForUsage(c, out) // only now, so that max_requests bounds the bodies that are read ahead
		}
		status, err := x.try(out, u)
		now := x.gateway.cfg.Clock()
		what := x.outcomeOf(err)
		if what != outcomeAbandoned && !x.stale {
			u.streak.note(status, err, now)
		}
		if p.note(c, u, what, x.stale, x.sent, now) {
			x.gateway.cfg.Logger.Warn("upstream ejected", "route", x.route.Name, "upstream", u.URL, "error", err)
		}
		if err == nil {
			if x.body != nil {
				x.body.responded()
			}
			u.took.Observe(0, now.Sub(began))
			return nil
		}
		if x.late { // the upstream is still at work
			return err
		}
		x.up = nil
		x.leaveUpstream()
		last = err
		if attempt >= p.retries || !x.retriable(out, what) {
			return err
		}
		tried |= 1 << index
	}
}

// choose is upstreams.pick for the request's caller. If the upstreams are full, it makes room if it can.
func (x *exchange) choose(c *edge.Call, now time.Time, tried uint64) (u *upstream, index int, full uint64) {
	p := x.route.pool
	var order []uint8
	if x.route.Settings.Sticky {
		var buf [route.MaxUpstreams]uint8
		order = p.rank(callerOf(c), buf[:0])
	}
	for evictions := 0; ; evictions++ {
		u, index, full = p.pick(c, now, tried, order)
		if full == 0 || evictions == maxEvictions {
			return u, index, full
		}
		if !x.route.evictSlowUpload(full) && !x.route.evictResponse(c, full) {
			return u, index, full
		}
	}
}

// try is one attempt. A server may close an idle connection at any time (RFC 9112, section 9.5). So a stale connection counts neither
// against the upstream's health nor as a request that it has handled, and the request gets a new one without using up a retry.
func (x *exchange) try(out *outgoing, u *upstream) (status int, err error) {
	endSpan := x.traceAttempt(out, u)
	out.encode(u)
	r := x.roundTrip(out, u, x.sends == 0)
	x.stale = r.silent && x.reused && x.cancelled() == nil && x.outcomeOf(r.err) == outcomeFailed
	if x.stale && x.repeatable(out) {
		r, x.stale = x.roundTrip(out, u, false), false
	}
	if x.sent && !x.stale {
		x.reached = true
	}
	if r.err == nil { // after a timeout, the connection may still be writing the response
		status = out.response.status
	} else if cause := x.cancelled(); cause != nil {
		r.err = cause // it says more than that a connection was closed
	}
	endSpan(status, r.err)
	return status, r.err
}

// repeatable reports whether the request may be sent again after a failure.
func (x *exchange) repeatable(out *outgoing) bool {
	if !x.sent {
		return true
	}
	return x.sends < maxSends && x.idempotent(out)
}

// idempotent reports whether a request can be sent twice. A long body is streamed, so it is there only once.
func (x *exchange) idempotent(out *outgoing) bool {
	return x.body == nil && out.methodIn(http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete)
}

// roundTrip sends out.message and the body on one connection, and waits for the response's header. reuse allows an idle
// connection.
func (x *exchange) roundTrip(out *outgoing, u *upstream, reuse bool) result {
	x.sent = false
	c, err := x.connect(out, u, reuse)
	if err != nil {
		return result{err: err}
	}
	x.mu.Lock()
	x.peer = c
	cause := x.cause
	x.mu.Unlock()
	switch {
	case cause != nil:
		c.abort(x)
	case x.body != nil:
		x.sent = true
		go x.upload(c, bytes.Clone(out.message), out.length)
	default:
		// If the write fails, the read fails too, or it finds a response that the upstream sent before it closed.
		n, err := c.conn.Write(out.message)
		x.sent = n > 0 || err == nil
		if err == nil {
			c.completed()
		}
	}
	r := <-out.responded
	x.late = r.late
	if x.sent {
		x.sends++
		x.dropped = r.err != nil && r.connectionFailed() && x.cancelled() == nil && x.outcomeOf(r.err) == outcomeFailed
	}
	return r
}

// connect begins the request on an idle connection or on a new one.
func (x *exchange) connect(out *outgoing, u *upstream, reuse bool) (*upstreamConn, error) {
	x.reused = false
	if cause := x.cancelled(); cause != nil {
		return nil, cause
	}
	now := x.gateway.cfg.Clock()
	for reuse {
		c := u.conns.take()
		if c == nil {
			break
		}
		mayBeClosing := now.Sub(c.idleSince).Abs() >= safeIdle && !x.idempotent(out)
		if mayBeClosing || now.Sub(c.opened).Abs() >= maxConnAge {
			c.close()
		} else if c.begin(x, out, x.responseDue()) {
			x.reused = true
			return c, nil
		}
	}
	x.noteWaiting(out)
	c, err := u.conns.dial(x.context())
	if err != nil {
		return nil, err
	}
	c.opened = now
	c.begin(x, out, x.responseDue())
	go c.readResponses()
	return c, nil
}

// responseDue returns the deadline for the response to a request that is sent now. With a long body it is zero: upload sets it.
func (x *exchange) responseDue() time.Time {
	if x.body != nil {
		return time.Time{}
	}
	return x.deadline()
}

// deadline returns the time by which the client must get a header. The first call starts the route's timeout. All
// attempts share it, because a balancer in front waits only a little longer before it takes this node for dead.
func (x *exchange) deadline() time.Time {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.due.IsZero() {
		x.due = time.Now().Add(x.route.pool.timeout)
	}
	return x.due
}

// outcomeOf classifies an attempt that ended with err.
func (x *exchange) outcomeOf(err error) outcome {
	if err == nil {
		return outcomeResponded
	}
	var netErr net.Error
	switch cut, isCutoff := errors.AsType[*cutoff](err); {
	case errors.Is(err, errClientGone), errors.Is(err, errEnded), errors.Is(err, errSubscriptionEnded), x.wasCut(), x.body.failure() != nil:
		return outcomeAbandoned
	case isCutoff:
		return cut.outcome
	case errors.As(err, &netErr) && netErr.Timeout():
		return outcomeTimeout
	}
	return outcomeFailed
}

// retriable reports whether another upstream may get the request. A sent request that timed out is not retried, because that
// would double the load on slow upstreams. A body or a WebSocket handshake is sent again only after a stale connection.
func (x *exchange) retriable(out *outgoing, what outcome) bool {
	switch {
	case what == outcomeAbandoned:
		return false
	case !x.sent:
		return true
	case what == outcomeTimeout, out.length != 0, out.upgrade:
		return false
	}
	return x.repeatable(out)
}

// traceAttempt starts the span of an attempt and adds it to the request's headers. The returned function ends the span.
// If this node does not record the request, the headers stay as they are. A parent that is marked as not sampled would stop the
// application from recording its own trace.
func (x *exchange) traceAttempt(out *outgoing, u *upstream) func(status int, err error) {
	if x.traced == nil || !trace.SpanContextFromContext(x.traced).IsSampled() {
		return func(int, error) {}
	}
	ctx, span := x.gateway.cfg.Tracer.Start(x.traced, "upstream "+x.route.Name, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
		attribute.String("http.request.method", edge.MethodName(out.method)), attribute.String("sluice.route", x.route.Name),
		attribute.String("server.address", u.Host),
	))
	out.changing.Del("Tracestate") // of a trace that may be another one
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(out.changing))
	return func(status int, err error) {
		if err != nil {
			span.SetStatus(codes.Error, "no answer") // the error may hold addresses
		} else {
			span.SetAttributes(attribute.Int("http.response.status_code", status))
			if status >= http.StatusInternalServerError {
				span.SetStatus(codes.Error, "")
			}
		}
		span.End()
	}
}
