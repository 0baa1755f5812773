package gateway_test

import (
	"cmp"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/requestlog"
	"sluice/limiter/base/longtest"
)

var mixedLoads = flag.Uint64("mixed-loads", 10, "number of seeds in TestHTTP2_DeliversWhatHTTP1Delivers_Long")

// mixedLoad is what one client sends at once, with its line and its upstream.
type mixedLoad struct {
	calls    []call
	down, up int // bytes per second; down is above the lowest speed
	windows  windows
	byWindow bool // over HTTP/2, the client reads its socket at once, and renews its window at the line's speed
	workers  int  // of the upstream; 0 for no limit
}

// These methods mark the calls whose cost is in their response, and the uploads that need no key.
const (
	paidMethod   = http.MethodPut
	publicMethod = http.MethodPatch
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

func newMixedLoad(seed uint64) *mixedLoad {
	r := rand.New(rand.NewPCG(seed, 0))
	l := &mixedLoad{
		down: pick(r, 50_000, 125_000, 625_000, 12_500_000), up: pick(r, 50_000, 125_000, 12_500_000), workers: pick(r, 0, 0, 0, 1, 3, 16),
		windows: pick(r, windows{6 << 20, 15 << 20}, windows{initialWindow, initialWindow}, windows{frameSize, 1 << 20}, windows{1 << 20, initialWindow}),
	}
	l.byWindow = l.windows.connection == initialWindow && r.IntN(2) == 0
	add := func(most int, next func() call) {
		for range most/2 + r.IntN(most/2+1) {
			c := next()
			c.after = time.Duration(r.Int64N(int64(pick(r, time.Millisecond, time.Second, 8*time.Second))))
			l.calls = append(l.calls, c)
		}
	}
	get := func(last string) call { return call{method: http.MethodGet, last: last, keyed: r.IntN(2) == 0} }
	post := func(size int) call { return call{method: http.MethodPost, last: "100", keyed: true, upload: size} }
	downloads, uploads := pick(r, 10, 130, 130), pick(r, 2, 20)
	add(downloads, func() call { return get(strconv.Itoa(20_000 + r.IntN(80_000))) })
	add(140-downloads, func() call { return post(20_000 + r.IntN(40_000)) })
	add(uploads, func() call { return post(700_000 + r.IntN(500_000)) })
	add(10, func() call { return get(strconv.Itoa(r.IntN(3000))) })
	add(10, func() call { return post(1 + r.IntN(3000)) })
	add(6, func() call { return call{method: publicMethod, last: "100", upload: 1 + r.IntN(10_000)} })
	add(4, func() call { return call{method: http.MethodPost, last: "refused", upload: 100} })
	add(6, func() call { return get(fmt.Sprint("events/", 1+r.IntN(40))) })
	add(4, func() call {
		return call{method: paidMethod, last: fmt.Sprint("events/", 1+r.IntN(40)), keyed: true, upload: 200}
	})
	slices.SortFunc(l.calls, func(a, b call) int { return cmp.Compare(a.after, b.after) })
	return l
}

// upstream responds with as many bytes or events as the path says. A request that waits for a worker is not read.
func (l *mixedLoad) upstream() http.HandlerFunc {
	workers := make(chan struct{}, l.workers)
	return func(w http.ResponseWriter, r *http.Request) {
		if l.workers > 0 {
			workers <- struct{}{}
			defer func() { <-workers }()
		}
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			return
		}
		n, _ := strconv.Atoi(r.URL.Path[strings.LastIndexByte(r.URL.Path, '/')+1:])
		if !strings.HasPrefix(r.URL.Path, "/events/") {
			w.Header().Set("Content-Length", strconv.Itoa(n))
			w.Write(make([]byte, n))
			return
		}
		for range n {
			events("data: {\"text\":\"word\"}\n\n")(w, r)
			time.Sleep(100 * time.Millisecond)
		}
		events(fmt.Sprintf("data: {\"n\":%d}\n\n", n))(w, r)
	}
}

// outcome is what a load has got over one protocol.
type outcome struct {
	deliveries []delivery
	took       []time.Duration
	bill       int64
	successes  int // records that show a plain 200
}

