package routes_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/node/config"
)

func TestSites_ListTheUnequalHosts(t *testing.T) {
	t.Parallel()
	const api, www, up = `name = "api", path = "/"` + onA, `name = "www", path = "/"` + onB, `name = "up", path = "/up"` + public
	const both = "unequal routes: a.example, b.example."
	for _, tt := range []struct {
		name, settings string
		allow, proxy   bool
		want           []string // parts of the only finding
	}{
		{name: "a public host", settings: routeList(api+plain, www+public), want: []string{both, "/ differs", "set $sluice_site HOST;", "$host there only if"}},
		{name: "a quota", settings: routeList(api+plain, www+plain) + monthly("sold", "routes = ['api']"), want: []string{both}},
		{name: "a narrower guard", settings: routeList(api+public, admin+onA+plain, www+public), proxy: true, want: []string{both, "/admin differs"}},
		{name: "a path that one host lacks", settings: routeList(api+plain, `name = "www", path = "/docs"`+onB+plain), want: []string{both}},
		{name: "a health check", settings: routeList(api+plain, up), want: []string{"a.example, all other hosts.", "/up differs", "a route without a host (up)", "copy its route"}},
		{name: "bypasses", settings: routeList(api+plain, www+public+`, bypasses = ["api"]`), want: []string{both}},
		{name: "the gateway and a proxy", settings: routeList(api+plain+toApp, www+public+toOther), proxy: true, want: []string{both}},

		{name: "only the gateway", settings: routeList(api+plain+toApp, www+public+toOther)},
		{name: "one host", settings: routeList(api + plain), allow: true},
		{name: "a copied health check", settings: routeList(api+plain, up, `name = "own", path = "/up"`+onA+public)},
		{name: "equal hosts", settings: routeList(api+plain, www+plain, `name = "b", path = "/docs"`+onB+plain)},
		{name: "equal prices", settings: routeList(api+plain, www+plain) + monthly("sold", "prices = [{ cost = 5 }]")},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			node := plainNode(t)
			if tt.allow {
				node.RoutesDefault = "allow"
			}
			if tt.proxy {
				node.TrustedProxies = []string{"127.0.0.1"}
			}
			found := siteFindings(applied(t, node, tt.settings))
			if len(found) != min(len(tt.want), 1) {
				t.Fatalf("got %q, want %q", found, tt.want)
			}
			for _, part := range tt.want {
				if !strings.Contains(found[0].String(), part) || found[0].Refused {
					t.Errorf("got %q (refused: %t), want a warning with %q", found[0], found[0].Refused, part)
				}
			}
		})
	}
}

func siteFindings(live *config.LiveSettings) (found []config.Finding) {
	for _, f := range config.Check(config.Inputs{Live: live}) {
		if strings.HasPrefix(f.Subject, "sites ") {
			found = append(found, f)
		}
	}
	return found
}

func BenchmarkCompareSites(b *testing.B) {
	var entries []string
	for i := range 200 { // the live settings have room for little more
		host := fmt.Sprintf(`host = "t%d.example", `, i)
		entries = append(entries, host+fmt.Sprintf(`name = "app%d", path = "/"`, i)+plain, host+fmt.Sprintf(`name = "docs%d", path = "/docs"`, i)+public)
	}
	set, err := applied(b, plainNode(b), routeList(entries...)).Config.Compile()
	if err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		set.CompareSites(false)
	}
}
