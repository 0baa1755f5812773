package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter/base/longtest"
	"sluice/raftfsm/state"
)

// wantCutBy waits for the record of the request for this path, and checks that it has failed because of the setting.
func wantCutBy(e *apitest.API, path, setting string) {
	e.T.Helper()
	var id string
	apitest.WaitFor(e.T, func() error {
		failed := e.Server.Edge.RequestLog().Find(requestlog.Filter{StatusFrom: 400, OrBrokenOff: true}, "", 10).Records
		for _, r := range failed {
			if r.Path == path && r.Code != "" && r.Setting == setting {
				id = r.RequestID
				return nil
			}
		}
		return fmt.Errorf("the failed requests are %+v, want %s with a code and %q", failed, path, setting)
	})
	why, err := e.Server.Explain.ForOperator(e.T.Context(), explain.Question{Subject: id}, "")
	if err != nil || len(why.Refusals) != 1 || !strings.HasSuffix(why.Refusals[0].Detail, setting) {
		e.T.Errorf("why has %+v and %v, want %q", why.Refusals, err, setting)
	}
	if why.Subject.Kind == "request" {
		e.T.Errorf("why has the subject %+v, want the request's sender", why.Subject)
	}
}

// stubborn is an upstream that reads the request's body, and responds as the path says. It keeps every connection open.
func stubborn(_ int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
	if _, err := io.Copy(io.Discard, req.Body); err != nil {
		return false
	}
	switch req.URL.Path {
	case "/x/events":
		io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
	case "/x/socket":
		io.WriteString(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n"+
			"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n")
	case "/x/endless":
		io.WriteString(conn, "HTTP/1.1 200 OK\r\n\r\n")
		io.Copy(conn, repeat("0123456789abcdef"))
	default:
		io.WriteString(conn, responseOK)
		return true
	}
	io.Copy(io.Discard, r)
	return false
}

// TestCutoffs_NameTheirSetting has a request for each setting that can cut a running transfer.
func TestCutoffs_NameTheirSetting(t *testing.T) {
	const (
		short, longer = 500 * time.Millisecond, 2 * time.Second
		upgrade       = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
		stalled       = "Content-Length: 100\r\n\r\nabc"
	)
	type (
		config = authapi.Config
		entry  = route.Route
	)
	for _, tt := range []struct {
		setting, request, rest string
		rival                  bool // another caller then sends the same request
		change                 func(*config, *entry)
	}{
		{`routes.x.idle_timeout = "500ms"`, "GET /x/events", "\r\n", false, func(_ *config, r *entry) { r.IdleTimeout = short }},
		{`routes.x.idle_timeout = "3s"`, "PUT /x/upload", stalled, false, func(c *config, r *entry) {
			c.ReadTimeout, r.IdleTimeout = longer, 3*time.Second
		}},
		{`http.read_timeout = "2s"`, "PUT /x/upload", stalled, false, func(c *config, r *entry) {
			c.ReadTimeout, r.IdleTimeout = longer, time.Second
		}},
		{`routes.x.idle_timeout = "3s"`, "GET /x/endless", "\r\n", false, func(c *config, r *entry) {
			c.WriteTimeout, r.IdleTimeout = longer, 3*time.Second
		}},
		{`http.write_timeout = "3s"`, "GET /x/endless", "\r\n", false, func(c *config, r *entry) {
			c.WriteTimeout, r.IdleTimeout = 3*time.Second, longer
		}},
		{`routes.x.max_answer_bytes = 70000`, "GET /x/endless", "\r\n", false, func(_ *config, r *entry) { r.MaxAnswerBytes = 70_000 }},
		{`routes.x.websocket_idle_timeout = "500ms"`, "GET /x/socket", upgrade, false, func(_ *config, r *entry) {
			r.WebSocketIdleTimeout = short
		}},
		{`routes.x.max_websockets = 1`, "GET /x/socket", upgrade, true, func(_ *config, r *entry) { r.MaxWebSockets = 1 }},
		{`routes.x.max_requests = 1`, "GET /x/events", "\r\n", true, func(_ *config, r *entry) { r.MaxRequests = 1 }},
	} {
		if tt.request == "GET /x/socket" && apitest.Bridged(t) {
			continue // a WebSocket has its own HTTP/1.1 connection
		}
		// The other cases have no timeout that a stall could overtake, and need the buffers of real sockets.
		timed := tt.request != "GET /x/socket" && !strings.Contains(tt.setting, "max_answer_bytes")
		t.Run(tt.request+" "+tt.setting, apitest.BubbledIf(timed, func(t *testing.T) {
			e := newRoute(t, func(c *config, r *entry) {
				r.WebSocket = true
				tt.change(c, r)
			}, newScript(t, stubborn).url)
			send := func() *bufio.Reader {
				_, r := dial(e, tt.request+" HTTP/1.1\r\nHost: a\r\nX-API-Key: "+e.PutKey(nil)+"\r\n"+tt.rest)
				return r
			}
			if first := send(); tt.rival {
				if _, err := first.Peek(1); err != nil {
					t.Fatal(err)
				}
				send()
			}
			_, path, _ := strings.Cut(tt.request, " ")
			wantCutBy(e, path, tt.setting)
		}))
	}
}

