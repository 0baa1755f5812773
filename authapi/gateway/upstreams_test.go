package gateway_test

import (
	"bufio"
	"crypto/x509"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/gateway"
	"sluice/authapi/policy/route"
)

// script is an upstream over raw TCP: respond has each request and the connection to do with as it likes, and says whether to
// read another one from it.
type script struct {
	url      string
	conns    atomic.Int64
	requests atomic.Int64
	ln       net.Listener
	mu       sync.Mutex
	open     map[net.Conn]bool
}

func newScript(t *testing.T, respond func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool) *script {
	t.Helper()
	ln := apitest.Listen(t)
	s := &script{url: "http://" + ln.Addr().String(), ln: ln, open: map[net.Conn]bool{}}
	t.Cleanup(s.close)
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			s.conns.Add(1)
			s.mu.Lock()
			s.open[conn] = true
			s.mu.Unlock()
			go func() {
				defer conn.Close()
				r := bufio.NewReader(conn)
				for {
					req, err := http.ReadRequest(r)
					if err != nil || !respond(s.requests.Add(1), conn, r, req) {
						return
					}
				}
			}()
		}
	}()
	return s
}

// close ends it as a killed process would.
func (s *script) close() {
	s.ln.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	for conn := range s.open {
		conn.Close()
	}
}

const responseOK = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"

// good responds to every request.
func good(_ int64, conn net.Conn, _ *bufio.Reader, req *http.Request) bool {
	io.Copy(io.Discard, req.Body)
	_, err := io.WriteString(conn, responseOK)
	return err == nil
}

// bad closes the connection on every request.
func bad(_ int64, _ net.Conn, _ *bufio.Reader, req *http.Request) bool {
	io.Copy(io.Discard, req.Body)
	return false
}

// newRoute starts a server with one open route, /x, to these upstreams.
func newRoute(t *testing.T, change func(*authapi.Config, *route.Route), upstreams ...string) *apitest.API {
	t.Helper()
	return apitest.Start(t, func(c *authapi.Config) {
		c.Limit.Anonymous = apitest.Rule(1e9)
		r := route.Route{
			Name: "x", PathPrefix: "/x", Upstreams: upstreams, Timeout: apitest.ServerTimeout, MaxBodyBytes: 64 << 20,
			Rules: []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}},
		}
		if change != nil {
			change(c, &r)
		}
		c.Routes = append(c.Routes, r)
	})
}

func upstream(e *apitest.API, i int) gateway.UpstreamCount { return e.Server.Gateway.Upstreams()[i] }

func TestUpstreams_InTurn(t *testing.T) {
	t.Parallel()
	a, b, c := newScript(t, good), newScript(t, good), newScript(t, good)
	e := newRoute(t, nil, a.url, b.url, c.url)
	for range 9 {
		e.Want(e.Do("GET", "/x", ""), 200, "")
	}
	for i, s := range []*script{a, b, c} {
		if n := s.requests.Load(); n != 3 {
			t.Errorf("upstream %d had %d requests of 9, want 3", i, n)
		}
		if n := s.conns.Load(); n != 1 {
			t.Errorf("upstream %d had %d connections, want its one kept", i, n)
		}
		if got := upstream(e, i); got.Answered != 3 || got.URL != s.url || got.Route != "x" || !got.Up || got.InFlight != 0 {
			t.Errorf("counts of upstream %d: %+v", i, got)
		}
	}
}

