package apitest

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"io"
	"maps"
	"net"
	"net/http"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
)

// certificate is that of all servers with [HTTPS]. It is valid under fake clocks too.
var certificate = sync.OnceValue(func() tls.Certificate {
	public, private, _ := ed25519.GenerateKey(nil) // cannot fail
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotAfter: time.Date(2200, 1, 1, 0, 0, 0, 0, time.UTC)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		panic(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		panic(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}
})

// HTTPS makes a server speak TLS, with HTTP/2 and HTTP/1.1. Reach it with [DialHTTP2].
func HTTPS(c *authapi.Config) {
	c.TLS = &tls.Config{Certificates: []tls.Certificate{certificate()}, NextProtos: []string{"h2", "http/1.1"}, MinVersion: tls.VersionTLS13}
}

// ClientTLS returns the configuration of a client that trusts servers with [HTTPS], and offers only HTTP/2.
func ClientTLS() *tls.Config {
	roots := x509.NewCertPool()
	roots.AddCert(certificate().Leaf)
	return &tls.Config{RootCAs: roots, ServerName: "localhost", NextProtos: []string{"h2"}, MinVersion: tls.VersionTLS13}
}

// DialHTTP2 opens a connection to a server with [HTTPS]. Each stream takes window bytes that its client has not read. wrap may replace
// the socket, and may be nil. The connection closes when the test ends.
func DialHTTP2(t *testing.T, address string, window int, wrap func(net.Conn) net.Conn) *http.ClientConn {
	t.Helper()
	c, err := http2Transport(address, window, wrap).NewClientConn(t.Context(), "https", address)
	if err != nil {
		t.Fatalf("connect with HTTP/2: %v", err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func http2Transport(address string, window int, wrap func(net.Conn) net.Conn) *http.Transport {
	transport := &http.Transport{
		TLSClientConfig: ClientTLS(), Protocols: new(http.Protocols), HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: window},
		DisableCompression: true, ExpectContinueTimeout: Timeout,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			c, err := dial(ctx, new(net.Dialer), address)
			if err == nil && wrap != nil {
				c = wrap(c)
			}
			return c, err
		},
	}
	transport.Protocols.SetHTTP2(true)
	return transport
}

// overHTTP2 begins the name of a subtest of [OverHTTP2].
const overHTTP2 = "HTTP2:"

// OverHTTP2 runs tests that were written for HTTP/1.1 again. Their servers speak HTTP/2, and API.Addr is a bridge. It sends the
// requests of all its clients over one connection, as a CDN would. If a client hangs up, its stream is reset, and the reverse.
func OverHTTP2(t *testing.T, tests ...func(*testing.T)) {
	for _, test := range tests {
		_, name, _ := strings.Cut(runtime.FuncForPC(reflect.ValueOf(test).Pointer()).Name(), ".Test")
		t.Run(overHTTP2+name, test)
	}
}

// Bridged reports whether t runs within [OverHTTP2].
func Bridged(t *testing.T) bool { return strings.Contains(t.Name(), "/"+overHTTP2) }

// startBridge starts the bridge of [OverHTTP2], and returns its address.
func startBridge(t *testing.T, server string) string {
	t.Helper()
	transport := http2Transport(server, bufferSize, nil)
	front := &http.Server{ReadHeaderTimeout: ServerTimeout, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		control := http.NewResponseController(w)
		_ = control.EnableFullDuplex() // cannot fail with this server
		out := r.Clone(r.Context())
		out.RequestURI, out.URL.Scheme, out.URL.Host, out.Close = "", "https", server, false
		out.Header.Del("Connection")
		if out.Header["User-Agent"] == nil {
			out.Header["User-Agent"] = nil
		}
		if r.Body != http.NoBody {
			out.Body = io.NopCloser(r.Body) // its Close would wait for the client
		}
		response, err := transport.RoundTrip(out)
		if err != nil {
			hangUp(control)
			return
		}
		w.Header()["Content-Type"] = nil
		maps.Copy(w.Header(), response.Header)
		w.WriteHeader(response.StatusCode)
		_ = control.Flush() // the next write fails too
		if _, err := io.Copy(flushing{w, control}, response.Body); err != nil {
			hangUp(control)
		}
		_ = control.SetReadDeadline(time.Now().Add(time.Second)) // the transport may still wait for the request's body
		_ = response.Body.Close()
	})}
	ln := Listen(t)
	go func() { _ = front.Serve(ln) }()
	t.Cleanup(func() {
		_ = front.Close()
		transport.CloseIdleConnections()
	})
	return ln.Addr().String()
}

// hangUp closes a client's connection in the middle of its response.
func hangUp(control *http.ResponseController) {
	_ = control.SetReadDeadline(time.Unix(1, 0)) // ends a read of the request's body
	if c, _, err := control.Hijack(); err == nil {
		_ = c.Close()
	}
}

// flushing sends each write at once.
type flushing struct {
	w       io.Writer
	control *http.ResponseController
}

func (f flushing) Write(p []byte) (int, error) {
	n, err := f.w.Write(p)
	if err != nil {
		return n, err
	}
	return n, f.control.Flush()
}
