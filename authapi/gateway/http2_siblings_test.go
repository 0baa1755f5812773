package gateway_test

import (
	"bytes"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
)

// This file tests what the streams of a connection, and the connections of an address, may do to each other.

// post sends a POST with all the frames that its head needs. The stream stays open after size bytes of its body.
func (c *frames) post(path string, size int, fields ...string) (err error) {
	c.stream = (c.stream + 1) | 1
	block := headerBlock(append([]string{":method", "POST", ":scheme", "https", ":authority", "localhost", ":path", path}, fields...))
	for at := 0; at < len(block) && err == nil; at += frameSize {
		piece, last := block[at:min(at+frameSize, len(block))], at+frameSize >= len(block)
		if at == 0 {
			err = c.WriteHeaders(http2.HeadersFrameParam{StreamID: c.stream, BlockFragment: piece, EndHeaders: last})
		} else {
			err = c.WriteContinuation(c.stream, last, piece)
		}
	}
	for piece := make([]byte, frameSize); size > 0 && err == nil; size -= frameSize {
		err = c.WriteData(c.stream, false, piece[:min(size, frameSize)])
	}
	return err
}

func TestHTTP2_TheWindowHoldsAllStreams(t *testing.T) {
	t.Parallel()
	c := newSite(t, nil).connectFrames()
	var streams, each uint32
	for {
		frame, err := c.ReadFrame()
		c.must(err)
		if f, ok := frame.(*http2.SettingsFrame); ok && !f.IsAck() {
			streams, _ = f.Value(http2.SettingMaxConcurrentStreams)
			each, _ = f.Value(http2.SettingInitialWindowSize)
		}
		if f, ok := frame.(*http2.WindowUpdateFrame); ok {
			if got := initialWindow + f.Increment; got != streams*each {
				t.Errorf("the connection's window is %d, want %d times %d", got, streams, each)
			}
			return
		}
	}
}

func TestHTTP2_APostMayComeBeforeTheSettings(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	c := s.connectFrames()
	c.must(c.post("/api/v1/events/echo", 60_000, "x-api-key", s.key))
	c.must(c.WriteData(c.stream, true, nil))
	if got := c.response(); strings.Count(got, "\x00") != 60_000 {
		t.Errorf("got %.200q, want the body's 60,000 bytes", got)
	}
}

func TestHTTP2_ALargeHeadIsRefusedAlone(t *testing.T) {
	t.Parallel()
	s := newSite(t, nil)
	for name, tt := range map[string]struct {
		fields []string
		want   string
	}{
		"64 kB of cookies": {slices.Repeat([]string{"cookie", "a=" + strings.Repeat("~", 4000)}, 16), `"code":"headers_too_large"`},
		"1,800 headers":    {slices.Repeat([]string{"a", "b"}, 1800), `"code":"headers_too_large"`},
	} {
		c := s.connectFrames()
		c.must(c.post("/api/v1/events/echo", 1, "x-api-key", s.key))
		running := c.stream
		c.must(c.post("/api/v1/events/echo", 0, tt.fields...))
		if got := c.response(); !strings.Contains(got, tt.want) {
			t.Errorf("%s got %q, want %s", name, got, tt.want)
		}
		c.response() // the reset that ends the refused upload
		c.must(c.WriteData(running, true, nil))
		if got := c.response(); !strings.HasPrefix(got, ":status: 200") {
			t.Errorf("the POST beside %s got %q, want a 200", name, got)
		}
	}
}

// busy keeps n downloads running on the connection until the test ends.
func (c *client) busy(n int) {
	before := c.s.running.Load()
	for range n {
		go c.fetch("1000000000", c.s.key, nil)
	}
	c.s.wantRunning(time.Millisecond, before+int64(n))
}

func TestHTTP2_ARefusalWaitsForItsTurn(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, nil)
		m := s.multiplex(s.dialWired("h2", &wire{rate: 50_000}, &wire{rate: 50_000}), windows{6 << 20, 15 << 20}, &wire{rate: 1 << 40})
		var all sync.WaitGroup
		defer all.Wait()
		for range 120 {
			all.Go(func() { m.send(call{method: http.MethodGet, last: "60000", keyed: true}) })
		}
		time.Sleep(20 * time.Second)
		began := time.Now()
		got := m.send(call{method: http.MethodPost, last: "echo"})
		if took := time.Since(began); got.Status != http.StatusUnauthorized || !got.Whole || took < 20*time.Second {
			t.Errorf("got %+v after %v, want a whole 401 after more than 20s", got, took)
		}
	})
}

