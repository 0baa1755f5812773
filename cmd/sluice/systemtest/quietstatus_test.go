package systemtest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/secret"
)

// TestStatus_QuietAfterOrdinaryWork_Long restarts, reloads and rotates as an operator does in a new cluster.
func TestStatus_QuietAfterOrdinaryWork_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := harness.StartInitCluster(t, 1)
	file := c.ConfigFile(1)
	keyFile, previousFile := filepath.Join(filepath.Dir(file), "key.secret"), filepath.Join(filepath.Dir(file), "previous.secret")
	restart := func() {
		c.End(t, 1)
		c.StartNode(t, 1)
		c.WaitReadyz(t, 1, 6*harness.ReadyWithin)
	}
	wantKeyNote := func(want bool) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), harness.Binary(), "config", "check", "--config", file).CombinedOutput()
		if err != nil || strings.Contains(string(out), "the node would not start") != want {
			t.Errorf("config check gives %v: %s\nwant a note about the key: %t", err, out, want)
		}
	}

	old := string(harness.ReadFile(t, keyFile))
	harness.WriteExample(t, keyFile, secret.New())
	wantKeyNote(true)
	harness.WriteExample(t, previousFile, old)
	harness.WriteExample(t, file, strings.Replace(string(harness.ReadFile(t, file)), "[secrets]", "[secrets]\nprevious_key_file = 'previous.secret'", 1))
	wantKeyNote(false)
	restart()
	c.Operate(t, 1, "secret", "rotate")
	harness.Eventually(t, 18*harness.ReadyWithin, "the end of the rotation", func() error {
		if out := c.Operate(t, 1, "secret", "status"); !strings.Contains(out, "cannot be restored without it") {
			return fmt.Errorf("secret status says: %s", out)
		}
		return nil
	})
	for i := range 4 {
		if i == 2 {
			harness.WriteExample(t, previousFile, "")
		}
		restart()
		c.ByHand[1].Cmd.Process.Signal(syscall.SIGHUP)
		if out := c.Operate(t, 1, "cluster", "status"); strings.Contains(out, "re-encrypting") {
			t.Errorf("after a restart, the status tells of the finished rotation:\n%s", out)
		}
	}
	wantKeyNote(false)
	var s adminapi.ClusterStatus
	if err := json.Unmarshal([]byte(c.Operate(t, 1, "cluster", "status", "--output", "json")), &s); err != nil || len(s.Warnings) > 0 {
		t.Errorf("got the warnings %q and %v, want none", s.Warnings, err)
	}
}
