package gateway

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web"
	"sluice/limiter"
)

// The gateway only tells a request's policy.Admission what has happened. policy/ending.go decides what that costs.

// maxDrain bounds how long a response is read for its cost after the client has gone.
const maxDrain = 10 * time.Minute

// billing follows an exchange whose Admission is kept, for as long as the upstream may work. It reads the response for its
// cost and its tag. A stream states its cost at its end. So the exchange goes on when the client hangs up; otherwise a
// client that leaves before the last event would never pay. With cancel_on_disconnect, the events are counted instead.
type billing struct {
	x         *exchange
	admission *policy.Admission
	requestID string        // "" unless an enforced policy reads its cost from the response
	src       *streamedBody // nil unless the response's body is read through the billing
	confirmed atomic.Bool   // the request asks to subscribe, and the response's first event has confirmed that

	mu           sync.Mutex    // guards what follows
	response     price.Answer  // its Body is nil unless it is being read
	read         *price.Answer // response, once its body is closed
	buffered     bool          // see exchange.buffers
	drained      int64         // bytes that were read after the client had gone
	drain        *time.Timer   // runs once the client has gone
	timedOut     bool          // the client has got a 504
	cancels      bool          // the response ends when the client goes
	unwatchLease func() bool   // nil unless the request has slots
}

// follow gives the exchange its billing.
func (x *exchange) follow(c *edge.Call) {
	a := c.Admission()
	b := &billing{x: x, admission: a}
	if a.AwaitsCost() {
		b.requestID = c.CopyID()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	x.billing = b
	x.gateway.billings.Store(b, nil)
	x.gateway.priced.Add(a.Priced())
	if lease := a.Lease(); lease != nil {
		b.unwatchLease = context.AfterFunc(lease, func() {
			x.gateway.lostSlots.Add(1)
			b.cut(limiter.ErrLeaseEnded) // other nodes may soon use the slots
		})
	}
}

// cut cancels the exchange for a cause that lies in this node. It may be called from any goroutine.
func (b *billing) cut(cause error) {
	b.x.cancel(cause)
	b.finish(false)
}

// wasCut reports whether cut has ended the exchange.
func (x *exchange) wasCut() bool {
	cause := x.cancelled()
	return errors.Is(cause, limiter.ErrLeaseEnded) || errors.Is(cause, errStopped)
}

// clientGone ends the exchange: after maxDrain if the rest of the response is needed for a cost, otherwise at once. It reports whether
// the rest is needed.
func (x *exchange) clientGone() (awaited bool) {
	if b := x.billing; b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		awaited = !b.cancels && !b.confirmed.Load() && b.admission.Finders() != nil
		if awaited && b.drain == nil {
			b.drain = time.AfterFunc(maxDrain, func() { x.cancel(errClientGone) })
		}
	}
	if awaited {
		conn.Abandon(x.conn)
	} else {
		x.cancel(errClientGone)
	}
	return awaited
}

