package gateway

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/valyala/fasthttp"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/edge"
	"sluice/raftfsm/state"
)

// Why an exchange was ended from outside.
var (
	errClientGone = errors.New("the client closed its connection")
	errStalled    = errors.New("the upstream stood still for longer than the route's idle_timeout")
	errStale      = errors.New("too many kept connections turned out to be closed")
	errEnded      = errors.New("the exchange is over")
)

// maxStale is how many reused connections may turn out to be closed in one attempt. net/http tries the next connection by
// itself if that is safe.
const maxStale = 3

// exchange is one request's way to an upstream and back. It may go on after the handler, as long as the answer's body or a tunnel
// does, so it holds nothing that dies with the call.
type exchange struct {
	gateway *Gateway
	route   *proxy
	ctx     context.Context
	cancel  context.CancelCauseFunc
	conn    net.Conn
	watch   *watched
	body    *uploadReader // nil for none
	billing *billing      // nil unless the answer states a cost
	scheme  string        // that upstreams are told the client uses
	up      *upstream     // of the present attempt; nil between attempts
	// conns counts the connections of the current attempt. reused is true if the last one came from the idle pool.
	conns  int
	reused bool

	traced context.Context // as edge.Call.Traced

	once sync.Once
}

// newExchange begins an exchange. The caller must call end.
func (g *Gateway) newExchange(c *edge.Call, r *proxy) *exchange {
	x := &exchange{gateway: g, route: r, conn: c.HTTP.Conn(), traced: c.Traced()}
	x.ctx, x.cancel = context.WithCancelCause(context.Background())
	if bills := edge.DecisionOf(c).Bills(); bills != nil {
		x.billing = &billing{x: x, open: bills}
	}
	x.watch = g.hangups.watch(x.conn, func() { x.clientGone() })
	return x
}

// end releases everything. It may be called more than once, from anywhere.
func (x *exchange) end() {
	x.once.Do(func() {
		x.watch.stop()
		x.cancel(errEnded)
		if x.billing != nil {
			x.billing.settle(false)
		}
		if x.body != nil {
			x.body.stop()
		}
		if x.up != nil {
			x.route.pool.leave(x.up)
		}
	})
}

// outgoing is the part of a request that is the same for all upstreams.
type outgoing struct {
	method string
	host   string // "": the upstream's own
	path   string // as sent, without the upstream's own
	query  string
	header http.Header
	length int64 // of the body: -1 if it comes in chunks
}

// request builds the request to u.
func (x *exchange) request(ctx context.Context, out *outgoing, u *upstream) *http.Request {
	path := u.Base + out.path
	if path == "" {
		path = "/"
	}
	req := &http.Request{
		Method: out.method,
		// Opaque goes on the wire as it is. A parsed path might be written in another way than the one that was checked.
		URL:           &url.URL{Scheme: u.Scheme, Host: u.Host, Opaque: path, RawQuery: out.query},
		Host:          cmp.Or(out.host, u.Host),
		Header:        out.header,
		ContentLength: out.length,
		Proto:         "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
	}
	switch {
	case x.body != nil:
		req.Body = x.body
	case out.length == 0:
		req.Body = http.NoBody
	}
	if strings.HasPrefix(path, "//") {
		// As Opaque it would be taken for a host.
		plain, _ := url.PathUnescape(path)
		req.URL.Opaque, req.URL.Path, req.URL.RawPath = "", plain, path
	}
	return req.WithContext(ctx)
}

