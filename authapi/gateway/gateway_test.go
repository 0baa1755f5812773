package gateway_test

import (
	"bufio"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"hash"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
)

func TestGateway_Request(t *testing.T) {
	t.Parallel()
	seen := make(chan *http.Request, 1)
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		seen <- r.Clone(r.Context())
		w.Header().Set("X-RateLimit-Limit", "1")
		w.Header().Set("RateLimit", `"theirs";r=1;t=1`)
		w.Header().Set("X-Request-Id", "theirs")
		w.Header().Set("X-Upstream", "yes")
		w.Header().Set("X-Auth-User", "leak")
		w.Header().Set("Keep-Alive", "timeout=5")
		w.Header().Set("X-Hop", "1")
		w.Header().Set("Connection", "X-Hop")
		w.Header().Add("Set-Cookie", "a=1; Path=/")
		w.Header().Add("Set-Cookie", "b=2")
		w.WriteHeader(201)
		io.WriteString(w, "made")
	}, nil)
	key := e.PutKey(nil, "events:write")
	a := e.Do("POST", "/api/v1/events/a%20b/?q=%2F&r=1;2", "hello",
		"X-API-Key", key, "X-Auth-User", "root", "x-auth-scopes", "*", "X_Auth_Method", "jwt", "Remote-User", "root", "X-Forwarded-For", "6.6.6.6",
		"X-Forwarded-Prefix", "/x", "X-Forwarded-Proto", "https", "Forwarded", "for=6.6.6.6", "X-Real-Ip", "6.6.6.6", "Connection", "X-Secret, close",
		"X-Secret", "1", "Te", "trailers", "Proxy-Authorization", "Basic x", "Cookie", "c=1; d=2", "X-Kept", "a", "X-Kept", "b", "Content-Type", "text/x")
	if a.Status != 201 || a.Body != "made" {
		t.Fatalf("answer %d %q", a.Status, a.Body)
	}
	r := <-seen
	if r.RequestURI != "/base/api/v1/events/a%20b/?q=%2F&r=1;2" || r.Method != "POST" {
		t.Errorf("upstream saw %s %s", r.Method, r.RequestURI)
	}
	for name, want := range map[string]string{
		"X-Auth-Method": "api_key", "X-Auth-User": "", "X-Auth-Organization": "org_1", "X-Auth-Scopes": "events:write",
		"X-Forwarded-For": "127.0.0.1", "X-Forwarded-Proto": "http", "X-Forwarded-Host": e.Addr, "X-Request-Id": a.Header.Get("X-Request-Id"),
		"X-Real-Ip": "127.0.0.1", "Cookie": "c=1; d=2", "Content-Type": "text/x",
	} {
		if got := r.Header.Values(name); len(got) != 1 || got[0] != want {
			t.Errorf("upstream's %s = %q, want %q", name, got, want)
		}
	}
	if got := r.Header.Values("X-Kept"); len(got) != 2 {
		t.Errorf("X-Kept = %q", got)
	}
	for _, name := range []string{"X-Api-Key", "Authorization", "X_auth_method", "X_Auth_Method", "Remote-User", "X-Forwarded-Prefix", "Forwarded",
		"X-Secret", "Te", "Proxy-Authorization", "Keep-Alive", "User-Agent-X"} {
		if got := r.Header.Values(name); len(got) > 0 {
			t.Errorf("upstream saw %s = %q", name, got)
		}
	}
	apitest.WantHeaders(t, a)
	if a.Header.Get("X-RateLimit-Limit") != "1000" || a.Header.Get("X-RateLimit-Remaining") != "995" || a.Header.Get("X-Upstream") != "yes" {
		t.Errorf("headers %v", a.Header)
	}
	for _, name := range []string{"X-Auth-User", "X-Hop", "Keep-Alive"} {
		if a.Header.Get(name) != "" {
			t.Errorf("client saw %s = %q", name, a.Header.Get(name))
		}
	}
	if got := a.Header.Values("Set-Cookie"); len(got) != 2 {
		t.Errorf("Set-Cookie = %q", got)
	}
}

