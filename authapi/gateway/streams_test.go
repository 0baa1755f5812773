package gateway_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/operator"
	"sluice/authapi/operator/explain"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/raftfsm/state"
)

// feed is a gateway whose upstream responds with event streams. A policy reads the cost of the responses at /paid, but not at /x.
type feed struct {
	*apitest.API
	live   authapi.LiveConfig
	opened chan chan string // for each response, what takes its further events; closing it ends the response
	log    logText
}

// logText collects a log.
type logText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logText) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *logText) count(part string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.text.String(), part)
}

func newFeed(t *testing.T, change func(*authapi.Config, *route.Route)) *feed {
	f := &feed{opened: make(chan chan string, 1)}
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		send := events
		if r.URL.RawQuery == "lines" { // the same bytes, but no event stream
			send = inChunks
		}
		next := make(chan string, 1)
		f.opened <- next
		for {
			select {
			case event, more := <-next:
				if !more {
					return
				}
				send("data: "+event+"\n\n")(w, r)
			case <-r.Context().Done():
				return
			case <-t.Context().Done():
				return
			}
		}
	}))
	t.Cleanup(up.Close)
	f.API = newRoute(t, func(c *authapi.Config, r *route.Route) {
		c.Logger = slog.New(slog.NewTextHandler(&f.log, nil))
		c.Limit.Policies = []policy.Policy{{
			Name: "tokens", By: []policy.Dimension{policy.ByRoute}, Routes: []string{"paid"}, Rule: apitest.Window(1000, 86400),
			Cost: price.Source{Fields: []string{"n"}, Default: 77},
		}}
		if change != nil {
			change(c, r)
		}
		paid := *r
		paid.Name, paid.PathPrefix = "paid", "/paid"
		c.Routes = append(c.Routes, paid)
		f.live = c.Live()
		f.live.Routes = []route.Route{*r, paid}
	}, up.URL)
	f.PutOrganization("org_1", "")
	return f
}

// listener is the client of one event stream.
type listener struct {
	t      *testing.T
	next   chan string
	from   *bufio.Reader
	events *bufio.Reader // nil before the response's header
}

// ask sends a request, and returns when the upstream has it. request is the first line. credential may be empty.
func (f *feed) ask(request, credential, body string) *listener {
	f.T.Helper()
	if credential != "" {
		request += "\r\nAuthorization: Bearer " + credential
	}
	_, from := dial(f.API, fmt.Sprintf("%s\r\nHost: a\r\nContent-Length: %d\r\n\r\n%s", request, len(body), body))
	return &listener{t: f.T, from: from, next: within(f.T, "request at the upstream", f.opened)}
}

// open returns a stream after its first event.
func (f *feed) open(method, path, credential string) *listener {
	f.T.Helper()
	l := f.ask(method+" "+path+" HTTP/1.1", credential, "")
	l.wantOpen("at its start")
	return l
}

func (l *listener) wantOpen(when string) {
	l.t.Helper()
	l.next <- `{"n":1}`
	l.readHeader()
	got := make([]byte, len("data: {\"n\":1}\n\n"))
	if _, err := io.ReadFull(l.events, got); err != nil {
		l.t.Fatalf("%s, the stream has ended with %v, want an event", when, err)
	}
}

func (l *listener) readHeader() {
	l.t.Helper()
	if l.events != nil {
		return
	}
	resp, err := http.ReadResponse(l.from, nil)
	if err != nil || resp.StatusCode != http.StatusOK {
		l.t.Fatalf("got %v and %v, want the beginning of a stream", resp, err)
	}
	l.events = bufio.NewReader(resp.Body)
}

// wantEnd waits for the end of the stream. want is nil for a proper end, and io.ErrUnexpectedEOF for a stream that breaks off.
func (l *listener) wantEnd(when string, want error) {
	l.t.Helper()
	l.readHeader()
	if _, err := io.Copy(io.Discard, l.events); !errors.Is(err, want) {
		l.t.Errorf("%s, the stream ends with %v, want %v", when, err, want)
	}
}

