package oauth

import (
	"cmp"
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

// With HTTP/2, the request after a timeout would take the same dead connection.
func TestProviderTransport_UsesHTTP1(t *testing.T) {
	t.Parallel()
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.EnableHTTP2, server.TLS = true, &tls.Config{NextProtos: []string{"h2", "http/1.1"}}
	server.StartTLS()
	defer server.Close()
	transport := newProviderTransport(time.Minute)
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
