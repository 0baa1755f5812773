package consensus

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/base/tomlfile"
	"sluice/node/cluster/clustertime"
	"sluice/node/datadir"
	"sluice/raftfsm"
)

func TestFollower_ALateSnapshotDropsNothing(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ installed, sender uint64 }{
		"the log has its last entry":  {installed: 0, sender: 2},
		"it was installed":            {installed: 5, sender: 2},
		"a later one was installed":   {installed: 7, sender: 2},
		"the next leader sends it":    {installed: 5, sender: 3},
		"the next leader, in the log": {installed: 0, sender: 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, log := startFollower(t), newLeaderLog().with(t, 2, 10)
			if test.installed > 0 {
				f.install(t, 2, log[:test.installed])
			}
			f.append(t, 2, log, max(test.installed, 1), 10)
			f.waitApplied(t, 10)

			f.install(t, test.sender, log[:5])
			if applied := f.cfg.fsm.AppliedIndex(); applied != 10 {
				t.Errorf("the state is at entry %d, want it to stay at 10", applied)
			}
			f.wantEntry(t, log[9])

			// A leader that has waited for the answer goes on from the snapshot.
			log = log.with(t, test.sender, 12)
			f.append(t, test.sender, log[:6], 5, 12)
			f.append(t, test.sender, log, 6, 12)
			f.waitApplied(t, 12)
		})
	}
}

func TestFollower_ReplacesTheFirstEntryAfterASnapshot(t *testing.T) {
	t.Parallel()
	f, common := startFollower(t), newLeaderLog().with(t, 2, 5)
	f.install(t, 2, common)
	f.append(t, 2, common.with(t, 2, 7), 5, 5)

	log := common.with(t, 3, 8)
	f.append(t, 3, log, 5, 8)
	f.waitApplied(t, 8)
	f.wantEntry(t, log[5])
}

// A leader that restores a backup has a snapshot that is not committed, and the next leader may have other entries.
func TestFollower_RejectsAnAppendThatContradictsItsSnapshot(t *testing.T) {
	t.Parallel()
	f, common := startFollower(t), newLeaderLog().with(t, 2, 4)
	own := common.with(t, 2, 6)
	f.install(t, 2, own[:5])
	f.append(t, 2, own, 5, 0)

	log := common.with(t, 3, 8)
	for previous := range uint64(7) {
		if answer := f.tryAppend(t, 3, log, previous, 8); answer.Success {
			t.Errorf("the append after entry %d was accepted, want a rejection", previous)
		}
		if got, covers := f.divergedAt.Swap(0), previous <= 5; (got == 5) != covers {
			t.Errorf("the append after entry %d has reported the snapshot at %d, want a report exactly if it shows entry 5", previous, got)
		}
	}
}

// An entry may be committed long after its own term, and a leader in between may have had another one.
func TestFollower_ADeposedLeaderSaysNothingAboutItsSnapshot(t *testing.T) {
	t.Parallel()
	f, common := startFollower(t), newLeaderLog().with(t, 2, 4)
	f.install(t, 4, common.with(t, 2, 5))
	if answer := f.tryAppend(t, 3, common.with(t, 3, 6), 4, 0); answer.Success {
		t.Error("the append of a deposed leader was accepted, want a rejection")
	}
}

// A new leader reads the end of its log before its commit index, so the index can lie beyond the entries that it sends.
func TestFollower_CommitsOnlyWhatTheLeaderHasConfirmed(t *testing.T) {
	t.Parallel()
	f, common := startFollower(t), newLeaderLog().with(t, 2, 3)
	f.append(t, 2, common.with(t, 2, 4), 1, 2)

	f.append(t, 3, common, 3, 4)
	if committed := f.CommitIndex(); committed != 3 {
		t.Errorf("the commit index is %d, want 3: the new leader has another entry 4", committed)
	}
}

