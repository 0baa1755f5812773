package departure

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/operator"
	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/node/membership"
	"sluice/raftfsm/state"
)

const (
	// removeTimeout is how long an operator's call waits for a node to leave cleanly.
	removeTimeout = 2 * time.Minute
	// drainPatience is the part of removeTimeout in which it waits for the node's running answers. The rest is for the hand-over.
	drainPatience = time.Minute

	stillDraining = "the node is finishing slow answers, and will then leave by itself"
)

// RemoveNode asks a node to leave and waits until it has. A node that does not answer is removed without a hand-over. With
// in.Force, so is a node that fails to leave. A node that finishes its answers has not failed, and would lose their charges.
func (d *Departure) RemoveNode(ctx context.Context, by operator.Operator, in adminapi.RemoveNode) (adminapi.RemovedNode, error) {
	if in.Node == "" {
		return adminapi.RemovedNode{}, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "node is missing")
	}
	target, err := d.cfg.Membership.MemberNamed(in.Node)
	if err != nil {
		return adminapi.RemovedNode{}, err
	}
	answer := adminapi.RemovedNode{Node: target.ID}
	if d.cfg.Membership.AskPatiently(ctx, target).Err == nil {
		err := d.haveLeave(ctx, by, target.ID, in.Force)
		if err == nil {
			answer.Heir = d.cfg.Membership.HeirOf(target.ID)
			return answer, nil
		}
		if !in.Force || isStillDraining(err) {
			return adminapi.RemovedNode{}, err
		}
		d.cfg.Log.Warn("node does not leave by itself and is removed", "removed", target.ID, "error", err)
	}
	if lim := d.cfg.Limiter(); lim != nil {
		if h := lim.Quotas().Book().Holder(target.ID); h != nil {
			answer.LostAllowances = h.Allowances
		}
	}
	answer.Heir = d.cfg.Membership.HeirOf(target.ID) // an heir that comes after the removal gets no counts
	err = d.cfg.Membership.AskRemoval(ctx, membership.RemoveRequest{NodeID: target.ID, Force: in.Force, By: d.cfg.Membership.AskedBy(by)})
	if err != nil {
		return adminapi.RemovedNode{}, err
	}
	return answer, nil
}

// haveLeave tells a node to leave and waits until it has.
func (d *Departure) haveLeave(ctx context.Context, by operator.Operator, id string, force bool) error {
	req := leaveRequest{By: d.cfg.Membership.AskedBy(by), Force: force}
	late := fmt.Errorf("the node has not left after %s; it keeps trying", removeTimeout)
	ctx, cancel := context.WithTimeoutCause(ctx, removeTimeout, late)
	defer cancel()
	due := d.cfg.Clock().Add(drainPatience)
	if id == d.cfg.Self {
		if err := d.startLeaving(ctx, req); err != nil {
			return err
		}
		for d.checkDrained() != nil && tick.Pause(ctx, membership.RemovePoll) {
			if d.cfg.Clock().After(due) {
				return &peer.RefusedError{Reason: stillDraining}
			}
		}
		return d.leaving.wait(ctx)
	}
	if err := d.cfg.Network.Client().Post(ctx, id, pathLeave, req); err != nil {
		return err
	}
	for silent := 0; ; {
		if !slices.ContainsFunc(d.cfg.Membership.Members(), func(m datadir.Member) bool { return m.ID == id }) {
			return nil
		}
		if !d.cfg.Membership.Answers(ctx, id) {
			silent++
		} else {
			silent = 0
		}
		if silent == 0 && d.cfg.Clock().After(due) {
			err := d.cfg.Network.Client().Post(ctx, id, pathDrained, struct{}{})
			if isStillDraining(err) {
				return err
			}
		}
		if silent > 50 {
			return &peer.RefusedError{Reason: "the node stopped answering while it was leaving; --force removes it without a handover"}
		}
		if !tick.Pause(ctx, membership.RemovePoll) {
			return fmt.Errorf("%w: %w", state.ErrUnknown, context.Cause(ctx))
		}
	}
}

// checkDrained returns a refusal while this node's departure waits for running requests.
func (d *Departure) checkDrained() error {
	if d.Begun() && !d.drained.Load() {
		return &peer.RefusedError{Reason: stillDraining}
	}
	return nil
}

// isStillDraining reports whether err is the refusal of checkDrained, from any node.
func isStillDraining(err error) bool {
	var refused *peer.RefusedError
	return errors.As(err, &refused) && refused.Reason == stillDraining
}

// serveLeave makes this node leave. It returns once that has begun.
func (d *Departure) serveLeave(ctx context.Context, _ string, req leaveRequest) error {
	return d.startLeaving(ctx, req)
}
