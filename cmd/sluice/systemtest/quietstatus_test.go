package systemtest

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"sluice/limiter/longtest"
	"sluice/node/adminapi"
	"sluice/node/secret"
)

// TestStatus_QuietAfterOrdinaryWork_Long restarts, reloads and rotates as an operator does in a new cluster.
func TestStatus_QuietAfterOrdinaryWork_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := startInitCluster(t, 1)
	file := c.configFile(1)
	keyFile, previousFile := filepath.Join(filepath.Dir(file), "key.secret"), filepath.Join(filepath.Dir(file), "previous.secret")
	restart := func() {
		c.end(t, 1)
		c.startNode(t, 1)
		c.waitReadyz(t, 1, 6*readyWithin)
	}
	wantKeyNote := func(want bool) {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), binary, "config", "check", "--config", file).CombinedOutput()
		if err != nil || strings.Contains(string(out), "the node would not start") != want {
			t.Errorf("config check gives %v: %s\nwant a note about the key: %t", err, out, want)
		}
	}

	old := string(read(t, keyFile))
	writeExample(t, keyFile, secret.New())
	wantKeyNote(true)
	writeExample(t, previousFile, old)
	writeExample(t, file, strings.Replace(string(read(t, file)), "[secrets]", "[secrets]\nprevious_key_file = 'previous.secret'", 1))
	wantKeyNote(false)
	restart()
	c.operate(t, 1, "secret", "rotate")
	eventually(t, 18*readyWithin, "the end of the rotation", func() error {
		if out := c.operate(t, 1, "secret", "status"); !strings.Contains(out, "cannot be restored without it") {
			return fmt.Errorf("secret status says: %s", out)
		}
		return nil
	})
	for i := range 4 {
		if i == 2 {
			writeExample(t, previousFile, "")
		}
		restart()
		c.byHand[1].cmd.Process.Signal(syscall.SIGHUP)
		if out := c.operate(t, 1, "cluster", "status"); strings.Contains(out, "re-encrypting") {
			t.Errorf("after a restart, the status tells of the finished rotation:\n%s", out)
		}
	}
	wantKeyNote(false)
	var s adminapi.ClusterStatus
	if err := json.Unmarshal([]byte(c.operate(t, 1, "cluster", "status", "--output", "json")), &s); err != nil || len(s.Warnings) > 0 {
		t.Errorf("got the warnings %q and %v, want none", s.Warnings, err)
	}
}
