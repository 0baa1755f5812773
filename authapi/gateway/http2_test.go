package gateway_test

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter/base/longtest"
)

// site is a gateway with HTTP/2. Its upstream responds by the last segment of the path.
type site struct {
	*apitest.API
	key      string
	running  atomic.Int64  // requests at the upstream
	released chan struct{} // ends /held and /events
	log      logText
	from     string // the address in the PROXY header of new connections; "" for no header
}

func (s *site) introduce(c net.Conn) {
	if s.from != "" {
		fmt.Fprintf(c, "PROXY TCP4 %s 127.0.0.1 4711 443\r\n", s.from)
	}
}

const (
	smallWindow = 64 << 10
	// largeWindow is so large that a slow client blocks the socket, and not only its stream.
	largeWindow = 4<<20 - 1
)

func newSite(t *testing.T, change func(*authapi.Config, *route.Route)) *site {
	s := &site{released: make(chan struct{})}
	s.API = apitest.StartGateway(t, s.serve, func(c *authapi.Config, r *route.Route) {
		apitest.HTTPS(c)
		c.ReadTimeout, c.WriteTimeout, c.IdleTimeout = 5*time.Second, 10*time.Second, time.Hour
		c.Limit.Anonymous, c.Limit.APIKey = apitest.Rule(1e9), apitest.Rule(1e9)
		c.Logger = slog.New(slog.NewTextHandler(&s.log, nil))
		r.IdleTimeout = 10 * time.Minute
		if change != nil {
			change(c, r)
		}
	})
	s.key = s.PutKey(nil, "events:read", "events:write")
	return s
}

func (s *site) serve(w http.ResponseWriter, r *http.Request) {
	s.running.Add(1)
	defer s.running.Add(-1)
	hold := func() {
		select {
		case <-s.released:
		case <-r.Context().Done():
		case <-s.T.Context().Done():
		}
	}
	w.Header()["Content-Type"] = nil
	switch last := r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:]; last {
	case "echo":
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s%s", r.Header.Get("Cookie"), body)
	case "held":
		hold()
		respondAs("application/json", `{"n":3}`)(w, r)
	case "events":
		events("data: first\n\n")(w, r)
		hold()
		events("data: last\n\n")(w, r)
	case "broken":
		inChunks("{")(w, r)
		panic(http.ErrAbortHandler)
	default: // a file of this size
		size, _ := strconv.ParseInt(last, 10, 64)
		w.Header().Set("Content-Length", last)
		for piece := make([]byte, 32<<10); size > 0; size -= int64(len(piece)) {
			if _, err := w.Write(piece[:min(size, int64(len(piece)))]); err != nil {
				return
			}
		}
	}
}

// client is one connection to a site.
type client struct {
	*http.ClientConn
	s    *site
	line *line
}

func (s *site) connect(window int) *client {
	c := &client{s: s, line: &line{ended: s.T.Context().Done()}}
	c.ClientConn = apitest.DialHTTP2(s.T, s.Addr, window, func(raw net.Conn) net.Conn {
		s.introduce(raw)
		c.line.Conn = raw
		return c.line
	})
	return c
}

// line is a socket whose client can read slowly.
type line struct {
	net.Conn
	rate  atomic.Int64 // bytes per second; 0 for no limit, and stalled for none
	ended <-chan struct{}
}

const stalled = -1

func (l *line) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p[:min(len(p), 2<<10)])
	switch rate := l.rate.Load(); {
	case rate == stalled:
		<-l.ended
		return 0, net.ErrClosed
	case rate > 0:
		time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
	}
	return n, err
}

// send returns when the response's header has come. key may be empty, and a body makes the request a POST.
func (c *client) send(ctx context.Context, last, key string, body io.Reader) (*http.Response, error) {
	method := http.MethodGet
	if body != nil {
		method = http.MethodPost
	}
	r, err := http.NewRequestWithContext(ctx, method, "https://localhost/api/v1/events/"+last, body)
	if err != nil {
		return nil, err
	}
	if sized, ok := body.(sizedBody); ok {
		r.ContentLength = sized.length
	}
	if key != "" {
		r.Header.Set("X-API-Key", key)
	}
	return c.RoundTrip(r)
}

