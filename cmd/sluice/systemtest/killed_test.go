package systemtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// TestKilledRun_LeavesNoNode kills a test program that runs a cluster, and finds none of its processes after that.
func TestKilledRun_LeavesNoNode(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	run := exec.Command(os.Args[0], "-test.run", "^TestDrain$")
	run.Env = append(os.Environ(), harness.BuiltBinary+"="+harness.Binary(), "TMPDIR="+dir)
	if err := run.Start(); err != nil {
		t.Fatal(err)
	}
	var pids []int
	harness.Eventually(t, harness.ReadyWithin, "three nodes run", func() error {
		pids = nil
		files, err := filepath.Glob(filepath.Join(dir, "*", "*", "node*.pid"))
		for _, file := range files {
			text, readErr := os.ReadFile(file)
			pid, numberErr := strconv.Atoi(strings.TrimSpace(string(text)))
			err = errors.Join(err, readErr, numberErr)
			pids = append(pids, pid)
		}
		if len(pids) < 3 {
			return fmt.Errorf("%v, %v", pids, err)
		}
		return err
	})
	run.Process.Kill()
	run.Process.Wait()
	harness.Eventually(t, harness.ReadyWithin, "the nodes are gone", func() error {
		for _, pid := range pids {
			if err := syscall.Kill(pid, 0); err == nil && !zombie(pid) {
				return fmt.Errorf("process %d goes on", pid)
			}
		}
		return nil
	})
}
