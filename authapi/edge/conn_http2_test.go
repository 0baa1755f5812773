package edge_test

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestHTTP2_TheLogNamesTheGuideOnce(t *testing.T) {
	t.Parallel()
	certified := httptest.NewTLSServer(http.NotFoundHandler())
	t.Cleanup(certified.Close)
	const (
		preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
		request = "GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
		proxy   = "PROXY TCP4 203.0.113.1 127.0.0.1 4711 443\r\n"
	)
	for name, tt := range map[string]struct {
		sent    string
		offered []string // by ALPN; nil for no TLS
		lines   int
	}{
		"the preface":          {preface, nil, 1},
		"after a PROXY header": {proxy + preface, nil, 1},
		"HTTP/1.1":             {request, nil, 0},
		"only h2":              {preface, []string{"h2"}, 1},
		"h2 and grpc-exp":      {preface, []string{"grpc-exp", "h2"}, 1},
		"both versions":        {request, []string{"h2", "http/1.1"}, 0},
		"TLS without ALPN":     {request, []string{}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := new(logLines)
			e := apitest.Start(t, func(c *authapi.Config) {
				apitest.TrustLoopback(c)
				c.Logger, c.ProxyProtocol = slog.New(slog.NewJSONHandler(log, nil)), strings.HasPrefix(tt.sent, proxy)
				if tt.offered != nil {
					c.TLS = &tls.Config{Certificates: certified.TLS.Certificates, NextProtos: []string{"http/1.1"}}
				}
			})
			for range 2 {
				conn, err := net.Dial("tcp", e.Addr)
				if err != nil {
					t.Fatal(err)
				}
				conn.SetDeadline(time.Now().Add(apitest.Timeout))
				if tt.offered != nil {
					conn = tls.Client(conn, &tls.Config{InsecureSkipVerify: true, NextProtos: tt.offered})
				}
				io.WriteString(conn, tt.sent)
				response, _ := io.ReadAll(conn)
				conn.Close()
				if served := strings.HasPrefix(string(response), "HTTP/1.1 200"); served != (tt.lines == 0) {
					t.Errorf("the answer is %q, want a 200 only for HTTP/1.1", response)
				}
			}
			if got := strings.Join(log.all(), "\n"); strings.Count(got, "docs/protect/proxies.md") != tt.lines {
				t.Errorf("the log is %q, want %d lines that name the guide", got, tt.lines)
			}
		})
	}
}
