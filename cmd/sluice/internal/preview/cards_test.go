package preview_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/google/go-cmp/cmp"

	"sluice/cmd/sluice/internal/preview"
	"sluice/cmd/sluice/internal/shell"
	"sluice/node/config"
)

func load(t *testing.T, text string) *config.Config {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.toml")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	own, err := config.LoadUnchecked(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	live, err := config.WithoutSecrets(own, "settings.toml", text)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return &live.Config
}

// shown returns the lines that a terminal gets for a change. If before is "", they are those of the table.
func shown(t *testing.T, before, after string) []string {
	t.Helper()
	var old *config.Config
	if before != "" {
		old = load(t, before)
	}
	rows, err := config.Effects(t.Context(), old, load(t, after))
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if old == nil {
		preview.WriteTable(&out, shell.Env{Terminal: true}, rows)
	} else {
		preview.WriteEffects(&out, shell.Env{Terminal: true}, rows, false)
	}
	t.Logf("the text is:\n%s", &out)
	lines := strings.Split(strings.TrimSpace(out.String()), "\n")
	for _, line := range lines {
		if utf8.RuneCountInString(line) > 120 {
			t.Errorf("a line is wider than a terminal: %s", line)
		}
	}
	return lines
}

// company has a public site, and an API with three children, two plans and four policies.
const company = `
auth.registration = "open"
scopes = { resources = ["projects", "admin"], self_service = ["projects:*"] }
plans = { free.limit = 100, pro.limit = 1000 }
routes = [
  { name = "site", path = "/", upstream = "http://app", credentials = [], anonymous_limit.limit = 600, rules = [{ methods = ["GET"], anonymous = true }] },
  { name = "api", path = "/api", upstream = "http://app", rules = [{ methods = ["GET"], scopes = ["projects:read"] }, { methods = ["*"], scopes = ["projects:write"] }] },
  { name = "sso", path = "/api/analytics", parent = "api", rules = [{ methods = ["GET"], scopes = ["projects:read"], plans = ["pro"] }] },
  { name = "export", path = "/api/export", parent = "api" },
  { name = "uploads", path = "/api/files", parent = "api", max_body_bytes = 100000000 },
]
limits.policies = [
  { name = "monthly-free", by = ["organization"], limit = 1000, window = "month", plans = ["free"], routes = ["api"] },
  { name = "monthly-pro", by = ["organization"], limit = 100000, window = "month", plans = ["pro"], routes = ["api"] },
  { name = "exports", by = ["organization"], limit = 5, window = "1h", routes = ["export"] },
  { name = "writes", by = ["organization"], limit = 60, window = "1m", methods = ["POST"], routes = ["api"] },
]
`

func TestWriteEffects_AMoveEndsWithItsOpening(t *testing.T) {
	t.Parallel()
	got := shown(t, company, strings.ReplaceAll(company, `"/api`, `"/v2`))
	want := []string{
		"LETS ANYBODY IN: GET at /api, /api/analytics, /api/export and /api/files, which now fall to the route site",
		"  who     was  a credential with the scope projects:read; or a credential with the plan pro, with the scope",
		"               projects:read",
		"          now  anybody, with 600 requests a minute for each address",
	}
	if diff := cmp.Diff(want, got[len(got)-len(want):]); diff != "" || len(got) > 30 {
		t.Errorf("got %d lines, want at most 30, and this end (-want +got):\n%s", len(got), diff)
	}
}

func TestWriteEffects_ANewClientAtFortyRoutes(t *testing.T) {
	t.Parallel()
	text := "auth.issuers = [{ issuer = 'https://login.example.test/', audience = 'api', require.azp = ['mobile', 'web'] }]\n"
	for i := range 40 {
		rule := []string{"methods = ['*']", "methods = ['GET'], scopes = ['r%[1]d:read']", "methods = ['POST'], scopes = ['r%[1]d:write']"}[i%3]
		text += fmt.Sprintf("[[routes]]\nname = 'products-%[1]d'\npath = '/v1/p%[1]d'\nrules = [{ "+rule+" }]\n", i)
	}
	got := shown(t, text, strings.Replace(text, "'web'", "'web', 'cli'", 1))
	if last := got[len(got)-1]; len(got) > 10 || !strings.HasPrefix(got[0], "LETS IN: 40 routes: ") || !strings.Contains(last, `azp = "cli"`) {
		t.Errorf("got %d lines, want at most 10 about the new client", len(got))
	}
}

func TestWriteEffects_OrdinaryAdditionsAreShort(t *testing.T) {
	t.Parallel()
	const routes, policies = "routes = [\n", "policies = [\n"
	for name, added := range map[string][2]string{
		"a child":        {routes, `{ name = "n", path = "/api/new", parent = "api" }`},
		"a staff area":   {routes, `{ name = "n", path = "/admin", upstream = "http://app", rules = [{ methods = ["*"], scopes = ["admin:use"] }] }`},
		"a webhook":      {routes, `{ name = "n", path = "/hook", upstream = "http://app", credentials = [], rules = [{ methods = ["POST"], anonymous = true }] }`},
		"a public child": {routes, `{ name = "n", path = "/api/docs", parent = "api", rules = [{ methods = ["GET"], anonymous = true, cost = 0 }] }`},
		"a rate":         {policies, `{ name = "n", by = ["key"], limit = 10, window = "1s", routes = ["api"] }`},
		"a quota":        {policies, `{ name = "n", by = ["owner"], limit = 10, window = "day", plan_limits.pro = 99, routes = ["api"] }`},
		"a balance":      {policies, `{ name = "n", by = ["owner"], algorithm = "balance", routes = ["export"] }`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if got := shown(t, company, strings.Replace(company, added[0], added[0]+added[1]+",\n", 1)); len(got) > 15 {
				t.Errorf("got %d lines, want at most 15", len(got))
			}
		})
	}
}

func TestWriteTable(t *testing.T) {
	t.Parallel()
	got := shown(t, "", company)
	const want = `
sso  GET /api/analytics
  who     a credential with the plan pro, with the scope projects:read
          ordinary accounts: those with a plan get in
  limit   monthly-pro: 100,000 requests a month for each organization
  app     http://app
`
	if text := strings.Join(got, "\n"); !strings.Contains(text, want) || strings.Count(text, "SHARE") != 1 {
		t.Errorf("want the advice on organizations once, and this card:%s", want)
	}
}

func TestWriteEffects_BreaksEvenALongWord(t *testing.T) {
	t.Parallel()
	path := "/" + strings.Repeat("long/", 50) + "end"
	got := shown(t, company, strings.Replace(company, `"/api/export"`, `"/api`+path+`"`, 1))
	if joined := strings.ReplaceAll(strings.Join(got, ""), " ", ""); !strings.Contains(joined, path) {
		t.Error("the path is cut short")
	}
}