// TestUpstreams_DeadOneIsLeftOut: no client sees a dead upstream, GET or POST, and it is back once its time is over.
func TestUpstreams_DeadOneIsLeftOut(t *testing.T) {
	t.Parallel()
	alive := newScript(t, good)
	dead := deadAddress(t)
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxFails, r.EjectTime = 2, 10*time.Second }, "http://"+dead, alive.url)
	for i := range 20 {
		method := []string{"GET", "POST"}[i%2]
		e.Want(e.Do(method, "/x", "body"[:4*(i%2)]), 200, "")
	}
	got := upstream(e, 0)
	if got.Failed != 2 || got.Ejections != 1 || got.Up {
		t.Errorf("the dead one: %+v, want it left out after 2 failures", got)
	}
	if n := e.Server.Gateway.GatewayRoutes()[0].Retries; n != 2 {
		t.Errorf("%d retries, want 2", n)
	}
	// Its time is over, and it is dead still: one attempt, and left out for twice as long.
	e.Clock.Advance(11 * time.Second)
	for range 4 {
		e.Want(e.Do("GET", "/x", ""), 200, "")
	}
	if got := upstream(e, 0); got.Failed != 3 || got.Ejections != 2 {
		t.Errorf("after its time: %+v, want one more failure and ejection", got)
	}
	e.Clock.Advance(11 * time.Second)
	for range 4 {
		e.Want(e.Do("GET", "/x", ""), 200, "")
	}
	if got := upstream(e, 0); got.Failed != 3 {
		t.Errorf("asked again after 11 s of 20: %+v", got)
	}
	// It comes back.
	ln, err := net.Listen("tcp", dead)
	if err != nil {
		t.Fatal(err)
	}
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	srv.Listener.Close()
	srv.Listener = ln
	srv.Start()
	t.Cleanup(srv.Close)
	e.Clock.Advance(10 * time.Second)
	for range 4 {
		e.Want(e.Do("GET", "/x", ""), 200, "")
	}
	if got := upstream(e, 0); !got.Up || got.Answered != 2 {
		t.Errorf("back: %+v, want it in use with 2 of 4 requests", got)
	}
}

func TestUpstreams_AllEjectedAreStillTried(t *testing.T) {
	t.Parallel()
	a, b := newScript(t, bad), newScript(t, bad)
	for _, urls := range [][]string{{a.url}, {a.url, b.url}} {
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxFails, r.Retries = 1, -1 }, urls...)
		for range 10 {
			e.Want(e.Do("GET", "/x", ""), 502, "bad_gateway")
		}
		for i := range urls {
			if got, want := upstream(e, i), uint64(10/len(urls)); got.Up || got.Failed != want {
				t.Errorf("upstream %d of %d: %+v, want it ejected after %d attempts", i, len(urls), got, want)
			}
		}
	}
}

// TestUpstreams_HealthyOneIsFound lets upstreams fail and recover in any order, as in rolling restarts. They accept and close, so no
// POST can be repeated. Whatever has happened before, each failing upstream costs at most max_fails requests, and one more
// if the request has to find an ejected upstream.
func TestUpstreams_HealthyOneIsFound(t *testing.T) {
	t.Parallel()
	const maxFails = 3
	for seed := range uint64(8) {
		random := rand.New(rand.NewPCG(seed, 0))
		down := make([]atomic.Bool, 2+seed%2)
		var urls []string
		for i := range down {
			urls = append(urls, named(t, "up", &down[i]))
		}
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxFails, r.Sticky = maxFails, seed/2%2 == 0 }, urls...)
		for step := range 12 {
			healthy, failing := random.IntN(len(down)), 0
			for i := range down {
				down[i].Store(i != healthy && random.IntN(4) > 0)
				if down[i].Load() {
					failing++
				}
			}
			for range 1 + random.IntN(3) { // a longer failure has a longer ejection
				failed := 0
				for range 15 {
					if e.Do("POST", "/x", "").Status != 200 {
						failed++
					}
				}
				if failed > failing*(maxFails+1) {
					t.Fatalf("seed %d, step %d: %d requests failed with %d failing upstreams: %+v", seed, step, failed, failing, e.Server.Gateway.Upstreams())
				}
				e.Clock.Advance(time.Duration(random.IntN(15)) * time.Second)
			}
		}
	}
}

func TestUpstreams_OneCallersTimeoutsLeaveTheRouteUp(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		hang := func(_ int64, _ net.Conn, r *bufio.Reader, _ *http.Request) bool {
			io.Copy(io.Discard, r) // until the gateway gives up
			return false
		}
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxFails, r.Timeout = 1, 100*time.Millisecond }, newScript(t, hang).url)
		for i, up := range []bool{true, false} {
			e.Want(e.Send("GET", "/x", e.PutKey(nil), nil), 504, "gateway_timeout")
			if got := upstream(e, 0); got.Up != up {
				t.Errorf("after the timeouts of %d callers: %+v, want Up to be %v", i+1, got, up)
			}
		}
	})
}

