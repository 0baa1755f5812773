package membership

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"sluice/node/consensus"
	"sluice/node/datadir"
	"sluice/node/gate"
	"sluice/node/gossip"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

// rediscoverLook is how often it is looked whether somebody is lost.
const rediscoverLook = 500 * time.Millisecond

// rediscoverInterval is how often names are then looked up.
const rediscoverInterval = 5 * time.Second

// announce tells the others where this node is: at once those it can reach, then by an entry, where what the state says
// is not so any more.
func (ms *Membership) announce(ctx context.Context) {
	self := ms.network.Self()
	for _, m := range ms.Members() {
		if m.ID == self.ID {
			continue
		}
		ms.spawn(func() {
			ctx, cancel := context.WithTimeout(ctx, formationTimeout)
			defer cancel()
			if reply, err := ms.network.Client().Hello(ctx, m.ID); err == nil {
				ms.learn(reply)
			}
		})
	}
	for {
		if ms.announced() {
			return
		}
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
			defer cancel()
			_, err := ms.replica.Propose(ctx, consensus.NewRequestID(), state.PutNode{Node: state.NodeInfo{
				ID: self.ID, Name: ms.cfg.Name, PeerAddress: self.Peer, GossipAddress: self.Gossip,
				Version: ms.version, JoinedAt: ms.clock().UnixMilli(),
			}})
			return err
		}()
		if err == nil {
			return
		}
		select {
		case <-time.After(consensus.RetryMost):
		case <-ctx.Done():
			return
		}
	}
}

// announced reports whether the replicated state says of this node what it would say itself.
func (ms *Membership) announced() bool {
	infos, err := ms.fsm.Nodes()
	if err != nil {
		return false
	}
	self := ms.network.Self()
	return slices.ContainsFunc(infos, func(i state.NodeInfo) bool {
		return i.ID == self.ID && i.Name == ms.cfg.Name && i.PeerAddress == self.Peer && i.GossipAddress == self.Gossip && i.Version == ms.version
	})
}

// rediscover looks up the configured entries again while a member is lost, and asks who is there: all nodes may have come back
// at once at other addresses, and then none can tell another one where it is.
func (ms *Membership) rediscover(ctx context.Context) {
	entries := slices.Concat(ms.cfg.InitialMembers, ms.cfg.Join)
	var last, told time.Time
	for gate.Pause(ctx, rediscoverLook) {
		if time.Since(told) >= gossip.RejoinInterval {
			ms.tellLost()
			told = time.Now()
		}
		if time.Since(last) < rediscoverInterval || !ms.missesSomebody() {
			continue
		}
		for _, f := range ms.network.Discovery().ExpandAll(ctx, entries) {
			if f.Address == ms.network.Self().Peer || f.Entry == ms.network.Self().Peer {
				continue
			}
			ms.greet(f.Address)
		}
		last = time.Now()
	}
}

// greet says hello to whoever is at an address, and learns who that is.
func (ms *Membership) greet(address string) {
	ms.spawn(func() {
		ctx, cancel := context.WithTimeout(ms.ctx, formationTimeout)
		defer cancel()
		if reply, err := ms.network.Client().Hello(ctx, address); err == nil {
			ms.learn(reply)
		}
	})
}

// missesSomebody says whether no leader is known, or a member is not heard of.
func (ms *Membership) missesSomebody() bool {
	k := ms.replica.Running()
	if k == nil || k.Leader() == "" {
		return true
	}
	return slices.ContainsFunc(ms.Members(), func(m datadir.Member) bool {
		if m.ID == ms.self {
			return false
		}
		_, silent := k.SilentSince(m.ID)
		return silent || !ms.gossip.IsAlive(m.ID)
	})
}

// lostCalled is for how long after a recovery the lost are called.
const lostCalled = 30 * 24 * time.Hour

// tellLost calls those who were lost in a recovery, where they were last: one that comes back without having heard ends then.
func (ms *Membership) tellLost() {
	if _, recoveries := peer.SplitClusterID(ms.clusterID()); recoveries == 0 {
		return
	}
	infos, err := ms.fsm.Nodes()
	if err != nil {
		return
	}
	members := ms.Members()
	for _, info := range infos {
		if info.RemovedAt == 0 || info.PeerAddress == "" || ms.clock().Sub(time.UnixMilli(info.RemovedAt)) > lostCalled {
			continue
		}
		taken := false
		for _, m := range members {
			taken = taken || m.Address == info.PeerAddress
		}
		if !taken {
			ms.greet(info.PeerAddress)
		}
	}
}

// removalLook is how long no leader is known before the others are asked whether this node is still one of them.
const removalLook = 3 * time.Second

// watchRemoval ends the node where the cluster removed it: Raft then shuts itself down, and the process must not live on
// as if nothing had happened.
func (ms *Membership) watchRemoval(ctx context.Context, k *consensus.Raft, leaving func() bool) {
	leaderless := time.Now()
	for {
		changed := k.LeaderChanged()
		if k.Role() == raft.Shutdown {
			if ctx.Err() == nil && !leaving() {
				ms.fail(ErrRemoved)
			}
			return
		}
		// Who was removed while it was down is told by nobody.
		if k.Leader() != "" {
			leaderless = time.Now()
		} else if time.Since(leaderless) > removalLook && !leaving() {
			if ms.IsRemoved(ctx) && ctx.Err() == nil {
				ms.fail(ErrRemoved)
				return
			}
			if err := ms.lostToTwin(ctx, k); err != nil && ctx.Err() == nil {
				ms.fail(err)
				return
			}
			leaderless = time.Now()
		}
		select {
		case <-changed:
		case <-time.After(time.Second): // Raft tells nobody of its own end
		case <-ctx.Done():
			return
		}
	}
}

// IsRemoved asks the others: a node that was removed hears of nothing any more.
func (ms *Membership) IsRemoved(ctx context.Context) bool {
	for _, h := range ms.AskMembers(ctx, ms.Members()) {
		r := h.Reply
		if h.Err != nil || r.NodeID == ms.self || r.LeaderID != r.NodeID || r.Formed != ms.clusterID() || len(r.Servers) == 0 ||
			r.Applied < ms.fsm.AppliedIndex() { // a leader of before, perhaps, from whose time this node is not

			continue
		}
		if !slices.ContainsFunc(r.Servers, func(m datadir.Member) bool { return m.ID == ms.self }) {
			return true
		}
	}
	return false
}
