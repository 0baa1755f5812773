package edge_test

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// wire is one connection of a client that writes its requests byte by byte.
type wire struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

func dialWire(e *apitest.API) *wire {
	e.T.Helper()
	conn, err := apitest.Dial(e.Addr)
	if err != nil {
		e.T.Fatal(err)
	}
	e.T.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(apitest.Timeout))
	return &wire{e.T, conn, bufio.NewReader(conn)}
}

// send writes what it is given and reads one response. Of a request that may send its body it is the 100.
func (w *wire) send(request string) apitest.Answer {
	w.t.Helper()
	if _, err := io.WriteString(w.conn, request); err != nil {
		w.t.Fatal(err)
	}
	resp, err := http.ReadResponse(w.in, nil)
	if err != nil {
		w.t.Fatalf("answer to %.200q: %v", request, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		w.t.Fatal(err)
	}
	return apitest.Answer{Status: resp.StatusCode, Header: resp.Header, Body: string(b)}
}

// closes waits for the end of the connection.
func (w *wire) closes() {
	w.t.Helper()
	if rest, err := io.ReadAll(w.in); err != nil || len(rest) > 0 {
		w.t.Errorf("after the last answer: %q, %v", rest, err)
	}
}

// What ends in time has ended when the HTTP library asks whether a client may send its body, and what is good is good.
func TestExpect_TimeIsTheClocks(t *testing.T) {
	t.Parallel()
	bodies := make(chan string, 16)
	e := apitest.StartGateway(t, func(_ http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		bodies <- string(b)
	}, nil)
	request := func(credential string) string {
		return "POST /api/v1/events HTTP/1.1\r\nHost: a\r\nAuthorization: Bearer " + credential + "\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n"
	}
	ended := func(ends time.Time) func(*state.APIKey) {
		return func(k *state.APIKey) { k.ExpiresAt = ends.UnixMilli() }
	}
	old := e.PutKey(ended(time.Now().Add(-time.Second)), "events:write")
	rotated := e.PutKey(func(k *state.APIKey) {
		k.PreviousHash, k.Hash, k.PreviousUntil = k.Hash, make([]byte, 32), time.Now().Add(-time.Second).UnixMilli()
	}, "events:write")
	good := e.PutKey(ended(time.Now().Add(time.Hour)), "events:write")
	token := apitest.SignedIn(t, e.Server, e.Cluster)

	for _, credential := range []string{old, rotated} {
		w := dialWire(e)
		e.Want(w.send(request(credential)), 401, "invalid_credential")
		w.closes()
	}
	for name, credential := range map[string]string{"key": good, "token": token} {
		w := dialWire(e)
		if a := w.send(request(credential)); a.Status != 100 {
			t.Fatalf("%s: status %d, want 100; %s", name, a.Status, a.Body)
		}
		if a := w.send("hello"); a.Status != 200 || <-bodies != "hello" {
			t.Errorf("%s: status %d, want 200 and the whole body at the upstream; %s", name, a.Status, a.Body)
		}
	}

	// On a kept connection the library has the time of the request before.
	soon := time.Now().Add(300 * time.Millisecond)
	ending := e.PutKey(ended(soon), "events:write")
	w := dialWire(e)
	e.Want(w.send("GET /livez HTTP/1.1\r\nHost: a\r\n\r\n"), 200, "")
	apitest.Eventually(t, "the key's end", func() bool { return time.Now().After(soon.Add(time.Millisecond)) })
	e.Want(w.send(request(ending)), 401, "invalid_credential")
	if len(bodies) > 0 {
		t.Errorf("the upstream got %q", <-bodies)
	}
}

// A panic before the body is a 500 in the status line too.
func TestExpect_PanicIs500(t *testing.T) {
	t.Parallel()
	e := apitest.StartGateway(t, func(http.ResponseWriter, *http.Request) {}, nil)
	e.Cluster.OnCatchUp = func() { panic("boom") }
	unknown, _ := apitest.NewKey()
	w := dialWire(e)
	a := w.send("POST /api/v1/events HTTP/1.1\r\nHost: a\r\nX-API-Key: " + unknown + "\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n")
	e.Want(a, 500, "internal_error")
	apitest.WantHeaders(t, a)
	w.closes()
}

// Requests that cannot be read have a time too: their limits end within the window, and their durations are none of years.
func TestBroken_TimeIsTheClocks(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		e := apitest.StartRealTime(t, func(c *authapi.Config) {
			c.ReadTimeout = 200 * time.Millisecond
		})
		for request, want := range map[string]int{
			"nonsense\r\n\r\n":                   400,
			"GET /livez HTTP/1.1\r\nHost: a\r\n": 408,
			"GET /livez HTTP/1.1\r\nHost: a\r\nX-Long: " + strings.Repeat("a", 20<<10) + "\r\n\r\n": 431,
			"POST /api/v1/auth/login HTTP/1.1\r\nHost: a\r\nContent-Length: 70000\r\n\r\n":          408,
		} {
			for _, kept := range []bool{false, true} {
				w := dialWire(e)
				if kept {
					e.Want(w.send("GET /livez HTTP/1.1\r\nHost: a\r\n\r\n"), 200, "")
				}
				a := w.send(request)
				if a.Status != want {
					t.Errorf("%.80q: status %d, want %d", request, a.Status, want)
				}
				_, wait, _ := strings.Cut(a.Header.Get("RateLimit"), ";w=")
				if seconds, err := strconv.Atoi(wait); err != nil || seconds > 60 {
					t.Errorf("%.80q: RateLimit %q, want a window of 60 s at most", request, a.Header.Get("RateLimit"))
				}
			}
		}
		for _, d := range e.Server.Edge.Traffic().RequestDurations() {
			if sum := d.Reading.Sum; sum < 0 || sum > time.Minute {
				t.Errorf("requests of group %s took %v", d.Group, sum)
			}
		}
	})
}