// A slow upload stays until its place is needed. Then it goes before any stream, even for its own caller.
func TestUploads_SlowOneMakesRoomFirst(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		e := newRoute(t, func(c *authapi.Config, r *route.Route) {
			c.ReadTimeout, r.MaxRequests = 2*time.Second, 3
		}, newScript(t, stubborn).url)
		key := e.PutKey(nil)
		header := " HTTP/1.1\r\nHost: a\r\nX-API-Key: " + key + "\r\n"
		_, events := dial(e, "GET /x/events"+header+"\r\n")
		if _, err := events.Peek(1); err != nil {
			t.Fatal(err)
		}
		const lead = 1 << 20 // bytes, which buy a quarter of an hour
		quick, quickResponse := dial(e, fmt.Sprintf("PUT /x/quick%sContent-Length: %d\r\n\r\n%s", header, lead+1, strings.Repeat("a", lead)))
		_, slowResponse := dial(e, "PUT /x/slow"+header+"Content-Length: 100000\r\n\r\nabc")
		apitest.Eventually(t, "three requests at the upstream", func() bool { return upstream(e, 0).InFlight == 3 })

		apitest.Eventually(t, "a place for the same caller", func() bool { return e.Send("GET", "/x", key, nil).Status == 200 })
		if resp, err := http.ReadResponse(slowResponse, nil); err != nil || resp.StatusCode != 400 {
			t.Errorf("the slow upload gets %v and %v, want a 400", resp, err)
		}
		io.WriteString(quick, "a")
		if resp, err := http.ReadResponse(quickResponse, nil); err != nil || resp.StatusCode != 200 {
			t.Errorf("the quick upload gets %v and %v, want a 200", resp, err)
		}
		wantCutBy(e, "/x/slow", "routes.x.max_requests = 3")
		apitest.Eventually(t, "only the stream at the upstream", func() bool { return upstream(e, 0).InFlight == 1 })
	})
}

// The client never pauses, but takes minutes to empty the system's buffers.
func TestDownloads_SlowReaderDoesNotPause_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	const idle = 4 * time.Second
	e := newRoute(t, func(c *authapi.Config, r *route.Route) { c.WriteTimeout, r.IdleTimeout = idle, idle }, newScript(t, stubborn).url)
	conn, r := dial(e, "")
	conn.(*net.TCPConn).SetReadBuffer(64 << 10)
	io.WriteString(conn, "GET /x/endless HTTP/1.1\r\nHost: a\r\nX-API-Key: "+e.PutKey(nil)+"\r\n\r\n")
	for began := time.Now(); time.Since(began) < 3*idle; time.Sleep(100 * time.Millisecond) { // the pace is what is under test
		if _, err := r.Discard(12 << 10); err != nil {
			t.Fatal(err)
		}
	}
	if records := e.Server.Edge.RequestLog().Find(requestlog.Filter{}, "", 1).Records; len(records) > 0 {
		t.Errorf("the download has ended: %+v", records)
	}
}

// Lost access ends a single download. Its token's expiry, a changed route and another caller do not.
func TestDownloads_EndOnlyWithAccess(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = 2 })
	if err := f.Server.Operator.Maintain(t.Context()); err != nil { // it makes the key that signs tokens
		t.Fatal(err)
	}
	secret, record := apitest.NewKey("events:read")
	f.Cluster.PutKey(record)
	download := f.open("GET", "/x?lines", f.KeyToken(apitest.Object{"id": record.ID, "key": secret}, "events:read"))
	key, change := f.newKey()
	witness := f.open("GET", "/x?lines", key)
	f.wantFull("/x", f.PutKey(nil))

	f.Clock.Advance(2 * time.Hour)
	f.live.Routes[0].Upstreams = []string{"http://127.0.0.1:1"}
	if err := f.Server.SetLive(f.live); err != nil {
		t.Fatal(err)
	}
	change(func(k *state.APIKey) { k.DisabledBy = state.ByOperator })
	witness.wantEnd("after its key was suspended", io.ErrUnexpectedEOF)
	download.wantOpen("after its token has expired, and its route has changed")
	revoke(&record)
	f.Cluster.PutKey(record)
	download.wantEnd("after the token's key was revoked", io.ErrUnexpectedEOF)
}

func TestUpstreams_LogNamesTheCureForClosedConnections(t *testing.T) {
	t.Parallel()
	var log logText
	s := newScript(t, func(n int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
		return n == 1 && good(n, conn, r, req)
	})
	e := newRoute(t, func(c *authapi.Config, _ *route.Route) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, s.url)
	for _, want := range []int{200, 502, 502} { // only the second has a reused connection
		e.Want(e.Do("POST", "/x", ""), want, "")
	}
	if got := log.count("Connection: close"); got != 1 {
		t.Errorf("the log names the cure %d times, want once", got)
	}
}

// With include_usage, the gateway reads leading blanks and compressed bodies before it connects to an upstream.
func TestUploads_ThatAreReadAheadCountForMaxRequests(t *testing.T) {
	for name, rest := range map[string]string{"blanks": "\r\n ", "gzip": "Content-Encoding: gzip\r\n\r\n\x1f"} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			e := newRoute(t, func(c *authapi.Config, r *route.Route) {
				c.ReadTimeout, r.IdleTimeout, r.IncludeUsage, r.MaxRequests = 2*time.Second, time.Hour, true, 1
				tokens := apitest.PolicyBy("tokens", apitest.Window(1e6, 3600), policy.ByOrganization)
				tokens.Routes, tokens.Cost = []string{r.Name}, price.Source{Fields: []string{"usage.total_tokens"}, Default: 1}
				c.Limit.Policies = []policy.Policy{tokens}
			}, newScript(t, stubborn).url)
			key := e.PutKey(nil)
			dial(e, "POST /x/upload HTTP/1.1\r\nHost: a\r\nX-API-Key: "+key+"\r\nContent-Length: 100000\r\n"+rest)
			apitest.Eventually(t, "the upload has a place", func() bool { return upstream(e, 0).InFlight == 1 })
			apitest.Eventually(t, "the slow upload makes room", func() bool { return e.Send("GET", "/x", key, nil).Status == 200 })
			wantCutBy(e, "/x/upload", "routes.x.max_requests = 1")
		}))
	}
}
