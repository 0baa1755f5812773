package cli_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"sluice/cmd/sluice/internal/cli"
	"sluice/cmd/sluice/internal/clitest"
	"sluice/node/adminapi"
	"sluice/node/effects"
	"sluice/node/nodetest"
)

const exportRoute = "\n[[routes]]\nname = 'export'\npath = '/export'\nparent = 'app'\n"

func (n *fileNode) plan(text string) (plan adminapi.SettingsPlan) {
	n.t.Helper()
	if err := json.Unmarshal([]byte(n.must("settings", "diff", n.write("settings.toml", text), "--output", "json")), &plan); err != nil {
		n.t.Fatal(err)
	}
	return plan
}

func TestPreview_OfAnOrdinaryAdditionIsShort(t *testing.T) {
	t.Parallel()
	n := initNode(t)
	shown, alone := n.must("settings", "show"), strings.Replace(exportRoute, "parent = 'app'", "upstream = 'http://127.0.0.1:9001'", 1)
	for added, last := range map[string]string{
		alone + "rules = [{ methods = ['*'] }]":                                 "new route: export (/export), which was part of app",
		alone + "rules = [{ methods = ['*'], scopes = ['data:read'] }]":         "REFUSES some: export (/export)",
		alone + "rules = [{ methods = ['*'], scopes = ['payroll:use'] }]":       "REFUSES some: export (/export)",
		exportRoute + "rules = [{ methods = ['*'], scopes = ['payroll:use'] }]": "REFUSES some: export (/export)",
		exportRoute + "timeout = '20s'":                                         "new route: export (/export), which was part of app",
		exportRoute + "rules = [{ methods = ['*'], scopes = ['data:read'] }]":   "REFUSES some: export (/export)",
		exportRoute + "rules = [{ methods = ['GET'], anonymous = true }]":       "LETS ANYBODY IN: GET at export (/export)",
		"\n" + samplePolicy + "by = ['key']":                                    "leaves out: ",
	} {
		output := n.must("settings", "diff", n.write("settings.toml", shown+added))
		lines := strings.Split(strings.TrimSpace(output), "\n")
		t.Logf("%d lines:\n%s", len(lines), output)
		if len(lines) > 18 || !strings.HasPrefix(output[strings.LastIndex(output, "\n\n")+2:], last) {
			t.Errorf("want at most 18 lines, whose last block begins with %q", last)
		}
	}
	changes := n.plan(shown + exportRoute).Changes
	if !slices.ContainsFunc(changes, func(c adminapi.SettingChange) bool { return c.Key == "routes.export.upstream" && c.Default }) {
		t.Errorf("the JSON lacks the inherited upstream: %+v", changes)
	}
}

func TestPreview_CountsTheFindingsThatAlreadyHold(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "").start()
	const first, second = "routes[0] (app)", "(admin)"
	const sampleRoute = sampleRoute + "credentials = []\n"
	admin := strings.ReplaceAll(sampleRoute, "app", "admin")
	wantText(t, "the first apply", n.apply(sampleRoute), "! "+first)

	output := n.must("settings", "diff", n.write("settings.toml", sampleRoute+admin))
	wantText(t, "the second route", output, "1 earlier warning still holds: see `sluice config check`", second)
	if strings.Contains(output, "(app)") {
		t.Errorf("the preview repeats the first finding:\n%s", output)
	}
	plan := n.plan(sampleRoute + admin)
	if len(plan.Standing) != 1 || !strings.Contains(plan.Standing[0], "(app)") || !slices.Contains(plan.Notes, plan.Standing[0]) {
		t.Errorf("got the notes %q and standing %q, want the first finding in both", plan.Notes, plan.Standing)
	}
	if opens := plan.Effects[0]; opens.Kind != effects.Opens || !slices.Contains(plan.Notes, opens.Text) {
		t.Errorf("the notes %q lack the row %q", plan.Notes, opens.Text)
	}
	output, _ = n.check()
	wantText(t, "config check", output, first)

	// One check can have several findings at one setting.
	method := func(name string) string { return strings.Replace(sampleRoute, "'*'", name, 1) }
	n.apply(method("'FETCH'"), "--prune")
	wantText(t, "a second finding of a check", n.must("settings", "diff", n.write("settings.toml", method("'FETCH', 'STORE'"))), `"STORE" is not a registered`)
}

func TestPreview_RepeatsNoWarning(t *testing.T) {
	t.Parallel()
	for title, sample := range checkSamples {
		if sample.live == "" || sample.refused || len(sample.before) > 1 { // the last kind is about a copy, and not about settings
			continue
		}
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			n := newFileNode(t, sample.file, sample.variables...)
			n.start().apply(sample.live)
			if output := n.must("settings", "diff", n.write("next.toml", "limits.api_key.limit = 77\n"+sample.live)); strings.Contains(output, sample.says) {
				t.Errorf("the next preview warns again:\n%s", output)
			}
		})
	}
}

