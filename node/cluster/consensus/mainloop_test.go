package consensus

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"sluice/limiter/base/longtest"
	"sluice/node/base/tomlfile"
	"sluice/node/cluster/clustertime"
	"sluice/node/datadir"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// patience bounds the waits of these tests. Only a failing test waits this long.
const patience = 30 * time.Second

// A candidate hears the leader of a later term, and then gets the votes of its own term.
func TestRaft_LateVotesElectNoSecondLeader(t *testing.T) {
	t.Parallel()
	nodes := startRelayed(t)
	a, b, c := nodes[0], nodes[1], nodes[2]
	b.elect(t)
	waitForEntry(t, b.commit(t), nodes...)

	// B transfers leadership to A. The others vote for A, but their answers are held, and so are all calls to A.
	votes, heartbeats, rest := newHold(t), newHold(t), newHold(t)
	holdVotes := func(call any) {
		if vote, ok := call.(*raft.RequestVoteRequest); ok && string(vote.ID) == a.cfg.self {
			votes.wait()
		}
	}
	b.afterCall.Store(&holdVotes)
	c.afterCall.Store(&holdVotes)
	a.beforeCall.Store(new(func(call any) {
		if args, ok := call.(*raft.AppendEntriesRequest); ok && isHeartbeat(args) {
			heartbeats.wait()
		} else {
			rest.wait()
		}
	}))
	a.beginElection(t)
	waitUntil(t, "both have voted for A", func() bool { return votes.arrived.Load() == 2 })

	// The other two elect a leader in the next term, and acknowledge a write.
	b.elect(t)
	acknowledged, term := b.commit(t), b.Term()

	// A heartbeat of that leader reaches A, and then the votes do.
	elections := a.roles.Load()
	heartbeats.release()
	b.raft.VerifyLeader() // sends heartbeats now
	waitUntil(t, "A has the leader's term", func() bool { return a.Term() == term })
	votes.release()
	waitUntil(t, "A has ended its election", func() bool { return a.roles.Load() > elections })
	if a.raft.State() == raft.Leader {
		t.Errorf("A leads in term %d, want it to follow B, which leads in term %d", a.Term(), term)
	}
	a.raft.Apply(newBarrier(t), patience) // a leader would store this in place of the acknowledged write

	rest.release()
	waitForEntry(t, acknowledged, nodes...)
}

func TestRaft_FollowersAnswerHeartbeatsDuringAWrite(t *testing.T) {
	t.Parallel()
	nodes := startRelayed(t)
	leader, disks := nodes[0], newHold(t)
	leader.elect(t)
	waitForEntry(t, leader.commit(t), nodes...)
	for _, follower := range nodes[1:] {
		follower.beforeWrite.Store(new(disks.wait))
	}
	leader.raft.Apply(newBarrier(t), patience)
	waitUntil(t, "both followers wait for their disks", func() bool { return disks.arrived.Load() == 2 })

	for range 3 { // more than can wait for a main loop
		for _, follower := range nodes[1:] {
			if answer := follower.heartbeat(t, leader.cfg.self, leader.Term()); !answer.Success {
				t.Fatalf("%s answers %+v, want it to accept the heartbeat", follower.cfg.self, answer)
			}
		}
	}
}

func TestRaft_StalledLeaderHearsItsSuccessor(t *testing.T) {
	t.Parallel()
	nodes := startRelayed(t)
	stalled, successor, disk := nodes[0], nodes[1], newHold(t)
	stalled.elect(t)
	waitForEntry(t, stalled.commit(t), nodes...)
	term := stalled.Term()
	stalled.beforeWrite.Store(new(disk.wait))
	stalled.raft.Apply(newBarrier(t), patience)
	waitUntil(t, "the leader waits for its disk", func() bool { return disk.arrived.Load() > 0 })

	if answer := stalled.heartbeat(t, successor.cfg.self, term+1); !answer.Success || answer.Term != term+1 {
		t.Errorf("the answer is %+v, want the heartbeat accepted in term %d", answer, term+1)
	}
	if stalled.Leads() || stalled.Leader() != successor.cfg.self {
		t.Errorf("the node is a %v and names the leader %q, want a follower of %q", stalled.Role(), stalled.Leader(), successor.cfg.self)
	}
	if role := stalled.raft.State(); role != raft.Leader || stalled.Term() != term {
		t.Errorf("Raft has become a %v in term %d while its main loop waits, want the leader of term %d", role, stalled.Term(), term)
	}
	disk.release()
	waitUntil(t, "the main loop has the later term", func() bool { return stalled.Term() == term+1 })
}

