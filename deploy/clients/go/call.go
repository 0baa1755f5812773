package sluice

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"
)

// maxAnswerBytes is above the size of a full page of keys with all their metadata.
const maxAnswerBytes = 64 << 20

// writeTimeout is the minimum timeout for a response with a new secret, and for the retry of a hold. The node may wait for an election,
// and a client that gave up meanwhile would never learn the secret or the hold's id.
const writeTimeout = 10 * time.Second

// inFlightPause is the wait before a node is asked again for the result of an earlier attempt.
const inFlightPause = 500 * time.Millisecond

type request struct {
	method, path   string
	body           any
	encode         func() ([]byte, error) // takes the place of body, and is called for each attempt
	gathered       string                 // "now" or "wait" for a batch of a gatherer
	idempotencyKey string
	ifMatch        string
	etag           *string // receives the ETag of a successful response, unless it is nil
	atMostOnce     bool    // repeat it only after a failure that certainly had no effect
	holds          bool    // it takes a hold, so it gets an idempotency key if it has none
}

// call sends a request and decodes its response. On an error the result is the zero value, so that it reads as a refusal.
func call[Answer any](ctx context.Context, c *Client, r request) (Answer, error) {
	var answer, zero Answer
	data, err := c.send(ctx, r)
	if err != nil {
		return zero, err
	}
	if err := json.Unmarshal(data, &answer); err != nil {
		return zero, fmt.Errorf("%w: %w", errForeignAnswer, err)
	}
	return answer, nil
}

// send tries the nodes in turn, and returns the body of a successful response. A conditional change counts as atMostOnce, because a
// retry would mistake the first attempt's effect for another writer's.
func (c *Client) send(ctx context.Context, r request) (data []byte, err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	if strings.ContainsFunc(r.idempotencyKey+r.ifMatch, func(r rune) bool { return r < ' ' || r > '~' }) {
		return nil, errors.New("sluice: IdempotencyKey and IfMatch must be printable ASCII")
	}
	timeout := c.timeout
	if r.idempotencyKey != "" {
		timeout = max(timeout, writeTimeout)
	} else if r.holds {
		r.idempotencyKey = rand.Text()
	}
	failures := ErrUnavailable
	first, n := c.current.Load(), int64(len(c.nodes))
	for i := range max(n, 2) {
		at := (first + i) % n
		body, err := r.encodeBody()
		if err != nil {
			return nil, fmt.Errorf("sluice: encode the request: %w", err)
		}
		data, err = c.attempt(ctx, c.nodes[at], r, body, timeout)
		var p *Problem
		if err == nil || errors.As(err, &p) && p.final() {
			return data, err
		}
		if errors.Is(ctx.Err(), context.Canceled) && !errors.Is(context.Cause(ctx), context.DeadlineExceeded) {
			return nil, ctx.Err()
		}
		// The caller's deadline counts as the node's failure. Otherwise short deadlines would never cause a failover from an unresponsive node.
		c.current.CompareAndSwap(at, (at+1)%n)
		failures = fmt.Errorf("%w; %s: %w", failures, c.nodes[at], err)
		if (r.atMostOnce || r.ifMatch != "") && !hadNoEffect(err) {
			return nil, fmt.Errorf("%w; %w", failures, ErrNotRepeated)
		}
		if ctx.Err() != nil {
			break
		}
		if r.holds {
			timeout = max(timeout, writeTimeout)
		}
	}
	return nil, failures
}

// encodeBody returns nil for a request without a body.
func (r *request) encodeBody() ([]byte, error) {
	switch {
	case r.encode != nil:
		return r.encode()
	case r.body != nil:
		return json.Marshal(r.body)
	}
	return nil, nil
}

// final reports whether the call is refused. If an earlier attempt is still in flight, its result is unknown.
func (p *Problem) final() bool {
	return p.Status < http.StatusInternalServerError && !inFlight(p)
}

func inFlight(err error) bool {
	var p *Problem
	return errors.As(err, &p) && p.Code == "idempotency_key_in_use"
}

func hadNoEffect(err error) bool {
	var p *Problem
	var op *net.OpError
	return errors.As(err, &p) && p.Status == http.StatusServiceUnavailable && p.Code != "" || errors.As(err, &op) && op.Op == "dial"
}

// attempt calls one node. If an earlier attempt at a hold is still in flight, it waits for that attempt's response, because only
// the response has the hold's id.
func (c *Client) attempt(ctx context.Context, node string, r request, body []byte, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		data, err := c.roundTrip(ctx, node, r, body)
		if !r.holds || !inFlight(err) {
			return data, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(inFlightPause):
		}
	}
}

func (c *Client) roundTrip(ctx context.Context, node string, r request, body []byte) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, r.method, node+"/api/v1"+r.path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-API-Key", c.key)
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if r.idempotencyKey != "" {
		req.Header.Set("Idempotency-Key", r.idempotencyKey)
		if r.atMostOnce {
			req.GetBody = nil // otherwise net/http itself repeats a request with this header if a reused connection breaks
		}
	}
	if r.gathered != "" {
		req.Header.Set("Sluice-Gathered", r.gathered)
		req.Header.Set("Prefer", "omit-values=nulls")
	}
	if r.ifMatch != "" {
		req.Header.Set("If-Match", r.ifMatch)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	answer := bytes.NewBuffer(make([]byte, 0, min(max(resp.ContentLength, 0), 1<<20)+bytes.MinRead))
	_, err = answer.ReadFrom(io.LimitReader(resp.Body, maxAnswerBytes))
	data := answer.Bytes()
	if resp.StatusCode < http.StatusMultipleChoices {
		if r.etag != nil {
			*r.etag = strings.TrimPrefix(resp.Header.Get("ETag"), "W/") // a proxy that compresses makes it weak
		}
		return data, err
	}
	var p Problem
	if json.Unmarshal(data, &p) != nil || p.Code == "" {
		p = Problem{Title: http.StatusText(resp.StatusCode), Detail: "the answer is not from Sluice's API"}
	}
	p.Status = int64(resp.StatusCode)
	return nil, &p
}
