package membership

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"sluice/node/base/logging"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
)

// A data directory may be copied while its node runs, for example by a snapshot of a virtual machine or a volume. Two processes
// then have one id and could both vote in one term. So a node looks for such a twin before Raft starts, and ends if it finds
// one. Gossip's name conflicts cannot replace this check: gossip starts after Raft, and both nodes see the conflict.
//
// A copy may also be put back later, in place of the directory. The node would then have forgotten votes, entries that it has
// acknowledged, and units that it has spent. So the same answers tell it how far it had come, and Raft does not start on a shorter log.

// twinOf returns ErrTwin if the hello comes from another process with this node's id. A recovered copy is not a twin, because it
// votes in another cluster.
func (ms *Membership) twinOf(reply peer.Hello) error {
	if reply.NodeID != ms.self || bytes.Equal(reply.Process, ms.cfg.Process) || peer.Related(reply.Formed, ms.cfg.ClusterID()) {
		return nil
	}
	return fmt.Errorf("%w: node %s runs at %s already: move %s aside, and let this node join", ErrTwin, reply.NodeID, reply.Peer, ms.cfg.Data.Path())
}

// askAboutSelf sends a hello to the other nodes and to every known address of this node, and returns the answers. That takes up
// to peer.StatusTimeout, and as long again if the others know a further address.
func (ms *Membership) askAboutSelf(ctx context.Context) (all []peer.Hello) {
	// The call must not reveal this node's address: members would then dial it instead of the twin.
	client := ms.cfg.Network.Client().Incognito()
	targets := append(ms.cfg.Network.Book().Others(ms.self), ms.cfg.Network.Self().Peer)
	if own, err := ms.cfg.Network.Book().Peer(ms.self); err == nil && own != ms.cfg.Network.Self().Peer {
		targets = append(targets, own)
	}
	for asked := targets; len(targets) > 0; asked = append(asked, targets...) {
		replies := askAll(ctx, client, targets)
		all = append(all, replies...)
		targets = nil
		for _, reply := range replies {
			if at := reply.Caller; at != "" && !slices.Contains(asked, at) && !slices.Contains(targets, at) {
				targets = append(targets, at)
			}
		}
	}
	return all
}

// askAll says hello to all targets at once and returns the answers that come within peer.StatusTimeout.
func askAll(ctx context.Context, client *peer.Client, targets []string) []peer.Hello {
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	var mu sync.Mutex
	var replies []peer.Hello
	var wg sync.WaitGroup
	for _, target := range targets {
		wg.Go(func() {
			if reply, err := client.Hello(ctx, target); err == nil {
				mu.Lock()
				defer mu.Unlock()
				replies = append(replies, reply)
			}
		})
	}
	wg.Wait()
	return replies
}

// lostToTwin returns ErrTwin if this node has no leader and its twin has one. That happens if the twin was unreachable at the
// start.
func (ms *Membership) lostToTwin(ctx context.Context, k *consensus.Raft) error {
	for _, reply := range ms.askAboutSelf(ctx) {
		if err := ms.twinOf(reply); err != nil && reply.LeaderID != "" && k.Leader() == "" && k.Role() != raft.Leader {
			return err
		}
	}
	return nil
}

// chosenName returns this node's name, or "" if it is the host name, which several nodes may share.
func (ms *Membership) chosenName() string {
	if machine, err := os.Hostname(); err == nil && machine == ms.cfg.Node.Name {
		return ""
	}
	return ms.cfg.Node.Name
}

// nameFree refuses the name of a member that runs: operators call nodes by their names.
func (ms *Membership) nameFree(ctx context.Context, servers []datadir.Member, name string) error {
	infos, err := ms.cfg.FSM.Nodes()
	if err != nil {
		return fmt.Errorf("read nodes: %w", err)
	}
	for _, info := range infos {
		member := slices.ContainsFunc(servers, func(m datadir.Member) bool { return m.ID == info.ID })
		if name != "" && info.Name == name && member && ms.Answers(ctx, info.ID) {
			return &peer.RefusedError{Reason: fmt.Sprintf("%s is the name of %s, which runs at %s: give this node another name", logging.Quote(name), info.ID, info.PeerAddress)}
		}
	}
	return nil
}
