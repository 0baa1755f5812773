package peer

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/fxamacker/cbor/v2"

	"sluice/node/cluster/clustertime"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

// Client calls peers. A target is a node id or a host:port. Safe for concurrent use.
type Client struct {
	http      *http.Client
	clusterID func() string
	self      Addr
	clocks    *clustertime.Peers // nil: clocks are not compared
	// identity reads the peer's identity from a connection. If it is nil, hellos are not checked against the certificate.
	identity func(tls.ConnectionState) (secret.PeerIdentity, error)
	// otherCluster is called if a peer refuses a call because it belongs to another cluster. It may be nil.
	otherCluster func(peer Addr, clusterID string)
}

// maxReason is how many bytes the reason for a failure may always have, however short the call's successful answer is.
const maxReason = 4 << 10

// Do sends one request and returns the body of a successful answer, at most limit bytes. header holds pairs of names and
// values. A *LeaderHint, a *RefusedError, state.ErrUnavailable, ErrNotSent and ErrNoSuchCall mean that nothing happened. Any
// other error leaves the outcome unknown.
func (c *Client) Do(ctx context.Context, target, method, path string, body []byte, limit int64, header ...string) ([]byte, error) {
	text, _, err := c.callFrom(ctx, target, method, path, body, limit, header...)
	return text, err
}

// callFrom is like Do, and also returns the node id in the peer's certificate, or "" if that was not read.
func (c *Client) callFrom(ctx context.Context, target, method, path string, body []byte, limit int64, header ...string) (answer []byte, from string, err error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+target+path, bytes.NewReader(body))
	if err != nil {
		return nil, "", fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	// With GetBody, net/http would resend the request after a broken connection. Only the caller may retry.
	req.GetBody = nil
	if id := c.clusterID(); id != "" {
		req.Header.Set(headerClusterID, id)
	}
	req.Header.Set(headerPeer, c.self.Peer)
	req.Header.Set(headerGossip, c.self.Gossip)
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	req, ended := traceCall(req)
	defer func() { ended(err) }()
	sent := traceSent(req)
	resp, err := c.http.Do(sent.req)
	if err != nil {
		if !sent.any() {
			return nil, "", fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		return nil, "", fmt.Errorf("call peer: %w", err)
	}
	defer resp.Body.Close()
	if resp.Header.Get(headerOutcome) != outcomeDone {
		limit = max(limit, maxReason)
	}
	text, err := io.ReadAll(io.LimitReader(resp.Body, limit+1))
	if err != nil {
		return nil, "", fmt.Errorf("call peer: %w", err)
	}
	if int64(len(text)) > limit {
		return nil, "", errors.New("call peer: answer too large")
	}
	switch resp.Header.Get(headerOutcome) {
	case outcomeDone:
		if resp.TLS != nil && c.identity != nil {
			id, err := c.identity(*resp.TLS)
			if err != nil {
				return nil, "", fmt.Errorf("call peer: %w", err)
			}
			from = id.NodeID
		}
		return text, from, nil
	case outcomeNotLeader:
		return nil, "", &LeaderHint{LeaderID: resp.Header.Get(headerLeader)}
	case outcomeUnavailable:
		if len(text) > 0 {
			return nil, "", &NotYetError{Reason: string(text)}
		}
		return nil, "", state.ErrUnavailable
	case outcomeRefused:
		if theirs := resp.Header.Get(headerClusterID); theirs != "" && c.otherCluster != nil {
			c.otherCluster(Addr{Peer: target}, theirs)
		}
		return nil, "", &RefusedError{Reason: string(text)}
	default:
		if resp.StatusCode == http.StatusNotFound {
			return nil, "", ErrNoSuchCall
		}
		return nil, "", fmt.Errorf("call peer: answered %s", resp.Status)
	}
}

// Call posts req as CBOR and decodes an answer of at most limit bytes. The errors are those of Client.Do.
func Call[A any](ctx context.Context, c *Client, target, path string, req any, limit int64) (reply A, err error) {
	body, err := cbor.Marshal(req)
	if err != nil {
		return reply, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	return Decode[A](c.Do(ctx, target, http.MethodPost, path, body, limit))
}

// Decode decodes what Client.Do returned, and passes its error on.
func Decode[A any](text []byte, err error) (A, error) {
	var reply A
	if err != nil {
		return reply, err
	}
	if err := rpcDecoding.Unmarshal(text, &reply); err != nil {
		return reply, fmt.Errorf("call peer: %w", err)
	}
	return reply, nil
}

// Post sends a small request with an empty answer. HandlePost serves it.
func (c *Client) Post(ctx context.Context, target, path string, req any) error {
	_, err := Call[struct{}](ctx, c, target, path, req, MaxSmallBody)
	return err
}

// Incognito returns a client that sends neither this node's addresses nor its cluster's id, and does not compare clocks.
func (c *Client) Incognito() *Client {
	quiet := *c
	quiet.self, quiet.clocks = Addr{}, nil
	quiet.clusterID = func() string { return "" }
	return &quiet
}

// Barrier asks the leader for an index that covers all commits before the call. If maxDelay is 0, the entry at that index is
// proposed after the call.
func (c *Client) Barrier(ctx context.Context, target string, maxDelay time.Duration) (uint64, error) {
	return Decode[uint64](c.Do(ctx, target, http.MethodPost, pathBarrier, nil, 16, headerMaxDelay, strconv.FormatInt(maxDelay.Milliseconds(), 10)))
}

// Applied returns once the peer has applied the entry at index.
func (c *Client) Applied(ctx context.Context, target string, index uint64) error {
	_, err := c.Do(ctx, target, http.MethodGet, pathApplied, nil, 16, headerIndex, strconv.FormatUint(index, 10))
	return err
}

// close drops the idle connections; calls in flight end with their contexts.
func (c *Client) close() { c.http.CloseIdleConnections() }

// newRPCClient returns an HTTP/2 client for URLs whose host is a node id or a host:port.
func newRPCClient(d *dialer) *http.Client {
	protocols := new(http.Protocols)
	protocols.SetHTTP2(true)
	return &http.Client{
		// Deadlines come from each call's context.
		Transport: &http.Transport{
			Protocols:         protocols,
			ForceAttemptHTTP2: true,
			HTTP2: &http.HTTP2Config{
				// A peer whose machine is gone sends nothing, not even a reset.
				SendPingTimeout: time.Second,
				PingTimeout:     time.Second,
			},
			// The pings of an unused connection wake both nodes every second, and soon cost more than a new handshake.
			IdleConnTimeout: 10 * time.Second,
			DialTLSContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				if host, _, err := net.SplitHostPort(address); err == nil && strings.HasPrefix(host, secret.NodeIDPrefix) {
					address = host
				}
				return d.dial(ctx, address, protoRPC)
			},
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
}
