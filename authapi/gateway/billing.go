package gateway

import (
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/price"
)

// maxDrain bounds how long an answer is read for its cost after the client has gone.
const maxDrain = 10 * time.Minute

// billing charges what one answer says that it has cost. A stream states its cost at its end. So the exchange goes on when the
// client hangs up; otherwise a client that leaves before the last event would never pay.
type billing struct {
	x      *exchange
	status int           // of the answer
	src    *streamedBody // nil if the answer has no body

	mu    sync.Mutex // held while bills are settled, so that SettleBills waits for that
	open  []policy.Bill
	body  *price.Body // nil before the answer and after settle
	drain *time.Timer // runs once the client has gone
	// returned means that SettleBills has returned the holds. It does not change after the exchange has ended.
	returned bool
}

// clientGone ends the exchange: at once if no cost is awaited, otherwise after maxDrain. It reports whether one is awaited.
func (x *exchange) clientGone() (awaited bool) {
	if b := x.billing; b != nil {
		b.mu.Lock()
		defer b.mu.Unlock()
		if awaited = len(b.open) > 0; awaited && b.drain == nil {
			b.drain = time.AfterFunc(maxDrain, func() { x.cancel(errClientGone) })
		}
	}
	if !awaited {
		x.cancel(errClientGone)
	}
	return awaited
}

// answered settles the bills whose cost is in the header, and puts b between the answer and its body for the others.
func (b *billing) answered(c *edge.Call, a *answer) {
	defer edge.DecisionOf(c).Billed()
	header := a.header.clone()
	src, _ := a.body.(*streamedBody)
	var open []policy.Bill
	var finders []*price.Finder
	b.mu.Lock()
	for _, bill := range b.open {
		if cost, ok := bill.Finder.Stated(header); ok {
			bill.Settle(cost)
		} else {
			open, finders = append(open, bill), append(finders, bill.Finder)
		}
	}
	b.status, b.src, b.open, b.body = a.status, src, open, price.NewBody(header, finders)
	b.mu.Unlock()
	if len(open) == 0 || src == nil {
		b.settle(true)
		return
	}
	a.body = b
}

// Read implements io.Reader. The bills are settled before the client sees the end, so its next request finds them.
func (b *billing) Read(p []byte) (int, error) {
	n, err := b.src.Read(p)
	b.mu.Lock()
	if b.body != nil {
		b.body.Scan(p[:n])
	}
	b.mu.Unlock()
	if err != nil {
		b.settle(errors.Is(err, io.EOF))
	}
	return n, err
}

// Close implements io.Closer.
func (b *billing) Close() error { return b.src.Close() }

// settle charges the open bills. complete means that the answer was read to its end. Later calls do nothing. Before the answer,
// settle charges nothing, and leaves the advances to the request's decision.
func (b *billing) settle(complete bool) {
	g := b.x.gateway
	b.mu.Lock()
	defer b.mu.Unlock()
	defer g.billings.Delete(b)
	open, body := b.open, b.body
	b.open, b.body = nil, nil
	if b.drain != nil {
		b.drain.Reset(0)
	}
	if body == nil {
		return
	}
	body.Close()
	for _, bill := range open {
		cost, stated := bill.Finder.Cost(body)
		stated = stated && body.Structured()
		if complete && b.src != nil {
			if n, ok := bill.Finder.Stated(b.src.trailer.clone()); ok {
				cost, stated = n, true
			}
		}
		if !stated || !complete {
			if cost = max(cost, bill.RouteCost); b.status < http.StatusMultipleChoices {
				cost = max(cost, bill.Advance(), bill.Finder.Default())
				g.unpriced.Add(1)
			}
		}
		bill.Settle(cost)
	}
}

// returnHolds lowers the advances to the route's cost if the request still awaits its answer. A later answer costs no more.
func (b *billing) returnHolds() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.body != nil || len(b.open) == 0 {
		return
	}
	for _, bill := range b.open {
		bill.ReturnHold()
	}
	b.open, b.returned = nil, true
}

// readForCost reads the rest of an answer that the client did not take, if its cost is still awaited.
func (d *downloadReader) readForCost() {
	if d.x.billing != nil && !d.over && d.x.clientGone() {
		d.ctx, d.err = nil, nil
		_, _ = io.Copy(io.Discard, d) // Read has logged the error
	}
}

// SettleBills charges the requests that are still running as if they had broken off. Call it before the node returns its
// allowances.
func (g *Gateway) SettleBills() {
	for b := range g.billings.Range {
		b.(*billing).returnHolds()
		b.(*billing).settle(false)
	}
}

// UnpricedAnswers returns how often a successful answer did not state the cost that a policy expects, or broke off.
func (g *Gateway) UnpricedAnswers() uint64 { return g.unpriced.Load() }