func TestConsoleWarning_ComesOnce(t *testing.T) {
	t.Parallel()
	const says = "(/console) is off"
	n := newFileNode(t, "").start()
	public := strings.Replace(sampleRoute, "['*']", "['*'], anonymous = true", 1)
	wantText(t, "the change that causes it", n.apply(public), says)
	nodetest.WaitFor(t, "the warning in the log", func() error {
		if !strings.Contains(n.cluster.Log(), says) {
			return errors.New("it is missing")
		}
		return nil
	})
	later := n.logged(func() {
		if output := n.apply(public + "[limits.user]\nlimit = 7"); strings.Contains(output, says) {
			t.Errorf("the next change warns again:\n%s", output)
		}
		n.start()
	})
	if strings.Contains(later, says) {
		t.Errorf("the log warns again:\n%s", later)
	}
	output, _ := n.check()
	wantText(t, "config check", output, says)
}

func TestSettingsEffects_IsTheSameWithAndWithoutANode(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "").start()
	guarded := sampleRoute + "[[routes]]\nname = 'admin'\npath = '/app/admin'\nparent = 'app'\nrules = [{ methods = ['*'], scopes = ['admin:write'] }]\n"
	file := n.write("guarded.toml", guarded)
	proposed := n.must("settings", "effects", file)
	wantText(t, "the table", proposed, "\napp  /app\n  who     any credential\n", "a credential with the scope admin:write")
	n.apply(guarded)
	if diff := cmp.Diff(proposed, n.must("settings", "effects")); diff != "" {
		t.Errorf("(-proposed +in force):\n%s", diff)
	}

	// A repository has neither the secrets nor the files that its configuration names.
	repository := n.write("repository.toml", "data_dir = '/missing'\nsecrets = { key_file = 'missing', cluster_file = 'missing' }\n")
	withFile := n.write("tls.toml", strings.Replace(guarded, "upstream = 'http:", "upstream_ca_file = 'missing'\nupstream = 'https:", 1))
	stdout, stderr, code := clitest.Run(t, nil, "settings", "effects", withFile, "--config", repository)
	if diff := cmp.Diff(strings.ReplaceAll(proposed, "http:", "https:"), stdout); diff != "" || code != cli.ExitDone {
		t.Errorf("code %d, %s (-node +offline):\n%s", code, stderr, diff)
	}
	_, stderr, code = clitest.Run(t, nil, "settings", "effects", n.write("bad.toml", "limits.user.limit = 'x'"), "--config", repository)
	if code != cli.ExitUsage || !strings.Contains(stderr, "limits.user.limit") {
		t.Errorf("a mistake in the file: code %d, %s", code, stderr)
	}
}

func TestSettingsEffects_FailsUnlessTheTableIsComplete(t *testing.T) {
	t.Parallel()
	address := clitest.Listener(t, func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write([]byte(`{"version": 1, "effects": [], "effects_partial": true}`))
	})
	if _, stderr, code := clitest.Run(t, nil, "settings", "effects", "--admin", address); code != cli.ExitFailed || !strings.Contains(stderr, "not complete") {
		t.Errorf("got code %d and %q", code, stderr)
	}
}

func TestConfigCheck_ShowsEffects(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "auth.registration = 'open'\n"+sampleRoute+"[[routes]]\npath = '/free'\nrules = [{ methods = ['*'], plans = ['none'] }]\n")
	output, _ := n.check()
	wantText(t, "without a node", output, "app  /app\n  who     any credential\n  app", "ordinary accounts: ANYBODY WHO REGISTERS gets in")
	if output, _ := n.start().check(); strings.Contains(output, "  who  ") {
		t.Errorf("the running file has effects:\n%s", output)
	}
	n.write("node.toml", strings.Replace(sampleRoute, "['*']", "['*'], anonymous = true", 1))
	output, _ = n.check()
	wantText(t, "an edit", output, "LETS ANYBODY IN: app (/app)\n  who     was  any credential\n          now  anybody")
}

func TestSettingsFile_LogsAllEffects(t *testing.T) {
	t.Parallel()
	n := newFileNode(t, "settings_file = 'delivered.toml'\n")
	n.write("delivered.toml", sampleRoute+samplePolicy+"by = ['key']")
	n.start()
	nodetest.WaitFor(t, "a row that neither opens nor refuses", func() error {
		if log := n.cluster.Log(); !strings.Contains(log, "for your signed-in staff: NOT counted") {
			return errors.New("the log is " + log)
		}
		return nil
	})
}
