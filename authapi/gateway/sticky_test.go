package gateway_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// named starts an upstream that responds with its name, unless down is set.
func named(t *testing.T, name string, down *atomic.Bool) string {
	return newScript(t, func(_ int64, conn net.Conn, _ *bufio.Reader, _ *http.Request) bool {
		if down.Load() {
			return false
		}
		// A reused connection that fails would use up the request's only repetition.
		fmt.Fprintf(conn, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s", len(name), name)
		return false
	}).url
}

func TestSticky(t *testing.T) {
	t.Parallel()
	var never, cIsDown atomic.Bool
	a, b, c := named(t, "a", &never), named(t, "b", &never), named(t, "c", &cIsDown)
	var secrets []string
	var records []state.APIKey
	const callers = 60 // of each kind; all miss one upstream in one of 10^10 runs
	for range callers {
		secret, record := apitest.NewKey()
		secrets, records = append(secrets, secret), append(records, record)
	}
	node := func(upstreams ...string) *apitest.API {
		e := newRoute(t, func(c *authapi.Config, r *route.Route) {
			apitest.TrustLoopback(c)
			r.Sticky = true
		}, upstreams...)
		e.PutOrganization("org_1", "")
		for _, record := range records {
			e.Cluster.PutKey(record)
		}
		return e
	}
	// route returns the upstream of each key, and then of each address. Each call sends a key from another address.
	calls := 0
	route := func(e *apitest.API) (names []string) {
		calls++
		for _, secret := range secrets {
			names = append(names, e.Send("GET", "/x", secret, nil, "X-Forwarded-For", fmt.Sprintf("198.51.100.%d", calls)).Body)
		}
		for i := range callers {
			names = append(names, e.Do("GET", "/x", "", "X-Forwarded-For", fmt.Sprintf("192.0.2.%d", i)).Body)
		}
		return names
	}

	one := node(a, b, c)
	first := route(one)
	for kind, names := range map[string][]string{"keys": first[:callers], "addresses": first[callers:]} {
		used := map[string]bool{}
		for _, name := range names {
			used[name] = true
		}
		if len(used) != 3 {
			t.Errorf("the %s go to %v, want all three upstreams", kind, used)
		}
	}
	wantSame := func(when string, got, want []string) {
		t.Helper()
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%s, the callers go to %v, want %v", when, got, want)
		}
	}
	wantSame("the second time", route(one), first)
	wantSame("from a node with another order", route(node(c, b, a)), first)

	withoutC := route(node(a, b))
	for i, name := range first {
		if name != "c" && withoutC[i] != name {
			t.Errorf("without c, caller %d moves from %s to %s, want it to stay", i, name, withoutC[i])
		}
	}
	cIsDown.Store(true)
	wantSame("while c fails", route(one), withoutC)
}

func TestSticky_SlowRequestsMoveOnlyTheirCaller(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		var hangs atomic.Bool
		serve := func(name string) string {
			return newScript(t, func(_ int64, conn net.Conn, r *bufio.Reader, req *http.Request) bool {
				hung := name == "a" && hangs.Load()
				if hung || req.URL.RawQuery == "slow" {
					io.Copy(io.Discard, r) // until the gateway gives up
					return false
				}
				io.WriteString(conn, "HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n"+name)
				return true
			}).url
		}
		e := newRoute(t, func(_ *authapi.Config, r *route.Route) { r.Sticky, r.Timeout = true, 2*time.Second }, serve("a"), serve("b"))
		var keys []string // whose upstream is a
		for len(keys) < 3 {
			if key := e.PutKey(nil); e.Send("GET", "/x", key, nil).Body == "a" {
				keys = append(keys, key)
			}
		}
		timeOut := func(key, target string, times int) {
			t.Helper()
			statuses := make(chan int, times)
			for range times {
				go func() { statuses <- e.Send("GET", target, key, nil).Status }()
			}
			for range times {
				if got := within(t, "response", statuses); got != 504 {
					t.Fatalf("got %d, want 504", got)
				}
			}
		}
		wantAt := func(when, key, want string) {
			t.Helper()
			if got := e.Send("GET", "/x", key, nil).Body; got != want {
				t.Errorf("%s goes to %q, want %s", when, got, want)
			}
		}

		timeOut(keys[0], "/x?slow", 3)
		wantAt("after one caller's slow requests, another caller", keys[1], "a")
		wantAt("once the upstream has responded to another, the slow caller", keys[0], "a")

		timeOut(keys[0], "/x?slow", 3)
		timeOut(keys[0], "/x?slow", 3)
		timeOut(keys[0], "/x?slow", 2)
		wantAt("after one caller's slow requests at all upstreams, another caller", keys[1], "a")

		hangs.Store(true)
		timeOut(keys[0], "/x", 3)
		wantAt("the only caller of an upstream that hangs", keys[0], "b")
		timeOut(keys[1], "/x", 1)
		for _, key := range keys {
			wantAt("after the timeouts of two callers, every caller", key, "b")
		}
	})
}

// Another upstream does not know the caller's session, so a full one refuses.
func TestSticky_FullUpstream(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(_ *authapi.Config, r *route.Route) {
		r.Sticky, r.MaxRequests, r.Upstreams = true, 1, append(r.Upstreams, r.Upstreams[0]+"/second")
	})
	key := f.PutKey(nil)
	f.open("GET", "/x", key)
	f.wantFull("/x", key)
}