// A failed write leaves the same on disk as a crash before that write.
func TestFollower_HalfAVoteElectsNoOutdatedNode(t *testing.T) {
	t.Parallel()
	const outdated, current = "a", "b"
	f := startFollower(t)
	if !f.vote(t, outdated, 2, lastEntry{1, 1}) {
		t.Fatal("the first vote was refused, want it granted")
	}
	f.append(t, 3, newLeaderLog().with(t, 3, 5), 1, 5)

	f.failingWrite.Store(3) // the current term comes first, and then the two parts of the vote
	if f.vote(t, current, 4, lastEntry{5, 3}) {
		t.Fatal("a vote that is not stored was granted, want it refused")
	}
	if f.vote(t, outdated, 4, lastEntry{1, 1}) {
		t.Error("a node that lacks committed entries got the vote, want it refused")
	}
	if !f.vote(t, current, 4, lastEntry{5, 3}) {
		t.Error("the repeated request was refused, want it granted")
	}
	if f.vote(t, outdated, 4, lastEntry{5, 3}) {
		t.Error("a second node got a vote in the same term, want it refused")
	}
}

// leaderLog is a leader's log, from entry 1 on.
type leaderLog []*raft.Log

var followerCluster = raft.Configuration{Servers: []raft.Server{{ID: "f", Address: "f"}, {ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}

// newLeaderLog returns the log of a cluster that has just formed.
func newLeaderLog() leaderLog {
	return leaderLog{{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(followerCluster)}}
}

// with returns a copy that goes on with new commands of a term, up to the index last.
func (l leaderLog) with(t *testing.T, term, last uint64) leaderLog {
	longer := append(leaderLog(nil), l...)
	for index := uint64(len(l)) + 1; index <= last; index++ {
		longer = append(longer, &raft.Log{Index: index, Term: term, Data: newBarrier(t)})
	}
	return longer
}

// follower is a node with the real log, state and transport, whose time-outs never expire. The test plays its peers.
type follower struct {
	*Raft
	peer         *raft.NetworkTransport
	address      raft.ServerAddress
	failingWrite atomic.Int32  // counts down to the write of a term or a vote that fails
	divergedAt   atomic.Uint64 // the index of a snapshot that was reported as never committed; a test that expects one resets it
}

func openState(t *testing.T) *raftfsm.FSM {
	t.Helper()
	fsm, err := raftfsm.Open(raftfsm.Config{Dir: t.TempDir(), Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { fsm.Close() })
	return fsm
}

func startFollower(t *testing.T) *follower {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	f := &follower{peer: openTransport(t), address: raft.ServerAddress(listener.Addr().String())}
	formation := new(datadir.Formation)
	for _, s := range followerCluster.Servers {
		formation.Members = append(formation.Members, datadir.Member{ID: string(s.ID), Address: string(s.Address), Voter: true})
	}
	settings := DefaultRaftSettings()
	settings.HeartbeatTimeout, settings.ElectionTimeout = tomlfile.Duration(time.Hour), tomlfile.Duration(time.Hour)
	dir, log := t.TempDir(), slog.New(slog.DiscardHandler)
	f.Raft, err = openConsensus(consensusConfig{
		self: "f", dir: dir, raft: settings, stream: cuttableStream{Listener: listener}, fsm: openState(t), log: log, bootstrap: formation,
		disks: NewDisks(StorageSettings{}, ReadDiskSpace, dir, dir, dir, log), fenced: new(atomic.Bool), cut: func(string) {},
		time:     clustertime.New(time.Now, clustertime.NewPeers(time.Now), time.Second),
		wrap:     func(inner LogStore) LogStore { return failingStore{inner, &f.failingWrite} },
		end:      func(err error) { t.Errorf("the node ends: %v", err) },
		diverged: f.divergedAt.Store,
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		f.Close()
		if index := f.divergedAt.Load(); index != 0 {
			t.Errorf("the snapshot at %d counts as never committed, want no such report", index)
		}
	})
	return f
}

// tryAppend sends the entries of log that follow the index previous.
func (f *follower) tryAppend(t *testing.T, term uint64, log leaderLog, previous, committed uint64) (answer raft.AppendEntriesResponse) {
	t.Helper()
	args := &raft.AppendEntriesRequest{RPCHeader: headerOf("b"), Term: term, Entries: log[previous:], LeaderCommitIndex: committed}
	if previous > 0 {
		args.PrevLogEntry, args.PrevLogTerm = previous, log[previous-1].Term
	}
	if err := f.peer.AppendEntries("", f.address, args, &answer); err != nil {
		t.Fatal(err)
	}
	return answer
}

// append sends entries that the follower must accept.
func (f *follower) append(t *testing.T, term uint64, log leaderLog, previous, committed uint64) {
	t.Helper()
	if answer := f.tryAppend(t, term, log, previous, committed); !answer.Success {
		t.Fatalf("the append after entry %d was rejected, want it accepted", previous)
	}
}

// install sends a snapshot of the whole of log.
func (f *follower) install(t *testing.T, term uint64, log leaderLog) {
	t.Helper()
	fsm, store, last := openState(t), raft.NewInmemSnapshotStore(), log[len(log)-1]
	fsm.ApplyBatch(log)
	snapshot, err := fsm.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Release()
	sink, err := store.Create(raft.SnapshotVersionMax, last.Index, last.Term, followerCluster, 1, f.peer)
	if err == nil {
		err = snapshot.Persist(sink)
	}
	if err != nil {
		t.Fatal(err)
	}
	meta, data, err := store.Open(sink.ID())
	if err != nil {
		t.Fatal(err)
	}
	var answer raft.InstallSnapshotResponse
	err = f.peer.InstallSnapshot("", f.address, &raft.InstallSnapshotRequest{
		RPCHeader: headerOf("b"), SnapshotVersion: meta.Version, Term: term, LastLogIndex: meta.Index, LastLogTerm: meta.Term,
		Configuration: raft.EncodeConfiguration(followerCluster), ConfigurationIndex: 1, Size: meta.Size,
	}, &answer, data)
	if err != nil || !answer.Success {
		t.Fatalf("the snapshot got the answer %+v, %v; want it accepted", answer, err)
	}
}

// vote reports whether a candidate whose log ends with last gets the vote.
func (f *follower) vote(t *testing.T, candidate string, term uint64, last lastEntry) bool {
	t.Helper()
	var answer raft.RequestVoteResponse
	args := &raft.RequestVoteRequest{RPCHeader: headerOf(candidate), Term: term, LastLogIndex: last.index, LastLogTerm: last.term, LeadershipTransfer: true}
	if err := f.peer.RequestVote("", f.address, args, &answer); err != nil {
		t.Fatal(err)
	}
	return answer.Granted
}

func (f *follower) waitApplied(t *testing.T, index uint64) {
	t.Helper()
	waitUntil(t, "the entries are applied", func() bool { return f.cfg.fsm.AppliedIndex() == index })
}

func (f *follower) wantEntry(t *testing.T, want *raft.Log) {
	t.Helper()
	var got raft.Log
	if err := f.store.GetLog(want.Index, &got); err != nil || !bytes.Equal(got.Data, want.Data) {
		t.Errorf("entry %d is %x, %v; want %x", want.Index, got.Data, err, want.Data)
	}
}

// failingStore fails the write of a term or a vote that counts left down to 0.
type failingStore struct {
	LogStore
	left *atomic.Int32
}

// IsMonotonic implements raft.MonotonicLogStore, as the real store does.
func (failingStore) IsMonotonic() bool { return true }

func (s failingStore) Set(key, value []byte) error {
	if s.left.Add(-1) == 0 {
		return io.ErrShortWrite
	}
	return s.LogStore.Set(key, value)
}

func (s failingStore) SetUint64(key []byte, value uint64) error {
	if s.left.Add(-1) == 0 {
		return io.ErrShortWrite
	}
	return s.LogStore.SetUint64(key, value)
}
