package routes_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/node/config"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

// plainNode returns the configuration of a node without routes.
func plainNode(tb testing.TB) config.Config {
	tb.Helper()
	cfg, err := config.Load("", []string{
		"SLUICE_INITIAL_MEMBERS=127.0.0.1:7100", "SLUICE_PEER__LISTEN=127.0.0.1:7100", "SLUICE_DATA_DIR=" + tb.TempDir(),
		"SLUICE_SECRETS__CLUSTER=" + secret.New(), "SLUICE_SECRETS__KEY=" + secret.New(),
	})
	if err != nil {
		tb.Fatal(err)
	}
	return cfg
}

func applied(tb testing.TB, node config.Config, text string) *config.LiveSettings {
	tb.Helper()
	live, err := node.WithSettings("settings.toml", text)
	if err != nil {
		tb.Fatalf("%v\n%s", err, text)
	}
	return &live
}

// bypasses returns the findings about ways around a guard.
func bypasses(live *config.LiveSettings) []config.Finding {
	return slices.DeleteFunc(config.Check(config.Inputs{Live: live}), func(f config.Finding) bool { return !strings.HasPrefix(f.Subject, "bypass ") })
}

// Parts of routes.
const (
	plain     = `, rules = [{ methods = ["*"] }]`
	public    = `, rules = [{ methods = ["*"], anonymous = true }]`
	staff     = `, rules = [{ methods = ["*"], scopes = ["admin:write"] }]`
	readers   = `, rules = [{ methods = ["*"], scopes = ["admin:read"] }]`
	gratis    = `, rules = [{ methods = ["*"], cost = 0 }]`
	office    = `, allowed_networks = ["192.0.2.0/24"]`
	toApp     = `, upstream = "http://app"`
	toOther   = `, upstream = "http://other"`
	app       = `name = "app", path = "/"` + toApp
	admin     = `name = "admin", path = "/admin"` + toApp
	export    = `name = "export", path = "/admin/export"` + toApp
	ofAdmin   = `, parent = "admin"`
	onA, onB  = `, host = "a.example"`, `, host = "b.example"`
	twoPlans  = "plans = { p1.limit = 1000000, p2.limit = 1000000 }\n"
	oneIssuer = "auth.issuers = [{ issuer = 'https://staff.example', audience = 'api' }]\n"
)

func routeList(entries ...string) string {
	return "routes = [\n{ " + strings.Join(entries, " },\n{ ") + " },\n]\n"
}

// monthly returns a quota. more has its further settings.
func monthly(name, more string) string {
	return fmt.Sprintf("[[limits.policies]]\nname = %q\nby = ['key']\nwindow = 'month'\nlimit = 1000000\n%s\n", name, more)
}