// TestUpstreams_LeftOutOnesAreTheLastResort: what is left out is asked where the request has failed at all others.
func TestUpstreams_LeftOutOnesAreTheLastResort(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	broken.Store(true)
	a := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		return !broken.Load() && good(n, conn, r, req)
	})
	b := newScript(t, func(_ int64, conn net.Conn, _ *bufio.Reader, _ *http.Request) bool {
		if broken.Load() { // a reused connection that fails would use up the request's only repetition
			io.WriteString(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n")
		}
		return false
	})
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxFails, r.EjectTime = 1, time.Hour }, a.url, b.url)
	e.Want(e.Do("GET", "/x", ""), 200, "")
	if upstream(e, 0).Up {
		t.Fatal("the broken one is in use")
	}
	broken.Store(false)
	e.Want(e.Do("GET", "/x", ""), 200, "")
	if !upstream(e, 0).Up {
		t.Error("the one that answers again is left out still")
	}
}

// An ejected upstream that hangs must not keep requests from another ejected one, which has recovered.
func TestUpstreams_AFullEjectedOneHidesNoOther(t *testing.T) {
	t.Parallel()
	var recovered, hung atomic.Bool
	entered, release := make(chan struct{}), make(chan struct{})
	firstHangs := func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		if recovered.Load() && !hung.Swap(true) {
			close(entered)
			<-release
		}
		return recovered.Load() && good(n, conn, r, req)
	}
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxFails, r.EjectTime, r.MaxRequests = 1, time.Hour, 1 },
		newScript(t, firstHangs).url, newScript(t, firstHangs).url)
	for range 2 {
		e.Want(e.Do("POST", "/x", ""), 502, "bad_gateway")
	}
	recovered.Store(true)
	done := make(chan apitest.Answer, 1)
	go func() { done <- e.Do("GET", "/x", "") }()
	select {
	case <-entered:
	case a := <-done:
		t.Fatalf("the first request has reached no upstream: %+v", a)
	}
	second := e.Do("GET", "/x", "")
	close(release)
	e.Want(second, 200, "")
	e.Want(<-done, 200, "")
}

func TestUpstreams_TooManyAtOnce(t *testing.T) {
	t.Parallel()
	release := make(chan struct{})
	entered := make(chan struct{}, 2)
	slow := func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		entered <- struct{}{}
		<-release
		return good(n, conn, r, req)
	}
	a, b := newScript(t, slow), newScript(t, slow)
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = 1 }, a.url, b.url)
	done := make(chan apitest.Answer, 2)
	for range 2 {
		go func() { done <- e.Do("GET", "/x", "") }()
		<-entered
	}
	refused := e.Do("GET", "/x", "")
	e.Want(refused, 503, "overloaded")
	if refused.Header.Get("Retry-After") == "" || refused.Header.Get("X-RateLimit-Remaining") != "999999998" {
		t.Errorf("refused with %v, want a Retry-After and what was spent back", refused.Header)
	}
	close(release)
	for range 2 {
		e.Want(<-done, 200, "")
	}
	e.Want(e.Do("GET", "/x", ""), 200, "")
}

// TestUpstreams_NothingHappensTwice counts what reaches upstreams of requests whose connection breaks after they were sent.
func TestUpstreams_NothingHappensTwice(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		method, body string
		headers      []string
		requests     int64 // that upstreams see in all
	}{
		{"GET", "", nil, 2}, {"HEAD", "", nil, 2}, {"OPTIONS", "", nil, 2}, {"PUT", "", nil, 2}, {"DELETE", "", nil, 2},
		{"PUT", "body", nil, 1}, {"GET", "body", nil, 1}, {"POST", "", nil, 1}, {"POST", "body", nil, 1}, {"PATCH", "", nil, 1},
		{"POST", "", []string{"Idempotency-Key", `"k"`}, 1}, {"POST", "body", []string{"X-Idempotency-Key", "k"}, 1},
		{"BREW", "", nil, 1},
	} {
		t.Run(tt.method+tt.body+fmt.Sprint(len(tt.headers)), func(t *testing.T) {
			t.Parallel()
			a, b, c, d := newScript(t, bad), newScript(t, bad), newScript(t, bad), newScript(t, bad)
			e := newRoute(t, nil, a.url, b.url, c.url, d.url)
			if got := e.Do(tt.method, "/x", tt.body, tt.headers...); got.Status != 502 {
				t.Errorf("status %d, want 502", got.Status)
			}
			if n := a.requests.Load() + b.requests.Load() + c.requests.Load() + d.requests.Load(); n != tt.requests {
				t.Errorf("upstreams saw %d requests, want %d", n, tt.requests)
			}
		})
	}
}

