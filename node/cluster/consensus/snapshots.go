package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/base/logging"
	"sluice/raftfsm/backupfile"
)

// Snapshots wraps Raft's file store, and notices damage. It syncs a snapshot in steps, so that a sync of the log never waits for a
// whole snapshot.
type Snapshots struct {
	files raft.SnapshotStore
	dir   string
	log   *slog.Logger
	lost  chan struct{}             // signals that the newest snapshot is gone or unreadable
	end   atomic.Pointer[lastEntry] // of the snapshot with the highest index; nil if there is none

	mu      sync.Mutex // keeps repairs away from snapshots that Raft is deleting
	highest uint64     // the highest index that a snapshot has had
}

// OpenSnapshots opens the store in Raft's directory. Call [Snapshots.Prepare] before Raft uses it.
func OpenSnapshots(dir string, log *slog.Logger) (*Snapshots, error) {
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, SnapshotsKept, logging.NewHCLog(log, "raft"))
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	return &Snapshots{files: files, dir: filepath.Join(dir, "snapshots"), log: log, lost: make(chan struct{}, 1)}, nil
}

// List implements raft.SnapshotStore.
func (s *Snapshots) List() ([]*raft.SnapshotMeta, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.repairAll()
	list, err := s.files.List()
	if len(list) > 0 && list[0].Index >= s.highest {
		s.highest = list[0].Index
		s.end.Store(&lastEntry{list[0].Index, list[0].Term})
	} else if s.highest > 0 {
		s.noteLost()
	}
	return list, err
}

// Open implements raft.SnapshotStore.
func (s *Snapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, content, err := s.files.Open(id)
	if err != nil {
		s.noteLost()
	}
	return meta, content, err
}

func (s *Snapshots) noteLost() {
	select {
	case s.lost <- struct{}{}:
	default:
	}
}

// rewritePause is the time between two attempts to replace an unreadable snapshot.
const rewritePause = 5 * time.Second

// replaceLostSnapshots writes a snapshot whenever the newest one cannot be read, until Raft stops. Raft alone would try to send the
// unreadable one until the next snapshot is due, which can take hours.
func (r *Raft) replaceLostSnapshots() {
	for {
		select {
		case <-r.snapshots.lost:
		case <-r.stop:
			return
		}
		r.snapshots.mu.Lock()
		highest := r.snapshots.highest
		r.snapshots.mu.Unlock()
		_, cause := r.snapshots.newest(highest)
		if cause == nil || highest == 0 {
			continue // the signal was about a snapshot that is no longer needed
		}
		r.cfg.log.Warn("the newest snapshot cannot be read: writing a new one", "error", cause)
		if err := r.await(context.Background(), r.raft.Snapshot()); err != nil {
			r.cfg.log.Warn("snapshot not written", "error", err)
		}
		select {
		case <-time.After(rewritePause):
		case <-r.stop:
			return
		}
	}
}

// Compacted returns the index of the last entry that this node has only in a snapshot. It returns 0 if the log is complete or empty.
func (r *Raft) Compacted() uint64 {
	first, err := r.store.FirstIndex()
	if err != nil || first == 0 {
		return 0
	}
	return first - 1
}

// Create implements raft.SnapshotStore.
func (s *Snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.files.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	// Raft does not expose its file handle. Syncing a second handle syncs the same file.
	path := filepath.Join(s.dir, sink.ID()+".tmp")
	file, err := os.Open(filepath.Join(path, contentFile))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open snapshot: %w", err), sink.Cancel())
	}
	syncing := &syncedSink{SnapshotSink: sink, store: s, last: lastEntry{index, term}, file: file, path: path}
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
	store *Snapshots
	last  lastEntry
	file  *os.File
	path  string // of its directory until it is complete
	ended bool
}

// Sync makes the data written so far durable, except what the sink still buffers.
func (s *syncedSink) Sync() error { return s.file.Sync() }

// Close implements raft.SnapshotSink.
func (s *syncedSink) Close() error {
	s.store.mu.Lock()
	defer s.store.mu.Unlock()
	s.store.repairAll() // Raft deletes old snapshots now, by the names in their metadata
	err := s.SnapshotSink.Close()
	if err == nil && !s.ended {
		if s.last.index >= s.store.highest {
			s.store.highest = s.last.index
			s.store.end.Store(&s.last)
		}
		s.store.repairAll() // writes the copy of the new metadata
	}
	return s.end(err)
}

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
