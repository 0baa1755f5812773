package gateway_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// newAdvanced is a gateway whose route costs 5, and whose policy takes an advance of 600 of a key's 1,000 tokens. spent returns what the key has been
// charged under that policy. limits may be nil.
func newAdvanced(t *testing.T, shadow bool, limits func(*authapi.Config), upstream http.HandlerFunc) (e *apitest.API, key string, spent func() int64) {
	up := httptest.NewServer(upstream)
	t.Cleanup(up.Close)
	r := apitest.Window(1000, 86400)
	e = apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		if limits != nil {
			limits(c)
		}
		c.Routes = []route.Route{{Name: "llm", PathPrefix: "/llm", Upstream: up.URL, Rules: []route.RouteRule{
			{Methods: []string{"GET"}, Cost: 5}, {Methods: []string{"POST"}, Scopes: []string{"events:write"}, Cost: 5},
		}}}
		c.Limit.Policies = []policy.Policy{{
			Name: "tokens", By: []policy.Dimension{policy.ByOrganization}, Routes: []string{"llm"}, Rule: r, Shadow: shadow,
			Cost: price.Source{Header: "x-cost"}, Hold: 600,
		}}
	})
	return e, e.PutKey(nil, "events:read"), func() int64 { return e.Spent("tokens", r, "org_1") }
}

func costing(cost string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", cost) }
}

func TestAdvance_IsReplacedByTheCost(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		method   string
		upstream http.HandlerFunc
		status   int
		want     int64
	}{
		"less":          {"GET", costing("70"), 200, 70},
		"more":          {"GET", costing("700"), 200, 700},
		"nothing":       {"GET", costing("0"), 200, 0},
		"no cost":       {"GET", costing(""), 200, 600},
		"error":         {"GET", func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(500) }, 500, 5},
		"no answer":     {"GET", func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 502, 0},
		"missing scope": {"POST", costing("70"), 403, 0},
	} {
		for _, shadow := range []bool{false, true} {
			e, key, spent := newAdvanced(t, shadow, nil, tt.upstream)
			if a := e.Send(tt.method, "/llm", key, nil); a.Status != tt.status || spent() != tt.want {
				t.Errorf("%s, shadow %v: status %d and %d spent, want %d and %d", name, shadow, a.Status, spent(), tt.status, tt.want)
			}
		}
	}
}

func TestAdvance_IsOnlyThatPolicysAndOnlyInTheGateway(t *testing.T) {
	t.Parallel()
	var e *apitest.API
	var key string
	ready, during := make(chan struct{}), make(chan [2]apitest.Answer, 1)
	e, key, _ = newAdvanced(t, false, nil, func(w http.ResponseWriter, _ *http.Request) {
		<-ready
		during <- [2]apitest.Answer{e.Send("GET", "/llm", key, nil), e.Described("GET", "/llm", "X-API-Key", key)}
		w.Header().Set("X-Cost", "70")
	})
	close(ready)
	e.WantLeft(e.Send("GET", "/llm", key, nil), 200, "api_key=95 tokens=925")
	others := <-during
	e.WantLeft(others[0], 429, "api_key=95 tokens=400")
	e.WantLeft(others[1], 200, "api_key=90 tokens=395")
}

func TestAdvance_ShadowQuotaThatWouldWaitPaysOnlyTheCost(t *testing.T) {
	t.Parallel()
	e, key, spent := newAdvanced(t, true, func(c *authapi.Config) { apitest.UseQuotas(t, c) }, costing("70"))
	e.Want(e.Send("GET", "/llm", key, nil), 200, "")
	if counts := e.Server.Edge.Live().ShadowCounts(); spent() != 70 || counts[0].Admitted != 1 {
		t.Errorf("%d spent, %+v; want 70 for one request", spent(), counts)
	}
}

func TestAdvance_ReturnsIfTheClientLeavesAfterContinue(t *testing.T) {
	t.Parallel()
	e, _, spent := newAdvanced(t, false, nil, costing("70"))
	conn, err := e.Open()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	fmt.Fprintf(conn, "POST /llm HTTP/1.1\r\nHost: a\r\nX-API-Key: %s\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n", e.PutKey(nil, "events:write"))
	if line, err := bufio.NewReader(conn).ReadString('\n'); !strings.HasPrefix(line, "HTTP/1.1 100") || spent() != 600 {
		t.Fatalf("got %q, %v and %d spent; want 100 Continue and the advance", line, err, spent())
	}
	conn.Close()
	apitest.Eventually(t, "the return of the advance", func() bool { return spent() == 0 })
}

func TestAdvance_ReturnsOnceIfTheServerStopsBeforeTheResponse(t *testing.T) {
	t.Parallel()
	for name, late := range map[string]http.HandlerFunc{
		"answer":    costing("70"),
		"no answer": func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) },
	} {
		var e *apitest.API
		var key string
		var spent func() int64
		ready, stopped := make(chan struct{}), make(chan int64, 1)
		e, key, spent = newAdvanced(t, false, nil, func(w http.ResponseWriter, r *http.Request) {
			<-ready
			over, cancel := context.WithCancel(r.Context())
			cancel()
			if err := e.Server.Shutdown(over); !errors.Is(err, context.Canceled) {
				t.Errorf("%s: Shutdown returned %v while a request was running", name, err)
			}
			stopped <- spent()
			late(w, r)
		})
		close(ready)
		e.Want(e.Send("GET", "/llm", key, nil), 503, "cluster_unavailable")
		if atStop := <-stopped; atStop != 0 || spent() != 0 {
			t.Errorf("%s: %d spent at the stop and %d in the end, want nothing", name, atStop, spent())
		}
	}
}

// wavering is a limiter at which every second Peek is refused.
type wavering struct {
	*limitstest.Quotas
	peeks atomic.Int64
}

