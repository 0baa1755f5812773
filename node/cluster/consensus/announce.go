package consensus

import (
	"github.com/hashicorp/raft"
)

// announceCommit sends the commit index to a follower that waits for an entry. Raft would send it only with the next entry, or
// after commitTimeout. It still does so if the follower has no pipeline, or if this call fails.
func (r *Raft) announceCommit(follower string) {
	if p, ok := r.pipelines.Load(raft.ServerID(follower)); ok {
		// The term is read last. If it is still the pipeline's, the index cannot come from a later leader's log.
		index := r.CommitIndex()
		p.(*raftPipeline).announce(index, r.Term())
	}
}

// announce sends the call without entries that Raft would send next, unless the follower would learn nothing from it.
func (p *raftPipeline) announce(committed, term uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	args := p.next
	// Beyond the entries that were sent, the follower's log may still differ from the leader's.
	args.LeaderCommitIndex = min(committed, args.PrevLogEntry)
	if args.Term == term && args.LeaderCommitIndex > p.next.LeaderCommitIndex {
		defer p.closeIfStuck().Stop()
		// Raft reads the answer. After an error, its own next call fails too.
		_, _ = p.send(&args, new(raft.AppendEntriesResponse))
	}
}
