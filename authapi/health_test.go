package authapi_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
)

// Balancers that ask by OPTIONS get what GET gives, at / too, and as often as they like.
func TestHealth_ByOptions(t *testing.T) {
	t.Parallel()
	asks := []string{
		"OPTIONS / HTTP/1.0\r\n\r\n", "OPTIONS / HTTP/1.1\r\nHost: 10.0.0.1\r\n\r\n", "OPTIONS /readyz HTTP/1.0\r\n\r\n", "OPTIONS /readyz HTTP/1.1\r\nHost: a\r\n\r\n",
	}
	e := apitest.StartRealTime(t, func(c *authapi.Config) {
		c.CORS.Origins = []string{apitest.PageOrigin}
		c.Limit.Anonymous, c.Limit.Documents = apitest.Rule(0), apitest.Rule(1)
		c.Routes = []route.Route{{Name: "all", PathPrefix: "/", Rules: []route.RouteRule{{Methods: []string{"*"}}}}} // of the check alone
	})
	ask := func(request string, status int) {
		t.Helper()
		a, err := e.Raw(request)
		if err != nil || a.Status != status || len(a.Header.Values("X-RateLimit-Limit")) > 0 {
			t.Errorf("%q: %d %v, %v, want %d without limits", request, a.Status, a.Header, err, status)
		}
	}
	for _, request := range asks {
		ask(request, 200)
	}
	e.Want(e.Do("OPTIONS", "/readyz", "", "Origin", apitest.PageOrigin, "Access-Control-Request-Method", "GET"), 204, "")
	e.Want(e.Do("OPTIONS", "/nothing", ""), 429, "")
	e.Server.SetDraining()
	for _, request := range asks {
		ask(request, 503)
	}
	ask("OPTIONS /livez HTTP/1.0\r\n\r\n", 200)
	// A route's upstream answers for itself.
	covered := apitest.StartGateway(t, func(w http.ResponseWriter, r *http.Request) { w.Header().Set("X-Upstream", r.Method) }, func(_ *authapi.Config, r *route.Route) {
		r.PathPrefix, r.Rules = "/", []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	})
	if a := covered.Do("OPTIONS", "/", ""); a.Header.Get("X-Upstream") != "OPTIONS" {
		t.Errorf("a covered path: %d %v", a.Status, a.Header)
	}
	if a := covered.Do("OPTIONS", "/readyz", ""); a.Status != 200 || !strings.HasPrefix(a.Body, "ready") {
		t.Errorf("/readyz beside a route for all: %d %s", a.Status, a.Body)
	}
}

// With ?noleader an election alone does not make a node unready.
func TestHealth_NoLeader(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, nil)
	electing := replica.HealthCheck{Name: "leader", Err: errors.New("no leader known"), Electing: true}
	for name, tt := range map[string]struct {
		checks []replica.HealthCheck
		status int
	}{
		"an election":         {[]replica.HealthCheck{electing}, 200},
		"too long without":    {[]replica.HealthCheck{{Name: "leader", Err: electing.Err}}, 503},
		"another check fails": {[]replica.HealthCheck{electing, {Name: "clock", Err: errors.New("off")}}, 503},
	} {
		e.Cluster.SetHealth(tt.checks...)
		if plain, got := e.Do("GET", "/readyz", "").Status, e.Do("GET", "/readyz?noleader", "").Status; plain != 503 || got != tt.status {
			t.Errorf("%s: %d, and %d with ?noleader; want 503 and %d", name, plain, got, tt.status)
		}
	}
	e.Cluster.SetHealth(electing)
	e.Server.SetDraining()
	e.Want(e.Do("GET", "/readyz?noleader", ""), 503, "")
}

func TestHealth(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) { c.Limit.Anonymous = apitest.Rule(3) })
	e.Cluster.SetHealth(replica.HealthCheck{Name: "leader", Detail: "node-a"})
	for _, path := range []string{"/livez", "/readyz", "/readyz?verbose"} {
		for range 5 {
			a := e.Do("GET", path, "", "X-API-Key", "bad")
			e.Want(a, 200, "")
			if a.Header.Get("X-Request-Id") == "" {
				t.Errorf("%s: no X-Request-Id", path)
			}
			for _, name := range apitest.LimitHeaders {
				if a.Header.Get(name) != "" {
					t.Errorf("%s carries %s", path, name)
				}
			}
		}
	}
	a := e.Do("GET", "/api/v1/health", "")
	e.Want(a, 200, "")
	apitest.WantHeaders(t, a)
	if want := `{"status":"ready","node_id":"node-a","version":"1.2.3","leader":true,"time":"2026-03-04T05:06:07Z","checks":[{"name":"leader","ok":true,"detail":"node-a"}]}`; a.Body != want {
		t.Errorf("health = %s, want %s", a.Body, want)
	}
	e.Cluster.SetHealth(replica.HealthCheck{Name: "leader", Err: errors.New("none known")}, replica.HealthCheck{Name: "horizon"})
	a = e.Do("GET", "/readyz?verbose", "")
	if want := "[-] leader: none known\n[+] horizon: ok\nnot ready\n"; a.Status != 503 || a.Body != want {
		t.Errorf("readyz = %d %q, want 503 %q", a.Status, a.Body, want)
	}
	e.Cluster.SetHealth()
	e.Server.SetDraining()
	if a = e.Do("GET", "/readyz", ""); a.Status != 503 || a.Body != "not ready\n" {
		t.Errorf("readyz while draining = %d %q", a.Status, a.Body)
	}
	if a = e.Do("GET", "/livez", ""); a.Status != 200 || a.Body != "ok\n" {
		t.Errorf("livez while draining = %d %q", a.Status, a.Body)
	}
	if a = e.Do("HEAD", "/livez", ""); a.Status != 200 || a.Body != "" {
		t.Errorf("HEAD livez = %d %q", a.Status, a.Body)
	}
}
