package systemtest

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// TestRunbook_Restarts_Long replaces secrets as the runbook and docs/operate/secure.md say. After each step every node reads its files again, and
// then is restarted: none of the steps may leave a node that does not start.
func TestRunbook_Restarts_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := startRunbook(t)
	r.env = []string{"SLUICE_ADMIN__TOKEN_FILE=" + filepath.Join(r.machine, "operators")}
	put := func(name string, lines ...string) {
		t.Helper()
		for node := 1; node <= 3; node++ {
			harness.WriteExample(t, filepath.Join(r.folder(node), name), strings.Join(lines, "\n"))
		}
	}
	call := harness.Request{Path: "/orders", Key: r.newKey().Secret}
	secret := func() string { return strings.TrimSpace(r.do("sluice secret new", 0, "^slsec_")) }
	file := func(name string) string {
		return strings.TrimSpace(string(harness.ReadFile(t, filepath.Join(r.machine, name))))
	}
	step := func(what string) {
		t.Helper()
		before := strings.Count(r.nodeLogs(), "configuration reloaded")
		r.Signal(syscall.SIGHUP, 1, 2, 3)
		harness.Eventually(t, harness.ReadyWithin, "every node has read its files", func() error {
			said := r.nodeLogs()
			if strings.Contains(said, "not reloaded") {
				t.Fatalf("%s: %s", what, said)
			}
			if n := strings.Count(said, "configuration reloaded") - before; n != 3 {
				return fmt.Errorf("%d nodes", n)
			}
			return nil
		})
		r.Restart(1, 2, 3)
		t.Logf("%s: all nodes have started again", what)
	}

	// The settings are there from the beginning, and the files as they are between two rotations.
	first, second := secret(), secret()
	put("operators", first)
	put("previous.secret", "")
	r.addSetting("secrets", `previous_key_file = "previous.secret"`)
	r.addSetting("admin", `token_file = "operators"`)
	step("before")

	r.values["OLDKEY"] = r.first(`(?m)^(\w{16}) +yes`, r.do("sluice cluster keyring list", 0, ""))
	r.values["NEWKEY"] = r.first(`^(\w{16}) is installed`, r.do("sluice cluster keyring install", 0, ""))
	put("operators", second, first)
	put("previous.secret", file("key.secret"))
	r.do("sluice config check --config /etc/sluice/node.toml", 0, ": ok") // with the present key in both places
	put("key.secret", secret())
	step("the new ones are there")

	r.do("sluice secret rotate", 0, "is needed until")
	r.do("sluice cluster keyring use NEWKEY", 0, "is in use")
	r.do("sluice cluster rotate-signing-key", 0, "signs from")
	put("operators", second)
	step("the new ones are in use")

	r.do("sluice cluster keyring remove OLDKEY", 0, "is removed")
	harness.Eventually(t, 12*harness.ReadyWithin, "the old key is not needed any more", func() error {
		out, _ := r.try("sluice secret status")
		if !strings.Contains(out, "not needed any more") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	put("previous.secret", "")
	step("the old ones are gone")
	r.do("sluice secret status", 0, `(?s)(yes +\w{16}\n.*){3}`)
	harness.Must(t, r.URLs[0], call, http.StatusOK)
	r.newUser()
}

// nodeLogs is what all nodes have logged.
func (r *runbook) nodeLogs() string {
	r.T.Helper()
	paths, err := filepath.Glob(filepath.Join(r.Dir, "*.log"))
	if err != nil {
		r.T.Fatal(err)
	}
	var said strings.Builder
	for _, path := range paths {
		said.Write(harness.ReadFile(r.T, path))
	}
	return said.String()
}
