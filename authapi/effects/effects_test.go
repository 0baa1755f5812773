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

	"sluice/authapi/effects"
	"sluice/node/config"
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

func lines(rows []effects.Effect) (list []string) {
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
	edition  = "edition = 2027\n"
	open     = "auth.registration = 'open'\n"
	upstream = "upstream = 'http://app'\n"
	anybody  = "rules = [{ methods = ['*'] }]\n"
	public   = "rules = [{ methods = ['*'], anonymous = true }]\n"
	post     = "rules = [{ methods = ['POST'] }]\n"
	app      = "[[routes]]\nname = 'app'\npath = '/'\n" + upstream + anybody
	credits  = "[[limits.policies]]\nname = 'credits'\nalgorithm = 'balance'\nby = ['owner']\n"
	tokens   = credits + "routes = ['r']\ncost_default = 4000\ncost_per_event = 2\n"
	ci       = "[[auth.issuers]]\nissuer = 'https://ci.example'\naudience = 'api'\n"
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

// change is a change of the live settings on a node with the edition.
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

func run(t *testing.T, cases map[string]change) {
	t.Parallel()
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			before, after := load(t, edition, c.before), load(t, edition, c.after)
			c.check(t, compare(t, before, after))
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
			want: []string{"opens /admin, all methods: anybody who registers now gets in (was: 403)"},
		},
		"self_service becomes a wildcard": {
			before: "scopes.self_service = ['notes:*']\n" + admin, after: "scopes.self_service = ['*']\n" + admin,
			want: []string{"opens /admin, all methods: signed-in ordinary accounts…now get in (was: 403)"},
		},
		"a scope locks out signed-in customers": {
			before: app + child("/projects", ""), after: app + child("/projects", scoped("projects:read")),
			want: []string{"closes /projects, all methods: ordinary accounts now get 403 (was: admitted), because scopes.self_service lacks the scope"},
		},
		"a limit by key skips sessions": {
			before: app + child("/export", ""), after: app + child("/export", "") + limit("'key'", 3, "1m", "routes = ['r']"),
			want: []string{
				`closes /export, all methods: keys now get 3 requests a minute for each key under "p"`,
				`still /export, all methods: signed-in users are NOT counted by "p", and get 100 a minute`,
			},
		},
		"a webhook refuses its sender's token": {
			before: app, after: app + child("/webhooks/pay", "rules = [{ methods = ['POST'], anonymous = true }]"),
			want: []string{
				"opens POST /webhooks/pay: visitors now get in (was: 401), and get 10 a minute for each address",
				`still POST /webhooks/pay: requests with the application's own Bearer token get 401…credentials = ["x-api-key"]`,
			},
		},
		"a higher limit skips visitors": {
			before: static, after: static + limit("'key'", 10000, "1m", "routes = ['r']"),
			want: []string{`still /static, all methods: visitors are NOT counted by "p", and get 20 a minute for each address…anonymous_limit`},
		},
		"a login limit counts nobody": {
			before: login, after: login + limit("'user'", 2, "1m", "routes = ['r']"), want: []string{`still the policy "p" counts NOBODY`},
		},
		"a login limit skips visitors": {
			before: login, after: login + limit("'address', 'key'", 2, "1m", "routes = ['r']"), want: []string{`still POST /login: …visitors…NOT counted by "p"`},
		},
		"a monthly plan counts each key": {
			before: app, after: "plans.free = { limit = 20, window = 'month' }\n" + app,
			want: []string{`closes…with the new plan "free" now get…20 a month for each key…two keys gets 40`},
		},
		"streamed responses pay the default": {
			before: app + child("/v1", post), after: app + child("/v1", post) + tokens + "cost_fields = ['usage.total_tokens']",
			want: []string{"closes POST /v1: …2,000 for 1,000 input and 1,000 output tokens in chat or unstreamed Responses; " +
				"the default of 4,000 for those tokens in streamed Responses, Anthropic or Gemini"},
		},
		"a price cut makes responses free": {
			before: chatPrices(1000000), after: chatPrices(500000),
			want: []string{"opens POST /v1/chat/completions (exact): …2,500 (was: 3,000) for 1,000 input and 1,000 output tokens; " +
				"NOTHING (was: 4,000) with 10,000 cached tokens"},
		},
		"a daily cap makes a prepaid path free": {
			before: paid, after: paid + route("img", "/api/img", upstream+anybody) + limit("'owner'", 1000, "day", "routes = ['img']"),
			want: []string{`opens /api/img, all methods: customers' keys and ordinary accounts now pay NOTHING (was: 1 from "credits"), and get 1,000 requests a day for each owner` +
				`…the route is now "img" (was: "api")`},
		},
		"a parent's balance closes a health check": {
			before: health, after: health + credits + "routes = ['app']", want: []string{"closes…/health…visitors…now get 402…cost = 0"},
		},
		"a child pays as its parent does": {
			before: paid, after: paid + route("refund", "/api/refund", "parent = 'api'"),
			want: []string{`still /api/refund, all methods: customers' keys and ordinary accounts pay 1 from "credits", as at the route "api"`},
		},
		"another upstream drops a guard": {
			before: guarded, after: guarded + route("v1", "/api/v1", "upstream = 'http://other'\n"+anybody),
			want: []string{"opens /api/v1/admin, all methods: …now get in (was: 403)…requests now go to http://other"},
		},
		"another host drops a guard": {
			before: admin, after: admin + route("staging", "/", "host = 'staging.example'\nupstream = 'http://other'\n"+anybody),
			want: []string{"opens staging.example/admin, all methods: …now get in (was: 403)"},
		},
		"a scope for reading admits writes": {
			before: orders, after: orders + route("bulk", "/orders/bulk", upstream+scoped("orders:read")),
			want: []string{`opens /orders/bulk, all methods but GET: …with only the scope "orders:read" now get in (was: 403)`},
		},
		"registration opens": {before: app, after: open + app, want: []string{"opens…anybody who registers now gets in"}},
		"a seller's customers share a limit": {
			before: app, after: app + limit("'organization'", 50, "1m", ""), want: []string{"closes…seller's customers SHARE"},
		},
		"an issuer's require goes": {
			before: app + ci + "require.owner = 'acme'", after: app + ci,
			want: []string{`opens…tokens of https://ci.example without the claims owner = "acme" now get in (was: 401)`},
		},
		"a place for keys goes": {
			before: app, after: app + "credentials = ['authorization']", want: []string{"closes…keys using X-API-Key now get 401"},
		},
		"the public metadata has the limit of documents": {
			before: app + ci, after: app + ci + route("m", "/.well-known/oauth-protected-resource", "rules = [{ methods = ['GET'], anonymous = true }]"),
			want: []string{"opens GET /.well-known/oauth-protected-resource: visitors…600 a minute"}, absent: "10 a minute",
		},
	})
}

