package upgrade

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/longtest"
)

// rowsCommit is 0.13.0, the release whose previews have rows in place of cards.
const rowsCommit = "aaeb611c"

// During an upgrade, the command of either release asks a node of the other.
func TestUpgrade_PreviewsAcrossReleases_Long(t *testing.T) {
	longtest.Skip(t)
	before := harness.BinaryOf(t, rowsCommit)
	t.Parallel()
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Binary: before}), T: t}
	const guarded = "[[routes]]\nname = 'api'\npath = '/api'\nupstream = 'http://127.0.0.1:1'\nrules = [{ methods = ['*'] }]\n"
	file := func(text string) string {
		path := filepath.Join(t.TempDir(), "settings.toml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	c.Operate(t, 2, "settings", "apply", "--yes", "--prune", file(guarded))
	c.Restart(1)
	opened := file(strings.Replace(guarded, "['*']", "['GET'], anonymous = true", 1))

	output := c.Operate(t, 2, "settings", "diff", opened)
	_, opening, _ := strings.Cut(output, "\nopens   GET /api: visitors now get in")
	if opening == "" || !strings.Contains(output, "\ncloses  /api, all methods but GET") || strings.Contains(opening, "\ncloses") {
		t.Errorf("want the rows of the earlier node, with the opening at the end:\n%s", output)
	}

	earlier := func(args ...string) string {
		cmd := exec.CommandContext(t.Context(), before, append(args, "--config", c.ConfigFile(1))...)
		cmd.Env = harness.CleanEnvironment()
		output, err := cmd.Output()
		if err != nil {
			t.Fatalf("the earlier command %q: %v", args, err)
		}
		return string(output)
	}
	output = earlier("settings", "diff", opened)
	if !strings.Contains(output, "\nopens   LETS ANYBODY IN: GET at api (/api) | who: now anybody") || strings.Contains(output, "! LETS") {
		t.Errorf("want the opening once, as a row with its place:\n%s", output)
	}
	if output = earlier("settings", "effects"); !strings.Contains(output, "admits  api  /api | who: any credential\n") {
		t.Errorf("the earlier command's table is:\n%s", output)
	}
	var plan struct {
		Notes   []string
		Effects []struct {
			Kind, Text        string
			Requests, Callers []any
			Before, After     struct{ Admitted bool }
		}
	}
	output = earlier("settings", "diff", opened, "--output", "json")
	if err := json.Unmarshal([]byte(output), &plan); err != nil || len(plan.Effects) == 0 {
		t.Fatalf("%v: %s", err, output)
	}
	first := plan.Effects[0]
	whole := len(first.Requests) > 0 && len(first.Callers) > 0 && !first.Before.Admitted && first.After.Admitted
	if first.Kind != "opens" || !whole || !slices.Contains(plan.Notes, first.Text) {
		t.Errorf("want the opening first, with its requests, callers and results, and among the notes:\n%s", output)
	}
}
