package conn

import (
	"bufio"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/valyala/fasthttp"

	"sluice/authapi/apiconfig"
)

func TestReview_ChoosesConnections(t *testing.T) {
	began := time.Now()
	at := func(seconds float64) time.Time { return began.Add(time.Duration(seconds * float64(time.Second))) }
	for name, c := range map[string]struct {
		standing                   Standing // after second 0
		opened, now                float64
		refused, announced, closed bool
	}{
		"healthy":                   {Preferred, -60, 9, true, false, false},
		"old, at first":             {Avoided, -60, 1, false, true, false},
		"old":                       {Avoided, -60, 1.5, false, true, true},
		"young":                     {Avoided, 0, 4.75, false, false, false},
		"young, and told to retry":  {Avoided, 0, 4.75, true, false, false},
		"grown old":                 {Avoided, 0, 6.5, false, true, true},
		"before the balancer knew":  {Failing, 0.5, 2, false, true, true},
		"no better node, served":    {Failing, 10, 14, false, false, false},
		"no better node, refused":   {Failing, 10, 10, true, true, false},
		"no better node, grown old": {Failing, 10, 17, false, true, true},
		"young on a stopping node":  {Stopping, 0, 0.25, false, true, false},
		"old on a single node":      {Failing | Sole, -60, 9, false, true, false},
	} {
		var tracker Tracker
		raw := new(plainConn)
		tracker.NoteState(raw, fasthttp.StateNew)
		raw.ending.opened = at(c.opened)
		raw.ending.used.Store(true)
		tracker.Review(Preferred, began)
		for now := 0.25; now <= c.now; now += 0.25 {
			tracker.Review(c.standing, at(now))
		}
		want := func(when string, announced, closed bool) {
			if got := tracker.Releases(raw, c.refused); got != announced {
				t.Errorf("%s, %s: the response is the last: got %v, want %v", name, when, got, announced)
			}
			if got := raw.ending.released.Load(); got != closed {
				t.Errorf("%s, %s: it ends if idle: got %v, want %v", name, when, got, closed)
			}
		}
		want("before the recovery", c.announced, c.closed)
		tracker.Review(Preferred, at(c.now))
		want("after the recovery", false, false)
	}
}

func TestReview_SparesHandshakesAndNextRequests(t *testing.T) {
	for name, c := range map[string]struct {
		standing Standing
		state    fasthttp.ConnState
		seconds  int
		closed   bool
	}{
		"a slow handshake":              {Failing, fasthttp.StateNew, 4, false},
		"a connection that is not used": {Failing, fasthttp.StateNew, 9, true},
		"a stream on a stopping node":   {Stopping, fasthttp.StateActive, 9, false},
		"a stream on a stale node":      {Avoided, fasthttp.StateActive, 9, true},
		"a stream on a refusing node":   {Failing, fasthttp.StateActive, 9, false},
		"a stream on a full stale node": {Failing | Avoided, fasthttp.StateActive, 9, true},
		"idle on a stopping node":       {Stopping, fasthttp.StateIdle, 9, true},
	} {
		var tracker Tracker
		raw := new(plainConn)
		tracker.NoteState(raw, fasthttp.StateNew)
		tracker.NoteState(raw, c.state)
		tracker.Review(Preferred, raw.ending.opened)
		for second := 1; second <= c.seconds; second++ {
			tracker.Review(c.standing, raw.ending.opened.Add(time.Duration(second)*time.Second))
		}
		if got := raw.ending.released.Load(); got != c.closed {
			t.Errorf("%s: it ends if idle: got %v, want %v", name, got, c.closed)
		}
	}
}

// A client calls at some interval throughout the trouble, and reconnects if a response says so. Only a stale node that has peers
// closes a connection between two of its requests.
func TestReview_KeepsThePromiseOfAResponse(t *testing.T) {
	random := rand.New(rand.NewPCG(2, 0))
	for range 2000 {
		standing, every := Standing(random.IntN(int(Sole)*2)), 1+random.IntN(40)
		var tracker Tracker
		var raw *plainConn
		now, surprised := time.Now(), false
		for review := range 200 {
			now = now.Add(250 * time.Millisecond)
			tracker.Review(standing, now)
			if review%every != 0 {
				continue
			}
			if raw != nil && raw.ending.released.Load() {
				surprised, raw = true, nil
			}
			if raw == nil {
				raw = new(plainConn)
				tracker.NoteState(raw, fasthttp.StateNew)
				raw.ending.opened = now
				raw.ending.used.Store(true)
			}
			if tracker.Releases(raw, false) {
				tracker.NoteState(raw, fasthttp.StateClosed)
				raw = nil
			}
		}
		mayBreak := standing.is(Avoided) && !standing.is(Sole|Stopping)
		mustBreak := mayBreak && time.Duration(every)*250*time.Millisecond > minAge+2*closeDelay
		if surprised && !mayBreak {
			t.Errorf("standing %04b, a request every %d reviews: the connection ends without notice", standing, every)
		}
		if !surprised && mustBreak {
			t.Errorf("standing %04b, a request every %d reviews: the client stays on a stale node", standing, every)
		}
	}
}

// The standing changes at random while clients send their requests in pieces. A request that has begun gets its whole response.
func TestReview_CutsNoRequest(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var tracker Tracker
	var begun, completed atomic.Int64
	server := fasthttp.Server{
		ReadTimeout: time.Minute,
		Handler:     func(ctx *fasthttp.RequestCtx) { ctx.SetBody(ctx.PostBody()) },
		ConnState: func(raw net.Conn, state fasthttp.ConnState) {
			if state == fasthttp.StateActive {
				begun.Add(1)
			}
			tracker.NoteState(raw, state)
		},
	}
	acceptor := New(Config{Clock: time.Now, Logger: slog.New(slog.DiscardHandler), HTTP: apiconfig.HTTP{MaxConns: 1000, MaxConnsPerIP: 1000}})
	go server.Serve(acceptor.Listen(ln))
	defer acceptor.Stop()
	go func() {
		random, now := rand.New(rand.NewPCG(1, 0)), time.Now()
		for tick := time.Tick(time.Millisecond); t.Context().Err() == nil; <-tick {
			now = now.Add(time.Minute)
			tracker.Review(Standing(random.IntN(int(Sole))), now)
		}
	}()
	deadline := time.Now().Add(time.Minute)
	useUp := func(raw net.Conn) {
		defer raw.Close()
		raw.SetDeadline(deadline)
		for in := bufio.NewReader(raw); ; completed.Add(1) {
			for _, piece := range []string{"POST / HTTP/1.1\r\n", "Host: a\r\nContent-Length: 4\r\n\r\n", "bo", "dy"} {
				fmt.Fprint(raw, piece)
			}
			res, err := http.ReadResponse(in, nil)
			if err != nil {
				return
			}
			if body, err := io.ReadAll(res.Body); string(body) != "body" {
				t.Errorf("got %q and %v, want the request's body", body, err)
			}
		}
	}
	var clients sync.WaitGroup
	for range 8 {
		clients.Go(func() {
			for range 30 {
				raw, err := (&net.Dialer{Deadline: deadline}).Dial("tcp", ln.Addr().String())
				if err != nil {
					t.Errorf("got %v, want each connection to end in time", err)
					return
				}
				useUp(raw)
			}
		})
	}
	clients.Wait()
	if got, want := completed.Load(), max(begun.Load(), 1); got != want {
		t.Errorf("%d requests got their response, want %d", got, want)
	}
}
