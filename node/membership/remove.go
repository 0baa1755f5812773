package membership

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/oklog/ulid/v2"

	"sluice/authapi/base/tick"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/base/logging"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

const (
	// RemovePoll is the polling interval while a change of the members or the leader is under way.
	RemovePoll = 100 * time.Millisecond
	// finishTimeout bounds the last steps of an operator's action, which continue if the caller disconnects.
	finishTimeout = 30 * time.Second
)

// OperatorEvent returns the audit event for an operator's action on a node. It belongs to no organization. more holds pairs of
// names and values. The value of asked_by comes from [Membership.AskedBy].
func OperatorEvent(event, nodeID string, now time.Time, more ...string) state.AuditEvent {
	e := state.AuditEvent{
		ID: "evt_" + strings.ToLower(ulid.MustNew(ulid.Timestamp(now), rand.Reader).String()), Event: event,
		ActorType: "operator", SubjectType: "node", SubjectID: nodeID, Result: "success", At: now.UnixMilli(),
	}
	for i := 0; i+1 < len(more); i += 2 {
		if at := strings.LastIndexByte(more[i+1], '@'); more[i] == "asked_by" && at >= 0 {
			e.ActorID, more[i+1] = more[i+1][:at], more[i+1][at+1:]
		}
		if more[i+1] != "" {
			e.Detail = append(e.Detail, state.Pair{Name: more[i], Value: more[i+1]})
		}
	}
	return e
}

// finishing returns a context with the values of ctx but without its cancellation. An action that has begun must be finished
// and audited even if its caller has gone.
func finishing(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
}

// Record appends events to the audit log. It only logs a failure, because the actions have already happened.
func (ms *Membership) Record(ctx context.Context, events ...state.AuditEvent) {
	ctx, cancel := finishing(ctx)
	defer cancel()
	if _, err := ms.cfg.Replica.Propose(ctx, consensus.NewRequestID(), state.AppendAudit{Events: events}); err != nil {
		ms.cfg.Log.Error("an operator's act is not in the audit log", "event", events[0].Event, "subject", events[0].SubjectID, "error", err)
	}
}

// atLeader calls fn with the leader's id, which may be this node's. It retries until fn succeeds, is refused, or ctx ends. fn
// must be idempotent.
func (ms *Membership) atLeader(ctx context.Context, fn func(ctx context.Context, target string) error) error {
	hint := ""
	unknown := false // whether an attempt may have taken effect
	for {
		leader := ms.cfg.Replica.LeaderID()
		if hint != "" {
			leader, hint = hint, ""
		}
		targets := []string{leader}
		if leader == "" { // another member may know the leader
			targets = targets[:0]
			for _, m := range ms.Members() {
				targets = append(targets, m.ID)
			}
		}
		var last error
		for _, target := range targets {
			err := func() error {
				ctx, cancel := context.WithTimeout(ctx, consensus.ProposeTimeout)
				defer cancel()
				return fn(ctx, target)
			}()
			if _, ok := errors.AsType[*peer.RefusedError](err); err == nil || ok {
				return err
			}
			unknown = unknown || !consensus.Untouched(ctx, err)
			if other, ok := errors.AsType[*peer.LeaderHint](err); ok && other.LeaderID != "" && other.LeaderID != target {
				hint = other.LeaderID
			}
			if last = err; ctx.Err() != nil || hint != "" {
				break
			}
		}
		if ctx.Err() == nil && (hint != "" || tick.Pause(ctx, RemovePoll)) {
			continue
		}
		last = cmp.Or(last, peer.ErrNotLeader)
		if unknown {
			return state.Unknown(last)
		}
		return last
	}
}

// AskRemoval asks the leader, which may be this node, to remove a member. It retries until it has an answer or ctx ends.
func (ms *Membership) AskRemoval(ctx context.Context, req RemoveRequest) error {
	return ms.atLeader(ctx, func(ctx context.Context, target string) error {
		if target == ms.self {
			return ms.serveRemove(ctx, ms.self, req)
		}
		return ms.cfg.Network.Client().Post(ctx, target, pathRemove, req)
	})
}

// serveRemove takes a node out of the configuration, as the leader.
func (ms *Membership) serveRemove(ctx context.Context, caller string, req RemoveRequest) error {
	ms.votes.Lock()
	defer ms.votes.Unlock()
	k, servers, err := ms.leading()
	if err != nil {
		return err
	}
	at := slices.IndexFunc(servers, func(m datadir.Member) bool { return m.ID == req.NodeID })
	if at < 0 {
		return nil // it is gone, perhaps by an earlier try
	}
	if !ms.isMember(caller) {
		return errNotMember
	}
	if err := ms.mayRemove(ctx, servers, servers[at], req.Force); err != nil || req.Check {
		return err
	}
	if req.NodeID == ms.self {
		return ms.stepDown(ctx)
	}
	ctx, cancel := finishing(ctx)
	defer cancel()
	if err := k.RemoveServer(ctx, req.NodeID); err != nil {
		return consensus.Classify(err)
	}
	ms.cfg.Log.Info("node removed", "removed", req.NodeID, "asked_by", req.By)
	how := "without handing over"
	if req.Left {
		how = "left cleanly"
	}
	ms.Record(ctx, OperatorEvent("cluster.node_removed", req.NodeID, ms.cfg.Clock(), "how", how, "asked_by", req.By))
	return nil
}