func TestGateway_TrustedProxyIsBelieved(t *testing.T) {
	t.Parallel()
	seen := make(chan *http.Request, 1)
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) { seen <- r.Clone(r.Context()) },
		func(c *authapi.Config, r *route.Route) { apitest.TrustLoopback(c); r.StripPrefix = true })
	a := e.Do("GET", "/api/v1/events", "", "X-Forwarded-For", "203.0.113.9", "X-Forwarded-Proto", "https", "X-Forwarded-Host", "shop.example", "X-Request-Id", "from-the-proxy")
	if a.Status != 200 {
		t.Fatalf("status %d; %s", a.Status, a.Body)
	}
	r := <-seen
	for name, want := range map[string]string{
		"X-Forwarded-For": "203.0.113.9, 127.0.0.1", "X-Forwarded-Proto": "https", "X-Forwarded-Host": "shop.example", "X-Request-Id": "from-the-proxy",
		"X-Auth-Method": "anonymous",
	} {
		if got := r.Header.Get(name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
		}
	}
	if r.RequestURI != "/base" {
		t.Errorf("path %q, want /base", r.RequestURI)
	}
}

func TestGateway_Permission(t *testing.T) {
	t.Parallel()
	var calls atomic.Int64
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) { calls.Add(1) }, nil)
	reader := e.PutKey(nil, "events:read")
	for _, tt := range []struct {
		method, key string
		status      int
		code        string
	}{
		{"GET", "", 200, ""}, {"HEAD", "", 200, ""}, {"POST", "", 401, "authentication_required"}, {"POST", reader, 403, "insufficient_scope"},
		{"GET", reader, 200, ""}, {"DELETE", reader, 405, "method_not_allowed"}, {"DELETE", "", 405, "method_not_allowed"},
	} {
		var headers []string
		if tt.key != "" {
			headers = []string{"X-API-Key", tt.key}
		}
		a := e.Do(tt.method, "/api/v1/events", "", headers...)
		e.Want(a, tt.status, tt.code)
		apitest.WantHeaders(t, a)
		if tt.status == 405 && a.Header.Get("Allow") != "GET, HEAD, POST, PUT" {
			t.Errorf("Allow = %q", a.Header.Get("Allow"))
		}
	}
	if got := calls.Load(); got != 3 {
		t.Errorf("upstream saw %d requests, want 3", got)
	}
	e.Want(e.Do("GET", "/api/v1/eventsx", ""), 404, "not_found")
}

// pattern is n bytes of a stream that is easy to make and to check, without holding it.
func pattern(n int64) (io.Reader, hash.Hash) {
	h := sha256.New()
	return io.TeeReader(io.LimitReader(repeat("0123456789abcdef"), n), h), h
}

type repeat string

func (r repeat) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = r[i%len(r)]
	}
	return len(p), nil
}

func TestGateway_StreamsBothWays(t *testing.T) {
	t.Parallel()
	const size = 24 << 20
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		h := sha256.New()
		n, err := io.Copy(h, r.Body)
		if err != nil {
			t.Errorf("upstream read: %v", err)
		}
		w.Header().Set("X-Sum", fmt.Sprintf("%x %d %d", h.Sum(nil), n, r.ContentLength))
		io.Copy(w, io.LimitReader(repeat("fedcba9876543210"), size))
	}, nil)
	key := e.PutKey(nil, "events:write")
	for _, length := range []int64{size, -1} {
		body, sum := pattern(size)
		req, err := http.NewRequest("POST", "http://"+e.Addr+"/api/v1/events", body)
		if err != nil {
			t.Fatal(err)
		}
		req.ContentLength = length
		req.Header.Set("X-API-Key", key)
		resp, err := e.Client.Do(req)
		if err != nil {
			t.Fatalf("length %d: %v", length, err)
		}
		got := sha256.New()
		n, err := io.Copy(got, resp.Body)
		resp.Body.Close()
		if err != nil || n != size {
			t.Fatalf("length %d: read %d bytes: %v", length, n, err)
		}
		want := sha256.New()
		io.Copy(want, io.LimitReader(repeat("fedcba9876543210"), size))
		if string(got.Sum(nil)) != string(want.Sum(nil)) {
			t.Errorf("length %d: the answer's bytes differ", length)
		}
		if s := fmt.Sprintf("%x %d %d", sum.Sum(nil), size, length); resp.Header.Get("X-Sum") != s {
			t.Errorf("upstream got %s, want %s", resp.Header.Get("X-Sum"), s)
		}
	}
}