func TestCompare_TheEdition(t *testing.T) {
	t.Parallel()
	const own = "auth.forwarded_metadata = ['tier']\n"
	text := app + child("/v1/responses", "exact = true\n"+post) +
		strings.Replace(tokens, "'owner'", "'organization'", 1) + "cost_fields = ['usage.total_tokens|response.usage.total_tokens']"
	c := change{want: []string{
		"closes POST /v1/responses (exact): …the default of 4,000 (was: 20) for a stream of 10 events that states no usage",
		"ordinary accounts' keys now reach the application with the organization as the owner (was: no owner), and pass no metadata on",
	}}
	c.check(t, compare(t, load(t, own, text), load(t, edition+own, text)))
}

func TestCompare_LimitsThatAreNeverReached(t *testing.T) {
	const pro, never = "plans.pro.limit = 2000\n", "NEVER"
	site := route("r", "/in", upstream+public)
	with := func(settings, policy, want, absent string) change {
		c := change{before: settings, after: settings + policy, absent: absent}
		if want != "" {
			c.want = []string{want}
		}
		return c
	}
	bucket := func(rate, burst int) string {
		return limit("'key'", rate, "1s", fmt.Sprintf("algorithm = 'token_bucket'\nburst = %d", burst))
	}
	key, address := limit("'key'", 1000, "1m", ""), limit("'address'", 1000, "1m", "routes = ['r']")
	run(t, map[string]change{
		"by key":             with(app, key, "keys now get 1,000 requests a minute…NEVER reach that: the basic limit of 100 a minute…basic_limit = false", ""),
		"without routes":     with("", key, "checks without a route: keys…NEVER", ""),
		"a large burst":      with(app, bucket(2, 150), "bursts of 150…NEVER", ""),
		"a small burst":      with(app, bucket(2, 50), "", never),
		"a slow bucket":      with(app, bucket(1, 150), "", never),
		"a plan reaches it":  with(pro+app, key, "keys without the plan \"pro\"…NEVER", "2,000 a minute refuses"),
		"a plan's own limit": with(pro+app, key+"plan_limits.pro = 3000", "3,000 requests a minute…NEVER…2,000 a minute", ""),
		"shadow":             with(app, key+"shadow = true", "is a shadow policy", never),
		"daily":              with(app, limit("'key'", 1000, "day", ""), "", never),
		"by user":            with(app, limit("'user'", 1000, "5m", ""), "signed-in users…1,000 requests in 5m…NEVER", ""),
		"by organization":    with(app, limit("'organization'", 1000, "1m", ""), "", never),
		"anonymous layer":    with("", limit("'address'", 1000, "1m", "layers = ['anonymous']"), "visitors…NEVER…10 a minute", ""),
		"by address":         with(site, address, "visitors…NEVER…10 a minute refuses first…anonymous_limit", ""),
		"the route's limit":  with(site+"anonymous_limit.limit = 50\n", address, "NEVER…50 a minute", ""),
		"a high route limit": with(site+"anonymous_limit.limit = 1000\n", address, "", never),
	})
}

