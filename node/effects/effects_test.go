package effects_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/node/config"
	"sluice/node/effects"
)

// load returns live settings over a node's configuration.
func load(tb testing.TB, own, text string) *config.Config {
	tb.Helper()
	path := filepath.Join(tb.TempDir(), "node.toml")
	if err := os.WriteFile(path, []byte(own), 0o600); err != nil {
		tb.Fatal(err)
	}
	node, err := config.LoadUnchecked(path, nil)
	if err != nil {
		tb.Fatal(err)
	}
	live, err := config.WithoutSecrets(node, "settings.toml", text)
	if err != nil {
		tb.Fatalf("%v\n%s", err, text)
	}
	return &live.Config
}

// lines returns the rows that the text shows, in its order.
func lines(rows []effects.Effect) (list []string) {
	rows = slices.DeleteFunc(slices.Clone(rows), func(e effects.Effect) bool { return e.Line == nil })
	slices.SortFunc(rows, func(a, b effects.Effect) int { return a.Line.Order - b.Line.Order })
	for _, e := range rows {
		list = append(list, e.Kind+" "+e.Text)
	}
	return list
}

func compare(tb testing.TB, before, after *config.Config) []effects.Effect {
	tb.Helper()
	rows, err := config.Effects(tb.Context(), before, after)
	if err != nil {
		tb.Fatal(err)
	}
	return rows
}

const (
	open     = "auth.registration = 'open'\n"
	upstream = "upstream = 'http://app'\n"
	anybody  = "rules = [{ methods = ['*'] }]\n"
	// everyAccount is like anybody, but takes the organizations without a plan too.
	everyAccount = "rules = [{ methods = ['*'], plans = ['none'] }]\n"
	public       = "rules = [{ methods = ['*'], anonymous = true }]\n"
	post         = "rules = [{ methods = ['POST'] }]\n"
	app          = "[[routes]]\nname = 'app'\npath = '/'\n" + upstream + anybody
	credits      = "[[limits.policies]]\nname = 'credits'\nalgorithm = 'balance'\nby = ['owner']\n"
	tokens       = credits + "routes = ['r']\ncost_default = 4000\ncost_per_event = 2\n"
	ci           = "[[auth.issuers]]\nissuer = 'https://ci.example'\naudience = 'api'\n"
)

// child returns the route r below app.
func child(path, more string) string {
	return "[[routes]]\nname = 'r'\nparent = 'app'\npath = '" + path + "'\n" + more + "\n"
}

func route(name, path, more string) string {
	return "[[routes]]\nname = '" + name + "'\npath = '" + path + "'\n" + more + "\n"
}

func scoped(scope string) string {
	return "rules = [{ methods = ['*'], scopes = ['" + scope + "'] }]\n"
}

func limit(by string, n int, window, more string) string {
	return fmt.Sprintf("[[limits.policies]]\nname = 'p'\nby = [%s]\nlimit = %d\nwindow = '%s'\n%s\n", by, n, window, more)
}

func chatPrices(input int) string {
	return app + child("/v1/chat/completions", "exact = true\n"+post) + tokens +
		"cost_fields = ['usage.prompt_tokens', 'usage.completion_tokens', 'usage.prompt_tokens_details.cached_tokens']\n" +
		fmt.Sprintf("cost_per_million = [%d, 2000000, -900000]\n", input)
}

// change is a change of the live settings.
type change struct {
	before, after string
	want          []string // for each, a row has all of its parts between "…", in their order
	absent        string   // no row has it
}

func (c *change) check(t *testing.T, rows []effects.Effect) {
	t.Helper()
	got := lines(rows)
	t.Logf("the rows are:\n%s", strings.Join(got, "\n"))
	for _, want := range c.want {
		has := func(line string) bool {
			for part := range strings.SplitSeq(want, "…") {
				var found bool
				if _, line, found = strings.Cut(line, part); !found {
					return false
				}
			}
			return true
		}
		if !slices.ContainsFunc(got, has) {
			t.Errorf("no row has %q", want)
		}
	}
	if c.absent != "" && strings.Contains(strings.Join(got, "\n"), c.absent) {
		t.Errorf("a row has %q", c.absent)
	}
	if c.want == nil && c.absent == "" && got != nil {
		t.Error("want no rows")
	}
}

// kinds is the order on which the command of 0.13.0 relies.
var kinds = []string{"opens", "closes", "changes", "still"}

func run(t *testing.T, cases map[string]change) {
	t.Parallel()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			before, after := load(t, "", c.before), load(t, "", c.after)
			rows := compare(t, before, after)
			c.check(t, rows)
			if !slices.IsSortedFunc(rows, func(a, b effects.Effect) int { return slices.Index(kinds, a.Kind) - slices.Index(kinds, b.Kind) }) {
				t.Error("the rows are not in the order of their kinds")
			}
			if again := compare(t, after, after); len(again) > 0 {
				t.Errorf("the same settings again: got %q, want no rows", lines(again))
			}
		})
	}
}

