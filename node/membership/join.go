package membership

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"

	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

const (
	// MaxLag is how many entries a node may be behind when it becomes a voter.
	MaxLag = 250
)

// Found is the result of [Membership.Find]: the node's cluster, and how the node enters it.
type Found struct {
	ClusterID string
	formation *datadir.Formation // the first configuration, or the one received when joining; may be nil
	Bootstrap *datadir.Formation // used if the log is empty; nil unless this node forms the cluster
	Member    bool               // this node was a member before
	Joining   bool               // this node has been taken in but does not vote yet
	joinIndex uint64             // caught up once applied
}

// newFormer creates the former and the joiner early, so that the first hello can report their status.
func (ms *Membership) newFormer(logger *slog.Logger) {
	ms.former = &former{
		self: ms.self, address: ms.cfg.Network.Self().Peer, cluster: ms.cfg.Node.Cluster, initial: ms.cfg.Node.InitialMembers,
		count: ms.cfg.Node.InitialCount, others: ms.cfg.Node.Join, expand: ms.cfg.Network.Discovery().Expand,
		data: ms.cfg.Data, hello: ms.cfg.Network.Client().Hello, learn: ms.learn, log: logger,
	}
	ms.joiner = &joiner{
		self: ms.cfg.Network.Self().Peer, targets: slices.Concat(ms.cfg.Node.Join, ms.cfg.Node.InitialMembers),
		expand: ms.cfg.Network.Discovery().Expand, log: logger,
		join: func(ctx context.Context, target string, req joinRequest) (joinReply, error) {
			reply, err := callJoin(ctx, ms.cfg.Network.Client(), target, req)
			if errors.Is(err, peer.ErrNotLeader) {
				// The asked node knows where the leader is.
				if hello, err := ms.cfg.Network.Client().Hello(ctx, target); err == nil {
					ms.learn(hello)
				}
			}
			return reply, err
		},
		leader: ms.cfg.Replica.LeaderID,
		heard:  ms.heardNodes,
		rivals: ms.rivalClusters,
		learn: func(reply joinReply) {
			ms.cfg.Network.Book().SetServers(reply.Servers)
			for _, a := range reply.Infos {
				ms.cfg.Network.Book().Hear(a)
			}
		},
	}
}

// heardNodes returns the nodes that have told their addresses. Some may be of another cluster, so a node that has one asks none.
func (ms *Membership) heardNodes() []string {
	if ms.cfg.Replica.Running() != nil {
		return nil
	}
	return ms.cfg.Network.Book().Heard(ms.self)
}

// rivalClusters returns what a new node waits for if its addresses lead to a cluster and to a recovery of it, and otherwise "".
// Only an operator knows which has the right data. In the other one, this node would accept revoked keys.
func (ms *Membership) rivalClusters(ctx context.Context) string {
	if ms.cfg.Replica.Running() != nil {
		return ""
	}
	answers := ms.cfg.Network.Probe(ctx, peer.Probe{Entries: ms.joiner.targets, Skip: []string{ms.cfg.Network.Self().Peer}, Timeout: probeTimeout})
	slices.SortFunc(answers, func(a, b peer.Answer) int { return cmp.Compare(a.Address, b.Address) })
	for i, a := range answers {
		for _, b := range answers[:i] {
			if peer.Related(a.Formed, b.Formed) {
				return fmt.Sprintf(`one of two clusters to stop, %s at %s or %s at %s ("Two clusters serve" in docs/operate/runbook.md)`,
					b.Formed, b.Address, a.Formed, a.Address)
			}
		}
	}
	return ""
}

// learn records the addresses in a peer's hello. Before Raft runs, it ends the node if the hello comes from a twin.
func (ms *Membership) learn(reply peer.Hello) {
	if err := ms.twinOf(reply); err != nil && ms.cfg.Replica.Running() == nil {
		ms.cfg.Fail(err)
		return
	}
	ms.cfg.Network.Book().Hear(peer.Addr{ID: reply.NodeID, Peer: reply.Peer, Gossip: reply.Gossip})
	if len(reply.Servers) > 0 && ms.cfg.Replica.Running() == nil {
		ms.cfg.Network.Book().SetServers(reply.Servers)
	}
}

