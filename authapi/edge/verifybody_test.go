package edge_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

// A check never reads a body: it does not wait for one that a proxy only tells the length of.
func TestVerify_LengthWithoutBody(t *testing.T) {
	t.Parallel()
	e := apitest.StartRealTime(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.APIKey = apitest.Rule(1000)
		c.RoutesDefaultAllow = true
	})
	key := "X-API-Key: " + e.PutKey(nil) + "\r\n"
	for _, target := range []string{
		"/api/v1/auth/verify", "/api/v1/auth/verify?cost=1", "/api/v1/auth/verify/nginx", "/api/v1/auth/verify/envoy", "/api/v1/auth/verify/envoy/cart", "http://a/api/v1/auth/verify",
	} {
		for _, method := range []string{"GET", "HEAD", "POST", "DELETE"} {
			for _, length := range []string{"1", "5", "9000", "100000", "3000000000"} {
				for _, expect := range []string{"", "Expect: 100-continue\r\n"} {
					w := dialWire(e)
					request := method + " " + target + " HTTP/1.1\r\nHost: a\r\n" + key + expect + "Content-Length: " + length + "\r\n\r\n"
					io.WriteString(w.conn, request)
					resp, err := http.ReadResponse(w.in, &http.Request{Method: method})
					if err != nil || resp.StatusCode != 200 || !resp.Close {
						t.Fatalf("%q: %v, %v, want 200 and the connection's end", request, resp, err)
					}
					w.closes()
				}
			}
		}
	}
	// A refusal does not wait either.
	w := dialWire(e)
	e.Want(w.send("POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nX-API-Key: sk_live_x\r\nContent-Length: 5\r\n\r\n"), 401, "invalid_credential")
	w.closes()
	// Where the body comes with the header, the connection goes on behind it.
	w = dialWire(e)
	for range 3 {
		e.Want(w.send("POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\n"+key+"Content-Length: 5\r\n\r\nhello"), 200, "")
	}
	e.Want(w.send("GET /livez HTTP/1.1\r\nHost: a\r\n\r\n"), 200, "")
}

// What only begins as a check does may be an application's, which reads its bodies.
func TestVerify_OthersKeepTheirBodies(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 1)
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		bodies <- string(b)
	}, func(c *authapi.Config, r *route.Route) {
		c.APIHosts = []string{"127.0.0.1"} // on the API's hosts, these paths are Sluice's
		r.PathPrefix, r.Rules = "/", []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	})
	for _, path := range []string{"/api/v1/auth/verify/other", "/api/v1/auth/verify/nginx/1", "/api/v1/auth/verify/envoys"} {
		w := dialWire(e)
		head := "POST " + path + " HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n"
		if a := w.send(head + "Expect: 100-continue\r\n\r\n"); a.Status != 100 {
			t.Fatalf("%s: status %d, want 100; %s", path, a.Status, a.Body)
		}
		if a := w.send("hello"); a.Status != 200 || <-bodies != "hello" {
			t.Errorf("%s: status %d, want 200 and the whole body; %s", path, a.Status, a.Body)
		}
		io.WriteString(w.conn, head+"\r\n") // and the body in a piece of its own
		if a := w.send("hello"); a.Status != 200 || <-bodies != "hello" {
			t.Errorf("%s, in two pieces: status %d, want 200 and the whole body; %s", path, a.Status, a.Body)
		}
	}
}

// TLS lies between the library and the connection that holds the body back.
func TestVerify_LengthWithoutBodyOverTLS(t *testing.T) {
	t.Parallel()
	certificate := httptest.NewUnstartedServer(nil)
	certificate.StartTLS()
	certificate.Close()
	e := apitest.StartRealTime(t, func(c *authapi.Config) {
		c.TLS = &tls.Config{Certificates: certificate.TLS.Certificates}
	})
	conn, err := tls.Dial("tcp", e.Addr, &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	w := &wire{t, conn, bufio.NewReader(conn)}
	e.Want(w.send("POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\nhello"), 401, "")
	e.Want(w.send("POST /api/v1/auth/verify HTTP/1.1\r\nHost: a\r\nContent-Length: 5\r\n\r\n"), 401, "")
	w.closes()
}