// Each of these changes has gone wrong in silence for a user.
func TestCompare_MistakesShow(t *testing.T) {
	admin := app + child("/admin", scoped("admin:access"))
	static := "limits.anonymous.limit = 20\n" + app + child("/static", public+"basic_limit = false")
	login := app + child("/login", "credentials = ['x-api-key']\nrules = [{ methods = ['POST'], anonymous = true }]")
	paid := route("api", "/api", upstream+anybody) + credits + "routes = ['api']\n"
	health := app + child("/health", "exact = true\nrules = [{ methods = ['GET'], anonymous = true }]")
	guarded := route("admin", "/api/{version}/admin", upstream+scoped("admin:access"))
	orders := route("orders", "/orders", upstream+
		"rules = [{ methods = ['GET'], scopes = ['orders:read'] }, { methods = ['*'], scopes = ['orders:write'] }]")
	run(t, map[string]change{
		"self_service gains the staff's scope": {
			before: open + admin, after: open + "scopes.self_service = ['admin:access']\n" + admin,
			want: []string{"opens LETS IN: r (/admin) | who, ordinary accounts: now ANYBODY WHO REGISTERS gets in (was: refused"},
		},
		"self_service becomes a wildcard": {
			before: "scopes.self_service = ['notes:*']\n" + admin, after: "scopes.self_service = ['*']\n" + admin,
			want: []string{"opens LETS IN: r (/admin) | who, ordinary accounts: now existing ones get in (was: refused"},
		},
		"a scope locks out signed-in customers": {
			before: app + child("/projects", everyAccount), after: app + child("/projects", scoped("projects:read")),
			want: []string{"closes REFUSES some: r (/projects) | who, ordinary accounts: now refused, because scopes.self_service lacks the scope"},
		},
		"only the basic limit of keys falls": {
			before: app, after: "limits.api_key.limit = 5\n" + app,
			want: []string{"now 5 requests a minute for each key"}, absent: "or user",
		},
		"only the basic limit of users falls": {
			before: app, after: "limits.user.limit = 5\n" + app,
			want: []string{"now 5 requests a minute for each user"}, absent: "key or",
		},
		"a limit by key skips sessions": {
			before: app + child("/export", ""), after: app + child("/export", "") + limit("'key'", 3, "1m", "routes = ['r']"),
			want: []string{
				"closes tighter: r (/export) | limit, p, for your own keys: now 3 requests a minute for each key",
				"still leaves out: r (/export) | limit, p, for your signed-in staff: NOT counted",
			},
		},
		"a webhook refuses its sender's token": {
			before: app, after: app + child("/webhooks/pay", "rules = [{ methods = ['POST'], anonymous = true }]"),
			want: []string{`opens LETS ANYBODY IN: POST at r (/webhooks/pay)…10 requests a minute for each address…Bearer tokens get 401…credentials = ["x-api-key"]`},
		},
		"a higher limit skips visitors": {
			before: static, after: static + limit("'key'", 10000, "1m", "routes = ['r']"),
			want: []string{"still leaves out: r (/static)…for visitors: NOT counted; they get 20 requests a minute for each address…anonymous_limit"},
		},
		"a login limit counts nobody": {
			before: login, after: login + limit("'user'", 2, "1m", "routes = ['r']"), want: []string{"still counts nobody | limit, p: NOBODY"},
		},
		"a login limit skips visitors": {
			before: login, after: login + limit("'address', 'key'", 2, "1m", "routes = ['r']"), want: []string{"still leaves out: POST at r (/login) | limit, p, for visitors: NOT counted"},
		},
		"a monthly plan counts each key": {
			before: app, after: "plans.free = { limit = 20, window = 'month' }\n" + app,
			want: []string{"closes a new plan's limits…with the plan free: 20 requests a month for each key…two keys gets twice as much"},
		},
		"streamed responses pay the default": {
			before: app + child("/v1", post), after: app + child("/v1", post) + tokens + "cost_fields = ['usage.total_tokens']",
			want: []string{
				"closes costs more: POST at r (/v1)…no usage stated: 4,000",
				"the default is paid by streamed Responses, Anthropic and Gemini. token_prices would bill all formats alike.",
			},
		},
		"a price cut makes responses free": {
			before: chatPrices(1000000), after: chatPrices(500000),
			want: []string{
				"opens COSTS LESS: POST at r…now usage.prompt_tokens 500,000…-900,000 for a million (was: usage.prompt_tokens 1,000,000",
				"opens COSTS LESS…NOTHING is paid by chat with 1,000 new and 10,000 cached tokens",
			},
		},
		"a daily cap makes a prepaid path free": {
			before: paid, after: paid + route("img", "/api/img", upstream+anybody) + limit("'owner'", 1000, "day", "routes = ['img']"),
			want: []string{
				"opens COSTS LESS: img (/api/img), which was part of api | pays, credits: now NOTHING (was: 1 a request)",
				"opens COSTS LESS: img…refused for lack of a balance: now no caller (was: your signed-in staff and keys without an owner)",
				"closes tighter: img…1,000 requests a day for each owner",
			}, absent: "LETS IN",
		},
		"a parent's balance closes a health check": {
			before: health, after: health + credits + "routes = ['app']", want: []string{"closes REFUSES some: GET at r (/health) | who, refused for lack of a balance: now visitors…cost = 0"},
		},
		"a child pays as its parent does": {
			before: paid, after: paid + route("refund", "/api/refund", "parent = 'api'"),
			want: []string{"still new route: refund (/api/refund), which was part of api | pays, credits: 1 a request", "credits, refund: none"},
		},
		"another upstream drops a guard": {
			before: guarded, after: guarded + route("v1", "/api/v1", "upstream = 'http://other'\n"+anybody),
			want: []string{
				"opens LETS IN: /api/v1/admin, which now falls to the route v1 | who: now any credential (was: a credential with the scope admin:access)",
				"changes changes: /api/v1/admin…app: now http://other (was: http://app)",
			},
		},
		"another host drops a guard": {
			before: admin, after: admin + route("staging", "/", "host = 'staging.example'\nupstream = 'http://other'\n"+anybody),
			want: []string{"opens LETS IN: staging.example/admin, which now falls to the route staging"},
		},
		"a scope for reading admits writes": {
			before: orders, after: orders + route("bulk", "/orders/bulk", upstream+scoped("orders:read")),
			want: []string{"opens LETS SOME IN…methods other than GET at bulk…now a credential with the scope orders:read (was: a credential with the scope orders:write)"},
		},
		"registration opens": {
			before: app + child("/a", everyAccount), after: open + app + child("/a", everyAccount),
			want: []string{"opens LETS IN: r (/a)…now ANYBODY WHO REGISTERS gets in"}, absent: "app (/)",
		},
		"registration closes": {
			before: open + app + child("/a", everyAccount), after: app + child("/a", everyAccount),
			want: []string{"closes REFUSES some…now existing ones get in (was: ANYBODY WHO REGISTERS gets in)"},
		},
		"a rule admits every account": {
			before: open + app + child("/a", ""), after: open + app + child("/a", everyAccount),
			want: []string{"opens LETS IN: r (/a) | who, ordinary accounts: now ANYBODY WHO REGISTERS gets in (was: refused)"},
		},
		"a new plan lets nobody in yet": {before: app, after: "plans.pro.limit = 600\n" + app, absent: "LETS IN"},
		"a seller's customers share a limit": {
			before: app, after: app + limit("'organization'", 50, "1m", ""), want: []string{"closes tighter…all its customers SHARE"},
		},
		"an issuer's require goes": {
			before: app + ci + "require.owner = 'acme'", after: app + ci,
			want: []string{`opens LETS IN…tokens of https://ci.example: now accepted for the audience api (was: accepted for the audience api, with owner = "acme")`},
		},
		"a place for keys goes": {
			before: app, after: app + "credentials = ['authorization']", want: []string{"closes REFUSES some…read from: now Authorization: Bearer (was: Authorization: Bearer or X-API-Key)"},
		},
		"the public metadata has the limit of documents": {
			before: app + ci, after: app + ci + route("m", "/.well-known/oauth-protected-resource", "rules = [{ methods = ['GET'], anonymous = true }]"),
			want: []string{"opens LETS ANYBODY IN: GET at m…600 requests a minute"}, absent: "10 requests",
		},
	})
}

