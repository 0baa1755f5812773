package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/node/config/routes"
	"sluice/raftfsm/state"

	"sluice/node/base/finding"
)

const (
	pricedRoutes = `routes = [
{name = "llm", path = "/llm", upstream = "http://127.0.0.1:1", tag_field = "model", rules = [{methods = ["*"]}]},
{name = "draw", path = "/draw", upstream = "http://127.0.0.1:1", rules = [{methods = ["*"], cost = 50}]},
{name = "asked", path = "/asked", rules = [{methods = ["*"]}]}]
[plans.pro]
limit = 100
[[limits.policies]]
name = "p"
by = ["owner"]
`
	anyCredits   = pricedRoutes + "algorithm = 'balance'\n"
	tokenCredits = anyCredits + "cost_fields = ['a', 'b']\ncost_default = 900\n"
	llmCredits   = tokenCredits + "routes = ['llm']\n"
	smallQuota   = pricedRoutes + "limit = 20\nwindow = 'month'\n"
)

func TestPrices_PerEvent(t *testing.T) {
	t.Parallel()
	cancelling := strings.Replace(llmCredits, `name = "llm"`, `name = "llm", cancel_on_disconnect = true`, 1)
	for _, tt := range [][2]string{
		{llmCredits + "cost_per_event = 15", ""},
		{llmCredits + "cost_per_event = -1", "want a cost_per_event of 0 to"},
		{llmCredits + "prices = [{ cost_per_event = -1 }]", "prices[0]: want a cost_per_event"},
		{llmCredits + "prices = [{ cost = 1, cost_per_event = 1 }]", "cost is a fixed price"},
		{anyCredits + "cost_per_event = 15", "needs token_prices, cost_header or cost_fields"},
		{cancelling, "set cost_per_event in this policy"},
		{cancelling + "cost_per_event = 15\nprices = [{ tags = ['a'], cost_default = 5 }]", ""},
		{cancelling + "prices = [{ tags = ['a'], cost = 1 }, { cost_per_event = 15 }]", ""},
		{cancelling + "prices = [{ tags = ['a'] }, { cost_per_event = 15 }]", "set cost_per_event in this policy"},
		{strings.Replace(anyCredits, `name = "asked"`, `name = "asked", cancel_on_disconnect = true`, 1), "means nothing without upstream"},
	} {
		text, problem := tt[0], tt[1]
		switch _, err := Default().WithSettings("settings", text); {
		case problem == "" && err != nil:
			t.Errorf("%q: %v, want no error", text, err)
		case problem != "" && (err == nil || !strings.Contains(err.Error(), problem)):
			t.Errorf("%q: %v, want %s", text, err, problem)
		}
	}
}

