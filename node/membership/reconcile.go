package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

const (
	// demoteAfter is how long a voter may miss the leader's heartbeats. It is short, because the node loses nothing but its vote,
	// and each silent voter makes the next failure worse.
	demoteAfter = 5 * time.Second
	// joinerPoll is how often the leader asks a member that waits for shares. That member is not ready until it has them.
	joinerPoll = 200 * time.Millisecond
)

// keepMembers runs beside the leader's rounds until ctx ends, so that a slow member cannot delay the horizon. It moves votes,
// removes dead members, and sends the ids of the members that can enter the roster.
func (ms *Membership) keepMembers(ctx context.Context, k *consensus.Raft, entrants chan<- []string) {
	for ctx.Err() == nil {
		answered := k.SilenceEnded()
		waiting, ready, err := ms.reconcile(ctx, k)
		if err != nil && ctx.Err() == nil && ms.once.Allow("reconcile", 10*time.Second) {
			ms.cfg.Log.Info("members not changed yet", "error", err)
		}
		if len(ready) > 0 {
			select {
			case entrants <- ready:
			case <-ctx.Done():
			}
		}
		pause := time.Second
		if waiting {
			pause = joinerPoll
		}
		select {
		case <-tick.Next(pause):
		case <-answered:
		case <-ctx.Done():
		}
	}
}

// reconcile is one round of keepMembers. It reports whether members wait for shares, and which of them can spend shares. In a
// cluster without trouble it makes no call.
func (ms *Membership) reconcile(ctx context.Context, k *consensus.Raft) (waiting bool, ready []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
	defer cancel()
	ms.votes.Lock()
	defer ms.votes.Unlock()
	servers, err := k.Servers()
	if err != nil {
		return false, nil, err
	}
	roster, misplaced := ms.newestRoster().Nodes, false
	for _, m := range servers {
		_, lost := k.SilentSince(m.ID)
		waiting = waiting || !lost && !slices.Contains(roster, m.ID)
		misplaced = misplaced || m.Voter && lost || !m.Voter && !lost && ms.recordOf(m.ID).Standby
	}
	if waiting || misplaced {
		health := ms.checkHealth(ctx, k, servers, demoteAfter)
		for _, m := range health {
			if m.spends && ms.cfg.Gossip.IsAlive(m.ID) && !slices.Contains(roster, m.ID) {
				ready = append(ready, m.ID)
			}
		}
		if err := ms.moveVotes(ctx, k, health); err != nil {
			return waiting, ready, err
		}
	}
	return waiting, ready, ms.cleanUp(ctx, k)
}

// checkHealth asks the members, as the leader. Voters that have missed the heartbeats for as long as patience are due.
func (ms *Membership) checkHealth(ctx context.Context, k *consensus.Raft, servers []datadir.Member, patience time.Duration) clusterHealth {
	var health clusterHealth
	var asked []datadir.Member
	for _, m := range servers {
		if since, lost := k.SilentSince(m.ID); lost {
			health = append(health, memberHealth{Member: m, due: time.Since(since) >= patience && ms.canStandBy(m.ID)})
		} else {
			asked = append(asked, m)
		}
	}
	applied := ms.cfg.FSM.AppliedIndex()
	hellos := ms.AskMembers(ctx, asked)
	// A voter that has returned during those calls may already have reported that it is ready, so it keeps its vote.
	for i := range health {
		_, lost := k.SilentSince(health[i].ID)
		health[i].due = health[i].due && lost
	}
	for i, h := range hellos {
		m := memberHealth{Member: asked[i], standby: ms.recordOf(asked[i].ID).Standby}
		// A node starts its limiter only after it has joined. If it has lost its vote since, each second without it is a risk.
		m.stable = !h.Reply.Starting() || ms.stable(m.ID) == nil
		behind := h.Reply.Applied+MaxLag < applied
		switch {
		case h.Err != nil:
			m.condition = silent
		case behind || !h.Reply.TakesEntries():
			m.condition = unhealthy
		case h.Reply.Stopping():
			m.condition = stopping
		default:
			m.condition = healthy
		}
		m.spends = h.Err == nil && !behind && !h.Reply.Starting() && !h.Reply.Stopping()
		health = append(health, m)
	}
	return health
}

// moveVotes makes all changes that are due, and notes them in health. The caller holds ms.votes.
//
// A stopping leader demotes no other stopping node. It transfers leadership first, and returns peer.ErrNotLeader. So the election is over
// before those nodes hand over their shares.
func (ms *Membership) moveVotes(ctx context.Context, k *consensus.Raft, health clusterHealth) error {
	stays := health.find(func(m memberHealth) bool { return m.ID == ms.self && m.condition == healthy }) != nil
	for {
		var err error
		m := health.nextChange(ms.cfg.Node.Membership.MinVoters)
		switch {
		case m == nil:
			return nil
		case !m.Voter:
			_, err = k.AddVoter(ctx, m.ID, m.Address)
		case m.ID == ms.self || !stays && m.condition != silent:
			return ms.transferToHealthy(ctx, health)
		default:
			// The record comes first. Otherwise the next leader could mistake the demotion for an operator's.
			if err = ms.setStandby(ctx, k, m.ID, true); err == nil {
				err = k.DemoteVoter(ctx, m.ID)
			}
		}
		if err != nil {
			return consensus.Classify(err)
		}
		m.Voter, m.standby = !m.Voter, false // one change for each member
		ms.cfg.Log.Info("vote changed", "member", m.ID, "votes", m.Voter, "answers", m.condition != silent)
	}
}

// transferToHealthy makes a voter the leader that does not stop. The error tells the caller to ask again.
func (ms *Membership) transferToHealthy(ctx context.Context, health clusterHealth) error {
	for _, m := range health {
		if m.Voter && m.condition == healthy && m.ID != ms.self && ms.TransferLeadership(ctx, m.ID, peer.SpaceLow) == nil {
			return peer.ErrNotLeader
		}
	}
	return &peer.NotYetError{Reason: "no healthy voter has taken over the leadership"}
}

// canStandBy reports whether the log can record that a node should get its vote back.
func (ms *Membership) canStandBy(id string) bool {
	return ms.recordOf(id).ID != ""
}

// setStandby commits whether the leader may give a node a vote by itself. If the log cannot record that, it does nothing.
func (ms *Membership) setStandby(ctx context.Context, k *consensus.Raft, id string, standby bool) error {
	if !ms.canStandBy(id) {
		return nil
	}
	result, err := k.ProposeHere(ctx, ms.cfg.Clock(), state.SetStandby{Node: id, Standby: standby})
	if err == nil && result.Refused != "" {
		return fmt.Errorf("record the vote of %s: %w", id, &state.Refusal{Code: result.Refused})
	}
	return err
}

// recordOf returns a node's record in the replicated state, or the zero value if there is none.
func (ms *Membership) recordOf(id string) state.NodeInfo {
	infos, _ := ms.cfg.FSM.Nodes() // fails only if the state is closed
	if i := slices.IndexFunc(infos, func(i state.NodeInfo) bool { return i.ID == id }); i >= 0 {
		return infos[i]
	}
	return state.NodeInfo{}
}

// newestRoster returns the zero value before the first roster.
func (ms *Membership) newestRoster() state.Roster {
	if rosters := ms.cfg.FSM.Limiter().Rosters; len(rosters) > 0 {
		return rosters[len(rosters)-1]
	}
	return state.Roster{}
}