func TestCompare_PathsThatChangeTheirRoute(t *testing.T) {
	reports := child("/reports", scoped("events:read"))
	site := strings.Replace(app, anybody, public, 1)
	const lost = "opens LETS IN: /reports, which now falls to the route app | who: now any credential (was: a credential with the scope events:read)"
	run(t, map[string]change{
		"moved": {before: app + reports, after: app + child("/analytics", scoped("events:read")), want: []string{
			"moves | r: from /reports to /analytics…keep a route for it",
			"closes REFUSES some: /analytics, which now falls to a moved route",
			lost,
		}},
		"removed": {before: app + child("/v1", ""), after: app, want: []string{"changes moves | r: removed from /v1"}},
		"made exact": {before: app + reports, after: app + reports + "exact = true", want: []string{
			"r: from /reports to /reports (exact)",
			lost,
		}},
		"given a host": {before: app + reports, after: app + reports + "host = 'a.example'", want: []string{
			"r: from /reports to a.example/reports",
			lost,
		}},
		"paid": {
			before: app + child("/a", "") + credits + "routes = ['r']", after: app + child("/b", "") + credits + "routes = ['r']",
			want: []string{"opens COSTS LESS: /a, which now falls to the route app | pays, credits: now NOTHING", "closes costs more: /b, which now falls to a moved route"},
		},
		"all other guards": {
			before: "plans.pro.limit = 100\n" + site +
				child("/a", "allowed_networks = ['10.0.0.0/8']\nrules = [{ methods = ['POST'], plans = ['pro'], environments = ['live'] }]"),
			after: "plans.pro.limit = 100\n" + site,
			want:  []string{"opens LETS ANYBODY IN: /a…a credential in the live environment, with the plan pro, from 10.0.0.0/8"},
		},
		"renamed":       {before: app + reports, after: app + strings.Replace(reports, "'r'", "'s'", 1), want: []string{"r: now named s"}, absent: "opens"},
		"widened":       {before: app + child("/reports/old", scoped("events:read")), after: app + reports, absent: "opens"},
		"no route left": {before: app, after: strings.Replace(app, "'/'", "'/app'", 1), want: []string{"closes REFUSES all: /, which now falls to no route | who: now nobody (404)"}, absent: "opens"},
		"widened to paths without a route": {
			before: route("r", "/a", upstream+anybody), after: route("r", "/", upstream+anybody),
			want: []string{"opens LETS IN: r (/) | who: now any credential (was: nobody (404)"},
		},
		"methods stop": {
			before: app, after: app + child("/login", "rules = [{ methods = ['POST'], anonymous = true }]"),
			want: []string{"closes REFUSES all: methods other than POST at r (/login)…now nobody (405), because the route has no rule for the method"},
		},
		"a named method stops": {
			before: strings.Replace(app, "'*'", "'GET', 'PURGE'", 1), after: strings.Replace(app, "'*'", "'GET', 'PURGE'", 1) + child("/a", "rules = [{ methods = ['GET'] }]"),
			want: []string{"closes REFUSES all: PURGE at r (/a)…405"},
		},
		"moved without its guard": {
			before: app + reports, after: app + child("/analytics", ""),
			want: []string{"opens LETS IN: …r (/analytics) | who: now any credential (was: a credential with the scope events:read)"},
		},
		"moved onto a guarded path": {
			before: app + reports + route("blog", "/blog", upstream+public), after: app + reports + route("blog", "/reports/blog", upstream+public),
			want: []string{"opens LETS ANYBODY IN: /reports/blog, which now falls to a moved route"},
		},
		"only the order": {before: app + reports, after: reports + app},
	})
}

