// Package consensus runs Raft on this node: writes, freshness, and disks that fill up or stall.
//
// Start with [Replica], which exists for the node's whole life. [Raft] exists once the cluster is known. node/DESIGN.md lists each
// place where this package corrects or bypasses hashicorp/raft.
//
// # Writes
//
// [Replica.Propose] applies a command on the leader or forwards it there. An attempt has three outcomes: applied, refused
// before it touched the log, or unknown. Temporary refusals and unknown outcomes are retried until the deadline. The state
// machine remembers the request id, so the command takes effect once.
//
// After a success the node waits until it has applied the entry itself, so that its next read sees the write. The leader
// sends it the commit index immediately. A node's own proposals and forwarded ones are limited separately, so that neither kind can
// crowd out the other.
//
// # Heartbeats
//
// Only Raft's main loop changes the role and the term. That loop waits for the disk, so the transport replies to heartbeats
// itself, and passes copies on. mainloop.go says why that is safe.
//
// # Freshness
//
// [Freshness] proves how old the local state can be. The periodic proof needs no disk: it is the leader's commit index, once a
// majority of the voters has accepted a heartbeat that was sent after the question. Raft's VerifyLeader cannot replace that. It
// counts non-voters and replies to earlier messages, and it waits behind the leader's writes.
//
// [Freshness.CatchUp] commits an entry through [Barriers] instead. On healthy disks that is sooner than the next heartbeat, and
// it also settles the entries that were proposed before.
//
// # Late calls and crashes
//
// follower.go keeps a late snapshot from dropping acknowledged entries, and an append from committing an earlier leader's entries.
// vote.go makes a vote safe against a crash between its two writes.
//
// # Disks
//
// [Disks] checks free space on a timer and before each write. A statfs costs a microsecond, and an append hundreds. Each
// threshold is the lesser of a size and a percentage, so that one default suits small and large volumes.
//
//   - Less than twice the low threshold: optional output on the same volume stops; see [Disks.OptionalRoom].
//   - Low space: the leader transfers leadership to a node with space. If there is no such node, it stays and accepts only
//     essential commands, such as revocations. Without a leader, reads would fail too.
//   - Critical space: appends are refused before they touch the disk, and applying waits. Term and vote have reserved space.
//     The node is fenced, or it could be elected, fail at its first entry, and be elected again.
//   - Slow writes, in a row or among fast ones: the node asks the voters about their writes. If a majority is much faster, the
//     node is ejected: it transfers leadership, is fenced and refuses requests. It still votes and stores entries. If the
//     others are slow too, it stays in service, even if a write stalls.
//   - A stalled write: the node is fenced until the disk responds. Ending the process would not help, because a thread that
//     waits for a disk cannot be killed and keeps the sockets open. Real writes are timed, because a probe file says little
//     about the log.
//   - A failed write: the process ends. A second sync may succeed although the kernel has dropped the pages, so only a restart
//     can trust the disk's contents.
//
// A fenced node cuts Raft's outgoing connections and dials no new ones, so that the others elect a new leader.
package consensus

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/timeouts"
	"sluice/node/datadir"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Config is what New needs. All fields are required.
type Config struct {
	Self               string        // this node's id
	MaxStaleness       time.Duration // how old a fresh state may be
	Log                *slog.Logger
	Time               *clustertime.Clock
	FSM                *raftfsm.FSM
	Disks              *Disks
	Network            *peer.Network
	Context            context.Context             // ends with the node
	Spawn              func(func())                // starts a goroutine that the node waits for when it closes
	Fail               func(error)                 // ends the node
	TransferLeadership func(context.Context) error // transfers leadership to a voter with enough disk space
	AdoptSettings      func()                      // puts the stored settings into force
}

// Replica is this node's part in the replicated log. It exists before Raft runs, so that callers get an answer while the cluster
// forms. It is safe for concurrent use.
type Replica struct {
	cfg   Config
	disks *Disks

	proposer  *proposer
	freshness *Freshness
	barriers  *Barriers
	current   atomic.Pointer[Raft] // nil before Raft runs
	fenced    atomic.Bool          // set while this node may not lead; see Raft.setFenced
	diverged  atomic.Bool

	leaderless leaderless
	resumption resumption
}

