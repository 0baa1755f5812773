package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// removePatience is how long an operator's call waits for a node to leave cleanly.
const removePatience = 2 * time.Minute

// RemoveNode is the body of POST /v1/cluster/remove.
type RemoveNode struct {
	Node  string `json:"node"`  // id, or a name that one member alone has
	Force bool   `json:"force"` // though the rest loses its majority, or the node does not hand over what it holds
}

// RemovedNode is its answer.
type RemovedNode struct {
	Node string `json:"node"`
	// Heir has its share now; "": the share comes back in windows that begin later.
	Heir string `json:"heir"`
}

// removeNode lets a node leave, or removes it where it cannot.
func (a *adminServer) removeNode(ctx context.Context, in RemoveNode) (any, error) {
	n := a.node
	if in.Node == "" {
		return nil, web.NewAdminProblem(http.StatusUnprocessableEntity, "invalid_input", "node is missing")
	}
	target, err := n.memberNamed(in.Node)
	if err != nil {
		return nil, err
	}
	answer := RemovedNode{Node: target.ID}
	if n.answers(ctx, target.ID) {
		err := n.haveLeave(ctx, target.ID, in.Force)
		if err == nil {
			answer.Heir = n.heirOf(target.ID)
			return answer, nil
		}
		if !in.Force {
			return nil, err
		}
		n.log.Warn("node does not leave by itself and is removed", "removed", target.ID, "error", err)
	}
	err = n.atLeader(ctx, func(ctx context.Context, leader string) error {
		return n.askRemoval(ctx, leader, removeRequest{NodeID: target.ID, Force: in.Force, By: n.askedBy(ctx)})
	})
	if err != nil {
		return nil, err
	}
	answer.Heir = n.heirOf(target.ID)
	return answer, nil
}

// haveLeave tells a node to leave and waits until it has.
func (n *Node) haveLeave(ctx context.Context, id string, force bool) error {
	req := leaveRequest{By: n.askedBy(ctx), Force: force}
	ctx, cancel := context.WithTimeoutCause(ctx, removePatience, fmt.Errorf("it has not left after %s; it goes on trying", removePatience))
	defer cancel()
	if id == n.data.NodeID {
		if err := n.startLeaving(ctx, req); err != nil {
			return err
		}
		return n.leaving.wait(ctx)
	}
	if err := n.rpc.post(ctx, id, pathLeave, req, new(struct{})); err != nil {
		return err
	}
	for silent := 0; ; {
		if !slices.ContainsFunc(n.members(), func(m member) bool { return m.ID == id }) {
			return nil
		}
		if !n.answers(ctx, id) {
			silent++
		} else {
			silent = 0
		}
		if silent > 50 {
			return &refusedError{reason: "it stopped answering while it left; --force removes it as it is"}
		}
		if !pause(ctx, removePoll) {
			return fmt.Errorf("%w: %w", state.ErrUnknown, context.Cause(ctx))
		}
	}
}

// serveLeave makes this node leave. It returns once that has begun.
func (p *peerCalls) serveLeave(ctx context.Context, _ string, req leaveRequest) error {
	return (*Node)(p).startLeaving(ctx, req)
}
