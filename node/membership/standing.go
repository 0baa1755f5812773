package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

const (
	// probeTimeout bounds the wait for an answer. It is short, because a start waits this long if no member knows a leader and a
	// machine is down.
	probeTimeout = 1500 * time.Millisecond
	// searchInterval is how often a node without a leader asks whether it is still a member.
	searchInterval = 3 * time.Second
	// supersededAfter is how long a cluster may be without a leader before its nodes are superseded by a recovered cluster.
	supersededAfter = time.Minute
	// lostAsked is how long a recovered cluster asks at the addresses of the nodes that it has lost.
	lostAsked = 30 * 24 * time.Hour
)

// KnownAddresses returns all addresses and names at which a node may find its cluster. After a recovery, they include the
// addresses of the lost nodes.
func KnownAddresses(cfg *config.Config, clusterID string, members []datadir.Member, infos []state.NodeInfo, now time.Time) []string {
	addresses := slices.Concat(cfg.InitialMembers, cfg.Join)
	for _, m := range members {
		addresses = append(addresses, m.Address)
	}
	for _, info := range infos {
		lost := peer.Recovered(clusterID) && now.Sub(time.UnixMilli(info.RemovedAt)) <= lostAsked
		if info.RemovedAt == 0 || lost {
			addresses = append(addresses, info.PeerAddress)
		}
	}
	return addresses
}

// probe asks at all addresses that this node knows, except at its own and at p.Skip. It asks by address and not by id, because
// the members that this node remembers may all have been replaced.
func (ms *Membership) probe(ctx context.Context, p peer.Probe) []peer.Answer {
	infos, _ := ms.cfg.FSM.Nodes() // on an error, the other addresses remain
	members := ms.Members()
	p.Entries = slices.Concat(KnownAddresses(&ms.cfg.Node, ms.cfg.ClusterID(), members, infos, ms.cfg.Clock()), ms.others.addresses())
	for _, m := range members {
		if address, err := ms.cfg.Network.Book().Peer(m.ID); err == nil {
			p.Entries = append(p.Entries, address)
		}
	}
	p.Skip = append(p.Skip, ms.cfg.Network.Self().Peer)
	p.Timeout = probeTimeout
	answers := slices.DeleteFunc(ms.cfg.Network.Probe(ctx, p), func(a peer.Answer) bool { return ms.isSelf(a.Hello) })
	ms.noteOthers(ctx, answers)
	return answers
}

// isSelf reports whether a hello has this node's id and its cluster's id.
func (ms *Membership) isSelf(h peer.Hello) bool {
	return h.NodeID == ms.self && h.Formed == ms.cfg.ClusterID()
}

// listsSelf reports whether a hello comes from another node of this cluster that has a leader and counts this node as a member.
func (ms *Membership) listsSelf(h peer.Hello) bool {
	listed := slices.ContainsFunc(h.Servers, func(m datadir.Member) bool { return m.ID == ms.self })
	return listed && h.NodeID != ms.self && h.Formed == ms.cfg.ClusterID() && h.LeaderID != ""
}

// Standing is what the other nodes of this cluster say about it.
type Standing struct {
	// Leader is true if a node names a leader, or if this node is the only voter.
	Leader bool
	// Electing is true if Leader is false, but a majority that has had a leader can elect the next one without this node.
	Electing bool
	// Removed wraps ErrRemoved if the cluster has removed this node. Otherwise it is nil.
	Removed error
	// established is true if a node answers that has had a leader since its start.
	established bool
}

// standing asks the other nodes. The local configuration cannot tell of a removal, because a removed node receives no more entries.
func (ms *Membership) standing(ctx context.Context, k *consensus.Raft) Standing {
	members := ms.Members()
	s := Standing{Leader: !slices.ContainsFunc(members, func(m datadir.Member) bool { return m.Voter && m.ID != ms.self })}
	mark, _ := ms.cfg.Data.Membership() // nil until a node that joins has caught up
	applied, last := ms.cfg.FSM.AppliedIndex(), k.LastIndex()
	answers := ms.probe(ctx, peer.Probe{Enough: ms.listsSelf})
	for _, a := range answers {
		if ms.listsSelf(a.Hello) {
			return Standing{Leader: true}
		}
		if a.Formed != ms.cfg.ClusterID() {
			continue
		}
		s.established = s.established || a.Confirmed()
		if a.LeaderID == "" || len(a.Servers) == 0 {
			continue
		}
		s.Leader = true
		// A deposed leader or a slow follower may have a configuration from before this node joined.
		currentLeader := a.LeaderID == a.NodeID && a.Applied >= applied
		currentFollower := mark != nil && a.Applied >= last
		if currentLeader || currentFollower {
			s.Removed = ms.removed()
		}
	}
	s.Electing = !s.Leader && canElect(ms.cfg.ClusterID(), members, answers)
	return s
}

// canElect reports whether a majority of the voters has responded, has had a leader since its start, and can store a vote.
func canElect(clusterID string, members []datadir.Member, answers []peer.Answer) bool {
	var voters, able int
	for _, m := range members {
		if !m.Voter {
			continue
		}
		voters++
		if slices.ContainsFunc(answers, func(a peer.Answer) bool {
			return a.NodeID == m.ID && a.Formed == clusterID && a.Confirmed() && a.TakesEntries()
		}) {
			able++
		}
	}
	return able > voters/2
}

// ReachesLeader asks the other nodes, and reports whether one of them leads this cluster or follows its leader. A node whose disk
// takes no entries does not count, because a blocked Raft keeps naming a leader that is long gone.
func (ms *Membership) ReachesLeader(ctx context.Context) bool {
	led := func(h peer.Hello) bool {
		return h.NodeID != ms.self && h.Formed == ms.cfg.ClusterID() && h.LeaderID != "" && h.TakesEntries()
	}
	return slices.ContainsFunc(ms.probe(ctx, peer.Probe{Enough: led}), func(a peer.Answer) bool { return led(a.Hello) })
}