func TestBypass_Findings(t *testing.T) {
	t.Parallel()
	requiring := func(groups string) string {
		return `, rules = [{ methods = ["*"], require = { iss = "https://staff.example", groups = [` + groups + `] } }]`
	}
	rule := func(fields string) string { return `, rules = [{ methods = ["*"], ` + fields + ` }]` }
	paidAdmin := monthly("q", "routes = ['admin']")
	node := plainNode(t)
	// Each finding is "route, guarded route, kind: request".
	for name, test := range map[string]struct{ text, want string }{
		"a route below drops scopes":   {routeList(app+plain, admin+staff, export+plain), "export admin scopes: GET /admin/export"},
		"it drops require":             {oneIssuer + routeList(admin+requiring(`"sre"`), export+plain), "export admin scopes: GET /admin/export"},
		"it drops plans":               {twoPlans + routeList(admin+rule(`plans = ["p1"]`), export+plain), "export admin plans: GET /admin/export"},
		"it drops environments":        {routeList(admin+rule(`environments = ["live"]`), export+plain), "export admin environments: GET /admin/export"},
		"it drops networks":            {routeList(admin+plain+office, export+plain), "export admin networks: GET /admin/export"},
		"it drops a quota":             {routeList(admin+plain, export+plain) + paidAdmin, "export admin payment: GET /admin/export"},
		"it has another upstream":      {routeList(admin+staff, `name = "export", path = "/admin/export"`+toOther+plain), "export admin scopes: GET /admin/export"},
		"it has another case":          {routeList(admin+staff, `name = "export", path = "/Admin/x"`+toApp+plain), "export admin scopes: GET /Admin/x"},
		"the case matters":             {routeList(admin+staff, `name = "export", path = "/Admin/x", case_sensitive = true`+toApp+plain), ""},
		"only the case differs":        {routeList(admin+staff, `name = "other", path = "/Admin"`+toApp+plain), ""},
		"it is exact":                  {routeList(admin+staff, `name = "top", path = "/admin", exact = true`+toApp+plain), "top admin scopes: GET /admin"},
		"below an exact route":         {routeList(admin+staff+", exact = true", export+plain), ""},
		"a child":                      {routeList(admin+staff+office, export+ofAdmin) + paidAdmin, ""},
		"a child of the wrong route":   {routeList(app+plain, admin+staff, export+`, parent = "app"`), "export admin scopes: GET /admin/export"},
		"a child drops scopes":         {routeList(admin+staff, export+ofAdmin+plain), "export admin scopes: GET /admin/export"},
		"on purpose":                   {routeList(admin+staff, export+plain+`, bypasses = ["admin"]`), ""},
		"other scopes":                 {routeList(app+plain, admin+staff, export+readers), ""},
		"scopes from above":            {routeList(app+readers, admin+staff, export+readers), "export admin scopes: GET /admin/export"},
		"a child's scopes from above":  {routeList(app+readers, admin+staff, export+ofAdmin+readers), ""},
		"a public route":               {routeList(app+plain, admin+staff, export+public) + paidAdmin, ""},
		"a public child":               {routeList(app+public, admin+staff, export+ofAdmin+public), ""},
		"public, copied from above":    {routeList(app+public, admin+plain, export+public), "export admin credential: GET /admin/export"},
		"public never waives networks": {routeList(admin+plain+office, export+public), "export admin networks: GET /admin/export"},
		"other networks":               {routeList(admin+plain+office, export+plain+`, allowed_networks = ["::1"]`), ""},
		"networks from above": {
			routeList(app+plain+office, admin+plain+`, allowed_networks = ["::1"]`, export+plain+office), "export admin networks: GET /admin/export",
		},
		"free":                   {routeList(app+plain, admin+plain, export+gratis) + paidAdmin, ""},
		"free, from above":       {routeList(app+gratis, admin+plain, export+gratis) + paidAdmin, "export admin payment: GET /admin/export"},
		"another quota":          {routeList(admin+plain, export+plain) + paidAdmin + monthly("r", "routes = ['export']"), ""},
		"a quota of all routes":  {routeList(admin+plain, export+plain) + paidAdmin + monthly("r", ""), "export admin payment: GET /admin/export"},
		"a child's price of 0":   {routeList(admin+plain, export+ofAdmin) + paidAdmin + "prices = [{ routes = ['export'], cost = 0 }]", ""},
		"a quota for one method": {routeList(admin+plain, export+plain) + paidAdmin + "methods = ['LOCK']", "export admin payment: LOCK /admin/export"},
		"a shadow quota":         {routeList(admin+plain, export+plain) + paidAdmin + "shadow = true", ""},
		"only the nearest counts": {
			routeList(app+staff, admin+public, export+`, rules = [{ methods = ["GET"], anonymous = true }]`), "",
		},
		"a method that the guard lacks": {
			routeList(admin+`, rules = [{ methods = ["GET"], scopes = ["admin:read"] }]`, export+`, rules = [{ methods = ["PUT"] }]`),
			"export admin scopes: PUT /admin/export",
		},
		"a method that nobody names": {
			routeList(admin+`, rules = [{ methods = ["GET", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"] }, { methods = ["*"], scopes = ["a:b"] }]`, export+plain),
			"export admin scopes: PURGE /admin/export",
		},

		"another host":             {routeList(app+plain, admin+staff+onA), "app admin scopes: GET other.example/admin"},
		"another spelling of it":   {routeList(`name = "app", path = "/", upstream = "http://APP:80"`+plain, admin+staff+onA), "app admin scopes: GET other.example/admin"},
		"another application":      {routeList(`name = "app", path = "/"`+toOther+plain, admin+staff+onA), ""},
		"a wildcard":               {routeList(app+plain+`, host = "*.example"`, admin+staff+onA), "app admin scopes: GET other.example/admin"},
		"a host wins":              {routeList(app+plain+onA, admin+staff), "app admin scopes: GET a.example/admin"},
		"a host on both":           {routeList(app+plain+onA, admin+staff+onA), ""},
		"repeated on that host":    {routeList(app+plain+onA, admin+staff, `name = "copy", path = "/admin"`+toApp+onA+staff), ""},
		"only its top is repeated": {routeList(app+plain+onA, admin+staff, `name = "copy", path = "/admin", exact = true`+toApp+onA+staff), "app admin scopes: GET a.example/admin/x"},
		"two sites":                {routeList(app+plain+onB+`, bypasses = ["admin"]`, admin+staff+onA, export+ofAdmin), ""},
		"a bare child adds none":   {routeList(app+plain, admin+staff+onA, export+ofAdmin), "app admin scopes: GET other.example/admin"},
		"other scopes there":       {routeList(app+readers, admin+staff+onA), "app admin scopes: GET other.example/admin"},
		"fewer groups there":       {oneIssuer + routeList(app+requiring(`"a"`), admin+requiring(`"a", "b"`)+onA), ""},
		"more groups there":        {oneIssuer + routeList(app+requiring(`"a", "b"`), admin+requiring(`"a"`)+onA), "app admin scopes: GET other.example/admin"},
		"a smaller network there":  {routeList(app+plain+`, allowed_networks = ["192.0.2.1"]`, admin+plain+office+onA), ""},
		"another quota there":      {routeList(app+plain, admin+plain+onA) + paidAdmin + monthly("r", "routes = ['app']"), ""},
		"it counts only one plan": {
			twoPlans + routeList(app+plain, admin+plain+onA) + paidAdmin + monthly("r", "routes = ['app']\nplans = ['p1']"),
			"app admin payment: GET other.example/admin",
		},
		"it does not count the sessions of an owner": {
			routeList(app+plain, admin+plain+onA) + strings.Replace(paidAdmin, "'key'", "'owner'", 1) + monthly("r", "routes = ['app']"),
			"app admin payment: GET other.example/admin",
		},
		"no upstreams":             {routeList(`name = "app", path = "/"`+plain, `name = "admin", path = "/admin"`+staff+onA), "app admin scopes: GET other.example/admin"},
		"no upstreams, two hosts":  {routeList(`name = "app", path = "/"`+plain+onB, `name = "admin", path = "/admin"`+staff+onA), ""},
		"Sluice's own metadata":    {routeList(app+plain+office, `path = "/.well-known/oauth-protected-resource"`+public), ""},
		"a pattern":                {routeList(`name = "acme", path = "/t/acme"`+toApp+plain, `name = "admin", path = "/t/{id}/admin"`+toApp+staff), "acme admin scopes: GET /t/acme/admin"},
		"a stripped prefix":        {routeList(`name = "v1", path = "/v1", strip_prefix = true`+toApp+plain, admin+staff), "v1 admin scopes: GET /v1/admin"},
		"a base path":              {routeList(`name = "site", path = "/", upstream = "http://app/admin"`+plain, admin+staff), "site admin scopes: GET /"},
		"another base path":        {routeList(`name = "site", path = "/", upstream = "http://app/site"`+plain, admin+staff), ""},
		"public, with all paths":   {routeList(app+plain, `name = "v1", path = "/v1", strip_prefix = true`+toApp+public), "v1 app credential: GET /v1"},
		"public, with a few paths": {routeList(app+plain, `name = "v1", path = "/v1", strip_prefix = true, upstream = "http://app/static"`+public), ""},
	} {
		var got []string
		for _, f := range bypasses(applied(t, node, test.text)) {
			request, _, _ := strings.Cut(f.Cause, " reaches")
			got = append(got, strings.ReplaceAll(strings.TrimPrefix(f.Subject, "bypass "), `"`, "")+": "+request)
			if !f.Refused {
				t.Errorf("%s: %s is not refused", name, f)
			}
		}
		if text := strings.Join(got, "; "); text != test.want {
			t.Errorf("%s: got %q, want %q", name, text, test.want)
		}
	}
}