// newKey returns a key's secret, and a function that changes its record.
func (f *feed) newKey() (secret string, change func(func(*state.APIKey))) {
	secret, record := apitest.NewKey("events:read")
	f.Cluster.PutKey(record)
	return secret, func(edit func(*state.APIKey)) {
		edit(&record)
		f.Cluster.PutKey(record)
	}
}

func revoke(k *state.APIKey) { k.RevokedAt = 1 }

// awaitChecks returns after the gateway has checked all streams. The second witness ends in a later round than the first.
func (f *feed) awaitChecks() {
	f.T.Helper()
	for range 2 {
		key, change := f.newKey()
		witness := f.open("GET", "/x", key)
		change(revoke)
		witness.wantEnd("after its key was revoked", nil)
	}
}

func TestEvents_EndWithAccess(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*state.APIKey){
		"revoked":       revoke,
		"suspended":     func(k *state.APIKey) { k.DisabledBy = state.ByOperator },
		"rotated":       func(k *state.APIKey) { k.PreviousHash, k.PreviousUntil, k.Hash = k.Hash, 1, make([]byte, len(k.Hash)) },
		"without scope": func(k *state.APIKey) { k.Scopes = nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.Rules[0].Scopes = []string{"events:read"} })
			key, change := f.newKey()
			get, post, paid := f.open("GET", "/x", key), f.open("POST", "/x", key), f.open("GET", "/paid", key)
			upload := f.ask("POST /x HTTP/1.1", key, strings.Repeat("x", 100_000))
			upload.wantOpen("after an upload")
			late, other := f.ask("GET /x HTTP/1.1", key, ""), f.open("GET", "/x", f.PutKey(nil, "events:read"))

			change(edit)
			get.wantEnd("GET", nil)
			post.wantEnd("POST", io.ErrUnexpectedEOF)
			upload.wantEnd("after an upload", io.ErrUnexpectedEOF)
			late.next <- "the header comes after the change"
			late.wantEnd("with a late header", nil)
			other.wantOpen("for another key")
			paid.wantOpen("with a cost to read")
			if got := upstream(f.API, 1); got.Broken != 0 {
				t.Errorf("%d answers count as broken by the upstream, want 0", got.Broken)
			}
		})
	}
}

// A policy that is only tried out must not keep a revoked key's stream open.
func TestEvents_ShadowPolicyReadsTheCost(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(c *authapi.Config, _ *route.Route) { c.Limit.Policies[0].Shadow = true })
	key, change := f.newKey()
	stream := f.open("GET", "/paid", key)
	change(revoke)
	stream.wantEnd("after its key was revoked", nil)
}

func TestEvents_OutlastTheirToken(t *testing.T) {
	t.Parallel()
	issuer := issuertest.Start(t, issuertest.Okta)
	f := newFeed(t, func(c *authapi.Config, _ *route.Route) { apitest.TrustIssuer(c, issuer) })
	ofSession := f.open("GET", "/x", apitest.SignedIn(t, f.Server, f.Cluster))
	secret, record := apitest.NewKey("events:read")
	f.Cluster.PutKey(record)
	ofKey := f.open("GET", "/x", f.KeyToken(apitest.Object{"id": record.ID, "key": secret}, "events:read"))
	ofIssuer, opaque := f.open("GET", "/x", issuer.Token(nil)), f.open("GET", "/x", issuer.Opaque(nil))
	ofBob := f.open("GET", "/x", issuer.Token(issuertest.M{"sub": "bob"}))
	expiry := f.Clock.Now().Add(time.Hour).UnixMilli()
	expiringKey := f.open("GET", "/x", f.PutKey(func(k *state.APIKey) { k.ExpiresAt = expiry }))

	f.Clock.Advance(2 * time.Hour)
	expiringKey.wantEnd("after its key has expired", nil)
	f.awaitChecks()
	for _, stream := range []*listener{ofSession, ofKey, ofIssuer, opaque} {
		stream.wantOpen("after its token has expired")
	}

	f.Cluster.PutSession(state.Session{ID: "ses_1", UserID: "usr_1", CreatedAt: 1, EndedAt: 2, ExpiresAt: apitest.Epoch.AddDate(1, 0, 0).UnixMilli()})
	ofSession.wantEnd("after its session has ended", nil)
	revoke(&record)
	f.Cluster.PutKey(record)
	ofKey.wantEnd("after the token's key was revoked", nil)
	if _, err := f.Server.Operator.RevokeToken(t.Context(), operator.Operator{}, operator.TokenRevocation{Issuer: issuer.Name, Subject: "alice"}); err != nil {
		t.Fatal(err)
	}
	ofIssuer.wantEnd("after its subject was revoked", nil)
	opaque.wantEnd("after the opaque token's subject was revoked", nil)
	ofBob.wantOpen("after another subject was revoked")
	f.live.Issuers = nil
	if err := f.Server.SetLive(f.live); err != nil {
		t.Fatal(err)
	}
	ofBob.wantEnd("after its issuer was removed", nil)
}