// No heartbeat is accepted once a vote in a later term can have left the node.
func TestRaft_AVoteEndsTheAcceptedHeartbeats(t *testing.T) {
	t.Parallel()
	nodes := startRelayed(t)
	leader, voter, candidate := nodes[0], nodes[1], nodes[2]
	leader.elect(t)
	waitForEntry(t, leader.commit(t), nodes...)
	term := leader.Term()

	// The voter's first write stores the term, and the next ones store the vote.
	storingTerm, storingVote := newHold(t), newHold(t)
	voter.beforeWrite.Store(new(func() {
		if storingTerm.arrived.Load() == 0 {
			storingTerm.wait()
		} else {
			storingVote.wait()
		}
	}))
	var vote raft.RequestVoteResponse
	voted := make(chan error, 1)
	go func() {
		voted <- voter.relay.RequestVote("", voter.address, &raft.RequestVoteRequest{
			RPCHeader: headerOf(candidate.cfg.self), Term: term + 1, LastLogIndex: leader.LastIndex(), LastLogTerm: term, LeadershipTransfer: true,
		}, &vote)
	}()
	waitUntil(t, "the voter stores the term", func() bool { return storingTerm.arrived.Load() > 0 })
	if answer := voter.heartbeat(t, leader.cfg.self, term); !answer.Success {
		t.Errorf("before the vote, the answer is %+v, want the heartbeat accepted", answer)
	}
	storingTerm.release()
	waitUntil(t, "the voter stores the vote", func() bool { return storingVote.arrived.Load() > 0 })
	if answer := voter.heartbeat(t, leader.cfg.self, term); answer.Success || answer.Term != term+1 {
		t.Errorf("during the vote, the answer is %+v, want a rejection with term %d", answer, term+1)
	}
	storingVote.release()
	if err := <-voted; err != nil || !vote.Granted {
		t.Fatalf("the vote is %+v, %v; want it granted", vote, err)
	}

	// The copy of a heartbeat is enough for the main loop to learn of the leader.
	waitUntil(t, "the voter follows the new leader", func() bool {
		return voter.heartbeat(t, candidate.cfg.self, term+1).Success && voter.Leader() == candidate.cfg.self
	})
}

// relayedNode is a node with the real log, state and transport. Calls reach it through a relay that can delay them.
type relayedNode struct {
	*Raft
	address raft.ServerAddress // behind the relay
	relay   *raft.NetworkTransport
	roles   atomic.Int32 // how often the main loop has begun a role

	// These functions block to delay a call, its answer, or a write to the log. Each may be nil.
	beforeCall, afterCall atomic.Pointer[func(call any)]
	beforeWrite           atomic.Pointer[func()]
}

// startRelayed starts three voters whose time-outs never expire. The id of each is the address of its relay.
func startRelayed(t *testing.T) []*relayedNode {
	nodes, formation := make([]*relayedNode, 3), new(datadir.Formation)
	for i := range nodes {
		nodes[i] = &relayedNode{relay: openTransport(t)}
		id := string(nodes[i].relay.LocalAddr())
		formation.Members = append(formation.Members, datadir.Member{ID: id, Address: id, Voter: true})
	}
	settings := DefaultRaftSettings()
	settings.HeartbeatTimeout, settings.ElectionTimeout = tomlfile.Duration(time.Hour), tomlfile.Duration(time.Hour)
	for i, n := range nodes {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		n.address = raft.ServerAddress(listener.Addr().String())
		dir, log := t.TempDir(), slog.New(roleCounter{slog.DiscardHandler, &n.roles})
		fsm, err := raftfsm.Open(raftfsm.Config{Dir: t.TempDir(), Logger: log})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { fsm.Close() })
		stream := cuttableStream{listener, make(chan net.Conn, 1024)}
		n.Raft, err = openConsensus(consensusConfig{
			self: formation.Members[i].ID, dir: dir, raft: settings, stream: stream, fsm: fsm, log: log, bootstrap: formation,
			disks: NewDisks(StorageSettings{}, ReadDiskSpace, dir, dir, dir, log), fenced: new(atomic.Bool), cut: func(string) {},
			time:     clustertime.New(time.Now, clustertime.NewPeers(time.Now), time.Second),
			wrap:     func(inner LogStore) LogStore { return delayedLog{inner, &n.beforeWrite} },
			room:     func(string, int64) error { return nil },
			diverged: func(index uint64) { t.Errorf("the snapshot at %d counts as never committed", index) },
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			n.Close()
			for len(stream.dialled) > 0 {
				(<-stream.dialled).Close()
			}
		})
		go func() {
			for {
				select {
				case call := <-n.relay.Consumer():
					go n.pass(call)
				case <-t.Context().Done():
					n.relay.Close() // or a node that stops would wait for its last calls
					return
				}
			}
		}()
	}
	return nodes
}

