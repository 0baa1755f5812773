package config

import (
	"slices"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

func TestEnvironments(t *testing.T) {
	t.Parallel()
	const (
		policy = "[[limits.policies]]\nname = 'a'\nlimit = 1\nwindow = '1s'\n"
		rule   = "[[routes]]\npath = '/a'\n[[routes.rules]]\nmethods = ['*']\n"
	)
	for text, problem := range map[string]string{
		policy + "by = ['owner']\nenvironments = ['live']":                           "",
		policy + "by = ['owner']\nenvironments = []":                                 "",
		rule + "environments = ['live']\nanonymous = true":                           "",
		rule + "environments = []":                                                   "",
		policy + "by = ['owner']\nenvironments = ['prod']":                           "limits.policies[0].environments[0]: want one of live, test",
		policy + "by = ['check']\nenvironments = ['live']":                           "limits.policies[0].environments: means nothing",
		policy + "by = ['user']\nenvironments = ['test']":                            "limits.policies[0].by: counts nothing",
		policy + "by = ['address']\nenvironments = ['test']\nlayers = ['anonymous']": "limits.policies[0].layers[0]: \"anonymous\" counts nothing",
		rule + "environments = ['prod']":                                             "routes[0].rules[0].environments[0]: want one of live, test",
		rule + "environments = ['test']\nanonymous = true":                           "routes[0].rules[0].environments: admits only test keys",
	} {
		switch live, err := Default().WithSettings("settings", text); {
		case problem == "" && (err != nil || live.Level() != state.Floor):
			t.Errorf("%q: level %d, %v; want the floor", text, live.Level(), err)
		case problem != "" && (err == nil || !strings.Contains(err.Error(), problem)):
			t.Errorf("%q: %v, want %s", text, err, problem)
		}
	}

	live, err := Default().WithSettings("settings", policy+"by = ['key']\nenvironments = ['test']\n"+rule+"environments = ['live']")
	if err != nil {
		t.Fatal(err)
	}
	api, err := live.Config.APILive()
	if err != nil || !slices.Equal(api.Limit.Policies[0].Environments, []string{"test"}) || !slices.Equal(api.Routes[0].Rules[0].Environments, []string{"live"}) {
		t.Errorf("the server gets %+v, %v", api, err)
	}
}
