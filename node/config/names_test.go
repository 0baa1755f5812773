package config

import (
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

func TestOriginalName(t *testing.T) {
	t.Parallel()
	base := liveBase(t, "")
	plan := func(name, original string) string {
		return fmt.Sprintf("[plans.%s]\nlimit = 5\noriginal_name = %q\n", name, original)
	}
	policy := func(name, original string) string {
		return fmt.Sprintf("[[limits.policies]]\nname = %q\noriginal_name = %q\nby = ['owner']\nalgorithm = 'balance'\n", name, original)
	}
	for _, test := range []struct{ text, problem string }{
		{plan("a", "b") + policy("b", "a"), ""},
		{plan("a", "a"), ""},
		{policy("a", ""), ""},
		{plan("a", "Pro"), "plans.a.original_name: want up to 63"},
		{plan("a", "none"), "is reserved"},
		{plan("a", "b") + plan("b", "a"), `another entry has the name "b"`},
		{policy("a", "api_key"), "is reserved"},
		{policy("a", "c") + policy("b", "c"), `limits.policies[1].original_name: a has the original name "c" too`},
		{"limits.user.original_name = 'a'", "limits.user.original_name: must be left out"},
	} {
		switch live, err := base.WithSettings("settings", test.text); {
		case (err != nil) != (test.problem != ""), !strings.Contains(fmt.Sprint(err), test.problem):
			t.Errorf("%s: got %v, want %q", test.text, err, test.problem)
		case err == nil && live.Level() != state.Floor:
			t.Errorf("%s needs level %d, want the floor", test.text, live.Level())
		}
	}
}
