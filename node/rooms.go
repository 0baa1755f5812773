package node

import (
	"context"
	"crypto/tls"
	"fmt"
	"time"

	"golang.org/x/net/netutil"

	"sluice/raftfsm/state"
)

// openAdmin opens the operators' listener and serves on it, where there is one.
func (n *Node) openAdmin() error {
	c := n.cfg.Admin
	if c.Listen == "" && n.opts.admin == nil {
		return nil
	}
	log := n.log.With("component", "admin")
	access, err := newAdminAccess(c, log)
	if err != nil {
		return err
	}
	var config *tls.Config
	if c.TLSCert != "" {
		if n.adminCertificates, err = openCertificates("admin", c.TLSCert, c.TLSKey, c.ClientCA, n.log.With("component", "tls", "listener", "admin")); err != nil {
			return err
		}
		config = n.adminCertificates.adminTLS()
		n.wg.Go(func() { watchFiles(n.ctx, n.adminCertificates.reload) })
	}
	if n.opts.admin == nil {
		if n.opts.admin, err = listenAdmin(c); err != nil {
			return err
		}
	}
	n.admin = newAdminServer(n, access)
	served := netutil.LimitListener(n.opts.admin, maxAdminConns)
	if config != nil {
		served = tls.NewListener(served, config)
	}
	n.wg.Go(func() { n.admin.http.Serve(served) })
	log.Info("admin listener open", "address", served.Addr().String(), "tls", config != nil, "client_certificates", c.ClientCA != "", "local_role", access.local.String())
	return nil
}

// gossipCatchUp is how long a node whose cluster has, or may have, rotated its keys waits for the newest ones before it gossips.
const gossipCatchUp = 2 * time.Second

// startGossip begins to gossip by the newest keyring that this node can have. Where keys were rotated before, or may have been since
// the node is new to the cluster, it waits a moment for the log: what it sealed with an old key nobody could read.
func (n *Node) startGossip(ctx context.Context, clusterID string, joining bool) error {
	if joining || n.fsm.GossipKeyring().Version > 0 {
		ctx, cancel := context.WithTimeout(ctx, gossipCatchUp)
		_ = n.freshness.catchUp(ctx) // without it the log brings the keyring later
		cancel()
	}
	err := n.onFreshState(ctx, func() error {
		_, err := n.openKeyring(n.fsm.GossipKeyring())
		return err
	})
	if err != nil {
		return err
	}
	n.keyring.mu.Lock()
	defer n.keyring.mu.Unlock()
	running, err := n.openKeyring(n.fsm.GossipKeyring())
	if err != nil {
		return err
	}
	if err := n.gossip.start(clusterID, running.material(), n.gossipMembers, n.book.isServer); err != nil {
		return err
	}
	n.keyring.now.Store(running)
	n.keyring.gossiping = true
	return nil
}

func (p *peerCalls) hello(caller string) helloReply {
	n := (*Node)(p)
	known, _ := n.book.peer(caller) // "" if it is not known
	reply := helloReply{
		NodeID: n.data.NodeID, Name: n.cfg.Name, Version: n.opts.version,
		Peer: n.peerAddress, Gossip: n.gossip.address, Members: membersHash(n.cfg.InitialMembers, n.cfg.InitialCount),
		Agreed: n.former.agreedID(), Formed: n.clusterID(), LeaderID: n.LeaderID(), Applied: n.fsm.AppliedIndex(), Now: n.clocks.now().UnixNano(),
		Problems: n.problems(), Settings: n.SettingsVersion(), Level: state.Level, Sealing: n.sealing(),
		Storage: n.storage.fitness(), Process: n.process, Caller: known, Room: n.storage.largestSnapshot(),
	}
	if k := n.consensus.Load(); k != nil {
		if servers, err := k.servers(); err == nil {
			reply.Servers = servers
		}
	}
	return reply
}

// otherCluster is told of a peer that belongs to another cluster of this one's name. Where that one came out of a recovery of this
// one, this node is of the past: it ends, so that there are never two.
func (n *Node) otherCluster(peer, id string) {
	ours := n.clusterID()
	if ours == "" || id == "" || id == ours {
		return
	}
	if supersedes(id, ours) {
		n.fail(fmt.Errorf("%w: it is %s now, and this node is of %s; empty %s, and let it join as a new node", ErrSuperseded, id, ours, n.data.path))
		return
	}
	if n.once.allow("other cluster "+peer, refusedLogInterval) {
		text := errOtherCluster
		if supersedes(ours, id) {
			text = errOlderCluster
		}
		n.log.Warn("peer refused", "peer", peer, "cluster_id", id, "own_cluster_id", ours, "error", text)
	}
}
