package authapi_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"

	"sluice/authapi"
)

// Balancers that ask by OPTIONS get what GET gives, at / too, and as often as they like.
func TestHealth_ByOptions(t *testing.T) {
	t.Parallel()
	asks := []string{
		"OPTIONS / HTTP/1.0\r\n\r\n", "OPTIONS / HTTP/1.1\r\nHost: 10.0.0.1\r\n\r\n", "OPTIONS /readyz HTTP/1.0\r\n\r\n", "OPTIONS /readyz HTTP/1.1\r\nHost: a\r\n\r\n",
	}
	e := newEdgeNow(t, func(c *authapi.Config) {
		c.CORS.Origins = []string{page}
		c.Limit.Anonymous, c.Limit.Documents = rule(0), rule(1)
		c.Routes = []authapi.Route{{Name: "all", PathPrefix: "/", Rules: []authapi.RouteRule{{Methods: []string{"*"}}}}} // of the check alone
	})
	ask := func(request string, status int) {
		t.Helper()
		a, err := e.raw(request)
		if err != nil || a.status != status || len(a.header.Values("X-RateLimit-Limit")) > 0 {
			t.Errorf("%q: %d %v, %v, want %d without limits", request, a.status, a.header, err, status)
		}
	}
	for _, request := range asks {
		ask(request, 200)
	}
	e.want(e.do("OPTIONS", "/readyz", "", "Origin", page, "Access-Control-Request-Method", "GET"), 204, "")
	e.want(e.do("OPTIONS", "/nothing", ""), 429, "")
	e.srv.SetDraining()
	for _, request := range asks {
		ask(request, 503)
	}
	ask("OPTIONS /livez HTTP/1.0\r\n\r\n", 200)
	// A route's upstream answers for itself.
	covered := newGateway(t, func(w http.ResponseWriter, r *http.Request) { w.Header().Set("X-Upstream", r.Method) }, func(_ *authapi.Config, r *authapi.Route) {
		r.PathPrefix, r.Rules = "/", []authapi.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	})
	if a := covered.do("OPTIONS", "/", ""); a.header.Get("X-Upstream") != "OPTIONS" {
		t.Errorf("a covered path: %d %v", a.status, a.header)
	}
	if a := covered.do("OPTIONS", "/readyz", ""); a.status != 200 || !strings.HasPrefix(a.body, "ready") {
		t.Errorf("/readyz beside a route for all: %d %s", a.status, a.body)
	}
}

// With ?noleader an election alone does not make a node unready.
func TestHealth_NoLeader(t *testing.T) {
	t.Parallel()
	e := newEdge(t, nil)
	electing := authapi.HealthCheck{Name: "leader", Err: errors.New("no leader known"), Electing: true}
	for name, tt := range map[string]struct {
		checks []authapi.HealthCheck
		status int
	}{
		"an election":         {[]authapi.HealthCheck{electing}, 200},
		"too long without":    {[]authapi.HealthCheck{{Name: "leader", Err: electing.Err}}, 503},
		"another check fails": {[]authapi.HealthCheck{electing, {Name: "clock", Err: errors.New("off")}}, 503},
	} {
		e.cluster.SetHealth(tt.checks...)
		if plain, got := e.do("GET", "/readyz", "").status, e.do("GET", "/readyz?noleader", "").status; plain != 503 || got != tt.status {
			t.Errorf("%s: %d, and %d with ?noleader; want 503 and %d", name, plain, got, tt.status)
		}
	}
	e.cluster.SetHealth(electing)
	e.srv.SetDraining()
	e.want(e.do("GET", "/readyz?noleader", ""), 503, "")
}