// send sends the request, with retries, and returns the answer or the last attempt's error. If no attempt was made, the error
// is a *web.Problem or state.ErrOverloaded.
func (x *exchange) send(out *outgoing) (*http.Response, error) {
	p := x.route.pool
	var tried uint64
	var last error
	for attempt := 0; ; attempt++ {
		u, index, busy := p.pick(x.gateway.clock(), tried)
		if u == nil {
			switch {
			case last != nil:
				return nil, last
			case busy:
				x.gateway.upstreamsBusy.Add(1)
				return nil, state.ErrOverloaded
			}
			return nil, errBadGateway()
		}
		if attempt > 0 {
			p.retried.Add(1)
		}
		x.up = u
		began := x.gateway.clock()
		resp, err := x.try(out, u)
		what := x.outcomeOf(err)
		stale := err != nil && x.reused && what == outcomeFailed
		if p.note(u, what, stale, x.gateway.clock()) {
			x.gateway.log.Warn("upstream ejected", "route", x.route.Name, "upstream", u.URL, "error", err)
		}
		if err == nil {
			if x.body != nil {
				x.body.answered()
			}
			x.gateway.timed(u.took, began)
			return resp, nil
		}
		x.up = nil
		p.leave(u)
		last = err
		if attempt >= p.retries || !x.repeatable(out, what) {
			return nil, err
		}
		if !stale {
			tried |= 1 << index
		}
	}
}

// try is one attempt.
func (x *exchange) try(out *outgoing, u *upstream) (*http.Response, error) {
	x.conns, x.reused = 0, false
	ctx, cancel := context.WithCancelCause(x.ctx)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) {
		x.conns++
		x.reused = info.Reused
		if x.conns > maxStale+1 {
			cancel(errStale)
		}
	}})
	answered := x.traceAttempt(out, u)
	resp, err := x.route.pool.transport.RoundTrip(x.request(ctx, out, u))
	answered(resp, err)
	if err != nil {
		// The cause says more than that something was cancelled.
		if cause := context.Cause(ctx); cause != nil {
			err = cause
		}
		cancel(err)
		return nil, err
	}
	return resp, nil // ctx ends with x.ctx; the body still needs it
}

// outcomeOf classifies an attempt that ended with err.
func (x *exchange) outcomeOf(err error) outcome {
	var netErr net.Error
	switch {
	case err == nil:
		return outcomeAnswered
	case errors.Is(err, errClientGone), x.body != nil && x.body.failure() != nil:
		return outcomeAbandoned
	case errors.Is(err, errStalled), errors.As(err, &netErr) && netErr.Timeout():
		return outcomeTimeout
	}
	return outcomeFailed
}

// repeatable reports whether the request may be retried: nothing was sent, or it has an idempotent method and no body. A sent
// request that timed out is not retried, because that would double the load on a slow upstream.
func (x *exchange) repeatable(out *outgoing, what outcome) bool {
	switch {
	case what == outcomeAbandoned, x.body != nil && x.body.begun():
		return false
	case x.conns == 0:
		return true
	case what == outcomeTimeout || x.body != nil || out.header.Get("Upgrade") != "":
		return false
	}
	switch out.method {
	case http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodPut, http.MethodDelete:
		return true
	}
	return false
}

// errRouteBody: the client sent more than the route takes.
var errRouteBody = errors.New("body longer than the route takes")

// errAnswerTooLarge: the upstream answered with more than the route passes on.
var errAnswerTooLarge = errors.New("answer longer than the route's max_answer_bytes")

// minUploadRate is the lowest average rate of an upload, in bytes per second.
const minUploadRate = 1 << 10

// uploadReader is the client's body on its way to the upstream. It ends with an error if the body is too long or comes too
// slowly, and remembers it, to tell it from the upstream's. The upstream may answer before it has all, so reading may go on
// beside the answer, in a goroutine of the transport's; after stop nothing is read any more.
type uploadReader struct {
	ctx   *fasthttp.RequestCtx
	src   io.Reader
	grace time.Duration // for the first bytes
	idle  time.Duration // for the upstream to take some
	last  time.Duration // for the upstream to take the last bytes and answer
	stall *time.Timer

	mu      sync.Mutex // held while reading; guards what follows
	left    int64
	read    int64
	touched bool
	waited  time.Duration // for the client
	ended   bool
	err     error

	stopping sync.Mutex // guards what follows, and orders it with the deadline and the timer
	stopped  bool
	heard    bool // there is an answer, whose body has its own timer
}