// New returns a replica whose Raft does not run yet.
func New(c Config) *Replica {
	rp := &Replica{
		cfg: c, disks: c.Disks,
	}
	rp.proposer = newProposer(c.Self, rp.Running, peer.NewForwarder(c.Context, c.Network.Client()), c.Time.Now)
	rp.proposer.fenceReason, rp.proposer.admit = c.Disks.fenceReason, c.Disks.admit
	rp.proposer.level = c.FSM.Level
	// The state is fresh only with its settings. Otherwise the requests that have waited for it would pass by the previous routes.
	inForce := func(ctx context.Context, index uint64) error {
		err := c.FSM.WaitApplied(ctx, index)
		if err == nil {
			c.AdoptSettings()
		}
		return err
	}
	rp.freshness = newFreshness(rp.confirm, inForce, c.MaxStaleness)
	rp.barriers = newBarriers(func(ctx context.Context, cmd state.Command) (state.Result, error) {
		r := rp.Running()
		if r == nil {
			return state.Result{}, peer.ErrNotLeader
		}
		return r.ProposeHere(ctx, c.Time.Now(), cmd)
	})
	return rp
}

// StartConfig says how Raft starts.
type StartConfig struct {
	ClusterID string
	Dir       string // of the log and the snapshots
	Raft      RaftSettings
	Bootstrap *datadir.Formation // the agreed members, used if the log is empty; may be nil
	Member    bool               // this node has been a member before: an empty log is a lost one
	Resume    bool               // the node may have to serve without a leader; see Replica.Resumed
	SeenAt    uint64             // peers have seen this node apply this index: a shorter log is an old copy

	// Peers returns the ids or addresses of the nodes to ask if this node's snapshots are damaged.
	Peers func() []string
	// Diverged is called if this node's snapshot, which ends at index, was never committed. It may be called repeatedly.
	Diverged func(index uint64)
	// BeforePropose is called before a command enters the log. Its error refuses the command.
	BeforePropose func(ctx context.Context, r *Raft, envelope []byte) error
	Fatal         func(error)             // ends the process after a failed write; nil for the log store's default
	Wrap          func(LogStore) LogStore // puts something between Raft and its log; may be nil
}

// Freshness returns the tracker of the local state's age.
func (rp *Replica) Freshness() *Freshness { return rp.freshness }

// Barriers returns the leader's queue of requests for a proof of freshness.
func (rp *Replica) Barriers() *Barriers { return rp.barriers }

// Start opens the log and starts Raft. Call it once, when the network serves. The caller closes the result.
func (rp *Replica) Start(c StartConfig) (*Raft, error) {
	r, err := openConsensus(consensusConfig{
		self: rp.cfg.Self, dir: c.Dir, raft: c.Raft, bootstrap: c.Bootstrap, member: c.Member, beforePropose: c.BeforePropose, fatal: c.Fatal, wrap: c.Wrap,
		fsm: rp.cfg.FSM, log: rp.cfg.Log, time: rp.cfg.Time, disks: rp.disks, end: rp.cfg.Fail, fenced: &rp.fenced, room: rp.maySendSnapshot,
		stream: rp.cfg.Network.RaftStream(c.ClusterID, &rp.fenced),
		cut:    func(id string) { rp.cfg.Network.CutRaft(c.ClusterID, id) },
		resume: c.Resume, seenAt: c.SeenAt, freeAt: rp.freeAt, diverged: c.Diverged,
		hangUp: rp.cfg.Network.HangUpRaft,
		fetch: func(into raft.SnapshotStore, minIndex uint64) error {
			return rp.fetchSnapshot(into, c.Peers(), minIndex)
		},
	})
	if err != nil {
		return nil, err
	}
	rp.current.Store(r)
	return r, nil
}

// Running returns Raft, or nil before it was started.
func (rp *Replica) Running() *Raft { return rp.current.Load() }

