package status

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/cluster/problem"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/raftfsm/state"
)

// Collect asks every member and says what it found.
func (a *Collector) Collect(ctx context.Context) (adminapi.ClusterStatus, error) {
	s := adminapi.ClusterStatus{
		Cluster: a.cfg.Cluster, ClusterID: a.clusterID(), AnsweredBy: a.self, Leader: a.replica.LeaderID(),
		Nodes: []adminapi.NodeStatus{}, Leaves: []adminapi.LeaveEntry{}, Problems: []string{}, Advice: []string{}, Roster: adminapi.RosterStatus{Nodes: []string{}},
		Level: a.fsm.Level(), Certificates: a.cfg.Peer.TLSCert != "",
	}
	v := survey{ClusterStatus: &s, problems: map[string]problem.List{}}
	limits := a.fsm.Limiter()
	if limits.Horizon != 0 {
		s.Horizon = unixMillis(limits.Horizon)
	}
	if l := len(limits.Rosters); l > 0 {
		newest := limits.Rosters[l-1]
		s.Roster.Index, s.Roster.Nodes = newest.Index, newest.Nodes
		if newest.From != 0 {
			s.Roster.From = unixMillis(newest.From)
		}
	}
	members := a.membership.Members()
	k := a.replica.Running()
	if k == nil {
		v.report(wholeCluster, codeNotFormed, "not formed yet: waiting for "+a.membership.Waiting())
	} else {
		s.Term, s.CommitIndex = k.Term(), k.CommitIndex()
		if s.Leader == "" {
			v.report(wholeCluster, codeNoLeader, a.noLeaderProblem())
		}
	}
	infos, err := a.fsm.Nodes()
	if err != nil {
		return s, fmt.Errorf("read nodes: %w", err)
	}
	names := make(map[string]string, len(infos))
	for _, info := range infos {
		names[info.ID] = info.Name
	}
	for _, l := range limits.Leaves {
		if [32]byte(l.List) == [32]byte{} {
			continue // the node was removed without a handoff, so its heir cannot use its share
		}
		s.Leaves = append(s.Leaves, adminapi.LeaveEntry{Node: l.Leaver, Name: names[l.Leaver], Heir: l.Heir, HeirName: names[l.Heir], LeftAt: *unixMillis(l.Mark)})
	}
	awaited, err := a.awaitedLedgers()
	if err != nil {
		return s, fmt.Errorf("read quotas: %w", err)
	}
	began := time.Now()
	reports := a.membership.Survey(ctx, members)
	if s.Leader == "" {
		members = withNewestVotes(members, reports)
	}
	hellos, seen := make([]membership.MemberHello, len(members)), map[string]observed{}
	newest := s.CommitIndex
	for i, h := range reports {
		hellos[i] = h.MemberHello
		id := members[i].ID
		// A stand-in sends packets in the name of the stopped node, so they do not show that the node runs.
		stopped := !a.gossip.IsAlive(id) && slices.ContainsFunc(limits.StandIns, func(in state.StandIn) bool { return in.Node == id && in.Holder != "" })
		seen[id] = observed{Report: h, heard: h.Err != nil && !stopped && a.settings.HeardSince(ctx, id, began), awaited: slices.Contains(awaited, id)}
		if h.Err == nil {
			newest = max(newest, h.Reply.Applied)
		}
	}
	v.seen, v.names = seen, names
	if at := seen[s.Leader].Reply.LevelRises; at != 0 {
		s.LevelRisesAt = unixMillis(at)
	}
	voters, alive := 0, 0
	for i, m := range members {
		node := adminapi.NodeStatus{ID: m.ID, PeerAddress: m.Address, Role: "nonvoter", InRoster: slices.Contains(s.Roster.Nodes, m.ID), Problems: []string{}}
		if m.Voter {
			node.Role = "voter"
			voters++
		}
		if m.ID == s.Leader {
			node.Role = "leader"
		}
		for _, info := range infos {
			if info.ID == m.ID {
				node.Name, node.Version, node.PeerAddress, node.GossipAddress = info.Name, info.Version, info.PeerAddress, info.GossipAddress
				node.Standby = info.Standby && !m.Voter
			}
		}
		if h := hellos[i]; h.Err != nil {
			v.report(m.ID, codeNoAnswer, fmt.Sprintf("does not answer: %v", peer.RootCause(h.Err)))
		} else {
			if m.Voter {
				alive++
			}
			node.Alive = true
			node.Name, node.Version, node.PeerAddress, node.GossipAddress = h.Reply.Name, h.Reply.Version, h.Reply.Peer, h.Reply.Gossip
			applied, lag := h.Reply.Applied, newest-min(newest, h.Reply.Applied)
			node.AppliedIndex, node.Lag = &applied, &lag
			level := membership.LevelOf(h.Reply.Level)
			node.SettingsVersion, node.Level, node.Edition = &h.Reply.Settings, &level, h.Reply.Edition
			if v.needsSnapshot(&node) {
				v.report(m.ID, codeSnapshot, "waits for a snapshot: it "+lagText(lag))
			} else if lag > membership.MaxLag {
				v.report(m.ID, codeBehind, lagText(lag))
			}
			own := h.Reply.Problems
			v.problems[m.ID] = append(v.problems[m.ID], own[:min(len(own), peer.MaxHelloProblems)]...)
			for j, other := range members {
				if reached, tried := reports[i].Links.Reached[other.ID]; tried && !reached && hellos[j].Err == nil {
					v.report(m.ID, codeUnreached, fmt.Sprintf("gets no answer from %s at %s", other.ID, hellos[j].Reply.Peer), other.ID)
				}
			}
			if s.Leader != "" && h.Reply.LeaderID != "" && h.Reply.LeaderID != s.Leader {
				v.report(m.ID, codeOtherLeader, fmt.Sprintf("believes that %s is the leader", h.Reply.LeaderID))
			}
		}
		if m.ID != a.self && a.gossip.Running() && !a.gossip.IsAlive(m.ID) && !v.catchesUp(&node) {
			where := ""
			if node.GossipTried = a.gossip.LastTriedAddress(m.ID); node.GossipTried != "" {
				where = " at " + node.GossipTried
			}
			v.report(m.ID, codeUnseen, fmt.Sprintf("is not seen by gossip%s: shares cannot be moved to it or from it", where))
		}
		if s.Roster.Index != 0 && !node.InRoster {
			v.report(m.ID, codeNoRoster, "is not in the roster: it gets no base share in new windows")
		} else if from := returnsAt(limits.Rosters, m.ID); from > a.clock().UnixMilli() && len(members) > 1 {
			until := unixMillis(from).Format(time.TimeOnly + " MST")
			v.report(m.ID, codeNoShare, fmt.Sprintf("has no base share until %s: wait until then before you stop another node", until))
		}
		s.Nodes = append(s.Nodes, node)
	}
	slices.SortFunc(s.Nodes, func(a, b adminapi.NodeStatus) int { return strings.Compare(a.ID, b.ID) })
	for _, id := range s.Roster.Nodes {
		if !slices.ContainsFunc(members, func(m datadir.Member) bool { return m.ID == id }) {
			v.report(wholeCluster, codeNoMember, id+" is in the roster but is not a member: its share is unused until the next roster takes effect")
		}
	}
	secrets := a.rotation.StatusOf(members, hellos)
	s.Secrets = &secrets
	s.Voters, s.VotersAnswering = voters, alive
	if voters > 0 && alive < voters/2+1 {
		v.report(wholeCluster, codeNoMajority, v.noMajorityText())
	}
	a.addAllowances(&s, a.settings.Quotas(), names, a.clock())
	a.addShortfalls(ctx, v, members)
	a.inspector.addFindings(ctx, v, members)
	a.addCrowding(ctx, v, members)
	if err := a.addWebhooks(ctx, &s); err != nil {
		return s, fmt.Errorf("read webhooks: %w", err)
	}
	warnings, err := a.settings.Warnings()
	if err != nil { // the rest of the status is needed most if the store fails
		warnings = []string{"cannot tell who depends on the settings: " + err.Error()}
	}
	s.Warnings = append(s.Warnings, warnings...)
	s.Warnings = append(s.Warnings, a.settings.Uncured()...)
	s.Warnings = append(s.Warnings, v.loneLists()...)
	if voters > 0 && !v.majorityRuns() {
		v.leaderNamedAt = a.membership.LeaderNamedAt(ctx)
	}
	v.others, v.separate = a.membership.OtherClusters(), a.membership.SeparateNodes()
	s.Warnings = append(s.Warnings, a.full.warnings(a.fsm.View())...)
	v.countSpare()
	v.diagnose()
	return s, nil
}

