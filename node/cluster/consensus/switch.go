package consensus

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"sluice/node/cluster/peer"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// A snapshot goes through the log in parts that change nothing, and one last entry switches to it. So it takes effect on all
// nodes or on none. The nodes keep serving from the old state until they apply that entry.

const (
	// partsAtOnce is how many parts may be uncommitted.
	partsAtOnce = 16
	// roomFactor times the snapshot's size is the space that a node needs: for its log, a second database and its next own snapshot.
	roomFactor = 3
)

// errInterleaved means that an entry has come between the parts. Proposals are blocked, so only Raft itself can have added it.
var errInterleaved = errors.New("the leader or the members have changed during the restore")

// switchState is ReplaceState through the log. Proposals are blocked.
func (r *Raft) switchState(ctx context.Context, with Replacement) error {
	// This is a command and not Raft's barrier, so that readIndex goes on proving freshness.
	barrier, err := r.submit(state.Barrier{})
	if err == nil {
		err = r.await(ctx, barrier)
	}
	if err != nil {
		return Unchanged(err)
	}
	parts := &partWriter{raft: r, ctx: ctx, after: barrier.Index(), progress: with.Progress}
	if err := parts.send(with); err != nil {
		return err
	}
	last, err := r.submit(state.SwitchState{After: parts.after, Parts: parts.committed})
	if err != nil {
		return Unchanged(err)
	}
	with.Progress("switching to the backup")
	result, err := r.resultOf(ctx, last)
	if err == nil && result.Refused != "" {
		return Unchanged(errInterleaved)
	}
	return err
}

// submit hands a command to Raft although proposals are blocked. The command has no request id, because it is never retried.
func (r *Raft) submit(cmd state.Command) (raft.ApplyFuture, error) {
	envelope, err := state.Encode(state.Envelope{Command: cmd})
	if err != nil {
		return nil, err
	}
	return r.raft.Apply(r.stamped(envelope), enqueueTimeout), nil
}

// partWriter commits what is written to it as parts.
type partWriter struct {
	raft     *Raft
	ctx      context.Context
	after    uint64 // the index before the first part
	progress func(step string)

	size      int64              // of the whole snapshot
	pending   []raft.ApplyFuture // the parts after the committed ones
	committed uint64             // a number of parts
}

// send prepares the snapshot and commits all its parts. It checks the very bytes that it sends, because a switch to a bad snapshot
// would stop every node.
func (w *partWriter) send(with Replacement) error {
	merged, size, err := with.prepare()
	if err != nil {
		return err
	}
	defer with.Drop(merged)
	w.size = size
	if err := w.raft.checkRoom(w.ctx, roomFactor*size, with.Warn); err != nil {
		return Unchanged(err)
	}
	whole := bufio.NewWriterSize(w, state.MaxStatePart)
	checked := raftfsm.CheckSnapshot(io.TeeReader(merged, whole))
	if err := whole.Flush(); err != nil { // it repeats the error of an earlier write
		return Unchanged(err)
	}
	if checked != nil {
		return checked
	}
	if err := w.awaitAllBut(0); err != nil {
		return Unchanged(err)
	}
	return nil
}

// Write implements io.Writer.
func (w *partWriter) Write(data []byte) (int, error) {
	for piece := range slices.Chunk(data, state.MaxStatePart) {
		part, err := w.raft.submit(state.StatePart{Data: piece})
		if err != nil {
			return 0, err
		}
		w.pending = append(w.pending, part)
		if err := w.awaitAllBut(partsAtOnce - 1); err != nil {
			return 0, err
		}
	}
	return len(data), nil
}

// awaitAllBut waits until at most n parts are uncommitted.
func (w *partWriter) awaitAllBut(n int) error {
	for ; len(w.pending) > n; w.pending = w.pending[1:] {
		if err := w.raft.await(w.ctx, w.pending[0]); err != nil {
			return err
		}
		w.committed++
		if w.pending[0].Index() != w.after+w.committed {
			return errInterleaved
		}
		sent := min(int64(w.committed)*state.MaxStatePart, w.size)
		w.progress(fmt.Sprintf("sending the backup to the nodes, %d%%", 100*sent/w.size))
	}
	return nil
}