// Propose asks the leader to commit a command, and returns once this node has applied it. state.ErrUnavailable means that
// nothing happened. After state.ErrUnknown, only a retry with the same request id is safe.
func (rp *Replica) Propose(ctx context.Context, requestID [16]byte, cmd state.Command) (state.Result, error) {
	return rp.proposer.propose(ctx, requestID, cmd)
}

// confirm asks the leader, wherever it is, for an index that proves freshness.
func (rp *Replica) confirm(ctx context.Context, maxDelay time.Duration) (uint64, error) {
	r := rp.Running()
	if r == nil {
		return 0, peer.ErrNotLeader
	}
	if r.Leads() {
		return rp.serveBarrier(ctx, rp.cfg.Self, maxDelay)
	}
	leader := r.Leader()
	if leader == "" || leader == rp.cfg.Self {
		return 0, peer.ErrNotLeader
	}
	ctx, release := r.under(ctx, leader)
	defer release()
	return rp.cfg.Network.Client().Barrier(ctx, leader, maxDelay)
}

// roomAt returns an error if a member reports too little space for a snapshot of size bytes. A silent member is left to Raft.
func (rp *Replica) roomAt(id string, size int64) error {
	ctx, cancel := context.WithTimeout(rp.cfg.Context, peer.StatusTimeout)
	defer cancel()
	reply, err := rp.cfg.Network.Client().Hello(ctx, id)
	if err != nil || reply.Room == 0 || reply.Room >= size {
		return nil
	}
	return fmt.Errorf("no room for a snapshot of %s on its disk", byteText(size))
}

// UpToDate is [Freshness.CatchUp] with a time-out.
func (rp *Replica) UpToDate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Commit)
	defer cancel()
	return rp.freshness.CatchUp(ctx)
}

// OnFreshState returns the result of check. If check fails for a missing key, it runs again once the state is fresh. The state
// on disk may predate a rotation and need a key that has since been removed.
func (rp *Replica) OnFreshState(ctx context.Context, check func() error) error {
	err := check()
	if !errors.Is(err, state.ErrSecretsKey) {
		return err
	}
	for rp.freshness.CatchUp(ctx) != nil {
		if !tick.Pause(ctx, MaxRetryPause) {
			return err
		}
	}
	return check()
}

func (rp *Replica) serveForward(ctx context.Context, caller string, envelope []byte) (state.Result, error) {
	r := rp.Running()
	if r == nil || !r.Leads() {
		return state.Result{}, peer.ErrNotLeader
	}
	result, err := rp.proposer.serve(ctx, envelope)
	if err == nil {
		go r.announceCommit(caller) // the answer must not wait behind appends to the caller's disk
	}
	return result, err
}

// serveBarrier returns an index that proves freshness. It commits a barrier unless heartbeats give the proof within maxDelay.
func (rp *Replica) serveBarrier(ctx context.Context, _ string, maxDelay time.Duration) (uint64, error) {
	r := rp.Running()
	if r == nil || !r.Leads() {
		return 0, peer.ErrNotLeader
	}
	if maxDelay > 0 {
		ctx, cancel := context.WithTimeout(ctx, min(maxDelay, maxProbeDelay))
		defer cancel()
		if index, ok := r.readIndex(ctx); ok {
			return index, nil
		}
	}
	return rp.barriers.ask(ctx)
}

// LeaderID returns the id of the leader that this node knows, or "".
func (rp *Replica) LeaderID() string {
	if r := rp.Running(); r != nil {
		return r.Leader()
	}
	return ""
}

// Register adds the calls of this package to the server for peers.
func (rp *Replica) Register(s *peer.Server) {
	peer.Handle(s, pathSnapshot, peer.Members, peer.MaxSmallBody, rp.serveSnapshot)
	peer.Handle(s, pathSnapshotChunk, peer.Members, peer.MaxSmallBody, rp.serveSnapshotChunk)
	s.HandleForward(rp.serveForward)
	s.HandleBarrier(rp.serveBarrier)
	peer.Handle(s, pathWriteTime, peer.Members, peer.MaxSmallBody, rp.serveWriteTime)
}
