package applications

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// publicURLOf returns the URL of a node under publicHost.
func publicURLOf(c *harness.Cluster, node int) string {
	return strings.Replace(c.URLs[node-1], "127.0.0.1", harness.PublicHost, 1)
}

// publicClient connects to loopback, whatever host a URL names. It opens a connection for each request.
var publicClient = &http.Client{Transport: &http.Transport{
	DisableKeepAlives: true,
	DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
		_, port, _ := net.SplitHostPort(address)
		return new(net.Dialer).DialContext(ctx, network, net.JoinHostPort("127.0.0.1", port))
	},
}}

// openPublic sends a request with a key, and returns the answer with its body still open. A body is JSON.
func openPublic(ctx context.Context, method, url, key, body string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-API-Key", key)
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	return publicClient.Do(req)
}

// callPublic is openPublic for a short answer. It returns an error unless the status is 200.
func callPublic(ctx context.Context, method, url, key, body string) (harness.Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	res, err := openPublic(ctx, method, url, key, body)
	if err != nil {
		return harness.Response{}, err
	}
	defer res.Body.Close()
	answer := harness.Response{Status: res.StatusCode, Header: res.Header}
	if answer.Body, err = io.ReadAll(res.Body); err != nil {
		return answer, fmt.Errorf("%s %s: %w", method, url, err)
	}
	if answer.Status != http.StatusOK {
		return answer, fmt.Errorf("%s %s: got %v, want 200", method, url, answer)
	}
	return answer, nil
}