// A subscription follows its route to another upstream. A response to a POST cannot be asked for again, so it goes on.
func TestEvents_RoutesChange(t *testing.T) {
	t.Parallel()
	f := newFeed(t, nil)
	key, change := f.newKey()
	get, post := f.open("GET", "/x", key), f.open("POST", "/x", key)
	f.live.Routes[0].Upstreams = []string{"http://127.0.0.1:1"}
	if err := f.Server.SetLive(f.live); err != nil {
		t.Fatal(err)
	}
	get.wantEnd("after its upstream was removed", nil)
	post.wantOpen("after its upstream was removed")
	change(revoke)
	post.wantEnd("after its key was revoked", io.ErrUnexpectedEOF)
}

func TestEvents_EndUnderOutdatedSettings(t *testing.T) {
	t.Parallel()
	var outdated atomic.Bool
	f := newFeed(t, func(c *authapi.Config, _ *route.Route) { c.SettingsOutdated = outdated.Load })
	key, _ := f.newKey()
	get, post := f.open("GET", "/x", key), f.open("POST", "/x", key)
	f.awaitChecks()
	get.wantOpen("under the newest settings")
	outdated.Store(true)
	get.wantEnd("under outdated settings", nil)
	post.wantOpen("under outdated settings")
}

func TestEvents_Shutdown(t *testing.T) {
	t.Parallel()
	f := newFeed(t, nil)
	key, _ := f.newKey()
	subscription, late := f.open("GET", "/x", key), f.ask("GET /x HTTP/1.1", key, "")
	post, paid, old := f.open("POST", "/x", key), f.open("GET", "/paid", key), f.ask("POST /paid HTTP/1.0", key, "")
	old.wantOpen("at its start")

	ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- f.Server.Shutdown(ctx) }()
	subscription.wantEnd("at the shutdown", nil)
	late.next <- "the header comes during the shutdown"
	late.wantEnd("with a late header", nil)
	for _, response := range []*listener{post, paid, old} {
		response.wantOpen("during the shutdown")
		if response == old { // fasthttp does not wait for it, and has seen the last of the others by now
			select {
			case err := <-ended:
				t.Fatalf("Shutdown has returned %v during an answer to HTTP/1.0", err)
			case <-time.After(300 * time.Millisecond):
			}
		}
		close(response.next)
		response.wantEnd("at its own end", nil)
	}
	if err := within(t, "end of the shutdown", ended); err != nil {
		t.Errorf("Shutdown returned %v, want nil", err)
	}
}

func TestEvents_KeepServing(t *testing.T) {
	t.Parallel()
	f := newFeed(t, nil)
	key, _ := f.newKey()
	subscription, late, response := f.open("GET", "/x", key), f.ask("GET /x HTTP/1.1", key, ""), f.open("POST", "/paid", key)
	f.Server.Edge.MarkRequests()
	f.Server.SetDraining()
	f.Server.KeepServing()
	f.Want(f.Do("GET", "/readyz", ""), 200, "")
	subscription.wantEnd("at the stop", nil)
	late.next <- "the header comes during the stop"
	late.wantEnd("with a late header", nil)

	again := f.open("GET", "/x", key)
	f.awaitChecks()
	again.wantOpen("if it began during the stop")
	if got := f.Server.Edge.EarlierRequests(); got != 1 {
		t.Errorf("%d earlier requests are running, want 1", got)
	}
	close(response.next)
	apitest.Eventually(t, "no earlier request", func() bool { return f.Server.Edge.EarlierRequests() == 0 })
}