func (w *wavering) Peek(c limiter.Charge) limiter.Verdict {
	v := w.Quotas.Peek(c)
	if c.Cost == 600 && w.peeks.Add(1)%2 == 0 {
		v.Outcome = limiter.Refused
	}
	return v
}

func TestAdvance_ShadowQuotaGetsRoomDuringTheRequest(t *testing.T) {
	t.Parallel()
	limits := new(wavering)
	up := httptest.NewServer(costing("70"))
	defer up.Close()
	e := apitest.Start(t, func(c *authapi.Config) {
		limits.Quotas = apitest.UseQuotas(t, c)
		c.Limits = limits
		c.Routes = []route.Route{{Name: "llm", PathPrefix: "/llm", Upstream: up.URL, Rules: []route.RouteRule{{Methods: []string{"GET"}, Cost: 5}}}}
		c.Limit.Policies = []policy.Policy{{
			Name: "tokens", By: []policy.Dimension{policy.ByOrganization}, Routes: []string{"llm"}, Rule: apitest.Window(1000, 86400), Shadow: true,
			Cost: price.Source{Fields: []string{"usage.total_tokens"}}, Hold: 600,
		}}
	})
	e.Want(e.Send("GET", "/llm", e.PutKey(nil, "events:read"), nil), 200, "")
	if n := limits.peeks.Load(); n != 1 {
		t.Errorf("%d peeks, want one for both the policy's counter and its charge", n)
	}
}

// startCharging starts a gateway whose policy reads its cost from the field n or from X-Cost. The key's basic limit is 100 a minute.
func startCharging(t *testing.T, p policy.Policy, upstream http.HandlerFunc) (send func() apitest.Answer, e *apitest.API) {
	up := httptest.NewServer(upstream)
	t.Cleanup(up.Close)
	e = apitest.Start(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Routes = []route.Route{{Name: "llm", PathPrefix: "/llm", Upstream: up.URL, Timeout: apitest.ServerTimeout}}
		p.Name, p.By, p.Routes = "tokens", []policy.Dimension{policy.ByOrganization}, []string{"llm"}
		c.Limit.Policies = []policy.Policy{p}
	})
	key := e.PutKey(nil, "events:read")
	return func() apitest.Answer { return e.Send("GET", "/llm", key, nil) }, e
}

func TestAdvance_OfARateDelaysOthersOnlyWhileItRuns(t *testing.T) {
	t.Parallel()
	for algorithm, rule := range apitest.EveryAlgorithm(8000, 600) {
		t.Run(algorithm, func(t *testing.T) {
			t.Parallel()
			running, costs := make(chan struct{}, 1), make(chan string)
			send, e := startCharging(t, policy.Policy{Rule: rule, Cost: price.Source{Header: "X-Cost"}, Hold: 4000},
				func(w http.ResponseWriter, _ *http.Request) {
					running <- struct{}{}
					w.Header().Set("X-Cost", <-costs)
				})
			defer close(costs)
			ended := make(chan apitest.Answer, 2)
			begin := func() {
				go func() { ended <- send() }()
				select {
				case <-running:
				case a := <-ended:
					t.Fatalf("got %d %s, want a running request", a.Status, a.Body)
				}
			}
			end := func(cost string) {
				costs <- cost
				e.Want(<-ended, 200, "")
			}
			wantShortWait := func(when string, want bool) {
				a := send()
				e.Want(a, 429, "rate_limit_exceeded")
				if wait := a.Header.Get("Retry-After"); (wait == "1") != want || (a.Header.Get("X-Should-Retry") == "false") == want {
					t.Errorf("%s: got %v and %s, want a wait of a second: %v", when, a.Header, a.Body, want)
				}
			}
			begin()
			begin()
			wantShortWait("two advances", true)
			end("10")
			wantShortWait("one advance", true)
			end("10")
			begin()
			end("7000")
			wantShortWait("only true costs", false)
		})
	}
}

func TestHeaders_ShowAQuotaThatIsAboutToEnd(t *testing.T) {
	t.Parallel()
	inField := respondAs("application/json", `{"n":6000}`)
	fields := func(cost int64) price.Source { return price.Source{Fields: []string{"n"}, Default: cost} }
	for name, tt := range map[string]struct {
		policy   policy.Policy
		upstream http.HandlerFunc
		want     string // the limits that four responses show
	}{
		"a default cost":       {policy.Policy{Cost: fields(6000)}, inField, "[20000 20000 20000 20000]"},
		"a high default cost":  {policy.Policy{Cost: fields(1e6)}, inField, "[20000 20000 20000 20000]"},
		"no estimate":          {policy.Policy{Cost: fields(0)}, inField, "[100 20000 20000 20000]"},
		"a high stated cost":   {policy.Policy{Cost: price.Source{Header: "X-Cost", Default: 5}}, costing("6000"), "[20000 20000 20000 20000]"},
		"a low stated cost":    {policy.Policy{Cost: price.Source{Header: "X-Cost", Default: 6000}}, costing("5"), "[100 100 100 100]"},
		"a small default cost": {policy.Policy{Cost: fields(5)}, respondAs("application/json", `{"n":5}`), "[100 100 100 100]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			tt.policy.Rule = apitest.Monthly(20000)
			send, e := startCharging(t, tt.policy, tt.upstream)
			var got []string
			for range 4 {
				a := send()
				e.Want(a, 200, "")
				got = append(got, a.Header.Get("X-RateLimit-Limit"))
				apitest.Eventually(t, "the true cost", func() bool { return e.Advances("tokens", tt.policy.Rule, "org_1") == 0 })
			}
			if fmt.Sprint(got) != tt.want {
				t.Errorf("the responses show the limits %v, want %s", got, tt.want)
			}
		})
	}
}
