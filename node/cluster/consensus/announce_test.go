package consensus

import (
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

// recordedPipeline keeps the calls that it is given.
type recordedPipeline struct {
	raft.AppendPipeline
	calls []raft.AppendEntriesRequest
}

func (p *recordedPipeline) AppendEntries(args *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	p.calls = append(p.calls, *args)
	return nil, nil
}

func TestRaftPipeline_AnnouncesOnlyWhatItHasSent(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ committed, term, want uint64 }{
		"all entries":          {committed: 8, term: 3, want: 8},
		"some entries":         {committed: 7, term: 3, want: 7},
		"entries not sent yet": {committed: 9, term: 3, want: 8},
		"nothing new":          {committed: 6, term: 3},
		"a later leader's log": {committed: 8, term: 4},
	} {
		inner := new(recordedPipeline)
		p := &raftPipeline{AppendPipeline: inner, timeout: time.Minute, pacer: new(idlePacer)}
		p.announce(tt.committed, tt.term) // before Raft's first call
		header := raft.RPCHeader{ID: []byte("leader")}
		first := raft.AppendEntriesRequest{
			RPCHeader: header, Term: 3, PrevLogEntry: 6, PrevLogTerm: 2, LeaderCommitIndex: 6,
			Entries: []*raft.Log{{Index: 7, Term: 3}, {Index: 8, Term: 3}},
		}
		if _, err := p.AppendEntries(&first, new(raft.AppendEntriesResponse)); err != nil {
			t.Fatal(err)
		}
		p.announce(tt.committed, tt.term)
		p.announce(tt.committed, tt.term)
		want := []raft.AppendEntriesRequest{first}
		if tt.want != 0 {
			want = append(want, raft.AppendEntriesRequest{RPCHeader: header, Term: 3, PrevLogEntry: 8, PrevLogTerm: 3, LeaderCommitIndex: tt.want})
		}
		if !reflect.DeepEqual(inner.calls, want) {
			t.Errorf("%s: sent %+v, want %+v", name, inner.calls, want)
		}
	}
}

func TestAnnounceCommit_FollowerNeedsNoTimeout(t *testing.T) {
	t.Parallel()
	transports := map[raft.ServerID]*raft.NetworkTransport{"leader": openTransport(t), "follower": openTransport(t)}
	members := raft.Configuration{Servers: []raft.Server{
		{ID: "leader", Address: transports["leader"].LocalAddr()}, {ID: "follower", Address: transports["follower"].LocalAddr()},
	}}
	start := func(id raft.ServerID, electionTimeout time.Duration) *Raft {
		c, r := raft.DefaultConfig(), new(Raft)
		c.LocalID, c.LogOutput, c.CommitTimeout = id, io.Discard, time.Hour
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = electionTimeout, electionTimeout, electionTimeout
		trans := raftTransport{
			NetworkTransport: transports[id], timeout: time.Minute, pacer: new(idlePacer), heartbeats: &r.heartbeats,
			pipelines: &r.pipelines, answered: r.noteAnswer, awaitAnswer: r.awaitAnswer,
		}
		logs, snapshots := raft.NewInmemStore(), raft.NewInmemSnapshotStore()
		err := raft.BootstrapCluster(c, logs, logs, snapshots, trans, members)
		if err == nil {
			r.raft, err = raft.NewRaft(c, new(raft.MockFSM), logs, logs, snapshots, trans)
		}
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.raft.Shutdown().Error() })
		return r
	}
	follower, leader := start("follower", time.Hour), start("leader", 4*time.Second) // the lease outlasts a stall
	waitUntil(t, "the leader has a pipeline", func() bool {
		_, ok := leader.pipelines.Load(raft.ServerID("follower"))
		return ok
	})
	for range 3 {
		entry := leader.raft.Apply(nil, 0)
		if err := entry.Error(); err != nil {
			t.Fatal(err)
		}
		leader.announceCommit("follower")
		waitUntil(t, "the follower has the commit", func() bool { return follower.CommitIndex() == entry.Index() })
	}
}
