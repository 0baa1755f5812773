package config

import (
	"strings"
	"testing"
)

func TestHiddenBy(t *testing.T) {
	base := liveBase(t, liveFile)
	shown := (&LiveSettings{Config: base}).Document("")
	for _, test := range []struct{ name, text, want string }{
		{"the file's own values", shown, ""},
		{"a section that the file lacks", "limits.api_key.limit = 5", ""},
		{"another rule", strings.Replace(shown, "events:read", "events:write", 1), "routes"},
		{"no routes", "routes = []", "routes"},
		{"a default in place of the file's value", "limits.anonymous.limit = 7", "limits.anonymous"},
		{"a variable and a plan", "limits.user.limit = 5\nplans.gold.limit = 6", "limits.user plans"},
	} {
		live, err := base.WithSettings("live.toml", test.text)
		if got := strings.Join(base.HiddenBy(&live), " "); err != nil || got != test.want {
			t.Errorf("%s: got %q and %v, want %q", test.name, got, err, test.want)
		}
	}
}
