package node

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"sluice/raftfsm/state"
)

// rediscoverLook is how often it is looked whether somebody is lost.
const rediscoverLook = 500 * time.Millisecond

// rediscoverInterval is how often names are then looked up.
const rediscoverInterval = 5 * time.Second

// announce tells the others where this node is: at once those it can reach, then by an entry, where what the state says
// is not so any more.
func (n *Node) announce(ctx context.Context) {
	self := n.rpc.self
	for _, m := range n.members() {
		if m.ID == self.ID {
			continue
		}
		n.wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, formationTimeout)
			defer cancel()
			if reply, err := n.rpc.hello(ctx, m.ID); err == nil {
				n.learn(reply)
			}
		})
	}
	for {
		if n.announced() {
			return
		}
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
			defer cancel()
			_, err := n.proposer.propose(ctx, newRequestID(), state.PutNode{Node: state.NodeInfo{
				ID: self.ID, Name: n.cfg.Name, PeerAddress: self.Peer, GossipAddress: self.Gossip,
				Version: n.opts.version, JoinedAt: n.opts.clock().UnixMilli(),
			}})
			return err
		}()
		if err == nil {
			return
		}
		select {
		case <-time.After(retryMost):
		case <-ctx.Done():
			return
		}
	}
}

// announced reports whether the replicated state says of this node what it would say itself.
func (n *Node) announced() bool {
	infos, err := n.fsm.Nodes()
	if err != nil {
		return false
	}
	self := n.rpc.self
	return slices.ContainsFunc(infos, func(i state.NodeInfo) bool {
		return i.ID == self.ID && i.Name == n.cfg.Name && i.PeerAddress == self.Peer && i.GossipAddress == self.Gossip && i.Version == n.opts.version
	})
}

// rediscover looks up the configured entries again while a member is lost, and asks who is there: all nodes may have come back
// at once at other addresses, and then none can tell another one where it is.
func (n *Node) rediscover(ctx context.Context) {
	entries := slices.Concat(n.cfg.InitialMembers, n.cfg.Join)
	var last, told time.Time
	for pause(ctx, rediscoverLook) {
		if time.Since(told) >= rejoinInterval {
			n.tellLost()
			told = time.Now()
		}
		if time.Since(last) < rediscoverInterval || !n.missesSomebody() {
			continue
		}
		for _, f := range n.discovery.expandAll(ctx, entries) {
			if f.address == n.peerAddress || f.entry == n.peerAddress {
				continue
			}
			n.greet(f.address)
		}
		last = time.Now()
	}
}

// greet says hello to whoever is at an address, and learns who that is.
func (n *Node) greet(address string) {
	n.wg.Go(func() {
		ctx, cancel := context.WithTimeout(n.ctx, formationTimeout)
		defer cancel()
		if reply, err := n.rpc.hello(ctx, address); err == nil {
			n.learn(reply)
		}
	})
}

// missesSomebody says whether no leader is known, or a member is not heard of.
func (n *Node) missesSomebody() bool {
	k := n.consensus.Load()
	if k == nil || k.leader() == "" {
		return true
	}
	return slices.ContainsFunc(n.members(), func(m member) bool {
		if m.ID == n.data.NodeID {
			return false
		}
		_, silent := k.silentSince(m.ID)
		return silent || !n.gossip.isAlive(m.ID)
	})
}

// lostCalled is for how long after a recovery the lost are called.
const lostCalled = 30 * 24 * time.Hour

// tellLost calls those who were lost in a recovery, where they were last: one that comes back without having heard ends then.
func (n *Node) tellLost() {
	if _, recoveries := splitClusterID(n.clusterID()); recoveries == 0 {
		return
	}
	infos, err := n.fsm.Nodes()
	if err != nil {
		return
	}
	members := n.members()
	for _, info := range infos {
		if info.RemovedAt == 0 || info.PeerAddress == "" || n.opts.clock().Sub(time.UnixMilli(info.RemovedAt)) > lostCalled {
			continue
		}
		taken := false
		for _, m := range members {
			taken = taken || m.Address == info.PeerAddress
		}
		if !taken {
			n.greet(info.PeerAddress)
		}
	}
}

// removalLook is how long no leader is known before the others are asked whether this node is still one of them.
const removalLook = 3 * time.Second

// watchRemoval ends the node where the cluster removed it: Raft then shuts itself down, and the process must not live on
// as if nothing had happened.
func (n *Node) watchRemoval(ctx context.Context, k *consensus) {
	leaderless := time.Now()
	for {
		changed := k.leadership.wait()
		if k.raft.State() == raft.Shutdown {
			if ctx.Err() == nil && !n.leaving.begun() {
				n.fail(ErrRemoved)
			}
			return
		}
		// Who was removed while it was down is told by nobody.
		if k.leader() != "" {
			leaderless = time.Now()
		} else if time.Since(leaderless) > removalLook && !n.leaving.begun() {
			if n.isRemoved(ctx) && ctx.Err() == nil {
				n.fail(ErrRemoved)
				return
			}
			if err := n.lostToTwin(ctx, k); err != nil && ctx.Err() == nil {
				n.fail(err)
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

// isRemoved asks the others: a node that was removed hears of nothing any more.
func (n *Node) isRemoved(ctx context.Context) bool {
	for _, h := range n.askMembers(ctx, n.members()) {
		r := h.reply
		if h.err != nil || r.NodeID == n.data.NodeID || r.LeaderID != r.NodeID || r.Formed != n.clusterID() || len(r.Servers) == 0 ||
			r.Applied < n.fsm.AppliedIndex() { // a leader of before, perhaps, from whose time this node is not

			continue
		}
		if !slices.ContainsFunc(r.Servers, func(m member) bool { return m.ID == n.data.NodeID }) {
			return true
		}
	}
	return false
}
