package consensus

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"sluice/node/backupfile"
)

// snapshotStore wraps Raft's file store and syncs a snapshot in steps, so that a sync of the log never waits for a whole
// snapshot.
type snapshotStore struct {
	raft.SnapshotStore
	dir string
}

// openSnapshots opens the store in a directory.
func openSnapshots(dir string, log hclog.Logger) (*snapshotStore, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, SnapshotsKept, log)
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	return &snapshotStore{files, filepath.Join(dir, "snapshots")}, nil
}

// Create implements raft.SnapshotStore.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	// Raft does not expose its file handle. Syncing a second handle syncs the same file.
	path := filepath.Join(s.dir, sink.ID()+".tmp")
	file, err := os.Open(filepath.Join(path, "state.bin"))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open snapshot: %w", err), sink.Cancel())
	}
	syncing := &syncedSink{SnapshotSink: sink, file: file, path: path}
	return &pacedSink{syncing, backupfile.Paced{File: syncing}}, nil
}

// pacedSink is a snapshot in the making that is synced as it grows.
type pacedSink struct {
	*syncedSink
	pace backupfile.Paced
}

// Write implements io.Writer.
func (s *pacedSink) Write(data []byte) (int, error) { return s.pace.Write(data) }

// syncedSink is a sink that can be synced. After a failure, Raft may end a sink more than once.
type syncedSink struct {
	raft.SnapshotSink
	file  *os.File
	path  string // of its directory until it is complete
	ended bool
}

// Sync makes the data written so far durable, except what the sink still buffers.
func (s *syncedSink) Sync() error { return s.file.Sync() }

// Close implements raft.SnapshotSink.
func (s *syncedSink) Close() error { return s.end(s.SnapshotSink.Close()) }

// Cancel implements raft.SnapshotSink.
func (s *syncedSink) Cancel() error { return s.end(s.SnapshotSink.Cancel()) }

func (s *syncedSink) end(err error) error {
	if s.ended {
		return err
	}
	s.ended = true
	// On a full disk Raft's sink fails before it removes anything.
	return errors.Join(err, s.file.Close(), os.RemoveAll(s.path))
}