// wantFull checks that a request is refused, and that the refusal names the bound.
func (f *feed) wantFull(path, key string) {
	f.T.Helper()
	a := f.Send("GET", path, key, nil)
	f.Want(a, 503, "overloaded")
	if !strings.Contains(a.Body, "max_requests") {
		f.T.Errorf("the refusal is %s, want it to name max_requests", a.Body)
	}
}

func TestEvents_MakeRoom(t *testing.T) {
	t.Parallel()
	const bound = 20
	f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = bound })
	greedy, second := f.PutKey(nil), f.PutKey(nil)
	var streams []*listener
	for range bound - 3 {
		streams = append(streams, f.open("GET", "/x", greedy))
	}
	smaller := []*listener{f.open("GET", "/x", second), f.open("GET", "/x", second), f.open("GET", "/x", second)}
	f.wantFull("/x", greedy)

	// Others take its streams, the oldest first, until it holds no more than the second key.
	for _, oldest := range streams[:len(streams)-4] {
		f.open("GET", "/x", f.PutKey(nil))
		oldest.wantEnd("after another caller's request", nil)
	}
	for _, stream := range slices.Concat(streams[len(streams)-4:], smaller) {
		stream.wantOpen("without another request")
	}
	for range 3 { // until both hold a tenth
		f.open("GET", "/x", f.PutKey(nil))
	}
	f.wantFull("/x", f.PutKey(nil))
	if got := upstream(f.API, 1).InFlight; got != bound {
		t.Errorf("%d requests are at the upstream, want %d", got, bound)
	}
	for _, line := range []string{"max_requests=20", "one caller holds over a tenth"} {
		if got := f.log.count(line); got != 1 {
			t.Errorf("the log has %q %d times, want once", line, got)
		}
	}
}

// TestDownloads_MakeRoom fills a route with generated exchanges, and compares what further requests do with the section "Capacity" of
// docs/protect/gateway.md.
func TestDownloads_MakeRoom(t *testing.T) {
	t.Parallel()
	type place struct {
		*listener
		caller int
		kind   string // "stream", "download", or "waiting" for its header
	}
	var evicted, refused atomic.Int64
	t.Cleanup(func() {
		if evicted.Load() < 20 || refused.Load() < 20 {
			t.Errorf("%d downloads were ended and %d requests refused, want many of both", evicted.Load(), refused.Load())
		}
	})
	for seed := range uint64(12) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			random, bound := rand.New(rand.NewPCG(seed, 0)), []int{9, 14, 21, 120}[seed%4]
			f := newFeed(t, func(c *authapi.Config, r *route.Route) { r.MaxRequests, c.Limit.APIKey = bound, apitest.Rule(1e6) })
			var keys [12]string
			for i := range keys {
				keys[i] = f.PutKey(nil)
			}
			var places []place
			open := func(caller int, kind string) {
				p := place{f.ask("GET /x"+map[string]string{"download": "?lines"}[kind]+" HTTP/1.1", keys[caller], ""), caller, kind}
				if kind != "waiting" {
					p.wantOpen("at its start")
				}
				places = append(places, p)
			}
			kinds := [][]string{{"download"}, {"download", "download", "waiting"}, {"download", "download", "download", "stream"}}[seed/4]
			for range bound {
				open(random.IntN(3)/2, kinds[random.IntN(len(kinds))])
			}
			// victims returns the index of the place that each of the largest callers would lose.
			victims := func(asking int) (found []int) {
				held, responses, first := map[int]int{}, map[int]int{}, map[int]int{}
				for _, p := range places {
					held[p.caller]++
					if p.kind != "waiting" {
						responses[p.caller]++
					}
				}
				for i, p := range places {
					if p.kind == "download" && responses[p.caller] >= 10 && held[p.caller] > held[asking]+1 {
						first[p.caller] = i
					}
				}
				for i, p := range slices.Backward(places) {
					if p.kind == "stream" && held[p.caller] > held[asking] {
						first[p.caller] = i
					}
				}
				most := bound/10 + 1
				for caller := range first {
					most = max(most, responses[caller])
				}
				for caller, i := range first {
					if responses[caller] == most {
						found = append(found, i)
					}
				}
				return found
			}
			for range bound {
				asking := random.IntN(len(keys))
				if random.IntN(2) == 0 {
					asking = random.IntN(2)
				}
				found := victims(asking)
				if len(found) > 1 {
					continue // either may end
				}
				if len(found) == 0 {
					f.wantFull("/x", keys[asking])
					refused.Add(1)
					continue
				}
				open(asking, "download")
				victim := places[found[0]]
				if victim.kind == "download" {
					victim.wantEnd("after another caller's request", io.ErrUnexpectedEOF)
					evicted.Add(1)
				} else {
					victim.wantEnd("after another caller's request", nil)
				}
				places = slices.Delete(places, found[0], found[0]+1)
			}
			for _, p := range places {
				p.wantOpen("if it need not make room")
			}
		})
	}
}

