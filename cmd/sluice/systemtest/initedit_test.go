package systemtest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"sluice/limiter/longtest"
)

// TestInit_NamesAHiddenEdit_Long adds a quota to the output of `settings show`, which makes the routes live too. Then it edits the file.
func TestInit_NamesAHiddenEdit_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startInitCluster(t, 3)
	live := filepath.Join(t.TempDir(), "live.toml")
	const quota = "[[limits.policies]]\nname = 'monthly'\nby = ['owner']\nlimit = 10\nwindow = 'month'\n"
	writeExample(t, live, c.operate(t, 1, "settings", "show")+quota)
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
	wantNamed(false)

	file := filepath.Join(c.dir, "node2.toml")
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	writeExample(t, file, strings.Replace(string(text), `upstream = "http://127.0.0.1`, `upstream = "http://localhost`, 1))
	c.end(t, 2)
	c.startNode(t, 2)
	c.waitReadyz(t, 2, 3*readyWithin)
	wantNamed(true)
}
