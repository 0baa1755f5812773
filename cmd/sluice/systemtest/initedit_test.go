package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestInit_NamesAHiddenEdit_Long adds a route to the output of `settings show`, which hides the file's route. Then it edits the file.
func TestInit_NamesAHiddenEdit_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 3)
	live := filepath.Join(t.TempDir(), "live.toml")
	const route = "[[routes]]\npath = '/more'\nrules = [{ methods = ['GET'] }]\n"
	harness.WriteExample(t, live, c.Operate(t, 1, "settings", "show")+route)
	c.Operate(t, 1, "settings", "apply", live, "--yes", "--prune")
	wantNamed := func(want bool) {
		t.Helper()
		status, _, _ := c.Command(t, 2, "cluster", "status")
		if got := strings.Contains(status, "live settings override routes in"); got != want {
			t.Errorf("the status names the routes: %v, want %v\n%s", got, want, status)
		}
		log, err := os.ReadFile(filepath.Join(c.Dir, "node2-by-hand.log"))
		if got := strings.Contains(string(log), "live settings override"); err != nil || got != want {
			t.Errorf("the log names a section: %v, want %v; error: %v", got, want, err)
		}
	}
	restart := func() {
		t.Helper()
		c.End(t, 2)
		c.StartNode(t, 2)
		c.WaitReadyz(t, 2, 3*harness.ReadyWithin)
	}
	wantNamed(false)
	restart()
	wantNamed(false)

	file := filepath.Join(c.Dir, "node2.toml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	harness.WriteExample(t, file, strings.Replace(string(text), `upstream = "http://127.0.0.1`, `upstream = "http://localhost`, 1))
	restart()
	wantNamed(true)
}
