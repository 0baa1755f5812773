package datadir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"sluice/limiter/base/durable"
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
	// Report is what the recovery has told the operator. Plans of releases up to 0.14.0 have none.
	Report json.RawMessage `json:"report,omitempty"`
}

// CopyAside copies the log, the snapshots and the membership files into a new subdirectory, and returns its name.
func (d *Dir) CopyAside(now time.Time) (name string, err error) {
	name = "before-recovery-" + now.UTC().Format("20060102T150405.000Z")
	path := filepath.Join(d.path, name)
	partial := path + partialSuffix
	if err := os.RemoveAll(partial); err != nil {
		return "", err
	}
	if err := copyFiles(context.Background(), d.path, partial, RaftDir, memberFile, formationFile); err != nil {
		return "", errors.Join(err, os.RemoveAll(partial))
	}
	if err := os.Rename(partial, path); err != nil {
		return "", err
	}
	return name, durable.Sync(d.path)
}

// EmptyState deletes the state, but keeps its directory, which may be on another disk.
func (d *Dir) EmptyState() error { return emptyOrRemove(filepath.Join(d.path, StateDir)) }

// remove takes a file away, durably.
func (d *Dir) remove(name string) error {
	if err := os.Remove(filepath.Join(d.path, name)); err != nil {
		return fmt.Errorf("remove %s: %w", name, err)
	}
	return durable.Sync(d.path)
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