// TestGateway_FirstBytesBeforeTheLast shows that a response is passed on as it comes.
func TestGateway_FirstBytesBeforeTheLast(t *testing.T) {
	t.Parallel()
	goOn := make(chan struct{})
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		io.WriteString(w, "first\n")
		w.(http.Flusher).Flush()
		<-goOn
		io.WriteString(w, "last\n")
	}, nil)
	resp, err := e.Client.Get("http://" + e.Addr + "/api/v1/events")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	r := bufio.NewReader(resp.Body)
	if line, err := r.ReadString('\n'); err != nil || line != "first\n" {
		t.Fatalf("read %q, %v", line, err)
	}
	close(goOn)
	if line, err := r.ReadString('\n'); err != nil || line != "last\n" {
		t.Fatalf("read %q, %v", line, err)
	}
}

func TestGateway_BodyLimit(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) },
		func(_ *authapi.Config, r *route.Route) { r.MaxBodyBytes = 1000 })
	key := e.PutKey(nil, "events:write")
	post := func(n, length int64) apitest.Answer {
		body, _ := pattern(n)
		req, _ := http.NewRequest("POST", "http://"+e.Addr+"/api/v1/events", body)
		req.ContentLength = length
		req.Header.Set("X-API-Key", key)
		resp, err := e.Client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		b, _ := io.ReadAll(resp.Body)
		return apitest.Answer{Status: resp.StatusCode, Header: resp.Header, Body: string(b)}
	}
	e.Want(post(1000, 1000), 200, "")
	e.Want(post(1000, -1), 200, "")
	e.Want(post(1001, 1001), 413, "body_too_large")
	a := post(1001, -1)
	e.Want(a, 413, "body_too_large")
	apitest.WantHeaders(t, a)
}

func TestGateway_UpstreamFailures(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		release := make(chan struct{})
		e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/base/api/v1/events/slow":
				<-release
			case "/base/api/v1/events/abort":
				panic(http.ErrAbortHandler)
			}
		}, func(c *authapi.Config, r *route.Route) {
			r.Timeout = 200 * time.Millisecond
			c.Routes = append(c.Routes, route.Route{Name: "dead", PathPrefix: "/dead", Upstream: "http://" + deadAddress(t)})
		})
		defer close(release)
		key := e.PutKey(nil, "*")
		for path, want := range map[string]struct {
			status int
			code   string
		}{
			"/api/v1/events/slow":  {504, "gateway_timeout"},
			"/api/v1/events/abort": {502, "bad_gateway"},
			"/dead/x":              {502, "bad_gateway"},
		} {
			a := e.Do("GET", path, "", "X-API-Key", key)
			if a.Status != want.status {
				t.Errorf("%s: status %d, want %d", path, a.Status, want.status)
				continue
			}
			e.Want(a, want.status, want.code)
			apitest.WantHeaders(t, a)
		}
	})
}

