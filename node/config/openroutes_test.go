package config

import (
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

const openRoute = "[[routes]]\npath = \"/in\"\nrules = [{ methods = [\"*\"], anonymous = true }]\n"

func TestSettings_OpenRoutes(t *testing.T) {
	t.Parallel()
	at := func(path string) string { return strings.Replace(openRoute, "/in", path, 1) }
	costly := strings.Replace(openRoute, "true", "true, cost = 20", 1)
	for _, test := range []struct{ text, problem string }{
		{openRoute + "exact = false", ""},
		{openRoute + openRoute + "exact = true", ""},
		{at("/{id}"), ""},
		{at("/{a}") + at("/{b}"), "is the path of"},
		{openRoute + `anonymous_limit = { limit = 0 }`, ""},
		{openRoute + `anonymous_limit = { limit = 5, window = "day" }`, ""},
		{openRoute + `anonymous_limit = { window = "1m" }`, "anonymous_limit.limit: is missing"},
		{openRoute + `anonymous_limit = { limit = -1 }`, "anonymous_limit.limit: want"},
		{openRoute + `anonymous_limit = { limit = 5, window = "0s" }`, "anonymous_limit.window: want"},
		{costly + `anonymous_limit = { limit = 20 }`, ""},
		{costly + `anonymous_limit = { limit = 19 }`, "anonymous_limit.limit"},
		{`limits.exempt_networks = ["10.0.0.0/8", "::1"]`, ""},
		{`limits.exempt_networks = ["10.0.0.0/8", "office"]`, "exempt_networks[1]: want an address"},
	} {
		switch live, err := Default().WithSettings("s.toml", test.text); {
		case (err != nil) != (test.problem != "") || err != nil && !strings.Contains(err.Error(), test.problem):
			t.Errorf("%s: got %v, want %q", test.text, err, test.problem)
		case err == nil && live.Level() != state.Floor:
			t.Errorf("%s: needs level %d", test.text, live.Level())
		}
	}
}
