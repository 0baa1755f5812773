package node

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"

	"sluice/authapi"
	"sluice/raftfsm/state"
)

const (
	// maxLag is how many entries a node may be behind when it becomes a voter.
	maxLag = 250
)

// foundCluster is how this node begins.
type foundCluster struct {
	clusterID string
	formation *formation // the first configuration, or the one heard of when joining; nil where only the log knows
	bootstrap *formation // to bootstrap with where the log is empty
	member    bool       // this node was a member before
	joining   bool       // this node has been taken in but does not vote yet
	joinIndex uint64     // caught up once applied
}

// newFormer prepares what forms or joins, so that hello can tell about it from the first connection on.
func (n *Node) newFormer(logger *slog.Logger) {
	n.former = &former{
		self: n.data.NodeID, address: n.peerAddress, cluster: n.cfg.Cluster, initial: n.cfg.InitialMembers,
		count: n.cfg.InitialCount, others: n.cfg.Join, expand: n.discovery.expand,
		data: n.data, hello: n.rpc.hello, learn: n.learn, log: logger,
	}
	n.joiner = &joiner{
		self: n.peerAddress, targets: n.cfg.Join, expand: n.discovery.expand, log: logger,
		join: func(ctx context.Context, target string, req joinRequest) (joinReply, error) {
			reply, err := n.rpc.join(ctx, target, req)
			if errors.Is(err, errNotLeader) {
				// The asked node knows where the leader is.
				if hello, err := n.rpc.hello(ctx, target); err == nil {
					n.learn(hello)
				}
			}
			return reply, err
		},
		learn: func(reply joinReply) {
			n.book.setServers(reply.Servers)
			for _, a := range reply.Infos {
				n.book.hear(a)
			}
		},
	}
}

// learn notes what a peer said of itself and of its configuration.
func (n *Node) learn(reply helloReply) {
	if err := n.twinOf(reply); err != nil && n.consensus.Load() == nil {
		n.fail(err)
		return
	}
	n.book.hear(nodeAddr{ID: reply.NodeID, Peer: reply.Peer, Gossip: reply.Gossip})
	if len(reply.Servers) > 0 && n.consensus.Load() == nil {
		n.book.setServers(reply.Servers)
	}
}

// waiting says what the node waits for before Raft can run.
func (n *Node) waiting() string {
	if w := n.joiner.waiting(); w != "" {
		return w
	}
	return n.former.waiting()
}

// findCluster decides how this node begins: as the member that it was, by forming the cluster with the other initial
// members, or by joining one.
func (n *Node) findCluster(ctx context.Context) (foundCluster, error) {
	agreed, err := n.data.formation()
	if err != nil {
		return foundCluster{}, err
	}
	mark, err := n.data.membership()
	if err != nil {
		return foundCluster{}, err
	}
	if mark != nil {
		return foundCluster{clusterID: mark.ClusterID, formation: agreed, member: true}, nil
	}
	if len(n.cfg.InitialMembers) > 0 && !n.forms() {
		n.log.Info("not among initial_members as written there: joining", "address", n.peerAddress)
	}
	if n.forms() && (agreed == nil || !agreed.Joining) {
		if agreed != nil {
			n.former.agreed.Store(agreed)
		}
		formed, err := n.former.form(ctx)
		if err == nil {
			return foundCluster{clusterID: formed.ClusterID, formation: formed, bootstrap: formed}, nil
		}
		if !errors.Is(err, errExists) {
			return foundCluster{}, err
		}
		n.log.Info("the cluster exists already: joining it")
	}
	if len(n.cfg.Join) == 0 {
		return foundCluster{}, errors.New("the data directory is empty: set initial_members to form a cluster or join to enter one")
	}
	reply, err := n.joiner.ask(ctx, func() joinRequest {
		return n.joinRequest(joinRequest{})
	})
	if err != nil {
		return foundCluster{}, err
	}
	// Written down as the addresses to begin with; the marker follows once the log holds something, since an empty log
	// beside the marker means a lost one.
	heard := &formation{Version: 1, ClusterID: reply.ClusterID, Members: reply.Servers, Joining: true}
	if err := n.data.setFormation(heard); err != nil {
		return foundCluster{}, err
	}
	return foundCluster{clusterID: reply.ClusterID, formation: heard, joining: true, joinIndex: reply.Index}, nil
}

