package membership

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/config"
	"sluice/node/datadir"
)

// pathVote is the call that promotes or demotes a member.
const pathVote = "/v1/vote"

// voteRequest asks the leader to promote or demote a member.
type voteRequest struct {
	NodeID string `cbor:"1,keyasint"`
	Voter  bool   `cbor:"2,keyasint"`
	Force  bool   `cbor:"3,keyasint"` // below membership.min_voters or without a majority, or before it is stable
	By     string `cbor:"4,keyasint"`
}

// probation tracks, on the leader, how long each non-voter has answered without a break. An unstable node must not vote: it
// would count for the quorum while it is away. Safe for concurrent use.
type probation struct {
	mu    sync.Mutex
	since map[string]time.Time
	last  time.Time // of look
}

// probationGap is the longest pause between two checks. After a longer one, another node may have led, and the times start
// again.
const probationGap = 5 * time.Second

// look notes who answers now.
func (p *probation) look(now time.Time, servers []datadir.Member, answers func(id string) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.since == nil || now.Sub(p.last) > probationGap {
		p.since = make(map[string]time.Time)
	}
	p.last = now
	next := make(map[string]time.Time)
	for _, m := range servers {
		if m.Voter || !answers(m.ID) {
			continue
		}
		next[m.ID] = now
		if since, ok := p.since[m.ID]; ok {
			next[m.ID] = since
		}
	}
	p.since = next
}

// missing returns how much longer a node has to answer until it has done so for whole.
func (p *probation) missing(now time.Time, id string, whole time.Duration) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	since, ok := p.since[id]
	if !ok || now.Sub(p.last) > probationGap {
		return whole
	}
	return max(0, whole-now.Sub(since))
}

// stable returns a *peer.NotYetError until a node has answered for membership.stabilization_time.
func (ms *Membership) stable(id string) error {
	whole := time.Duration(ms.cfg.Node.Membership.StabilizationTime)
	if missing := ms.probation.missing(time.Now(), id, whole); missing > 0 {
		return &peer.NotYetError{Reason: fmt.Sprintf("a node has to answer for %s before it votes (membership.stabilization_time)", whole)}
	}
	return nil
}

func votersOf(servers []datadir.Member) (count int) {
	for _, m := range servers {
		if m.Voter {
			count++
		}
	}
	return count
}

// serveVote changes whether a member votes, as the leader.
func (ms *Membership) serveVote(ctx context.Context, _ string, req voteRequest) error {
	ms.votes.Lock()
	defer ms.votes.Unlock()
	k, servers, err := ms.leading()
	if err != nil {
		return err
	}
	at := slices.IndexFunc(servers, func(m datadir.Member) bool { return m.ID == req.NodeID })
	if at < 0 {
		return &peer.RefusedError{Reason: "it is not a member"}
	}
	target := servers[at]
	if target.Voter == req.Voter && (req.Voter || !ms.recordOf(target.ID).Standby) {
		return nil // perhaps by an earlier try
	}
	event := OperatorEvent("cluster.node_promoted", target.ID, ms.cfg.Clock(), "asked_by", req.By)
	if req.Voter {
		if err := ms.mayPromote(ctx, k, servers, target, req.Force); err != nil {
			return err
		}
	} else {
		event = OperatorEvent("cluster.node_demoted", target.ID, ms.cfg.Clock(), "asked_by", req.By)
		if err := ms.mayDemote(ctx, servers, target, req.Force); err != nil {
			return err
		}
		if target.ID == ms.self {
			return ms.stepDown(ctx)
		}
	}
	ctx, cancel := finishing(ctx)
	defer cancel()
	if req.Voter {
		_, err = k.AddVoter(ctx, target.ID, target.Address)
	} else if err = ms.setStandby(ctx, k, target.ID, false); err == nil {
		err = k.DemoteVoter(ctx, target.ID)
	}
	if err != nil {
		return consensus.Classify(err)
	}
	ms.cfg.Log.Info("vote changed", "member", target.ID, "votes", req.Voter, "asked_by", req.By)
	ms.Record(ctx, event)
	return nil
}

// mayPromote refuses a node that is silent, behind or unstable, and any node if the cluster has the maximum of voters.
func (ms *Membership) mayPromote(ctx context.Context, k *consensus.Raft, servers []datadir.Member, target datadir.Member, force bool) error {
	if votersOf(servers) >= config.MaxVoters {
		return &peer.RefusedError{Reason: fmt.Sprintf("%d nodes vote already, and more would only make writes slower: demote one first", config.MaxVoters)}
	}
	hello := ms.AskMembers(ctx, []datadir.Member{target})[0]
	switch last := k.LastIndex(); {
	case hello.Err != nil:
		return &peer.RefusedError{Reason: fmt.Sprintf("it does not answer (%v), and would count for the majority", peer.RootCause(hello.Err))}
	case !hello.Reply.TakesEntries():
		return &peer.RefusedError{Reason: "its disk is full or does not answer, and it would count for the majority"}
	case hello.Reply.Applied+MaxLag < last:
		return &peer.RefusedError{Reason: fmt.Sprintf("it is %d entries behind; the maximum is %d", last-hello.Reply.Applied, MaxLag)}
	case force:
		return nil
	}
	if early, ok := errors.AsType[*peer.NotYetError](ms.stable(target.ID)); ok {
		return &peer.RefusedError{Reason: early.Reason + "; --force lets it vote immediately"}
	}
	return nil
}

// mayDemote refuses a demotion that would leave too few voters, or no majority that answers.
func (ms *Membership) mayDemote(ctx context.Context, servers []datadir.Member, target datadir.Member, force bool) error {
	if least := ms.cfg.Node.Membership.MinVoters; target.Voter && !force && votersOf(servers)-1 < least {
		return &peer.RefusedError{Reason: fmt.Sprintf("%d voters would be left, and membership.min_voters is %d: promote another node first", votersOf(servers)-1, least)}
	}
	return ms.mayRemove(ctx, servers, target, force)
}

// ChangeVote asks the leader to give a member a vote, or to take it away.
func (ms *Membership) ChangeVote(ctx context.Context, by operator.Operator, in adminapi.ChangeVote, voter bool) (adminapi.ChangedVote, error) {
	if in.Node == "" {
		return adminapi.ChangedVote{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "node is missing")
	}
	target, err := ms.MemberNamed(in.Node)
	if err != nil {
		return adminapi.ChangedVote{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*consensus.ProposeTimeout)
	defer cancel()
	req := voteRequest{NodeID: target.ID, Voter: voter, Force: in.Force, By: ms.AskedBy(by)}
	err = ms.atLeader(ctx, func(ctx context.Context, leader string) error {
		if leader == ms.self {
			return ms.serveVote(ctx, ms.self, req)
		}
		return ms.cfg.Network.Client().Post(ctx, leader, pathVote, req)
	})
	if err != nil {
		return adminapi.ChangedVote{}, err
	}
	return adminapi.ChangedVote{Node: target.ID, Voter: voter}, nil
}
