package node

import (
	"context"
	"fmt"

	"github.com/hashicorp/raft"

	"sluice/node/datadir"
	"sluice/node/peer"
)

// addVoter gives a node a vote, as the leader, and returns the index of that entry. The error is Raft's or the context's.
func (k *consensus) addVoter(ctx context.Context, id, address string) (uint64, error) {
	return k.awaitIndex(ctx, k.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(address), 0, enqueueTimeout))
}

// addNonvoter is addVoter for a node that only follows the log.
func (k *consensus) addNonvoter(ctx context.Context, id, address string) (uint64, error) {
	return k.awaitIndex(ctx, k.raft.AddNonvoter(raft.ServerID(id), raft.ServerAddress(address), 0, enqueueTimeout))
}

// demoteVoter takes a member's vote away, as the leader. The error is Raft's or the context's.
func (k *consensus) demoteVoter(ctx context.Context, id string) error {
	return k.await(ctx, k.raft.DemoteVoter(raft.ServerID(id), 0, enqueueTimeout))
}

// removeServer removes a member, as the leader. The error is Raft's or the context's.
func (k *consensus) removeServer(ctx context.Context, id string) error {
	return k.await(ctx, k.raft.RemoveServer(raft.ServerID(id), 0, enqueueTimeout))
}

func (k *consensus) awaitIndex(ctx context.Context, future raft.IndexFuture) (uint64, error) {
	if err := k.await(ctx, future); err != nil {
		return 0, err
	}
	return future.Index(), nil
}

// servers is the newest configuration that this node has, committed or not.
func (k *consensus) servers() (servers []datadir.Member, err error) {
	future := k.raft.GetConfiguration()
	if err := future.Error(); err != nil {
		return nil, fmt.Errorf("read raft configuration: %w", err)
	}
	for _, s := range future.Configuration().Servers {
		servers = append(servers, datadir.Member{ID: string(s.ID), Address: string(s.Address), Voter: s.Suffrage == raft.Voter})
	}
	return servers, nil
}

// checkMember refuses those whom the configuration does not have. Only the leader's is surely the newest, and only the
// leader is asked for anything that matters.
func (k *consensus) checkMember(caller string) error {
	servers, err := k.servers()
	if err != nil {
		return err
	}
	for _, s := range servers {
		if s.ID == caller {
			return nil
		}
	}
	return &peer.RefusedError{Reason: "not a member of the cluster"}
}