// drainsSubscription reports whether the client has gone before the upstream's confirmation, so that no cost is worth waiting for. b may be nil.
func (b *billing) drainsSubscription() bool {
	if b == nil || !b.confirmed.Load() {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.drain != nil
}

// noResponse ends a request whose client gets err in place of an upstream's response.
func (x *exchange) noResponse(c *edge.Call, err error) {
	e := c.EndingOf(err)
	e.GatewayStatus, e.Dropped = x.gatewayStatus(err), x.dropped
	switch {
	case x.wasCut():
		e.Kind = policy.Cut
	case e.Kind == policy.Undone, !x.reached, x.body.failure() != nil:
	case c.HTTP.IsHead(), x.body.unfinished():
		e.Kind = policy.Unserved
	default:
		e.Kind = policy.Unanswered
	}
	x.gateway.noteUnpriced(c.Admission().Finish(e))
}

// gatewayStatus returns the status of err if it is a 502 or a 504, and otherwise 0. If the exchange was cancelled because the client
// had left, it returns 0 too, so that no client can earn a refund by leaving.
func (x *exchange) gatewayStatus(err error) int {
	var p *web.Problem
	switch {
	case !errors.As(err, &p), errors.Is(x.cancelled(), errClientGone):
		return 0
	case p.Status == http.StatusBadGateway, p.Status == http.StatusGatewayTimeout:
		return p.Status
	}
	return 0
}

// responded charges what the response's header decides. If a cost or the tag is still to come, it puts the billing between
// the response and its body. If the response is held back, the charges wait for released.
func (x *exchange) responded(c *edge.Call, out *outgoing, heldBack bool) {
	a, b, tagger := &out.response, x.billing, x.route.Tagger
	e := policy.Ending{Kind: policy.Answering, Status: a.status}
	if out.billed {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.response = price.Answer{Status: a.status, Head: c.HTTP.IsHead(), Header: a.header.clone(), Chunked: a.chunked}
		e.Answer = &b.response
	}
	if !heldBack {
		c.Admission().Charge(e)
	}
	if !out.billed {
		return
	}
	finders := b.admission.Finders()
	b.response.Body = price.NewBody(b.response.Header, finders, tagger)
	if isEventStream(&a.header) && out.asksToSubscribe() {
		b.response.Body.AwaitAcknowledgement(&b.confirmed)
	}
	src, streamed := a.body.(*streamedBody)
	awaitsBody := heldBack || finders != nil || tagger.Awaits(&b.response)
	if !streamed || !awaitsBody {
		x.gateway.noteUnpriced(b.admission.Charge(b.stopReading(true)))
		return
	}
	b.src, a.body = src, b
	if finders != nil && b.response.Body.DeclaresStream() {
		a.length = -1 // only in chunks does the client get each event that it pays for: see delivered
	}
	b.buffered = b.x.buffers(a.length)
	b.cancels = x.route.Settings.CancelOnDisconnect && isEventStream(&a.header)
	if b.cancels && b.drain != nil { // the client has left before the stream began
		b.drain.Reset(0)
	}
}

// readLate reads a response for its cost after the client has got the 504 err, as after a disconnect. It reports false if no cost is
// awaited any more, because the policies refund a 504.
func (x *exchange) readLate(c *edge.Call, out *outgoing, err error) (reads bool) {
	b := x.billing
	if x.gatewayStatus(err) != http.StatusGatewayTimeout {
		return false
	}
	b.admission.Charge(policy.Ending{Kind: policy.Answering, GatewayStatus: http.StatusGatewayTimeout})
	if !b.admission.AwaitsCost() {
		return false
	}
	x.unwatch()
	c.CloseAfter() // the exchange still knows the client's connection, so no other request may use it
	b.mu.Lock()
	defer b.mu.Unlock()
	b.timedOut = true
	if b.drain == nil {
		b.drain = time.AfterFunc(maxDrain, func() { x.cancel(errClientGone) })
	}
	x.hold(c, nil, heldForCost)
	go func() {
		defer x.gateway.recovered("late response")
		defer x.endWith(nil) // the record has the 504 already
		if r := <-out.responded; r.err == nil {
			b.readUnseen(&out.response)
		}
	}()
	return true
}

// readUnseen reads a whole response that no client gets.
func (b *billing) readUnseen(a *response) {
	b.mu.Lock()
	b.response = price.Answer{Status: a.status, Header: a.header.clone(), Chunked: a.chunked}
	b.response.Body = price.NewBody(b.response.Header, b.admission.Finders(), b.x.route.Tagger)
	src, streamed := a.body.(*streamedBody)
	b.src = src
	b.mu.Unlock()
	if streamed {
		defer src.Close()
		_, err := io.Copy(io.Discard, b)
		if err != nil {
			return
		}
	}
	b.finish(true)
}

// released makes the charges that responded has left out. err is nil, or the error that the client gets in place of the response.
func (x *exchange) released(c *edge.Call, out *outgoing, err error) {
	e := policy.Ending{Kind: policy.Answering, Status: out.response.status, GatewayStatus: x.gatewayStatus(err)}
	if out.billed {
		x.billing.mu.Lock()
		defer x.billing.mu.Unlock()
		e.Answer, x.billing.timedOut = &x.billing.response, e.GatewayStatus == http.StatusGatewayTimeout
	}
	c.Admission().Charge(e)
}

// Read implements io.Reader. It leaves finish to the download, which knows what the client has got.
func (b *billing) Read(p []byte) (int, error) {
	n, err := b.src.Read(p)
	complete := errors.Is(err, io.EOF)
	broken := err != nil && b.x.cancelled() == nil
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.response.Body != nil {
		b.response.Body.Scan(p[:n])
		b.response.Complete, b.response.Ended = complete, complete || broken
	}
	return n, err
}

func (b *billing) await() int { return b.src.await() }

// interrupt notes that the gateway refuses what Read has returned, even if the upstream has ended the body there. b may be nil.
func (b *billing) interrupt() {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.response.Ended = false
}

// Close implements io.Closer.
func (b *billing) Close() error { return b.src.Close() }

// stopReading returns the ending of the response as far as it has been read. If no response is being read, the charges that
// are still open have had none. The caller holds b.mu.
func (b *billing) stopReading(complete bool) policy.Ending {
	if b.drain != nil {
		b.drain.Reset(0)
	}
	if b.response.Body == nil {
		return policy.Ending{Kind: policy.Unanswered}
	}
	a := b.response
	b.response.Body = nil
	a.Body.Close()
	if complete {
		a.Complete, a.Ended = true, true
	}
	a.Delivered, a.Unasked, a.MustState = b.delivered(), b.x.unasked(), b.x.mustState()
	a.Asked = b.x.chat != nil && !a.Unasked
	if a.Complete && b.src != nil {
		a.Trailer = b.src.trailer.clone()
	}
	b.read = &a
	return policy.Ending{Kind: policy.Answered, Status: a.Status, Answer: &a, Tag: b.x.route.Tagger.Tag(&a)}
}

// writeBuffer is the size of the listener's buffer for responses. TestEndings_PayOnlyForBytesThatArrive fails if the two differ.
const writeBuffer = 4 << 10

// buffers reports whether a body of this length leaves in whole buffers. fasthttp does that if there is a Content-Length, and drops the
// last buffer after an error. A stream of HTTP/2 holds nothing back.
func (x *exchange) buffers(length int64) bool { return length >= 0 && !conn.IsStream(x.conn) }

// delivered returns how many bytes the client gets of the body, or would get if it had stayed. The caller holds b.mu.
func (b *billing) delivered() int64 {
	n := b.x.delivered.Load() + b.drained
	if b.buffered && !b.response.Complete {
		n -= n % writeBuffer
	}
	return n
}

// finish ends the Admission. complete means that the response was read to its end. b may be nil. Later calls do nothing.
func (b *billing) finish(complete bool) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.unwatchLease != nil {
		b.unwatchLease()
	}
	e := b.stopReading(complete)
	if b.timedOut {
		e.GatewayStatus = http.StatusGatewayTimeout
	}
	if !complete && b.x.wasCut() {
		e.Kind = policy.Cut
	}
	b.x.gateway.noteUnpriced(b.admission.Finish(e))
	if _, first := b.x.gateway.billings.LoadAndDelete(b); first && b.requestID != "" {
		r, miss := b.x.route, policy.MissedTag(b.admission)
		r.defaults.note(b, miss, r.gateway.cfg.Clock())
		if price.BelowZero(b.read) {
			r.gateway.cfg.Warnings.Report(warning.NegativeCost, r.Name, func() []any { return []any{"route", r.Name, "request_id", b.requestID} })
		}
		if miss.Units > 0 {
			r.gateway.cfg.Warnings.Report(warning.MissedTag, r.Name, func() []any {
				return []any{"route", r.Name, "request_id", b.requestID, "cause", missText(miss)}
			})
		}
	}
}