// Waiting returns what forming or joining waits for, as text for people.
func (ms *Membership) Waiting() string {
	w := cmp.Or(ms.joiner.waiting(), ms.former.waiting())
	// If the address is mistyped, no cluster forms, and the node waits for ever.
	if len(ms.cfg.Node.Join) == 0 && !ms.forms() {
		return fmt.Sprintf("%s; initial_members does not list this node, %s, so it can only join", cmp.Or(w, "a running cluster"), ms.cfg.Network.Self().Peer)
	}
	return w
}

// Find decides how this node begins: as the member that it was, by forming the cluster with the other initial
// members, or by joining one.
func (ms *Membership) Find(ctx context.Context) (Found, error) {
	agreed, err := ms.cfg.Data.Formation()
	if err != nil {
		return Found{}, err
	}
	mark, err := ms.cfg.Data.Membership()
	if err != nil {
		return Found{}, err
	}
	rejoin, err := ms.cfg.Data.Rejoin()
	if err != nil {
		return Found{}, err
	}
	if rejoin != nil { // such a node must not form a second cluster
		ms.joiner.targets = slices.Concat(ms.cfg.Node.Join, rejoin.Peers, ms.cfg.Node.InitialMembers)
		ms.demoted.Store(rejoin.Demoted)
	}
	if mark != nil {
		return Found{ClusterID: mark.ClusterID, formation: agreed, Member: true}, nil
	}
	if len(ms.cfg.Node.InitialMembers) > 0 && !ms.forms() {
		ms.cfg.Log.Info("not among initial_members as written there: joining", "address", ms.cfg.Network.Self().Peer)
	}
	if ms.forms() && rejoin == nil && (agreed == nil || !agreed.Joining) {
		if agreed != nil {
			ms.former.agreed.Store(agreed)
		}
		formed, err := ms.former.form(ctx)
		if err == nil {
			return Found{ClusterID: formed.ClusterID, formation: formed, Bootstrap: formed}, nil
		}
		if !errors.Is(err, errExists) {
			return Found{}, err
		}
		ms.cfg.Log.Info("the cluster exists already: joining it")
	}
	if err := oldPeerAt(ctx, ms.cfg.Network, slices.Concat(ms.cfg.Node.Join, ms.cfg.Node.InitialMembers), ""); err != nil {
		return Found{}, err
	}
	reply, err := ms.joiner.ask(ctx, func() joinRequest {
		return ms.joinRequest(joinRequest{})
	})
	if err != nil {
		return Found{}, err
	}
	// Store only the addresses now. The membership marker follows once the log has entries, because an empty log beside the
	// marker counts as lost.
	heard := &datadir.Formation{Version: 1, ClusterID: reply.ClusterID, Members: reply.Servers, Joining: true}
	if err := ms.cfg.Data.SetFormation(heard); err != nil {
		return Found{}, err
	}
	return Found{ClusterID: reply.ClusterID, formation: heard, Joining: true, joinIndex: reply.Index}, nil
}

// Prepare comes between Find and the start of Raft. It notes where the members are. It returns ErrTwin if another process
// runs with this node's id. seenAt is the highest index that a member has seen this node apply, or 0.
func (ms *Membership) Prepare(ctx context.Context, found Found) (seenAt uint64, err error) {
	if found.formation != nil {
		ms.cfg.Network.Book().SetServers(found.formation.Members)
	}
	if !found.Member {
		return 0, nil
	}
	ms.RefreshBook()
	for _, reply := range ms.askAboutSelf(ctx) {
		if err := ms.twinOf(reply); err != nil {
			return 0, err
		}
		if reply.Formed == found.ClusterID {
			seenAt = max(seenAt, reply.CallerApplied)
		}
	}
	return seenAt, nil
}

// forms reports whether this node may be an initial member. Any other node only joins, so a copied file never forms a second
// cluster.
func (ms *Membership) forms() bool {
	initial := ms.cfg.Node.InitialMembers
	if len(initial) == 0 {
		return false
	}
	// Without an advertised address to compare, only the members' answers show whether one of the names leads here.
	unnamed := ms.cfg.Node.Peer.Advertise == "" && len(ms.cfg.Node.Join) == 0
	return ms.cfg.Node.InitialCount > 0 || unnamed || slices.Contains(initial, ms.cfg.Network.Self().Peer)
}