// mayRemove refuses what would leave the cluster without a majority.
func (ms *Membership) mayRemove(ctx context.Context, servers []datadir.Member, target datadir.Member, force bool) error {
	if !target.Voter {
		return nil
	}
	var rest []datadir.Member
	for _, m := range servers {
		if m.Voter && m.ID != target.ID {
			rest = append(rest, m)
		}
	}
	if len(rest) == 0 {
		return &peer.RefusedError{Reason: "it is the last voter: stop it instead"}
	}
	if force {
		return nil
	}
	alive := 0
	var down []string
	for i, h := range ms.AskMembers(ctx, rest) {
		if h.Err == nil && h.Reply.TakesEntries() {
			alive++
		} else {
			down = append(down, rest[i].ID)
		}
	}
	if need := len(rest)/2 + 1; alive < need {
		return &peer.RefusedError{Reason: fmt.Sprintf("%d voters would be left and %d of them answer and take entries (not %s), but %d are required: the cluster would lose its majority",
			len(rest), alive, strings.Join(down, ", "), need)}
	}
	return nil
}

// leading returns this node's Raft and the members, or peer.ErrNotLeader.
func (ms *Membership) leading() (*consensus.Raft, []datadir.Member, error) {
	k := ms.cfg.Replica.Running()
	if k == nil || !k.Leads() {
		return nil, nil, peer.ErrNotLeader
	}
	servers, err := k.Servers()
	return k, servers, err
}

// stepDown hands the leadership over before a change of this node. It then returns peer.ErrNotLeader, so that the caller asks the next leader.
func (ms *Membership) stepDown(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if err := ms.TransferLeadership(ctx, "", peer.SpaceLow); err != nil {
		return fmt.Errorf("%w: %w", state.ErrUnavailable, err)
	}
	return peer.ErrNotLeader
}

// serveTransfer transfers leadership, as the leader.
func (ms *Membership) serveTransfer(ctx context.Context, _ string, req transferRequest) error {
	k := ms.cfg.Replica.Running()
	if k == nil || !k.Leads() {
		return peer.ErrNotLeader
	}
	if req.NodeID == ms.self {
		return nil
	}
	if err := ms.TransferLeadership(ctx, req.NodeID, peer.SpaceLow); errors.Is(err, consensus.ErrNoSuccessor) {
		return &peer.RefusedError{Reason: err.Error()}
	} else if err != nil {
		return err
	}
	ms.cfg.Log.Info("leadership handed over", "to", k.Leader(), "asked_by", req.By)
	return nil
}

// MemberNamed finds a member by id or name.
func (ms *Membership) MemberNamed(text string) (datadir.Member, error) {
	infos, err := ms.cfg.FSM.Nodes()
	if err != nil {
		return datadir.Member{}, fmt.Errorf("read nodes: %w", err)
	}
	var found []datadir.Member
	for _, m := range ms.Members() {
		named := slices.ContainsFunc(infos, func(i state.NodeInfo) bool { return i.ID == m.ID && i.Name == text })
		if m.ID == text || named {
			found = append(found, m)
		}
	}
	switch {
	case len(found) == 0:
		return datadir.Member{}, web.NewAdminProblem(http.StatusNotFound, "not_found", fmt.Sprintf("%s is not the id or name of a member", logging.Quote(text)))
	case len(found) > 1:
		return datadir.Member{}, web.NewAdminProblem(http.StatusConflict, "conflict", fmt.Sprintf("%d members have the name %s: say which one by its id", len(found), logging.Quote(text)))
	}
	return found[0], nil
}

// Answers reports whether a node answers a hello within peer.StatusTimeout.
func (ms *Membership) Answers(ctx context.Context, id string) bool {
	if id == ms.self {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, peer.StatusTimeout)
	defer cancel()
	_, err := ms.cfg.Network.Client().Hello(ctx, id)
	return err == nil
}

// DeadNonvoters returns the ids of the members without a vote that neither gossip nor answer. Removing them cannot cost a majority.
func (ms *Membership) DeadNonvoters(ctx context.Context) (ids []string) {
	silent := slices.DeleteFunc(slices.Clone(ms.Members()), func(m datadir.Member) bool { return m.Voter || ms.cfg.Gossip.IsAlive(m.ID) })
	for i, h := range ms.AskMembers(ctx, silent) { // a starting node answers before its gossip runs
		if h.Err != nil {
			ids = append(ids, silent[i].ID)
		}
	}
	return ids
}

// TransferLeader moves the leadership and waits until this node sees the new leader.
func (ms *Membership) TransferLeader(ctx context.Context, by operator.Operator, in adminapi.TransferLeader) (adminapi.TransferredLeader, error) {
	id := ""
	if in.Node != "" {
		target, err := ms.MemberNamed(in.Node)
		if err != nil {
			return adminapi.TransferredLeader{}, err
		}
		id = target.ID
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 2*consensus.ProposeTimeout)
	defer cancel()
	old := ""
	err := ms.atLeader(ctx, func(ctx context.Context, leader string) error {
		old = cmp.Or(old, leader)
		if leader == ms.self {
			return ms.serveTransfer(ctx, ms.self, transferRequest{NodeID: id, By: ms.AskedBy(by)})
		}
		return ms.cfg.Network.Client().Post(ctx, leader, pathTransfer, transferRequest{NodeID: id, By: ms.AskedBy(by)})
	})
	if err != nil {
		return adminapi.TransferredLeader{}, err
	}
	for {
		leader := ms.cfg.Replica.LeaderID()
		if leader != "" && (id == "" && (leader != old || len(ms.Members()) == 1) || leader == id) {
			ms.Record(ctx, OperatorEvent("cluster.leader_transferred", leader, ms.cfg.Clock(), "from", old, "asked_by", ms.AskedBy(by)))
			return adminapi.TransferredLeader{Leader: leader}, nil
		}
		if !tick.Pause(ctx, RemovePoll) {
			return adminapi.TransferredLeader{}, fmt.Errorf("%w: no other leader seen yet", state.ErrUnknown)
		}
	}
}
