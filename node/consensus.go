package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"sluice/authapi"
	"sluice/raftfsm/state"
)

// confirm asks the leader, wherever it is, for an entry that proves freshness.
func (n *Node) confirm(ctx context.Context, patience time.Duration) (uint64, error) {
	k := n.consensus.Load()
	if k == nil {
		return 0, errNotLeader
	}
	if k.leads() {
		return n.barriers.ask(ctx, patience)
	}
	leader := k.leader()
	if leader == "" || leader == n.data.NodeID {
		return 0, errNotLeader
	}
	ctx, release := k.under(ctx, leader)
	defer release()
	return n.rpc.barrier(ctx, leader, patience)
}

// roomAt returns an error if a member has no room for a snapshot of so many bytes. One that does not answer is left to Raft.
func (n *Node) roomAt(id string, size int64) error {
	ctx, cancel := context.WithTimeout(n.ctx, statusTimeout)
	defer cancel()
	reply, err := n.rpc.hello(ctx, id)
	if err != nil || reply.Room == 0 || reply.Room >= size {
		return nil
	}
	return fmt.Errorf("no room for a snapshot of %s on its disk", byteText(size))
}

// upToDate returns once all that was acknowledged before is applied here.
func (n *Node) upToDate(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout+time.Second)
	defer cancel()
	return n.freshness.catchUp(ctx)
}

// onFreshState returns what check says. If check misses a key, it is asked again once the state is fresh: what a node finds on its disk
// may be from before a rotation, and sealed under a key that was taken away since.
func (n *Node) onFreshState(ctx context.Context, check func() error) error {
	err := check()
	if !errors.Is(err, authapi.ErrSecretsKey) {
		return err
	}
	for n.freshness.catchUp(ctx) != nil {
		if !pause(ctx, retryMost) {
			return err
		}
	}
	return check()
}

func (p *peerCalls) serveForward(ctx context.Context, caller string, envelope []byte) (state.Result, error) {
	k := p.consensus.Load()
	if k == nil || !k.leads() {
		return state.Result{}, errNotLeader
	}
	if err := p.isMember(k, caller); err != nil {
		return state.Result{}, err
	}
	return p.proposer.serve(ctx, envelope)
}

func (p *peerCalls) serveBarrier(ctx context.Context, caller string, patience time.Duration) (uint64, error) {
	k := p.consensus.Load()
	if k == nil || !k.leads() {
		return 0, errNotLeader
	}
	if err := p.isMember(k, caller); err != nil {
		return 0, err
	}
	return p.barriers.ask(ctx, min(patience, 2*probePatience))
}
