// Package contents compares this node's replicated state with that of the other members.
//
// Start with [Service.Run] and [Service.Health].
//
// Any node may propose a checkpoint. Each node hashes all its records as of that entry, and asks the voters for their hashes of
// the same entry. So a node that lags or has just restored a snapshot is never compared with a newer state. Each node judges only
// itself. No leader takes part, because the leader may be the node that differs.
//
// # A node that has diverged
//
// If a majority of the voters has a different hash at two checkpoints in a row, the node has diverged. It refuses requests, takes no
// backup and sends no snapshot, also after a restart. It returns to service if it agrees with a majority again.
//
// It keeps its vote, and may win an election. It then transfers leadership immediately. If it could not be elected,
// the cluster would have no leader for as long as this node has the longest log.
//
// # A false alarm causes no outage
//
// A node stops only if at least two voters, which are a majority, agree with each other. Those keep serving. Without such a
// majority, the nodes only report that they differ. The same applies if the majority runs a different version.
package contents

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"sluice/authapi/replica"
	"sluice/node/base/wait"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// Check is the name of the health check.
const Check = "contents"

const (
	pathDigest = "/v1/contents"
	// digestsKept is for how many checkpoints a node keeps its hash, so that a node that lags can ask for them.
	digestsKept = 16
	// transferPause is the time between two attempts to transfer leadership, and transferTimeout bounds one.
	transferPause   = time.Second
	transferTimeout = 3 * time.Second
)

// Config is what New needs. All fields are required.
type Config struct {
	Self               string // this node's id
	Version            string // of the program
	Log                *slog.Logger
	Data               *datadir.Dir
	FSM                *raftfsm.FSM
	Client             *peer.Client
	Replica            *consensus.Replica
	Members            func() []datadir.Member
	TransferLeadership func(context.Context) error // makes another voter the leader
}

// Service compares the contents. It is safe for concurrent use.
type Service struct {
	cfg      Config
	comparer *comparer
	diverged wait.Broadcast // signals that this node has just diverged

	mu       sync.Mutex
	digests  []digest  // the oldest first
	compared time.Time // when the last result was found, or the service was made
	index    uint64    // the checkpoint of the last result; 0 before the first
	disputed bool      // the last result was noMajority
}

// digest is a node's hash at a checkpoint. Keys are on the wire between versions: never reuse a number.
type digest struct {
	Index uint64   `cbor:"1,keyasint"` // 0 if the node has no hash of the checkpoint that was asked for
	Sum   [32]byte `cbor:"2,keyasint"`
	// Version and Level are those of the program.
	Version string `cbor:"3,keyasint"`
	Level   uint64 `cbor:"4,keyasint"`
}

// New returns a service that starts nothing. If the node had diverged before its stop, the replica is marked at once.
func New(cfg Config) (*Service, error) {
	diverged, err := cfg.Data.Diverged()
	if err != nil {
		return nil, err
	}
	cfg.Replica.SetDiverged(diverged)
	s := &Service{cfg: cfg, compared: time.Now()}
	s.comparer = newComparer(s, cfg.Log)
	return s, nil
}

// Register adds the call of this package to the server for peers.
func (s *Service) Register(server *peer.Server) {
	peer.Handle(server, pathDigest, peer.Members, peer.MaxSmallBody, s.serveDigest)
}

// Run compares the contents until ctx ends. It also keeps a node that has diverged from leading.
func (s *Service) Run(ctx context.Context, k *consensus.Raft) {
	s.cfg.FSM.FollowCheckpoints(func(m *raftfsm.Moment) { s.comparer.offer(m) })
	var wg sync.WaitGroup
	wg.Go(func() { s.avoidLeading(ctx, k) })
	s.comparer.run(ctx)
	wg.Wait()
}

// avoidLeading transfers leadership whenever this node has diverged and leads.
func (s *Service) avoidLeading(ctx context.Context, k *consensus.Raft) {
	for {
		diverged, elected := s.diverged.Wait(), k.LeaderChanged()
		var retry <-chan time.Time
		if s.cfg.Replica.Diverged() && k.Leads() {
			attempt, cancel := context.WithTimeout(ctx, transferTimeout)
			if err := s.cfg.TransferLeadership(attempt); err != nil {
				s.cfg.Log.Debug("leadership not handed over", "error", err)
			}
			cancel()
			retry = time.After(transferPause)
		}
		select {
		case <-diverged:
		case <-elected:
		case <-retry:
		case <-ctx.Done():
			return
		}
	}
}

