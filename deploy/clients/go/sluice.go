// Package sluice is the client of a Sluice cluster: it verifies credentials, checks limits, manages API keys and their owners,
// and reads usage.
//
// Start with [New]. [Client.Authenticate] and [Client.Limit] are middleware for net/http. [VerifyWebhook] checks the events that
// the cluster sends.
//
// A refused credential or check is a result, not an error: read Valid or Allowed. If Sluice refuses the call itself, the error
// is a [*Problem]. If no node can decide, the error is [ErrUnavailable].
//
// Concurrent calls of [Client.Check] and [Client.Verify] are gathered into batches. Each call gets its own result.
//
// A client stays with one node until that node fails, and then retries the call at the next one. A node bills nothing for a caller
// that has given up. But if the network loses a response, a verification or check can spend twice, unless [Config.AtMostOnce] is
// set. A charge after the response is not retried then. A hold is taken once, and a key is created or rotated once. Nothing is cached, so a revocation applies as soon as the node
// learns of it.
//
// The types of requests and responses are generated. A field with its zero value is left out of a request, and null in a response
// becomes the zero value.
package sluice

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"
)

// DefaultTimeout is the default of [Config.Timeout].
const DefaultTimeout = 2 * time.Second

// ErrUnavailable means that every attempt ended with a network error, a timeout or a status of 500 or above.
// The call may have taken effect.
var ErrUnavailable = errors.New("sluice: no node can decide")

// ErrNotRepeated accompanies [ErrUnavailable] if the call may have taken effect, and a retry could have had that effect again.
// Other nodes may be working, so do not treat it as an outage.
var ErrNotRepeated = errors.New("the call may have taken effect, so it was not repeated")

// Config configures a [Client].
type Config struct {
	// Nodes are the URLs of public listeners, in the order in which they are tried, or the URL of a load balancer.
	Nodes []string
	// Key is the service's own API key. Each request spends one unit of its limit, unless all of its verifications are refused.
	Key string
	// Timeout limits one attempt. A call makes at most one attempt per node, or two if there is only one URL.
	// An attempt to create or rotate a key gets at least ten seconds, and so does the retry of a hold.
	Timeout time.Duration
	// AtMostOnce stops the retry of a verification or check that may already have spent.
	// Such a call fails with [ErrNotRepeated], and may still be charged. The middleware then responds with 503, even with FailOpen.
	AtMostOnce bool
	// Transport is optional. Set it for a private certificate authority or for tracing. A batch has the context values of its first call.
	Transport http.RoundTripper
}

// Client calls a cluster. It is safe for concurrent use, and keeps connections open: create one and share it.
type Client struct {
	nodes      []string
	key        string
	timeout    time.Duration
	atMostOnce bool
	http       *http.Client
	current    atomic.Int64 // index of the node that is asked first

	organization atomic.Pointer[string] // of the key; nil until it is needed

	checks        *gatherer[gatheredCheck, LimitAnswer]
	verifications *gatherer[KeyCheck, KeyVerdict]
}

// New returns a client, or an error if cfg is invalid. It does not connect.
func New(cfg Config) (*Client, error) {
	c := &Client{key: strings.TrimSpace(cfg.Key), timeout: cmp.Or(cfg.Timeout, DefaultTimeout), atMostOnce: cfg.AtMostOnce}
	switch {
	case len(cfg.Nodes) == 0:
		return nil, errors.New("sluice: Nodes needs at least one URL")
	case c.key == "" || strings.ContainsFunc(c.key, func(r rune) bool { return r <= ' ' || r > '~' }):
		return nil, errors.New("sluice: Key must be the service's API key")
	case c.timeout < time.Millisecond:
		return nil, errors.New("sluice: Timeout must be at least time.Millisecond")
	}
	for i, node := range cfg.Nodes {
		u, err := url.Parse(strings.TrimSpace(node))
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || u.User != nil || strings.ContainsAny(node, "?#") {
			return nil, fmt.Errorf("sluice: Nodes[%d] must be a URL such as https://sluice.example.com, without user or query", i)
		}
		c.nodes = append(c.nodes, strings.TrimRight(u.String(), "/"))
	}
	if cfg.Transport == nil {
		// The default transport keeps two idle connections, too few for a call per request. A node closes them after 75 s.
		// With HTTP/2, a timeout would end only the stream, and the retry would take the same dead connection.
		http1 := new(http.Protocols)
		http1.SetHTTP1(true)
		cfg.Transport = &http.Transport{
			Proxy: http.ProxyFromEnvironment, Protocols: http1, MaxIdleConnsPerHost: 256, IdleConnTimeout: time.Minute, WriteBufferSize: 16 << 10,
		}
	}
	c.http = &http.Client{
		Transport: cfg.Transport,
		// A redirect would take the key and the customers' credentials elsewhere.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	c.checks = newGatherer(c, "/limits/check-many", c.checkAlone, decodeChecks)
	c.verifications = newGatherer(c, "/keys/verify-many", c.verifyAlone, decodeVerdicts)
	return c, nil
}

// Error describes the problem for people. Programs should check Code, which is empty if the response came from a proxy.
func (p *Problem) Error() string {
	text := fmt.Sprintf("sluice: %d %s: %s", p.Status, cmp.Or(p.Code, p.Title), p.Detail)
	for _, e := range p.Errors {
		text += "; " + e.Field + " " + e.Detail
	}
	if p.Code == codeLimited {
		text += " (this concerns the service's own key: if it is valid, raise its limit with `sluice key set-limit`)"
	}
	return text
}
