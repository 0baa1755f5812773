package config

import (
	"strings"
	"testing"
)

func TestCosts_AboveALimit(t *testing.T) {
	t.Parallel()
	const route = "[[routes]]\nname = 'r'\npath = '/r'\n[[routes.rules]]\nmethods = ['*']\ncost = 50\n"
	const policy = "[[limits.policies]]\nname = 'p'\nby = ['key']\nlimit = 20\nwindow = '1s'\n"
	for more, want := range map[string]string{
		"":                         "",
		"anonymous = true":         "limits.anonymous.limit is 10",
		"[limits.user]\nlimit = 5": "limits.user.limit",
		"[limits.user]\nlimit = 0": "",
		policy:                     "limits.policies[0].limit",
		policy + "shadow = true":   "",

		policy + "algorithm = 'token_bucket'\nburst = 50":          "",
		"[limits.api_key]\nalgorithm = 'token_bucket'\nburst = 49": "limits.api_key.burst",
		"[plans.free]\nlimit = 5\nwindow = '1m'":                   "plans.free.limit",
		"plans = ['none']\n[plans.free]\nlimit = 5\nwindow = '1m'": "",
	} {
		kept, err := Default().WithKept(1, route+more)
		if err != nil {
			t.Fatalf("%q, stored by an earlier release: %v", more, err)
		}
		_, applied := Default().WithSettings("new.toml", route+more)
		for _, err := range []error{applied, kept.Config.CheckCosts()} {
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), "is 50 and "+want) {
				t.Errorf("%q: %v, want %q", more, err, want)
			}
		}
	}
}

func TestNotes_LimitOfZero(t *testing.T) {
	t.Parallel()
	c := Default()
	c.Limits.Anonymous.Limit = 0
	if notes := strings.Join(c.Notes(), "\n"); !strings.Contains(notes, "limits.anonymous has a limit of 0") {
		t.Errorf("notes: %q", notes)
	}
}

func TestCosts_FromTheAnswer(t *testing.T) {
	t.Parallel()
	const head = `routes = [
{name = "llm", path = "/llm", upstream = "http://127.0.0.1:1", rules = [{methods = ["*"]}]},
{name = "asked", path = "/asked", rules = [{methods = ["*"]}]}]
[[limits.policies]]
name = "p"
by = ["key"]
limit = 20
window = "1s"
`
	for more, want := range map[string]string{
		"routes = ['llm']\ncost_fields = ['a.b|c']":                      "",
		"routes = ['llm']\ncost_fields = ['$.a[0]']":                     "no indexes",
		"routes = ['llm']\ncost_header = 'X Cost'":                       "a header's name",
		"routes = ['asked']\ncost_header = 'X'":                          "has no upstream",
		"routes = ['llm']\ncost_header = 'X'\nhold = 20":                 "",
		"routes = ['llm']\ncost_header = 'X'\nhold = 21":                 "no request could pass",
		"routes = ['llm']\ncost_header = 'X'\nhold = -1":                 "want a hold of 0 to",
		"routes = ['llm']\ncost_fields = ['a']\ncost_per_million = [3]":  "",
		"routes = ['llm']\ncost_fields = ['a']\ncost_per_million = [-3]": "",
		"cost_per_million = [3]":                                         "one price for each of cost_fields",
		"hold = 5":                                                       "needs token_prices, cost_header or cost_fields",
		"cost_header = 'X'":                                              "needs routes",
		"cost_default = 5":                                               "needs token_prices, cost_header or cost_fields",
		"charge = 'after'":                                               "only for descriptors",
		"charge = 'later'":                                               `not "later"`,
	} {
		if _, err := Default().WithSettings("new.toml", head+more); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v, want %q", more, err, want)
		}
	}
}

// A plan without a limit is refused wherever it is new. What an earlier release accepted still loads, with the same limit.
func TestPlanWithoutLimit(t *testing.T) {
	t.Parallel()
	const missing = "plans.pro.limit: is missing"
	for _, test := range []struct {
		file, variable string
		wrong          bool
	}{
		{file: "[plans.pro]\n", wrong: true},
		{file: "[plans.pro]\nwindow = \"1m\"\n", wrong: true},
		{file: "[plans]\npro = {}\n", wrong: true},
		{file: "[plans.pro]\nlimit = 0\n"},
		{file: "[plans]\npro = { limit = 0 }\n"},
		{variable: `SLUICE_PLANS={pro={window="1m"}}`, wrong: true},
		{variable: "SLUICE_PLANS__PRO__WINDOW=1m", wrong: true},
		{file: "[plans.pro]\nlimit = 5\n", variable: "SLUICE_PLANS={pro={}}", wrong: true},
		{variable: "SLUICE_PLANS={pro={limit=0}}"},
		{variable: "SLUICE_PLANS__PRO={limit=0}"},
		{file: "[plans.pro]\n", variable: "SLUICE_PLANS__PRO__LIMIT=0"},
	} {
		cfg, err := Load(write(t, minimal+test.file), append(secretVariables(), test.variable))
		if err != nil || cfg.Plans["pro"].Limit != 0 {
			t.Fatalf("%+v: got %+v, %v; want it to load with a limit of 0", test, cfg.Plans, err)
		}
		errs := []error{cfg.CheckPlans()}
		if _, err := cfg.WithSettings("s.toml", "[limits.user]\nlimit = 1\n"); err != nil {
			t.Errorf("%+v: other settings are refused: %v", test, err)
		}
		if test.variable == "" {
			base := liveBase(t, "[plans.pro]\nlimit = 600\n")
			_, err := base.WithSettings("s.toml", test.file)
			errs = append(errs, err)
			if kept, err := base.WithKept(1, test.file); err != nil || kept.Config.Plans["pro"].Limit != 0 {
				t.Errorf("%+v: as a stored version: got %+v, %v; want a limit of 0", test, kept.Config.Plans, err)
			}
		}
		for _, err := range errs {
			if (err != nil) != test.wrong || err != nil && !strings.Contains(err.Error(), missing) {
				t.Errorf("%+v: got %v", test, err)
			}
		}
	}
}