type sizedBody struct {
	io.Reader
	length int64
}

// open returns the body of a 200.
func (c *client) open(last, key string) io.Reader {
	t := c.s.T
	t.Helper()
	response, err := c.send(t.Context(), last, key, nil)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s: got %v and %v, want a 200", last, response, err)
	}
	t.Cleanup(func() { response.Body.Close() })
	return response.Body
}

// fetch returns the status and the body as one text, or the error.
func (c *client) fetch(last, key string, body io.Reader) string {
	response, err := c.send(c.s.T.Context(), last, key, body)
	if err != nil {
		return err.Error()
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(response.StatusCode, " ", string(text))
}

func (c *client) wantServed(when string) {
	c.s.T.Helper()
	if got := c.fetch("echo", c.s.key, strings.NewReader("hello")); got != "200 hello" {
		c.s.T.Errorf("%s, a request on the connection got %q, want 200 hello", when, got)
	}
}

// wantLastEvent releases the upstream, and checks that an event stream ends properly.
func (s *site) wantLastEvent(stream io.Reader) {
	s.T.Helper()
	close(s.released)
	if got, err := io.ReadAll(stream); err != nil || !strings.HasSuffix(string(got), "data: last\n\n") {
		s.T.Errorf("the event stream has ended with %q and %v, want its last event", got, err)
	}
}

// wantRunning is for a bubble. It lets time pass, and then counts the requests at the upstream.
func (s *site) wantRunning(after time.Duration, want int64) {
	s.T.Helper()
	time.Sleep(after)
	synctest.Wait()
	if got := s.running.Load(); got != want {
		s.T.Fatalf("after a further %v, the upstream has %d requests, want %d", after, got, want)
	}
}

// pausedBody returns "ab", with a pause between the two bytes.
func pausedBody(t *testing.T, pause time.Duration) io.Reader {
	r, w := io.Pipe()
	go func() {
		defer w.Close()
		io.WriteString(w, "a")
		select {
		case <-time.After(pause):
			io.WriteString(w, "b")
		case <-t.Context().Done():
		}
	}()
	return sizedBody{r, 2}
}

func TestHTTP2_DeadlinesCountOnlyWhileReadingOrWriting(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, nil)
		c := s.connect(smallWindow)
		quiet := c.open("events", "")
		if got := c.fetch("echo", s.key, pausedBody(t, 2*time.Second)); got != "200 ab" {
			t.Errorf("a body that pauses got %q, want 200 ab", got)
		}
		time.Sleep(5 * time.Minute)
		s.wantLastEvent(quiet)
	})
}

func TestHTTP2_AStalledUploadEndsAlone(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, func(_ *authapi.Config, r *route.Route) { r.IdleTimeout = 20 * time.Second })
		c := s.connect(smallWindow)
		upload := func(pause time.Duration) io.Reader { return io.MultiReader(pausedBody(t, pause)) } // it has no length, so it is not short
		if got := c.fetch("echo", s.key, upload(19*time.Second)); got != "200 ab" {
			t.Errorf("an upload that pauses got %q, want 200 ab", got)
		}
		began := time.Now()
		response, err := c.send(t.Context(), "echo", s.key, upload(time.Minute))
		if err != nil || response.StatusCode != http.StatusBadRequest {
			t.Fatalf("a stalled upload got %v and %v, want a 400", response, err)
		}
		defer response.Body.Close()
		apitest.WantElapsed(t, began, 20*time.Second)
		c.wantServed("after a stalled upload")
	})
}

