package clustertest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/config"
	"sluice/node/nodetest"
	"sluice/raftfsm/backupfile"
)

func namesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil && !os.IsNotExist(err) {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// Two of three nodes write into one directory; each looks after its own.
func TestBackupSchedule(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backups")
	path, key := keyFile(t)
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		if i < 2 {
			cfg.Backup.Dir, cfg.Backup.Keep, cfg.Backup.KeyFile = dir, 2, path
		}
	}))
	id := c.Members[0].Node.ID()
	var own, others []string
	sorted := func() {
		own, others = nil, nil
		for _, name := range namesIn(t, dir) {
			if strings.Contains(name, id) {
				own = append(own, name)
			} else {
				others = append(others, name)
			}
		}
	}
	nodetest.WaitFor(t, "a backup of each", func() error {
		sorted()
		if len(own) != 1 || len(others) != 1 || strings.HasSuffix(own[0], ".tmp") || strings.HasSuffix(others[0], ".tmp") {
			return fmt.Errorf("there are %v", namesIn(t, dir))
		}
		return nil
	})
	file, err := os.Open(filepath.Join(dir, own[0]))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if h, _, err := backupfile.Inspect(file, key.Identities); err != nil || !h.Encrypted() || h.NodeID != id {
		t.Errorf("%+v, %v", h, err)
	}
	if info, err := file.Stat(); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info, err)
	}
	nodetest.WaitFor(t, "its metrics", func() error {
		e := nodetest.ReadMetrics(t, nodetest.AdminText(t, c.Members[0].Node, "/metrics"))
		if e.Samples["sluice_backup_last_success_timestamp_seconds{}"] == 0 || e.Samples["sluice_backup_last_bytes{}"] == 0 ||
			e.Samples["sluice_backup_interval_seconds{}"] != 86400 || e.Samples["sluice_backup_age_seconds{}"] > 60 || e.Samples["sluice_backup_failures_total{}"] != 0 {
			return fmt.Errorf("%v failures, newest at %v", e.Samples["sluice_backup_failures_total{}"], e.Samples["sluice_backup_last_success_timestamp_seconds{}"])
		}
		return nil
	})
	if e := nodetest.ReadMetrics(t, nodetest.AdminText(t, c.Members[2].Node, "/metrics")); e.Samples["sluice_backup_interval_seconds{}"] != 0 {
		t.Errorf("a node without a schedule has the interval %v", e.Samples["sluice_backup_interval_seconds{}"])
	}

	// A start within the interval writes none; after it, one, and the oldest go. What was left unfinished goes too.
	c.Stop(0)
	stem, _, _ := strings.Cut(own[0], time.Now().UTC().Format("2006"))
	fake := func(at time.Time, suffix string) string {
		name := stem + at.UTC().Format("20060102T150405Z") + suffix
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
		return name
	}
	unfinished := fake(time.Now(), ".backup.tmp")
	c.Start(0)
	c.WaitReady()
	nodetest.WaitFor(t, "the unfinished one to go", func() error {
		if names := namesIn(t, dir); slices.Contains(names, unfinished) {
			return fmt.Errorf("there are %v", names)
		}
		return nil
	})
	if sorted(); len(own) != 1 {
		t.Errorf("a backup before its time: %v", own)
	}
	c.Stop(0)
	if err := os.Remove(filepath.Join(dir, own[0])); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	newest := fake(now.Add(-25*time.Hour), ".backup")
	fake(now.Add(-50*time.Hour), ".backup")
	fake(now.Add(-75*time.Hour), ".backup")
	c.Start(0)
	c.WaitReady()
	nodetest.WaitFor(t, "a new one, and one before it", func() error {
		sorted()
		if len(own) != 2 || own[0] != newest || len(others) != 1 {
			return fmt.Errorf("there are %v, %v", own, others)
		}
		return nil
	})
}

