package effects_test

import (
	"strings"
	"testing"
)

// This file has the smallest example of each property in properties_test.go, and of its neighbours.

func TestCompare_NoOpeningIsDropped(t *testing.T) {
	const people, all = "scopes.self_service = ['people:read']\n", "scopes.self_service = ['*']\n"
	const viewers = "opens LETS IN: r (/docs) | who, roles of signed-in users: now all (was: all but viewer)"
	guarded := func(scope string) string { return app + child("/docs", scoped(scope)) }
	const office = "limits.exempt_networks = ['10.0.0.0/8']\n"
	run(t, map[string]change{
		"accounts have the new scope": {
			before: people + guarded("hr:use"), after: people + guarded("people:read"),
			want: []string{"opens LETS IN: r (/docs) | who, ordinary accounts: now existing ones get in (was: refused", viewers},
		},
		"viewers may write":                           {before: all + guarded("docs:write"), after: all + guarded("docs:read"), want: []string{viewers}},
		"viewers may write, and registration is open": {before: open + all + guarded("docs:write"), after: open + all + guarded("docs:read"), want: []string{viewers}},
		"any credential implies the rest":             {before: guarded("hr:use"), after: app + child("/docs", ""), want: []string{"now any credential"}, absent: "who, "},
		"every account passes a new guard": {
			before: all + app, after: all + guarded("orders:refund"), want: []string{"opens LETS IN…ordinary accounts: now existing ones get in (was: refused)"},
		},
		"a route moves to a path without one": {
			before: route("r", "/a", upstream+anybody), after: route("r", "/b", upstream+anybody),
			want: []string{"opens LETS IN: /b, which now falls to a moved route | who: now any credential (was: nobody"},
		},
		"exempt networks lack the visitors' limit": {
			before: office + app, after: office + app + child("/signup", public+"anonymous_limit.limit = 2"),
			want: []string{"now anybody, with 2 requests a minute for each address, for visitors from outside 10.0.0.0/8"},
		},
		"a new name keeps the advice": {
			before: app, after: route("site", "/", upstream+public), want: []string{"opens LETS ANYBODY IN: site (/)…Bearer tokens get 401"},
		},
	})
}

func TestTable_SaysThatAccountsPassAGuard(t *testing.T) {
	t.Parallel()
	c := change{want: []string{"admits r  /refunds | who, ordinary accounts: existing ones get in"}, absent: "app  / | who, ordinary"}
	c.check(t, compare(t, nil, load(t, "", "scopes.self_service = ['orders:*']\n"+app+child("/refunds", scoped("orders:refund")))))
}

func TestCompare_Money(t *testing.T) {
	ocr := func(name string, cost string) string {
		return route(name, "/"+name, upstream+"rules = [{ methods = ['POST'], cost = "+cost+" }]")
	}
	monthly, paid := limit("'owner'", 1000, "month", ""), app+ocr("v1", "5")+credits+"routes = ['v1']\n"
	other := strings.Replace(credits, "credits", "gems", 1) + "routes = ['v2']\n"
	const plans, trial = "plans.pro.limit = 100\n", "plans.trial.limit = 100\n"
	const row = "prices = [{ routes = ['v1'], cost = 5 }]\n"
	header := app + child("/v1", post) + credits + "routes = ['r']\ncost_header = 'X-Cost'\n"
	run(t, map[string]change{
		"a quota beside a forgotten balance": {
			before: paid + monthly, after: paid + monthly + ocr("v2", "5"), want: []string{"opens FREE for some: POST at v2…spends no credits"},
		},
		"a forgotten balance below a catch-all": {before: paid, after: paid + ocr("v2", "5"), want: []string{"opens FREE for some…spends no credits"}},
		"free on purpose":                       {before: paid + monthly, after: paid + monthly + ocr("v2", "0"), absent: "FREE"},
		"another balance":                       {before: paid, after: paid + ocr("v2", "5") + other, absent: "FREE"},
		"a quota beside a plan without the balance": {
			before: plans + paid + "plans = ['pro']\n" + monthly, after: trial + plans + paid + "plans = ['pro']\n" + monthly,
			want: []string{"opens FREE for some: POST at v1…with the plan trial…others spend credits"},
		},
		"a row overrides the rule's cost": {
			before: paid + row, after: strings.Replace(paid, "cost = 5", "cost = 8", 1) + row,
			want: []string{"closes tighter…units that a request counts: now 8", "still tighter…credits: still 5 a request, from prices"}, absent: "costs more",
		},
		"a hold in place of the default": {
			before: header + "hold = 500", after: header + "hold = 50",
			want: []string{"opens COSTS LESS…no usage stated: now 50 (was: 500)", "opens looser…hold: now 50 "},
		},
		"a hold for each KiB in place of the default": {
			before: header + "hold_per_kib = 5", after: header + "hold_per_kib = 9", want: []string{"closes costs more…no usage stated: now 1, and 9 for each KiB"},
		},
		"a hold beside a default": {before: header + "cost_default = 9\nhold = 500", after: header + "cost_default = 9\nhold = 50", absent: "COSTS"},
		"a plain limit goes": {
			before: app + limit("'key'", 9, "24h", ""), after: app, want: []string{"opens looser: app (/) | limit, p"}, absent: "COSTS",
		},
		"a quota with a price goes": {before: app + limit("'key'", 9, "24h", "prices = [{ cost = 2 }]"), after: app, want: []string{"opens COSTS LESS"}},
		"nothing is sold":           {before: app, after: app + limit("'owner', 'key'", 9, "24h", ""), want: []string{"keys with an owner"}, absent: "customers"},
	})
}

// docs/protect/routes.md has this example.
func TestCompare_ALimitByAddressCountsEveryCaller(t *testing.T) {
	login := app + child("/login", "rules = [{ methods = ['POST'], anonymous = true, cost = 0 }]")
	run(t, map[string]change{"at a sign-in path": {
		before: login, after: login + limit("'address'", 5, "1m", "routes = ['r']"),
		want: []string{"closes tighter: POST at r (/login) | limit, p: now 5 requests a minute for each address"}, absent: "leaves out",
	}})
}

func TestCompare_Trials(t *testing.T) {
	site := route("site", "/", upstream+"credentials = []\n"+public)
	shadow := func(n int) string { return limit("'key'", n, "1m", "shadow = true") }
	run(t, map[string]change{
		"it counts some": {before: app, after: app + shadow(3), absent: "nobody", want: []string{
			"changes trial, not enforced: app (/) | limit, p, for your own keys: now 3 requests a minute for each key",
			"changes trial, not enforced: app (/) | limit, p, for your signed-in staff: NOT counted",
		}},
		"it counts nobody": {before: site, after: site + shadow(3), want: []string{"changes trial, not enforced | limit, p: NOBODY"}},
		"it would refuse":  {before: app, after: app + shadow(0), want: []string{"changes trial, not enforced: app (/) | who: now only a signed-in user"}, absent: "closes"},
		"its limit rises":  {before: app + shadow(1), after: app + shadow(2), want: []string{"changes trial…now 2 requests"}, absent: "opens"},
		"it is enforced":   {before: app + shadow(3), after: app + limit("'key'", 4, "1m", ""), want: []string{"closes tighter"}, absent: "trial"},
		"it is no longer enforced": {
			before: app + limit("'key'", 3, "1m", ""), after: app + shadow(3), want: []string{"opens looser…now trial, not enforced (was: 3 requests"},
		},
	})
}
