package proxies

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// keylessRequests crosses methods, CORS headers, method overrides, upgrades and bodies.
func keylessRequests() []string {
	const origin, asks = "Origin: https://page.example\r\n", "Access-Control-Request-Method: GET\r\n"
	requests := []string{""}
	for _, choices := range [][]string{
		{"OPTIONS /", "OPTIONS /orders", "options /orders", "GET /orders", "HEAD /orders", "POST /orders?_method=OPTIONS", "DELETE /orders"},
		{" HTTP/1.1\r\nHost: " + harness.PublicHost + "\r\n"},
		{"", origin, asks, origin + asks, "Origin: null\r\n" + asks + "Access-Control-Request-Headers: x-api-key\r\n"},
		{"", "X-HTTP-Method-Override: OPTIONS\r\n", "X-HTTP-Method-Override: GET\r\n", "X-Forwarded-Method: OPTIONS\r\nX-Original-Method: OPTIONS\r\n"},
		{
			"",
			"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n",
			"Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAMAAABk\r\n",
		},
		{"\r\n", "Content-Length: 0\r\n\r\n", "Content-Length: 2\r\n\r\n{}", "Transfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n"},
	} {
		var longer []string
		for _, begun := range requests {
			for _, choice := range choices {
				longer = append(longer, begun+choice)
			}
		}
		requests = longer
	}
	return requests
}

// TestKeyless_Long sends requests without a credential to a node from `sluice init`, and to each proxy that asks such a node.
// The application ignores the method.
func TestKeyless_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	var calls atomic.Int64
	application := harness.Serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		calls.Add(1)
		io.WriteString(w, "orders")
	}))
	// Traefik itself refuses a preflight's body, with a 413.
	refusals := []int{http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusRequestEntityTooLarge}
	try := func(t *testing.T, url, key string) {
		t.Helper()
		harness.Must(t, url, harness.Request{Host: harness.PublicHost, Path: "/orders", Key: key}, http.StatusOK)
		calls.Store(0)
		for i, raw := range keylessRequests() {
			from := fmt.Sprintf("127.0.%d.%d", 2+i/250, 1+i%250) // a spent limit would refuse what the rules admit
			status := rawStatus(t, strings.TrimPrefix(url, "http://"), from, raw)
			if got := calls.Load(); got != 0 {
				t.Fatalf("the application has had %d calls, want 0, after %q", got, raw)
			}
			if !slices.Contains(refusals, status) {
				t.Fatalf("got %d, want one of %v, for %q", status, refusals, raw)
			}
		}
	}
	t.Run("gateway", func(t *testing.T) {
		c := harness.StartInFrontOf(t, application.URL, "auth.example.com")
		try(t, c.URLs[0], c.CreateKey(t, "first"))
	})

	c := harness.StartInitCluster(t, 3, "SLUICE_TRUSTED_PROXIES="+harness.ProxyAddress)
	c.ApplySettings(t, `routes = [
  { name = "open", path = "/open", rules = [{ methods = ["GET"], anonymous = true }] },
  { name = "app", path = "/", rules = [{ methods = ["*"] }] },
]`)
	p, key := &harness.Protected{Cluster: c, App: &harness.App{Address: application.Listener.Addr().String()}}, c.CreateKey(t, "first")
	for _, kind := range harness.ProxyKinds {
		if kind.Program != "" {
			t.Run(kind.Name, func(t *testing.T) { try(t, kind.Start(t, p, false), key) })
		}
	}
}

// rawStatus writes a request as it is from an address, and returns the status of the response. It does not wait for a body.
func rawStatus(t *testing.T, address, from, raw string) (status int) {
	t.Helper()
	dialer := &net.Dialer{Timeout: harness.ReadyWithin, LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
	conn, err := dialer.DialContext(t.Context(), "tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(harness.ReadyWithin))
	io.WriteString(conn, raw)
	if _, err := fmt.Fscanf(conn, "HTTP/1.1 %d", &status); err != nil {
		t.Fatalf("%q: %v", raw, err)
	}
	return status
}