// deadAddress is one that nobody listens on.
func deadAddress(t *testing.T) string {
	t.Helper()
	ln := apitest.Listen(t)
	defer ln.Close()
	// An open connection keeps the system from giving the port to another test's listener.
	client, err := apitest.Dial(ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	return ln.Addr().String()
}

// TestGateway_Retry has an upstream that closes each kept-alive connection instead of responding to its second request.
func TestGateway_Retry(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	var requests atomic.Int64
	go func() {
		for {
			conn, err := ln.Accept()
			if errors.Is(err, net.ErrClosed) {
				return
			}
			go func() {
				defer conn.Close()
				r := bufio.NewReader(conn)
				for i := range 2 {
					req, err := http.ReadRequest(r)
					if err != nil {
						return
					}
					io.Copy(io.Discard, req.Body)
					requests.Add(1)
					if i == 1 {
						return
					}
					io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
				}
			}()
		}
	}()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Anonymous = apitest.Rule(1000)
		c.Routes = []route.Route{{PathPrefix: "/x", Upstream: "http://" + ln.Addr().String(), Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}}}
	})
	for i := range 4 {
		if a := e.Do("GET", "/x", ""); a.Status != 200 || a.Body != "ok" {
			t.Fatalf("GET %d: %d %q", i, a.Status, a.Body)
		}
	}
	// The pool now holds a connection that has responded once: a POST on it fails, and must not be sent again.
	before := requests.Load()
	a := e.Do("POST", "/x", "body")
	if a.Status != 502 || requests.Load() != before+1 {
		t.Errorf("POST: status %d after %d requests, want 502 after 1", a.Status, requests.Load()-before)
	}
}

func TestGateway_HeadAndEmpty(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.Path, "/304"):
			w.WriteHeader(304)
		case strings.HasSuffix(r.URL.Path, "/204"):
			w.WriteHeader(204)
		default:
			w.Header().Set("Content-Length", "1234")
			if r.Method == "GET" {
				w.Write(make([]byte, 1234))
			}
		}
	}, nil)
	for range 2 { // twice, so that the connection's framing is seen to be right
		if a := e.Do("HEAD", "/api/v1/events", ""); a.Status != 200 || a.Header.Get("Content-Length") != "1234" || a.Body != "" {
			t.Errorf("HEAD: %d, length %q, body %q", a.Status, a.Header.Get("Content-Length"), a.Body)
		}
		if a := e.Do("GET", "/api/v1/events", ""); a.Status != 200 || len(a.Body) != 1234 {
			t.Errorf("GET: %d, %d bytes", a.Status, len(a.Body))
		}
		for _, status := range []int{204, 304} {
			if a := e.Do("GET", "/api/v1/events/"+strconv.Itoa(status), ""); a.Status != status || a.Body != "" {
				t.Errorf("%d: %d %q", status, a.Status, a.Body)
			}
		}
	}
}

func TestNew_RefusesImpossibleRoutes(t *testing.T) {
	t.Parallel()
	for name, entry := range map[string]route.Route{
		"path":     {PathPrefix: "api"},
		"dots":     {PathPrefix: "/a/../b"},
		"scheme":   {PathPrefix: "/a", Upstream: "ftp://x"},
		"host":     {PathPrefix: "/a", Upstream: "http:///x"},
		"user":     {PathPrefix: "/a", Upstream: "http://u:secret@x"},
		"query":    {PathPrefix: "/a", Upstream: "http://x?y"},
		"scope":    {PathPrefix: "/a", Rules: []route.RouteRule{{Methods: []string{"GET"}, Scopes: []string{"events"}}}},
		"methods":  {PathPrefix: "/a", Rules: []route.RouteRule{{}}},
		"cost":     {PathPrefix: "/a", Rules: []route.RouteRule{{Methods: []string{"GET"}, Cost: -1}}},
		"negative": {PathPrefix: "/a", Timeout: -1},
	} {
		cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) { c.Routes = []route.Route{entry} })
		if _, err := authapi.New(cfg); err == nil {
			t.Errorf("%s: New took %+v", name, entry)
		} else if strings.Contains(err.Error(), "secret") {
			t.Errorf("%s: error tells a secret: %v", name, err)
		}
	}
	cfg, _, _, _ := apitest.NewConfig(func(c *authapi.Config) {
		c.Routes = []route.Route{{Name: "a", PathPrefix: "/x"}, {Name: "b", PathPrefix: "/x/"}}
	})
	if _, err := authapi.New(cfg); err == nil {
		t.Error("New took two routes of the same path")
	}
}

