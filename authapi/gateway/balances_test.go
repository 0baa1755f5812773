package gateway_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
	"sluice/limiter/quota"
	"sluice/raftfsm/state"
)

var (
	// credits pays what the responses state, and calls pays the route's cost.
	credits = quota.BalanceName{Organization: "org_1", Policy: "credits", By: quota.ByOrganization}
	calls   = quota.BalanceName{Organization: "org_1", Policy: "calls", By: quota.ByOrganization}
)

// startPrepaid starts a gateway with slots and two balances of 1,000 units, and returns it with a key. change may be nil.
func startPrepaid(t *testing.T, slots int64, upstream http.HandlerFunc, change func(*route.Route, *limiter.Config)) (*apitest.API, string) {
	e := apitest.StartGateway(t, upstream, func(c *authapi.Config, r *route.Route) {
		r.Errors, r.MaxBodyBytes, r.IdleTimeout = "openai", 100<<10, apitest.Timeout
		apitest.UseLog(t, c, func(l *limiter.Config) {
			if change != nil {
				change(r, l)
			}
		})
		fixed := apitest.Balance("calls", policy.ByOrganization)
		fixed.Routes, fixed.Refund = []string{"events"}, []string{"500"}
		priced := fixed
		priced.Name, priced.Hold, priced.HoldPerKiB, priced.Cost = "credits", 90, 10, price.Source{Fields: []string{"n"}}
		c.Limit.Policies = []policy.Policy{priced, fixed, apitest.Slots("parallel", slots, policy.ByKey)}
	})
	key := e.PutKey(nil, "*")
	e.Grant(credits, 1000)
	e.Grant(calls, 1000)
	return e, key
}

func checkBalance(e *apitest.API, name quota.BalanceName, spent, held int64) error {
	if s := e.Statement(name); s.Spent != spent || s.Held != held {
		return fmt.Errorf("%s: got %+v, want %d spent and %d held", name.Policy, s, spent, held)
	}
	return nil
}

func wantBalance(e *apitest.API, name quota.BalanceName, spent, held int64) {
	e.T.Helper()
	if err := checkBalance(e, name, spent, held); err != nil {
		e.T.Error(err)
	}
}

// streamUntil returns an upstream whose stream states a cost of 30 once done is closed.
func streamUntil(done chan struct{}) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body)
		w.Header().Set("Content-Type", "text/event-stream")
		w.(http.Flusher).Flush()
		select {
		case <-done:
			io.WriteString(w, "data: {\"n\":30}\n\n")
		case <-r.Context().Done():
		}
	}
}

func neverRespond(_ http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body)
	<-r.Context().Done()
}

// lateBy is longer than the timeouts of these tests.
const lateBy = time.Second

func late(respond http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		time.Sleep(lateBy)
		respond(w, r)
	}
}

func beginPost(e *apitest.API, key string, body io.Reader) *http.Response {
	e.T.Helper()
	req, _ := http.NewRequestWithContext(context.Background(), "POST", "http://"+e.Addr+"/api/v1/events", body)
	req.Header.Set("X-API-Key", key)
	resp, err := e.Client.Do(req)
	if err != nil {
		e.T.Fatal(err)
	}
	e.T.Cleanup(func() { resp.Body.Close() })
	return resp
}

func TestBalance_EachEndSettlesOnce(t *testing.T) {
	done := make(chan struct{})
	close(done)
	long := func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Length", "200008")
		respondAs("application/json", strings.Repeat(" ", 200_000)+`{"n":30}`)(w, r)
	}
	for name, tt := range map[string]struct {
		upstream       http.HandlerFunc
		status         int
		credits, calls int64
	}{
		"stream":         {streamUntil(done), 200, 30, 5},
		"long":           {long, 200, 30, 5},
		"above the hold": {respondAs("application/json", `{"n":300}`), 200, 300, 5},
		"no cost":        {status(200), 200, 100, 5},
		"client's error": {status(400), 400, 5, 5},
		"refunded":       {status(500), 500, 0, 0},
		"not reached":    {nil, 502, 0, 0},
		"time-out":       {late(status(200)), 504, 0, 5},
		"late cost":      {late(respondAs("application/json", `{"n":30}`)), 504, 30, 5},
	} {
		t.Run(name, apitest.BubbledIf(tt.status == 504, func(t *testing.T) {
			e, key := startPrepaid(t, 1, tt.upstream, func(r *route.Route, _ *limiter.Config) {
				if tt.upstream == nil {
					r.Upstream = strings.Replace(r.Upstream, "http:", "https:", 1) // the handshake fails
				} else if tt.status == 504 {
					r.Timeout = 300 * time.Millisecond
				}
			})
			for n := int64(1); n <= 2; n++ { // the second request needs the slot of the first
				e.Want(e.Do("POST", "/api/v1/events", "{}", "X-API-Key", key), tt.status, "")
				if tt.status == 504 {
					time.Sleep(lateBy) // of the bubble's clock
				}
				wantBalance(e, credits, n*tt.credits, 0)
				wantBalance(e, calls, n*tt.calls, 0)
			}
		}))
	}
}