// withNewestVotes returns the members with the votes that the most advanced of them knows. A node that stopped early has missed
// later demotions, and learns of them only from a leader.
func withNewestVotes(members []datadir.Member, reports []membership.Report) []datadir.Member {
	var newest peer.Hello
	for _, r := range reports {
		if r.Err == nil && len(r.Reply.Servers) > 0 && r.Reply.Applied > newest.Applied {
			newest = r.Reply
		}
	}
	unknown := slices.ContainsFunc(newest.Servers, func(s datadir.Member) bool {
		return s.Voter && !slices.ContainsFunc(members, func(m datadir.Member) bool { return m.ID == s.ID })
	})
	if newest.Applied == 0 || unknown { // a voter without a row would be missing from the count
		return members
	}
	members = slices.Clone(members)
	for i, m := range members {
		at := slices.IndexFunc(newest.Servers, func(s datadir.Member) bool { return s.ID == m.ID })
		members[i].Voter = at >= 0 && newest.Servers[at].Voter
	}
	return members
}

// returnsAt returns when the roster takes effect with which a node last came back, in Unix milliseconds. It returns 0 if the node has
// never left the roster.
func returnsAt(rosters []state.Roster, node string) (from int64) {
	listed := false
	for i, r := range rosters {
		if slices.Contains(r.Nodes, node) {
			if listed && !slices.Contains(rosters[i-1].Nodes, node) {
				from = r.From
			}
			listed = true
		}
	}
	return from
}

func unixMillis(ms int64) *time.Time {
	return new(time.UnixMilli(ms).UTC())
}

// noLeaderProblem says what this node does without a leader.
func (a *Collector) noLeaderProblem() string {
	if a.cfg.Limits.OnIsolation == "available" {
		return "no leader is known: writes wait, and each node serves only its part of each quota"
	}
	return "no leader is known: writes wait, and windows end without new ones being opened"
}
