package config

import (
	"slices"
	"strings"
	"testing"

	"sluice/node/internal/finding"
	"sluice/raftfsm/state"
)

func loadText(t *testing.T, text string) Config {
	t.Helper()
	cfg, problems, err := readConfig(write(t, text), nil)
	if err != nil || len(problems) > 0 {
		t.Fatal(err, problems)
	}
	return cfg
}

// No list, a written empty list and the edition's empty list differ in all that a node shows and compares.
func TestSelfService_ThreeStatesStayDistinct(t *testing.T) {
	t.Parallel()
	const empty, other = "scopes.self_service = []\n", "scopes.resources = ['notes']\n"
	const remark, setting = "# In force by default: scopes.self_service = [] (by the edition)\n", "self_service = []\n"
	type node struct {
		state string
		cfg   Config
	}
	var nodes []node
	for _, tt := range []struct{ file, live, state string }{
		{"", "", "all"}, {"", other, "all"},
		{"edition = 2027", "", "edition"}, {"edition = 2027", other, "edition"},
		{empty, "", "written"}, {empty, other, "written"}, {"", empty, "written"},
		{"edition = 2027", empty, "written"}, {"edition = 2027\n" + empty, "", "written"}, {"scopes.self_service = ['a:b']", empty, "written"},
	} {
		own := loadText(t, tt.file)
		live := mustOverlay(t, own, tt.live)
		api, err := live.Config.APILive()
		if list := api.SelfServiceScopes; err != nil || (list == nil) != (tt.state == "all") || (list != nil && len(*list) > 0) {
			t.Errorf("%+v: the API gets %v, %v", tt, list, err)
		}
		if got := live.Level(); (got == state.Level12) != (tt.live == empty) {
			t.Errorf("%+v: the live settings need level %d", tt, got)
		}
		shown := live.Document(tt.live)
		if strings.Contains(shown, remark) != (tt.state == "edition") || strings.Contains(shown, setting) != (tt.state == "written") {
			t.Errorf("%+v: settings show prints\n%s", tt, shown)
		}
		// A member without the edition gets the list only if it was written.
		if elsewhere := mustOverlay(t, loadText(t, ""), shown); (elsewhere.Config.Scopes.SelfService != nil) != (tt.state == "written") {
			t.Errorf("%+v: after an apply of what is shown, another member has the list %v", tt, elsewhere.Config.Scopes.SelfService)
		}
		nodes = append(nodes, node{tt.state, live.Config})
	}
	for _, a := range nodes {
		for _, b := range nodes {
			changes := false
			for _, change := range a.cfg.LiveChanges(&b.cfg) {
				changes = changes || change.Key == selfServiceKey
			}
			differs := a.cfg.LiveDigests()[selfServiceKey] != b.cfg.LiveDigests()[selfServiceKey]
			if want := a.state != b.state; changes != want || differs != want {
				t.Errorf("from %s to %s: a change %t, another digest %t; want %t", a.state, b.state, changes, differs, want)
			}
		}
	}
}

func TestSelfService_MalformedScopes(t *testing.T) {
	t.Parallel()
	for list, want := range map[string]string{
		`["notes"]`: `[0]: want a scope as in`, `["notes:*", "*:read"]`: `[1]: want a scope`, `["a:b c:d"]`: "want a scope", `[""]`: "want a scope",
		`["a:b", "a:b"]`: "twice", `"notes:*"`: "want a list",
	} {
		if _, err := Default().WithSettings("s", "scopes.self_service = "+list); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", list, err, want)
		}
	}
}

func TestSelfService_Findings(t *testing.T) {
	t.Parallel()
	const routes = `routes = [
  { path = "/admin", rules = [{ methods = ["*"], scopes = ["admin:write"] }] },
  { path = "/paid", rules = [{ methods = ["*"], scopes = ["admin:write"], plans = ["pro"] }] },
  { path = "/notes", rules = [{ methods = ["GET"], scopes = ["notes:read"] }] },
  { path = "/app", rules = [{ methods = ["GET"] }] },
]
auth.invitations = true
`
	const closed, open = "auth.registration = 'closed'\n", "auth.registration = 'open'\n"
	for text, want := range map[string][]string{
		closed:                                {"and so passes routes[0] (/admin): list", "and so passes routes[2] (/notes): list"},
		open:                                  {"has every scope and may write to routes[0] (/admin): set", "may read routes[2] (/notes)", "may read routes[3] (/app)"},
		"edition = 2027\n":                    nil,
		closed + "scopes.self_service = []\n": nil,
		open + "scopes.self_service = ['notes:*']\n":  {"anybody who registers may read routes[3] (/app): set"},
		closed + "scopes.self_service = ['note:*']\n": {"has note:*, but Sluice knows no such resource of your application"},
	} {
		cfg := loadText(t, text+routes)
		got := finding.Texts(append(cfg.selfServiceFindings(), cfg.doorFindings()...))
		if !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