func TestBackupSchedule_CountsFailures(t *testing.T) {
	t.Parallel()
	path, _ := keyFile(t)
	dir := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Backup.Dir, cfg.Backup.KeyFile = dir, path
	}))
	nodetest.WaitFor(t, "a failure", func() error {
		e := nodetest.ReadMetrics(t, nodetest.AdminText(t, c.Members[0].Node, "/metrics"))
		if e.Samples["sluice_backup_failures_total{}"] == 0 || e.Samples["sluice_backup_last_success_timestamp_seconds{}"] != 0 {
			return fmt.Errorf("%v failures, newest at %v", e.Samples["sluice_backup_failures_total{}"], e.Samples["sluice_backup_last_success_timestamp_seconds{}"])
		}
		return nil
	})
	if log := c.Log(); !strings.Contains(log, "backup failed") {
		t.Errorf("log: %s", log)
	}
}

// A backup that was written while the clock was a day ahead does not push out those that come after it.
func TestBackupSchedule_ClockWasAhead_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "backups")
	clocks, option := nodetest.Clocks(1)
	path, _ := keyFile(t)
	c := nodetest.New(t, 1, option, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		cfg.Backup.Dir, cfg.Backup.Keep, cfg.Backup.KeyFile = dir, 1, path
	}))
	day := func(ahead time.Duration) string { return time.Now().Add(ahead).UTC().Format("-20060102T") }
	for _, ahead := range []time.Duration{24 * time.Hour, 0} {
		clocks[0].Set(ahead)
		c.Start(0)
		nodetest.WaitFor(t, fmt.Sprintf("a backup by a clock %v ahead, and no other", ahead), func() error {
			if names := namesIn(t, dir); len(names) != 1 || !strings.Contains(names[0], day(ahead)) || !strings.HasSuffix(names[0], ".backup") {
				return fmt.Errorf("there are %v", names)
			}
			return nil
		})
		if ahead == 0 {
			e := nodetest.ReadMetrics(t, nodetest.AdminText(t, c.Members[0].Node, "/metrics"))
			if age := e.Samples["sluice_backup_age_seconds{}"]; age > 60 {
				t.Errorf("the newest backup is %v seconds old", age)
			}
			nodetest.WaitServes(t, "after a start with a clock ahead", c.Members[0].Node)
			break
		}
		c.Stop(0)
	}
}

// With leave_on_stop, each restart gives a node a new id. The first three nodes share a directory.
func TestBackupSchedule_KeepsAcrossIDs_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	shared := t.TempDir()
	dirs := map[string]string{"node1": shared, "node2": shared, "node3": shared, "node4": t.TempDir(), "node5": t.TempDir()}
	c := startLevelled(t, 5, func(cfg *config.Config) {
		cfg.LeaveOnStop, cfg.Backup.Dir, cfg.Backup.Keep = true, dirs[cfg.Name], 2
	})
	ids := make([][]string, len(c.Members))
	waitForBackups := func(i int) {
		t.Helper()
		m := c.Members[i]
		if id := m.Node.ID(); !slices.Contains(ids[i], id) {
			ids[i] = append(ids[i], id)
		}
		want := min(len(ids[i]), 2)
		nodetest.WaitFor(t, "the backups of "+m.Config.Name, func() error {
			own := slices.DeleteFunc(namesIn(t, m.Config.Backup.Dir), func(name string) bool {
				return !slices.ContainsFunc(ids[i], func(id string) bool { return strings.Contains(name, id) })
			})
			if len(own) != want || !strings.Contains(own[want-1], m.Node.ID()) || !strings.HasSuffix(own[want-1], ".backup") {
				return fmt.Errorf("there are %v, want %d with the last by %s", own, want, m.Node.ID())
			}
			return nil
		})
	}
	for range 4 {
		for i := range c.Members {
			waitForBackups(i)
			nodetest.WaitRoles(t, c.Members[(i+1)%5], 5, 0)
			stopTogether(t, c, i)
			startAll(c, i)
		}
	}
	for i := range c.Members {
		waitForBackups(i)
		if len(ids[i]) < 3 {
			t.Errorf("node %d had %d ids, want more than it keeps backups", i, len(ids[i]))
		}
	}
}