func TestCompare_PathsThatChangeTheirRoute(t *testing.T) {
	reports := child("/reports", scoped("events:read"))
	site := strings.Replace(app, anybody, public, 1)
	const lost = `now get in (was: 403); the route is now "app" (was: "r"); if the application still serves this path, keep a route like "r"`
	run(t, map[string]change{
		"moved":        {before: app + reports, after: app + child("/analytics", scoped("events:read")), want: []string{"opens /reports, all…" + lost}},
		"removed":      {before: app + child("/v1", ""), after: app, want: []string{`changes /v1, all methods: the route is now "app" (was: "r")`}},
		"made exact":   {before: app + reports, after: app + reports + "exact = true", want: []string{"opens /reports except /reports (exact)…" + lost}},
		"given a host": {before: app + reports, after: app + reports + "host = 'a.example'", want: []string{"opens /reports except a.example/reports…" + lost}},
		"paid": {
			before: app + child("/a", "") + credits + "routes = ['r']", after: app + child("/b", "") + credits + "routes = ['r']",
			want: []string{"opens /a, all…pay NOTHING…keep a route like", `closes /b, all…pay 1 from "credits"`},
		},
		"all other guards": {
			before: "plans.pro.limit = 100\n" + site +
				child("/a", "allowed_networks = ['10.0.0.0/8']\nrules = [{ methods = ['POST'], plans = ['pro'], environments = ['live'] }]"),
			after: "plans.pro.limit = 100\n" + site,
			want:  []string{"opens POST /a: visitors from 10.0.0.0/8 now get in (was: 401)", "opens POST /a: …outside 10.0.0.0/8", `without the plan "pro"`, "test keys"},
		},
		"renamed":       {before: app + reports, after: app + strings.Replace(reports, "'r'", "'s'", 1), want: []string{`the route is now "s"`}, absent: "opens"},
		"widened":       {before: app + child("/reports/old", scoped("events:read")), after: app + reports, absent: "opens"},
		"no route left": {before: app, after: strings.Replace(app, "'/'", "'/app'", 1), want: []string{"closes every path except /app…404"}, absent: "opens"},
		"methods stop": {
			before: app, after: app + child("/login", "rules = [{ methods = ['POST'], anonymous = true }]"),
			want: []string{"closes /login, all methods but POST: everybody with a credential now gets 405 (was: admitted), because the route has no rule for the method"},
		},
		"a named method stops": {
			before: strings.Replace(app, "'*'", "'GET', 'PURGE'", 1), after: strings.Replace(app, "'*'", "'GET', 'PURGE'", 1) + child("/a", "rules = [{ methods = ['GET'] }]"),
			want: []string{"closes PURGE /a: …405"},
		},
		"only the order": {before: app + reports, after: reports + app},
	})
}

func TestCompare_Visitors(t *testing.T) {
	const shared = "10 a minute for each address (shared by all routes without an anonymous_limit)"
	guarded, health := route("r", "/health", upstream+anybody), route("r", "/health", upstream+public)
	const office = "limits.exempt_networks = ['10.0.0.0/8']\n"
	run(t, map[string]change{
		"added":              {after: health, want: []string{"opens /health…visitors…" + shared}},
		"opened":             {before: guarded, after: health, want: []string{"visitors now get in (was: 401)…" + shared, "still…Bearer token get 401"}},
		"with its own limit": {after: health + "anonymous_limit.limit = 10", want: []string{"10 a minute for each address"}, absent: shared},
		"own tokens pass":    {before: guarded, after: health + "credentials = ['x-api-key']", absent: "still"},
		"exempt networks":    {before: office, after: office + health + "allowed_networks = ['10.1.0.0/16']", want: []string{"from 10.1.0.0/16"}, absent: shared},
		"a wider network": {
			before: "limits.exempt_networks = ['10.0.0.0/16']", after: "limits.exempt_networks = ['10.0.0.0/16']\n" + health + "allowed_networks = ['10.0.0.0/8']",
			want: []string{shared},
		},
		"an exemption": {before: health, after: office + health, want: []string{"opens /health…visitors from 10.0.0.0/8 now skip the limit for visitors"}},
	})
}

