package gateway_test

import (
	"bufio"
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// wantSockets waits until so many are open by the count, and nothing else at the upstream.
func wantSockets(e *apitest.API, n int64) {
	e.T.Helper()
	for deadline := time.Now().Add(apitest.Timeout); ; {
		open, flight := e.Server.Gateway.GatewayRoutes()[0].WebSockets, upstream(e, 0).InFlight
		if open == n && flight == n {
			return
		}
		if time.Now().After(deadline) {
			e.T.Fatalf("%d sockets and %d requests at the upstream, want %d", open, flight, n)
		}
		<-time.After(5 * time.Millisecond)
	}
}

func TestWebSocket_BothWays(t *testing.T) {
	t.Parallel()
	e, handshakes := apitest.StartSocketGateway(t, nil)
	e.Client.Timeout = 0
	conn, resp, err := e.Socket(e.PutKey(nil, "events:read"))
	if err != nil {
		t.Fatal(err)
	}
	if resp.StatusCode != 101 || conn.Subprotocol() != "echo" || resp.Header.Get("X-RateLimit-Remaining") != "995" {
		t.Errorf("handshake %d, subprotocol %q, header %v", resp.StatusCode, conn.Subprotocol(), resp.Header)
	}
	apitest.WantHeaders(t, apitest.Answer{Status: resp.StatusCode, Header: resp.Header})
	h := <-handshakes
	for name, want := range map[string]string{
		"X-Auth-Method": "api_key", "X-Auth-User": "", "X-Auth-Organization": "org_1", "X-Forwarded-For": "127.0.0.1", "X-Api-Key": "",
		"Upgrade": "websocket", "Connection": "Upgrade", "Via": "1.1 sluice",
	} {
		if got := h.Get(name); got != want {
			t.Errorf("the upstream's %s = %q, want %q", name, got, want)
		}
	}
	for _, message := range []string{"hello", strings.Repeat("0123456789abcdef", 60000), ""} {
		if err := apitest.Echo(t, conn, message); err != nil {
			t.Fatalf("message of %d bytes: %v", len(message), err)
		}
	}
	wantSockets(e, 1)
	if err := conn.Close(websocket.StatusNormalClosure, "bye"); err != nil {
		t.Errorf("closing handshake: %v", err)
	}
	wantSockets(e, 0)
}

// TestWebSocket_Refused: the handshake is a request like any other.
func TestWebSocket_Refused(t *testing.T) {
	t.Parallel()
	e, handshakes := apitest.StartSocketGateway(t, func(c *authapi.Config, r *route.Route) {
		r.MaxWebSockets = 1
		c.Limit.Anonymous = apitest.Rule(1e9)
	})
	e.Client.Timeout = 0
	key := e.PutKey(nil, "events:read")
	for name, tt := range map[string]struct {
		key    string
		status int
	}{"no credential": {"", 401}, "no scope": {e.PutKey(nil, "events:write"), 403}, "no key": {"sk_live_x", 401}} {
		if _, resp, err := e.Socket(tt.key); err == nil || resp == nil || resp.StatusCode != tt.status {
			t.Errorf("%s: %v, %v", name, resp, err)
		}
	}
	if len(handshakes) != 0 {
		t.Error("a refused handshake reached the upstream")
	}
	first := e.MustSocket(key)
	if _, resp, err := e.Socket(key); err == nil || resp == nil || resp.StatusCode != 503 || resp.Header.Get("Retry-After") == "" {
		t.Errorf("one too many: %v, %v", resp, err)
	}
	first.CloseNow()
	wantSockets(e, 0)
	if err := apitest.Echo(t, e.MustSocket(key), "again"); err != nil {
		t.Error(err)
	}
}

// TestWebSocket_Ends tells how one ends without either side's will.
func TestWebSocket_Ends(t *testing.T) {
	t.Parallel()
	t.Run("revoked", func(t *testing.T) {
		t.Parallel()
		e, _ := apitest.StartSocketGateway(t, nil)
		secret, record := apitest.NewKey("events:read")
		e.PutOrganization(record.OrganizationID, "")
		e.Cluster.PutKey(record)
		other := e.MustSocket(e.PutKey(nil, "events:read"))
		conn := e.MustSocket(secret)
		record.RevokedAt = 1
		e.Cluster.PutKey(record)
		apitest.WantEnd(t, conn, "revoked")
		if err := apitest.Echo(t, other, "another key's"); err != nil {
			t.Error(err)
		}
		wantSockets(e, 1)
	})
	t.Run("fewer scopes", func(t *testing.T) {
		t.Parallel()
		e, _ := apitest.StartSocketGateway(t, nil)
		secret, record := apitest.NewKey("events:read", "triggers:read")
		e.PutOrganization(record.OrganizationID, "")
		e.Cluster.PutKey(record)
		conn := e.MustSocket(secret)
		record.Scopes = []string{"triggers:read"}
		e.Cluster.PutKey(record)
		apitest.WantEnd(t, conn, "a scope less")
	})
	t.Run("expired", func(t *testing.T) {
		t.Parallel()
		clock := authtest.NewClock(apitest.Epoch)
		e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, _ *route.Route) { c.Clock = clock.Now })
		conn := e.MustSocket(e.PutKey(func(k *state.APIKey) { k.ExpiresAt = apitest.Epoch.Add(time.Minute).UnixMilli() }, "events:read"))
		if err := apitest.Echo(t, conn, "before"); err != nil {
			t.Fatal(err)
		}
		clock.Advance(time.Minute)
		apitest.WantEnd(t, conn, "expired")
	})
	t.Run("session", func(t *testing.T) {
		t.Parallel()
		e, _ := apitest.StartSocketGateway(t, func(_ *authapi.Config, r *route.Route) { r.Rules[0].Scopes = nil })
		token := apitest.SignedIn(t, e.Server, e.Cluster)
		e.Client.Timeout = 0
		conn, _, err := websocket.Dial(t.Context(), "ws://"+e.Addr+"/api/v1/events", &websocket.DialOptions{
			HTTPClient: e.Client, HTTPHeader: http.Header{"Authorization": {"Bearer " + token}},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer conn.CloseNow()
		if err := apitest.Echo(t, conn, "before"); err != nil {
			t.Fatal(err)
		}
		e.Cluster.PutSession(state.Session{ID: "ses_1", UserID: "usr_1", CreatedAt: 1, EndedAt: 2, ExpiresAt: apitest.Epoch.Add(48 * time.Hour).UnixMilli()})
		apitest.WantEnd(t, conn, "its session")
	})
	t.Run("silent", func(t *testing.T) {
		t.Parallel()
		e, _ := apitest.StartSocketGateway(t, func(_ *authapi.Config, r *route.Route) { r.WebSocketIdleTimeout = 200 * time.Millisecond })
		apitest.WantEnd(t, e.MustSocket(e.PutKey(nil, "events:read")), "silent")
		wantSockets(e, 0)
	})
	t.Run("shutdown", func(t *testing.T) {
		t.Parallel()
		e, _ := apitest.StartSocketGateway(t, nil)
		conn := e.MustSocket(e.PutKey(nil, "events:read"))
		ctx, cancel := context.WithTimeout(context.Background(), apitest.Timeout)
		defer cancel()
		if err := e.Server.Shutdown(ctx); err != nil {
			t.Errorf("Shutdown: %v", err)
		}
		apitest.WantEnd(t, conn, "shutdown")
		wantSockets(e, 0)
	})
}

const handshake = "GET /x HTTP/1.1\r\nHost: a\r\nConnection: keep-alive, Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"

// TestWebSocket_OddHandshakes: nothing but a proper handshake on both sides opens a tunnel.
func TestWebSocket_OddHandshakes(t *testing.T) {
	t.Parallel()
	const switched = "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"
	for _, tt := range []struct {
		name, request, response string
		off                     bool
		status                  int
		upgrade                 string // that the upstream sees
	}{
		{"proper", handshake + "\r\n", switched, false, 101, "websocket"},
		{"not taken", handshake + "\r\n", "HTTP/1.1 426 Upgrade Required\r\nContent-Length: 2\r\n\r\nno", false, 426, "websocket"},
		{"off", handshake + "\r\n", responseOK, true, 200, ""},
		{"off, and switched", handshake + "\r\n", switched, true, 502, ""},
		{"to HTTP/2", strings.Replace(handshake, "websocket", "h2c", 1) + "\r\n", responseOK, false, 200, ""},
		{"to both", strings.Replace(handshake, "websocket", "websocket, h2c", 1) + "\r\n", responseOK, false, 200, ""},
		{"without Connection", strings.Replace(handshake, "Upgrade", "close", 1) + "\r\n", responseOK, false, 200, ""},
		{"POST", strings.Replace(handshake, "GET", "POST", 1) + "Content-Length: 0\r\n\r\n", responseOK, false, 200, ""},
		{"with a body", handshake + "Content-Length: 4\r\n\r\nbody", responseOK, false, 200, ""},
		{"two keys", handshake + "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n", responseOK, false, 200, ""},
		{"HTTP/1.0", strings.Replace(handshake, "HTTP/1.1", "HTTP/1.0", 1) + "\r\n", responseOK, false, 200, ""},
		{"another accept", handshake + "\r\n", strings.Replace(switched, "s3p", "S3P", 1), false, 502, "websocket"},
		{"no accept", handshake + "\r\n", "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n\r\n", false, 502, "websocket"},
		{"another protocol", handshake + "\r\n", strings.Replace(switched, "Upgrade: websocket", "Upgrade: h2c", 1), false, 502, "websocket"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			upgrade := make(chan string, 1)
			ln, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			up := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				upgrade <- r.Header.Get("Upgrade")
				conn, buf, err := http.NewResponseController(w).Hijack()
				if err != nil {
					t.Errorf("hijack: %v", err)
					return
				}
				defer conn.Close()
				io.WriteString(conn, tt.response)
				io.Copy(conn, buf) // says back what it hears, until the end
			}))
			up.Listener.Close()
			up.Listener = ln
			up.Start()
			t.Cleanup(up.Close)
			e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.WebSocket, r.Retries = !tt.off, -1 }, up.URL)
			conn, r := dial(e, tt.request)
			resp, err := http.ReadResponse(r, nil)
			if err != nil || resp.StatusCode != tt.status {
				t.Fatalf("%v, %v, want %d", resp, err, tt.status)
			}
			if got := within(t, "handshake", upgrade); got != tt.upgrade {
				t.Errorf("the upstream saw Upgrade: %q, want %q", got, tt.upgrade)
			}
			if tt.status == 101 {
				io.WriteString(conn, "ping")
				var got [4]byte
				if _, err := io.ReadFull(r, got[:]); err != nil || string(got[:]) != "ping" {
					t.Errorf("%q, %v", got, err)
				}
				conn.Close()
			}
			wantSockets(e, 0)
		})
	}
}