func TestCompare_Visitors(t *testing.T) {
	const shared = "10 requests a minute for each address (shared by routes without an anonymous_limit)"
	guarded, health := route("r", "/health", upstream+anybody), route("r", "/health", upstream+public)
	const office = "limits.exempt_networks = ['10.0.0.0/8']\n"
	run(t, map[string]change{
		"added":              {after: health, want: []string{"opens LETS ANYBODY IN: r (/health) | who: now anybody, with " + shared}},
		"opened":             {before: guarded, after: health, want: []string{shared + "…(was: any credential)…Bearer tokens get 401"}},
		"with its own limit": {after: health + "anonymous_limit.limit = 10", want: []string{"10 requests a minute for each address"}, absent: shared},
		"own tokens pass":    {before: guarded, after: health + "credentials = ['x-api-key']", absent: "Bearer"},
		"exempt networks":    {before: office, after: office + health + "allowed_networks = ['10.1.0.0/16']", want: []string{"from 10.1.0.0/16"}, absent: shared},
		"a wider network": {
			before: "limits.exempt_networks = ['10.0.0.0/16']", after: "limits.exempt_networks = ['10.0.0.0/16']\n" + health + "allowed_networks = ['10.0.0.0/8']",
			want: []string{shared},
		},
		"an unchanged exemption": {
			before: office + health, after: office + health + limit("'address'", 20, "1h", ""),
			want: []string{"p, for everybody from outside 10.0.0.0/8: now 20 requests an hour", "p, for everybody from 10.0.0.0/8: NOT counted"},
		},
		"an exemption": {before: health, after: office + health, want: []string{"opens looser: r (/health) | limit, basic limit, for visitors from 10.0.0.0/8: now none"}},
	})
}