func TestCompare_CallersThatDoNotPay(t *testing.T) {
	const plans = "plans.pro.limit = 100\n"
	sold := app + credits
	tiers := app + limit("'owner'", 1000, "month", "plan_limits.pro = 9000")
	volume := app + limit("'owner'", 1000, "month", "plans = ['pro']")
	run(t, map[string]change{
		"test keys":  {before: sold, after: sold + "environments = ['live']", want: []string{"opens…test keys now pay NOTHING"}},
		"methods":    {before: sold, after: sold + "methods = ['POST']", want: []string{"opens every path, all methods but POST: …pay NOTHING"}},
		"a new plan": {before: plans + volume, after: "plans.trial.limit = 100\n" + plans + volume, want: []string{`opens…the new plan "trial") pay NOTHING`}},
		"an issuer": {
			before: plans + volume, after: plans + volume + ci, want: []string{"opens…tokens of https://ci.example now get in…spend no quota or balance"},
		},
		"a seller's issuer": {
			before: plans + volume, after: plans + volume + ci + "seller = 'org_1'\nclaims.owner = 'c'",
			want: []string{`tokens of https://ci.example without the plan "pro" now get in…no quota`},
		},
		"a plan without a quota of its own": {
			before: plans + tiers, after: "plans.team.limit = 100\n" + plans + tiers,
			want: []string{`still…the new plan "team") get 1,000 requests a month for each owner under "p", as without a plan (see its plan_limits)`},
		},
		"a listed plan":  {before: plans + tiers, after: "plans.team.limit = 100\n" + plans + tiers + "plan_limits.team = 5", absent: "still"},
		"a renamed plan": {before: plans + tiers, after: "plans.top = { limit = 100, original_name = 'pro' }\n" + strings.Replace(tiers, ".pro", ".top", 1)},
		"a new quota":    {before: plans + app, after: plans + volume, want: []string{`still…without an owner…NOT counted by "p"`}},
	})
}

func TestCompare_SeveralAudiences(t *testing.T) {
	const cure = "the issuer's routes, or require in the rule"
	two := strings.Replace(ci, "'api'", "['api', 'mcp']", 1)
	web := strings.ReplaceAll(ci, "ci.", "web.")
	b := func(require string) string {
		return route("b", "/b", upstream+"rules = [{ methods = ['*']"+require+" }]")
	}
	run(t, map[string]change{
		"one":           {before: b(""), after: b("") + ci, absent: cure},
		"two audiences": {before: b(""), after: b("") + two, want: []string{"opens /b…other issuers' tokens now get in…" + cure}},
		"two issuers":   {before: b("") + ci, after: b("") + ci + web, want: []string{"tokens of https://web.example now get in…" + cure}},
		"bound":         {before: b(""), after: b("") + ci + "routes = ['*']\n" + web + "routes = ['b']", absent: cure},
		"required":      {before: ci + web, after: b(", require.iss = 'https://ci.example'") + ci + web, absent: "web.example now get in"},
		"an issuer with two audiences is required": {
			before: two, after: b(", require.iss = 'https://ci.example'") + two, want: []string{"opens /b…other issuers' tokens now get in"},
		},
	})
}