// ListsOnlyItself reports whether this node would form a cluster alone if its data directory were empty, without asking another node.
func (ms *Membership) ListsOnlyItself() bool {
	initial := ms.cfg.Node.InitialMembers
	if !ms.forms() || len(initial) > 1 || ms.cfg.Node.InitialCount > 1 {
		return false
	}
	return !slices.ContainsFunc(ms.cfg.Node.Join, func(entry string) bool { return entry != initial[0] })
}

// FinishJoin waits until a joining node has caught up, then asks for its vote if membership.voter is set. It resumes a join
// that was interrupted. From then on, [Membership.AwaitsVote] tells whether a vote is outstanding.
func (ms *Membership) FinishJoin(ctx context.Context, k *consensus.Raft, found Found) error {
	if found.Joining {
		ms.joiner.setStatus("the log up to entry %d", found.joinIndex)
		if err := ms.cfg.FSM.WaitApplied(ctx, found.joinIndex); err != nil {
			return err
		}
		if err := ms.cfg.Data.SetMembership(found.ClusterID, ms.cfg.Clock(), false); err != nil {
			return err
		}
	}
	mark, err := ms.cfg.Data.Membership()
	if err != nil {
		return err
	}
	servers, err := k.Servers()
	if err != nil {
		return err
	}
	votes := slices.ContainsFunc(servers, func(s datadir.Member) bool { return s.ID == ms.self && s.Voter })
	if votes && !ms.cfg.Node.Membership.Voter {
		ms.cfg.Log.Warn("this node votes, though membership.voter is false: that is asked for when a node joins; sluice cluster demote changes it")
	}
	if mark != nil && !mark.Settled && !votes && ms.cfg.Node.Membership.Voter && !ms.demoted.Load() {
		_, err = ms.joiner.ask(ctx, func() joinRequest {
			return ms.joinRequest(joinRequest{Voter: true, Applied: ms.cfg.FSM.AppliedIndex()})
		})
		if err != nil {
			return err
		}
	}
	if found.Joining {
		ms.cfg.Log.Info("joined the cluster", "cluster_id", found.ClusterID)
	}
	ms.awaitsVote.Store(true)
	ms.cfg.Spawn(func() { ms.watchVote(ctx) })
	return ms.cfg.Data.Settle()
}

