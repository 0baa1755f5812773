package consensus

import (
	"io"
	"time"

	"github.com/hashicorp/raft"
)

// maxAppendBytes is how much of the log one call to a follower carries, but for a single entry that is larger. It has to get there within
// raftTimeout, and within a heartbeat's time in a pipeline: each try that takes longer begins anew, and the follower never catches up.
const maxAppendBytes = 256 << 10

// raftTransport is Raft's network transport, with calls that fit their time-outs, with snapshots for those alone that have room for them, and
// with pipelines that never hold up their sender for good.
//
// Raft's reader of a pipeline goes away at the first answer that is no success, as of a follower that has no room for an entry or was
// stopped. Its sender may be sending then, and waits to hand over what nobody takes any more, until the process ends: that
// follower would get no entry from this leader ever again.
type raftTransport struct {
	*raft.NetworkTransport
	patience time.Duration
	// room returns an error if a node has no room for a snapshot of so many bytes.
	room func(id string, size int64) error
}

// shorten leaves a call as many entries as it can carry. Raft goes on after the last one that it finds in the call.
func shorten(args *raft.AppendEntriesRequest) {
	size := 0
	for i, entry := range args.Entries {
		if size += len(entry.Data) + len(entry.Extensions); size > maxAppendBytes && i > 0 {
			args.Entries = args.Entries[:i]
			return
		}
	}
}

// AppendEntries implements raft.Transport.
func (t raftTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	shorten(args)
	return t.NetworkTransport.AppendEntries(id, target, args, resp)
}

// InstallSnapshot implements raft.Transport. Raft tries again after ten seconds at the most: without the question, it would send the whole
// state each time.
func (t raftTransport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, resp *raft.InstallSnapshotResponse, data io.Reader) error {
	if err := t.room(string(id), args.Size); err != nil {
		return err
	}
	return t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
}

var (
	_ raft.WithPreVote = raftTransport{}
	_ raft.WithClose   = raftTransport{}
)

// AppendEntriesPipeline implements raft.Transport.
func (t raftTransport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	p, err := t.NetworkTransport.AppendEntriesPipeline(id, target)
	if err != nil {
		return nil, err
	}
	return raftPipeline{p, t.patience}, nil
}

type raftPipeline struct {
	raft.AppendPipeline
	patience time.Duration
}

// AppendEntries implements raft.AppendPipeline. Where it takes too long the pipeline is closed, and Raft makes another one.
func (p raftPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	shorten(args)
	timer := time.AfterFunc(p.patience, func() {
		// It only closes a connection; what that says changes nothing.
		_ = p.Close()
	})
	defer timer.Stop()
	return p.AppendPipeline.AppendEntries(args, resp)
}
