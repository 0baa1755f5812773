package edge_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/policy/price"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

var (
	anybody    = []route.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	anyKey     = []route.RouteRule{{Methods: []string{"*"}}}
	writersKey = []route.RouteRule{{Methods: []string{"*"}, Scopes: []string{"events:write"}}}
)

// at returns a route that is named after its host and path.
func at(host, path string, rules []route.RouteRule, changes ...func(*route.Route)) route.Route {
	r := route.Route{Name: host + path, Host: host, PathPrefix: path, Rules: rules}
	for _, change := range changes {
		change(&r)
	}
	return r
}

func sendsTo(port int) func(*route.Route) {
	return func(r *route.Route) { r.Upstream = fmt.Sprint("http://127.0.0.1:", port) }
}

func startSites(t *testing.T, open bool, routes ...route.Route) *apitest.API {
	t.Helper()
	return apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Limit.Anonymous, c.Limit.APIKey = apitest.Rule(1e9), apitest.Rule(1e9)
		c.Routes, c.RoutesDefaultAllow = routes, open
	})
}

// askSite checks a DELETE. It sends no header for an empty site.
func askSite(e *apitest.API, site, host, path string, headers ...string) apitest.Answer {
	e.T.Helper()
	headers = append(headers, "X-Forwarded-Method", "DELETE", "X-Forwarded-Host", host, "X-Forwarded-Uri", path, "X-Forwarded-For", "192.0.2.1")
	if site != "" {
		headers = append(headers, "X-Forwarded-Site", site)
	}
	return e.Verify(headers...)
}