// TestWebSocket_OverTLS: the client's side may be TLS; what was read ahead, the end and a client that leaves are as without it.
func TestWebSocket_OverTLS(t *testing.T) {
	t.Parallel()
	gone := make(chan bool, 1)
	s := newScript(t, func(_ int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		if req.Header.Get("Upgrade") == "" {
			_, err := r.ReadByte()
			gone <- err != nil
			return false
		}
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
		io.CopyN(conn, r, 5)
		return false
	})
	certificate := httptest.NewUnstartedServer(nil)
	certificate.StartTLS()
	certificate.Close()
	e := newRoute(t, func(c *authapi.Config, r *route.Route) {
		c.TLS = &tls.Config{Certificates: certificate.TLS.Certificates}
		r.WebSocket = true
	}, s.url)
	dial := func(request string) *tls.Conn {
		conn, err := tls.Dial("tcp", e.Addr, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(apitest.Timeout))
		io.WriteString(conn, request)
		return conn
	}
	r := bufio.NewReader(dial(handshake + "\r\nearly"))
	resp, err := http.ReadResponse(r, nil)
	if err != nil || resp.StatusCode != 101 {
		t.Fatalf("%v, %v", resp, err)
	}
	if rest, err := io.ReadAll(r); string(rest) != "early" || err != nil {
		t.Errorf("heard %q, %v", rest, err)
	}
	wantSockets(e, 0)
	if runtime.GOOS == "linux" {
		conn := dial("GET /x HTTP/1.1\r\nHost: a\r\n\r\n")
		for s.requests.Load() < 2 {
			runtime.Gosched()
		}
		conn.Close()
		if !within(t, "end at the upstream", gone) {
			t.Error("the upstream got more bytes")
		}
	}
}