func TestHTTP2_AStalledStreamEndsAlone(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, nil)
		c := s.connect(smallWindow)
		sibling, unread := c.open("events", s.key), c.open("100000000", "")
		s.wantRunning(9*time.Second, 2)
		s.wantRunning(22*time.Second, 1)
		if n, err := io.Copy(io.Discard, unread); err == nil {
			t.Errorf("the unread response has ended properly after %d bytes", n)
		}
		s.wantLastEvent(sibling)
	})
}

func TestHTTP2_RevocationResetsOnlyASocketWithoutProgress(t *testing.T) {
	for name, tt := range map[string]struct{ rate, left int64 }{"slow": {20_000, 1}, "stalled": {stalled, 0}} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			s := newSite(t, nil)
			revoked, record := apitest.NewKey("events:read")
			s.Cluster.PutKey(record)
			c := s.connect(largeWindow)
			sibling := c.open("events", s.key)
			c.open("100000000", revoked)
			c.line.rate.Store(tt.rate)
			s.wantRunning(time.Minute, 2)
			record.RevokedAt = 1
			s.Cluster.PutKey(record)
			s.wantRunning(5*time.Second, tt.left)
			if got := s.Server.Acceptor.Connections().Open; got != tt.left {
				t.Errorf("%d connections are open, want %d", got, tt.left)
			}
			if tt.left > 0 {
				s.wantLastEvent(sibling)
			}
		}))
	}
}

func TestHTTP2_ABlockedSocketWithoutStreamsEnds(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, nil)
		c := s.connectFrames()
		for range 9000 { // more responses than the socket holds, but fewer than net/http takes for a flood
			c.must(c.WritePing(false, [8]byte{}))
		}
		time.Sleep(11 * time.Second)
		if got := s.Server.Acceptor.Connections().Open; got != 0 {
			t.Errorf("%d connections are open after http.write_timeout, want 0", got)
		}
	})
}

func TestHTTP2_EachStepRenewsThePause(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, func(_ *authapi.Config, r *route.Route) { r.IdleTimeout = 10 * time.Second })
		c := s.connect(largeWindow)
		c.line.rate.Store(2500) // under seven seconds for a step, and thirteen for a piece
		if n, err := io.Copy(io.Discard, c.open("400000", s.key)); err != nil {
			t.Errorf("a steady reader was cut after %d bytes: %v", n, err)
		}
	})
}

// Linux wakes a writer only once a third of its buffer is free, so this needs a real socket.
func TestHTTP2_ASteadyReaderDoesNotPause_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	s := newSite(t, func(c *authapi.Config, r *route.Route) { c.WriteTimeout, r.IdleTimeout = time.Second, 4*time.Second })
	c := s.connect(1 << 30)
	c.line.rate.Store(100_000)
	body := c.open("30000000", s.key)
	_, slowErr := io.CopyN(io.Discard, body, 1_000_000)
	c.line.rate.Store(0) // a reset would wait behind the socket's buffers
	if _, err := io.Copy(io.Discard, body); slowErr != nil || err != nil {
		t.Errorf("a steady reader was cut: %v", cmp.Or(slowErr, err))
	}
}

func TestHTTP2_StreamsShareTheLowestSpeed(t *testing.T) {
	const files = 40
	for name, tt := range map[string]struct {
		rate  int64
		whole bool
	}{"2 Mbit/s": {250_000, true}, "below the lowest speed": {8_000, false}} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			c := newSite(t, nil).connect(largeWindow)
			c.line.rate.Store(tt.rate)
			var whole atomic.Int64
			var all sync.WaitGroup
			for range files {
				all.Go(func() {
					if len(c.fetch("300000", "", nil)) == len("200 ")+300_000 {
						whole.Add(1)
					}
				})
			}
			all.Wait()
			if got := whole.Load(); (got == files) != tt.whole {
				t.Errorf("%d of %d files have arrived, want all: %v", got, files, tt.whole)
			}
		}))
	}
}