func TestGateway_TLSUpstream(t *testing.T) {
	t.Parallel()
	up := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, "over TLS") }))
	defer up.Close()
	e := apitest.Start(t, func(c *authapi.Config) {
		c.Routes = []route.Route{{PathPrefix: "/x", Upstream: up.URL, Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}}}
	})
	e.Want(e.Do("GET", "/x", ""), 502, "bad_gateway") // nobody vouches for the certificate
	pool := x509.NewCertPool()
	pool.AddCert(up.Certificate())
	trusting := apitest.Start(t, func(c *authapi.Config) {
		c.Routes = []route.Route{{PathPrefix: "/x", Upstream: up.URL, UpstreamCA: pool, Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}}}
	})
	if a := trusting.Do("GET", "/x/y?z", ""); a.Status != 200 || a.Body != "over TLS" {
		t.Errorf("answer %d %q", a.Status, a.Body)
	}
}

// TestGateway_VerifyOnlyRoute: a route without an upstream is a rule of verify only.
func TestGateway_VerifyOnlyRoute(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, apitest.AddRoutes)
	e.Want(e.Do("GET", "/api/v1/events", ""), 404, "not_found")
}

// TestGateway_ClientGoesAway shows that an abandoned upload is not taken for a whole one by the upstream.
func TestGateway_ClientGoesAway(t *testing.T) {
	t.Parallel()
	arrived, result := make(chan struct{}, 1), make(chan error, 1)
	e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
		arrived <- struct{}{}
		_, err := io.Copy(io.Discard, r.Body)
		result <- err
	}, func(_ *authapi.Config, r *route.Route) {
		r.Rules = []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	})
	for _, framing := range []string{"Content-Length: 100000", "Transfer-Encoding: chunked"} {
		conn, err := net.Dial("tcp", e.Addr)
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(conn, "POST /api/v1/events HTTP/1.1\r\nHost: a\r\n"+framing+"\r\n\r\n8000\r\n"+strings.Repeat("x", 20000))
		select {
		case <-arrived: // if the client went earlier, the gateway might never call the upstream
		case <-time.After(apitest.Timeout):
			t.Fatalf("%s: the upstream has got no request", framing)
		}
		conn.Close()
		select {
		case err := <-result:
			if err == nil {
				t.Errorf("%s: the upstream took the broken body for a whole one", framing)
			}
		case <-time.After(apitest.Timeout):
			t.Fatalf("%s: the upstream is still waiting", framing)
		}
	}
}

// Only a node that cannot decide sends nginx to another node, and only if nginx has offered that.
func TestGateway_RetryOffer(t *testing.T) {
	apitest.InBubble(t, testRetryOffer) // the stale node waits before it gives up
}

func testRetryOffer(t *testing.T) {
	for _, trusted := range []bool{true, false} {
		e := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("X-Accel-Redirect", r.URL.Query().Get("to"))
			w.WriteHeader(503)
			io.WriteString(w, "busy"+r.Header.Get("X-Forwarded-Retry"))
		}, func(c *authapi.Config, _ *route.Route) {
			if trusted {
				apitest.TrustLoopback(c)
			}
		})
		key := e.PutKey(nil, "events:read")
		for to, want := range map[string]string{"@sluice_retry": "", "/files/1": "/files/1"} {
			a := e.Do("GET", "/api/v1/events?to="+to, "", "X-API-Key", key, "X-Forwarded-Retry", "1")
			if a.Status != 503 || a.Body != "busy" || a.Header.Get("X-Accel-Redirect") != want {
				t.Errorf("an upstream's 503 with a redirect to %s: %d %v %q, want the redirect %q", to, a.Status, a.Header, a.Body, want)
			}
		}
		e.Cluster.Stale.Store(true)
		e.Want(e.Do("GET", "/api/v1/events", "", "X-API-Key", key), 503, "cluster_unavailable")
		a := e.Do("GET", "/api/v1/events", "", "X-API-Key", key, "X-Forwarded-Retry", "1")
		got := a.Header.Get("X-Accel-Redirect") == "@sluice_retry" && a.Header.Get("Cache-Control")+a.Header.Get("Content-Type") == ""
		if a.Status != 503 || got != trusted {
			t.Errorf("a stale node that trusts the proxy (%v) answers %d %v", trusted, a.Status, a.Header)
		}
	}
}
