package routes_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/node/config"
)

func TestCrossings_ShowARequestAndTheCure(t *testing.T) {
	t.Parallel()
	const api, www = `name = "api", path = "/"` + onA, `name = "www", path = "/"` + onB
	const stops, open = "refuses such requests, even if it serves their host", "does not protect api"
	for _, tt := range []struct {
		name, settings string
		allow, proxy   bool
		want           []string // parts of the only finding
	}{
		{name: "a public host", settings: routeList(api+plain, www+public), want: []string{
			"GET b.example/ passes through www, without the credential that api requires", "write a.example as the site", "Aliases", "$host there only if", stops,
		}},
		{name: "scopes", settings: routeList(api+staff, www+plain), want: []string{"without the scopes of api"}},
		{name: "networks", settings: routeList(api+plain+office, www+plain), want: []string{"without the allowed_networks of api"}},
		{name: "a quota", settings: routeList(api+plain, www+plain) + monthly("sold", "routes = ['api']"), want: []string{"without paying what sold charges at api"}},
		{name: "a lower price", settings: routeList(api+plain, www+plain) + monthly("sold", "prices = [{ routes = ['api'], cost = 5 }]"), want: []string{
			"GET b.example/ passes through www, without paying what sold charges at api",
		}},
		{name: "a narrower guard", settings: routeList(api+public, admin+onA+plain, www+public), proxy: true, want: []string{"GET b.example/admin passes"}},
		{name: "a path that the site lacks", settings: routeList(admin+onA+plain, `name = "www", path = "/docs"`+onB+public), proxy: true, want: []string{"b.example/docs"}},
		{name: "a public path of one host", settings: routeList(`name = "api", path = "/"`+plain, `name = "www", path = "/docs"`+onB+public), want: []string{"b.example/docs"}},
		{name: "no route", settings: routeList(api + plain), allow: true, want: []string{`GET other.example/ passes because of routes_default = "allow"`, stops}},
		{name: "a public route without a host", settings: routeList(api+plain+toOther, app+public), proxy: true, want: []string{"GET other.example/ passes through app", open}},
		{name: "a guarded route without a host", settings: routeList(app+plain, www+public+toOther), proxy: true, want: []string{"write its host as the site", stops}},

		{name: "only the gateway", settings: routeList(api+plain+toApp, www+public+toOther)},
		{name: "one host", settings: routeList(api + plain)},
		{name: "one public host", settings: routeList(api + public), allow: true},
		{name: "equal hosts", settings: routeList(api+plain, www+plain, `path = "/docs"`+onA+public, `name = "b", path = "/docs"`+onB+public)},
		{name: "equal prices", settings: routeList(api+plain, www+plain) + monthly("sold", "prices = [{ cost = 5 }]")},
		{name: "bypasses", settings: routeList(api+plain, www+public+`, bypasses = ["api"]`)},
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
			found := crossings(applied(t, node, tt.settings))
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

func crossings(live *config.LiveSettings) (found []config.Finding) {
	for _, f := range config.Check(config.Inputs{Live: live}) {
		if strings.HasPrefix(f.Subject, "crossing ") {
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