func TestHTTP2_BusySiblingsKeepNoStreamForEver(t *testing.T) {
	tokens := apitest.Window(1e6, 86400)
	for name, tt := range map[string]struct {
		siblings     int
		paid, revoke bool
		least, most  time.Duration // until the unread response is cut
	}{
		"without a key":       {siblings: 2, least: 13 * time.Second, most: 19 * time.Second},
		"beside more streams": {siblings: 40, least: 50 * time.Second, most: 75 * time.Second},
		"paid":                {siblings: 40, paid: true, least: 30 * time.Second, most: 50 * time.Second},
		"revoked":             {siblings: 40, revoke: true, most: 2 * time.Second},
	} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			s := newSite(t, func(c *authapi.Config, r *route.Route) {
				if tt.paid {
					c.Limit.Policies = []policy.Policy{{
						Name: "tokens", By: []policy.Dimension{policy.ByOrganization}, Routes: []string{r.Name}, Methods: []string{"POST"}, Rule: tokens,
						Cost: price.Source{Fields: []string{"n"}, Default: 77},
					}}
				}
			})
			key, record := apitest.NewKey("events:read", "events:write")
			s.Cluster.PutKey(record)
			var body io.Reader
			if tt.paid {
				body = strings.NewReader("{}")
			} else if !tt.revoke {
				key = ""
			}
			c := s.connect(smallWindow)
			response, err := c.send(t.Context(), "1000000", key, body)
			if err != nil {
				t.Fatal(err)
			}
			defer response.Body.Close()
			synctest.Wait()
			c.line.rate.Store(100_000)
			c.busy(tt.siblings)
			if tt.revoke {
				time.Sleep(20 * time.Second)
				record.RevokedAt = 1
				s.Cluster.PutKey(record)
			}
			s.wantRunning(tt.least, int64(tt.siblings)+1)
			s.wantRunning(tt.most-tt.least, int64(tt.siblings))
		}))
	}
}

func TestHTTP2_TheRecordShowsAReset(t *testing.T) {
	const cause = `http.write_timeout = "10s"`
	for name, tt := range map[string]struct {
		method, path  string
		leaves        bool
		code, setting string
	}{
		"a short response":    {"GET", "/api/v1/events/100", false, requestlog.BrokenOff, cause},
		"a streamed response": {"GET", "/api/v1/events/100000", false, requestlog.BrokenOff, cause},
		"Sluice's own":        {"GET", "/.well-known/jwks.json", false, requestlog.BrokenOff, cause},
		"by the client":       {"GET", "/api/v1/events/100", true, requestlog.ClientClosed, ""},
		"a refusal":           {"GET", "/nowhere", false, "not_found", ""},
		"none, for HEAD":      {"HEAD", "/api/v1/events/100", false, "", ""},
	} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			s := newSite(t, nil)
			c := s.connectFrames(http2.Setting{ID: http2.SettingInitialWindowSize})
			fields := []string{":method", tt.method, ":scheme", "https", ":authority", "localhost", ":path", tt.path}
			block := headerBlock(append(fields, slices.Repeat([]string{"a", "b"}, 200)...)) // so many are freed before the record is added
			c.must(c.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block, EndStream: true, EndHeaders: true}))
			if time.Sleep(time.Second); tt.leaves {
				c.must(c.WriteRSTStream(1, http2.ErrCodeCancel))
			}
			time.Sleep(time.Minute)
			records := s.Server.Edge.RequestLog().Find(requestlog.Filter{}, "", 2).Records
			if len(records) != 1 || records[0].Code != tt.code || !strings.HasPrefix(records[0].Setting, tt.setting) {
				t.Fatalf("got %+v, want one record with the code %q and the setting %q", records, tt.code, tt.setting)
			}
			if r := records[0]; r.Method != tt.method || r.Host != "localhost" || r.Path != tt.path {
				t.Errorf("the record names %s %s%s", r.Method, r.Host, r.Path)
			}
		}))
	}
}

