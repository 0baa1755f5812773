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

func TestLostFieldNotes(t *testing.T) {
	t.Parallel()
	const rules = `rules = [{ methods = ["*"] }]`
	base := liveBase(t, `
[[routes]]
name = "app"
path = "/"
upstream = "http://127.0.0.1:9000"
preserve_host = true
websocket = true
timeout = "2m"
retries = 0
max_fails = 3
cors.origins = ["https://a.example"]
`+rules)
	const others = `timeout = "5m", retries = 0, cors.origins = ["https://b.example"], `
	const moved = `upstreams = ["http://10.0.0.1", "http://10.0.0.2"], ` + rules + " }]"
	for _, test := range []struct{ name, text, want string }{
		{"two lines are forgotten", `routes = [{ name = "app", path = "/", ` + others + moved, "preserve_host = true, websocket = true"},
		{"under another name", `routes = [{ name = "web", host = "a.example", path = "/", ` + moved,
			`preserve_host = true, timeout = "2m", retries = 0, websocket = true, cors.origins = ["https://a.example"]`},
		{"turned off on purpose", `routes = [{ path = "/", preserve_host = false, websocket = false, ` + others + moved, ""},
		{"the route is removed", `routes = [{ path = "/other", ` + moved, ""},
		{"the file's routes stay", "limits.api_key.limit = 5", ""},
	} {
		live, err := base.WithSettings("settings.toml", test.text)
		if err != nil {
			t.Fatalf("%s: %v", test.name, err)
		}
		notes := strings.Join(base.LostFieldNotes(&live), "\n")
		_, got, _ := strings.Cut(strings.TrimSuffix(notes, ". Copy what you need into the live settings."), " sets: ")
		if got != test.want {
			t.Errorf("%s: got the notes %q, want them to name %q", test.name, notes, test.want)
		}
	}
}
