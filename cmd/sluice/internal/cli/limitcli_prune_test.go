package cli_test

import (
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/node/nodetest"
)

const (
	siteRoutes = `
[[routes]]
name = "app"
path = "/"
upstream = "http://127.0.0.1:1"
rules = [{ methods = ["*"] }]

[[routes]]
name = "admin"
path = "/admin"
upstream = "http://127.0.0.1:1"
rules = [{ methods = ["*"], scopes = ["admin:write"] }]
`
	oneLimit = "[limits.user]\nlimit = 1000\n"
)

// initNode starts a node from the file that `sluice init` writes with these flags.
func initNode(t *testing.T, flags ...string) *fileNode {
	t.Helper()
	n := newFileNode(t, "")
	dir := filepath.Join(n.dir, "init")
	args := append([]string{"init", "--dir", dir, "--upstream", "http://127.0.0.1:1"}, flags...)
	if stdout, stderr, code := clitest.Run(t, nil, args...); code != cli.ExitDone {
		t.Fatalf("init: code %d\n%s%s", code, stdout, stderr)
	}
	n.path = filepath.Join(dir, "node.toml")
	return n.start()
}

func TestSettingsApply_RemovesOnlyWithConsent(t *testing.T) {
	t.Parallel()
	n := initNode(t)
	n.apply(siteRoutes)
	whole, small := n.must("settings", "show"), n.write("small.toml", oneLimit)
	const removal = "the live section routes; the route admin"

	for name, typed := range map[string]string{"a script": "", "a terminal": "y\n"} {
		stdout, stderr, code := n.run(typed, "settings", "apply", small, "--yes")
		wantText(t, name+" with --yes", stderr, "small.toml would remove "+removal, "sluice settings show > settings.toml", "--prune")
		if code == cli.ExitDone || !strings.Contains(stdout, "! This removes "+removal+".\n\n") {
			t.Errorf("%s with --yes: code %d, and the preview\n%s", name, code, stdout)
		}
	}
	if _, stderr, code := n.run("n\n", "settings", "apply", small); code == cli.ExitDone || !strings.Contains(stderr, "Remove") {
		t.Errorf("a no at the terminal: code %d, %s", code, stderr)
	}
	stdout, stderr, _ := n.run("", "settings", "diff", small)
	wantText(t, "the diff", stdout+stderr, "routes falls back to "+n.path, "needs --prune")
	if diff := cmp.Diff(whole, n.must("settings", "show")); diff != "" {
		t.Fatalf("the settings have changed (-before +after):\n%s", diff)
	}

	// The message's cure, both kinds of consent, and a rollback.
	n.apply(strings.Replace(whole, "[limits.user]\nlimit = 100\n", oneLimit, 1))
	wantText(t, "the edited settings", n.must("settings", "show"), oneLimit, `name = "admin"`)
	wantText(t, "--prune", n.apply(oneLimit, "--prune"), "version 3 is in force")
	n.must("settings", "rollback", "1", "--yes")
	if stdout, stderr, code := n.run("y\n", "settings", "apply", small); code != cli.ExitDone {
		t.Errorf("a yes at the terminal: code %d\n%s%s", code, stdout, stderr)
	}
	n.must("settings", "rollback", "1", "--yes")
	wantText(t, "a rollback", n.must("settings", "rollback", "0", "--yes"), "This removes "+removal, "version 7 is in force")
}

func TestSettingsFile_NeedsNoConsent(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "settings_file = 'delivered.toml'\n")
	n.write("delivered.toml", "")
	n.start().apply(siteRoutes)
	n.write("delivered.toml", oneLimit)
	nodetest.WaitFor(t, "settings_file", func() error {
		if shown := n.must("settings", "show"); !strings.Contains(shown, oneLimit) {
			return fmt.Errorf("the settings are %s", shown)
		}
		return nil
	})
}

// The node's file and the live settings each have a random part of the sections, with a random part of the entries.
func TestSettingsCheck_NamesExactlyWhatGoes(t *testing.T) {
	t.Parallel()
	entries := map[string]string{
		"routes":          `{ name = "%[1]s", path = "/%[1]s", rules = [{ methods = ["*"] }] }`,
		"limits.policies": `{ name = "%s", limit = 5, window = "1m", by = ["key"] }`,
		"plans":           `%s = { limit = 5 }`,
		"auth.issuers":    `{ issuer = "%s", audience = "api", jwks_url = "https://127.0.0.1:1" }`,
	}
	sections := []string{"plans", "limits.policies", "routes", "auth.issuers"}
	random := rand.New(rand.NewPCG(1, 2))
	generate := func() (text string, written map[string][]string) {
		written = map[string][]string{}
		for _, section := range sections {
			if random.IntN(3) == 0 {
				continue
			}
			names, list := []string{}, []string{}
			for _, name := range []string{"a", "b", "c"} {
				if section == "auth.issuers" {
					name = "https://127.0.0.1:1/" + name
				}
				if random.IntN(3) > 0 {
					names, list = append(names, name), append(list, fmt.Sprintf(entries[section], name))
				}
			}
			format := "%s = [%s]\n"
			if section == "plans" {
				format = "%s = {%s}\n"
			}
			text, written[section] = text+fmt.Sprintf(format, section, strings.Join(list, ", ")), names
		}
		return text, written
	}
	for range 300 {
		ownText, own := generate()
		beforeText, before := generate()
		afterText, after := generate()
		var want []string
		for _, section := range sections {
			if before[section] != nil && after[section] == nil {
				want = append(want, section)
			}
			inForce := func(live map[string][]string) []string {
				if live[section] != nil {
					return live[section]
				}
				return own[section]
			}
			for _, name := range inForce(before) {
				if !slices.Contains(inForce(after), name) {
					want = append(want, section+"."+name)
				}
			}
		}
		path := filepath.Join(t.TempDir(), "node.toml")
		nodetest.WriteFiles(t, map[string][]byte{path: []byte(ownText)})
		base, err := config.LoadUnchecked(path, nil)
		if err != nil {
			t.Fatal(err)
		}
		overlay := func(text string) *config.LiveSettings {
			live, err := base.WithSettings("settings", text)
			if err != nil {
				t.Fatal(err)
			}
			return &live
		}
		got := config.Removed(overlay(beforeText), overlay(afterText)).Keys
		if diff := cmp.Diff(slices.Sorted(slices.Values(want)), slices.Sorted(slices.Values(got))); diff != "" {
			t.Fatalf("the file\n%s\nwith\n%s\nand then\n%s(-want +got):\n%s", ownText, beforeText, afterText, diff)
		}
	}
}

