package node

import (
	"context"
	"sync"
)

// members is the Raft configuration, or the formation before Raft runs.
func (n *Node) members() []member {
	if k := n.consensus.Load(); k != nil {
		if servers, err := k.servers(); err == nil {
			return servers
		}
	}
	if f := n.former.agreed.Load(); f != nil {
		return f.Members
	}
	return nil
}

// gossipMembers lists who gossip should see.
func (n *Node) gossipMembers() []nodeAddr {
	var out []nodeAddr
	for _, m := range n.members() {
		peer, _ := n.book.peer(m.ID) // "" where it is not known
		out = append(out, nodeAddr{ID: m.ID, Peer: peer, Gossip: n.book.gossip(m.ID)})
	}
	return out
}

// refreshBook copies the addresses of the replicated state and the configuration.
func (n *Node) refreshBook() {
	infos, err := n.fsm.Nodes()
	if err != nil {
		return
	}
	nodes := make([]nodeAddr, 0, len(infos))
	for _, i := range infos {
		if i.RemovedAt == 0 {
			nodes = append(nodes, nodeAddr{ID: i.ID, Peer: i.PeerAddress, Gossip: i.GossipAddress})
		}
	}
	n.book.setState(nodes)
	if k := n.consensus.Load(); k != nil {
		if servers, err := k.servers(); err == nil && len(servers) > 0 {
			n.book.setServers(servers)
		}
	}
}

type memberHello struct {
	reply helloReply
	err   error
}

// askMembers says hello to all members at once, in their order; this node speaks for itself.
func (n *Node) askMembers(ctx context.Context, members []member) []memberHello {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	out := make([]memberHello, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		if m.ID == n.data.NodeID {
			out[i].reply = (*peerCalls)(n).hello(n.data.NodeID)
			continue
		}
		wg.Go(func() { out[i].reply, out[i].err = n.rpc.hello(ctx, m.ID) })
	}
	wg.Wait()
	return out
}

func (n *Node) nodeNames() map[string]string {
	names := map[string]string{n.data.NodeID: n.cfg.Name}
	infos, err := n.fsm.Nodes()
	if err != nil {
		n.log.Warn("names of nodes cannot be read", "error", err)
	}
	for _, info := range infos {
		names[info.ID] = info.Name
	}
	return names
}

// askedBy tells other nodes who asked for a change, and at which node. operatorEvent takes it apart.
func (n *Node) askedBy(ctx context.Context) string {
	if name := operatorFrom(ctx).Name; name != "" {
		return name + "@" + n.data.NodeID
	}
	return n.data.NodeID
}

// heirOf is the heir of this node that the log names, "" for none.
func (n *Node) heirOf(node string) string {
	for _, l := range n.fsm.Limiter().Leaves {
		if l.Leaver == node {
			return l.Heir
		}
	}
	return ""
}
