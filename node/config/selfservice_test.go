package config

import (
	"slices"
	"strings"
	"testing"

	"sluice/node/base/finding"
)

func loadText(t *testing.T, text string) Config {
	t.Helper()
	cfg, problems, err := readConfig(write(t, text), nil)
	if err != nil || len(problems) > 0 {
		t.Fatal(err, problems)
	}
	return cfg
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
		open + "scopes.self_service = ['*']\n": nil,
		closed:                                 nil,
		open + "scopes.self_service = ['notes:*']\n":  nil,
		closed + "scopes.self_service = ['note:*']\n": {"has note:*, but Sluice knows no such resource of your application"},
	} {
		cfg := loadText(t, text+routes)
		got := finding.Texts(append(cfg.selfServiceFindings(), cfg.doorFindings()...))
		if !slices.EqualFunc(got, want, strings.Contains) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
