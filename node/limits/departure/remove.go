package departure

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"sluice/authapi"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/node/peer"
	"sluice/node/wait"
	"sluice/raftfsm/state"
)

// removeTimeout is how long an operator's call waits for a node to leave cleanly.
const removeTimeout = 2 * time.Minute

// RemoveNode asks a node to leave and waits until it has. A node that does not answer is removed without a hand-over. With
// in.Force, so is a node that fails to leave.
func (d *Departure) RemoveNode(ctx context.Context, by authapi.Operator, in adminapi.RemoveNode) (adminapi.RemovedNode, error) {
	if in.Node == "" {
		return adminapi.RemovedNode{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "node is missing")
	}
	target, err := d.membership.MemberNamed(in.Node)
	if err != nil {
		return adminapi.RemovedNode{}, err
	}
	answer := adminapi.RemovedNode{Node: target.ID}
	if d.membership.AskPatiently(ctx, target).Err == nil {
		err := d.haveLeave(ctx, by, target.ID, in.Force)
		if err == nil {
			answer.Heir = d.membership.HeirOf(target.ID)
			return answer, nil
		}
		if !in.Force {
			return adminapi.RemovedNode{}, err
		}
		d.log.Warn("node does not leave by itself and is removed", "removed", target.ID, "error", err)
	}
	if lim := d.limiter(); lim != nil && lim.Quotas() != nil {
		if h := lim.Quotas().Book().Holder(target.ID); h != nil {
			answer.LostAllowances = h.Allowances
		}
	}
	answer.Heir = d.membership.HeirOf(target.ID) // an heir that comes after the removal gets no counts
	err = d.membership.AskRemoval(ctx, membership.RemoveRequest{NodeID: target.ID, Force: in.Force, By: d.membership.AskedBy(by)})
	if err != nil {
		return adminapi.RemovedNode{}, err
	}
	return answer, nil
}

// haveLeave tells a node to leave and waits until it has.
func (d *Departure) haveLeave(ctx context.Context, by authapi.Operator, id string, force bool) error {
	req := leaveRequest{By: d.membership.AskedBy(by), Force: force}
	late := fmt.Errorf("the node has not left after %s; it keeps trying, and first finishes its running answers", removeTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, removeTimeout, late)
	defer cancel()
	if id == d.self {
		if err := d.startLeaving(ctx, req); err != nil {
			return err
		}
		return d.leaving.wait(ctx)
	}
	if err := d.network.Client().Post(ctx, id, pathLeave, req); err != nil {
		return err
	}
	for silent := 0; ; {
		if !slices.ContainsFunc(d.membership.Members(), func(m datadir.Member) bool { return m.ID == id }) {
			return nil
		}
		if !d.membership.Answers(ctx, id) {
			silent++
		} else {
			silent = 0
		}
		if silent > 50 {
			return &peer.RefusedError{Reason: "the node stopped answering while it was leaving; --force removes it without a handover"}
		}
		if !wait.Pause(ctx, membership.RemovePoll) {
			return fmt.Errorf("%w: %w", state.ErrUnknown, context.Cause(ctx))
		}
	}
}

// serveLeave makes this node leave. It returns once that has begun.
func (d *Departure) serveLeave(ctx context.Context, _ string, req leaveRequest) error {
	return d.startLeaving(ctx, req)
}
