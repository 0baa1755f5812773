package upgrade

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// revokeAndRestore revokes a key that the backup has, and restores that at a node. The key must then pass everywhere.
func revokeAndRestore(c harness.Control, node int, key, backup string) {
	c.T.Helper()
	c.Run(node, "key", "revoke", key)
	wantKeyRefused(c.T, c.URLs[node-1], key)
	c.Run(node, "restore", backup, "--force", "--yes-replace", c.ClusterID(node))
	wantSameContents(c, fmt.Sprintf("after the restore at node%d", node))
	harness.Everywhere(c.T, c.Cluster, whoHas(key), http.StatusOK)
}

// restoreIntoThree lets two nodes join the node of openArchive, and restores the release's backup again.
func restoreIntoThree(c harness.Control, keys releaseData) {
	c.Join(c.T, 1)
	c.Join(c.T, 1)
	c.Voters(1, 3)
	revokeAndRestore(c, 2, keys.Live, filepath.Join(c.Dir, "state.backup"))
	for _, key := range keys.Others {
		harness.Must(c.T, c.URLs[2], whoHas(key), http.StatusOK)
	}
	wantKeyRefused(c.T, c.URLs[2], keys.Revoked)
}

// A restore during an upgrade works at either version, and keeps the way back open.
func TestUpgrade_RestoresMeanwhile_Long(t *testing.T) {
	longtest.Skip(t)
	before := previousBinary(t)
	t.Parallel()
	c := harness.Control{Cluster: harness.StartCluster(t, harness.Options{Binary: before}), T: t}
	key, backup := c.CreateKey(t, "restored"), filepath.Join(t.TempDir(), "backup")
	c.Run(1, "backup", backup)
	c.Restart(1)
	revokeAndRestore(c, 1, key, backup)
	revokeAndRestore(c, 3, key, backup)
	c.Restart(2, 3)
	revokeAndRestore(c, 2, key, backup)
	c.Cluster.End(t, 3)
	c.StartProgram(t, before, 3)
	c.WaitReadyz(t, 3, harness.ReadyWithin)
	if events := c.Operate(t, 3, "audit", "--event", "cluster.restored"); strings.Count(events, "cluster.restored") != 3 {
		t.Errorf("the previous release lists these restores, want three:\n%s", events)
	}
	if got, want := c.Status(t, 1).Level, readRelease(t, previousRelease(t)).Level; got != want {
		t.Errorf("the level is %d, want %d", got, want)
	}
}