func TestSite_ComparesTheHostWithTheSite(t *testing.T) {
	t.Parallel()
	const api, www, address, refused = "api.example.com", "www.example.com", "10.0.0.7", 403
	type ask struct {
		site, host, path string
		status           int
	}
	for _, tt := range []struct {
		name   string
		open   bool
		routes []route.Route
		asks   []ask
	}{
		{"a guarded and a public host", false, []route.Route{at(api, "/", anyKey), at(www, "/", anybody)}, []ask{
			{api, www, "/a", refused}, {"API.example.com.:443", "WWW.example.com.:80", "/a", refused}, {api, api + ":80", "/a", 401},
			{www, www + ".", "/a", 200}, {www, api, "/a", refused},
			{"", www, "/a", refused}, {"*", www, "/a", refused}, {"*", api, "/a", refused}, {"localhost", www, "/a", refused},
			{`~^api\..*`, www, "/a", refused}, {api + ", " + www, www, "/a", refused},
			{"api.example.*", www, "/a", refused}, {"www.example.*", www, "/a", 200}, {"*.example.com", www, "/a", refused}, {"*.example.org", www, "/a", refused},
		}},
		{"one host", false, []route.Route{at(api, "/", anybody), at(api, "/admin", anyKey)}, []ask{
			{"", api, "/a", 200}, {"*", api, "/a", 200}, {"localhost", api, "/a", 200}, {"", api, "/Admin", 401},
		}},
		{"equal aliases", false, []route.Route{at(api, "/", anybody), at(api, "/admin", anyKey), at(www, "/", anybody), at(www, "/admin", anyKey)}, []ask{
			{api, www, "/a", 200}, {"*", www, "/a", 200}, {"", www, "/a", 200}, {api, www, "/admin", 401}, {api, www, "/Admin.json", 401},
		}},
		{"another reading of the path", false, []route.Route{at(api, "/", anybody), at(api, "/admin", anyKey), at(www, "/", anybody)}, []ask{
			{api, www, "/a", 200}, {"", www, "/a", 200}, {api, www, "/Admin", refused}, {"*", www, "/index.php/admin", refused}, {api, www, "/a%C3/b", refused},
		}},
		{"a wildcard", false, []route.Route{at("*.example.com", "/", anybody), at(api, "/", anyKey)}, []ask{
			{"*.example.com", www, "/a", 200}, {"a.example.com", www, "/a", 200}, {"*.example.com", api, "/a", refused}, {api, www, "/a", refused}, {"", www, "/a", refused},
		}},
		{"a path that the site lacks", false, []route.Route{at(api, "/v1", anybody), at(www, "/", anybody)}, []ask{
			{api, www, "/internal", refused}, {"", www, "/internal", refused}, {"", www, "/v1", 200},
		}},
		{"a health check by address", false, []route.Route{at(api, "/", anyKey), at("", "/up", anybody)}, []ask{
			{api, address, "/up", refused}, {"", address, "/up", refused}, {address, address, "/up", refused}, {"", api, "/a", 401},
		}},
		{"its copy for the site", false, []route.Route{at(api, "/", anyKey), at(api, "/up", anybody), at("", "/up", anybody)}, []ask{
			{api, address, "/up", 200}, {"", address, "/up", 200}, {"", api, "/a", 401},
		}},
		{"a public path of one host", false, []route.Route{at("", "/", anyKey), at(www, "/blog", anybody)}, []ask{
			{api, www, "/blog", refused}, {"", www, "/blog", refused}, {www, www, "/blog", 200}, {api, www, "/a", 401}, {www, www, "/a", 401},
		}},
		{"other paths for all hosts", false, []route.Route{at("", "/admin", writersKey), at(www, "/blog", anybody)}, []ask{
			{"", www, "/blog", 200}, {api, www, "/blog", 200}, {"", api, "/admin", 401},
		}},
		{"a guarded application without a host", false, []route.Route{at("", "/v1", anyKey), at(www, "/", anybody)}, []ask{
			{"", www, "/v1", refused}, {"", www, "/internal", refused}, {www, www, "/internal", 200},
		}},
		{"a public route without a host", false, []route.Route{at(api, "/", anyKey, sendsTo(1)), at("", "/", anybody, sendsTo(2))}, []ask{
			{api, address, "/a", refused}, {"*", address, "/a", refused}, {"localhost", "localhost", "/a", refused},
		}},
		{"routes_default allows", true, []route.Route{at(api, "/v1", anyKey)}, []ask{
			{api, address, "/v1", refused}, {"", address, "/v1", refused}, {api, address, "/V1", refused}, {api, address, "/up", 200}, {"", api, "/v1", 401},
		}},
		{"one application", false, []route.Route{at(api, "/", anyKey, sendsTo(1)), at(www, "/", anybody, sendsTo(1), func(r *route.Route) {
			r.Bypasses = []string{api + "/"}
		})}, []ask{{api, www, "/a", refused}}},
		{"a host for metadata", false, []route.Route{at(api, "/", anybody), at(www, "/.well-known/oauth-protected-resource", anybody)}, []ask{{"", api, "/a", 200}}},
		{"no hosts", true, []route.Route{at("", "/v1", anyKey)}, []ask{{api, www, "/a", 200}, {"", www, "/v1", 401}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e := startSites(t, tt.open, tt.routes...)
			for _, a := range tt.asks {
				got := askSite(e, a.site, a.host, a.path)
				mismatch := strings.Contains(got.Body, `"site_mismatch"`) && strings.Contains(got.Body, "X-Forwarded-Site")
				if got.Status != a.status || mismatch != (a.status == refused) {
					t.Errorf("%+v: got %d %s", a, got.Status, got.Body)
				}
			}
		})
	}
}

func TestSite_EveryDialect(t *testing.T) {
	t.Parallel()
	e := startSites(t, false, at("api.example", "/", anyKey), at("a.example", "/", anybody))
	for _, site := range []string{"api.example", ""} {
		answers := e.EveryWay("GET", "/a", "X-Forwarded-Site", site)
		e.Want(answers["gateway"], 404, "")
		delete(answers, "gateway")
		grpc := e.Server.Edge.CheckDescribed(&edge.Description{Method: "GET", Host: "a.example", Path: "/a", Site: site})
		answers["gRPC"] = apitest.Answer{Status: grpc.Status, Body: string(grpc.Body)}
		e.WantEveryWay("another host", answers, 403, "site_mismatch")
	}
	e.Want(e.Described("GET", "/a", "X-Forwarded-Site", "api.example", "X-Forwarded-Site", "a.example"), 403, "no_route")
}

