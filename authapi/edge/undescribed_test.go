package edge_test

import (
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/traffic/warning"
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
		"no path":                  {true, "", nil, "?anonymous=deny"},
		"no path, untrusted":       {false, "", []string{"X-Forwarded-For", "192.0.2.1"}, "?anonymous=deny"},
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
			// A stranger can send a check without a path, so nothing may advise trusting its sender.
			logged := strings.Replace(tt.cure, "?anonymous=deny", "send X-Forwarded-Uri", 1)
			e.Clock.Advance(time.Minute)
			check()
			if got := strings.Count(strings.Join(log.all(), "\n"), logged); got != 2 {
				t.Errorf("the log names the cure %d times, want once in each minute: %q", got, log.all())
			}
			if got := proxyMistakes(e); len(got) != 1 || !strings.Contains(got[0], logged) {
				t.Errorf("the mistakes are %q, want one with %q", got, tt.cure)
			}
			e.Clock.Advance(11 * time.Minute)
			if got := proxyMistakes(e); got != nil {
				t.Errorf("the mistakes are still %q, want none", got)
			}
		})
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
		for _, target := range []string{"/api/v1/auth/verify?anonymous=deny", "/api/v1/auth/verify?scope=events%3Aread"} {
			e.Want(e.Do("GET", target, "", "X-Original-URL", target, "X-API-Key", key), 200, "")
			e.Want(e.Do("GET", target, "", "X-Original-URL", target), 401, "authentication_required")
		}
		if got := proxyMistakes(e); got != nil {
			t.Errorf("the mistakes are %q, want none", got)
		}
	}
}

// TestVerify_WithoutPath crosses all that decides about a check without a trusted path.
func TestVerify_WithoutPath(t *testing.T) {
	t.Parallel()
	const verify = "/api/v1/auth/verify"
	forCredential := map[string]bool{
		"": false, "?cost=2": false, "?anonymous=allow": false, "?described=1": false, "?anonymous=deny&%64escribed=%31&described=0": false,
		"?anonymous=deny": true, "?anonymous=allow&anonymous=deny": true, "?scope=events:read": true, "?described=0&anonymous=deny": true,
	}
	signs := [][]string{nil, {"X-Original-URI", "/a"}, {"X-Original-Method", "GET"}, {"X-Forwarded-Site", "*"}, {"X-Forwarded-Uri", "/a"}}
	for _, hasRoutes := range []bool{false, true} {
		for _, mode := range []struct{ trusted, allow bool }{{false, false}, {false, true}, {true, false}, {true, true}} {
			e := apitest.Start(t, func(c *authapi.Config) {
				if hasRoutes {
					c.Routes = []route.Route{at("", "/", anybody)}
				}
				if mode.trusted {
					apitest.TrustLoopback(c)
				}
				c.Limit.APIKey, c.Limit.Anonymous, c.RoutesDefaultAllow = apitest.Rule(1e9), apitest.Rule(1e9), mode.allow
			})
			key := e.PutKey(nil, "*")
			endpoints, lost := []string{"", "/nginx", "/envoy/a"}, signs
			if mode.trusted { // the last of each would name a path
				endpoints, lost = endpoints[:2], signs[:4]
			}
			for _, endpoint := range endpoints {
				for query, asksForCredential := range forCredential {
					for _, sign := range lost {
						if mode.trusted && endpoint == "/nginx" && slices.Contains(sign, "X-Original-Method") {
							continue // half a description is refused even without routes
						}
						withKey, without := 200, 401
						if hasRoutes && (!asksForCredential || endpoint != "" || sign != nil) {
							withKey, without = 403, 403
						}
						target := verify + endpoint + query
						got := [2]int{e.Do("GET", target, "", append(sign, "X-API-Key", key)...).Status, e.Do("GET", target, "", sign...).Status}
						if got != [2]int{withKey, without} {
							t.Errorf("routes %t, %+v, %s with %q: a key and a visitor get %d, want %d and %d", hasRoutes, mode, target, sign, got, withKey, without)
						}
					}
				}
			}
		}
	}
}

// Some balancers replace X-Original-URL with the check's own URL.
func TestVerify_ReplacedURLAdmitsNoVisitor(t *testing.T) {
	t.Parallel()
	const target = "/api/v1/auth/verify/nginx"
	e := apitest.Start(t, allowUnrouted)
	e.Want(e.Do("GET", target, "", "X-Original-Method", "GET", "X-Original-URL", target), 401, "authentication_required")
}

func TestVerify_MisspeltQuery(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, allowUnrouted)
	key := e.PutKey(nil)
	ask := func(query, uri string) apitest.Answer {
		return e.Do("GET", "/api/v1/auth/verify?"+query, "", "X-API-Key", key, "X-Forwarded-Method", "GET", "X-Forwarded-Uri", uri)
	}
	for _, query := range []string{
		"scopes=admin:write", "Scope=a", "scope[]=a", "scpoe=a", "required_scopes=a", "anonymous=false", "anonymous=Deny", "anonymous", "anonymus=deny",
		"allow_anonymous=false", "described=1&amp;scope=a",
	} {
		e.Want(e.Do("GET", "/api/v1/auth/verify?"+query, "", "X-API-Key", key), 400, "malformed_request")
		e.Want(ask(query, "/"), 400, "malformed_request")
		// In these two, the query is the client's.
		e.Want(ask(query, "/?"+query), 200, "")
		e.Want(e.Do("GET", "/api/v1/auth/verify/envoy/a?"+query, "", "X-API-Key", key), 200, "")
	}
	for _, query := range []string{"anonymous=allow", "site=a", "rd=https://a.example/scope", "code=1"} {
		e.Want(ask(query, "/"), 200, "")
	}
}

// proxyMistakes returns the cures of the warnings about checks without a usable path.
func proxyMistakes(e *apitest.API) (cures []string) {
	for _, kind := range []*warning.Kind{warning.CheckUntrusted, warning.CheckWithoutURI, warning.CheckWithoutURL} {
		if e.Server.Warnings.IsOn(kind) {
			cures = append(cures, kind.Cure)
		}
	}
	return cures
}
