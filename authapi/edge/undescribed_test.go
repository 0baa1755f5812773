package edge_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
)

func TestVerify_UnusedDescription(t *testing.T) {
	t.Parallel()
	const open = "/api/v1/events" // anybody may read it
	const verify = "/api/v1/auth/verify"
	for name, tt := range map[string]struct {
		trusted  bool
		endpoint string
		headers  []string
		cure     string // "" if the check passes
	}{
		"no path":                  {true, "", nil, ""},
		"no path, untrusted":       {false, "", []string{"X-Forwarded-For", "192.0.2.1"}, ""},
		"beside a used one":        {true, "/nginx", []string{"X-Original-Method", "GET", "X-Original-URL", "http://a" + open, "X-Original-URI", "/x"}, ""},
		"untrusted":                {false, "", []string{"X-Forwarded-Uri", open}, "to trusted_proxies"},
		"untrusted nginx":          {false, "/nginx", []string{"X-Original-URL", open}, "to trusted_proxies"},
		"untrusted Envoy":          {false, "/envoy" + open, nil, "to trusted_proxies"},
		"nginx's manual":           {true, "", []string{"X-Original-URI", open}, "send X-Forwarded-Uri"},
		"nginx's manual at /nginx": {true, "/nginx", []string{"X-Original-URI", open}, "send X-Original-URL"},
		"nginx's dialect":          {true, "", []string{"X-Original-URL", open}, "send X-Forwarded-Uri"},
		"after an empty line":      {true, "", []string{"X-Original-URL", "", "X-Original-URL", open}, "send X-Forwarded-Uri"},
		"other dialect at /nginx":  {true, "/nginx", []string{"X-Forwarded-Uri", open}, "send X-Original-URL"},
		"nothing at /nginx":        {true, "/nginx", nil, "send X-Original-URL"},
		"replaced by a balancer":   {true, "/nginx", []string{"X-Original-Method", "GET", "X-Original-URL", verify + "/nginx"}, "straight to a node"},
		// The client of a misconfigured proxy asks for the check's own URL.
		"itself, untrusted":                {false, "", []string{"X-Forwarded-Uri", verify}, "to trusted_proxies"},
		"itself, nginx's manual":           {true, "", []string{"X-Original-URI", verify}, "send X-Forwarded-Uri"},
		"itself, with a host":              {true, "", []string{"X-Original-URL", "http://a" + verify}, "send X-Forwarded-Uri"},
		"itself, with a method":            {true, "", []string{"X-Original-URL", verify, "X-Original-Method", "GET"}, "send X-Forwarded-Uri"},
		"itself, with an untrusted method": {false, "", []string{"X-Original-URL", verify, "X-Forwarded-Method", "GET"}, "to trusted_proxies"},
		"itself, with another query":       {true, "", []string{"X-Original-URL", verify + "?page=admin"}, "send X-Forwarded-Uri"},
		"itself, and further":              {true, "", []string{"X-Original-URL", verify + "/../../../../admin"}, "send X-Forwarded-Uri"},
		"itself, and a second line":        {true, "", []string{"X-Original-URL", verify, "X-Original-URL", open}, "send X-Forwarded-Uri"},
		"itself, and another header":       {true, "", []string{"X-Original-URL", verify, "X-Original-URI", open}, "send X-Forwarded-Uri"},
		"only a method":                    {true, "", []string{"X-Forwarded-Method", "GET"}, "send X-Forwarded-Uri"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			log := new(logLines)
			e := apitest.Start(t, func(c *authapi.Config) {
				c.Logger = slog.New(slog.NewJSONHandler(log, nil))
				apitest.AddRoutes(c)
				if tt.trusted {
					apitest.TrustLoopback(c)
				}
			})
			check := func(more ...string) {
				a, err := e.Raw(rawRequest("GET", verify+tt.endpoint, append(more, tt.headers...)...))
				if err != nil {
					t.Fatal(err)
				}
				if tt.cure == "" {
					e.Want(a, 200, "")
					return
				}
				e.Want(a, 403, "no_route")
				if !strings.Contains(a.Body, tt.cure) {
					t.Errorf("got %s, want %q in it", a.Body, tt.cure)
				}
			}
			check()
			check("X-API-Key", e.PutKey(nil, "*"))
			if tt.cure == "" {
				return
			}
			e.Clock.Advance(time.Minute)
			check()
			if got := strings.Count(strings.Join(log.all(), "\n"), tt.cure); got != 2 {
				t.Errorf("the log names the cure %d times, want once in each minute: %q", got, log.all())
			}
			if got := e.Server.ProxyMistakes(); len(got) != 1 || !strings.Contains(got[0], tt.cure) {
				t.Errorf("the mistakes are %q, want one with %q", got, tt.cure)
			}
			e.Clock.Advance(11 * time.Minute)
			if got := e.Server.ProxyMistakes(); got != nil {
				t.Errorf("the mistakes are still %q, want none", got)
			}
		})
	}
}

