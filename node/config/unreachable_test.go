package config

import (
	"strings"
	"testing"
)

func TestNotes_UnreachablePolicies(t *testing.T) {
	t.Parallel()
	const head, pro = "[[limits.policies]]\nname = \"p\"\nlimit = 1000\n", "[plans.pro]\nlimit = 2000\n"
	const key, address = head + "window = \"1m\"\nby = [\"key\"]\n", head + "window = \"1m\"\nby = [\"address\"]\n"
	const routed = address + "routes = [\"in\"]\n" + openRoute
	const bucket = "[[limits.policies]]\nname = \"p\"\nby = [\"key\"]\nalgorithm = \"token_bucket\"\nwindow = \"1s\"\n"
	for _, test := range []struct{ text, want string }{
		{key, "limits.api_key (100)"},
		{bucket + "limit = 2\nburst = 150\n", "allows 150, which is never reached because limits.api_key (100)"},
		{bucket + "limit = 2\nburst = 50\n", ""},  // it refuses a burst of 100
		{bucket + "limit = 1\nburst = 150\n", ""}, // it refuses 100 a minute in the end
		{key + pro, ""},
		{key + "plan_limits.pro = 3000\n" + pro, "allows 3000, which is never reached because plans.pro (2000)"},
		{key + "shadow = true\n", ""},
		{head + "window = \"day\"\nby = [\"key\"]\n", ""},
		{head + "window = \"5m\"\nby = [\"user\"]\n", "limits.user (100)"},
		{head + "window = \"1m\"\nby = [\"organization\"]\n", ""},
		{address + openRoute, ""}, // several keys at one address reach it
		{address + "layers = [\"anonymous\"]\n", "limits.anonymous (10)"},
		{routed, "set anonymous_limit in routes[0]"},
		{routed + "anonymous_limit.limit = 50\n", "routes[0].anonymous_limit (50)"},
		{routed + "anonymous_limit.limit = 1000\n", ""},
	} {
		live, err := Default().WithSettings("s.toml", test.text)
		if err != nil {
			t.Fatal(err)
		}
		got := strings.Join(live.Config.Notes(), "\n")
		if !strings.Contains(got, test.want) || strings.Contains(got, "never reached") != (test.want != "") {
			t.Errorf("%sgot %q, want %q", test.text, got, test.want)
		}
	}
}