func TestSettingsCheck_OrphanedPeriodsAndBalancesNeedPrune(t *testing.T) {
	t.Parallel()
	const text = `plans.pro = { limit = 900, window = "week" }
limits.policies = [
  { name = "rate", limit = 5, window = "1m", by = ["key"] },
  { name = "quota", limit = 3, window = "month", by = ["organization"] },
  { name = "trial", limit = 4, window = "year", by = ["key"], shadow = true },
  { name = "credits", algorithm = "balance", by = ["owner"] },
]`
	n := newFileNode(t, "").start()
	n.apply(text)
	for _, tt := range []struct{ old, edited, want string }{
		{`"1m"`, `"10s"`, ""},
		{`"year"`, `"day"`, ""},
		{"limit = 3", "limit = 2", ""},
		{`"week"`, `"day"`, "plans.pro"},
		{`"month"`, `"30d"`, "limits.policies.quota"},
		{`"month"`, `"month", time_zone = "Asia/Tokyo"`, "limits.policies.quota"},
		{`"month"`, `"month", anchor_day = 5`, "limits.policies.quota"},
		{`["organization"]`, `["key"]`, "limits.policies.quota"},
		{`["owner"]`, `["key"]`, "limits.policies.credits"},
	} {
		var plan adminapi.SettingsPlan
		check := adminapi.SettingsCheck{Text: new(strings.Replace(text, tt.old, tt.edited, 1))}
		if err := nodetest.AdminPost(n.member, "/v1/settings/check", check, &plan); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(plan.Removed, " "); got != tt.want || plan.NeedsPrune != (tt.want != "") {
			t.Errorf("%s removes %q, and needs_prune is %v; want %q", tt.edited, got, plan.NeedsPrune, tt.want)
		}
	}
}

func TestSettingsCheck_ARenameRemovesNothing(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "").start()
	const text = "plans.%[1]s = { limit = 5%[2]s }\nlimits.policies = [{ name = '%[1]s', limit = 5, window = '1m', by = ['key']%[2]s }]"
	n.apply(fmt.Sprintf(text, "first", ""))
	n.apply(fmt.Sprintf(text, "second", ", original_name = 'first'"))
	n.apply(fmt.Sprintf(text, "third", ", original_name = 'first'"))

	var plan adminapi.SettingsPlan
	if err := nodetest.AdminPost(n.member, "/v1/settings/check", adminapi.SettingsCheck{Text: new(fmt.Sprintf(text, "third", ""))}, &plan); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"limits.policies.third", "plans.third"}, plan.Removed); diff != "" || !plan.NeedsPrune {
		t.Errorf("without original_name, needs_prune is %v (-want +got):\n%s", plan.NeedsPrune, diff)
	}
}

func TestSettingsApply_WarnsOnlyIfACopyUndoesAChange(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "").start()
	n.apply("[limits.user]\nlimit = 50\n[limits.api_key]\nlimit = 70\n[limits.anonymous]\nlimit = 30\n")
	edit := func(text string, from, to int) string {
		t.Helper()
		old := fmt.Sprintf("limit = %d\n", from)
		if !strings.Contains(text, old) {
			t.Fatalf("no %s in\n%s", old, text)
		}
		return strings.Replace(text, old, fmt.Sprintf("limit = %d\n", to), 1)
	}
	wantWarning := func(what, output, want string) {
		t.Helper()
		_, got, _ := strings.Cut(output, "! Your copy ")
		if !strings.HasPrefix(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: want the warning %q in\n%s", what, want, output)
		}
	}
	mine := n.must("settings", "show")
	wantWarning("a colleague's copy", n.apply(edit(mine, 50, 101)), "")
	wantWarning("the same change", n.must("settings", "diff", n.write("same.toml", edit(edit(mine, 50, 101), 70, 71))), "")
	wantWarning("my outdated copy", n.apply(edit(mine, 70, 71)), "is from version 1, and version 2 is in force. It undoes the later change of limits.user.limit.")

	// A file in git keeps its first comment, and may go back to its earlier values.
	git := edit(n.must("settings", "show"), 30, 31)
	for i, text := range []string{git, git, edit(git, 50, 60), git, edit(git, 31, 32), edit(git, 71, 72), git} {
		wantWarning(fmt.Sprint("commit ", i), n.apply(text), "")
	}
	n.apply(edit(n.must("settings", "show"), 50, 102))
	wantWarning("git after a colleague's change", n.apply(git), "is from version 9, and version 10 is in force")
	wantWarning("a rollback", n.must("settings", "rollback", "3", "--yes"), "")
	if shown := n.must("settings", "show"); strings.Count(shown, "# Copied from") != 1 {
		t.Errorf("want one comment with the version:\n%s", shown)
	}
}