// readForCost reads the rest of a response that the client did not take, if its cost is still awaited.
func (d *downloadReader) readForCost() {
	if b := d.x.billing; b != nil && d.ended == nil && d.x.clientGone() {
		d.ctx = nil
		n, _ := io.Copy(io.Discard, d) // Read has logged the error
		b.mu.Lock()
		defer b.mu.Unlock()
		b.drained += n
	}
}

// CutRequests cancels and charges the running requests that have money, slots or a tag at stake. Call it before the
// node returns its allowances.
func (g *Gateway) CutRequests() {
	for b := range g.billings.Range {
		b.(*billing).cut(errStopped)
	}
}

func (g *Gateway) noteUnpriced(policies uint64) {
	if policies > 0 {
		g.unpriced.Add(policies)
	}
}

// UnpricedAnswers returns how often a successful response did not state the cost that a policy expects, or broke off.
func (g *Gateway) UnpricedAnswers() uint64 { return g.unpriced.Load() }

// PricedRequests returns how often a policy has expected a cost from a response. UnpricedAnswers counts a part of these.
func (g *Gateway) PricedRequests() uint64 { return g.priced.Load() }

// LostSlots returns how many requests were cancelled because this node could not keep their slots.
func (g *Gateway) LostSlots() uint64 { return g.lostSlots.Load() }
