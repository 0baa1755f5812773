package edge_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/price"
	"sluice/authapi/warning"
)

var (
	anybody    = []authapi.RouteRule{{Methods: []string{"*"}, Anonymous: true}}
	anyKey     = []authapi.RouteRule{{Methods: []string{"*"}}}
	writersKey = []authapi.RouteRule{{Methods: []string{"*"}, Scopes: []string{"events:write"}}}
)

// at returns a route that is named after its host and path.
func at(host, path string, rules []authapi.RouteRule, changes ...func(*authapi.Route)) authapi.Route {
	r := authapi.Route{Name: host + path, Host: host, PathPrefix: path, Rules: rules}
	for _, change := range changes {
		change(&r)
	}
	return r
}

func sendsTo(port int) func(*authapi.Route) {
	return func(r *authapi.Route) { r.Upstream = fmt.Sprint("http://127.0.0.1:", port) }
}

func startSites(t *testing.T, open bool, routes ...authapi.Route) *apitest.API {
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
	const api, www, refused = "api.example.com", "www.example.com", 403
	twoSites := []authapi.Route{at(api, "/", anyKey), at(www, "/", anybody)}
	type ask struct {
		site, host, path string
		status           int
		warns            string // a part of a warning, or "" for none
	}
	for _, tt := range []struct {
		name   string
		open   bool
		routes []authapi.Route
		asks   []ask
	}{
		{"a guarded and a public host", false, twoSites, []ask{
			{api, www, "/a", refused, ""}, {"API.example.com.:443", "WWW.example.com.:80", "/a", refused, ""}, {api, api + ":80", "/a", 401, ""},
			{www, www + ".", "/a", 200, ""}, {www, api, "/a", 401, ""},
			{"*", www, "/a", refused, ""}, {"*", api, "/a", 401, ""}, {`~^api\..*`, www, "/a", refused, ""}, {api + ", " + www, www, "/a", refused, ""},
			{"api.example.*", www, "/a", refused, ""}, {"www.example.*", www, "/a", 200, "site_without_route 127.0.0.1 (for www.example.com)"},
			{"", www, "/a", 200, "check_without_site 127.0.0.1 (for api.example.com)"}, {"", api, "/a", 401, "check_without_site 127.0.0.1 (for api.example.com)"},
			{"localhost", api, "/a", 401, "site_without_route 127.0.0.1 (for api.example.com)"}, {"", "other.example", "/a", refused, ""},
		}},
		{"equal aliases", false, []authapi.Route{at(api, "/", anybody), at(api, "/admin", anyKey), at(www, "/", anybody), at(www, "/admin", anyKey)}, []ask{
			{api, www, "/a", 200, ""}, {"*", www, "/a", 200, ""}, {"", www, "/a", 200, ""}, {api, www, "/admin", 401, ""}, {api, www, "/Admin.json", 401, ""},
		}},
		{"another reading of the path", false, []authapi.Route{at(api, "/", anybody), at(api, "/admin", anyKey), at(www, "/", anybody), at("", "/up", anybody)}, []ask{
			{api, www, "/a", 200, ""}, {api, www, "/Admin", refused, ""}, {"*", www, "/index.php/admin", refused, ""}, {api, www, "/a%C3/b", refused, ""},
		}},
		{"a wildcard", false, []authapi.Route{at("*.example.com", "/", anyKey), at("www.example.org", "/", anybody)}, []ask{
			{"*.example.com", "a.example.com", "/a", 401, ""}, {"*.example.com", "www.example.org", "/a", refused, ""}, {api, "www.example.org", "/a", refused, ""},
		}},
		{"a path that the site lacks", false, []authapi.Route{at(api, "/v1", anyKey), at(api, "/v1/status", anybody), at(www, "/public", anybody)}, []ask{
			{api, www, "/public", refused, ""}, {"*", www, "/public", refused, ""}, {"", www, "/public", 200, "check_without_site"},
		}},
		{"a health check by address", false, []authapi.Route{at(api, "/", anyKey), at("", "/up", anybody)}, []ask{
			{api, "10.0.0.7", "/up", 200, ""}, {"*", "10.0.0.7", "/up", 200, ""}, {"", "10.0.0.7", "/up", 200, ""},
		}},
		{"a public path of one host", false, []authapi.Route{at("", "/", anyKey), at(www, "/blog", anybody)}, []ask{
			{api, www, "/blog", refused, ""}, {"*", www, "/blog", refused, ""}, {www, www, "/blog", 200, ""}, {api, www, "/a", 401, ""},
			{"", www, "/blog", 200, "check_without_site"},
		}},
		{"other paths for all hosts", false, []authapi.Route{at("", "/admin", writersKey), at(www, "/blog", anybody)}, []ask{
			{"*", www, "/blog", 200, ""}, {"", www, "/blog", 200, ""}, {api, www, "/blog", 200, "site_without_route"},
		}},
		{"routes_default allows", true, []authapi.Route{at(api, "/v1", anyKey), at(api, "/docs", anybody)}, []ask{
			{api, "10.0.0.7", "/v1", refused, ""}, {"*", "10.0.0.7", "/v1", refused, ""}, {api, "10.0.0.7", "/V1", refused, ""}, {api, "10.0.0.7", "/up", 200, ""},
			{api, "10.0.0.7", "/docs", refused, ""}, {"*", "10.0.0.7", "/docs", 200, ""}, {"", "10.0.0.7", "/v1", 200, "check_without_site 127.0.0.1 (for api.example.com)"},
		}},
		{"a guarded route without a host", false, []authapi.Route{at("", "/", anyKey, sendsTo(1)), at(www, "/", anybody, sendsTo(2))}, []ask{
			{api, www, "/a", refused, ""}, {"*", www, "/a", refused, ""}, {www, www, "/a", 200, ""}, {"", api, "/a", 401, "(for the host of the route /)"},
		}},
		{"a public route without a host", false, []authapi.Route{at(api, "/", anyKey, sendsTo(1)), at("", "/", anybody, sendsTo(2))}, []ask{
			{api, "10.0.0.7", "/a", refused, ""}, {"*", "10.0.0.7", "/a", 200, "check_without_site 127.0.0.1 (for api.example.com)"},
		}},
		{"two folders of one server", false, []authapi.Route{
			at(api, "/", anyKey, func(r *authapi.Route) { r.Upstream = "http://127.0.0.1:1/api" }),
			at(www, "/", anybody, func(r *authapi.Route) { r.Upstream = "http://127.0.0.1:1/www" }),
		}, []ask{{api, www, "/a", refused, ""}}},
		{"one application", false, []authapi.Route{at(api, "/", anyKey, sendsTo(1)), at(www, "/", anybody, sendsTo(1))}, []ask{{api, www, "/a", 200, ""}}},
		{"bypasses", false, []authapi.Route{
			at("a.example", "/", anyKey), at("b.example", "/", anyKey), at(www, "/", anybody, func(r *authapi.Route) { r.Bypasses = []string{"a.example/"} }),
		}, []ask{{"a.example", www, "/a", 200, ""}, {"b.example", www, "/a", refused, ""}, {"*", www, "/a", refused, ""}}},
		{"no hosts", true, []authapi.Route{at("", "/v1", anyKey)}, []ask{{api, www, "/a", 200, ""}, {"", www, "/v1", 401, ""}}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			e := startSites(t, tt.open, tt.routes...)
			for _, a := range tt.asks {
				got := askSite(e, a.site, a.host, a.path)
				mismatch := strings.Contains(got.Body, `"site_mismatch"`) && strings.Contains(got.Body, "X-Forwarded-Site")
				if got.Status != a.status || mismatch != (a.status == refused && a.site != "") {
					t.Errorf("%+v: got %d %s", a, got.Status, got.Body)
				}
				if warned := takeSiteWarnings(e); !strings.Contains(warned, a.warns) || (warned == "") != (a.warns == "") {
					t.Errorf("%+v: got the warnings %q", a, warned)
				}
			}
		})
	}
}