// pass takes a call from the relay to the node, and the answer back.
func (n *relayedNode) pass(call raft.RPC) {
	if delay := n.beforeCall.Load(); delay != nil {
		(*delay)(call.Command)
	}
	var answer any
	err := fmt.Errorf("unexpected call %T", call.Command)
	switch args := call.Command.(type) {
	case *raft.AppendEntriesRequest:
		resp := new(raft.AppendEntriesResponse)
		answer, err = resp, n.relay.AppendEntries("", n.address, args, resp)
	case *raft.RequestVoteRequest:
		resp := new(raft.RequestVoteResponse)
		answer, err = resp, n.relay.RequestVote("", n.address, args, resp)
	case *raft.InstallSnapshotRequest:
		resp := new(raft.InstallSnapshotResponse)
		answer, err = resp, n.relay.InstallSnapshot("", n.address, args, resp, call.Reader)
	}
	if delay := n.afterCall.Load(); delay != nil {
		(*delay)(call.Command)
	}
	call.Respond(answer, err)
}

func headerOf(id string) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(id), Addr: []byte(id)}
}

// beginElection sends the node the call that ends a transfer.
func (n *relayedNode) beginElection(t *testing.T) {
	t.Helper()
	if err := n.relay.TimeoutNow("", n.address, &raft.TimeoutNowRequest{RPCHeader: headerOf(n.cfg.self)}, new(raft.TimeoutNowResponse)); err != nil {
		t.Fatal(err)
	}
}

// elect makes the node the leader of the next term.
func (n *relayedNode) elect(t *testing.T) {
	t.Helper()
	term := n.Term()
	n.beginElection(t)
	waitUntil(t, "the node is elected", func() bool { return n.Term() > term && n.Leads() })
}

// heartbeat returns the node's answer to a heartbeat.
func (n *relayedNode) heartbeat(t *testing.T, leader string, term uint64) (answer raft.AppendEntriesResponse) {
	t.Helper()
	if err := n.relay.AppendEntries("", n.address, &raft.AppendEntriesRequest{RPCHeader: headerOf(leader), Term: term}, &answer); err != nil {
		t.Fatalf("a heartbeat got no answer: %v", err)
	}
	return answer
}

// commit returns a new entry that the leader has acknowledged.
func (n *relayedNode) commit(t *testing.T) (entry raft.Log) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err := n.Commit(ctx, newBarrier(t))
	if err := errors.Join(err, n.store.GetLog(n.LastIndex(), &entry)); err != nil {
		t.Fatal(err)
	}
	return entry
}

// newBarrier returns a command that differs from all others.
func newBarrier(t *testing.T) []byte {
	envelope, err := state.Encode(state.Envelope{RequestID: NewRequestID(), ProposedAt: time.Now().UnixMilli(), Command: state.Barrier{}})
	if err != nil {
		t.Fatal(err)
	}
	return envelope
}

// waitForEntry waits until each node has an entry with the index of want, and compares it.
func waitForEntry(t *testing.T, want raft.Log, nodes ...*relayedNode) {
	t.Helper()
	for i, n := range nodes {
		var got raft.Log
		waitUntil(t, "every node has the entry", func() bool { return n.LastIndex() >= want.Index && n.store.GetLog(want.Index, &got) == nil })
		if !bytes.Equal(got.Data, want.Data) {
			t.Errorf("node %c has %x as entry %d of term %d, want the acknowledged %x of term %d", 'A'+i, got.Data, got.Index, got.Term, want.Data, want.Term)
		}
	}
}

func waitUntil(t *testing.T, what string, holds func() bool) {
	t.Helper()
	longtest.WaitUntil(t, patience, what, holds)
}

// hold blocks its callers until it is released, or the test ends.
type hold struct {
	arrived  atomic.Int32
	released chan struct{}
	release  func()
}

func newHold(t *testing.T) *hold {
	h := &hold{released: make(chan struct{})}
	h.release = sync.OnceFunc(func() { close(h.released) })
	t.Cleanup(h.release)
	return h
}

func (h *hold) wait() {
	h.arrived.Add(1)
	<-h.released
}

// delayedLog calls a function before it stores entries, a term or a vote.
type delayedLog struct {
	LogStore
	before *atomic.Pointer[func()]
}

func (l delayedLog) delay() {
	if before := l.before.Load(); before != nil {
		(*before)()
	}
}

func (l delayedLog) StoreLogs(logs []*raft.Log) error {
	l.delay()
	return l.LogStore.StoreLogs(logs)
}

func (l delayedLog) SetUint64(key []byte, value uint64) error {
	l.delay()
	return l.LogStore.SetUint64(key, value)
}

// roleCounter counts Raft's lines "entering … state". Nothing else shows that the main loop has acted on a new role.
type roleCounter struct {
	slog.Handler
	roles *atomic.Int32
}

func (roleCounter) Enabled(context.Context, slog.Level) bool { return true }

func (c roleCounter) WithAttrs([]slog.Attr) slog.Handler { return c }

func (c roleCounter) Handle(_ context.Context, line slog.Record) error {
	if strings.HasPrefix(line.Message, "entering ") {
		c.roles.Add(1)
	}
	return nil
}