// forms says whether this node is one of those that form the cluster, as far as that can be told before they are asked: who
// has both lists and is not in the first joins.
func (n *Node) forms() bool {
	initial := n.cfg.InitialMembers
	return len(initial) > 0 && (n.cfg.InitialCount > 0 || len(n.cfg.Join) == 0 || slices.Contains(initial, n.peerAddress))
}

// finishJoin makes a node that was taken in a voter, once it has caught up, unless it is to listen only. A node that was stopped in
// between goes on where it was.
func (n *Node) finishJoin(ctx context.Context, k *consensus, found foundCluster) error {
	if found.joining {
		n.joinStatus("the log up to entry %d", found.joinIndex)
		if err := n.fsm.WaitApplied(ctx, found.joinIndex); err != nil {
			return err
		}
		if err := n.data.setMembership(found.clusterID, n.opts.clock(), false); err != nil {
			return err
		}
	}
	mark, err := n.data.membership()
	if err != nil {
		return err
	}
	servers, err := k.servers()
	if err != nil {
		return err
	}
	votes := slices.ContainsFunc(servers, func(s member) bool { return s.ID == n.data.NodeID && s.Voter })
	if votes && !n.cfg.Membership.Voter {
		n.log.Warn("this node votes, though membership.voter is false: that is asked for when a node joins; sluice cluster demote changes it")
	}
	if mark != nil && !mark.Settled && !votes && n.cfg.Membership.Voter && len(n.cfg.Join) > 0 {
		_, err = n.joiner.ask(ctx, func() joinRequest {
			return n.joinRequest(joinRequest{Voter: true, Applied: n.fsm.AppliedIndex()})
		})
		if err != nil {
			return err
		}
	}
	if found.joining {
		n.log.Info("joined the cluster", "cluster_id", found.clusterID)
	}
	return n.data.settle()
}

func (n *Node) joinStatus(format string, args ...any) { n.joiner.setStatus(format, args...) }

// peerCalls is the node as its peers see it.
type peerCalls Node

var _ peerService = (*peerCalls)(nil)

func (p *peerCalls) clusterID() string { return (*Node)(p).clusterID() }
func (p *peerCalls) leaderID() string  { return (*Node)(p).LeaderID() }

func (p *peerCalls) otherCluster(caller, id string) { (*Node)(p).otherCluster(caller, id) }

func (p *peerCalls) heard(a nodeAddr) { p.book.hear(a) }

