package sluice

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxBatch      = 100
	maxBatchBytes = 60 << 10 // a node reads bodies of up to 64 KiB
	maxSpare      = 8
	// slowRequest is the longest that a request in flight holds back other calls.
	slowRequest = 2 * time.Millisecond
)

// What a node says of a gathered call that it has not decided. The call has spent nothing.
type again int8

const (
	sendToWait again = -1 // in a batch that may wait for other nodes
	sendAlone  again = -2 // to learn its own error
)

// results returns the result of the i-th call of a batch, or how that call must be sent again.
type results[A any] func(i int) (A, again)

// decoder reads the response to a batch of count calls.
type decoder[A any] func(data []byte, count int) (results[A], error)

var errForeignAnswer = errors.New("sluice: the answer is not from Sluice's API")

// gatherer joins concurrent calls into batches. A call is sent at once if no request is in flight. Otherwise it waits until that request
// has ended, or until its batch is full.
type gatherer[Q, A any] struct {
	client *Client
	path   string
	alone  func(context.Context, Q) (A, error)
	decode decoder[A]
	// waiting takes the calls for which a node must wait, so that they delay no other. It is nil in that gatherer.
	waiting *gatherer[Q, A]

	mu       sync.Mutex
	inFlight uint64 // the number of the request that the open batch waits for, or 0
	requests uint64
	open     *batch[Q, A]
	spare    [][]Q // empty lists for batches
	timer    *time.Timer
}

// batch is one request for several calls.
type batch[Q, A any] struct {
	first   context.Context // gives its values, such as a trace, to the request
	callers atomic.Int32    // that have neither left nor taken their results
	done    chan struct{}

	// The gatherer's lock guards these fields.
	asked   []Q
	bytes   int
	left    map[int]bool // the positions of the calls that were given up
	cancel  context.CancelCauseFunc
	request uint64 // 0 until the batch is sent

	// These are set when done is closed. places has the position of each call's result.
	places  [maxBatch]uint8
	results results[A]
	err     error
}

func newGatherer[Q, A any](c *Client, path string, alone func(context.Context, Q) (A, error), decode decoder[A]) *gatherer[Q, A] {
	waiting := &gatherer[Q, A]{client: c, path: path, alone: alone, decode: decode}
	return &gatherer[Q, A]{client: c, path: path, alone: alone, decode: decode, waiting: waiting}
}

// do makes one call, whose JSON has at most this many bytes.
func (g *gatherer[Q, A]) do(ctx context.Context, q *Q, bytes int) (result A, err error) {
	if ctx.Err() != nil || bytes > maxBatchBytes {
		return g.alone(ctx, *q)
	}
	g.mu.Lock()
	if g.inFlight == 0 {
		defer g.ended(g.begin())
		g.mu.Unlock()
		return g.alone(ctx, *q)
	}
	b, at := g.join(ctx, q, bytes)
	g.mu.Unlock()
	select {
	case <-b.done:
	case <-ctx.Done():
		return result, g.leave(ctx, b, at)
	}
	// The next batch waits for the last caller of this one. By then, the others may have made their next calls.
	if b.callers.Add(-1) == 0 {
		g.ended(b.request)
	}
	if b.err != nil && !mayConcernOneCall(b.err) {
		return result, b.err
	}
	how := sendAlone
	if b.err == nil {
		result, how = b.results(int(b.places[at]))
	}
	switch {
	case how == 0:
		return result, nil
	case how == sendToWait && g.waiting != nil:
		return g.waiting.do(ctx, q, bytes)
	}
	return g.alone(ctx, *q)
}

// mayConcernOneCall reports whether a node has refused a batch, and might accept some of its calls.
func mayConcernOneCall(err error) bool {
	var p *Problem
	return !errors.Is(err, ErrUnavailable) && errors.As(err, &p) && p.Status >= http.StatusBadRequest &&
		p.Status != http.StatusUnauthorized && p.Status != http.StatusTooManyRequests
}

// begin notes a request, and returns its number. The caller holds the lock.
func (g *gatherer[Q, A]) begin() uint64 {
	g.requests++
	g.inFlight = g.requests
	return g.requests
}

// ended sends the open batch, unless that waits for a later request.
func (g *gatherer[Q, A]) ended(request uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.inFlight == request {
		g.inFlight = 0
		g.flush()
	}
}