func TestCompare_CallersThatDoNotPay(t *testing.T) {
	const plans = "plans.pro.limit = 100\n"
	sold := app + credits
	tiers := app + limit("'owner'", 1000, "month", "plan_limits.pro = 9000")
	volume := app + limit("'owner'", 1000, "month", "plans = ['pro']")
	run(t, map[string]change{
		"test keys":  {before: sold, after: sold + "environments = ['live']", want: []string{"opens COSTS LESS…keys in the test environment: now NOTHING"}},
		"methods":    {before: sold, after: sold + "methods = ['POST']", want: []string{"opens COSTS LESS: methods other than POST at app (/)…now NOTHING"}},
		"a new plan": {before: plans + volume, after: "plans.trial.limit = 100\n" + plans + volume, want: []string{"opens FREE for some…with the plan trial): NOTHING, while others spend p"}},
		"an issuer": {
			before: plans + volume, after: plans + volume + ci, want: []string{"opens FREE for some…for tokens of https://ci.example: NOTHING"},
		},
		"a seller's issuer": {
			before: plans + volume, after: plans + volume + ci + "seller = 'org_1'\nclaims.owner = 'c'",
			want: []string{"FREE for some…tokens of https://ci.example without the plan pro: NOTHING"},
		},
		"a plan without a quota of its own": {
			before: plans + tiers, after: "plans.team.limit = 100\n" + plans + tiers,
			want: []string{"still a new plan's limits…with the plan team): 1,000 requests a month for each owner, as without a plan: it has no value in plan_limits"}, absent: "looser",
		},
		"a listed plan":  {before: plans + tiers, after: "plans.team.limit = 100\n" + plans + tiers + "plan_limits.team = 5", absent: "no value"},
		"a renamed plan": {before: plans + tiers, after: "plans.top = { limit = 100, original_name = 'pro' }\n" + strings.Replace(tiers, ".pro", ".top", 1), absent: "|"},
		"a new quota":    {before: plans + app, after: plans + volume, want: []string{"still leaves out…keys without an owner…: NOT counted"}},
	})
}

func TestCompare_SeveralAudiences(t *testing.T) {
	two := strings.Replace(ci, "'api'", "['api', 'mcp']", 1)
	web := strings.ReplaceAll(ci, "ci.", "web.")
	b := func(require string) string {
		return route("b", "/b", upstream+"rules = [{ methods = ['*']"+require+" }]")
	}
	const onlyCI = ", require.iss = 'https://ci.example'"
	run(t, map[string]change{
		"two audiences": {before: b(""), after: b("") + two, want: []string{"opens LETS IN: b (/b)…now accepted for the audience api; or mcp (was: refused)"}},
		"two issuers":   {before: b("") + ci, after: b("") + ci + web, want: []string{"tokens of https://web.example: now accepted"}, absent: "ci.example"},
		"required": {
			before: ci + web, after: b(onlyCI) + ci + web,
			want: []string{"now only an issuer's token", "tokens of https://ci.example: accepted"}, absent: "web.example",
		},
		"another group": {
			before: b(onlyCI+", require.groups = 'sre'") + ci, after: b(onlyCI+", require.groups = ['sre', 'all']") + ci,
			want: []string{`opens LETS IN…now accepted for the audience api, and with groups = "all" or groups = "sre" (was: …with groups = "sre")`},
		},
	})
}

func TestCompare_Who(t *testing.T) {
	const plans, own = "plans = { free.limit = 9, pro.limit = 9 }\n", "scopes.self_service = ['*']\n"
	two := func(more string) string {
		return plans + route("a", "/a", upstream+more+scoped("a:read")) + route("b", "/b", upstream+more+scoped("b:read"))
	}
	blocked := func(limits string) string { return plans + app + limit("'key'", 9, "1m", limits) }
	site := route("r", "/", upstream+"credentials = ['x-api-key']\n"+public) + ci
	guard := route("r", "/", upstream+"credentials = ['scheme:Bearer']\n"+anybody)
	run(t, map[string]change{
		"one need changes": {
			before: two("allowed_networks = ['10.0.0.0/8']\n"), after: two(""),
			want: []string{"opens LETS IN: a and b | who, network: now any (was: from 10.0.0.0/8)"}, absent: "a:read",
		},
		"a need goes beside another change": {
			before: two("allowed_networks = ['10.0.0.0/8']\n"), after: strings.Replace(two(""), "a:read", "a:list", 1),
			want: []string{"a (/a) | who: now a credential with the scope a:list, ANY network (was: a credential with the scope a:read, from 10.0.0.0/8)"},
		},
		"customers' viewers": {
			before: own + app + child("/a", scoped("a:read")), after: own + app + child("/a", scoped("a:write")),
			want: []string{"closes REFUSES some: r (/a) | who, roles of signed-in users: now all but viewer (was: all)"},
		},
		"strangers pass a new guard": {
			before: open + own + app + child("/a", everyAccount), after: open + own + app + child("/a", scoped("a:read")),
			want: []string{"still REFUSES some: r (/a) | who, ordinary accounts: ANYBODY WHO REGISTERS gets in"},
		},
		"alternatives": {
			before: blocked(""), after: blocked("environments = ['test']\nplan_limits.free = 0"),
			want: []string{"closes REFUSES some: app (/) | who: now a credential in the live environment; or a credential without the plan free (was: any credential)"},
		},
		"no line explains it": {
			before: app + limit("'user'", 9, "1m", "") + ci, after: plans + app + limit("'user'", 9, "1m", "plan_limits.free = 0") + ci,
			want: []string{"closes REFUSES some: app (/) | who, for signed-in users with the plan free: now refused (was: admitted)"},
		},
		"a guard takes the application's token": {
			before: site, after: guard + ci, want: []string{"app, issuer's token: now removed (see forward_token) (was: passed on)"}, absent: "opens",
		},
		"a site without owners hears of none": {before: site, after: guard + ci, absent: "owner"},
		"forward_token goes": {
			before: guard + "forward_token = true\n" + ci, after: guard + ci,
			want: []string{"changes changes: r (/) | app, issuer's token: now removed (see forward_token) (was: passed on)"}, absent: "do not show",
		},
		"a public route stops reading keys": {
			before: site, after: strings.Replace(site, "['x-api-key']", "[]", 1),
			want: []string{"opens…read from: now nowhere (was: X-API-Key)…count as visitors"}, absent: "limit,",
		},
		"a seller's issuer loses its seller": {
			before: plans + app + ci + "seller = 'org_1'\nclaims.owner = 'c'", after: plans + app + ci,
			want: []string{"opens looser: app (/) | limit, basic limit, for tokens of https://ci.example with a plan: now 100…(was: 9 requests"}, absent: "closes",
		},
	})
}

