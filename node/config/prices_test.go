package config

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"sluice/node/internal/finding"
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
		{anyCredits + "cost_per_event = 15", "needs cost_header or cost_fields"},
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
		{anyCredits + "prices = [{ hold = 1 }]", "needs cost_header or cost_fields"},
		{anyCredits + "prices = [{ cost_fields = ['a'] }]", "needs routes"},
		{anyCredits + "prices = [{ routes = ['asked'], cost_fields = ['a'] }]", "has no upstream"},
		{pricedRoutes + "algorithm = 'slots'\nlimit = 1\nprices = [{ cost = 1 }]", "prices: must be left out"},
		{strings.Replace(anyCredits, "owner", "check", 1) + "prices = [{ cost = 1 }]", "prices: means nothing"},
	} {
		text, problem := tt[0], tt[1]
		switch live, err := Default().WithSettings("settings", text); {
		case problem == "" && (err != nil || live.Level() != 6):
			t.Errorf("%q: level %d, %v; want level 6", text, live.Level(), err)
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
		{draw + "{ tags = ['ab'] }, { tags = ['ab*'] }, { tags = ['a*'] }, {}", "[]"},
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
		{"cost_default = 9", "", "cost_default is not set"},
		{"cost_default = 9", "prices = [{ cost_default = 9 }]", "[] []"},
		{"cost_default = 9", "prices = [{ tags = ['a'] }, { cost = 9 }]", "cost_default is not set"},
		{"cost_per_event = 2", "", "a customer may be able to provoke"},
		{"cost_per_event = 2", "prices = [{ cost_per_event = 2 }]", "[] []"},
		{"cost_per_event = 2", "prices = [{ tags = ['a'] }, { cost = 9 }]", "set cost_per_event"},
		{"include_usage = true", "", "set include_usage = true"},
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
