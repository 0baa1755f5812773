package config

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"sluice/node/base/finding"
	"sluice/node/config/routes"
)

const (
	sheet       = "token_prices = { input = 3000000, cached_input = 0, output = 15000000 }"
	smallRow    = "prices = [{ tags = ['small-*'], token_prices = { input = 1, output = 5 } }]"
	tokenRoutes = `
[[routes]]
name = "v1"
path = "/v1"
upstream = "http://127.0.0.1:1"
rules = [{ methods = ["POST"] }]
[[routes]]
name = "other"
path = "/other"
upstream = "http://127.0.0.1:2"
rules = [{ methods = ["POST"] }]
`
	tokenPolicy = `
[[limits.policies]]
name = "credits"
algorithm = "balance"
by = ["owner"]
routes = ["v1"]
cost_default = 20000
hold = 10
` + sheet + "\n" + smallRow + "\n"
)

func TestTokenPrices_Check(t *testing.T) {
	t.Parallel()
	with := func(lines string) []string { return []string{sheet, sheet + "\n" + lines} }
	for name, tt := range map[string]struct {
		edits            []string
		refusal, warning string
	}{
		"sound":                {nil, "", ""},
		"only in a row":        {[]string{sheet, "", "cost_default = 20000", "", "tags = ['small-*']", "cost_default = 9"}, "", ""},
		"a surcharge":          {with("cost_fields = ['usage.searches']\ncost_per_million = [5]"), "", ""},
		"cancelled streams":    {[]string{`path = "/v1"`, "path = '/v1'\ncancel_on_disconnect = true"}, "", ""},
		"empty":                {[]string{sheet, "token_prices = {}"}, "token_prices.input: is missing", ""},
		"no output in a row":   {[]string{", output = 5 ", ""}, "prices[0].token_prices.output: is missing", ""},
		"a misspelt name":      {[]string{"cached_input", "cache_input"}, "did you mean cached_input", ""},
		"dollars":              {[]string{"3000000", "2.5"}, "token_prices.input: want a whole number", ""},
		"a discount":           {[]string{"cached_input = 0", "cached_input = -1"}, "token_prices.cached_input: want a price of 0 to", ""},
		"a negative surcharge": {with("cost_fields = ['a']\ncost_per_million = [-1]"), "want 0 or more, not -1", ""},
		"a priced field":       {with("cost_fields = ['a|message.usage.input_tokens']"), "has the price of message.usage.input_tokens", ""},
		"a fixed price too":    {[]string{"tags = ['small-*']", "cost = 1"}, "leave out token_prices", ""},
		"no routes":            {[]string{`routes = ["v1"]`, ""}, "needs routes", ""},
		"a GET":                {[]string{`"POST"`, `"*"`}, "Admit only POST", ""},
		"other tags":           {[]string{sheet, "", "cost_default = 20000", ""}, "Set token_prices in the policy", ""},
		"other tags by fields": {[]string{sheet, "cost_fields = ['usage.total_tokens']"}, "write token_prices", ""},
		"a higher row":         {[]string{"input = 1, output = 5", "input = 3000000, output = 20000000"}, "", "a model without a row costs less"},
		"a hidden sheet":       {[]string{"tags = ['small-*'], ", ""}, "", "token_prices never applies"},
		"an unpriced field":    {with("cost_fields = ['usage.searches']"), "", "set cost_per_million"},
		"no usage":             {[]string{`path = "/v1"`, "path = '/v1'\ninclude_usage = false"}, "", "state no cost unless the client asks"},
	} {
		t.Run(name, func(t *testing.T) {
			live, err := Default().WithSettings("settings", strings.NewReplacer(tt.edits...).Replace(tokenPolicy+tokenRoutes))
			if err == nil {
				for _, f := range live.Config.unwrittenPriceFindings() {
					if f.Refused {
						err = errors.Join(err, errors.New(f.String()))
					}
				}
			}
			if (err != nil) != (tt.refusal != "") || !strings.Contains(fmt.Sprint(err), tt.refusal) {
				t.Fatalf("got %v, want the refusal %q", err, tt.refusal)
			}
			if err != nil {
				return
			}
			got := finding.Texts(live.Config.priceFindings())
			if len(got) != min(len(tt.warning), 1) || !strings.Contains(fmt.Sprint(got), tt.warning) {
				t.Errorf("got %q, want the warning %q", got, tt.warning)
			}
		})
	}
}

func TestTokenPrices_AreShownAsWritten(t *testing.T) {
	t.Parallel()
	live := mustOverlay(t, Default(), tokenPolicy+tokenRoutes)
	w, sections := live.writer()
	if got := w.Document(sections); !strings.Contains(got, sheet+"\n") || !strings.Contains(got, "token_prices = { input = 1, output = 5 }") {
		t.Errorf("got %s, want both sheets as written", got)
	}
	var shown strings.Builder
	if err := live.Config.Show(&shown); err != nil {
		t.Fatal(err)
	}
	read, err := LoadUnchecked(write(t, shown.String()), nil)
	if err != nil || !reflect.DeepEqual(read.Limits.Policies, live.Config.Limits.Policies) || !routes.API(read.Routes)[0].IncludeUsageByPath {
		t.Errorf("the prices do not survive as %s: %v", &shown, err)
	}
}

func TestTokenPrices_WarnOfAFixedPriceAfterAModel(t *testing.T) {
	t.Parallel()
	const (
		model, fixed = "{ tags = ['small-*'], cost_default = 9 }", "{ routes = ['other'], cost = 5000 }"
		both         = "['v1', 'other']"
	)
	for name, tt := range map[string]struct {
		routes, rows string
		warns        bool
	}{
		"last":                  {both, model + "," + fixed, true},
		"first":                 {both, fixed + "," + model, false},
		"the model has routes":  {both, "{ routes = ['v1'], tags = ['small-*'], cost_default = 9 }," + fixed, false},
		"for all other tags":    {both, model + ", { cost = 5000 }", false},
		"at the only route":     {"['other']", model + "," + fixed, false},
		"a child's comes first": {both, model + ", { routes = ['child'], cost = 5000 }", false},
	} {
		t.Run(name, func(t *testing.T) {
			edits := strings.NewReplacer(`["v1"]`, tt.routes, smallRow, "prices = ["+tt.rows+"]")
			live := mustOverlay(t, Default(), edits.Replace(tokenPolicy)+tokenRoutes+"[[routes]]\nname = 'child'\npath = '/v1/child'\nparent = 'v1'")
			got := fmt.Sprint(finding.Texts(live.Config.priceFindings()))
			if strings.Contains(got, "prices[1] comes after prices[0], which has tags and no routes") != tt.warns {
				t.Errorf("got %s; want a warning: %v", got, tt.warns)
			}
		})
	}
}
