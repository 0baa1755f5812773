package node_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"sluice/node/cluster/consensus"
	"sluice/node/nodetest"
)

// What a crash left of files in the making goes before a node looks for free space: it may be what fills the disk.
func TestOpen_RemovesUnfinished(t *testing.T) {
	t.Parallel()
	free := nodetest.NewSpaces(1)
	c := nodetest.Start(t, 1, nodetest.WithOptions(free.Options))
	c.Stop(0)
	dir := c.Members[0].Dir
	left := []string{
		"raft/snapshots/2-100-1700000000000.tmp/state.bin", "raft/log.db.new", "state/db-000099/000001.sst", "restore/merged-1.tmp",
		"before-recovery-20260101T000000.000Z.partial/raft/log.db",
	}
	for _, name := range left {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("half"), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	free[0].Store(nodetest.GiB / 8)
	if _, err := c.Open(0); !errors.Is(err, consensus.ErrNoSpace) {
		t.Fatalf("a start on a full disk: %v", err)
	}
	for _, name := range left {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: %v", name, err)
		}
	}
	free[0].Store(50 * nodetest.GiB)
	c.Start(0)
	c.WaitReady()
}
