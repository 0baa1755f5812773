package raftfsm

import (
	"errors"
	"os"
	"path/filepath"

	"sluice/limiter/base/durable"
)

// asideDir holds damaged databases, inside Config.Dir.
const asideDir = "damaged"

// SetAside moves the database of a state that is not open out of the way, so that [Open] begins an empty one. It deletes nothing,
// because the database may turn out to be the only copy of the data.
func SetAside(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	aside := filepath.Join(dir, asideDir)
	if err := os.MkdirAll(aside, 0o700); err != nil {
		return err
	}
	for _, entry := range entries {
		if _, ok := dbNumber(entry.Name()); !ok {
			continue
		}
		name, err := nextDB(aside)
		if err != nil {
			return err
		}
		if err := os.Rename(filepath.Join(dir, entry.Name()), filepath.Join(aside, name)); err != nil {
			return err
		}
	}
	// CURRENT goes last, because Open deletes every database that CURRENT does not name.
	if err := errors.Join(durable.Sync(aside), durable.Sync(dir)); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(filepath.Join(dir, currentFile)), durable.Sync(dir))
}

// RemoveAside deletes what [SetAside] has kept. Call it once a snapshot and the log are known to hold the whole state.
func (f *FSM) RemoveAside() error { return os.RemoveAll(filepath.Join(f.config.Dir, asideDir)) }
