package edge_test

import (
	"bufio"
	"bytes"
	"net"
	"net/http"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

// FuzzRequest sends any bytes over a connection: the server sends well-formed responses that carry a request id,
// or closes. (What a panic would do to the process is the point of it.)
func FuzzRequest(f *testing.F) {
	for _, s := range []string{
		"GET /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\n\r\n",
		"POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 2\r\n\r\n{}",
		"POST /api/v1/auth/register HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n",
		"GET /api/v1/auth/verify/envoy/../x?cost=1&scope=a%20b HTTP/1.0\r\nX-Forwarded-For: 1.2.3.4, ::1\r\nAuthorization: Bearer a.b.c\r\n\r\n",
		"DELETE /api/v1/api-keys/%ff HTTP/1.1\r\nHost: a\r\nX-API-Key: sk_live_\r\nExpect: 100-continue\r\nContent-Length: 1\r\n\r\n",
		"GET http://b/api/v1/events HTTP/1.1\r\nHost: a\r\nConnection: close, X-Auth-User\r\n\r\n",
	} {
		f.Add([]byte(s))
	}
	cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		apitest.AddRoutes(c)
		c.Limit.Anonymous = apitest.Rule(1e12)
		c.ReadTimeout = 50 * time.Millisecond
	})
	srv, err := authapi.New(cfg)
	if err != nil {
		f.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		f.Fatal(err)
	}
	go srv.Serve(ln)
	f.Cleanup(func() { srv.Shutdown(f.Context()) })
	f.Fuzz(func(t *testing.T, b []byte) {
		conn, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			return
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(apitest.Timeout))
		go func() {
			conn.Write(b)
			conn.(*net.TCPConn).CloseWrite()
		}()
		r := bufio.NewReader(conn)
		method := http.MethodGet
		if bytes.HasPrefix(b, []byte("HEAD ")) {
			method = http.MethodHead
		}
		resp, err := http.ReadResponse(r, &http.Request{Method: method})
		if err != nil {
			return // closed without a response
		}
		defer resp.Body.Close()
		if resp.StatusCode >= 200 && resp.Header.Get("X-Request-Id") == "" {
			t.Fatalf("%q: a %d without X-Request-Id", b, resp.StatusCode)
		}
		if resp.StatusCode == 500 {
			t.Fatalf("%q: 500", b)
		}
	})
}