func newUploadReader(c *edge.Call, r *proxy, src io.Reader, x *exchange) *uploadReader {
	u := &uploadReader{
		ctx: c.HTTP, src: src, left: r.Settings.MaxBodyBytes, grace: x.gateway.cfg.HTTP.ReadTimeout, idle: r.Settings.IdleTimeout,
		last: r.Settings.IdleTimeout + r.pool.transport.ResponseHeaderTimeout,
	}
	u.stall = time.AfterFunc(u.idle, func() { x.cancel(errStalled) })
	u.stall.Stop()
	return u
}

// Read implements io.Reader. Only the time that the client takes counts against it, not that of a slow upstream.
func (u *uploadReader) Read(p []byte) (int, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.stall.Stop()
	u.touched = true
	switch {
	case u.err != nil:
		return 0, u.err
	case u.ended:
		return 0, io.EOF
	}
	begun := time.Now()
	if err := u.arm(begun.Add(min(u.grace+time.Duration(u.read/minUploadRate)*time.Second-u.waited, max(u.idle, u.grace)))); err != nil {
		u.err = err
		return 0, err
	}
	n, err := u.src.Read(p)
	u.waited += time.Since(begun)
	u.read += int64(n)
	if u.left -= int64(n); u.left < 0 {
		err = errRouteBody
	}
	switch {
	case err == io.EOF:
		u.ended = true
		u.expect(u.last)
	case err != nil:
		u.err = err
		return 0, err
	default:
		u.expect(u.idle)
	}
	return n, err
}

// expect gives the upstream time to take what was read.
func (u *uploadReader) expect(d time.Duration) {
	u.stopping.Lock()
	defer u.stopping.Unlock()
	if !u.stopped && !u.heard {
		u.stall.Reset(d)
	}
}

// answered stops the stall timer. An upstream that has answered need not read the rest of the body.
func (u *uploadReader) answered() {
	u.stopping.Lock()
	defer u.stopping.Unlock()
	u.heard = true
	u.stall.Stop()
}

// arm sets the deadline of the next read. After stop it returns errEnded.
func (u *uploadReader) arm(due time.Time) error {
	u.stopping.Lock()
	defer u.stopping.Unlock()
	if u.stopped {
		return errEnded
	}
	return u.ctx.SetReadDeadline(due)
}

// Close implements io.Closer. The transport calls it between attempts too, so it does nothing.
func (u *uploadReader) Close() error { return nil }

// stop ends reading, and waits for a read that is going on. The connection cannot be used for another request unless the body had
// ended.
func (u *uploadReader) stop() {
	u.stopping.Lock()
	first := !u.stopped
	u.stopped = true
	if first && !u.mu.TryLock() {
		_ = u.ctx.SetReadDeadline(time.Unix(1, 0)) // wakes the read; if it cannot be set the connection is closed already
	} else if first {
		u.mu.Unlock()
	}
	u.stall.Stop()
	u.stopping.Unlock()
	u.mu.Lock() // a read that was going on is over
	defer u.mu.Unlock()
}

// finished reports whether all of the body has been read.
func (u *uploadReader) finished() bool {
	// A read that is going on has not seen the end.
	if !u.mu.TryLock() {
		return false
	}
	defer u.mu.Unlock()
	return u.ended
}

// begun reports whether reading the body has begun.
func (u *uploadReader) begun() bool {
	if !u.mu.TryLock() {
		return true // a read is in progress
	}
	defer u.mu.Unlock()
	return u.touched
}

// failure returns the error from reading the client's body, or nil.
func (u *uploadReader) failure() error {
	if !u.mu.TryLock() {
		return nil
	}
	defer u.mu.Unlock()
	if errors.Is(u.err, errEnded) {
		return nil
	}
	return u.err
}