func TestVerify_UnusedDescriptionPassesIfNoRouteIsNeeded(t *testing.T) {
	t.Parallel()
	allow := func(c *authapi.Config) {
		apitest.AddRoutes(c)
		c.RoutesDefaultAllow = true
	}
	for _, change := range []func(*authapi.Config){nil, allow} {
		e := apitest.Start(t, change)
		for _, path := range []string{"", "/nginx", "/envoy/nowhere"} {
			e.Want(e.Do("GET", "/api/v1/auth/verify"+path, "", "X-Forwarded-Uri", "/nowhere", "X-Original-URL", "/nowhere"), 200, "")
		}
	}
}

// Azure's Application Gateway adds X-Original-URL to every request.
func TestVerify_HeaderThatNamesTheCheck(t *testing.T) {
	t.Parallel()
	for _, trusted := range []bool{false, true} {
		e := apitest.Start(t, func(c *authapi.Config) {
			apitest.AddRoutes(c)
			if trusted {
				apitest.TrustLoopback(c)
			}
		})
		key := e.PutKey(nil, "events:read")
		for _, target := range []string{"/api/v1/auth/verify", "/api/v1/auth/verify?anonymous=deny", "/api/v1/auth/verify?scope=events%3Aread"} {
			e.Want(e.Do("GET", target, "", "X-Original-URL", target, "X-API-Key", key), 200, "")
			e.Want(e.Do("GET", target, "", "X-Original-URL", target), 401, "authentication_required")
		}
		if got := e.Server.ProxyMistakes(); got != nil {
			t.Errorf("the mistakes are %q, want none", got)
		}
	}
}

// TestVerify_MarkedCheck crosses all that decides whether a check with described=1 is refused for its lost path.
func TestVerify_MarkedCheck(t *testing.T) {
	t.Parallel()
	const verify, open = "/api/v1/auth/verify", "/api/v1/events"
	marked := []string{"?described=1", "?described=0&described=1", "?described=1&described=0", "?cost=1&%64escribed=%31"}
	for _, routes := range []string{"none", "deny", "allow"} {
		for _, trusted := range []bool{true, false} {
			t.Run(fmt.Sprintf("routes %s, trusted %v", routes, trusted), func(t *testing.T) {
				t.Parallel()
				e := apitest.Start(t, func(c *authapi.Config) {
					if routes != "none" {
						apitest.AddRoutes(c)
					}
					if trusted {
						apitest.TrustLoopback(c)
					}
					c.RoutesDefaultAllow = routes == "allow"
				})
				key := e.PutKey(nil, "*")
				want := func(refused bool, target string, headers ...string) {
					t.Helper()
					a := e.Do("GET", target, "", append(headers, "X-API-Key", key)...)
					if got := a.Status == 403 && strings.Contains(a.Body, "load balancer"); got != refused || !refused && a.Status != 200 {
						t.Errorf("%s with %q: got %d %s, want a refusal that names the balancer: %v", target, headers, a.Status, a.Body, refused)
					}
				}
				for _, query := range []string{"", "?described=0", "?described", "?undescribed=1"} {
					want(false, verify+query)
					want(routes == "deny", verify+"/nginx"+query)
				}
				for _, query := range marked {
					want(routes != "none", verify+query)
					want(routes != "none", verify+"/nginx"+query)
					if routes == "none" {
						continue
					}
					want(routes == "deny" && !trusted, verify+"/envoy"+open+query) // there, the query is the client's
					want(!trusted, verify+query, "X-Forwarded-Method", "GET", "X-Forwarded-Host", "a", "X-Forwarded-Uri", open)
					want(!trusted, verify+"/nginx"+query, "X-Original-Method", "GET", "X-Original-URL", "http://a"+open)
					// Some balancers replace the header with the check's own URL.
					want(true, verify+"/nginx"+query, "X-Original-Method", "GET", "X-Original-URL", verify+"/nginx"+query)
				}
				if mistakes := e.Server.ProxyMistakes(); (mistakes == nil) != (routes == "none") {
					t.Errorf("the mistakes are %q, want some only with routes", mistakes)
				}
				if routes != "none" {
					e.Want(e.Do("GET", verify+marked[0], ""), 403, "no_route")
				}
			})
		}
	}
}