func TestPrices_Check(t *testing.T) {
	t.Parallel()
	for _, tt := range [][2]string{
		{llmCredits + "prices = []", ""},
		{llmCredits + "cost_per_million = [3, -2]", ""},
		{llmCredits + "prices = [{ tags = ['a*'], cost_per_million = [1, -1] }, { hold = 5 }]", ""},
		{tokenCredits + "routes = ['llm', 'asked']\nprices = [{ routes = ['asked'], cost = 40000 }]", ""},
		{anyCredits + "hold = 9\nprices = [{ routes = ['llm'], cost_fields = ['a'] }]", ""},
		{smallQuota + "prices = [{ cost = 20 }]", ""},
		{smallQuota + "prices = [{ cost = 21 }]\nplan_limits = { pro = 21 }", ""},
		{smallQuota + "prices = [{ cost = 21 }]", "prices[0]: needs 21 units"},
		{llmCredits + "prices = [{}, { cost_per_million = [1] }]", "prices[1]: cost_per_million needs one price for each"},
		{llmCredits + "prices = [{ routes = ['lm'] }]", "did you mean llm"},
		{llmCredits + "prices = [{ routes = ['draw'] }]", "add it to the policy's routes"},
		{llmCredits + "prices = [{ tags = ['*-mini'] }]", "tags: want a whole tag"},
		{llmCredits + "prices = [{ tags = [''] }]", "tags: want a whole tag"},
		{llmCredits + "prices = [{ cost = -1 }]", "want a cost of 0 to"},
		{llmCredits + "prices = [{ cost = 0.5 }]", "prices[0].cost: want a whole number"},
		{llmCredits + "prices = [{ hold = -1 }]", "want a hold of 0 to"},
		{llmCredits + "prices = [{ cost = 0, cost_default = 1 }]", "cost is a fixed price"},
		{llmCredits + "prices = [" + strings.Repeat("{},", 1001) + "]", "may have 1000"},
		{anyCredits + "prices = [{ hold = 1 }]", "needs token_prices, cost_header or cost_fields"},
		{anyCredits + "prices = [{ cost_fields = ['a'] }]", "needs routes"},
		{anyCredits + "prices = [{ routes = ['asked'], cost_fields = ['a'] }]", "has no upstream"},
		{pricedRoutes + "algorithm = 'slots'\nlimit = 1\nprices = [{ cost = 1 }]", "prices: must be left out"},
		{strings.Replace(anyCredits, "owner", "check", 1) + "prices = [{ cost = 1 }]", "prices: means nothing"},
	} {
		text, problem := tt[0], tt[1]
		switch live, err := Default().WithSettings("settings", text); {
		case problem == "" && (err != nil || live.Level() != state.Floor):
			t.Errorf("%q: level %d, %v; want the floor", text, live.Level(), err)
		case problem != "" && (err == nil || !strings.Contains(err.Error(), problem)):
			t.Errorf("%q: %v, want %s", text, err, problem)
		}
	}
}

func withPrices(t *testing.T, rows string) LiveSettings {
	t.Helper()
	live, err := Default().WithSettings("settings", tokenCredits+"routes = ['llm', 'draw']\nprices = ["+rows+"]")
	if err != nil {
		t.Fatal(err)
	}
	return live
}

func TestPrices_Notes(t *testing.T) {
	t.Parallel()
	const draw = "{ routes = ['draw'], cost = 50 },"
	for _, tt := range [][2]string{
		{draw + "{ tags = ['ab'] }, { tags = ['ab*'] }, { tags = ['a*'] }, { hold = 5 }", "[]"},
		{draw + "{ routes = ['llm'] }", "prices[1] has no price"},
		{"", "the route draw has a cost of 50, but pays 900"},
		{draw + "{ tags = ['a*'] }, { tags = ['ab*', 'a'] }", "prices[2] never applies, because prices[1]"},
		{draw + draw, "prices[1] never applies"},
		{"{ routes = ['draw'], tags = ['a'] }", "set tag_field"},
		{"{ tags = ['a'], hold = 5 }", "has a hold without effect"},
	} {
		live := withPrices(t, tt[0])
		live.Config.Limits.Policies[0].CostPerEvent = 1
		if got := fmt.Sprint(finding.Texts(live.Config.priceFindings())); !strings.Contains(got, tt[1]) {
			t.Errorf("%s: got %s, want %s", tt[0], got, tt[1])
		}
	}
}

func TestPrices_ACostOfZeroDiffersFromNone(t *testing.T) {
	t.Parallel()
	before, after := withPrices(t, "{ tags = ['a'] }, { hold = 5 }"), withPrices(t, "{ tags = ['a'], cost = 0 }, { hold = 5 }")
	if got := before.Config.LiveChanges(&after.Config); len(got) != 1 || got[0].Key != "limits.policies.p.prices[0].cost" {
		t.Errorf("the changes are %+v", got)
	}
	w, sections := after.writer()
	read, err := Default().WithSettings("shown", w.Document(sections))
	if err != nil || !reflect.DeepEqual(read.Config.Limits.Policies, after.Config.Limits.Policies) {
		t.Errorf("the prices do not survive as %s: %v", w.Document(sections), err)
	}
}

