package raftfsm_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
)

// lockBriefly holds a database's lock as a child process does that has not yet run its own program.
func lockBriefly(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	time.AfterFunc(200*time.Millisecond, func() { f.Close() })
	return err
}

func TestRestore_WaitsForAnInheritedLock(t *testing.T) {
	t.Parallel()
	source, dir := fsmtest.GoldenState(t), t.TempDir()
	f := fsmtest.Open(t, dir, func(c raftfsm.Config) raftfsm.Config {
		return raftfsm.WithStep(c, func(at string) error {
			if at != raftfsm.Steps[1] { // the last before the new database is opened again
				return nil
			}
			return lockBriefly(filepath.Join(dir, "db-000002"))
		})
	})
	if err := f.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, source.FSM))); err != nil {
		t.Fatal(err)
	}
	if fsmtest.Digest(t, f.FSM) != fsmtest.Digest(t, source.FSM) {
		t.Error("the restored state differs")
	}
}

func TestOpen_RefusesADatabaseInUse(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	fsmtest.Open(t, dir)
	if second, err := raftfsm.Open(raftfsm.Config{Dir: dir, Logger: fsmtest.Quiet(), Fatal: func(error) {}}); err == nil {
		second.Close()
		t.Error("the database was opened twice")
	}
}
