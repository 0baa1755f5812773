package apiclient

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"sluice/bench/report"
)

// TestClient_WaitsForLimits has a cluster with default limits that lets one request in a second through. All callers are refused at
// first, and none of them gives up.
func TestClient_WaitsForLimits(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	next, refused := time.Now().Add(time.Second), atomic.Int64{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if now := time.Now(); now.Before(next) {
			refused.Add(1)
			h := w.Header()
			h.Set("Retry-After", "1")
			h.Set("RateLimit-Policy", `"anonymous";q=10;w=60`)
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		next = time.Now().Add(100 * time.Millisecond)
	}))
	defer server.Close()
	a := New(server.URL, Trust{}, time.Minute, func(string) {})
	defer a.Close()
	var group sync.WaitGroup
	for range 3 {
		group.Go(func() {
			if err := a.Do(t.Context(), http.MethodGet, "/", "", nil, nil); err != nil {
				t.Error(err)
			}
		})
	}
	group.Wait()
	if n := refused.Load(); n > 6 {
		t.Errorf("%d refusals: they all wait for the same moment", n)
	}
	h := http.Header{"Ratelimit-Policy": {`"anonymous";q=10;w=60`}, "X-Ratelimit-Limit": {"10"}, "X-Ratelimit-Window": {"60"}}
	if got := limitText(h); got != "limits.anonymous lets 10 requests a minute through" {
		t.Errorf("got %q", got)
	}
}

func TestDo_TellsAnApplicationFromABalancer(t *testing.T) {
	t.Parallel()
	const problem = "application/problem+json"
	for _, tt := range []struct {
		from                  string
		status                int
		requestID, kind, body string
		foreign               bool
	}{
		{"an application's page", 200, "req_1", "text/html", "<p>", true},
		{"an application's 404", 404, "req_1", "text/html", "<p>", true},
		{"an application's error in JSON", 400, "req_1", "application/json", `{"code":"bad"}`, true},
		{"the gateway, without its application", 502, "req_1", problem, `{"code":"bad_gateway"}`, true},
		{"Sluice's API", 403, "req_1", problem, `{"code":"forbidden"}`, false},
		{"a balancer", 502, "", "text/html", "<p>", false},
		{"a balancer", 403, "", "text/html", "<p>", false},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("X-Request-Id", tt.requestID)
			w.Header().Set("Content-Type", tt.kind)
			w.WriteHeader(tt.status)
			_, _ = w.Write([]byte(tt.body))
		}))
		c := New(server.URL, Trust{}, time.Minute, func(string) {})
		err := c.Do(t.Context(), http.MethodGet, "/", "", nil, new(struct{}))
		if err == nil || strings.Contains(err.Error(), "api_hosts") != tt.foreign {
			t.Errorf("%s: got %v, want api_hosts in it: %t", tt.from, err, tt.foreign)
		}
		c.Close()
		server.Close()
	}
}

func TestCalls_UseNoProxy(t *testing.T) {
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the proxy got %s", r.URL) }))
	defer proxy.Close()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Write([]byte(`{"node_id":"a"}`)) }))
	defer node.Close()
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("NO_PROXY", "other.example")
	target := strings.Replace(node.URL, "127.0.0.1", "LOCALHOST", 1) // Go exempts only the usual spelling from proxies

	client := New(target, Trust{}, time.Minute, func(string) {})
	defer client.Close()
	if err := client.Do(t.Context(), http.MethodGet, "/", "a key", nil, nil); err != nil {
		t.Error(err)
	}
	if c := DescribeCluster(t.Context(), []string{target}, Trust{}, time.Minute, report.Cluster{}, func(*http.Request) {}); c.Seen != 1 {
		t.Errorf("saw %d nodes, want 1", c.Seen)
	}
}
