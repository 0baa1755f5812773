package webhook

import (
	"cmp"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestRetryAfter(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 1, 12, 0, 0, 5, time.UTC)
	for value, want := range map[string]time.Duration{
		"": 0, "soon": 0, "-1": 0, "60": time.Minute, "99999999999999999999999": longestRetryAfter,
		"Tue, 01 Jan 2030 12:02:00 GMT": 2 * time.Minute,
		"Tue, 01 Jan 2030 11:00:00 GMT": 0,
	} {
		if got := retryAfter(value, now); got != want {
			t.Errorf("%q: got %v, want %v", value, got, want)
		}
	}
}

// With HTTP/2, the request after a timeout would take the same dead connection.
func TestClient_UsesHTTP1(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.EnableHTTP2, server.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	transport := newClient().Transport.(*http.Transport)
	transport.CloseIdleConnections() // it chooses its protocols now, before the test's own TLS settings could turn HTTP/2 off
	transport.TLSClientConfig = cmp.Or(transport.TLSClientConfig, new(tls.Config))
	transport.TLSClientConfig.RootCAs = server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	res, err := (&http.Client{Transport: transport}).Get(server.URL)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	if res.Proto != "HTTP/1.1" {
		t.Errorf("got %s, want HTTP/1.1", res.Proto)
	}
}