func TestHTTP2_ARefusalSendsNobodyAway(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, func(_ *authapi.Config, r *route.Route) { r.MaxBodyBytes = 100 })
		c := s.connect(smallWindow)
		if got := c.fetch("echo", s.key, io.MultiReader(bytes.NewReader(make([]byte, 1<<20)))); !strings.HasPrefix(got, "413 ") {
			t.Errorf("a long body got %q, want a 413", got)
		}
		time.Sleep(time.Minute)
		c.wantServed("after a refusal")
	})
}

func TestHTTP2_ClientsLeaveANodeToAvoid(t *testing.T) {
	for name, tt := range map[string]func(*site, *client){
		"by a response": func(s *site, c *client) {
			s.Server.SetDraining()
			time.Sleep(500 * time.Millisecond)
			c.wantServed("while the node drains")
		},
		"without a response": func(s *site, _ *client) {
			s.Server.SetDraining()
			time.Sleep(2 * time.Second)
		},
	} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			s := newSite(t, nil)
			c := s.connect(smallWindow)
			running := c.open("events", s.key)
			tt(s, c)
			if synctest.Wait(); c.Available() > 0 {
				t.Error("the client has got no GOAWAY")
			}
			s.wantLastEvent(running)
		}))
	}
}

func TestHTTP2_ShutdownFinishesRunningStreams(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, nil)
		busy, idle := s.connect(smallWindow), s.connect(smallWindow)
		idle.wantServed("before the stop") // Go's client calls a connection available that has ended without a request
		got, stopped := make(chan string, 1), make(chan error, 1)
		go func() { got <- busy.fetch("held", s.key, nil) }()
		s.wantRunning(time.Second, 1)
		go func() { stopped <- s.Server.Shutdown(t.Context()) }()
		synctest.Wait()
		if busy.Available() > 0 || idle.Available() > 0 || s.Server.Edge.EarlierRequests() != 1 {
			t.Errorf("the connections take %d and %d further streams, and %d requests run; want 0, 0 and 1",
				busy.Available(), idle.Available(), s.Server.Edge.EarlierRequests())
		}
		time.Sleep(5 * time.Second)
		close(s.released)
		if got, err := <-got, <-stopped; got != `200 {"n":3}` || err != nil {
			t.Errorf("the running request got %q, and Shutdown returned %v", got, err)
		}
	})
}

func TestHTTP2_StreamsHaveTheBoundsOfConnections(t *testing.T) {
	for name, bound := range map[string]func(*authapi.Config){
		"of an address":      func(c *authapi.Config) { c.MaxConnsPerIP = 8 },
		"of a trusted proxy": func(c *authapi.Config) { apitest.TrustLoopback(c); c.MaxConns, c.MaxConnsPerIP = 8, 2 },
	} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			s := newSite(t, func(c *authapi.Config, _ *route.Route) { bound(c) })
			clients := []*client{s.connect(smallWindow), s.connect(smallWindow)}
			var all sync.WaitGroup
			for i := range 12 {
				all.Go(func() { clients[i%2].fetch("held", s.key, nil) })
			}
			s.wantRunning(time.Second, 8)
			if got := s.Server.Acceptor.Connections().Refused; got != 4 {
				t.Errorf("%d streams count as refused, want 4", got)
			}
			close(s.released)
			all.Wait()
			clients[0].wantServed("after the streams have ended")
		}))
	}
}