func (l *mixedLoad) run(t *testing.T, connect func(s *site, down, up *wire) func() func(call) delivery) (o outcome) {
	apitest.InBubble(t, func(t *testing.T) {
		tokens := apitest.Window(1e6, 30*86400)
		s := newSite(t, func(c *authapi.Config, r *route.Route) {
			r.Upstream, r.StripPrefix, r.IdleTimeout = apitest.StartUpstream(t, l.upstream()), true, time.Minute
			if l.workers > 0 { // the order of the queue would decide who times out
				r.Timeout, r.IdleTimeout = 20*time.Minute, 20*time.Minute
			}
			r.Rules = append(r.Rules, route.RouteRule{Methods: []string{publicMethod}, Anonymous: true})
			c.Limit.Policies = []policy.Policy{{
				Name: "tokens", By: []policy.Dimension{policy.ByOrganization}, Routes: []string{r.Name}, Methods: []string{paidMethod}, Rule: tokens,
				Cost: price.Source{Fields: []string{"n"}, Default: 1000},
			}}
		})
		open := connect(s, &wire{rate: l.down}, &wire{rate: l.up})
		o.deliveries, o.took = make([]delivery, len(l.calls)), make([]time.Duration, len(l.calls))
		var all sync.WaitGroup
		began := time.Now()
		for i, c := range l.calls {
			time.Sleep(time.Until(began.Add(c.after)))
			send := open()
			all.Go(func() { o.deliveries[i], o.took[i] = send(c), time.Since(began)-c.after })
		}
		all.Wait()
		time.Sleep(time.Minute) // a response that was cut is read on for its cost
		o.bill = s.Spent("tokens", tokens, "org_1")
		for _, r := range s.Server.Edge.RequestLog().Find(requestlog.Filter{}, "", 1000).Records {
			if r.Status == http.StatusOK && r.Code == "" {
				o.successes++
			}
		}
	})
	return o
}

// compare sends the load over both protocols. Over HTTP/1.1, each call has its own connection.
func (l *mixedLoad) compare(t *testing.T) {
	t.Logf("%d calls, %d B/s down, %d B/s up, windows %v, paced by window: %v, %d workers", len(l.calls), l.down, l.up, l.windows, l.byWindow, l.workers)
	first := l.run(t, func(s *site, down, up *wire) func() func(call) delivery {
		return func() func(call) delivery {
			secure := s.dialWired("http/1.1", down, up)
			return func(c call) delivery { return s.sendHTTP1(secure, c) }
		}
	})
	second := l.run(t, func(s *site, down, up *wire) func() func(call) delivery {
		pace := &wire{rate: 1 << 40}
		if l.byWindow {
			down, pace = pace, down
		}
		m := s.multiplex(s.dialWired("h2", down, up), l.windows, pace)
		return func() func(call) delivery { return m.send }
	})
	compared, successes := 0, 0
	for i, c := range l.calls {
		want, got := first.deliveries[i], second.deliveries[i]
		if got.Whole && got.Status == http.StatusOK {
			successes++
		}
		const paidAllowance = 30 * time.Second // http.write_timeout, and all that such a response can gain
		switch {
		case !want.Whole, want.Status != http.StatusOK && want.Status != http.StatusUnauthorized:
			continue
		case c.method == paidMethod && !got.Whole && second.took[i] >= paidAllowance:
			t.Logf("%+v was cut after %v", c, second.took[i])
		case got != want:
			t.Errorf("%+v got %+v after %v, and over HTTP/1.1 %+v after %v", c, got, second.took[i], want, first.took[i])
		}
		compared++
	}
	if compared < len(l.calls)*2/3 {
		t.Errorf("HTTP/1.1 has delivered only %d of %d responses", compared, len(l.calls))
	}
	if second.bill != first.bill || first.bill == 0 {
		t.Errorf("the bill is %d, and over HTTP/1.1 %d", second.bill, first.bill)
	}
	if second.successes != successes {
		t.Errorf("%d records show a plain success, and the client has got %d", second.successes, successes)
	}
}

// TestHTTP2_DeliversWhatHTTP1Delivers has one seed for each way in which streams can hold each other up.
func TestHTTP2_DeliversWhatHTTP1Delivers(t *testing.T) {
	if testing.Short() { // under the race detector, each timer of a slow line costs much
		newMixedLoad(3).compare(t)
		return
	}
	for name, seed := range map[string]uint64{"small windows": 7, "three workers": 13, "slow uploads": 15, "slow downloads": 17} {
		t.Run(name, newMixedLoad(seed).compare)
	}
}

func TestHTTP2_DeliversWhatHTTP1Delivers_Long(t *testing.T) {
	longtest.Skip(t)
	for seed := range *mixedLoads {
		t.Run(fmt.Sprint("seed ", seed), newMixedLoad(seed).compare)
	}
}
