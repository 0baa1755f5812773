package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// TestInit_NamesAHiddenEdit_Long adds a route to the output of `settings show`, which hides the file's route. Then it edits the file.
func TestInit_NamesAHiddenEdit_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startInitCluster(t, 3)
	live := filepath.Join(t.TempDir(), "live.toml")
	const route = "[[routes]]\npath = '/more'\nrules = [{ methods = ['GET'] }]\n"
	writeExample(t, live, c.operate(t, 1, "settings", "show")+route)
	c.operate(t, 1, "settings", "apply", live, "--yes")
	wantNamed := func(want bool) {
		t.Helper()
		status, _, _ := c.command(t, 2, "cluster", "status")
		if got := strings.Contains(status, "live settings override routes in"); got != want {
			t.Errorf("the status names the routes: %v, want %v\n%s", got, want, status)
		}
		log, err := os.ReadFile(filepath.Join(c.dir, "node2-by-hand.log"))
		if got := strings.Contains(string(log), "live settings override"); err != nil || got != want {
			t.Errorf("the log names a section: %v, want %v; error: %v", got, want, err)
		}
	}
	restart := func() {
		t.Helper()
		c.end(t, 2)
		c.startNode(t, 2)
		c.waitReadyz(t, 2, 3*readyWithin)
	}
	wantNamed(false)
	restart()
	wantNamed(false)

	file := filepath.Join(c.dir, "node2.toml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	writeExample(t, file, strings.Replace(string(text), `upstream = "http://127.0.0.1`, `upstream = "http://localhost`, 1))
	restart()
	wantNamed(true)
}
