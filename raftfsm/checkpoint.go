package raftfsm

import (
	"context"
	"fmt"

	"sluice/raftfsm/state"
)

// CheckpointID returns the request id that makes a [state.Barrier] a checkpoint: an entry at which the replicas compare their
// states. A checkpoint needs no level. Request ids of barriers are not stored, so every release applies it with the same result.
func CheckpointID() [16]byte { return [16]byte([]byte("checkpoint      ")) }

func isCheckpoint(e state.Envelope) bool {
	return e.Command.CommandType() == state.TypeBarrier && e.RequestID == CheckpointID()
}

// FollowCheckpoints makes the FSM call fn with the state as of each checkpoint that it applies. fn runs in Raft's goroutine and must
// not block. It must close the Moment, or pass it on.
func (f *FSM) FollowCheckpoints(fn func(*Moment)) { f.checkpointFollower.Store(&fn) }

// tellCheckpoint passes the state on. The checkpoint must be the last committed entry.
func (f *FSM) tellCheckpoint() {
	fn := f.checkpointFollower.Load()
	if fn == nil {
		return
	}
	m, err := f.Moment()
	if err != nil { // the entry is applied, and a comparison that is left out does no harm
		f.logger.Warn("checkpoint left out", "error", err)
		return
	}
	(*fn)(m)
}

// Digest returns a SHA-256 over all records, which is equal on replicas that have applied the same entries. It is the checksum
// with which a snapshot of this moment ends. It reads everything, and gives up if ctx ends.
func (m *Moment) Digest(ctx context.Context) (sum [32]byte, err error) {
	w, err := newSnapshotWriter(discardUntil{ctx}, m.header)
	if err == nil {
		err = eachRecord(m.txn, w.record)
	}
	if err == nil {
		err = w.end()
	}
	if err != nil {
		return sum, fmt.Errorf("digest: %w", err)
	}
	return [32]byte(w.digest.Sum(nil)), nil
}

// discardUntil is io.Discard until its context ends.
type discardUntil struct{ ctx context.Context }

func (d discardUntil) Write(p []byte) (int, error) {
	if d.ctx.Err() != nil {
		return 0, context.Cause(d.ctx)
	}
	return len(p), nil
}