// The filler's requests cannot make room: they await their header, or their cost is read.
func TestFullRoute_NamesTheCaller(t *testing.T) {
	t.Parallel()
	const bound = 12
	for name, tt := range map[string]struct {
		path, owner, want string
		respond, reused   bool
	}{
		"waiting":                       {path: "/x", want: `(caller "KEY" holds 11)`},
		"waiting on reused connections": {path: "/x", reused: true, want: `(caller "KEY" holds 11)`},
		"paid downloads":                {path: "/paid?lines", respond: true, owner: "acme", want: `(owner "acme", mostly with key "KEY", holds 11)`},
		"a stranger":                    {path: "/x", owner: "-", want: `(caller "127.0.0.1" holds 11)`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = bound })
			key, record := apitest.NewKey()
			record.Owner = tt.owner
			f.Cluster.PutKey(record)
			if tt.owner == "-" {
				key, record.ID = "", "127.0.0.1"
			}
			fill := func() (all []*listener) {
				for _, key := range append([]string{f.PutKey(nil)}, slices.Repeat([]string{key}, bound-1)...) {
					l := f.ask("GET "+tt.path+" HTTP/1.1", key, "")
					if tt.respond {
						l.wantOpen("at its start")
					}
					all = append(all, l)
				}
				return all
			}
			if tt.reused {
				for _, l := range fill() {
					close(l.next)
					l.wantEnd("at its own end", nil)
				}
			}
			all, other := fill(), f.PutKey(nil)
			want := fmt.Sprintf("max_requests = %d %s", bound, strings.Replace(tt.want, "KEY", record.ID, 1))
			apitest.WaitFor(t, func() error {
				a := f.Send("GET", tt.path, other, nil)
				if a.Status != 503 || strings.Contains(a.Body, record.ID) {
					t.Fatalf("got %d %s, want a 503 that names no other caller", a.Status, a.Body)
				}
				why, err := f.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: a.Header.Get("X-Request-Id")}, "")
				if err != nil || len(why.Refusals) != 1 || !strings.HasSuffix(why.Refusals[0].Detail, want) {
					return fmt.Errorf("why has %+v and %v, want %q", why.Refusals, err, want)
				}
				return nil
			})
			// On a reused connection, a request counts for its caller only once it has waited for a moment.
			if line := "max_requests=12 caller=" + record.ID; !tt.reused && f.log.count(line) != 1 {
				t.Errorf("the log has %q %d times, want once", line, f.log.count(line))
			}
			for _, l := range all {
				l.wantOpen("after another caller's request")
			}
		})
	}
}

func TestEvents_MakeRoom_OneCustomersKeys(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = 10 })
	var streams []*listener
	for range 10 {
		streams = append(streams, f.open("GET", "/x", f.PutKey(func(k *state.APIKey) { k.Owner = "acme" })))
	}
	f.open("GET", "/x", f.PutKey(nil))
	streams[0].wantEnd("after another customer's request", nil)
}

