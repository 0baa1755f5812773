package datadir

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"sluice/node/durable"
)

// recoveryFile exists while a recovery is under way.
const recoveryFile = "recovery.json"

// partialSuffix ends the name of a copy that is not complete yet.
const partialSuffix = ".partial"

// RecoveryPlan is the content of recovery.json. Most fields go into the state.RecoverCluster command.
type RecoveryPlan struct {
	Version   int      `json:"version"`
	Previous  string   `json:"previous"`
	ClusterID string   `json:"cluster_id"`
	Lost      []string `json:"lost"`
	Until     int64    `json:"until"` // Unix milliseconds
	Committed uint64   `json:"committed"`
	Since     int64    `json:"since"` // Unix milliseconds
	Backup    string   `json:"backup"`
	At        int64    `json:"at"`
}

// CopyAside copies the log, the snapshots and the membership files into a new subdirectory, and returns its path.
func (d *Dir) CopyAside(now time.Time) (path string, err error) {
	path = filepath.Join(d.path, "before-recovery-"+now.UTC().Format("20060102T150405.000Z"))
	partial := path + partialSuffix
	if err := os.RemoveAll(partial); err != nil {
		return "", err
	}
	if err := os.MkdirAll(partial, 0o700); err != nil {
		return "", err
	}
	for _, name := range []string{RaftDir, memberFile, formationFile} {
		if err := copyTree(filepath.Join(d.path, name), filepath.Join(partial, name)); err != nil {
			return "", errors.Join(err, os.RemoveAll(partial))
		}
	}
	if err := os.Rename(partial, path); err != nil {
		return "", err
	}
	return path, durable.SyncDir(d.path)
}

// copyTree copies a file or a directory, durably. What is not there is left out.
func copyTree(from, to string) error {
	return filepath.WalkDir(from, func(path string, entry fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) && path == from {
			return nil
		}
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, rel)
		if entry.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		return copyFile(path, target)
	})
}

func copyFile(from, to string) (err error) {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close(), durable.SyncDir(filepath.Dir(to))) }()
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	return out.Sync()
}

// remove takes a file away, durably.
func (d *Dir) remove(name string) error {
	if err := os.Remove(filepath.Join(d.path, name)); err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return durable.SyncDir(d.path)
}

// UnfinishedRecovery returns [ErrRecovering] if a recovery was interrupted.
func (d *Dir) UnfinishedRecovery() error {
	var plan RecoveryPlan
	begun, err := d.read(recoveryFile, &plan)
	if err == nil && begun {
		err = fmt.Errorf("%w (from %s to %s)", ErrRecovering, plan.Previous, plan.ClusterID)
	}
	return err
}

// ReadRecovery fills plan and reports true if a recovery is under way.
func (d *Dir) ReadRecovery(plan *RecoveryPlan) (begun bool, err error) {
	return d.read(recoveryFile, plan)
}

// BeginRecovery stores the plan. No node starts on the directory until EndRecovery is called.
func (d *Dir) BeginRecovery(plan *RecoveryPlan) error { return d.write(recoveryFile, plan) }

// EndRecovery removes the plan of a finished recovery.
func (d *Dir) EndRecovery() error { return d.remove(recoveryFile) }