// takeSiteWarnings returns the warnings about sites, and ends them.
func takeSiteWarnings(e *apitest.API) (text string) {
	warnings := e.Server.Warnings()
	for _, kind := range []*warning.Kind{warning.CheckWithoutSite, warning.SiteWithoutRoute} {
		for _, subject := range warnings.Subjects(kind) {
			text += kind.Code + " " + warnings.Described(kind, subject)
		}
		warnings.EndAll(kind)
	}
	return text
}

func TestSite_EveryDialect(t *testing.T) {
	t.Parallel()
	e := startSites(t, false, at("api.example", "/", anyKey), at("a.example", "/", anybody))
	answers := e.EveryWay("GET", "/a", "X-Forwarded-Site", "api.example")
	delete(answers, "gateway")
	grpc := e.Server.CheckDescribed(&authapi.Description{Method: "GET", Host: "a.example", Path: "/a", Site: "api.example"})
	answers["gRPC"] = apitest.Answer{Status: grpc.Status, Body: string(grpc.Body)}
	e.WantEveryWay("a weaker host", answers, 403, "site_mismatch")
	e.Want(e.Described("GET", "/a", "X-Forwarded-Site", "api.example", "X-Forwarded-Site", "a.example"), 403, "no_route")

	takeSiteWarnings(e)
	e.Want(e.Verify("X-Forwarded-Site", "api.example", "X-Forwarded-Site", "a.example", "X-Forwarded-Host", "a.example"), 200, "")
	e.Want(e.Verify("X-Forwarded-Host", "a.example"), 200, "")
	if got := takeSiteWarnings(e); got != "" {
		t.Errorf("checks of a credential alone have caused %q", got)
	}
}

