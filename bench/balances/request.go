package balances

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"

	"sluice/bench/apiclient"
)

type object = map[string]any

// outcome is what a client knows about its request.
type outcome int

const (
	unknown    outcome = iota // it may have been charged
	admitted                  // it was served in full
	empty                     // the balance is too low
	deferred                  // it got a 429 or 503, or no connection
	unexpected                // a cluster with the right settings does not answer like this
)

// answer is the end of one request.
type answer struct {
	outcome outcome
	status  int
	body    []byte
	err     error
}

func (a answer) String() string {
	if a.err != nil {
		return a.err.Error()
	}
	return fmt.Sprintf("status %d: %.300s", a.status, bytes.TrimSpace(a.body))
}

// want returns an error unless the answer has this outcome.
func (a answer) want(o outcome) error {
	if a.outcome != o {
		return errors.New(a.String())
	}
	return nil
}

func newTransport(o *Trials, connections int) *http.Transport {
	return &http.Transport{
		DialContext: (&net.Dialer{Timeout: o.Timeout}).DialContext, TLSHandshakeTimeout: o.Timeout, ResponseHeaderTimeout: o.Timeout,
		MaxIdleConnsPerHost: connections, TLSClientConfig: apiclient.TLSConfig(o.Trust, ""),
	}
}

// open sends a request. If the status is 200, it returns the body, which the caller closes. Requests that spend must be POSTs,
// because Go may repeat a GET by itself.
func (s *session) open(ctx context.Context, method, url, key string, body []byte) (io.ReadCloser, answer) {
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, answer{outcome: unexpected, err: err}
	}
	request.Host = s.APIHost
	request.Header.Set("X-API-Key", key)
	request.Header.Set("Content-Type", "application/json")
	if request.URL.Path == apiclient.VerifyPath {
		request.Header.Set("X-Forwarded-Method", http.MethodPost)
		request.Header.Set("X-Forwarded-Uri", creditsPath)
	}
	response, err := s.transport.RoundTrip(request)
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		return nil, answer{outcome: deferred, err: err}
	} else if err != nil {
		return nil, answer{err: err}
	}
	a := answer{outcome: admitted, status: response.StatusCode}
	if a.status == http.StatusOK {
		return response.Body, a
	}
	var problem struct{ Code string }
	switch a.body, a.err = readAndClose(response.Body); {
	case a.err != nil:
		a.outcome = unknown
	case a.status == http.StatusTooManyRequests, a.status == http.StatusServiceUnavailable:
		a.outcome = deferred
	case json.Unmarshal(a.body, &problem) == nil && problem.Code == "insufficient_balance":
		a.outcome = empty
	default:
		a.outcome = unexpected
	}
	return nil, a
}

func readAndClose(body io.ReadCloser) ([]byte, error) {
	defer body.Close()
	return io.ReadAll(io.LimitReader(body, 1<<20))
}

// send is open for a short answer, which it reads.
func (s *session) send(ctx context.Context, method, url, key string, body []byte) answer {
	ctx, cancel := context.WithTimeout(ctx, 2*s.Timeout)
	defer cancel()
	rest, a := s.open(ctx, method, url, key, body)
	if rest != nil {
		if a.body, a.err = readAndClose(rest); a.err != nil {
			a.outcome = unknown
		}
	}
	return a
}

// verify spends from the balance with a forward-auth check.
func (s *session) verify(ctx context.Context, target string, cost int64) answer {
	return s.send(ctx, http.MethodPost, fmt.Sprint(target, apiclient.VerifyPath, "?cost=", cost), s.customer, nil)
}

// confirm returns the answer to a check if the node has certainly billed it, and otherwise an unknown outcome. A node bills a check after
// its response, and before it reads on from that connection. A kill in between leaves the check unbilled
// (docs/reference/guarantees.md#retries). The session must have no other connection to the node.
func (s *session) confirm(ctx context.Context, target string, check answer) answer {
	if next := s.send(ctx, http.MethodGet, target+"/livez", "", nil); next.err != nil {
		return answer{outcome: unknown, err: next.err}
	}
	return check
}

// stream spends from the balance with a short stream through the gateway.
func (s *session) stream(ctx context.Context, target string, cost int64) answer {
	return s.send(ctx, http.MethodPost, streamURL(target, creditsPath, 2, cost), s.customer, nil)
}
