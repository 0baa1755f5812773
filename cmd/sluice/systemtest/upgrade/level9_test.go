package upgrade

import (
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/raftfsm/state"
)

// level9Data names the records that are new in level 9. All keys of the organization cyberdyne were revoked three times: after a theft,
// by a mistake that was undone, and by another mistake.
type level9Data struct {
	At      time.Time // when the archive was made
	LastRun string    `json:"last_run"` // the start of the third revocation

	StolenKey  string `json:"stolen_key"`
	RenewedKey string `json:"renewed_key"` // created after the theft
	FormerKey  string `json:"former_key"`  // its owner cus_former was deleted between earlier.backup and the theft

	// WindowEnd is the end of the second window of the policy words. The owner cus_9 has spent 1,200 of 1,000 units in the first window,
	// and 600 in the second.
	WindowEnd time.Time `json:"window_end"`
}

// check reads the billing day that the log's last entries have set, and the window that pays a debt.
func (d *level9Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	wantKeys(t, c, http.StatusUnauthorized, d.StolenKey, d.FormerKey)
	want := `anchor day 21\n`
	if time.Until(d.WindowEnd) > time.Hour {
		want += `(?s).*words +- +1000 +200 `
	}
	if got := c.Operate(t, 1, "owner", "show", "default", "cus_9"); !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("the owner does not match %q:\n%s", want, got)
	}
}

// undo undoes the last revocation, while the archive is young enough for that. The first revocation must stay in force.
func (d *level9Data) undo(t *testing.T, c *harness.Cluster) {
	t.Helper()
	wantKeys(t, c, http.StatusUnauthorized, d.RenewedKey)
	if !younger(d.At, state.UndoMillis) {
		return
	}
	reinstate := []string{"key", "reinstate", "--organization", "cyberdyne", "--since"}
	_, stderr, err := c.Command(t, 1, append(reinstate, d.At.Format(time.RFC3339))...)
	if err == nil || !strings.Contains(stderr, "revoked 3 times") || strings.Count(stderr, "undone already") != 1 {
		t.Errorf("got %v and %q, want a list of three revocations, of which one is undone", err, stderr)
	}
	c.Operate(t, 1, append(reinstate, d.LastRun)...)
	wantKeys(t, c, http.StatusOK, d.RenewedKey)

	if stdout, _, err := c.Command(t, 1, "import", earlierLines(t, c, "--organization", "cyberdyne", "--owner", "cus_former")); err == nil {
		t.Errorf("the import has taken the line of a key that was deleted before the theft:\n%s", stdout)
	}
	wantKeys(t, c, http.StatusUnauthorized, d.StolenKey, d.FormerKey)
}

// earlierLines returns a file with a part of the archive's earlier.backup, for `sluice import`.
func earlierLines(t *testing.T, c *harness.Cluster, flags ...string) string {
	t.Helper()
	lines, stderr, err := harness.Offline(t, append([]string{"backup", "export", filepath.Join(c.Dir, "earlier.backup")}, flags...)...)
	if err != nil {
		t.Fatalf("export from the earlier backup: %v\n%s", err, stderr)
	}
	file := filepath.Join(t.TempDir(), "earlier.ndjson")
	harness.WriteExample(t, file, lines)
	return file
}
