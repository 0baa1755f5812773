package recovery

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"sluice/authapi/base/distinct"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/membership"
	"sluice/node/secret"
)

const (
	// answerTimeout bounds the wait for a node's answer. It is long, because a slow node must not be taken for a lost one.
	answerTimeout = 5 * time.Second
	// electionPoll is how often nodes without a leader are asked again.
	electionPoll = 250 * time.Millisecond
)

// refuseWithLeader returns an error if a node at any known address has a leader. The node's own address is among them, because
// the data directory may be a copy.
func (s *recoveredStores) refuseWithLeader(ctx context.Context, network *peer.Network, cfg *config.Config, r *Recovery, o Options) error {
	infos, err := s.fsm.Nodes()
	if err != nil {
		return fmt.Errorf("read nodes: %w", err)
	}
	found := findLeader(ctx, network, membership.KnownAddresses(cfg, s.clusterID, r.Members, infos, o.Now()), cfg.Raft.ElectionTime())
	if found == nil {
		return context.Cause(ctx) // a search that was stopped proves nothing
	}
	advice := "Start this node instead, and run `sluice cluster status` at that one"
	if s.begun { // the node does not start in the middle of a recovery
		advice = `This node's recovery has begun, so it cannot return as it was: see "A node is replaced" in docs/operate/runbook.md`
	} else if found.Formed != s.clusterID {
		advice = fmt.Sprintf("This node belongs to %s. If you want to keep this node's data instead, stop that cluster first", s.clusterID)
	}
	return fmt.Errorf("the cluster %s has a leader, %s, according to the node at %s. A recovery would create a second cluster, so nothing was changed. %s",
		found.Formed, found.LeaderID, found.Address, advice)
}

// findLeader returns the answer of a node that has a leader, or nil. If nodes answer but no leader does, it waits for an
// election: they may be electing one, or may not have noticed yet that their leader is gone.
func findLeader(ctx context.Context, network *peer.Network, addresses []string, election time.Duration) *peer.Answer {
	leads := func(h peer.Hello) bool { return h.LeaderID == h.NodeID }
	// A split vote makes a second election necessary.
	for deadline := time.Now().Add(2 * election); ; time.Sleep(electionPoll) {
		last := time.Now().After(deadline)
		answers := network.Probe(ctx, peer.Probe{Entries: addresses, Timeout: answerTimeout, Enough: leads})
		answers = slices.DeleteFunc(answers, func(a peer.Answer) bool { return a.Formed == "" })
		for _, a := range answers {
			follows := last && a.LeaderID != ""
			if leads(a.Hello) || follows {
				return &a
			}
			for _, m := range a.Servers {
				addresses = distinct.Append(addresses, m.Address)
			}
		}
		if last || len(answers) == 0 {
			return nil
		}
	}
}

// openNetwork returns a network that can call peers. It does not listen.
func openNetwork(cfg *config.Config, nodeID string, log *slog.Logger) (*peer.Network, error) {
	keys, err := cfg.Secrets.ReadClusterKeys()
	if err != nil {
		return nil, err
	}
	return peer.New(peer.Config{
		Self: secret.PeerIdentity{NodeID: nodeID, Cluster: cfg.Cluster}, Keys: keys, Settings: cfg.Peer,
		Clocks: clustertime.NewPeers(time.Now), Resolver: net.DefaultResolver, ClusterID: func() string { return "" }, Log: log,
	})
}