func TestCompare_NamesWhatNoCardShows(t *testing.T) {
	const unseen = "The cards do not show the change of "
	run(t, map[string]change{
		"a claim": {before: app + ci + "claims.user = 'a'", after: app + ci + "claims.user = 'b'", want: []string{unseen + "claims.user. Check its value above."}},
		"beside a line": {
			before: app, after: "limits.api_key.limit = 5\n" + app + "forward_preflights = true",
			want: []string{unseen + "forward_preflights.", "closes tighter…now 5 requests"},
		},
		"another limit": {before: app, after: "limits.documents.limit = 5\n" + app, want: []string{unseen + "limits.documents.limit."}},
		"sign-ins": {
			before: app, after: "limits.sign_in.limit = 5\n" + app,
			want: []string{"limits.sign_in counts sign-ins at Sluice's own endpoints…nothing at your routes"}, absent: unseen,
		},
		"concurrent requests": {before: app, after: app + "max_requests = 2", want: []string{"max_requests counts…for each upstream on each node"}},
		"beside a new name": {
			before: app, after: strings.Replace(app, "'app'", "'site'", 1) + "forward_preflights = true",
			want: []string{unseen + "forward_preflights."}, absent: "max_requests",
		},
		"a timeout is no news": {before: app, after: app + "timeout = '5s'"},
	})
}

func TestCompare_EachFieldOfAPriceChangesALine(t *testing.T) {
	prices := app + child("/v1", post) + credits + `routes = ['r']
refund = ['5xx']
hold = 4000
hold_per_kib = 250
cost_default = 60000
cost_per_event = 20
token_prices = { input = 3000, cached_input = 300, cache_write = 3750, output = 15000 }
cost_fields = ['usage.searches']
cost_per_million = [7000]
prices = [
  { tags = ['small*'], token_prices = { input = 100, output = 400 }, cost_default = 900, cost_per_event = 5 },
  { tags = ['flat'], cost = 77 },
]
`
	cases := map[string]change{}
	for _, c := range [][3]string{
		{"refund = ['5xx']", "", "closes costs more…refund: now none: a failed request without usage pays 1 (was: after 5xx; another failed request without usage pays 1)"},
		{"['5xx']", "['4xx', '5xx']", "opens COSTS LESS…refund: now after 4xx or 5xx (was: after 5xx;"},
		{"['5xx']", "['502', '503']", "closes costs more…refund: now after 502 or 503"},
		{"['5xx']", "['5xx', '503']", "changes changes…refund: now after 5xx or 503"},
		{"hold = 4000", "hold = 4000000", "closes tighter…hold: now 4,000,000…(was: 4,000,"},
		{"kib = 250", "kib = 25", "opens looser…hold: now…25 for each KiB…(was: …250 for each KiB"},
		{"= 60000", "= 600000", "closes costs more…models without a row, no usage stated: now 600,000 (was: 60,000)"},
		{"event = 20", "event = 2", "opens COSTS LESS…models without a row, unfinished stream: now 2 for each event (was: 20 for each event)"},
		{"input = 3000", "input = 3001", "closes costs more…models without a row: now input 3,001,"},
		{"cached_input = 300", "cached_input = 30", "opens COSTS LESS…now input 3,000, cached_input 30,"},
		{"write = 3750", "write = 375", "opens COSTS LESS…cache_write 375,…(was: …cache_write 3,750"},
		{"output = 15000", "output = 1500", "opens COSTS LESS…output 1,500 for a million tokens"},
		{"usage.searches", "usage.fetches", "surcharges: now usage.fetches 7,000 for a million (was: usage.searches 7,000"},
		{"[7000]", "[700]", "opens COSTS LESS…surcharges: now usage.searches 700 for"},
		{"input = 100, output = 400", "input = 400, output = 100", "opens COSTS LESS in part…model small*: now input 400, output 100 for"},
		{"= 900", "= 90", "opens COSTS LESS…model small*, no usage stated: now 90 (was: 900)"},
		{"event = 5", "event = 6", "closes costs more…model small*, unfinished stream: now 6 for each event"},
		{"cost = 77", "cost = 7", "opens COSTS LESS…model flat: now 7 a request (was: 77 a request)"},
		{"'flat'", "'level'", "model flat: now input 3,000…(was: 77 a request)"},
	} {
		cases[c[0]+" becomes "+c[1]] = change{before: prices, after: strings.Replace(prices, c[0], c[1], 1), want: c[2:], absent: "do not show"}
	}
	run(t, cases)
}