// TestUpstreams_KeptConnections has an upstream that closes each kept connection on its second request, without a response.
func TestUpstreams_KeptConnections(t *testing.T) {
	t.Parallel()
	var perConn sync.Map
	s := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		_, again := perConn.LoadOrStore(conn, true)
		return !again && good(n, conn, r, req)
	})
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.MaxFails = 1 }, s.url)
	for _, method := range []string{"GET", "PUT", "DELETE", "HEAD", "GET"} {
		e.Want(e.Do(method, "/x", ""), 200, "")
	}
	before := s.requests.Load()
	e.Want(e.Do("POST", "/x", "", "Idempotency-Key", "k"), 502, "bad_gateway")
	if n := s.requests.Load() - before; n != 1 {
		t.Errorf("the POST was sent %d times", n)
	}
	if got := upstream(e, 0); !got.Up || got.Ejections != 0 {
		t.Errorf("kept connections count against the upstream: %+v", got)
	}
}

// TestUpstreams_RepeatOnceAtMost sends a request that kills its worker, with each combination of what decides about repeating it.
func TestUpstreams_RepeatOnceAtMost(t *testing.T) {
	t.Parallel()
	for combination := range 2 * 2 * 2 * 3 {
		idle, upstreams, retries := []int{0, 4}[combination%2], []int{1, 3}[combination/2%2], []int{-1, 5}[combination/4%2]
		method, body, _ := strings.Cut([]string{"GET", "PUT body", "POST"}[combination/8], " ")
		name := fmt.Sprintf("%s, %d idle connections to each of %d upstreams, %d retries", method, idle, upstreams, retries)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var all sync.WaitGroup
			all.Add(idle * upstreams)
			var used sync.Map
			received := make(chan bool, 100) // whether the connection was a reused one
			s := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
				_, reused := used.LoadOrStore(conn, true)
				if req.URL.RawQuery == "kill" {
					received <- reused
					return bad(n, conn, r, req)
				}
				all.Done()
				all.Wait() // so that each request has a connection of its own
				return good(n, conn, r, req)
			})
			e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.Retries = retries },
				[]string{s.url + "/a", s.url + "/b", s.url + "/c"}[:upstreams]...)
			var clients sync.WaitGroup
			for range idle * upstreams {
				clients.Go(func() { e.Want(e.Do("GET", "/x", ""), 200, "") })
			}
			clients.Wait()

			e.Want(e.Do(method, "/x?kill", body), 502, "bad_gateway")
			afterReused := <-received && method != "POST"
			elsewhere := method == "GET" && upstreams > 1 && retries > 0
			want := 0
			if afterReused || elsewhere {
				want = 1
			}
			if got := len(received); got != want {
				t.Errorf("the request was repeated %d times, want %d", got, want)
			}
			if len(received) > 0 && <-received {
				t.Error("the request was repeated on a reused connection")
			}
		})
	}
}

// TestUpstreams_TimeIsNotWaitedTwice: a GET that got no response in time is not sent to the next.
func TestUpstreams_TimeIsNotWaitedTwice(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		hang := func(_ int64, conn net.Conn, r *bufio.Reader, _ *http.Request) bool {
			io.Copy(io.Discard, r) // until it is closed
			return false
		}
		a, b := newScript(t, hang), newScript(t, hang)
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.Timeout = 100 * time.Millisecond }, a.url, b.url)
		began := time.Now()
		e.Want(e.Do("GET", "/x", ""), 504, "gateway_timeout")
		apitest.WantElapsed(t, began, 100*time.Millisecond)
		if n := a.requests.Load() + b.requests.Load(); n != 1 {
			t.Errorf("upstreams saw %d requests, want 1", n)
		}
		if got := upstream(e, 0); got.TimedOut != 1 {
			t.Errorf("counts %+v", got)
		}
	})
}

func TestUpstreams_ConnectTimeout(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		tlsOnly := "https://" + apitest.Listen(t).Addr().String() // takes connections and never says a word
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.ConnectTimeout, r.Retries = 100*time.Millisecond, -1 }, tlsOnly)
		began := time.Now()
		e.Want(e.Do("POST", "/x", "body"), 504, "gateway_timeout")
		apitest.WantElapsed(t, began, 100*time.Millisecond)
	})
}

