package node_test

import (
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"sluice/node"
	"sluice/node/cluster/consensus"
	"sluice/node/config"
	"sluice/node/nodetest"
)

const (
	lowFree = 128 << 10
	reserve = 2 * lowFree
)

// startOnFullVolume starts a node whose volume has room bytes above the reserve. The files in dir take from that room.
func startOnFullVolume(t *testing.T, dir string, room int64, change func(*config.Config)) *nodetest.Member {
	t.Helper()
	space := node.WithDiskSpace(func(string) (consensus.DiskSpace, error) {
		return consensus.DiskSpace{Free: reserve + room - bytesIn(dir), Size: nodetest.GiB, Inodes: -1}, nil
	})
	options := nodetest.WithOptions(func(int) []node.Option { return []node.Option{space} })
	return nodetest.Start(t, 1, options, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Storage.LowFreeBytes, cfg.Storage.CriticalFreeBytes = lowFree, lowFree/2
		change(cfg)
	})).Members[0]
}

func bytesIn(dir string) (sum int64) {
	filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if info, err := os.Stat(path); err == nil && !info.IsDir() {
			sum += info.Size()
		}
		return nil
	})
	return sum
}

func waitForOutage(t *testing.T, m *nodetest.Member, code string) {
	t.Helper()
	nodetest.WaitFor(t, "the outage "+code, func() error {
		status, err := nodetest.ClusterStatus(m)
		if err != nil {
			return err
		}
		if !slices.Contains(status.Outages, code) || !strings.Contains(fmt.Sprint(status.Warnings), "the node reserves 256 KiB") {
			return fmt.Errorf("the outages are %q, and the warnings %q", status.Outages, status.Warnings)
		}
		return nil
	})
}

func TestReserve_SurvivesAFloodOfTheAccessLog(t *testing.T) {
	t.Parallel()
	const room, flood = 64 << 10, 2000 // the flood's lines would take more than all free space
	dir := t.TempDir()
	path := filepath.Join(dir, "access.log")
	m := startOnFullVolume(t, dir, room, func(cfg *config.Config) { cfg.AccessLog.Path = path })
	keys, verify := nodetest.PublicURL(m)+"/api/v1/api-keys", nodetest.PublicURL(m)+"/api/v1/auth/verify"
	anna := nodetest.SignUpSeller(t, m, "anna")
	var key struct{ ID, Key string }
	newKey := map[string]string{"name": "k", "organization_id": anna.Org}
	nodetest.Exchange(t, "POST", keys, anna.Token, newKey, &key, http.StatusCreated)

	for range flood {
		nodetest.Send(t, "GET", verify, "", nil)
	}
	nodetest.WaitFor(t, "each line to be written or dropped", func() error {
		lines, _ := os.ReadFile(path)
		written, dropped := strings.Count(string(lines), "\n"), nodetest.Metric(t, m.Node, "sluice_access_log_dropped_lines_total{}")
		if written+int(dropped) < flood+2 {
			return fmt.Errorf("%d are written, and %v dropped", written, dropped)
		}
		return nil
	})
	if got := bytesIn(dir); got > room {
		t.Errorf("the access log has %d bytes, want at most %d", got, room)
	}
	nodetest.Exchange(t, "POST", keys, anna.Token, newKey, nil, http.StatusCreated)
	nodetest.Exchange(t, "GET", verify, key.Key, nil, nil, http.StatusOK)
	nodetest.Exchange(t, "DELETE", keys+"/"+key.ID, anna.Token, nil, nil, http.StatusNoContent)
	nodetest.Exchange(t, "GET", verify, key.Key, nil, nil, http.StatusUnauthorized)
	waitForOutage(t, m, "access_log_failing")

	if err := os.Truncate(path, 0); err != nil {
		t.Fatal(err)
	}
	nodetest.WaitFor(t, "new lines, now that there is space", func() error {
		nodetest.Send(t, "GET", verify, "", nil)
		if bytesIn(dir) == 0 {
			return fmt.Errorf("%s is empty", path)
		}
		return nil
	})
}

func TestReserve_FailsAScheduledBackup(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := startOnFullVolume(t, dir, 100, func(cfg *config.Config) { cfg.Backup.Dir = dir })
	waitForOutage(t, m, "backup_failing")
	if got := bytesIn(dir); got > 100 {
		t.Errorf("the failed backup has left %d bytes", got)
	}
	nodetest.SignUp(t, m, "anna")
}