// checkRoom returns an error unless this node and a majority of the voters report size bytes of free space. Parts that filled
// their disks would stop all commits. warn is told of the other members that lack the space.
func (r *Raft) checkRoom(ctx context.Context, size int64, warn func(string)) error {
	servers, err := r.Servers()
	if err != nil {
		return err
	}
	voters, roomy := 0, 0
	var lack error
	var warnings []string
	for _, m := range servers {
		if !m.Voter {
			continue
		}
		voters++
		switch free, err := r.cfg.freeAt(ctx, m.ID); {
		case err != nil:
			lack = cmp.Or(lack, fmt.Errorf("%s does not answer", m.ID))
		case free >= size:
			roomy++
		default:
			lack = fmt.Errorf("the restore needs %s of disk space on this node and on a majority, and %s has %s to spare: "+
				`free some space, or see "Restoring" in docs/operate/backup.md`, byteText(size), m.ID, byteText(free))
			if m.ID == r.cfg.self {
				return lack
			}
			warnings = append(warnings, fmt.Sprintf("%s has %s of disk space to spare, and may need %s: it then takes no entries until you free some",
				m.ID, byteText(free), byteText(size)))
		}
	}
	if roomy <= voters/2 {
		return lack
	}
	for _, text := range warnings {
		warn(text)
	}
	return nil
}

// freeAt returns how many bytes a member can store.
func (rp *Replica) freeAt(ctx context.Context, id string) (int64, error) {
	if id == rp.cfg.Self {
		rp.disks.checkAll()
		return rp.disks.LargestSnapshot(), nil
	}
	ctx, cancel := context.WithTimeout(ctx, 3*peer.StatusTimeout)
	defer cancel()
	reply, err := rp.cfg.Network.Client().Hello(ctx, id)
	return reply.Room, err
}

// partsLog is the log as the state machine reads it during a switch.
type partsLog struct {
	raft.LogStore
	closed atomic.Bool // set when Raft stops, which would otherwise wait for the whole switch
}

// GetLog implements raftfsm.Log.
func (l *partsLog) GetLog(index uint64, entry *raft.Log) error {
	err := l.LogStore.GetLog(index, entry)
	if l.closed.Load() { // after the read, whose error may come from the closed store
		return raftfsm.ErrClosed
	}
	return err
}

// spentParts notices when the state no longer needs the parts in the log: at the first entry after them. That is the switch, unless
// the restore has failed.
type spentParts struct {
	open  uint64        // the index of the last applied entry if that is a part; only the state machine's goroutine uses it
	last  atomic.Uint64 // the index of the newest part that is not needed, or 0
	ended chan struct{} // signals that last has risen
}

// note is told of each applied entry.
func (p *spentParts) note(entry *raft.Log) {
	if raftfsm.IsPart(entry) {
		p.open = entry.Index
		return
	}
	if p.open == 0 {
		return
	}
	p.last.Store(p.open)
	p.open = 0
	select {
	case p.ended <- struct{}{}:
	default:
	}
}

// freeParts takes a snapshot and drops the log before the last spent part. That part stays, because a leader that was cut off has
// further parts after it. Without a common entry it would get a snapshot, and end with errLogSuperseded.
func (r *Raft) freeParts() error {
	last := r.parts.last.Load()
	if first, err := r.store.FirstIndex(); err != nil || first == 0 || first >= last {
		return err
	}
	if r.SnapshotIndex() <= last {
		if err := r.await(context.Background(), r.raft.Snapshot()); err != nil {
			return fmt.Errorf("take a snapshot: %w", err)
		}
	}
	return r.store.DeleteRange(0, last-1)
}

// leadingParts returns one call for each of the parts with which an append begins. Raft reads hundreds of entries for an append. If
// shorten left one part of those, a follower that lags would cost the leader hundreds of reads for each part, and never catch up.
func leadingParts(args *raft.AppendEntriesRequest) (calls []*raft.AppendEntriesRequest) {
	next := *args
	for i, entry := range args.Entries {
		if !raftfsm.IsPart(entry) {
			break
		}
		call := next
		call.Entries = args.Entries[i : i+1]
		calls = append(calls, &call)
		next.PrevLogEntry, next.PrevLogTerm = entry.Index, entry.Term
	}
	return calls
}