func TestUpstreams_BadBehaviour(t *testing.T) {
	for _, tt := range authtest.UpstreamFaults() {
		t.Run(tt.Name, apitest.BubbledIf(tt.Then != nil, func(t *testing.T) {
			s := newScript(t, func(_ int64, conn net.Conn, _ *bufio.Reader, _ *http.Request) bool {
				tt.Answer(conn)
				return false
			})
			e := newRoute(t, func(_ *authapi.Config, r *route.Route) {
				r.IdleTimeout, r.MaxAnswerBytes, r.Retries = apitest.ServerTimeout, tt.MaxAnswerBytes, -1
				if tt.Then != nil {
					r.Timeout, r.IdleTimeout = 300*time.Millisecond, 300*time.Millisecond
				}
			}, s.url)
			began := time.Now()
			resp, err := e.Client.Get("http://" + e.Addr + "/x")
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			body, err := io.ReadAll(resp.Body)
			if (err != nil) != tt.Broken {
				t.Errorf("read %d bytes with %v, want broken %v", len(body), err, tt.Broken)
			}
			got := apitest.Answer{Status: resp.StatusCode, Header: resp.Header, Body: string(body)}
			e.Want(got, tt.Status, tt.Code)
			apitest.WantHeaders(t, got)
			if tt.Code == "gateway_timeout" {
				apitest.WantElapsed(t, began, 300*time.Millisecond)
			}
			if tt.Body != "" && got.Body != tt.Body {
				t.Errorf("body %q", got.Body)
			}
			if tt.Name == "more than it said" {
				if again := e.Do("GET", "/x", ""); again.Body != "ok" {
					t.Errorf("the next client got %q", again.Body)
				}
			}
			counts := upstream(e, 0)
			if counts.InFlight != 0 {
				t.Errorf("%d requests in flight at the end", counts.InFlight)
			}
			if tt.Broken && counts.Broken != 1 {
				t.Errorf("counts %+v, want one broken answer", counts)
			}
		}))
	}
}

// TestUpstreams_NoTunnels: CONNECT is nothing that a gateway of this kind does, whatever a rule says.
func TestUpstreams_NoTunnels(t *testing.T) {
	t.Parallel()
	s := newScript(t, good)
	e := newRoute(t, nil, s.url)
	a, err := e.Raw("CONNECT /x HTTP/1.1\r\nHost: a\r\n\r\n")
	if err != nil || a.Status != 405 || s.requests.Load() != 0 {
		t.Errorf("%d, %v, %d requests at the upstream", a.Status, err, s.requests.Load())
	}
}

func TestUpstreams_Authorities(t *testing.T) {
	t.Parallel()
	up := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { io.WriteString(w, r.Proto) }))
	defer up.Close()
	pool := x509.NewCertPool()
	pool.AddCert(up.Certificate())
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.UpstreamCA = pool }, up.URL)
	if a := e.Do("GET", "/x", ""); a.Status != 200 || a.Body != "HTTP/1.1" {
		t.Errorf("answer %d %q", a.Status, a.Body)
	}
	// The certificate is for 127.0.0.1, not for this name.
	other := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.UpstreamCA = pool }, strings.Replace(up.URL, "127.0.0.1", "localhost", 1))
	other.Want(other.Do("GET", "/x", ""), 502, "bad_gateway")
	if got := upstream(other, 0); got.Failed != 1 {
		t.Errorf("counts %+v", got)
	}
}

// Each upstream drops the request after two thirds of the timeout. The second one must not get the whole timeout again.
func TestUpstreams_RetriesShareTheTimeout(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		drop := func(_ int64, conn net.Conn, r *bufio.Reader, _ *http.Request) bool {
			conn.SetReadDeadline(time.Now().Add(400 * time.Millisecond))
			r.ReadByte()
			return false
		}
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.Timeout = 600 * time.Millisecond },
			newScript(t, drop).url, newScript(t, drop).url, newScript(t, drop).url)
		began := time.Now()
		e.Want(e.Do("GET", "/x", ""), 504, "gateway_timeout")
		apitest.WantElapsed(t, began, 600*time.Millisecond)
	})
}