// serveJoin adds a node, as the leader. Raft serializes the changes of the configuration.
func (ms *Membership) serveJoin(ctx context.Context, caller string, req joinRequest) (joinReply, error) {
	k := ms.cfg.Replica.Running()
	if k == nil || !k.Leads() {
		return joinReply{}, peer.ErrNotLeader
	}
	if req.Address == "" || len(req.Address) > 255 {
		return joinReply{}, &peer.RefusedError{Reason: "malformed address"}
	}
	// A node with another key could read none of the cluster's secrets. It must not come into the configuration, where it
	// would count for the quorum and yet never serve.
	fresh, all := ms.opens(append(req.Keys, req.Key))
	switch {
	case !fresh:
		return joinReply{}, &peer.RefusedError{Reason: state.ErrSecretsKey.Error()}
	case !all: // during a rotation, and until a new leader has found it complete
		return joinReply{}, errSealing
	}
	ms.levels.Lock()
	defer ms.levels.Unlock()
	if level := max(ms.cfg.FSM.Level(), state.Floor); LevelOf(req.Level) < level {
		return joinReply{}, &peer.RefusedError{Reason: fmt.Sprintf("the cluster is of level %d, and this version knows levels up to %d: start a newer one", level, LevelOf(req.Level))}
	}
	ms.votes.Lock()
	defer ms.votes.Unlock()
	servers, err := k.Servers()
	if err != nil {
		return joinReply{}, err
	}
	at := slices.IndexFunc(servers, func(m datadir.Member) bool { return m.ID == caller })
	known := at >= 0
	index := k.CommitIndex()
	switch {
	case known && servers[at].Voter:
	case !req.Voter && known:
	case !req.Voter:
		if err := ms.nameFree(ctx, servers, req.Name); err != nil {
			return joinReply{}, err
		}
		if err := ms.freeAddress(ctx, k, servers, req.Address); err != nil {
			return joinReply{}, err
		}
		if err := ms.makeRoom(ctx, k, servers); err != nil {
			return joinReply{}, err
		}
		if index, err = k.AddNonvoter(ctx, caller, req.Address); err != nil {
			return joinReply{}, consensus.Classify(err)
		}
		ms.cfg.Log.Info("node taken in", "joined", caller, "address", req.Address)
	case !known:
		return joinReply{}, &peer.RefusedError{Reason: "ask to be taken in first"}
	case ms.recordOf(caller).ID == "":
		return joinReply{}, &peer.NotYetError{Reason: "it has not announced its addresses"}
	case ms.canStandBy(caller) && !ms.recordOf(caller).Standby:
		// From now on, the node can replace a voter that stops.
		if err := ms.setStandby(ctx, k, caller, true); err != nil {
			return joinReply{}, err
		}
		return joinReply{}, &peer.NotYetError{Reason: "it has only just asked for a vote"}
	case votersOf(servers) >= config.MaxVoters:
		// The node stays a standby: a larger quorum would only make writes slower.
	case req.Applied+MaxLag < k.LastIndex():
		return joinReply{}, &peer.NotYetError{Reason: fmt.Sprintf("it is %d entries behind", k.LastIndex()-req.Applied)}
	default:
		if err := ms.stable(caller); err != nil {
			return joinReply{}, err
		}
		if h := ms.AskMembers(ctx, servers[at:at+1])[0]; h.Err != nil || h.Reply.Stopping() {
			return joinReply{}, &peer.NotYetError{Reason: "it is stopping or does not answer"}
		}
		if index, err = k.AddVoter(ctx, caller, req.Address); err != nil {
			return joinReply{}, consensus.Classify(err)
		}
		ms.cfg.Log.Info("node votes", "joined", caller)
	}
	if servers, err = k.Servers(); err != nil {
		return joinReply{}, err
	}
	reply := joinReply{ClusterID: ms.cfg.ClusterID(), Servers: servers, Index: index}
	for _, s := range servers {
		a := peer.Addr{ID: s.ID, Gossip: ms.cfg.Network.Book().Gossip(s.ID)}
		if a.Peer, err = ms.cfg.Network.Book().Peer(s.ID); err != nil {
			a.Peer = s.Address
		}
		reply.Infos = append(reply.Infos, a)
	}
	return reply, nil
}

// errSealing answers a joining node that lacks a key which may still be needed. The node retries.
var errSealing = fmt.Errorf("%w: secrets at rest may still be sealed under a key that the joining node does not hold", state.ErrUnavailable)

// joinRequest adds this node's address, keys, level, name and edition to req.
func (ms *Membership) joinRequest(req joinRequest) joinRequest {
	ring := ms.cfg.Sealer.Ring()
	req.Address, req.Key, req.Keys, req.Level = ms.cfg.Network.Self().Peer, ring.Configured().Fingerprint(), ring.Fingerprints(), state.Level
	req.Name, req.Edition = ms.chosenName(), peer.Edition
	return req
}

// opens reports whether a node with these keys can decrypt new secrets (fresh) and all stored secrets (all). Until
// re-encryption is done, any of the leader's keys may be needed.
func (ms *Membership) opens(keys [][]byte) (fresh, all bool) {
	holds := func(fingerprint []byte) bool {
		return slices.ContainsFunc(keys, func(key []byte) bool { return bytes.Equal(key, fingerprint) })
	}
	ring := ms.cfg.Sealer.Ring()
	fresh, all = holds(ring.InUse().Fingerprint()), true
	if r, ok := ms.cfg.Operator().Resealing(); !ok || !r.Done {
		for _, fingerprint := range ring.Fingerprints() {
			all = all && holds(fingerprint)
		}
	}
	return fresh, fresh && all
}
