package route_test

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"sluice/authapi"
	"sluice/authapi/apitest"
	"sluice/authapi/policy/route"
	"sluice/authapi/web"
)

// forwards reports whether the application gets a GET.
func (s *shop) forwards(t *testing.T, target, host string, headers ...string) bool {
	t.Helper()
	before := s.reached.Load()
	s.plain(t, target, host, headers...)
	return s.reached.Load() > before
}

// A route for "/" hides only the calls that `sluice config check` names, and none on api_hosts.
func TestOwnPaths_BesideARouteForEverything(t *testing.T) {
	t.Parallel()
	all := route.Route{PathPrefix: "/", Rules: anybody}
	shared := newShop(t, nil, all)
	listed := newShop(t, func(c *authapi.Config) { c.APIHosts = []string{"auth.example"} },
		all, route.Route{PathPrefix: "/api/v1/balances", Rules: anybody}, route.Route{PathPrefix: "/oauth2/mine", Rules: anybody})
	patterns := []string{"/console", "/console/", "/api/v1/organizations/x/unknown", "/api/v1/organizations/x/owners/a%2Fb"}
	for _, r := range apitest.RouteRows(shared.Server) {
		patterns = append(patterns, strings.TrimSuffix(r.Pattern, "/*"))
	}
	for _, pattern := range patterns {
		path := strings.NewReplacer("{", "", "}", "").Replace(pattern)
		if got, want := shared.forwards(t, path, "a"), slices.Contains(route.YieldingPaths, pattern); got != want {
			t.Errorf("%s reaches the application: %v, want %v", pattern, got, want)
		}
		if listed.forwards(t, path, "auth.example") || listed.forwards(t, "/"+path, "auth.example") && !strings.HasSuffix(path, "unknown") {
			t.Errorf("%s reaches the application on a host of the API", pattern)
		}
	}
	for _, path := range []string{"/console/", "/api/v1/balances", "/api/v1/organizations/x/owners/a%2Fb"} {
		if !listed.forwards(t, path, "shop.example") {
			t.Errorf("the application has lost %s on its own host", path)
		}
	}
	for _, path := range []string{"/orders", "/consoles", "/oauth2/mine"} {
		if !listed.forwards(t, path, "auth.example") {
			t.Errorf("the application has lost %s on the host of the API", path)
		}
	}
	if a := shared.plain(t, "/api/v1/balances", "a", web.HeaderOwnCall+": 1"); a.Status != 404 || !strings.Contains(a.Body, "api_hosts") {
		t.Errorf("a command's hidden call: %d %s", a.Status, a.Body)
	}
}

func TestOwnPaths_ConsoleSharesNoHostWithPages(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		route  route.Route
		status int
	}{
		"keys in headers":       {route.Route{Rules: guarded}, 200},
		"pages on another host": {route.Route{Rules: anybody, Host: "shop.example"}, 200},
		"anonymous":             {route.Route{Rules: anybody}, 404},
		"cookies":               {route.Route{Rules: guarded, Cookies: true}, 404},
		"keys in links":         {route.Route{Rules: guarded, Credentials: []string{"query:key"}}, 404},
		"HTTP Basic":            {route.Route{Rules: guarded, Credentials: []string{"basic"}}, 404},
		"another scheme":        {route.Route{Rules: guarded, Credentials: []string{"scheme:Token"}}, 200},
	} {
		test.route.PathPrefix = "/"
		s := newShop(t, func(c *authapi.Config) { c.APIHosts = []string{"auth.example"} }, test.route)
		if a := s.plain(t, "/console/", "auth.example:8080"); a.Status != test.status || s.reached.Load() > 0 {
			t.Errorf("%s: %d %.100s, want Sluice's %d", name, a.Status, a.Body, test.status)
		}
	}
}

// ServesBrowsers relies on this: a link can make a browser send HTTP Basic and cookies.
func TestOwnPaths_HeaderRoutesTakeNothingThatALinkSends(t *testing.T) {
	t.Parallel()
	s := newShop(t, nil, route.Route{PathPrefix: "/a"}, route.Route{PathPrefix: "/b", Credentials: []string{"header:Authorization"}})
	key := s.PutKey(nil, "*")
	for _, user := range []string{key + ":", ":" + key} {
		basic := "Authorization: Basic " + base64.StdEncoding.EncodeToString([]byte(user))
		if s.forwards(t, "/a", "a", basic) || s.forwards(t, "/b", "a", basic) {
			t.Error("a route takes HTTP Basic")
		}
	}
	if _, err := route.NewPlaces([]string{"header:Cookie"}); err == nil {
		t.Error("a route can take its credential from Cookie")
	}
}
