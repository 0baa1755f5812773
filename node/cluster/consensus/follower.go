package consensus

import (
	"io"
	"slices"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/logstore"
)

// followerGuard checks a leader's calls before Raft gets them. It adds three rules that hashicorp/raft lacks:
//
//   - An append commits no entry beyond its own last one. Raft would also commit what an earlier leader has left there.
//   - A snapshot is skipped if this node already has its entries. Raft would set the state back and drop the whole log, although
//     the leader has counted that log for its commits. Such a snapshot is a late packet, or it follows rejected appends.
//   - An append may begin below the log, where only a snapshot has the entries. Raft would reject it, and get the snapshot again.
//
// The guard runs beside the main loop. That is safe, because it relies only on entries that the caller's log has too. Only a
// later leader can remove those, and Raft then rejects the call for its term.
type followerGuard struct {
	log       *logstore.Store
	snapshots *Snapshots
	diverged  func(index uint64) // see StartConfig
}

// admit reports whether Raft should get the call, which it may change. Otherwise the guard answers the call.
func (g followerGuard) admit(call raft.RPC) bool {
	switch args := call.Command.(type) {
	case *raft.AppendEntriesRequest:
		args.LeaderCommitIndex = min(args.LeaderCommitIndex, args.PrevLogEntry+uint64(len(args.Entries)))
		g.checkSnapshot(args)
		g.skipCompacted(args)
	case *raft.InstallSnapshotRequest:
		term, err := g.log.GetUint64([]byte(keyCurrentTerm))
		if err != nil || args.Term < term || !g.has(lastEntry{args.LastLogIndex, args.LastLogTerm}, args.Term) {
			return true
		}
		go func() { // a slow sender must not hold up other calls
			_, err := io.Copy(io.Discard, call.Reader)
			call.Respond(&raft.InstallSnapshotResponse{Term: args.Term, Success: true}, err)
		}()
		return false
	}
	return true
}

// checkSnapshot reports this node's newest snapshot if the leader's log has another entry where that ends. A leader has every
// committed entry, so the snapshot is that of Raft's own restore, whose leader failed before a majority had it. Raft would apply
// the new leader's entries on top of it, or reject them forever.
func (g followerGuard) checkSnapshot(args *raft.AppendEntriesRequest) {
	own := g.snapshots.end.Load()
	if own == nil || own.index < args.PrevLogEntry || own.index > args.PrevLogEntry+uint64(len(args.Entries)) {
		return
	}
	leaders := args.PrevLogTerm
	if own.index > args.PrevLogEntry {
		leaders = args.Entries[own.index-args.PrevLogEntry-1].Term
	}
	term, err := g.log.GetUint64([]byte(keyCurrentTerm))
	if err == nil && leaders != own.term && args.Term >= term { // a deposed leader may lack committed entries
		g.diverged(own.index)
	}
}

// skipCompacted removes the part of an append that lies below the log, if this node has that part in a snapshot.
func (g followerGuard) skipCompacted(args *raft.AppendEntriesRequest) {
	first, err := g.log.FirstIndex()
	if err != nil || args.PrevLogEntry >= first {
		return
	}
	end, rest := lastEntry{args.PrevLogEntry, args.PrevLogTerm}, args.Entries
	for len(rest) > 0 && rest[0].Index < first {
		end, rest = lastEntry{rest[0].Index, rest[0].Term}, rest[1:]
	}
	if end.index > 0 && g.has(end, args.Term) {
		args.PrevLogEntry, args.PrevLogTerm, args.Entries = 0, 0, rest // Raft looks for no previous entry then
	}
}

// has reports whether this node is sure to have the log of the leader of leaderTerm, up to an entry. With an empty log it
// reports false: a snapshot can then drop nothing, and Raft itself accepts the append that follows a snapshot.
func (g followerGuard) has(entry lastEntry, leaderTerm uint64) bool {
	var stored raft.Log
	if g.log.GetLog(entry.index, &stored) == nil {
		return stored.Term == entry.term
	}
	last, err := g.log.LastIndex()
	if err != nil || last < entry.index {
		return false
	}
	if g.log.GetLog(last, &stored) == nil && stored.Term == leaderTerm {
		return true // whoever has one entry of this leader has all before it
	}
	snapshots, err := g.snapshots.List()
	return err == nil && slices.ContainsFunc(snapshots, func(s *raft.SnapshotMeta) bool { return entry == lastEntry{s.Index, s.Term} })
}
