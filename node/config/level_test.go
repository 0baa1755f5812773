package config

import "testing"

func TestLiveSettings_LevelIsThatOfTheText(t *testing.T) {
	t.Parallel()
	const calendar = "limits.user = { limit = 5, window = 'day' }\n"
	const rule = "[[routes]]\nname = 'a'\npath = '/a'\nrules = [{ methods = ['GET'], scopes = ['limits:check'] }]\n"
	const priced = `routes = [{ name = "a", path = "/a", upstream = "http://127.0.0.1:1", rules = [{ methods = ["GET"] }] }]
[[limits.policies]]
name = "p"
by = ["key"]
routes = ["a"]
limit = 9
window = "1m"
cost_header = "X-Cost"
`
	own, err := Default().WithSettings("own", calendar)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]uint64{
		"": 1, "limits.api_key.limit = 5": 1, calendar: 4,
		"limits.user.window = '48h'": 1, "limits.user.window = '2d'": 5, "limits.user.window = 'hour'": 5,
		priced: 4, priced + "hold = 5": 5, priced + "hold = 0": 5,
		"scopes.resources = []": 5, "scopes.resources = ['orders']\n" + rule: 5, "scopes.resources = ['limits']\n" + rule: 1, rule: 1,
		"routes = [{ path = '/a', rules = [{ methods = ['GET'], scopes = ['orders:read'] }] }]": 6, "auth.registration = 'open'": 6,
	} {
		if live, err := own.Config.WithSettings("settings", text); err != nil || live.Level() != want {
			t.Errorf("%q: level %d, %v; want %d", text, live.Level(), err, want)
		}
	}
}