// serveJoin takes a node in as the leader: one change of the configuration at a time, which Raft sees to.
func (p *peerCalls) serveJoin(ctx context.Context, caller string, req joinRequest) (joinReply, error) {
	n := (*Node)(p)
	k := n.consensus.Load()
	if k == nil || !k.leads() {
		return joinReply{}, errNotLeader
	}
	if req.Address == "" || len(req.Address) > 255 {
		return joinReply{}, &refusedError{reason: "malformed address"}
	}
	// A node with another key could read none of the cluster's secrets. It must not come into the configuration, where it
	// would count for the quorum and yet never serve.
	fresh, all := n.opens(append(req.Keys, req.Key))
	switch {
	case !fresh:
		return joinReply{}, &refusedError{reason: authapi.ErrSecretsKey.Error()}
	case !all: // while the key is replaced, and until a new leader has seen that it is
		return joinReply{}, errSealing
	}
	n.levels.Lock()
	defer n.levels.Unlock()
	if level := n.fsm.Level(); levelOf(req.Level) < level {
		return joinReply{}, &refusedError{reason: fmt.Sprintf("the cluster is of level %d, and this version knows levels up to %d: start a newer one", level, levelOf(req.Level))}
	}
	servers, err := k.servers()
	if err != nil {
		return joinReply{}, err
	}
	voters, known, votes := 0, false, false
	for _, s := range servers {
		if s.Voter {
			voters++
		}
		if s.ID == caller {
			known, votes = true, s.Voter
		} else if where, err := n.book.peer(s.ID); err == nil && where == req.Address || err != nil && s.Address == req.Address {
			return joinReply{}, &refusedError{reason: fmt.Sprintf("%s is the address of the member %s; if that one is gone for good, remove it first", req.Address, s.ID)}
		}
	}
	index := k.raft.CommitIndex()
	switch {
	case votes:
	case !req.Voter && known:
	case !req.Voter:
		if len(servers) >= maxServers {
			return joinReply{}, &refusedError{reason: fmt.Sprintf("the cluster has %d members already", len(servers))}
		}
		if err := n.nameFree(ctx, servers, req.Name); err != nil {
			return joinReply{}, err
		}
		future := k.raft.AddNonvoter(raft.ServerID(caller), raft.ServerAddress(req.Address), 0, enqueueTimeout)
		if err := k.await(ctx, future); err != nil {
			return joinReply{}, classify(err)
		}
		index = future.Index()
		n.log.Info("node taken in", "joined", caller, "address", req.Address)
	case !known:
		return joinReply{}, &refusedError{reason: "ask to be taken in first"}
	case voters >= maxVoters:
		// It goes on listening: a larger quorum would only make writes slower.
	case req.Applied+maxLag < k.raft.LastIndex():
		return joinReply{}, &notYetError{reason: fmt.Sprintf("it is %d entries behind", k.raft.LastIndex()-req.Applied)}
	default:
		if err := n.stable(caller); err != nil {
			return joinReply{}, err
		}
		future := k.raft.AddVoter(raft.ServerID(caller), raft.ServerAddress(req.Address), 0, enqueueTimeout)
		if err := k.await(ctx, future); err != nil {
			return joinReply{}, classify(err)
		}
		index = future.Index()
		n.log.Info("node votes", "joined", caller)
	}
	if servers, err = k.servers(); err != nil {
		return joinReply{}, err
	}
	reply := joinReply{ClusterID: n.clusterID(), Servers: servers, Index: index}
	for _, s := range servers {
		a := nodeAddr{ID: s.ID, Gossip: n.book.gossip(s.ID)}
		if a.Peer, err = n.book.peer(s.ID); err != nil {
			a.Peer = s.Address
		}
		reply.Infos = append(reply.Infos, a)
	}
	return reply, nil
}

// errSealing is what a node is told that joins without a key that may still be needed; it asks again.
var errSealing = fmt.Errorf("%w: secrets at rest may still be sealed under a key that the joining node does not hold", state.ErrUnavailable)

// joinRequest completes a request to be taken in with who asks.
func (n *Node) joinRequest(req joinRequest) joinRequest {
	ring := n.sealer.current()
	req.Address, req.Key, req.Keys, req.Level = n.peerAddress, ring.configured().fingerprint, ring.fingerprints(), state.Level
	req.Name = n.chosenName()
	return req
}

// opens reports whether who holds these keys opens what is sealed from now on, and all that this leader's cluster may have sealed:
// until nothing is under another key, that may be under any of the leader's.
func (n *Node) opens(keys [][]byte) (fresh, all bool) {
	holds := func(fingerprint []byte) bool {
		return slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, fingerprint) })
	}
	ring := n.sealer.current()
	fresh, all = holds(ring.inUse().fingerprint), true
	if r, ok := n.api.Resealing(); !ok || !r.Done {
		for _, fingerprint := range ring.fingerprints() {
			all = all && holds(fingerprint)
		}
	}
	return fresh, fresh && all
}