func TestBypass_Messages(t *testing.T) {
	t.Parallel()
	node := plainNode(t)
	for text, want := range map[string]string{
		routeList(app+plain, admin+staff+onA): `GET other.example/admin reaches your application through app, without the scopes of admin. ` +
			`Remove admin's host. If your application itself tells hosts apart, write bypasses = ["admin"] in app.`,
		routeList(app+plain+onA, admin+plain+office): `GET a.example/admin reaches your application through app, without the allowed_networks of admin. ` +
			`Add a copy of admin with host = "a.example". If your application itself tells hosts apart, write bypasses = ["admin"] in app.`,
		routeList(admin+plain, export+plain) + monthly("q", "routes = ['admin']"): `GET /admin/export reaches your application through export, ` +
			`without spending q, which pays for admin. Write parent = "admin" in export, and leave out what it should take from admin. ` +
			`If that is intended, write bypasses = ["admin"] in export.`,
	} {
		if got := bypasses(applied(t, node, text)); len(got) != 1 || got[0].String() != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// bypasses would end such a finding too, but a forward-auth proxy's site then stops protecting the guarded route.
func TestBypass_AdviceForTwoApplications(t *testing.T) {
	t.Parallel()
	node := plainNode(t)
	for _, tt := range []struct{ name, broad, narrow string }{
		{"the weaker route has the host", `path = "/"` + staff, `path = "/"` + public},
		{"the guarded route has the host", `path = "/"` + public, `path = "/"` + staff},
		{"the guarded route is narrower", `path = "/"` + plain, `path = "/admin"` + staff},
		{"the weaker route is narrower", `path = "/"` + staff, `path = "/blog"` + plain},
		{"only one has an upstream", `path = "/"` + staff, `path = "/"` + public + toApp},
		{"each has its own upstream", `path = "/"` + staff + toOther, `path = "/blog"` + plain + toApp},
	} {
		with := func(host string) *config.LiveSettings {
			return applied(t, node, routeList(`name = "broad", `+tt.broad+host, `name = "narrow", `+tt.narrow+onA))
		}
		for _, host := range []string{"", `, host = "*.example"`} {
			got := bypasses(with(host))
			if len(got) == 0 || !strings.Contains(got[0].Cure, "If they are two applications, give broad its own host.") {
				t.Errorf("%s%s: got %q, want the advice to give broad a host", tt.name, host, got)
			}
		}
		if got := bypasses(with(onB)); len(got) != 0 {
			t.Errorf("%s: after the advice, got %q", tt.name, got)
		}
	}
}

func TestBypass_AdviceForARouteThatNeedsItsRules(t *testing.T) {
	t.Parallel()
	const plans, models = `plans = ["p1", "p2"]`, `name = "models", path = "/v1/models", exact = true` + toApp
	node := plainNode(t)
	for _, tt := range []struct{ sold, own, parent string }{
		{"POST", `methods = ["GET"], cost = 0`, ""},
		{"POST", `methods = ["GET"], cost = 0`, `, parent = "app"`},
		{"POST", `methods = ["GET"]`, `, parent = "app"`},
		{"*", `methods = ["GET"], cost = 0`, ""},
	} {
		with := func(rule string) []config.Finding {
			sold := fmt.Sprintf(`%s, rules = [{ methods = [%q], %s }]`, app, tt.sold, plans)
			return bypasses(applied(t, node, twoPlans+routeList(sold, models+tt.parent+", rules = [{ "+rule+" }]")+monthly("q", "routes = ['app']")))
		}
		if got := with(tt.own); len(got) != 1 || !strings.HasPrefix(got[0].Cure, "Add "+plans+" to the rules of models.") {
			t.Errorf("%+v: got %q, want the advice to add the plans", tt, got)
		}
		if got := with(tt.own + ", " + plans); len(got) != 0 {
			t.Errorf("%+v: after the advice, got %q", tt, got)
		}
	}
}

func TestBypass_StaysTheSameFinding(t *testing.T) {
	t.Parallel()
	node := plainNode(t)
	subjects := func(text string) (list []string) {
		for _, f := range bypasses(applied(t, node, text)) {
			list = append(list, f.Subject)
		}
		return slices.Sorted(slices.Values(list))
	}
	quota := monthly("q", "routes = ['admin']")
	before := subjects(routeList(app+plain, admin+staff+onA, export+plain+onA) + quota)
	after := subjects(routeList(export+plain+onA+`, timeout = "5m"`, `path = "/admin/users"`+ofAdmin, admin+staff+onA, app+plain) +
		strings.Replace(quota, "1000000", "2000000", 1))
	if diff := cmp.Diff(before, after); diff != "" || len(before) != 4 {
		t.Errorf("want the same four findings, got %q and this change:\n%s", before, diff)
	}
}

func TestFindings_RulesThatMislead(t *testing.T) {
	t.Parallel()
	const bound = "auth.issuers = [{ issuer = 'https://staff.example', audience = 'api', routes = ['admin'], require = { groups = 'sre' } }]\n"
	const everyKey, headFirst = "but also every API key", "put the rule for HEAD first"
	node := plainNode(t)
	for text, want := range map[string]string{
		bound + routeList(app+plain, admin+plain): everyKey,
		bound + routeList(app+plain, admin+staff): "",
		bound + routeList(admin+`, rules = [{ methods = ["*"], require = [{ iss = "https://staff.example" }, { iss = "sluice" }] }]`): "",
		routeList(app + `, rules = [{ methods = ["GET"] }, { methods = ["HEAD"], anonymous = true }]`):                                headFirst,
		routeList(app + `, rules = [{ methods = ["HEAD"], anonymous = true }, { methods = ["GET"] }]`):                                "",
		routeList(app + `, rules = [{ methods = ["GET", "HEAD"] }]`):                                                                  "",
	} {
		got := fmt.Sprint(config.Check(config.Inputs{Live: applied(t, node, text)}))
		for _, warning := range []string{everyKey, headFirst} {
			if strings.Contains(got, warning) != (warning == want) {
				t.Errorf("%s: got %s, want %q", text, got, want)
			}
		}
	}
}

// BenchmarkBypass runs the search for files of the largest size that can be applied. Each has as many routes of one kind as fit.
func BenchmarkBypass(b *testing.B) {
	const root = `{name="r",path="/",upstream="http://a",rules=[{methods=["*"]}]},`
	const scoped = `rules=[{methods=["*"],scopes=["s:a%d"]}]`
	for name, entry := range map[string]func(i int) string{
		"children": func(i int) string { return fmt.Sprintf(`{path="/%d",parent="r"}`, i) },
		"guards":   func(i int) string { return fmt.Sprintf(`{path="/%d",parent="r",`+scoped+`}`, i, i) },
		"hosts":    func(i int) string { return fmt.Sprintf(`{name="%d",host="h%[1]d",path="/a",parent="r"}`, i) },
		"nested": func(i int) string {
			return fmt.Sprintf(`{name="%d",path="%s",parent="r",`+scoped+`}`, i, strings.Repeat("/a", i+1), i)
		},
		"patterns": func(i int) string {
			return fmt.Sprintf(`{path="`+[]string{"/a%d", "/{x}/b%d", "/{x}/{y}/c%d"}[i%3]+`",parent="r",`+scoped+`}`, i, i)
		},
		// Every route leads around the guard of every other.
		"all pairs": func(i int) string {
			return fmt.Sprintf(`{name="%d",host="h%[1]d",path="/a",parent="r",allowed_networks=["::%[1]d"]}`, i)
		},
	} {
		b.Run(name, func(b *testing.B) {
			text := "routes=[" + root
			for i := 0; len(text)+len(entry(i))+len(",]") <= state.MaxSettingsText; i++ {
				text += entry(i) + ","
			}
			live := applied(b, plainNode(b), text+"]")
			set, err := live.Config.Compile()
			if err != nil {
				b.Fatal(err)
			}
			findings := 0
			for b.Loop() {
				findings = 0
				for range set.Bypasses() {
					findings++
				}
			}
			b.ReportMetric(float64(len(set.Routes())), "routes")
			b.ReportMetric(float64(findings), "findings")
		})
	}
}
