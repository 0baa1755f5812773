//go:build !race

package gateway_test

import (
	"bytes"
	"net"
	"testing"

	"github.com/valyala/fasthttp"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// TestGateway_Allocations counts the allocations of the whole process for a short request with a key. The client and the upstream
// allocate nothing.
func TestGateway_Allocations(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	up := &fasthttp.Server{Handler: func(ctx *fasthttp.RequestCtx) {
		ctx.Response.Header.Set("Cache-Control", "max-age=60")
		ctx.Response.Header.Add("Vary", "Accept-Encoding")
		ctx.Response.Header.Add("Vary", "Accept-Language")
		ctx.SetBodyString("the answer")
	}}
	go up.Serve(ln)
	t.Cleanup(func() { ln.Close() })
	e := newRoute(t, func(c *authapi.Config, r *route.Route) {
		apitest.TrustLoopback(c)
		r.Sticky = true
		c.Limit.APIKey, c.Limits = apitest.Rule(1e12), apitest.UseLog(t, c)
	}, "http://"+ln.Addr().String(), "http://"+ln.Addr().String()+"/second")
	header := " /x?a=1 HTTP/1.1\r\nHost: a\r\nAccept: */*\r\nConnection: keep-alive\r\n" +
		"cookie: theme=dark; language=en; consent=2026-01-01\r\n" +
		"user-agent: a client whose name is longer than a small buffer\r\n" +
		"x-auth-token: removed\r\nx-forwarded-for: 192.0.2.1\r\nX-API-Key: " + e.PutKey(nil, "*") + "\r\n"
	// After each request with a body, fasthttp allocates a reader to discard what may be left of it.
	for request, want := range map[string]float64{"GET" + header + "\r\n": 0, "POST" + header + "Content-Length: 4\r\n\r\nbody": 1} {
		conn, _ := dial(e, "")
		sent, response := []byte(request), make([]byte, 4096)
		got := testing.AllocsPerRun(200, func() {
			if _, err := conn.Write(sent); err != nil {
				t.Fatal(err)
			}
			// One read gets everything, because the gateway writes a short response at once.
			if n, err := conn.Read(response); err != nil || !bytes.HasSuffix(response[:n], []byte("the answer")) {
				t.Fatalf("%q, %v", response[:n], err)
			}
		})
		if got > want {
			t.Errorf("%.4s: %v allocations a request, want %v", request, got, want)
		}
	}
}