// The hosts have random guards. Whoever a site's guard refuses must not pass there under any other host's name.
func TestSite_NoHostEvadesAGuard(t *testing.T) {
	t.Parallel()
	hosts, paths := []string{"a.example", "b.example", "c.example"}, []string{"/", "/x", "/x/y", "/z"}
	office := func(r *authapi.Route) { r.AllowedNetworks = []netip.Prefix{netip.MustParsePrefix("198.51.100.0/24")} }
	evasions := 0
	for seed := range uint64(24) {
		random := rand.New(rand.NewPCG(seed, 0))
		credits := apitest.Balance("credits", authapi.ByKey)
		credits.Routes = []string{"paid.example/"}
		routes := []authapi.Route{at("paid.example", "/paid", anyKey, func(r *authapi.Route) { r.Name = "paid.example/" })}
		for _, host := range [][]string{hosts, {"a.example", "b.example", ""}}[seed/2%2] {
			for _, path := range paths {
				if host == "" && path != "/" {
					continue // by design, these are open to a health check by address
				}
				r := at(host, path, [][]authapi.RouteRule{anybody, anybody, anyKey, writersKey}[random.IntN(4)])
				switch random.IntN(10) {
				case 0, 1, 2, 3:
					continue
				case 4:
					office(&r)
				case 5:
					r.Rules, credits.Routes = anyKey, append(credits.Routes, r.Name)
				}
				routes = append(routes, r)
			}
		}
		e := apitest.Start(t, func(c *authapi.Config) {
			apitest.TrustLoopback(c)
			c.Limit.Anonymous, c.Limit.APIKey, c.Limit.Policies = apitest.Rule(1e9), apitest.Rule(1e9), []authapi.Policy{credits}
			c.Routes, c.RoutesDefaultAllow = routes, seed%2 == 0
		})
		for _, key := range []string{"", e.PutKey(nil), e.PutKey(nil, "events:write")} {
			for _, path := range []string{"/", "/x", "/x/y/1", "/z.json", "/X"} {
				evasions += wantNoEvasion(t, e, fmt.Sprintf("seed %d, %s, key %t", seed, path, key != ""), append(hosts, "other.example"), path, key)
			}
		}
	}
	if evasions < 100 {
		t.Errorf("only %d requests have evaded a guard without the header, so the routes are too alike", evasions)
	}
}

