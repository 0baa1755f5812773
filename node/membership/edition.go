package membership

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"sluice/node/datadir"
	"sluice/node/peer"
	"sluice/raftfsm/state"
)

// A node without the edition has the open defaults. In a cluster whose members all have the edition, it would admit requests that all
// others refuse. So the leader does not take it in, unless it was a member before.

// ErrEdition means that a new node lacks the edition that all members have.
var ErrEdition = errors.New("this node lacks the cluster's edition")

// missingEdition returns the edition that a node needs to be taken in, or 0 if it may join as it is. A member that does not answer
// is not counted, so that an outage opens no way in.
func (ms *Membership) missingEdition(ctx context.Context, servers []datadir.Member, req joinRequest) int {
	common := ms.cfg.Edition
	if req.Edition >= common || ms.returns(req) {
		return 0
	}
	for _, h := range ms.AskMembers(ctx, servers) {
		if h.Err == nil {
			common = min(common, h.Reply.Edition)
		}
	}
	if req.Edition >= common {
		return 0
	}
	return common
}

// returns reports whether the caller has left at its last stop. Releases up to 0.11.0 do not say so, and are known by their address.
func (ms *Membership) returns(req joinRequest) bool {
	if req.Level >= state.Level12 {
		return req.Rejoins
	}
	infos, _ := ms.fsm.Nodes() // fails only if the state is closed
	return slices.ContainsFunc(infos, func(i state.NodeInfo) bool { return i.RemovedAt != 0 && i.PeerAddress == req.Address })
}

// refuseEdition returns the leader's answer to a node that lacks the edition. Releases up to 0.11.0 would take any reply for an admission.
func refuseEdition(edition int, req joinRequest) (joinReply, error) {
	if req.Level >= state.Level12 {
		return joinReply{MissingEdition: edition}, nil
	}
	return joinReply{}, &peer.RefusedError{Reason: fmt.Sprintf(
		"all members have edition = %d, which this version does not know: install their version, and copy a member's node.toml", edition)}
}

// editionError returns the error with which a refused node ends.
func editionError(edition int) error {
	return fmt.Errorf("%w, so it would admit requests that the members refuse. Copy a member's node.toml, and change only the name and the addresses "+
		"(docs/operate/nodes.md#adding-a-node). At the least, write edition = %d at the top of this node's file, or set SLUICE_EDITION=%[2]d", ErrEdition, edition)
}