func TestNotes_EstimatesAndTimeouts(t *testing.T) {
	t.Parallel()
	const chat = `
[[limits.policies]]
name = "p"
algorithm = "balance"
by = ["owner"]
routes = ["chat"]
cost_fields = ["a"]
cost_default = 9
cost_per_event = 2
hold = 4
[[routes]]
name = "chat"
path = "/v1/chat/completions"
upstream = "http://127.0.0.1:1"
rules = [{ methods = ["POST"] }]
include_usage = true
timeout = "10m"
`
	for _, tt := range []struct{ old, new, want string }{
		{"", "", "[] []"},
		{"cost_default = 9", "prices = [{ cost_default = 9 }]", "[] []"},
		{"cost_per_event = 2", "", "a customer may be able to provoke"},
		{"cost_per_event = 2", "prices = [{ cost_per_event = 2 }]", "[] []"},
		{"cost_per_event = 2", "prices = [{ tags = ['a'] }, { cost = 9 }]", "set cost_per_event"},
		{"include_usage = true", "include_usage = false", "remove include_usage = false"},
		{"cost_default = 9", "cost_default = 9\ncost_per_million = [2]\nprices = [{ cost_per_million = [1] }]", "cost_per_million never applies"},
		{"cost_default = 9", "cost_per_million = [2]\nprices = [{ cost_default = 9 }]", "[] []"},
		{"10m", "11m", "raise HAProxy's timeout server"},
		{"", "http.drain_timeout = '15s'", "but http.drain_timeout is 15s"},
		{`timeout = "10m"`, "idle_timeout = '10m'\n[http]\ndrain_timeout = '1m'", "but http.drain_timeout is 1m"},
		{"", "http.drain_timeout = '10m'", "[] []"},
	} {
		c, err := LoadUnchecked(write(t, strings.Replace(chat, tt.old, tt.new, 1)), nil)
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(finding.Texts(c.priceFindings()), finding.Texts(c.timeoutFindings())); !strings.Contains(got, tt.want) {
			t.Errorf("%q in place of %q: got %s, want %s", tt.new, tt.old, got, tt.want)
		}
	}
}

func TestDrain_KeepsTheBoundThatAProgramSets(t *testing.T) {
	t.Parallel()
	c, err := LoadUnchecked(write(t, ""), nil)
	if err != nil {
		t.Fatal(err)
	}
	c.HTTP.DrainTimeout /= 3
	if c.DrainFollowsRoutes() {
		t.Errorf("the drain follows the routes, want the bound of %s", c.HTTP.DrainTimeout)
	}
}

// wideChat sells all of an API at one route.
const wideChat = `
[[limits.policies]]
name = "credits"
algorithm = "balance"
by = ["owner"]
routes = ["v1"]
cost_fields = ["usage.prompt_tokens", "usage.completion_tokens"]
cost_default = 20000
cost_per_event = 15
prices = [{ tags = ["gpt-4o"], cost_per_million = [10, 40] }]
[[routes]]
name = "v1"
path = "/v1"
upstream = "http://127.0.0.1:1"
tag_field = "model"
rules = [{ methods = ["*"] }]
`