func TestCompare_SaysWhatIsCountedAndMatched(t *testing.T) {
	routes := app + child("/v1", post)
	const sheet = "token_prices = { input = 3000000, output = 15000000 }\n"
	daily := func(rules, more string) string {
		return app + child("/v1", rules) + limit("'owner'", 5000000, "day", "routes = ['r']\n"+more)
	}
	const heavy = "rules = [{ methods = ['POST'], cost = 5 }]"
	row := func(tag string) string {
		return "prices = [{ tags = ['" + tag + "'], token_prices = { input = 1, output = 1 } }]"
	}
	run(t, map[string]change{
		"a limit without prices": {before: routes, after: daily(post, ""), want: []string{"now 5,000,000 requests a day for each owner"}},
		"a route's cost": {before: app + child("/v1", heavy), after: daily(heavy, ""), want: []string{
			"now 5,000,000 units a day",
			"5 a request",
		}, absent: "requests a day"},
		"token prices": {before: routes, after: daily(post, sheet), want: []string{"now 5,000,000 units a day"}, absent: "requests a day"},
		"a rate loses its prices": {
			before: routes + limit("'key'", 9000, "1m", "routes = ['r']\ncost_header = 'X-Cost'"), after: routes + limit("'key'", 9000, "1m", "routes = ['r']"),
			want: []string{"opens COSTS LESS…p: now 1 a request (was: what the header X-Cost states)"},
		},
		"a whole tag": {before: routes, after: routes + tokens + sheet + row("small"), want: []string{"model small: input 1, output 1…must match exactly, without a date"}},
		"a prefix":    {before: routes, after: routes + tokens + sheet + row("small*"), want: []string{"model small*"}, absent: "exactly"},
		"the model as tag_field": {
			before: routes, after: app + child("/v1", post+"tag_field = 'model'") + tokens + sheet + row("small"),
			want: []string{"model small: input 1, output 1 for a million tokens"},
		},
	})
}

func TestTable(t *testing.T) {
	t.Parallel()
	routes := []string{
		route("api", "/api", upstream+"rules = [{ methods = ['GET'], anonymous = true, cost = 0 }, { methods = ['*'], scopes = ['api:write'] }]"),
		route("staff", "/staff", upstream+"allowed_networks = ['10.0.0.0/8']\n"+scoped("staff:use")),
	}
	const head, policy = "plans.pro.limit = 600\n", credits + "routes = ['api']\n"
	got := lines(compare(t, nil, load(t, "", head+routes[0]+routes[1]+policy)))
	const visitors = "10 requests a minute for each address (shared by routes without an anonymous_limit)"
	const free = "nothing, because no quota or balance counts the request"
	const api, writes, staff = "admits api  /api | ", ", methods other than GET", "admits staff  /staff | "
	const accounts, roles = "ordinary accounts: refused, because scopes.self_service lacks the scope", "roles of signed-in users: all but viewer"
	want := []string{
		"admits basic limits | limit, basic limit, for callers with the plan pro: 600 requests a minute for each key or user",
		"admits basic limits | limit, basic limit, for callers without the plan pro: 100 requests a minute for each key or user",
		"admits basic limits | limit, basic limit, for visitors: " + visitors,
		api + "who, GET: anybody",
		api + "who" + writes + ": a credential with the scope api:write",
		api + "who" + writes + ", " + accounts,
		api + "who" + writes + ", " + roles,
		api + "who" + writes + ", refused for lack of a balance: your signed-in staff and keys without an owner",
		api + "limit, GET, basic limit, for visitors: " + visitors,
		api + "pays, GET: " + free,
		api + "pays" + writes + ", credits: 1 a request",
		api + "pays" + writes + ", credits, refund: none: failed requests pay too",
		api + "pays" + writes + ", credits, balance: one balance for each owner",
		api + "app: http://app",
		staff + "who: a credential with the scope staff:use, from 10.0.0.0/8",
		staff + "who, " + accounts,
		staff + "who, " + roles,
		staff + "pays: " + free,
		staff + "app: http://app",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(got, lines(compare(t, nil, load(t, "", head+routes[1]+routes[0]+policy)))); diff != "" {
		t.Errorf("the order of the routes changes the table:\n%s", diff)
	}
}

// largeFile returns settings with n routes, three plans, an issuer, a quota and a balance.
func largeFile(n int) string {
	text := "plans.free.limit = 50\nplans.pro.limit = 600\nplans.team.limit = 6000\n" + app
	for i := range n - 1 {
		text += fmt.Sprintf("[[routes]]\nname = 'r%d'\nparent = 'app'\npath = '/v1/things%[1]d'\n"+
			"rules = [{ methods = ['GET'], scopes = ['things:read'] }, { methods = ['*'], scopes = ['things:write'] }]\n", i)
	}
	return text + ci + credits + "routes = ['r1', 'r2']\n" + limit("'owner'", 1000, "month", "plan_limits.pro = 9000")
}

func BenchmarkCompare(b *testing.B) {
	text := largeFile(200)
	before := load(b, "", text)
	for name, changed := range map[string]string{
		"one_route":  strings.Replace(text, "'things:write'", "'things:read'", 1),
		"all_routes": strings.Replace(text, "limit = 1000", "limit = 2000", 1),
	} {
		after := load(b, "", changed)
		b.Run("routes=200/change="+name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if len(compare(b, before, after)) == 0 {
					b.Fatal("no rows")
				}
			}
		})
	}
}