// TestWebSocket_EarlyBytes: what a client sends right behind its handshake is not lost.
func TestWebSocket_EarlyBytes(t *testing.T) {
	t.Parallel()
	heard := make(chan string, 1)
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		conn, buf, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Errorf("hijack: %v", err)
			return
		}
		defer conn.Close()
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\nfirst")
		var b [5]byte
		io.ReadFull(buf, b[:])
		heard <- string(b[:])
	}))
	t.Cleanup(up.Close)
	e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.WebSocket = true }, up.URL)
	_, r := dial(e, handshake+"\r\nearly")
	resp, err := http.ReadResponse(r, nil)
	if err != nil || resp.StatusCode != 101 {
		t.Fatalf("%v, %v", resp, err)
	}
	rest, err := io.ReadAll(r)
	if string(rest) != "first" || err != nil {
		t.Errorf("the client heard %q, %v", rest, err)
	}
	if got := within(t, "word", heard); got != "early" {
		t.Errorf("the upstream heard %q", got)
	}
}

// On other hosts than the API's, the path of a check belongs to the gateway, also on a connection that was used before.
func TestWebSocket_AtThePathOfACheck(t *testing.T) {
	t.Parallel()
	e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, r *route.Route) { c.APIHosts, r.PathPrefix = []string{"auth.example"}, "/" })
	e.Client.Timeout = 0
	// net/http keeps the connections of handshakes apart from all others.
	e.Want(e.Do("GET", "/livez", "", "Connection", "Upgrade", "Upgrade", "websocket"), 200, "")
	ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
	defer cancel()
	conn, _, err := websocket.Dial(ctx, "ws://"+e.Addr+"/v1/GetRateLimits", &websocket.DialOptions{
		HTTPClient: e.Client, HTTPHeader: http.Header{"X-API-Key": {e.PutKey(nil, "events:read")}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.CloseNow()
	if err := apitest.Echo(t, conn, "hello"); err != nil {
		t.Error(err)
	}
}

// TestWebSocket_RoutesChange: a socket ends when the same handshake would be refused or go elsewhere, with a credential and without one, and stays
// open when a change does not concern it.
func TestWebSocket_RoutesChange(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		change    func(l *authapi.LiveConfig, r *route.Route)
		key, none bool // whether the sockets with a key and without one end
	}{
		"another scope":         {func(_ *authapi.LiveConfig, r *route.Route) { r.Rules[0].Scopes = []string{"events:write"} }, true, false},
		"no anonymous":          {func(_ *authapi.LiveConfig, r *route.Route) { r.Rules[0].Anonymous = false }, false, true},
		"no rule for GET":       {func(_ *authapi.LiveConfig, r *route.Route) { r.Rules[0].Methods = []string{"POST"} }, true, true},
		"no WebSockets":         {func(_ *authapi.LiveConfig, r *route.Route) { r.WebSocket = false }, true, true},
		"another upstream":      {func(_ *authapi.LiveConfig, r *route.Route) { r.Upstream = "http://127.0.0.1:1" }, true, true},
		"no upstream":           {func(_ *authapi.LiveConfig, r *route.Route) { r.Upstream = "" }, true, true},
		"another path there":    {func(_ *authapi.LiveConfig, r *route.Route) { r.StripPrefix = true }, true, true},
		"another host there":    {func(_ *authapi.LiveConfig, r *route.Route) { r.PreserveHost = true }, true, true},
		"removed":               {func(l *authapi.LiveConfig, _ *route.Route) { l.Routes = nil }, true, true},
		"only for another host": {func(_ *authapi.LiveConfig, r *route.Route) { r.Host = "other.example" }, true, true},
		"a stricter one below": {func(l *authapi.LiveConfig, r *route.Route) {
			below := *r
			below.Name, below.PathPrefix, below.Rules = "live", "/api/v1/events/live", []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"triggers:read"}}}
			l.Routes = append(l.Routes, below)
		}, true, true},
		"the key is the application's": {func(_ *authapi.LiveConfig, r *route.Route) {
			r.Credentials, r.Rules[0].Anonymous = []string{"authorization"}, false
		}, true, true},
		"one upstream more": {func(_ *authapi.LiveConfig, r *route.Route) { r.Upstreams = []string{"http://127.0.0.1:1"} }, false, false},
		"other things": {func(l *authapi.LiveConfig, r *route.Route) {
			r.Timeout, r.Rules[0].Cost = r.Timeout/2, 7
			l.Limit.APIKey = apitest.Rule(77)
			l.Routes = append(l.Routes, route.Route{Name: "other", PathPrefix: "/other"})
		}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var cfg *authapi.Config
			e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, r *route.Route) { cfg, r.Rules[0].Anonymous = c, true })
			withKey, without := e.MustSocket(e.PutKey(nil, "events:read")), e.MustSocket("")
			var witnesses []*websocket.Conn // whose keys are revoked one after another
			var keys []state.APIKey
			for range 2 {
				secret, record := apitest.NewKey("events:read")
				e.Cluster.PutKey(record)
				witnesses, keys = append(witnesses, e.MustSocket(secret)), append(keys, record)
			}
			live := cfg.Live()
			live.Routes = slices.Clone(live.Routes)
			r := &live.Routes[0]
			r.Rules = slices.Clone(r.Rules)
			tt.change(&live, r)
			if err := e.Server.SetLive(live); err != nil {
				t.Fatal(err)
			}
			for i, witness := range witnesses { // the second one ends after all sockets have been looked at
				keys[i].RevokedAt = 1
				e.Cluster.PutKey(keys[i])
				apitest.WantEnd(t, witness, "revoked")
			}
			if tt.key {
				apitest.WantEnd(t, withKey, "with a key")
			}
			if tt.none {
				apitest.WantEnd(t, without, "without a credential")
			}
			if !tt.key {
				if err := apitest.Echo(t, withKey, "still"); err != nil {
					t.Errorf("with a key: %v", err)
				}
			}
			if !tt.none {
				if err := apitest.Echo(t, without, "still"); err != nil {
					t.Errorf("without a credential: %v", err)
				}
			}
		})
	}
}
