package consensus

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"sluice/node/datadir"
)

// AddVoter gives a node a vote, as the leader, and returns the index of that entry. The error is Raft's or the context's.
func (r *Raft) AddVoter(ctx context.Context, id, address string) (uint64, error) {
	return r.awaitIndex(ctx, r.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(address), 0, enqueueTimeout))
}

// AddNonvoter is AddVoter for a node that only follows the log.
func (r *Raft) AddNonvoter(ctx context.Context, id, address string) (uint64, error) {
	return r.awaitIndex(ctx, r.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(address), 0, enqueueTimeout))
}

// DemoteVoter takes a member's vote away, as the leader. The error is Raft's or the context's.
func (r *Raft) DemoteVoter(ctx context.Context, id string) error {
	return r.await(ctx, r.raft.DemoteVoter(raft.ServerID(id), 0, enqueueTimeout))
}

// RemoveServer removes a member, as the leader. The error is Raft's or the context's.
func (r *Raft) RemoveServer(ctx context.Context, id string) error {
	return r.await(ctx, r.raft.RemoveServer(raft.ServerID(id), 0, enqueueTimeout))
}

func (r *Raft) awaitIndex(ctx context.Context, future raft.IndexFuture) (uint64, error) {
	if err := r.await(ctx, future); err != nil {
		return 0, err
	}
	return future.Index(), nil
}

// Servers returns this node's newest Raft configuration, committed or not.
func (r *Raft) Servers() (servers []datadir.Member, err error) {
	future := r.raft.GetConfiguration()
	if err := future.Error(); err != nil {
		return nil, fmt.Errorf("read raft configuration: %w", err)
	}
	for _, s := range future.Configuration().Servers {
		servers = append(servers, datadir.Member{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return servers, nil
}