// wantNoEvasion sends a request with each host to each site. It returns how many have evaded a guard while no site was named.
func wantNoEvasion(t *testing.T, e *apitest.API, what string, hosts []string, path, key string) (evasions int) {
	t.Helper()
	ask := func(site, host string) authapi.Answer {
		return e.Server.CheckDescribed(&authapi.Description{
			Method: "DELETE", Host: host, Path: path, Site: site, Source: netip.MustParseAddr("192.0.2.1"),
			Headers: []authapi.HeaderPair{{Name: "x-api-key", Value: key}},
		})
	}
	guarded := func(a authapi.Answer) bool {
		codes := []string{"authentication_required", "insufficient_scope", "network_not_allowed", "insufficient_balance"}
		return slices.ContainsFunc(codes, func(code string) bool { return strings.Contains(string(a.Body), code) })
	}
	for _, host := range hosts {
		takeSiteWarnings(e)
		unnamed := ask("", host)
		warned := takeSiteWarnings(e)
		if own := ask(host, host); own.Status != unnamed.Status {
			t.Errorf("%s: %s gets %d at its own site, and %d without a site", what, host, own.Status, unnamed.Status)
		}
		for _, site := range hosts {
			evades := unnamed.Status == 200 && guarded(ask("", site))
			if evades {
				evasions++
			}
			if ordinary := path == strings.ToLower(path) && !strings.Contains(path, "."); evades && ordinary && warned == "" {
				t.Errorf("%s: %s evades a guard of %s without a warning", what, host, site)
			}
			for _, name := range []string{site, "*"} {
				if ask(name, host).Status == 200 && (evades || unnamed.Status != 200) {
					t.Errorf("%s: %s passes at %s (%s), and gets %d without a site", what, host, name, site, unnamed.Status)
				}
			}
		}
	}
	return evasions
}

// The hosts have random costs and prices under two quotas. At a site, a host must pass exactly if it pays each quota as much as the site's own.
func TestSite_NoHostLowersAPrice(t *testing.T) {
	t.Parallel()
	const limit = 1000
	hosts, names := []string{"a.example", "b.example", "c.example"}, []string{"calls", "pages"}
	passed, refused := 0, 0
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		var routes []authapi.Route
		for _, host := range [][]string{hosts, {"a.example", "b.example", ""}}[seed%2] {
			cost := random.Int64N(4)
			routes = append(routes, at(host, "/", []authapi.RouteRule{{Methods: []string{"*"}, Cost: cost, Free: cost == 0}}))
		}
		var policies []authapi.Policy
		for _, name := range names {
			p := apitest.PolicyBy(name, apitest.Monthly(limit), authapi.ByKey)
			for _, i := range random.Perm(len(routes))[random.IntN(2):] {
				p.Routes = append(p.Routes, routes[i].Name)
				if random.IntN(3) == 0 {
					p.Prices = append(p.Prices, price.Row{Routes: []string{routes[i].Name}, Cost: new(random.Int64N(4))})
				}
			}
			policies = append(policies, p)
		}
		e := apitest.Start(t, func(c *authapi.Config) {
			apitest.TrustLoopback(c)
			c.Limit.APIKey, c.Limit.Policies, c.Routes = apitest.Rule(1e9), policies, routes
		})
		paid := map[[2]string]int{} // by host and quota
		for _, host := range hosts {
			for item := range strings.FieldsSeq(apitest.Left(t, askSite(e, host, host, "/", "X-API-Key", e.PutKey(nil)))) {
				name, text, _ := strings.Cut(item, "=")
				left, _ := strconv.Atoi(text)
				paid[[2]string{host, name}] = limit - left
			}
		}
		key := e.PutKey(nil)
		for _, site := range hosts {
			for _, host := range hosts {
				want := 200
				switch {
				case slices.ContainsFunc(names, func(name string) bool { return paid[[2]string{host, name}] < paid[[2]string{site, name}] }):
					want = 403
					refused++
				case host != site:
					passed++
				}
				if got := askSite(e, site, host, "/", "X-API-Key", key); got.Status != want {
					t.Errorf("seed %d: %s gets %d at %s, want %d; the hosts pay %v", seed, host, got.Status, site, want, paid)
				}
			}
		}
	}
	if passed < 20 || refused < 20 {
		t.Errorf("%d other hosts pay enough, and %d do not: want at least 20 of each", passed, refused)
	}
}
