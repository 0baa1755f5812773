// Package apiclient calls the public JSON API to prepare a measurement and to clean up after it. The measured requests do not
// pass through this package. Start with [New] and [Client.Do].
//
// A request that a rate limit refuses waits and is sent again with the same idempotency key. Errors contain no credentials.
// Like the measured requests, these go straight to the target: an HTTP proxy from the environment would see keys and passwords.
package apiclient

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// Pause waits for d or the end of ctx.
func Pause(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-t.C:
		return nil
	}
}

// VerifyPath is the path of the forward-auth check, which decides on a request and does nothing else.
const VerifyPath = "/api/v1/auth/verify"

// CredentialCheck is the target of a check that asks only about a credential. It works whatever routes a cluster has.
const CredentialCheck = VerifyPath + "?anonymous=deny"

// Client calls the JSON API of one node or load balancer. It is safe for concurrent use.
type Client struct {
	base         string
	client       *http.Client
	ForwardedFor string // sent as X-Forwarded-For, unless it is ""
	Host         string // sent as the Host of API calls, unless it is ""
	tell         func(doing string)
	// turn is held by the call that waits for a limit. All wait for the same one: together they would be refused again.
	turn chan struct{}
}

// New returns a client for the base URL. It calls tell before a long wait for a rate limit.
func New(base string, trust Trust, timeout time.Duration, tell func(doing string)) *Client {
	return &Client{base: base, tell: tell, turn: make(chan struct{}, 1), client: &http.Client{
		Timeout: max(timeout, 15*time.Second), Transport: &http.Transport{
			MaxIdleConnsPerHost: IdleConnections, TLSClientConfig: TLSConfig(trust, ""),
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Close closes the idle connections.
func (c *Client) Close() { c.client.CloseIdleConnections() }

// IdleConnections is how many connections a Client keeps open. More calls at once would each open a new one.
const IdleConnections = 16

// maxBody is how many bytes of an answer are read.
const maxBody = 1 << 20

// Bounds of patience with a cluster that answers 503 or 429. A limit lets more through some time: only ctx ends the waiting for it.
const (
	apiTries   = 6
	apiMaxWait = time.Hour
	tellFrom   = 2 * time.Second // shorter waits are not worth a word
)

// Do sends one request and decodes the answer into out (nil: not). A 429 or 503 is tried again when the answer says, with
// the same idempotency key. Errors hold nothing secret.
func (c *Client) Do(ctx context.Context, method, path, token string, body, out any) error {
	var encoded []byte
	if body != nil {
		var err error
		if encoded, err = json.Marshal(body); err != nil {
			return fmt.Errorf("encode: %w", err)
		}
	}
	once, waiting := rand.Text(), false
	defer func() {
		if waiting {
			<-c.turn
		}
	}()
	for try := 1; ; try++ {
		status, header, answer, err := c.send(ctx, method, path, token, once, encoded)
		if err != nil {
			return err
		}
		after := retryAfter(header)
		if status == http.StatusTooManyRequests && !waiting {
			select {
			case c.turn <- struct{}{}:
				waiting = true
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		if again := status == http.StatusTooManyRequests || status == http.StatusServiceUnavailable && try < apiTries; again && after <= apiMaxWait {
			if status == http.StatusTooManyRequests && after >= tellFrom {
				c.tell(fmt.Sprintf("waiting %.0f s: %s", after.Seconds(), limitText(header)))
			}
			if err := Pause(ctx, after); err != nil {
				return err
			}
			continue
		}
		if status < 200 || status > 299 {
			return statusError(method, path, status, header, answer)
		}
		if out == nil {
			return nil
		}
		if err := json.Unmarshal(answer, out); err != nil {
			return fmt.Errorf("decode the response to %s %s: %w: %w", method, path, err, ErrForeign)
		}
		return nil
	}
}

// OrganizationOf returns the ID of a credential's organization.
func (c *Client) OrganizationOf(ctx context.Context, credential string) (string, error) {
	var answer struct {
		Auth struct {
			OrganizationID string `json:"organization_id"`
		}
	}
	if err := c.Do(ctx, http.MethodGet, "/api/v1/auth/me", credential, nil, &answer); err != nil {
		return "", fmt.Errorf("look up the credential's organization: %w", err)
	}
	return answer.Auth.OrganizationID, nil
}

// CheckAdmitted returns an error if [CredentialCheck] refuses the credential's organization.
func (c *Client) CheckAdmitted(ctx context.Context, credential string) error {
	status, _, _, err := c.send(ctx, http.MethodGet, CredentialCheck, credential, "", nil)
	if status == http.StatusForbidden {
		return errors.New("a check admits only sellers and organizations with a plan: pass --admin, so that the bench can admit its own, " +
			"or a credential of such an organization")
	}
	return err
}

// RequiredScopes sends a GET request to a route. If the key lacks a scope, it returns those that the route asks for (RFC 6750).
func (c *Client) RequiredScopes(ctx context.Context, path, key string) ([]string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+path, nil)
	if err != nil {
		return nil, fmt.Errorf("make a request: %w", err)
	}
	req.Header.Set("X-API-Key", key)
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, &UnreachableError{Explain(err, c.base)}
	}
	defer resp.Body.Close()
	_, rest, _ := strings.Cut(resp.Header.Get("WWW-Authenticate"), `error="insufficient_scope", scope="`)
	scopes, _, _ := strings.Cut(rest, `"`)
	return strings.Fields(scopes), nil
}

func (c *Client) send(ctx context.Context, method, path, token, once string, body []byte) (status int, header http.Header, answer []byte, err error) {
	if method == http.MethodPost && ctx.Err() == nil {
		ctx = context.WithoutCancel(ctx) // the answer names what must be removed; the client's timeout bounds the wait
	}
	req, err := http.NewRequestWithContext(ctx, method, c.base+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, nil, fmt.Errorf("make a request: %w", err)
	}
	req.Host = c.Host
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if method == http.MethodPost {
		req.Header.Set("Idempotency-Key", once)
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if c.ForwardedFor != "" {
		req.Header.Set("X-Forwarded-For", c.ForwardedFor)
	}
	resp, err := c.client.Do(req)
	if err != nil {
		return 0, nil, nil, &UnreachableError{Explain(err, c.base)}
	}
	defer resp.Body.Close()
	if answer, err = io.ReadAll(io.LimitReader(resp.Body, maxBody)); err != nil {
		return 0, nil, nil, fmt.Errorf("read the response to %s %s: %w", method, path, err)
	}
	return resp.StatusCode, resp.Header, answer, nil
}

// retryAfter is when an answer says to come back, a second at least.
func retryAfter(h http.Header) time.Duration {
	seconds, err := strconv.Atoi(h.Get("Retry-After"))
	if err != nil {
		seconds = 1
	}
	return time.Duration(max(seconds, 1)) * time.Second
}

// limitText names the limit that refused a request, with its setting if it is one of the three that every cluster has.
func limitText(h http.Header) string {
	_, rest, _ := strings.Cut(h.Get("RateLimit-Policy"), `"`)
	name, _, _ := strings.Cut(rest, `"`)
	switch name {
	case "":
		name = "a limit"
	case "anonymous", "api_key", "user":
		name = "limits." + name
	default:
		name = "the limit " + strconv.Quote(name)
	}
	every := h.Get("X-RateLimit-Window") + " s"
	if every == "60 s" {
		every = "minute"
	}
	return fmt.Sprintf("%s lets %s requests a %s through", name, h.Get("X-RateLimit-Limit"), every)
}

// UnreachableError is a request that got no answer.
type UnreachableError struct{ err error }

func (e *UnreachableError) Error() string { return "send: " + e.err.Error() }

func (e *UnreachableError) Unwrap() error { return e.err }

// ErrForeign means that a call of Sluice's API has gone to an application.
var ErrForeign = errors.New("the response is not from Sluice: set api_hosts if a route covers this path, " +
	"and use a target whose host is in it, or pass --admin")

func statusError(method, path string, status int, header http.Header, answer []byte) error {
	var p struct {
		Code, Detail string
		Errors       []struct{ Field, Detail string }
	}
	isProblem := json.Unmarshal(answer, &p) == nil && p.Code != ""
	isOwn := isProblem && strings.HasPrefix(header.Get("Content-Type"), "application/problem+json") && p.Code != "bad_gateway"
	switch {
	case !isOwn && header.Get("X-Request-Id") != "": // the gateway adds this header, which a balancer's error page lacks
		return fmt.Errorf("%s %s: status %d: %w", method, path, status, ErrForeign)
	case !isProblem:
		return fmt.Errorf("%s %s: status %d", method, path, status)
	}
	err := fmt.Errorf("%s %s: %d %s: %s", method, path, status, p.Code, p.Detail)
	for _, e := range p.Errors {
		err = errors.Join(err, fmt.Errorf("%s: %s", e.Field, e.Detail))
	}
	return err
}
