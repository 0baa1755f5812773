package gateway

import (
	"errors"
	"io"
	"sync"
	"time"

	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/usage/meter"
)

// maxDrain bounds how long an answer is read for its cost after the client has gone.
const maxDrain = 10 * time.Minute

// billing charges what one answer says that it has cost, and reports its cost and tag as usage. A stream states its cost at its
// end. So the exchange goes on when the client hangs up; otherwise a client that leaves before the last event would never pay.
type billing struct {
	x   *exchange
	src *streamedBody // nil if the answer has no body

	mu     sync.Mutex // held while bills are settled, so that SettleBills waits for that
	open   []policy.Bill
	answer price.Answer   // its Body is nil before the answer and after settle
	usage  *meter.Pending // nil until takeOver
	drain  *time.Timer    // runs once the client has gone
	// returned are the bills whose holds SettleBills has returned before takeOver.
	returned []policy.Bill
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

// takeOver makes b responsible for the request's usage. Until a bill is settled, its advance counts. The caller holds b.mu, and
// tells the request's decision afterwards.
func (b *billing) takeOver(c *edge.Call) {
	b.usage = c.DeferCount()
	for _, bill := range b.open {
		b.report(&bill, bill.Advance())
	}
	for _, bill := range b.returned {
		b.report(&bill, bill.RouteCost)
	}
}

func (b *billing) report(bill *policy.Bill, cost int64) {
	if !bill.Shadow {
		b.usage.Charge(bill.Policy, cost)
	}
}

// charge settles a bill, given the cost that was found and how far it can be relied on.
func (b *billing) charge(bill *policy.Bill, cost int64, outcome price.Outcome) {
	switch outcome {
	case price.Stated:
	case price.Unserved:
		cost = max(cost, bill.RouteCost)
	case price.Unpriced:
		cost = max(cost, bill.RouteCost, bill.Advance(), bill.Finder.Default())
		b.x.gateway.unpriced.Add(1)
	}
	bill.Settle(cost)
	b.report(bill, cost)
}

// unanswered accounts for a request that gets no answer from an upstream. If an upstream may have got all of it, the work may have
// been done, so it pays like an answer that breaks off. If no upstream got it, or this node has cancelled it, the edge gives its
// quotas back.
func (x *exchange) unanswered(c *edge.Call) {
	reached := x.reached && !x.lostSlots() && (x.body == nil || x.body.failure() == nil)
	if reached {
		c.Decision().Reached()
	}
	b := x.billing
	if b == nil {
		return
	}
	outcome := price.Unpriced
	if c.HTTP.IsHead() || x.body != nil && !x.body.finished() {
		outcome = price.Unserved
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if reached || b.returned != nil {
		b.takeOver(c)
		for _, bill := range b.open {
			b.charge(&bill, 0, outcome)
		}
		b.usage.Done()
		c.Decision().Billed()
	}
	b.open = nil
}

// answered settles the bills that the status or the header decides. If a cost or the tag is still to come, it puts b between the
// answer and its body.
func (b *billing) answered(c *edge.Call, a *answer) {
	defer c.Decision().Billed()
	tagger := b.x.route.Tagger
	var open []policy.Bill
	var finders []*price.Finder
	b.mu.Lock()
	b.takeOver(c)
	b.src, _ = a.body.(*streamedBody)
	b.answer = price.Answer{Status: a.status, Head: c.HTTP.IsHead(), Header: a.header.clone(), Chunked: a.chunked}
	for _, bill := range b.open {
		switch cost, early := bill.Finder.Early(&b.answer); {
		case bill.Refunds(a.status):
			b.charge(&bill, 0, price.Stated)
		case early:
			b.charge(&bill, cost, price.Stated)
		default:
			open, finders = append(open, bill), append(finders, bill.Finder)
		}
	}
	b.open, b.answer.Body = open, price.NewBody(b.answer.Header, finders, tagger)
	awaited := b.src != nil && (len(open) > 0 || tagger.Awaits(&b.answer))
	b.mu.Unlock()
	if awaited {
		a.body = b
	} else {
		b.settle(true)
	}
}

// Read implements io.Reader. The bills are settled before the client sees the end, so its next request finds them.
func (b *billing) Read(p []byte) (int, error) {
	n, err := b.src.Read(p)
	b.mu.Lock()
	if b.answer.Body != nil {
		b.answer.Body.Scan(p[:n])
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
	open, a := b.open, b.answer
	b.open, b.answer.Body = nil, nil
	if b.drain != nil {
		b.drain.Reset(0)
	}
	if a.Body == nil {
		return
	}
	a.Body.Close()
	if a.Complete = complete; complete && b.src != nil {
		a.Trailer = b.src.trailer.clone()
	}
	for _, bill := range open {
		cost, outcome := bill.Finder.Judge(&a)
		b.charge(&bill, cost, outcome)
	}
	b.usage.Tag(b.x.route.Tagger.Tag(&a))
	b.usage.Done()
}

// returnHolds lowers the advances to the route's cost if the request still awaits its answer. A later answer costs no more.
func (b *billing) returnHolds() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.answer.Body != nil || len(b.open) == 0 {
		return
	}
	for _, bill := range b.open {
		bill.ReturnHold()
	}
	b.open, b.returned = nil, b.open
}

// readForCost reads the rest of an answer that the client did not take, if its cost is still awaited.
func (d *downloadReader) readForCost() {
	if d.x.billing != nil && !d.over && d.x.clientGone() {
		d.ctx, d.err = nil, nil
		_, _ = io.Copy(io.Discard, d) // Read has logged the error
	}
}

// SettleBills charges the requests that are still running as if they had broken off, and cancels those that have slots. Call it
// before the node returns its allowances.
func (g *Gateway) SettleBills() {
	for b := range g.billings.Range {
		b.(*billing).returnHolds()
		b.(*billing).settle(false)
	}
	for x := range g.slots.Range {
		x.(*exchange).loseSlots()
	}
}

// UnpricedAnswers returns how often a successful answer did not state the cost that a policy expects, or broke off.
func (g *Gateway) UnpricedAnswers() uint64 { return g.unpriced.Load() }