// Each case changes one thing about the alias, whose route is the second.
func TestSite_WhatMakesRoutesEqual(t *testing.T) {
	t.Parallel()
	const site, alias = "a.example", "b.example"
	rules := func() []route.RouteRule {
		return []route.RouteRule{{Methods: []string{"GET", "DELETE"}, Scopes: []string{"events:read", "events:write"}}, {Methods: []string{"POST"}}}
	}
	rate := func(shadow bool, routes ...string) []policy.Policy {
		p := apitest.PolicyBy("rate", apitest.Rule(100), policy.ByKey)
		p.Routes, p.Shadow = routes, shadow
		return []policy.Policy{p}
	}
	priced := func(routes ...string) []policy.Policy {
		p := apitest.PolicyBy("sold", apitest.Monthly(100), policy.ByKey)
		p.Prices = []price.Row{{Routes: routes, Cost: new(int64(5))}}
		return []policy.Policy{p}
	}
	type change = func(c *authapi.Config, r *route.Route)
	for status, changes := range map[int]map[string]change{
		200: {
			"nothing":  func(*authapi.Config, *route.Route) {},
			"upstream": func(_ *authapi.Config, r *route.Route) { sendsTo(1)(r) },
			"order": func(_ *authapi.Config, r *route.Route) {
				slices.Reverse(r.Rules[0].Scopes)
				slices.Reverse(r.Rules[0].Methods)
				slices.Reverse(r.Rules)
			},
			"written defaults": func(_ *authapi.Config, r *route.Route) {
				r.Credentials, r.ForwardPreflights, r.Rules[0].Cost = []string{"authorization", "x-api-key"}, new(false), 1
			},
			"a shadow policy": func(c *authapi.Config, _ *route.Route) { c.Limit.Policies = rate(true, site+"/") },
			"a common policy": func(c *authapi.Config, _ *route.Route) { c.Limit.Policies = rate(false, site+"/", alias+"/") },
			"a common price":  func(c *authapi.Config, _ *route.Route) { c.Limit.Policies = priced(site+"/", alias+"/") },
		},
		403: {
			"methods":      func(_ *authapi.Config, r *route.Route) { r.Rules[1].Methods = []string{"*"} },
			"scopes":       func(_ *authapi.Config, r *route.Route) { r.Rules[0].Scopes = nil },
			"anonymous":    func(_ *authapi.Config, r *route.Route) { r.Rules[0].Anonymous = true },
			"cost":         func(_ *authapi.Config, r *route.Route) { r.Rules[0].Cost = 2 },
			"plans":        func(_ *authapi.Config, r *route.Route) { r.Rules[0].Plans = []string{"none"} },
			"environments": func(_ *authapi.Config, r *route.Route) { r.Rules[0].Environments = []string{"live"} },
			"require": func(_ *authapi.Config, r *route.Route) {
				r.Rules[0].Require = []map[string][]string{{"iss": {"sluice"}}}
			},
			"networks": func(_ *authapi.Config, r *route.Route) {
				r.AllowedNetworks = []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}
			},
			"credentials": func(_ *authapi.Config, r *route.Route) { r.Credentials = []string{"x-api-key", "query:key"} },
			"cookies":     func(_ *authapi.Config, r *route.Route) { r.Cookies = true },
			"tokens":      func(_ *authapi.Config, r *route.Route) { r.ForwardToken = true },
			"preflights":  func(_ *authapi.Config, r *route.Route) { r.ForwardPreflights = new(true) },
			"visitors":    func(_ *authapi.Config, r *route.Route) { r.AnonymousLimit = new(apitest.Rule(5)) },
			"basic limit": func(_ *authapi.Config, r *route.Route) { r.NoBasicLimit = true },
			"a policy":    func(c *authapi.Config, _ *route.Route) { c.Limit.Policies = rate(false, site+"/") },
			"a price":     func(c *authapi.Config, _ *route.Route) { c.Limit.Policies = priced(site + "/") },
			"an issuer": func(c *authapi.Config, r *route.Route) {
				apitest.TrustIssuer(c, issuertest.Start(t, issuertest.Auth0))
				c.Issuers[0].Routes = map[string][]string{issuertest.Audience: {r.Name}}
			},
		},
	} {
		for name, change := range changes {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				e := apitest.Start(t, func(c *authapi.Config) {
					apitest.TrustLoopback(c)
					c.Routes, c.NoPreflights = []route.Route{at(site, "/", rules()), at(alias, "/", rules())}, true
					change(c, &c.Routes[1])
				})
				key := e.PutKey(nil, "*")
				e.Want(askSite(e, alias, alias, "/", "X-API-Key", key), 200, "")
				for _, named := range []string{site, "*", ""} {
					e.Want(askSite(e, named, alias, "/", "X-API-Key", key), status, map[int]string{403: "site_mismatch"}[status])
				}
			})
		}
	}
}

