package membership

import (
	"context"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/consensus"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

// rediscoverLook is how often the node checks for lost members.
const rediscoverLook = 500 * time.Millisecond

// rediscoverInterval is how often names are looked up while a member is lost.
const rediscoverInterval = 5 * time.Second

// announce tells the other members this node's addresses. It greets each of them, then updates the replicated state if needed.
func (ms *Membership) announce(ctx context.Context) {
	self := ms.cfg.Network.Self()
	for _, m := range ms.Members() {
		if m.ID == self.ID {
			continue
		}
		ms.cfg.Spawn(func() {
			ctx, cancel := context.WithTimeout(ctx, formationTimeout)
			defer cancel()
			if reply, err := ms.cfg.Network.Client().Hello(ctx, m.ID); err == nil {
				ms.learn(reply)
			}
		})
	}
	if !tick.Receive(ctx, ms.atFloor) { // a proposal below the floor would be refused, and the node would be ready before its retry
		return
	}
	for {
		if ms.announced() {
			return
		}
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
			defer cancel()
			_, err := ms.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.PutNode{Node: state.NodeInfo{
				ID: self.ID, Name: ms.cfg.Node.Name, PeerAddress: self.Peer, GossipAddress: self.Gossip,
				Version: ms.cfg.Version, JoinedAt: ms.cfg.Clock().UnixMilli(),
			}})
			return err
		}()
		if err == nil {
			return
		}
		if !tick.Pause(ctx, consensus.MaxRetryPause) {
			return
		}
	}
}

// announced reports whether this node's record in the replicated state is up to date.
func (ms *Membership) announced() bool {
	infos, err := ms.cfg.FSM.Nodes()
	if err != nil {
		return false
	}
	self := ms.cfg.Network.Self()
	return slices.ContainsFunc(infos, func(i state.NodeInfo) bool {
		return i.ID == self.ID && i.Name == ms.cfg.Node.Name && i.PeerAddress == self.Peer && i.GossipAddress == self.Gossip && i.Version == ms.cfg.Version
	})
}

// rediscover resolves the configured entries and greets each address while a member is lost. If all nodes restart at new
// addresses at once, this is the only way for them to find each other.
func (ms *Membership) rediscover(ctx context.Context) {
	entries := slices.Concat(ms.cfg.Node.InitialMembers, ms.cfg.Node.Join)
	var last time.Time
	for tick.Wait(ctx, rediscoverLook) {
		if time.Since(last) < rediscoverInterval || !ms.missesSomebody() {
			continue
		}
		for _, f := range ms.cfg.Network.Discovery().ExpandAll(ctx, entries) {
			if f.Address == ms.cfg.Network.Self().Peer || f.Entry == ms.cfg.Network.Self().Peer {
				continue
			}
			ms.greet(f.Address)
		}
		// A machine that was rebuilt with an empty disk may know only addresses of nodes that have been replaced since.
		for _, m := range ms.Members() {
			if m.ID != ms.self && !ms.cfg.Gossip.IsAlive(m.ID) {
				ms.greet(ms.addressOf(m))
			}
		}
		last = time.Now()
	}
}

// greet says hello to whoever is at an address, and learns who that is.
func (ms *Membership) greet(address string) {
	ms.cfg.Spawn(func() {
		ctx, cancel := context.WithTimeout(ms.cfg.Context, formationTimeout)
		defer cancel()
		if reply, err := ms.cfg.Network.Client().Hello(ctx, address); err == nil {
			ms.learn(reply)
		}
	})
}

// missesSomebody reports whether no leader is known or a member is silent.
func (ms *Membership) missesSomebody() bool {
	k := ms.cfg.Replica.Running()
	if k == nil || k.Leader() == "" {
		return true
	}
	return slices.ContainsFunc(ms.Members(), func(m datadir.Member) bool {
		if m.ID == ms.self {
			return false
		}
		_, silent := k.SilentSince(m.ID)
		return silent || !ms.cfg.Gossip.IsAlive(m.ID)
	})
}