func TestPrices_ThatNobodyWrote(t *testing.T) {
	t.Parallel()
	const (
		tags, get = "refused: other tags under credits at v1", "refused: GET under credits at v1"
		rows      = `prices = [{ tags = ["gpt-4o"], cost_per_million = [10, 40] }]`
		rules     = `{ methods = ["*"] }`
		source    = "cost_fields = [\"usage.prompt_tokens\", \"usage.completion_tokens\"]\ncost_default = 20000\ncost_per_event = 15\n" + rows
		fixed     = `prices = [{ tags = ["a"], cost = 50 }]`
	)
	for name, tt := range map[string]struct{ edits, want []string }{
		"both":                     {nil, []string{tags, get}},
		"renamed":                  {[]string{`name = "credits"`, "name = 'money'\noriginal_name = 'credits'"}, []string{tags, get}},
		"the policy has a price":   {[]string{rows, rows + "\ncost_per_million = [20, 80]"}, []string{get}},
		"a last row has a price":   {[]string{"40] }", "40] }, { cost_per_million = [20, 80] }"}, []string{get}},
		"a last row has none":      {[]string{"40] }", "40] }, { hold = 5 }"}, []string{tags, get}},
		"a last fixed price":       {[]string{"40] }", "40] }, { cost = 9 }"}, nil},
		"a price for every tag":    {[]string{"gpt-4o", "*"}, []string{tags, get}},
		"a tag with an estimate":   {[]string{"cost_per_million = [10, 40]", "cost_default = 5"}, []string{get}},
		"a tag with a fixed price": {[]string{"cost_per_million = [10, 40]", "cost = 5"}, []string{tags, get}},
		"no tag_field":             {[]string{`tag_field = "model"`, ""}, []string{tags, get}},
		"only fixed prices":        {[]string{source, fixed}, []string{tags}},
		"a rule's cost":            {[]string{source, fixed, rules, `{ methods = ["*"], cost = 9 }`}, nil},
		"a written cost of 1":      {[]string{source, fixed, rules, `{ methods = ["*"], cost = 1 }`}, nil},
		"a header":                 {[]string{source, "cost_header = 'X-Cost'\ncost_default = 9\n" + fixed}, nil},
		"only POST":                {[]string{rules, `{ methods = ["POST"] }`}, []string{tags}},
		"only GET":                 {[]string{rules, `{ methods = ["GET"] }`}, []string{tags}},
		"two rules":                {[]string{rules, `{ methods = ["GET"] }, { methods = ["POST"] }`}, []string{tags, get}},
		"a free GET":               {[]string{rules, `{ methods = ["GET"], cost = 0 }, ` + rules}, []string{tags}},
		"a free route":             {[]string{rules, `{ methods = ["*"], cost = 0 }`}, nil},
		"an exact route":           {[]string{`path = "/v1"`, "path = '/v1'\nexact = true"}, []string{tags}},
		"the policy has methods":   {[]string{rows, rows + "\nmethods = ['GET', 'POST']"}, []string{tags}},
		"a child": {
			[]string{"[[routes]]", "[[routes]]\nname = 'chat'\npath = '/v1/chat'\nexact = true\nparent = 'v1'\n[[routes]]"},
			[]string{"refused: other tags under credits at chat", tags, get},
		},
		"a child with its parent's price": {
			[]string{"[[routes]]", "[[routes]]\npath = '/v1/chat'\nparent = 'v1'\n[[routes]]", "40] }", "40] }, { routes = ['v1'], cost = 9 }"}, nil,
		},
		"no default cost": {[]string{"cost_default = 20000", ""}, []string{tags, "refused: no default under credits at v1"}},
	} {
		t.Run(name, func(t *testing.T) {
			live := mustOverlay(t, Default(), strings.NewReplacer(tt.edits...).Replace(wideChat))
			var got []string
			for _, f := range live.Config.unwrittenPriceFindings() {
				got = append(got, map[bool]string{true: "refused: ", false: "warned: "}[f.Refused]+f.Subject)
			}
			if diff := cmp.Diff(tt.want, got); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
}

func TestPrices_IncludeUsage(t *testing.T) {
	t.Parallel()
	const chat, remove = "path = '/v1/chat/completions'\n", "remove include_usage = false"
	for name, tt := range map[string]struct {
		route  string
		byPath bool
		advice string
	}{
		"left out":            {"path = '/v1'", true, ""},
		"true":                {"path = '/v1'\ninclude_usage = true", false, ""},
		"inherited false":     {"path = '/v1'\ninclude_usage = false", false, remove},
		"an exact chat route": {chat + "exact = true\ninclude_usage = false", false, remove},
		"another exact route": {"path = '/v1/messages'\nexact = true\ninclude_usage = false", false, ""},
	} {
		t.Run(name, func(t *testing.T) {
			load := func(text string) Config {
				c, err := LoadUnchecked(write(t, text), nil)
				if err != nil {
					t.Fatal(err)
				}
				return c
			}
			text := strings.Replace(wideChat, `path = "/v1"`, tt.route, 1)
			if strings.Contains(tt.route, "'/v1'") {
				text += "[[routes]]\npath = '/v1/child'\nparent = 'v1'\n"
			}
			file := load(text)
			var shown strings.Builder
			if err := file.Show(&shown); err != nil {
				t.Fatal(err)
			}
			for source, c := range map[string]Config{
				"the file": file, "live settings": mustOverlay(t, load(""), text).Config, "config show": load(shown.String()),
			} {
				for _, r := range routes.API(c.Routes) {
					if listed := len(c.usageValues()) == len(c.Routes); r.IncludeUsageByPath != tt.byPath || listed != tt.byPath {
						t.Errorf("%s: %s asks by path: %v, listed as %v; want %v", source, r.Name, r.IncludeUsageByPath, c.usageValues(), tt.byPath)
					}
				}
				if !reflect.DeepEqual(c.Routes[0].BasicLimit, file.Routes[0].BasicLimit) {
					t.Errorf("%s: basic_limit is no longer left out", source)
				}
				got := fmt.Sprint(c.priceFindings())
				if strings.Contains(got, "include_usage") != (tt.advice != "") || !strings.Contains(got, tt.advice) {
					t.Errorf("%s: got %s, want the advice %q", source, got, tt.advice)
				}
			}
		})
	}
}

func TestPrices_WarnOfDoubleBilling(t *testing.T) {
	t.Parallel()
	const (
		hold, timeout, prices = "hold = 4000", `timeout = "30s"`, "cost_per_million = [1000, 3000]"
		field, cached         = `"usage.completion_tokens"`, `"usage.prompt_tokens_details.cached_tokens"`
		rules, balance        = `rules = [{ methods = ["POST"] }]`, `algorithm = "balance"`
	)
	text := strings.Join([]string{
		"[[limits.policies]]", `name = "credits"`, `by = ["owner"]`, `routes = ["app"]`, balance, hold, prices,
		`cost_fields = ["usage.prompt_tokens", ` + field + "]", "cost_default = 5000", "cost_per_event = 30",
		"[[routes]]", `name = "app"`, `path = "/"`, `upstream = "http://127.0.0.1:1"`, `tag_field = "model"`, timeout, rules,
	}, "\n")
	for name, tt := range map[string]struct {
		edits []string
		want  string
	}{
		"all written":            {nil, ""},
		"no hold and no timeout": {[]string{hold, "", timeout, ""}, ""},
		"cached tokens":          {[]string{field, cached, "3000]", "100]"}, "write -900 in place of 100"},
		"in a row": {
			[]string{field, cached, "3000]", "-900]\nprices = [{ tags = ['a'], cost_per_million = [500, 50] }]"}, "write -450 in place of 50",
		},
		"alternatives": {[]string{field, `"a|` + cached[1:], "3000]", "100]"}, "write -900"},
		"with a total": {[]string{field, cached + `, "usage.total_tokens"`, "[1000, 3000]", "[-2000, 100, 3000]"}, "write -900"},
		"a price cut":  {[]string{field, cached, "[1000, 3000]", "[500, -900]"}, "the discount of 900 for usage.prompt_tokens_details.cached_tokens can exceed the price of 500"},
		"a row's cut":  {[]string{field, cached, "3000]", "-900]\nprices = [{ tags = ['a'], cost_per_million = [500, -900] }]"}, "in prices[0], the discount of 900"},
		"another API":  {[]string{field, `"usage.hits"`, "3000]", "-1001]"}, "write token_prices"},
		"its discount": {[]string{field, `"usage.hits"`, "3000]", "-1000]"}, ""},
		"a discount":   {[]string{field, cached, "3000]", "-900]"}, ""},
		"a surcharge":  {[]string{field, `"usage.prompt_tokens_details.audio_tokens"`, "3000]", "100]"}, ""},
		"no base":      {[]string{field, `"usage.input_tokens_details.cached_tokens"`, "3000]", "100]"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := LoadUnchecked(write(t, strings.NewReplacer(tt.edits...).Replace(text)), nil)
			if err != nil {
				t.Fatal(err)
			}
			got := finding.Texts(append(c.priceFindings(), c.timeoutFindings()...))
			if len(got) != min(len(tt.want), 1) || !strings.Contains(fmt.Sprint(got), tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
