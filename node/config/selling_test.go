package config

import (
	"fmt"
	"strings"
	"testing"

	"sluice/node/base/finding"
	"sluice/raftfsm/state"
)

func TestSettingsOfWhatIsSold(t *testing.T) {
	t.Parallel()
	const (
		policy  = "[plans.pro]\nlimit = 50\n[[limits.policies]]\nname = 'a'\nlimit = 20\nwindow = 'month'\n"
		owner   = policy + "by = ['owner']\n"
		balance = "[[limits.policies]]\nname = 'a'\nalgorithm = 'balance'\n"
		slots   = "[plans.pro]\nlimit = 50\n[[limits.policies]]\nname = 'a'\nalgorithm = 'slots'\n"
		llm     = "routes = ['a']\n[[routes]]\npath = '/a'\nupstream = 'http://example.com'\nrules = [{ methods = ['*'], cost = 9 }]"
		rule    = "[[routes]]\npath = '/a'\n[[routes.rules]]\nmethods = ['*']\n"
	)
	for _, tt := range [][2]string{
		{owner + "plan_limits = { pro = 100 }", ""},
		{owner + "plan_limits = {}", ""},
		{owner + "methods = ['POST']", ""},
		{owner + "refund = ['5xx', '429']", ""},
		{owner + "notify_at = [80, 100]", ""},
		{rule + "cost = 0", ""},
		{owner + "plan_limits = { gold = 1 }", `plan_limits: "gold" is not a plan`},
		{owner + "plan_limits = { pro = -1 }", "plan_limits: want a limit"},
		{owner + "plan_limits = { pro = 1 }\nplans = ['none']", "plan_limits: the policy does not count"},
		{owner + "plan_limits = { pro = 1 }\n" + rule + "cost = 2", "such a request never passes"},
		{policy + "by = ['address']\nplan_limits = { pro = 1 }", "plan_limits: needs a policy by"},
		{owner + "methods = ['post']", "methods: want a method in capitals"},
		{policy + "by = ['check']\nmethods = ['GET']", "methods: means nothing"},
		{owner + "refund = ['2xx']", `refund: want "4xx"`},
		{owner + "notify_at = [101]", "notify_at: want a percentage"},
		{owner + "notify_at = [80, 80]", "notify_at: 80 is in the list twice"},
		{policy + "by = ['address']\nnotify_at = [80]", "notify_at: needs a quota"},
		{balance + "by = ['check']", ""},
		{balance + "by = ['owner']\nlow_at = 5\ncost_fields = ['n']\nhold = 50\nhold_per_kib = 5\n" + llm, ""},
		{slots + "by = ['owner']\nlimit = 1\nplan_limits = { pro = 2 }\n" + llm, ""},
		{balance + "by = ['owner', 'key']", "by: want exactly one of"},
		{balance + "by = ['user']", "by: want exactly one of"},
		{balance + "by = ['key']\nlimit = 5", "limit: must be left out"},
		{balance + "by = ['key']\nwindow = 'month'", "window: must be left out"},
		{balance + "by = ['key']\nshadow = true", "shadow: is not possible"},
		{balance + "by = ['key']\nplan_limits = { none = 1 }", "plan_limits: means nothing"},
		{balance + "by = ['key']\nnotify_at = [80]", "notify_at: needs a quota"},
		{balance + "by = ['key']\nhold_per_kib = 1", "needs token_prices, cost_header or cost_fields"},
		{balance + "by = ['key']\nlow_at = -1", "low_at: want 0 to"},
		{owner + "low_at = 5", "low_at: needs algorithm"},
		{slots + "by = ['key']", "limit: is missing"},
		{slots + "by = ['check']\nlimit = 1", "by: want owner, key"},
		{slots + "by = ['key']\nlimit = 1\nrefund = ['5xx']", "slots have no cost"},
		{"[plans.pro]\nlimit = 5\nalgorithm = 'slots'", "plans.pro.algorithm"},
	} {
		text, problem := tt[0], tt[1]
		switch live, err := Default().WithSettings("settings", text); {
		case problem == "" && (err != nil || live.Level() != state.Floor):
			t.Errorf("%q: level %d, %v; want the floor", text, live.Level(), err)
		case problem != "" && (err == nil || !strings.Contains(err.Error(), problem)):
			t.Errorf("%q: %v, want %s", text, err, problem)
		}
	}
	for text, free := range map[string]bool{rule: false, rule + "cost = 0": true} {
		live, err := Default().WithSettings("settings", text)
		if err != nil {
			t.Fatal(err)
		}
		if api, err := live.Config.APILive(); err != nil || api.Routes[0].Rules[0].Free != free {
			t.Errorf("%q: the server gets %+v, %v", text, api.Routes, err)
		}
	}
}

func TestSelling_Findings(t *testing.T) {
	t.Parallel()
	const (
		policy = "[[limits.policies]]\nname = 'monthly'\nby = ['owner']\nwindow = 'month'\nlimit = 100\nroutes = ['v1']\nnotify_at = [100]\n"
		limits = "plan_limits = { pro = 5000 }\n"
		prices = "token_prices = { input = 1, output = 5 }\n"
		route  = "[[routes]]\nname = 'v1'\npath = '/v1'\nupstream = 'http://127.0.0.1:1'\nrules = [{ methods = ['POST'] }]\nerrors = 'openai'\n"
		plan   = "[plans.pro]\nlimit = 10\n"
		text   = policy + limits + prices + route + plan
	)
	const noErrors = "errors = 'openai'\n"
	for name, tt := range map[string]struct {
		edits []string
		want  string
	}{
		"no change":              {nil, ""},
		"a shadow":               {[]string{limits, limits + "shadow = true\n"}, "its notify_at writes no event"},
		"a quiet shadow":         {[]string{"notify_at = [100]", "shadow = true"}, ""},
		"no errors":              {[]string{noErrors, ""}, `set errors = "openai"`},
		"no errors, with fields": {[]string{noErrors, "", prices, "cost_fields = ['usage.total_tokens']\n"}, `set errors = "openai"`},
		"other errors":           {[]string{noErrors, "errors = ''\n"}, ""},
		"another API":            {[]string{noErrors, "", prices, "cost_fields = ['pages']\n"}, ""},
		"another path":           {[]string{noErrors, "", "'/v1'", "'/summarize'"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			live := mustOverlay(t, Default(), strings.NewReplacer(tt.edits...).Replace(text))
			got := finding.Texts(append(live.Config.shadowNoticeFindings(), live.Config.openAIErrorFindings()...))
			if len(got) != min(len(tt.want), 1) || !strings.Contains(fmt.Sprint(got), tt.want) {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
