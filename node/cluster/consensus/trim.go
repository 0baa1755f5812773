package consensus

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Raft takes snapshots and trims its log by the number of entries. A full report of quotas is a hundred times as large as most other
// entries, so this file does the same by their bytes.

const (
	// leastLogBytes is how many bytes of entries may always come between two snapshots.
	leastLogBytes = 64 << 20
	// trailingEntryBytes raises that bound for an operator who has raised raft.trailing_logs. The default gives leastLogBytes.
	trailingEntryBytes = 4 << 10
)

// countingFSM counts the bytes of the entries that were applied since the last snapshot. After a start, Raft hands those entries over again.
type countingFSM struct {
	recordingFSM
	bytes *atomic.Int64
	parts *spentParts
}

// ApplyBatch implements raft.BatchingFSM.
func (f countingFSM) ApplyBatch(entries []*raft.Log) []any {
	for _, entry := range entries {
		f.bytes.Add(int64(len(entry.Data)))
		f.parts.note(entry) // a snapshot that this causes waits for the batch
	}
	return f.recordingFSM.ApplyBatch(entries)
}

// Snapshot implements raft.FSM.
func (f countingFSM) Snapshot() (raft.FSMSnapshot, error) {
	snapshot, err := f.recordingFSM.Snapshot()
	if err == nil {
		f.bytes.Store(0)
	}
	return snapshot, err
}

// keepLogShort trims the log after a restore, and about once in each interval, until Raft stops. The pauses vary, so that the nodes
// write at different times.
func (r *Raft) keepLogShort(interval time.Duration, trailing uint64) {
	bound := max(leastLogBytes, int64(min(trailing, 1<<40))*trailingEntryBytes)
	for {
		select {
		case <-time.After(interval/2 + rand.N(interval)):
		case <-r.parts.ended:
		case <-r.stop:
			return
		}
		err := r.freeParts()
		if err == nil {
			err = r.trimLog(bound)
		}
		if err != nil && !errors.Is(err, raft.ErrRaftShutdown) {
			r.cfg.log.Warn("raft log not trimmed", "error", err)
		}
	}
}

// trimLog takes a snapshot if the entries since the previous one have more bytes than bound, and than that snapshot. So snapshots at
// most double what is written. It then drops the entries before the previous snapshot. The rest of the log serves followers that lag,
// and replaces the new snapshot if that turns out to be unreadable.
func (r *Raft) trimLog(bound int64) error {
	if r.sinceSnapshot.Load() <= bound {
		return nil
	}
	list, err := r.snapshots.List()
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	var previous raft.SnapshotMeta
	if len(list) > 0 {
		previous = *list[0]
	}
	if r.sinceSnapshot.Load() <= previous.Size {
		return nil
	}
	if err := r.await(context.Background(), r.raft.Snapshot()); err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	first := min(previous.Index, r.SnapshotIndex())
	if first == 0 {
		return nil
	}
	return r.store.DeleteRange(0, first-1)
}