func TestCompare_StreamsThatStateTheirInputElsewhere(t *testing.T) {
	at := func(path, alternative, more, want string) change {
		routes := app + child(path, post)
		fields := "cost_fields = ['usage.input_tokens" + alternative + "', 'usage.output_tokens']\n"
		return change{before: routes, after: routes + tokens + fields + more, want: []string{want}}
	}
	const messages = "|message.usage.input_tokens"
	run(t, map[string]change{
		"messages":  at("/v1/messages", "", "", "1,000 for those tokens in streamed Anthropic…token_prices would bill all formats alike"),
		"responses": at("/v1/responses", messages, "", "the default of 4,000 for those tokens in streamed Responses"),
		"a prefix":  at("/v1", "", "", "1,000 for those tokens in streamed Anthropic"),
		"cured":     at("/v1/messages", messages, "", "2,000 for 1,000 input and 1,000 output tokens;"),
		"in a row": {
			before: app + child("/v1/messages", post),
			after: app + child("/v1/messages", post+"tag_field = 'model|message.model'") + tokens + "cost_fields = ['usage.input_tokens" + messages + "']\n" +
				"prices = [{ tags = ['a'], cost_fields = ['usage.input_tokens', 'usage.output_tokens'] }]",
			want: []string{`the tag "a"…1,000 for those tokens in streamed Anthropic…token_prices would`},
		},
		"a price sheet": {
			before: app + child("/v1", post),
			after: app + child("/v1", post) + tokens + "token_prices = { input = 3000000, cached_input = 300000, output = 15000000 }\n" +
				"prices = [{ tags = ['small'], token_prices = { input = 1000000, output = 1000000 } }]",
			want:   []string{`the tag "small": 2,000 for 1,000 input…12,000 with 10,000 cached…any other tag: 18,000 for 1,000 input…21,000 with 10,000 cached`},
			absent: "would bill",
		},
		"no format": {
			before: app + child("/mcp", post), after: app + child("/mcp", post) + tokens + "cost_fields = ['result._meta.cost']",
			want: []string{"1,000 for a response with 1,000 in result._meta.cost; the default of 4,000 for a response that states no cost"},
		},
	})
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
		"a limit without prices": {before: routes, after: daily(post, ""), want: []string{"get 5,000,000 requests a day for each owner"}},
		"a route's cost":         {before: app + child("/v1", heavy), after: daily(heavy, ""), want: []string{"get 5,000,000 a day"}, absent: "requests a day"},
		"token prices":           {before: routes, after: daily(post, sheet), want: []string{"get 5,000,000 a day"}, absent: "requests a day"},
		"a whole tag":            {before: routes, after: routes + tokens + sheet + row("small"), want: []string{`"small"…must match exactly, without a date`}},
		"a prefix":               {before: routes, after: routes + tokens + sheet + row("small*"), want: []string{`"small*"`}, absent: "exactly"},
		"the model as tag_field": {
			before: routes, after: app + child("/v1", post+"tag_field = 'model'") + tokens + sheet + row("small"),
			want: []string{`"small": 1 for 1,000 input and 1,000 output tokens;`}, absent: "would bill",
		},
		"another field for some formats": {
			before: routes, after: app + child("/v1", post+"tag_field = 'model|tier'") + tokens + sheet + row("small"),
			want: []string{`"small"…18,000 for those tokens in streamed`}, absent: "would bill",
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
	got := lines(compare(t, nil, load(t, edition, head+routes[0]+routes[1]+policy)))
	const visitors, free = "10 a minute for each address (shared by all routes without an anonymous_limit)", "no quota or balance"
	want := []string{
		`admits basic limits: authenticated callers with the plan "pro" get 600 a minute for each key or user`,
		`admits basic limits: authenticated callers without the plan "pro" get 100 a minute for each key or user`,
		"admits basic limits: visitors get " + visitors,
		`admits /api, all methods but GET: customers' keys with the scope "api:write" get in, and pay 1 from "credits"`,
		"admits GET /api: everybody with a credential gets in, and spends " + free,
		"admits GET /api: visitors get in, and get " + visitors + ", and spend " + free,
		"admits /staff, all methods: a seller's signed-in staff with the role admin, member or owner from 10.0.0.0/8, " +
			`and a seller's keys with the scope "staff:use" from 10.0.0.0/8 get in, and spend ` + free,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if diff := cmp.Diff(got, lines(compare(t, nil, load(t, edition, head+routes[1]+routes[0]+policy)))); diff != "" {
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
	before := load(b, edition, text)
	for name, changed := range map[string]string{
		"one_route":  strings.Replace(text, "'things:write'", "'things:read'", 1),
		"all_routes": strings.Replace(text, "limit = 1000", "limit = 2000", 1),
	} {
		after := load(b, edition, changed)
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
	before, after := load(t, edition, text), load(t, edition, text[:last]+strings.Replace(text[last:], "write", "read", 1))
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

func TestAbridged_KeepsEveryRowThatOpens(t *testing.T) {
	t.Parallel()
	rows := slices.Concat(slices.Repeat([]effects.Effect{{Kind: effects.Opens}}, 30), slices.Repeat([]effects.Effect{{Kind: effects.Closes}}, 30))
	if got := len(effects.Abridged(rows)); got != 50 {
		t.Errorf("got %d rows, want 30 that open and 20 others", got)
	}
}