func TestHTTP2_ReadingOnForACostBlocksNoOtherCaller(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		const left = 300 // more than a connection's streams
		tokens := apitest.Window(1e6, 86400)
		s := newSite(t, func(c *authapi.Config, r *route.Route) {
			c.MaxConnsPerIP = left + 1
			c.Limit.Policies = []policy.Policy{{
				Name: "tokens", By: []policy.Dimension{policy.ByOrganization}, Routes: []string{r.Name}, Methods: []string{"GET"}, Rule: tokens,
				Cost: price.Source{Fields: []string{"n"}, Default: 77},
			}}
		})
		c := s.connect(smallWindow)
		leave := func() {
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
			defer cancel()
			if response, err := c.send(ctx, "held", s.key, nil); err == nil {
				response.Body.Close()
			}
		}
		for range left {
			leave()
		}
		s.wantRunning(time.Second, left)
		began := time.Now()
		c.wantServed("beside the streams that were reset")
		apitest.WantElapsed(t, began, 0)
		leave()
		leave()
		s.wantRunning(time.Second, left+1)
		close(s.released)
		s.wantRunning(time.Second, 0)
		if got := s.Spent("tokens", tokens, "org_1"); got != 3*(left+1) {
			t.Errorf("the streams have paid %d, want the %d that their responses state", got, 3*(left+1))
		}
	})
}

func TestHTTP2_ABrokenResponseResetsItsStream(t *testing.T) {
	t.Parallel()
	c := newSite(t, nil).connect(smallWindow)
	if got, err := io.ReadAll(c.open("broken", "")); err == nil {
		t.Errorf("the response %q looks whole", got)
	}
	c.wantServed("after a broken response")
}

// frames is a client that can send what Go's client would not.
type frames struct {
	*http2.Framer
	t      *testing.T
	socket net.Conn
	stream uint32
}

func (s *site) connectFrames(settings ...http2.Setting) *frames {
	raw, err := apitest.Dial(s.Addr)
	if err != nil {
		s.T.Fatal(err)
	}
	s.T.Cleanup(func() { raw.Close() })
	raw.SetDeadline(time.Now().Add(apitest.Timeout))
	s.introduce(raw)
	secure := tls.Client(raw, apitest.ClientTLS())
	c := &frames{Framer: http2.NewFramer(secure, secure), t: s.T, socket: raw}
	c.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	_, err = io.WriteString(secure, http2.ClientPreface)
	c.must(cmp.Or(err, c.WriteSettings(settings...)))
	return c
}

func (c *frames) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// begin sends a GET without a body. fields are pairs of name and value.
func (c *frames) begin(path string, fields ...string) error {
	var block bytes.Buffer
	encoder := hpack.NewEncoder(&block)
	fields = append([]string{":method", "GET", ":scheme", "https", ":authority", "localhost", ":path", path}, fields...)
	for i := 0; i < len(fields); i += 2 {
		encoder.WriteField(hpack.HeaderField{Name: fields[i], Value: fields[i+1], Sensitive: true})
	}
	c.stream = (c.stream + 1) | 1
	return c.WriteHeaders(http2.HeadersFrameParam{StreamID: c.stream, BlockFragment: block.Bytes(), EndStream: true, EndHeaders: true})
}

// response returns the last stream's header lines and body, or what has come of them and "reset".
func (c *frames) response() (text string) {
	for {
		frame, err := c.ReadFrame()
		c.must(err)
		switch f := frame.(type) {
		case *http2.MetaHeadersFrame:
			for _, field := range f.Fields {
				text += field.Name + ": " + field.Value + "\n"
			}
		case *http2.DataFrame:
			text += string(f.Data())
		case *http2.RSTStreamFrame:
			return text + "reset"
		default:
			continue
		}
		if frame.Header().Flags.Has(http2.FlagDataEndStream) {
			return text
		}
	}
}