// endsAfter is a context that ends once it has been asked some times.
type endsAfter struct {
	context.Context
	left int
}

func (c *endsAfter) Err() error {
	if c.left--; c.left < 0 {
		return context.DeadlineExceeded
	}
	return nil
}

func TestCompare_WithoutTimeTheChangedRoutesComeFirst(t *testing.T) {
	t.Parallel()
	text := largeFile(10)
	last := strings.LastIndex(text, "'things:write'")
	before, after := load(t, "", text), load(t, "", text[:last]+strings.Replace(text[last:], "write", "read", 1))
	const plenty = 1 << 30
	whole := &endsAfter{t.Context(), plenty}
	want, _ := config.Effects(whole, before, after)
	needed := plenty - whole.left
	for _, left := range []int{0, needed - 20} { // each of the ten routes has three requests
		got, err := config.Effects(&endsAfter{t.Context(), left}, before, after)
		if !errors.Is(err, context.DeadlineExceeded) || got == nil {
			t.Fatalf("got %v and %v, want a list and the context's error", got, err)
		}
		if diff := cmp.Diff(lines(want), lines(got)); left > 0 && (diff != "" || len(want) == 0) {
			t.Errorf("want the rows of the changed route (-want +got):\n%s", diff)
		}
	}
}

func TestCompare_KindsOfLimits(t *testing.T) {
	const slots = "[[limits.policies]]\nname = 'p'\nby = ['owner']\nalgorithm = 'slots'\nlimit = %d\n"
	costs := func(n int) string {
		return app + child("/x", fmt.Sprintf("rules = [{ methods = ['*'], cost = %d }]", n))
	}
	run(t, map[string]change{
		"more at once": {
			before: app + fmt.Sprintf(slots, 2), after: app + fmt.Sprintf(slots, 3),
			want: []string{"opens looser…now 3 requests at once for each owner (was: 2 requests at once"},
		},
		"a shorter window": {
			before: app + limit("'key'", 5, "5m", ""), after: app + limit("'key'", 5, "10s", ""),
			want: []string{"opens looser…now 5 requests in 10s for each key (was: 5 requests in 5m"},
		},
		"a larger burst": {
			before: app + limit("'key'", 5, "1m", "algorithm = 'token_bucket'\nburst = 5"),
			after:  app + limit("'key'", 5, "1m", "algorithm = 'token_bucket'\nburst = 50"),
			want:   []string{"opens looser…(in bursts of 50)…(was: 5 requests a minute (in bursts of 5)"},
		},
		"another algorithm": {
			before: app + limit("'key'", 5, "1m", "algorithm = 'fixed_window'"), after: app + limit("'key'", 5, "1m", "algorithm = 'sliding_window'"),
			want: []string{"now 5 requests a minute for each key, in a sliding window (was: 5 requests a minute for each key, in fixed windows)"},
		},
		"another time zone": {
			before: app + limit("'key'", 5, "month", ""), after: app + limit("'key'", 5, "month", "time_zone = 'Asia/Tokyo'"),
			want: []string{"now 5 requests a month for each key, by the calendar of…Asia/Tokyo…(was: "},
		},
		"one counter for all": {
			before: app + limit("'key', 'route'", 5, "1m", ""), after: app + limit("'route'", 5, "1m", ""),
			want: []string{"closes tighter…now 5 requests a minute for ALL callers together (was: 5 requests a minute for each combination of"},
		},
		"a request counts less": {before: costs(5), after: costs(2), want: []string{"opens looser: r (/x) | limit, units that a request counts: now 2 (was: 5)"}},
		"a limit becomes a balance": {
			before: app + strings.Replace(limit("'owner'", 5, "month", ""), "'p'", "'credits'", 1), after: app + credits,
			want: []string{"opens looser…now not counted (was: 5 requests a month for each owner)", "closes costs more…now 1 a request (was: nothing)"}, absent: "LESS",
		},
	})
}
