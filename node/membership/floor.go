package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

// This file is the only way in for a cluster below state.Floor: a new one, or one whose data an older release has left. Its nodes apply
// the log, raise the level at once, and only then serve. So the rest of the node need not know the levels below the floor.

// silenceBeforeForce is how long a silent member can keep a cluster below the floor. It covers nodes that are started one after another.
const silenceBeforeForce = 30 * time.Second

// ErrOldPeer means that a member of the cluster runs a release beside which this one cannot serve.
var ErrOldPeer = errors.New("this version runs only beside the previous release")

// errBelowFloor refuses a command for now. The proposer tries again.
var errBelowFloor = &peer.NotYetError{Reason: "the cluster's level has yet to rise"}

// RefuseOldPeers returns ErrOldPeer if a member of the node's cluster runs a release below the floor. It changes no file, so a rolling
// upgrade that skips a release ends at its first node, which can go back.
func RefuseOldPeers(ctx context.Context, network *peer.Network, data *datadir.Dir, cfg *config.Config) error {
	mark, err := data.Membership()
	if err != nil || mark == nil {
		return nil //nolint:nilerr // the start repairs or reports a damaged file
	}
	entries := slices.Concat(cfg.InitialMembers, cfg.Join)
	if formation, _ := data.Formation(); formation != nil {
		for _, m := range formation.Members {
			entries = append(entries, m.Address)
		}
	}
	return oldPeerAt(ctx, network, entries, mark.ClusterID)
}

// oldPeerAt asks at the entries of a configuration. An empty clusterID stands for any cluster.
func oldPeerAt(ctx context.Context, network *peer.Network, entries []string, clusterID string) error {
	var addresses []string
	for _, e := range network.Discovery().ExpandAll(ctx, entries) {
		addresses = append(addresses, e.Address)
	}
	var old error
	for _, h := range askAll(ctx, network.Client().Incognito(), slices.Compact(slices.Sorted(slices.Values(addresses)))) {
		switch {
		case h.Formed == "", clusterID != "" && h.Formed != clusterID:
		case h.ClusterLevel >= state.Floor:
			return nil // the cluster has risen without its old members, and they stop at that entry
		case LevelOf(h.Level) < state.Floor:
			old = fmt.Errorf("%w, but %s at %s runs %s. Stop all nodes, upgrade them, and start them together (docs/operate/nodes.md#skipping-a-version)",
				ErrOldPeer, h.Name, h.Peer, h.Version)
		}
	}
	return old
}

// ReachFloor returns once this node has applied a level that it can serve. It asks the leader for the rise, because a leader of the
// previous release would wait ten minutes. Call it once.
func (ms *Membership) ReachFloor(ctx context.Context, k *consensus.Raft) error {
	for ms.cfg.FSM.Level() < state.Floor {
		_, err := ms.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.RaiseLevel{Level: state.Floor})
		if err == nil {
			continue
		}
		ms.floorTrouble.Store(new(peer.RootCause(err).Error()))
		if k.Leads() {
			ms.yieldToOlder(ctx, k)
		}
		if !tick.Pause(ctx, consensus.MaxRetryPause) {
			return context.Cause(ctx)
		}
	}
	close(ms.atFloor)
	return nil
}

// FloorError returns why the node does not serve at its level, or nil.
func (ms *Membership) FloorError() error {
	level, trouble := ms.cfg.FSM.Level(), ms.floorTrouble.Load()
	switch {
	case level >= state.Floor:
		return nil
	case trouble == nil:
		return errors.New(errBelowFloor.Reason)
	}
	return fmt.Errorf("serves only from level %d on: run this version on every member that responds (%s)", state.Floor, *trouble)
}

// yieldToOlder hands the leadership to a voter of an older release. That one can serve below the floor, but not under this leader.
func (ms *Membership) yieldToOlder(ctx context.Context, k *consensus.Raft) {
	servers, err := k.Servers()
	if err != nil {
		return
	}
	for i, h := range ms.AskMembers(ctx, servers) {
		if h.Err == nil && servers[i].Voter && LevelOf(h.Reply.Level) < state.Level && servers[i].ID != ms.self {
			if ms.TransferLeadership(ctx, servers[i].ID, peer.SpaceLow) == nil {
				return
			}
		}
	}
}

// mayForce reports whether the level may rise without the silent members. The caller holds ms.levels.
func (ms *Membership) mayForce() bool {
	if ms.cfg.FSM.Level() >= state.Floor {
		return false
	}
	if ms.blockedSince.IsZero() {
		ms.blockedSince = time.Now()
	}
	return time.Since(ms.blockedSince) >= silenceBeforeForce
}

// awaitFloor holds the leader's work back until the cluster has reached the floor. It reports false if the leadership or ctx ends first.
func (ll *leaderLoop) awaitFloor(ctx context.Context) bool {
	for ll.fsm.Level() < state.Floor {
		if !ll.k.Leads() || !tick.Pause(ctx, 5*time.Millisecond) {
			return false
		}
	}
	return true
}
