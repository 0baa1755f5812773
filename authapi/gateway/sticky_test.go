package gateway_test

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/raftfsm/state"
)

// named starts an upstream that answers with its name, unless down is set.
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
		e := newRoute(t, func(c *authapi.Config, r *authapi.Route) {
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

// Another upstream does not know the caller's session, so a full one refuses.
func TestSticky_FullUpstream(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(_ *authapi.Config, r *authapi.Route) {
		r.Sticky, r.MaxRequests, r.Upstreams = true, 1, append(r.Upstreams, r.Upstreams[0]+"/second")
	})
	key := f.PutKey(nil)
	f.open("GET", "/x", key)
	f.wantFull("/x", key)
}