func TestHTTP2_InventsNothing(t *testing.T) {
	t.Parallel()
	const echo = "/api/v1/events/echo"
	resetByGo127 := []string{"a Content-Length, but no body", "is not a path"} // before they reach our handler
	s := newSite(t, nil)
	c := s.connectFrames()
	for _, tt := range []struct {
		path          string
		fields        []string
		want, without string
	}{
		{echo, []string{"cookie", "a=<html>", "cookie", "b=2"}, "\na=<html>; b=2", "content-type"},
		{echo, []string{"host", "LOCALHOST"}, ":status: 200", "connection"},
		{echo, []string{"host", "other"}, "differs from its :authority", "connection"},
		{echo, []string{"content-length", "5"}, "a Content-Length, but no body", "connection"},
		{echo, []string{"x-long", strings.Repeat("a", 17<<10)}, `"code":"headers_too_large"`, "connection"},
		{echo + " HTTP/1.1", nil, "has a space or a control character", "connection"},
		{"http://other" + echo, nil, "is not a path", "connection"},
		{echo + "#a", nil, "has a fragment", "connection"},
		{echo, []string{"x-a", "1\r\nx-b: 2"}, "reset", ":status"},
	} {
		c.must(c.begin(tt.path, tt.fields...))
		got := c.response()
		if got == "reset" && slices.Contains(resetByGo127, tt.want) {
			continue
		}
		if !strings.Contains(got, tt.want) || strings.Contains(got, tt.without) {
			t.Errorf("%s with %.60q got\n%s\nwant %q, and no %q", tt.path, tt.fields, got, tt.want, tt.without)
		}
	}
}

func TestHTTP2_TheLogNamesTheGuideForGRPCOnce(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	c := s.connectFrames()
	for i, contentType := range []string{"application/grpc-web", "application/grpc+proto", "application/grpc"} {
		c.must(c.begin("/api/v1/events/echo", "content-type", contentType))
		c.response()
		if got, want := s.log.count("docs/protect/proxies.md"), min(i, 1); got != want {
			t.Errorf("after %s, the log names the guide %d times, want %d", contentType, got, want)
		}
	}
}

func TestHTTP2_NoResponseWaitsForAWindowForEver(t *testing.T) {
	for name, tt := range map[string]struct {
		fields []string
		after  time.Duration
	}{"ours": {nil, 10 * time.Second}, "that of net/http": {[]string{"connection", "close"}, 2 * time.Second}} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			c := newSite(t, nil).connectFrames(http2.Setting{ID: http2.SettingInitialWindowSize})
			began := time.Now()
			c.must(c.begin("/livez", tt.fields...))
			if got := c.response(); !strings.HasSuffix(got, "reset") {
				t.Errorf("got %q, want a reset", got)
			}
			apitest.WantElapsed(t, began, tt.after)
		}))
	}
}

func TestHTTP2_AFloodLeavesMemoryBounded_Long(t *testing.T) {
	longtest.Skip(t)
	// An address has 1,024 streams. The upstream's memory for each counts here too.
	const flooding, most = 5 * time.Second, 1024 * 256 << 10
	inUse := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc + m.StackInuse)
	}
	for name, resets := range map[string]bool{"resets at once": true, "never reads": false} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c); c.ProxyProtocol = true })
			s.from = "203.0.113.1"
			other, before, end := s.connect(smallWindow), inUse(), time.Now().Add(flooding)
			s.from = "203.0.113.2"
			var sent atomic.Int64
			var flood sync.WaitGroup
			flood.Go(func() {
				for time.Now().Before(end) { // the server may close the connection
					c := s.connectFrames()
					c.socket.SetDeadline(end)
					for c.begin("/api/v1/events/10000000") == nil && (!resets || c.WriteRSTStream(c.stream, http2.ErrCodeCancel) == nil) {
						sent.Add(1)
					}
					c.socket.Close()
				}
			})
			var peak, served int64
			flood.Go(func() {
				for tick := time.Tick(flooding / 5); time.Now().Before(end); <-tick {
					peak = max(peak, inUse()-before)
				}
			})
			for ; time.Now().Before(end); served++ {
				other.wantServed("during the flood")
			}
			flood.Wait()
			t.Logf("%d streams have taken up to %d MiB, and %d other requests were served", sent.Load(), peak>>20, served)
			if peak > most || sent.Load() < 1000 || served < 5 {
				t.Errorf("want at most %d MiB for at least 1,000 streams, and 5 other requests", most>>20)
			}
		})
	}
}
