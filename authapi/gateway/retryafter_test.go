package gateway_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/limiter"
)

// startRefusing starts a node with a stopped clock. The query chooses the status of its upstream, and the headers.
func startRefusing(t *testing.T, limits ...limiter.Rule) (e *apitest.API, key string) {
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, values := range r.URL.Query() {
			w.Header().Set(name, values[0])
		}
		status, _ := strconv.Atoi(r.FormValue("status"))
		w.WriteHeader(status)
	}))
	t.Cleanup(up.Close)
	e = apitest.Start(t, func(c *authapi.Config) {
		apitest.UseLog(t, c)
		c.Limit.APIKey = apitest.Rule(1e6)
		for i, rule := range limits {
			c.Limit.Policies = append(c.Limit.Policies, apitest.PolicyBy(fmt.Sprint("p", i), rule, policy.ByKey))
		}
		app := route.Route{Name: "app", PathPrefix: "/app", Upstream: up.URL, Timeout: apitest.ServerTimeout, MaxBodyBytes: 100}
		app.Rules = []route.RouteRule{{Methods: []string{"GET", "PUT"}, Cost: 2}}
		provider := app
		provider.Name, provider.PathPrefix, provider.UpstreamHeaders = "provider", "/provider", map[string]string{"X-Account": "secret"}
		c.Routes = []route.Route{app, provider}
	})
	return e, e.PutKey(nil)
}

// secondsToReset returns X-RateLimit-Reset, counted from the node's time.
func secondsToReset(e *apitest.API, a apitest.Answer) int64 {
	apitest.WantHeaders(e.T, a)
	at, _ := strconv.ParseInt(strings.Join(a.Header.Values("X-RateLimit-Reset"), ","), 10, 64)
	return at - e.Clock.Now().Unix()
}

func TestReset_OfAnUpstreamsRefusal(t *testing.T) {
	t.Parallel()
	e, key := startRefusing(t, apitest.Monthly(1000))
	later := e.Clock.Now().Add(7 * time.Second)
	month := secondsToReset(e, e.Do("GET", "/app?status=200", "", "X-API-Key", key))
	for headers, want := range map[string]struct{ app, provider int64 }{
		"":              {1, 1},
		"Retry-After=0": {1, 1},
		"Retry-After=7": {7, 7},
		"Retry-After=" + url.QueryEscape(later.UTC().Format(http.TimeFormat)): {7, 7},

		"Retry-After=3&X-RateLimit-Reset=7":    {3, 3},
		"Retry-After=soon&X-RateLimit-Reset=7": {7, 1},
		"X-RateLimit-Reset=6.2":                {7, 1},
		"RateLimit-Reset=7":                    {7, 1},
		"X-Rate-Limit-Reset=7":                 {7, 1},
		"X-RateLimit-Reset=1000000001":         {1, 1},
		"X-RateLimit-Reset=-7":                 {1, 1},
		"X-RateLimit-Reset=NaN":                {1, 1},
		"X-RateLimit-Reset=1e99":               {1, 1},

		fmt.Sprint("X-RateLimit-Reset=", later.Unix()):      {7, 1},
		fmt.Sprint("X-RateLimit-Reset=", later.UnixMilli()): {7, 1},
	} {
		for path, wait := range map[string]int64{"/app": want.app, "/provider": want.provider} {
			for status, want := range map[int]int64{413: wait, 429: wait, 503: wait, 200: month, 500: month} {
				target := fmt.Sprintf("%s?status=%d&%s", path, status, headers)
				if got := secondsToReset(e, e.Do("GET", target, "", "X-API-Key", key)); got != want {
					t.Errorf("%s: got a reset in %d s, want %d", target, got, want)
				}
			}
		}
	}
	tooLarge := e.Do("PUT", "/app", strings.Repeat("x", 101), "X-API-Key", key)
	if got := secondsToReset(e, tooLarge); tooLarge.Status != 413 || got != 1 {
		t.Errorf("a large body got %d with a reset in %d s, want 413 and 1", tooLarge.Status, got)
	}
}

func TestReset_WaitsForAnEmptyLimit(t *testing.T) {
	t.Parallel()
	rules := apitest.EveryAlgorithm(5, 600)
	rules["month"] = apitest.Monthly(5)
	for name, rule := range rules {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e, key := startRefusing(t, rule, apitest.Monthly(1000))
			e.Want(e.Do("GET", "/app?status=200", "", "X-API-Key", key), 200, "")
			e.Clock.Advance(5 * time.Second)
			got := secondsToReset(e, e.Do("GET", "/app?status=503&Retry-After=2", "", "X-API-Key", key))
			refused := e.Do("GET", "/app?status=200", "", "X-API-Key", key)
			e.Want(refused, 429, "rate_limit_exceeded")
			if want := secondsToReset(e, refused); got != want {
				t.Errorf("the upstream's 503 has a reset in %d s, want %d as in the next refusal", got, want)
			}
		})
	}
}

func TestReset_DoesNotWaitForTheOwnAdvance(t *testing.T) {
	t.Parallel()
	s := newBillingFixture(t)
	s.changePolicies(func(p *policy.Policy) {
		if p.Name == "priced_rate" {
			p.Hold = billingRate.Limit * 2 / 3
		}
	})
	for range 2 {
		s.upstream(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprint(w, `{"error":"busy"}`)
		})
		a := s.Do("POST", "/llm", "{}", "X-API-Key", s.key)
		if got := secondsToReset(s.API, a); a.Status != 503 || got != 1 {
			t.Errorf("got %d with a reset in %d s, want 503 and 1", a.Status, got)
		}
	}
}