// join adds a call to the open batch, and returns its position there. The caller holds the lock.
func (g *gatherer[Q, A]) join(ctx context.Context, q *Q, bytes int) (*batch[Q, A], int) {
	if g.open != nil && g.open.bytes+bytes > maxBatchBytes {
		g.flush()
	}
	if g.open == nil {
		g.open = &batch[Q, A]{first: ctx, done: make(chan struct{})}
		if last := len(g.spare) - 1; last >= 0 {
			g.open.asked, g.spare = g.spare[last], g.spare[:last]
		}
		g.flushSoon()
	}
	b, at := g.open, len(g.open.asked)
	b.asked, b.bytes = append(b.asked, *q), b.bytes+bytes
	b.callers.Add(1)
	if len(b.asked) == maxBatch {
		g.flush()
	}
	return b, at
}

// flushSoon sends the open batch if the request in flight turns out to be slow. The caller holds the lock.
func (g *gatherer[Q, A]) flushSoon() {
	if g.timer != nil {
		g.timer.Reset(slowRequest)
		return
	}
	g.timer = time.AfterFunc(slowRequest, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.flush()
	})
}

// flush sends the open batch, if a caller still waits for it. The caller holds the lock.
func (g *gatherer[Q, A]) flush() {
	b := g.open
	g.open = nil
	if b == nil || b.callers.Load() == 0 {
		return
	}
	b.request = g.begin()
	var ctx context.Context
	ctx, b.cancel = context.WithCancelCause(context.WithoutCancel(b.first))
	go g.send(ctx, b)
}

func (g *gatherer[Q, A]) send(ctx context.Context, b *batch[Q, A]) {
	defer close(b.done)
	defer b.cancel(nil)
	r := request{method: http.MethodPost, path: g.path, atMostOnce: g.client.atMostOnce, gathered: "now"}
	if g.waiting == nil {
		r.gathered = "wait"
	}
	var sent []Q
	r.encode = func() ([]byte, error) {
		sent = g.awaited(b)
		return json.Marshal(struct {
			Checks []Q `json:"checks"`
		}{sent})
	}
	data, err := g.client.send(ctx, r)
	if err == nil {
		b.results, err = g.decode(data, len(sent))
	}
	b.err = err
	clear(b.asked)
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.spare) < maxSpare {
		g.spare = append(g.spare, b.asked[:0])
	}
}

// awaited returns the calls of b that have not been given up, and notes their places.
func (g *gatherer[Q, A]) awaited(b *batch[Q, A]) []Q {
	g.mu.Lock()
	defer g.mu.Unlock()
	awaited := b.asked[:0]
	if b.left != nil {
		awaited = nil // a retry needs asked as it is
	}
	for at := range b.asked {
		if !b.left[at] {
			b.places[at], awaited = uint8(len(awaited)), append(awaited, b.asked[at])
		}
	}
	return awaited
}

// leave gives up a call, and returns its error. If it is the last of its batch, the connection is closed, so that the node bills nothing.
func (g *gatherer[Q, A]) leave(ctx context.Context, b *batch[Q, A], at int) error {
	g.mu.Lock()
	if b.left == nil {
		b.left = map[int]bool{}
	}
	b.left[at] = true
	request, last := b.request, b.callers.Add(-1) == 0
	g.mu.Unlock()
	if last && request != 0 {
		b.cancel(ctx.Err())
		g.ended(request)
	}
	switch {
	case errors.Is(ctx.Err(), context.Canceled):
		return ctx.Err()
	case g.client.atMostOnce && request != 0:
		return fmt.Errorf("%w; %w; %w", ErrUnavailable, ctx.Err(), ErrNotRepeated)
	}
	return fmt.Errorf("%w; %w", ErrUnavailable, ctx.Err())
}

// encodedSize returns the most bytes that the JSON of a call with these texts can have.
func encodedSize(texts ...string) int {
	size := 260 // for names and numbers
	for _, text := range texts {
		size += len(text)
		for i := range len(text) {
			if c := text[i]; c < '-' || c == '<' || c == '>' || c == '\\' || c > '~' {
				size += len(`\u0000`)
			}
		}
	}
	return size
}
