package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"sluice/node/peer"
	"sluice/raftfsm/state"
)

// ReplaceState makes a snapshot the state of all nodes, as the leader. It stops all proposals, waits until the earlier ones are
// applied, and then calls prepare for the snapshot. drop gets that file once Raft is done with it, which may be after the return.
func (r *Raft) ReplaceState(ctx context.Context, prepare func() (*os.File, error), drop func(*os.File)) error {
	term := r.raft.CurrentTerm()
	if !r.setRestoring(true) {
		return &peer.RefusedError{Reason: "another backup is being restored"}
	}
	defer r.setRestoring(false)
	if err := r.await(ctx, r.raft.Barrier(enqueueTimeout)); err != nil {
		return Classify(err) // in either case nothing of the backup is in the log
	}
	merged, err := prepare()
	if err != nil {
		return err
	}
	info, err := merged.Stat()
	if err == nil {
		err = ctx.Err()
	}
	if err != nil {
		drop(merged)
		return fmt.Errorf("%w: %w", state.ErrUnavailable, err)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: r.fsm.AppliedIndex(), Term: term, Size: info.Size()}
	guarded := &guardedReader{source: merged, node: r, term: term}
	// Raft changes nothing before its first read. After that read proposals can be allowed again, because they queue
	// behind the restore.
	defer guarded.givenUp.Store(true)
	done := make(chan error, 1)
	go func() {
		err := r.raft.Restore(meta, guarded, 0)
		drop(merged)
		done <- err
	}()
	select {
	case err = <-done:
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", state.ErrUnknown, context.Cause(ctx))
	case <-r.stop:
		return fmt.Errorf("%w: stopping", state.ErrUnknown)
	}
	switch {
	case err == nil:
		return nil
	case guarded.refused.Load(), errors.Is(err, raft.ErrNotLeader):
		return peer.ErrNotLeader
	}
	return fmt.Errorf("%w: %w", state.ErrUnknown, err)
}

// setRestoring blocks or allows proposals, and reports whether that is a change.
func (r *Raft) setRestoring(on bool) bool {
	r.proposing.Lock()
	defer r.proposing.Unlock()
	if r.restoring == on {
		return false
	}
	r.restoring = on
	return true
}

// guardedReader fails if the term has changed since proposals were blocked, or if the restore was abandoned before the first read.
// Raft reads from its leader loop, so no new leader or proposal can come between the check and the end of the reading.
type guardedReader struct {
	source           io.Reader
	node             *Raft
	term             uint64
	begun            bool // of Raft's goroutine alone
	givenUp, refused atomic.Bool
}

func (g *guardedReader) Read(p []byte) (int, error) {
	if g.node.raft.CurrentTerm() != g.term || !g.begun && g.givenUp.Load() {
		g.refused.Store(true)
		return 0, peer.ErrNotLeader
	}
	g.begun = true
	return g.source.Read(p)
}