func TestEvents_MakeRoom_NotOfTheOwnersOtherKeys(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = 10 })
	acme := func(k *state.APIKey) { k.Owner = "acme" }
	modest, greedy := f.open("GET", "/x", f.PutKey(acme)), f.PutKey(acme)
	var streams []*listener
	for range 9 {
		streams = append(streams, f.open("GET", "/x", greedy))
	}
	f.wantFull("/x", greedy)
	f.open("GET", "/x", f.PutKey(nil))
	streams[0].wantEnd("after another customer's request", nil)
	f.open("GET", "/x", f.PutKey(acme))
	streams[1].wantEnd("after a request with the owner's third key", nil)
	modest.wantOpen("after the greedy key has made room")
}

func TestEvents_MakeRoom_NotOfPaidResponses(t *testing.T) {
	t.Parallel()
	f := newFeed(t, func(_ *authapi.Config, r *route.Route) { r.MaxRequests = 1 })
	paid := f.open("GET", "/paid", f.PutKey(nil))
	f.wantFull("/paid", f.PutKey(nil))
	paid.wantOpen("after another caller's request")
}

func TestWebSocket_MakesRoom(t *testing.T) {
	t.Parallel()
	for bound, limit := range map[string]func(*route.Route){
		"max_websockets": func(r *route.Route) { r.MaxWebSockets = 2 },
		"max_requests":   func(r *route.Route) { r.MaxRequests = 2 },
	} {
		t.Run(bound, func(t *testing.T) {
			t.Parallel()
			e, _ := apitest.StartSocketGateway(t, func(_ *authapi.Config, r *route.Route) { limit(r) })
			greedy := e.PutKey(nil, "events:read")
			oldest, newest := e.MustSocket(greedy), e.MustSocket(greedy)
			_, resp, err := e.Socket(greedy)
			if err == nil || resp == nil {
				t.Fatalf("one too many got %v and %v, want a refusal", resp, err)
			}
			if body, _ := io.ReadAll(resp.Body); !strings.Contains(string(body), bound) {
				t.Errorf("the refusal is %s, want it to name %s", body, bound)
			}
			why, err := e.Server.Explain.ForOperator(t.Context(), explain.Question{Subject: resp.Header.Get("X-Request-Id")}, "")
			if err != nil || len(why.Refusals) != 1 || !strings.HasSuffix(why.Refusals[0].Detail, "holds 2)") {
				t.Errorf("why has %+v and %v, want it to name the caller", why.Refusals, err)
			}
			other := e.MustSocket(e.PutKey(nil, "events:read"))
			apitest.WantEnd(t, oldest, "another caller needs room")
			if err := errors.Join(apitest.Echo(t, newest, "still"), apitest.Echo(t, other, "now")); err != nil {
				t.Error(err)
			}
			wantSockets(e, 2)
		})
	}
}

func TestWebSocket_DroppedUpgradeIsLogged(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		allowed       bool
		request, cure string
	}{
		{false, handshake, "set websocket = true"},
		{true, strings.Replace(handshake, "HTTP/1.1", "HTTP/1.0", 1), "forward Upgrade and Connection"},
		{true, strings.Replace(handshake, "websocket", "h2c", 1), "docs/protect/proxies.md"},
	} {
		var log logText
		e := newRoute(t, func(c *authapi.Config, r *route.Route) {
			c.Logger, r.WebSocket = slog.New(slog.NewTextHandler(&log, nil)), tt.allowed
		}, newScript(t, good).url)
		e.Want(e.Do("GET", "/x", ""), 200, "")
		if got := log.count("Upgrade"); got != 0 {
			t.Errorf("after a plain request, the log names Upgrade %d times, want never", got)
		}
		for range 2 {
			if _, err := e.Raw(tt.request + "\r\n"); err != nil {
				t.Fatal(err)
			}
		}
		if got := log.count(tt.cure); got != 1 {
			t.Errorf("the log says %q %d times, want once", tt.cure, got)
		}
	}
}