// holdBacklog fills the backlog of the site's client address, with requests that net/http refuses. That lasts for two seconds, unless
// the responses to pings block the sockets first.
func (s *site) holdBacklog(pings int) {
	for range 5 {
		c := s.connectFrames(http2.Setting{ID: http2.SettingInitialWindowSize})
		go func() {
			for range pings {
				c.WritePing(false, [8]byte{})
			}
			for range 220 {
				c.begin("/", "connection", "close")
			}
		}()
	}
	synctest.Wait()
}

// accepts returns how many of twenty requests the node reads within a second. Each has 256 KiB of a body that nobody reads.
func (c *frames) accepts(fields ...string) int64 {
	var sent atomic.Int64
	go func() {
		for i := 0; i < 20 && c.post("/api/v1/events/held", 256<<10, fields...) == nil; i++ {
			sent.Add(1)
		}
	}()
	time.Sleep(time.Second)
	return sent.Load()
}

func TestHTTP2_AnAddressHasABoundedBacklog(t *testing.T) {
	refusedByGo := []string{"connection", "close"}
	noWindow := http2.Setting{ID: http2.SettingInitialWindowSize}
	newPublicSite := func(t *testing.T) *site {
		s := newSite(t, func(c *authapi.Config, r *route.Route) {
			apitest.TrustLoopback(c)
			c.ProxyProtocol, r.Rules[1].Anonymous = true, true
		})
		s.from = "203.0.113.1"
		t.Cleanup(func() { close(s.released) })
		return s
	}
	for name, tt := range map[string]struct {
		fields []string
		from   string
		pings  int
		wait   time.Duration
		all    bool
	}{
		"refused by net/http": {fields: refusedByGo, from: "203.0.113.1"},
		"without a key":       {from: "203.0.113.1"},
		"blocked sockets":     {from: "203.0.113.1", pings: 9000, wait: 5 * time.Second},
		"after the flood":     {from: "203.0.113.1", wait: 3 * time.Second, all: true},
		"another address":     {from: "203.0.113.2", all: true},
	} {
		t.Run(name, apitest.Bubbled(func(t *testing.T) {
			s := newPublicSite(t)
			s.holdBacklog(tt.pings)
			time.Sleep(tt.wait)
			s.from = tt.from
			if got := s.connectFrames(noWindow).accepts(tt.fields...); tt.all && got != 20 || !tt.all && got > 2 {
				t.Errorf("the node has read %d of 20 requests, want all: %v", got, tt.all)
			}
		}))
	}
	t.Run("a trusted proxy", apitest.Bubbled(func(t *testing.T) {
		s := newSite(t, func(c *authapi.Config, _ *route.Route) { apitest.TrustLoopback(c) })
		s.holdBacklog(0)
		if got, open := s.connectFrames(noWindow).accepts(refusedByGo...), s.Server.Acceptor.Connections().Open; got != 20 || open != 6 {
			t.Errorf("the node has read %d of 20 requests, and %d of 6 connections are open", got, open)
		}
	}))
	t.Run("admitted requests of the same address", apitest.Bubbled(func(t *testing.T) {
		s := newPublicSite(t)
		c := s.connect(smallWindow)
		c.open("events", "")
		s.holdBacklog(0)
		if got := s.connectFrames(noWindow).accepts("x-api-key", s.key); got != 20 {
			t.Errorf("the node has read %d of 20 requests with a key", got)
		}
		began := time.Now()
		if got := c.fetch("echo", "", bytes.NewReader(make([]byte, 2<<20))); len(got) != len("200 ")+2<<20 {
			t.Errorf("an upload without a key got %.100q", got)
		}
		apitest.WantElapsed(t, began, 0)
		s.wantRunning(0, 21)
	}))
}

// A count that is off by a little would stop an address after some hours.
func TestHTTP2_EndedRequestsLeaveNoBacklog(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		s := newSite(t, nil)
		c := s.connect(smallWindow)
		for i := range 10 {
			body := func() io.Reader { return bytes.NewReader(make([]byte, 100_000)) }
			c.fetch("echo", s.key, body())
			c.fetch("echo", "", body())
			c.fetch("broken", s.key, body())
			c.fetch(strconv.Itoa(i), "", nil)
			c.open("events", "").(io.Closer).Close()
		}
		s.holdBacklog(0)
		began := time.Now()
		c.wantServed("while its address is at the bound")
		apitest.WantElapsed(t, began, 0)
	})
}