// downloadReader is the upstream's body on its way to the client. Whenever there is something to write, the client gets the
// whole write timeout again to take it.
type downloadReader struct {
	x     *exchange
	src   io.ReadCloser
	left  int64 // of the answer's limit; negative for none
	stall *time.Timer
	// ctx gets its write deadline moved; nil if the answer is held back.
	ctx  *fasthttp.RequestCtx
	err  error
	over bool // nothing more is to be read from the upstream
}

func (x *exchange) newDownload(ctx *fasthttp.RequestCtx, src io.ReadCloser) *downloadReader {
	d := &downloadReader{x: x, src: src, left: -1, ctx: ctx}
	if x.route.Settings.MaxAnswerBytes > 0 {
		d.left = x.route.Settings.MaxAnswerBytes
	}
	d.stall = time.AfterFunc(x.route.Settings.IdleTimeout, func() { x.cancel(errStalled) })
	return d
}

// Read implements io.Reader.
func (d *downloadReader) Read(p []byte) (int, error) {
	if d.err != nil {
		return 0, d.err
	}
	d.stall.Reset(d.x.route.Settings.IdleTimeout)
	n, err := d.src.Read(p)
	d.stall.Stop()
	if d.left >= 0 {
		if int64(n) > d.left {
			err = errAnswerTooLarge
			n = 0
		}
		d.left -= int64(n)
	}
	d.over = err != nil
	if d.ctx != nil && (err == nil || errors.Is(err, io.EOF)) { // the end has to be written as well
		if err := d.ctx.SetWriteDeadline(time.Now().Add(d.x.gateway.cfg.HTTP.WriteTimeout)); err != nil {
			d.err = err
			return 0, err
		}
	}
	if err != nil && !errors.Is(err, io.EOF) {
		if cause := context.Cause(d.x.ctx); cause != nil {
			err = cause
		}
		d.x.broke(err)
	}
	d.err = err
	return n, err
}

// broke counts and logs an answer that broke off. The client notices by the framing.
func (x *exchange) broke(err error) {
	if errors.Is(err, errClientGone) || errors.Is(err, errEnded) || x.body != nil && x.body.failure() != nil {
		return
	}
	x.route.pool.note(x.up, outcomeBroken, false, x.gateway.clock())
	x.gateway.log.Warn("answer broken off", "route", x.route.Name, "upstream", x.up.URL, "error", err)
}

// Close gives the upstream's connection back where its body was read to the end, and closes it otherwise.
func (d *downloadReader) Close() error {
	d.readForCost()
	d.stall.Stop()
	d.x.end()
	if err := d.src.Close(); err != nil {
		return fmt.Errorf("close answer: %w", err)
	}
	return nil
}

// traceAttempt starts the span of an attempt and adds it to the request's headers. The returned function ends the span.
func (x *exchange) traceAttempt(out *outgoing, u *upstream) func(*http.Response, error) {
	if x.traced == nil {
		return func(*http.Response, error) {}
	}
	ctx, span := x.gateway.cfg.Tracer.Start(x.traced, "upstream "+x.route.Name, trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(
		attribute.String("http.request.method", edge.MethodName([]byte(out.method))), attribute.String("sluice.route", x.route.Name),
		attribute.String("server.address", u.Host),
	))
	// A copy: net/http may still be writing the attempt before this one.
	out.header = maps.Clone(out.header)
	out.header.Del("Tracestate") // of a trace that may be another one
	propagation.TraceContext{}.Inject(ctx, propagation.HeaderCarrier(out.header))
	return func(resp *http.Response, err error) {
		if err != nil {
			span.SetStatus(codes.Error, "no answer") // the error may hold addresses
		} else {
			span.SetAttributes(attribute.Int("http.response.status_code", resp.StatusCode))
			if resp.StatusCode >= http.StatusInternalServerError {
				span.SetStatus(codes.Error, "")
			}
		}
		span.End()
	}
}
