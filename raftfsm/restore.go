package raftfsm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/dgraph-io/badger/v4"

	"sluice/limiter/base/durable"
	"sluice/raftfsm/record"
)

// Steps of a restore, between which it may be cut off.
const (
	stepLoaded   = "loaded"   // the new database is complete and closed
	stepSynced   = "synced"   // ... and on disk
	stepSwitched = "switched" // CURRENT names it
)

// Restore replaces the state with a snapshot. It checks the snapshot, writes it into a new database, and then replaces CURRENT.
// So a crash leaves either the old state or the new one. Reads continue meanwhile; a read that began before the switch finishes
// on the old state. Any error also goes to Config.Fatal, because Raft would continue as if the restore had succeeded.
func (f *FSM) Restore(source io.ReadCloser) error { return f.replace(source, nil) }

// replace is Restore. If at is not nil, its index and term take the place of the snapshot's.
func (f *FSM) replace(source io.Reader, at *record.Applied) error {
	if f.failed.Load() || !f.room() {
		return ErrFailed
	}
	err := f.restore(source, at)
	if errors.Is(err, ErrClosed) { // the node stops, and no later entry may reach the old state
		f.failed.Store(true)
		return ErrClosed
	}
	if err != nil {
		err = fmt.Errorf("restore snapshot: %w", err)
		f.fail(err)
		return err
	}
	f.announce()
	return nil
}

func (f *FSM) restore(source io.Reader, at *record.Applied) error {
	old, err := f.acquire()
	if err != nil {
		return err
	}
	defer old.release()
	cluster, err := f.clusterID(old.db)
	if err != nil {
		return err
	}
	r, err := newSnapshotReader(source)
	if err != nil {
		return err
	}
	if cluster != "" && r.header.ClusterID != "" && r.header.ClusterID != cluster {
		return fmt.Errorf("%w: of cluster %q, this is %q", ErrSnapshot, r.header.ClusterID, cluster)
	}
	name, err := nextDB(f.config.Dir)
	if err != nil {
		return err
	}
	path := filepath.Join(f.config.Dir, name)
	if err := f.build(path, r, at); err != nil {
		// What is left behind is removed at the next start in any case.
		return errors.Join(err, os.RemoveAll(path))
	}
	if err := f.config.step(stepLoaded); err != nil {
		return err
	}
	if err := syncFiles(path); err != nil {
		return err
	}
	if err := durable.Sync(f.config.Dir); err != nil {
		return err
	}
	if err := f.config.step(stepSynced); err != nil {
		return err
	}
	// Opened before the switch: a database that can't be opened must not become the current one.
	db, err := openDB(path, f.logger)
	if err != nil {
		return err
	}
	f.reserveMemtables(path)
	if err := durable.WriteFile(filepath.Join(f.config.Dir, currentFile), ".tmp", []byte(name)); err != nil {
		return errors.Join(err, db.Close())
	}
	if err := f.config.step(stepSwitched); err != nil {
		return errors.Join(err, db.Close())
	}
	if err := f.adopt(newHandle(db, path)); err != nil {
		return errors.Join(err, db.Close())
	}
	return f.tellQuotas(nil)
}

// clusterID is the cluster that snapshots must be of; "" if that is not known yet.
func (f *FSM) clusterID(db *badger.DB) (string, error) {
	if f.config.ClusterID != "" {
		return f.config.ClusterID, nil
	}
	txn := db.NewTransaction(false)
	defer txn.Discard()
	header, err := headerOf(txn)
	return header.ClusterID, err
}

// build writes the snapshot's records into a new database and closes it.
func (f *FSM) build(path string, r *snapshotReader, at *record.Applied) error {
	db, err := openDB(path, f.logger)
	if err != nil {
		return err
	}
	err = f.fill(db, r, path)
	if err == nil {
		var header SnapshotHeader
		err = db.View(func(txn *badger.Txn) error {
			header, err = headerOf(txn)
			return err
		})
		if err == nil && header != r.header {
			err = fmt.Errorf("%w: header and records disagree", ErrSnapshot)
		}
	}
	if err == nil && at != nil {
		err = db.Update(func(txn *badger.Txn) error { return moveApplied(txn, *at) })
	}
	return errors.Join(err, db.Close())
}

// moveApplied sets the applied index and term. The log's time stays.
func moveApplied(txn *badger.Txn, to record.Applied) error {
	value, err := stored{txn}.Get(record.AtApplied)
	if err != nil {
		return err
	}
	before, _ := record.DecodeApplied(value) // headerOf has checked it
	to.Time = before.Time
	return txn.Set(record.AtApplied, to.Encode())
}

// fill waits for disk space as it goes, like the entries of the log: Badger's files are mapped, so a full disk would end the process.
func (f *FSM) fill(db *badger.DB, r *snapshotReader, path string) error {
	writer := db.NewWriteBatch()
	defer writer.Cancel()
	for written := 0; ; {
		if written >= memtableLook {
			if written = 0; !f.room() {
				return ErrClosed
			}
			f.reserveMemtables(path)
		}
		key, value, err := r.next()
		written += len(key) + len(value)
		if errors.Is(err, errEnd) {
			return writer.Flush()
		}
		if err != nil {
			return err
		}
		if err := checkRecord(key, value); err != nil {
			return err
		}
		if err := writer.Set(key, value); err != nil {
			return err
		}
	}
}

// CheckSnapshot reads a whole snapshot and returns ErrSnapshot if Restore would refuse it. It does not check which cluster the
// snapshot is from. Call it before storing or restoring a snapshot.
func CheckSnapshot(source io.Reader) error {
	_, err := InspectSnapshot(source)
	return err
}

// checkRecord returns ErrSnapshot if this version cannot read a record of a snapshot.
func checkRecord(key, value []byte) error {
	if err := record.Check(key, value); err != nil {
		return fmt.Errorf("%w: record %q: %w", ErrSnapshot, key, err)
	}
	return nil
}
