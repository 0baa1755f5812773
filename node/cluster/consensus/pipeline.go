package consensus

import (
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// maxAppendBytes bounds the entries in one call to a follower. A single entry may be larger. A call must finish within
// raftTimeout, or within the heartbeat time-out in a pipeline. A slower call starts over, and the follower would never catch
// up.
const maxAppendBytes = 256 << 10

// raftTransport wraps Raft's network transport. It bounds the size of appends, sends snapshots only to nodes with enough space,
// closes blocked pipelines, lets an idle leader rest, and resumes appends as soon as a silent follower answers.
//
// Raft stops reading a pipeline at the first unsuccessful answer, for example from a follower with a full disk. A sender that
// is active at that moment would block forever, and the follower would get no more entries from this leader.
type raftTransport struct {
	*raft.NetworkTransport
	timeout    time.Duration // the heartbeat time-out
	pacer      *idlePacer
	answered   func(raft.ServerID) // is told of each heartbeat that got an answer
	heartbeats *heartbeats
	pipelines  *sync.Map // see Raft.pipelines
	// awaitAnswer blocks while a follower answers no heartbeat of the given term.
	awaitAnswer func(id string, term uint64)
	// room returns an error if a node has no room for a snapshot of so many bytes.
	room func(id string, size int64) error
}

// shorten cuts a call's entries to maxAppendBytes. Raft continues after the last entry that remains in the call.
func shorten(args *raft.AppendEntriesRequest) {
	size := 0
	for i, entry := range args.Entries {
		if size += len(entry.Data) + len(entry.Extensions); size > maxAppendBytes && i > 0 {
			args.Entries = args.Entries[:i]
			return
		}
	}
}

// isHeartbeat reports whether a call says nothing about the log.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return len(args.Entries) == 0 && args.PrevLogEntry == 0 && args.LeaderCommitIndex == 0
}

// AppendEntries implements raft.Transport. If a follower is silent, a failed append returns only when the follower answers again.
// Raft doubles its pause after each failed append, up to ten seconds, and a restarted node would wait that long for the log.
// So would a follower that has rejected entries because its disk was full. It gets a fixed pause instead.
func (t raftTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if t.appendParts(id, target, args, resp) {
		return nil
	}
	shorten(args)
	if isHeartbeat(args) {
		return t.heartbeat(id, target, args, resp)
	}
	err := t.NetworkTransport.AppendEntries(id, target, args, resp)
	if err != nil {
		t.awaitAnswer(string(id), args.Term)
	} else if !resp.Success && !resp.NoRetryBackoff && resp.Term == args.Term {
		time.Sleep(t.timeout / 2)
		resp.NoRetryBackoff = true
	}
	return err
}

// appendParts sends the [leadingParts] until one fails, and reports whether the follower has stored any. args then ends with those.
func (t raftTransport) appendParts(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (stored bool) {
	all := args.Entries
	for i, call := range leadingParts(args) {
		var answer raft.AppendEntriesResponse
		err := t.NetworkTransport.AppendEntries(id, target, call, &answer)
		if err != nil || !answer.Success {
			break
		}
		args.Entries, *resp, stored = all[:i+1], answer, true
	}
	return stored
}

// heartbeat sends a heartbeat and records the answer.
func (t raftTransport) heartbeat(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	number := t.heartbeats.sent.Add(1)
	if err := t.NetworkTransport.AppendEntries(id, target, args, resp); err != nil {
		return err
	}
	t.answered(id)
	if resp.Success && resp.Term == args.Term {
		t.heartbeats.accept(string(id), args.Term, number)
	}
	return nil
}

// InstallSnapshot implements raft.Transport. It first asks whether the follower has space. Otherwise Raft would resend the
// whole state at least every ten seconds.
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
	pipeline := &raftPipeline{AppendPipeline: p, timeout: t.timeout, pacer: t.pacer}
	pipeline.unregister = func() { t.pipelines.CompareAndDelete(id, pipeline) }
	t.pipelines.Store(id, pipeline)
	return pipeline, nil
}

type raftPipeline struct {
	raft.AppendPipeline
	timeout    time.Duration
	pacer      *idlePacer
	unregister func()

	mu   sync.Mutex                // held while a call is sent
	next raft.AppendEntriesRequest // continues after the last call, and has no entries
}

// Close implements raft.AppendPipeline.
func (p *raftPipeline) Close() error {
	p.unregister()
	return p.AppendPipeline.Close()
}

// closeIfStuck closes the connection unless the returned timer is stopped in time.
func (p *raftPipeline) closeIfStuck() *time.Timer {
	return time.AfterFunc(p.timeout, func() {
		// This only closes a connection, so the error does not matter.
		_ = p.AppendPipeline.Close()
	})
}

// send sends one call. The caller holds mu.
func (p *raftPipeline) send(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.next = *args
	p.next.Entries = nil
	if n := len(args.Entries); n > 0 {
		p.next.PrevLogEntry, p.next.PrevLogTerm = args.Entries[n-1].Index, args.Entries[n-1].Term
	}
	return p.AppendPipeline.AppendEntries(args, resp)
}

// AppendEntries implements raft.AppendPipeline. If sending takes too long, it closes the pipeline, and Raft opens a new one. If
// the follower confirms that it knows everything, the call returns only when the sender's rest ends.
func (p *raftPipeline) AppendEntries(args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if calls := leadingParts(args); len(calls) > 0 {
		args.Entries = args.Entries[:len(calls)]
		return p.appendParts(calls)
	}
	shorten(args)
	p.mu.Lock()
	timer := p.closeIfStuck()
	future, err := p.send(args, resp)
	p.mu.Unlock()
	settled := err == nil && p.pacer.settles(args) && future.Error() == nil && resp.Success
	if open := timer.Stop(); open && settled {
		p.pacer.rest(args)
	}
	return future, err
}

// appendParts sends the calls of [leadingParts], and returns the future of the last one.
func (p *raftPipeline) appendParts(calls []*raft.AppendEntriesRequest) (future raft.AppendFuture, err error) {
	for _, call := range calls {
		p.mu.Lock()
		timer := p.closeIfStuck()
		future, err = p.send(call, new(raft.AppendEntriesResponse))
		timer.Stop()
		p.mu.Unlock()
		if err != nil {
			return nil, err
		}
	}
	return future, nil
}