// ReachesWriter asks the other members, and reports whether one of them has disks that take entries.
func (ms *Membership) ReachesWriter(ctx context.Context) bool {
	var ids []string
	for _, m := range ms.Members() {
		if m.ID != ms.self {
			ids = append(ids, m.ID)
		}
	}
	return slices.ContainsFunc(askAll(ctx, ms.cfg.Network.Client(), ids), func(h peer.Hello) bool { return h.TakesEntries() })
}

func (ms *Membership) removed() error {
	return fmt.Errorf("%w: to use this machine again, move %s aside, and let it join as a new node", ErrRemoved, ms.cfg.Data.Path())
}

// IsRemoved asks the other nodes, and reports whether the cluster has removed this node.
func (ms *Membership) IsRemoved(ctx context.Context) bool {
	k := ms.cfg.Replica.Running()
	return k != nil && ms.standing(ctx, k).Removed != nil
}

// LeaderNamedAt returns an address at which another node names a leader, of whatever cluster. It returns "" if there is none.
func (ms *Membership) LeaderNamedAt(ctx context.Context) string {
	names := func(h peer.Hello) bool { return h.LeaderID != "" && !ms.isSelf(h) }
	for _, a := range ms.probe(ctx, peer.Probe{Enough: names}) {
		if names(a.Hello) {
			return a.Address
		}
	}
	return ""
}

// CheckStart asks at all known addresses. Call it once Raft runs, and before the node serves. It returns ErrSuperseded if the
// node is superseded by a recovered cluster.
//
// The cluster may be without a leader only because this node was down. If a recovered cluster runs too, CheckStart waits for the
// election.
func (ms *Membership) CheckStart(ctx context.Context, k *consensus.Raft, found Found) (Standing, error) {
	if !found.Member {
		return Standing{Leader: true}, nil // the node has just formed its cluster, or a leader has just admitted it
	}
	for began := time.Now(); ; {
		changed := k.LeaderChanged()
		s := ms.standing(ctx, k)
		s.Leader = s.Leader || k.Leader() != ""
		if s.Leader || ms.others.superseding(ms.cfg.ClusterID()) == nil {
			return s, context.Cause(ctx)
		}
		if err := ms.checkSuperseded(ctx, k, s, time.Since(began)); err != nil {
			return s, err
		}
		select {
		case <-changed:
		case <-time.After(searchInterval):
		case <-ctx.Done():
			return s, context.Cause(ctx)
		}
	}
}

// checkSuperseded returns ErrSuperseded if a recovered cluster runs and this node's cluster has failed. It has failed if it has had no
// leader for supersededAfter, or if none of its running nodes has had one since its start.
func (ms *Membership) checkSuperseded(ctx context.Context, k *consensus.Raft, s Standing, leaderless time.Duration) error {
	failed := func(s Standing) bool {
		if s.Leader || k.Leader() != "" {
			return false
		}
		hadLeader := s.established || ms.cfg.Replica.Freshness().Confirmed()
		return !hadLeader || leaderless >= supersededAfter
	}
	newer := ms.others.superseding(ms.cfg.ClusterID())
	// One late answer must not end the node, so the others are asked a second time.
	if newer == nil || !failed(s) || !failed(ms.standing(ctx, k)) {
		return nil
	}
	return fmt.Errorf("%w: %s runs at %s, and this node finds no leader of %s. Keep %s: it may contain writes that the recovered cluster does not have. "+
		"If the recovery was a mistake, stop the recovered cluster and start this node again. "+
		"Otherwise move the directory aside, and let this node join as a new node (\"Two clusters serve\" in docs/operate/runbook.md)",
		ErrSuperseded, newer.ClusterID, newer.Address, ms.cfg.ClusterID(), ms.cfg.Data.Path())
}

// watchLeader ends the node if it has no leader for a reason that will last: it was removed, a twin has its place, or a recovered
// cluster has replaced its cluster.
func (ms *Membership) watchLeader(ctx context.Context, k *consensus.Raft, leaving func() bool) {
	var lost, asked time.Time // zero while there is a leader
	for sighted := false; ; {
		changed := k.LeaderChanged()
		if k.Role() == raft.Shutdown { // Raft has applied this node's removal
			if ctx.Err() == nil && !leaving() {
				ms.cfg.Fail(ms.removed())
			}
			return
		}
		due := sighted || time.Since(asked) > searchInterval
		switch {
		case k.Leader() != "":
			lost = time.Time{}
		case lost.IsZero():
			lost, asked = time.Now(), time.Now()
		case due:
			if err := ms.whyLeaderless(ctx, k, time.Since(lost), leaving()); err != nil && ctx.Err() == nil {
				ms.cfg.Fail(err)
				return
			}
			asked = time.Now()
		}
		sighted = false
		select {
		case <-changed:
		case <-ms.others.added:
			sighted = true
		case <-tick.Next(time.Second): // Raft does not signal its shutdown
		case <-ctx.Done():
			return
		}
	}
}

// whyLeaderless returns the error with which a node without a leader has to end, or nil. A node that is leaving expects its removal.
func (ms *Membership) whyLeaderless(ctx context.Context, k *consensus.Raft, leaderless time.Duration, leaving bool) error {
	s := ms.standing(ctx, k)
	if err := ms.checkSuperseded(ctx, k, s, leaderless); err != nil || leaving {
		return err
	}
	if s.Removed != nil {
		return s.Removed
	}
	return ms.lostToTwin(ctx, k)
}
