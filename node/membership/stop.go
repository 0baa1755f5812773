package membership

import (
	"context"
	"errors"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

const (
	pathStop = "/v1/stop"
	// giveUpTimeout is the most that giving up the vote adds to a stop. It allows for an election.
	giveUpTimeout = 8 * time.Second
)

// stopRequest asks the leader to do without the caller's vote.
type stopRequest struct {
	Leaves bool `cbor:"1,keyasint"` // the caller will leave, so it does not need the vote back
}

var (
	errTooFewVoters = &peer.RefusedError{Reason: "fewer than membership.min_voters healthy voters would remain"}
	errClusterStops = &peer.RefusedError{Reason: "too many other nodes are stopping or down"}
)

// Votes reports whether this node is a voter in its newest configuration.
func (ms *Membership) Votes() bool {
	return slices.ContainsFunc(ms.Members(), func(m datadir.Member) bool { return m.ID == ms.self && m.Voter })
}

// GiveUpVote asks the leader to demote this node, which must be draining. It returns nil if the node has no vote and the cluster
// carries on without it. It does not wait for a leader if the whole cluster is stopping.
func (ms *Membership) GiveUpVote(ctx context.Context) error {
	if ms.cfg.Replica.Running() == nil {
		return state.ErrUnavailable
	}
	if ms.voteIsFixed() {
		return errTooFewVoters
	}
	ctx, cancel := context.WithTimeout(ctx, giveUpTimeout)
	defer cancel()
	req := stopRequest{Leaves: ms.cfg.Node.LeaveOnStop}
	for {
		err := peer.ErrNotLeader
		if leader := ms.cfg.Replica.LeaderID(); leader == ms.self {
			err = ms.serveStop(ctx, ms.self, req)
		} else if leader != "" {
			err = ms.cfg.Network.Client().Post(ctx, leader, pathStop, req)
		}
		switch _, refused := errors.AsType[*peer.RefusedError](err); {
		case err == nil, refused, ctx.Err() != nil:
			return err
		case !ms.leaderExpected(ctx):
			return errClusterStops
		case !tick.Pause(ctx, RemovePoll):
			return err
		}
	}
}

// leaderExpected reports whether a majority of the voters runs, and some member is not stopping.
func (ms *Membership) leaderExpected(ctx context.Context) bool {
	members := slices.DeleteFunc(ms.Members(), func(m datadir.Member) bool { return !m.Voter && !ms.cfg.Gossip.IsAlive(m.ID) })
	running, stays := 0, false
	for i, h := range ms.AskMembers(ctx, members) {
		runs := h.Err == nil || ms.cfg.Gossip.IsAlive(members[i].ID) // a busy machine may answer too late
		if runs && members[i].Voter {
			running++
		}
		stays = stays || runs && !h.Reply.Stopping()
	}
	return stays && running > votersOf(members)/2
}

// serveStop demotes a stopping node if the cluster can do without its vote, as the leader. Standbys are promoted first if they
// are needed. Silent voters are demoted without the usual wait, because the caller's stop might end the majority for that.
func (ms *Membership) serveStop(ctx context.Context, caller string, req stopRequest) error {
	// A new leader may not have applied an operator's last demotion yet.
	if err := ms.cfg.Replica.UpToDate(ctx); err != nil {
		return err
	}
	ms.votes.Lock()
	defer ms.votes.Unlock()
	k, servers, err := ms.leading()
	if err != nil {
		return err
	}
	health := ms.checkHealth(ctx, k, servers, 0)
	target := health.find(func(m memberHealth) bool { return m.ID == caller })
	if target == nil {
		return errNotMember
	}
	if target.due = req.Leaves || ms.canStandBy(caller); !target.due {
		return &peer.RefusedError{Reason: errLevel.Error()}
	}
	// A voter that stalls, lags or has just died may look different in a moment, and a refusal is final for the caller.
	unclear := func(m memberHealth) bool { return m.Voter && m.condition < stopping && !m.due && ms.canStandBy(m.ID) }
	switch err := ms.moveVotes(ctx, k, health); {
	case err != nil:
		return err
	case !target.Voter && health.survives(ms.cfg.Node.Membership.MinVoters):
		return nil
	case health.find(unclear) != nil:
		return &peer.NotYetError{Reason: "a voter answers heartbeats, but is not healthy"}
	case target.Voter:
		return errTooFewVoters
	}
	return errClusterStops
}

// PrepareRejoin stores how this node joins again after it has left. voted tells whether it had a vote when its stop began.
func (ms *Membership) PrepareRejoin(voted bool) error {
	mark, err := ms.cfg.Data.Membership()
	if err != nil {
		return err
	}
	var peers []string
	for _, m := range ms.GossipMembers() {
		if m.ID != ms.self && ms.cfg.Gossip.IsAlive(m.ID) {
			peers = append(peers, m.Peer)
		}
	}
	demoted := ms.demoted.Load()
	if mark != nil && mark.Settled {
		demoted = ms.cfg.Node.Membership.Voter && !voted && !ms.recordOf(ms.self).Standby
	}
	return ms.cfg.Data.SetRejoin(peers, demoted)
}