// Health fails if this node has diverged. It is degraded if the nodes differ, and no majority shows which is right.
func (s *Service) Health() replica.HealthCheck {
	s.mu.Lock()
	defer s.mu.Unlock()
	c := replica.HealthCheck{Name: Check}
	switch {
	case s.cfg.Replica.Diverged():
		c.Err = errors.New("its data differs from that of a majority of the voters: it refuses requests and does not lead, but still votes")
	case s.disputed:
		c.Degraded = "its data differs from another voter's, and no majority shows which is right: it still serves"
	}
	if s.index != 0 {
		c.Detail = fmt.Sprintf("compared at entry %d", s.index)
	}
	return c
}

// Differs reports whether this node has diverged, or differs from a voter while no majority agrees with either.
func (s *Service) Differs() bool {
	c := s.Health()
	return c.Err != nil || c.Degraded != ""
}

// Age returns how long ago a comparison last had a result. Before the first result, it counts from the node's start.
func (s *Service) Age() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.compared)
}

func (s *Service) serveDigest(_ context.Context, _ string, index uint64) (digest, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.digests {
		if d.Index == index {
			return d, nil
		}
	}
	return digest{}, nil
}

// alone implements cluster.
func (s *Service) alone() bool {
	members := s.cfg.Members()
	return len(members) == 1 && members[0].ID == s.cfg.Self
}

// propose implements cluster.
func (s *Service) propose(ctx context.Context) error {
	_, err := s.cfg.Replica.Propose(ctx, raftfsm.CheckpointID(), state.Barrier{})
	return err
}

// publish implements cluster.
func (s *Service) publish(index uint64, sum [32]byte) digest {
	own := digest{Index: index, Sum: sum, Version: s.cfg.Version, Level: state.Level}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.digests = append(s.digests, own)
	s.digests = s.digests[max(0, len(s.digests)-digestsKept):]
	return own
}

// ask implements cluster.
func (s *Service) ask(ctx context.Context, index uint64) []digest {
	var voters []datadir.Member
	votes := false
	for _, m := range s.cfg.Members() {
		if m.Voter {
			voters = append(voters, m)
			votes = votes || m.ID == s.cfg.Self
		}
	}
	var digests []digest
	for _, reply := range peer.AskAll(ctx, s.cfg.Client, voters, pathDigest, index, peer.MaxSmallBody, s.serveDigest) {
		switch {
		case reply.Node == s.cfg.Self && !votes:
		case reply.Err != nil:
			digests = append(digests, digest{})
		default:
			digests = append(digests, reply.Value)
		}
	}
	return digests
}

// Diverge takes this node out of service without a comparison, because its snapshot at index was never committed.
func (s *Service) Diverge(index uint64) {
	if !s.cfg.Replica.Diverged() {
		s.cfg.Log.Error("this node has a restore that the cluster has not committed", "index", index)
		s.conclude(index, outvoted)
	}
}

// conclude implements cluster.
func (s *Service) conclude(index uint64, found result) {
	// A node that has diverged stays out if the majority against it is gone: nothing shows that its data has become right.
	var err error
	switch was := s.cfg.Replica.Diverged(); {
	case found == outvoted && !was:
		s.cfg.Replica.SetDiverged(true)
		s.diverged.Signal()
		s.cfg.Log.Error("this node's contents differ from those of a majority: it refuses requests and does not lead", "index", index)
		err = s.cfg.Data.SetDiverged(index)
	case found == agreed && was:
		s.cfg.Replica.SetDiverged(false)
		s.cfg.Log.Info("this node's contents agree with those of a majority again", "index", index)
		err = s.cfg.Data.ClearDiverged()
	}
	if err != nil {
		s.cfg.Log.Error("result of comparing the contents not stored: after a restart, the previous one holds until the next comparison", "error", err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if found == noMajority && !s.disputed {
		s.cfg.Log.Error("this node's contents differ from another voter's, and no majority shows which is right", "index", index)
	}
	s.compared, s.index, s.disputed = time.Now(), index, found == noMajority
}
