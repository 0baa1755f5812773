package consensus

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"sluice/node/cluster/peer"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Replacement is what [Raft.ReplaceState] needs. All fields are required.
type Replacement struct {
	// Prepare writes the snapshot. It is called once all earlier proposals are applied.
	Prepare func() (*os.File, error)
	// Drop gets that file once Raft is done with it, which may be after ReplaceState has returned.
	Drop func(*os.File)
	// Progress gets a few words about the current step, on the caller's goroutine.
	Progress func(step string)
	// Warn is told of a member that lacks the space, if the others can go on without it.
	Warn func(text string)
}

// installFactor times the snapshot's size is the space that Raft's own restore needs: for the snapshot, and a second database.
const installFactor = 2

// LackOfRoom is the error of a temporary file that does not fit above the critical threshold.
type LackOfRoom struct{ Spare int64 }

// Error implements error.
func (e *LackOfRoom) Error() string { return "the disk has only " + byteText(e.Spare) + " to spare" }

// Refusal returns the error of a restore whose backup has this size. copies is how many are on the disk besides the file that has failed.
func (e *LackOfRoom) Refusal(size, copies int64) error {
	return Unchanged(fmt.Errorf("the restore needs at least %s of disk space on this node, which has %s to spare: free some space",
		byteText((2+installFactor)*size), byteText(e.Spare+copies*size)))
}

// TemporaryRoom returns a *LackOfRoom if size more bytes in a file would make its volume critical.
func (rp *Replica) TemporaryRoom(file *os.File, size int64) error {
	space, err := rp.disks.look(filepath.Dir(file.Name()))
	_, critical := rp.disks.config.Thresholds(space.Size)
	if err != nil || space.Free-size >= critical {
		return nil //nolint:nilerr // a volume that cannot be measured counts as free, as everywhere
	}
	written, _ := file.Seek(0, io.SeekCurrent)
	return &LackOfRoom{max(space.Free+written-critical, 0)}
}

// prepare returns the snapshot, at its beginning, and its size.
func (with Replacement) prepare() (*os.File, int64, error) {
	with.Progress("merging the backup with the cluster's state")
	merged, err := with.Prepare()
	if err != nil {
		return nil, 0, err
	}
	info, err := merged.Stat()
	if err == nil {
		_, err = merged.Seek(0, io.SeekStart)
	}
	if err != nil {
		with.Drop(merged)
		return nil, 0, err
	}
	return merged, info.Size(), nil
}

// ReplaceState makes a snapshot the state of all nodes, as the leader. It blocks all proposals meanwhile. Only state.ErrUnknown
// leaves the outcome open.
//
// The snapshot goes through the log (switch.go). A cluster of one member needs no such care, and saves the disk space.
func (r *Raft) ReplaceState(ctx context.Context, with Replacement) error {
	if !r.setRestoring(true) {
		return &peer.RefusedError{Reason: "another backup is being restored"}
	}
	defer r.setRestoring(false)
	servers, err := r.Servers()
	if err != nil {
		return Unchanged(err)
	}
	if len(servers) > 1 {
		return r.switchState(ctx, with)
	}
	return r.installState(ctx, with)
}

// Unchanged returns the error of a restore that has failed before the step that takes effect. It keeps only the text of cause, whose
// own outcome may be unknown.
func Unchanged(cause error) error {
	return fmt.Errorf("%w: %w", state.ErrUnavailable, errors.New(peer.RootCause(cause).Error()))
}

// installState is ReplaceState by Raft's own restore. Proposals are blocked.
func (r *Raft) installState(ctx context.Context, with Replacement) error {
	term := r.raft.CurrentTerm()
	if err := r.await(ctx, r.raft.Barrier(enqueueTimeout)); err != nil {
		return Unchanged(err)
	}
	merged, size, err := with.prepare()
	if err != nil {
		return err
	}
	// Raft ends the process if it cannot restore a snapshot that it has accepted.
	err = raftfsm.CheckSnapshot(io.NewSectionReader(merged, 0, size))
	if free, _ := r.cfg.freeAt(ctx, r.cfg.self); err == nil && free < installFactor*size {
		err = (&LackOfRoom{free}).Refusal(size, 2)
	}
	if err == nil && ctx.Err() != nil {
		err = Unchanged(context.Cause(ctx))
	}
	if err != nil {
		with.Drop(merged)
		return err
	}
	with.Progress("switching to the backup")
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: r.cfg.fsm.AppliedIndex(), Term: term, Size: size}
	guarded := &guardedReader{source: merged, node: r, term: term}
	// Raft changes nothing before its first read. After that read proposals can be allowed again, because they queue
	// behind the restore.
	defer guarded.givenUp.Store(true)
	done := make(chan error, 1)
	go func() {
		err := r.raft.Restore(meta, guarded, 0)
		with.Drop(merged)
		done <- err
	}()
	select {
	case err = <-done:
	case <-ctx.Done():
		return state.Unknown(context.Cause(ctx))
	case <-r.stop:
		return state.Unknown(raft.ErrRaftShutdown)
	}
	switch {
	case err == nil:
		return nil
	case guarded.ended.Load(): // even raft.ErrNotLeader may then be about the entry that follows the snapshot
		return state.Unknown(err)
	}
	return Unchanged(err)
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
	source  io.Reader
	node    *Raft
	term    uint64
	begun   bool // of Raft's goroutine alone
	givenUp atomic.Bool
	ended   atomic.Bool // Raft has read all of source; until then it stores no snapshot
}

func (g *guardedReader) Read(p []byte) (int, error) {
	if g.node.raft.CurrentTerm() != g.term || !g.begun && g.givenUp.Load() {
		return 0, peer.ErrNotLeader
	}
	g.begun = true
	n, err := g.source.Read(p)
	if errors.Is(err, io.EOF) {
		g.ended.Store(true)
	}
	return n, err
}