func TestBalance_RunningStreams(t *testing.T) {
	t.Parallel()
	done := make(chan struct{})
	e, key := startPrepaid(t, 1, streamUntil(done), nil)
	post := func(key string, bytes int) apitest.Answer {
		return e.Do("POST", "/api/v1/events", strings.Repeat(" ", bytes), "X-API-Key", key)
	}
	if chunked := beginPost(e, key, io.MultiReader(strings.NewReader("{}"))); chunked.StatusCode != 402 {
		t.Errorf("got %d for a body that may have 100 KiB", chunked.StatusCode)
	}
	a := post(key, 91<<10+1)
	e.Want(a, 402, "insufficient_balance")
	apitest.WantFields(t, a.Object(t), apitest.Object{"policy": "credits", "needed": 1010.0, "remaining": 1000.0, "in_doubt": 0.0})
	apitest.WantFields(t, a.Object(t)["error"], apitest.Object{"type": "insufficient_quota", "code": "insufficient_balance"})
	if a.Header.Get("X-Should-Retry") != "false" || a.Header.Get("Retry-After") != "" {
		t.Errorf("the 402 invites a retry: %v", a.Header)
	}

	running := beginPost(e, key, strings.NewReader(strings.Repeat(" ", 51<<10)))
	for name, want := range map[string]string{
		"X-Balance-Remaining": "400", "X-RateLimit-Remaining": "995", "RateLimit-Policy": `"api_key";q=1000;w=60, "parallel";q=1;qu="concurrent-requests"`,
	} {
		if got := running.Header.Get(name); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
	running.Body.Close() // the upstream works on, so the slot and the hold stay
	e.Want(post(key, 2), 429, "too_many_in_flight")
	a = post(e.PutKey(nil, "*"), 51<<10)
	if e.Want(a, 429, "balance_held"); a.Header.Get("Retry-After") != "1" {
		t.Errorf("got %v, want a wait of 1", a.Header)
	}
	wantBalance(e, credits, 0, 600)
	wantBalance(e, calls, 5, 0)
	close(done)
	apitest.WaitFor(t, func() error { return checkBalance(e, credits, 30, 0) })
	e.Want(post(key, 2), 200, "")
}

func TestBalance_ShutdownDuringAStream(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		inTime bool
		cost   int64
	}{"ends in time": {true, 30}, "is cut off": {false, 0}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			done := make(chan struct{})
			var l *limitstest.Real
			e := apitest.StartGateway(t, streamUntil(done), func(c *authapi.Config, r *route.Route) {
				l, r.IdleTimeout = apitest.UseLog(t, c), apitest.Timeout
				priced := apitest.Balance("credits", policy.ByOrganization)
				priced.Routes, priced.Hold, priced.Cost = []string{"events"}, 100, price.Source{Fields: []string{"n"}}
				c.Limit.Policies = []policy.Policy{priced, apitest.Slots("parallel", 1, policy.ByKey)}
			})
			key := e.PutKey(nil, "*")
			e.Grant(credits, 1000)
			running := beginPost(e, key, strings.NewReader("{}"))
			l.Quotas().Drain()
			wantBalance(e, credits, 0, 100)
			ctx, cancel := context.WithTimeout(t.Context(), apitest.Timeout)
			defer cancel()
			if tt.inTime {
				close(done)
			} else {
				cancel()
			}
			stopped := e.Server.Shutdown(ctx)
			wantBalance(e, credits, tt.cost, 0)
			if _, err := io.ReadAll(running.Body); (err == nil) != tt.inTime || (stopped == nil) != tt.inTime {
				t.Errorf("the stream ended with %v, and the shutdown with %v", err, stopped)
			}
			wantBalance(e, credits, tt.cost, 0)
		})
	}
}

func TestBalance_ParallelRequestsNeverOverspend(t *testing.T) {
	t.Parallel()
	var served atomic.Int64
	e, key := startPrepaid(t, 50, func(w http.ResponseWriter, r *http.Request) {
		served.Add(1)
		respondAs("application/json", `{"n":100}`)(w, r)
	}, nil)
	var clients sync.WaitGroup
	for range 30 {
		clients.Go(func() { e.Do("POST", "/api/v1/events", "{}", "X-API-Key", key) })
	}
	if clients.Wait(); served.Load() != 10 {
		t.Errorf("%d requests were served, want 10", served.Load())
	}
	wantBalance(e, credits, 1000, 0)
	wantBalance(e, calls, 50, 0)
}

func TestSlots_EndOfLeaseCancelsTheRequest(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		var api atomic.Pointer[apitest.API]
		e, key := startPrepaid(t, 1, func(w http.ResponseWriter, r *http.Request) {
			api.Load().Cluster.SetUnavailable(state.ErrUnavailable)
			neverRespond(w, r)
		}, func(_ *route.Route, l *limiter.Config) { l.SlotLease = 2 * time.Second })
		api.Store(e)
		e.Want(e.Do("POST", "/api/v1/events", "{}", "X-API-Key", key), 503, "cluster_unavailable")
		e.Cluster.SetUnavailable(nil)
		wantBalance(e, credits, 0, 0)
		wantBalance(e, calls, 0, 0)
		if n := e.Server.Gateway.LostSlots(); n != 1 {
			t.Errorf("%d requests count as cancelled, want 1", n)
		}
	})
}

func TestSlots_WebSocketKeepsItsSlot(t *testing.T) {
	apitest.InBubble(t, func(t *testing.T) {
		e, _ := apitest.StartSocketGateway(t, func(c *authapi.Config, _ *route.Route) {
			apitest.UseLog(t, c, func(l *limiter.Config) { l.SlotLease = 2 * time.Second })
			slots := apitest.Slots("parallel", 9, policy.ByKey)
			slots.PlanLimits = map[string]int64{policy.PlanNone: 1}
			c.Limit.Policies = []policy.Policy{slots}
		})
		key := e.PutKey(nil, "*")
		first := e.MustSocket(key)
		e.Want(e.Do("GET", "/api/v1/events", "", "X-API-Key", key), 429, "too_many_in_flight")
		first.CloseNow()
		wantSockets(e, 0)
		second := e.MustSocket(key)
		e.Cluster.SetUnavailable(state.ErrUnavailable)
		apitest.WantEnd(t, second, "after the lease")
		e.Cluster.SetUnavailable(nil)
	})
}