func TestSite_CountsAnAliasOnce(t *testing.T) {
	t.Parallel()
	e := apitest.Start(t, func(c *authapi.Config) {
		apitest.TrustLoopback(c)
		c.Routes = []route.Route{at("a.example", "/", anyKey), at("b.example", "/", anyKey)}
		c.Limit.Policies = []policy.Policy{apitest.PolicyBy("each", apitest.Rule(10), policy.ByKey, policy.ByRoute)}
	})
	key := e.PutKey(nil)
	e.WantLeft(askSite(e, "a.example", "a.example", "/", "X-API-Key", key), 200, "api_key=99 each=9")
	e.WantLeft(askSite(e, "a.example", "b.example", "/", "X-API-Key", key), 200, "api_key=98 each=8")
	e.WantLeft(askSite(e, "b.example", "b.example", "/", "X-API-Key", key), 200, "api_key=97 each=9")
}

// The hosts have random routes. Whoever a site refuses must not pass there under another host's name.
func TestSite_NoHostChoosesItsRules(t *testing.T) {
	t.Parallel()
	hosts := []string{"a.example", "b.example", "c.example"}
	readers := []route.RouteRule{{Methods: []string{"GET"}, Anonymous: true}}
	var evasions, aliases int
	for seed := range uint64(24) {
		random := rand.New(rand.NewPCG(seed, 0))
		var routes []route.Route
		for _, host := range slices.Concat(hosts, []string{""})[:3+seed/2%2] {
			routes = append(routes, at(host, "/own", anybody))
			for _, path := range []string{"/", "/x", "/x/y", "/z"} {
				if random.IntN(2) == 0 {
					routes = append(routes, at(host, path, [][]route.RouteRule{anybody, anybody, readers, anyKey, writersKey}[random.IntN(5)]))
				}
			}
		}
		e := startSites(t, seed%2 == 0, routes...)
		for _, key := range []string{"", e.PutKey(nil), e.PutKey(nil, "events:write")} {
			for _, path := range []string{"/", "/x", "/x/y/1", "/z.json", "/X"} {
				passes := func(site, host string) bool {
					d := &edge.Description{Method: "DELETE", Host: host, Path: path, Site: site, Headers: []web.HeaderPair{{Name: "x-api-key", Value: key}}}
					return e.Server.Edge.CheckDescribed(d).Status == 200
				}
				for _, site := range hosts {
					honest := passes(site, site)
					for _, host := range slices.Concat(hosts, []string{"other.example"}) {
						if !honest && passes(host, host) {
							evasions++
						}
						if host != site && passes(site, host) {
							aliases++
						}
						for _, named := range []string{site, "*", "", "localhost"} {
							if !honest && passes(named, host) {
								t.Errorf("seed %d, %s, key %t: %s passes at the site %q, although %s refuses it", seed, path, key != "", host, named, site)
							}
						}
					}
				}
			}
		}
	}
	if evasions < 100 || aliases < 100 {
		t.Errorf("%d requests could have evaded a site's rules, and %d have passed as aliases: want at least 100 of each", evasions, aliases)
	}
}
