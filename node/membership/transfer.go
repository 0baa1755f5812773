package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/raft"

	"sluice/authapi/base/tick"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

// TransferLeadership makes another voter the leader and waits until this node no longer leads, or ctx ends. If to names a node, that node
// is tried once. Otherwise the voters that answer are tried, best first. Nodes with a storage level above worst are skipped. On
// a follower nothing happens. Errors: consensus.ErrNoSuccessor, state.ErrUnavailable, or a *peer.RefusedError if to cannot
// lead.
func (ms *Membership) TransferLeadership(ctx context.Context, to string, worst peer.SpaceLevel) error {
	k := ms.cfg.Replica.Running()
	for {
		if k == nil || !k.Leads() {
			return nil
		}
		next, err := ms.successor(ctx, k, to, worst)
		if err != nil {
			return err
		}
		if err = k.TransferTo(ctx, next.ID, next.Address); err == nil {
			return nil
		}
		switch busy := errors.Is(err, raft.ErrLeadershipTransferInProgress); {
		case busy:
		case to != "":
			return &peer.RefusedError{Reason: fmt.Sprintf("%s did not take the leadership over: %v", ms.nameOf(to), peer.RootCause(err))}
		default:
			ms.cfg.Log.Info("leadership not handed over", "to", next.ID, "error", err)
		}
		if !tick.Pause(ctx, RemovePoll) {
			return fmt.Errorf("%w: hand over: %w", state.ErrUnavailable, err)
		}
	}
}

// successor chooses the voter that leads next.
func (ms *Membership) successor(ctx context.Context, k *consensus.Raft, to string, worst peer.SpaceLevel) (datadir.Member, error) {
	servers, err := k.Servers()
	if err != nil {
		return datadir.Member{}, err
	}
	var others []datadir.Member
	for _, m := range servers {
		if m.Voter && m.ID != ms.self && (to == "" || m.ID == to) {
			others = append(others, m)
		}
	}
	if len(others) == 0 && to != "" {
		return datadir.Member{}, &peer.RefusedError{Reason: ms.nameOf(to) + " does not vote"}
	}
	last := k.LastIndex()
	var best datadir.Member
	var bestReply peer.Hello
	var reasons []string
	for i, h := range ms.AskMembers(ctx, others) {
		m, r := others[i], h.Reply
		why := ""
		switch {
		case h.Err != nil:
			why = "does not answer"
		case r.Applied+MaxLag < last:
			why = fmt.Sprintf("is %d entries behind", last-r.Applied)
		case r.Diverged:
			why = "has other contents than the majority"
		case r.Storage > worst:
			why = "has a disk that is slow, nearly full or does not answer"
		case !k.MayTransferTo(m.ID, r.Applied):
			why = "did not take the leadership over a moment ago"
		}
		if why != "" {
			reasons = append(reasons, ms.nameOf(m.ID)+" "+why)
			continue
		}
		if best.ID == "" || leadsBetter(&r, &bestReply) {
			best, bestReply = m, r
		}
	}
	switch {
	case best.ID != "":
		return best, nil
	case to != "":
		return datadir.Member{}, &peer.RefusedError{Reason: strings.Join(reasons, ", ")}
	case len(others) == 0:
		return datadir.Member{}, fmt.Errorf("%w: there is none", consensus.ErrNoSuccessor)
	}
	return datadir.Member{}, fmt.Errorf("%w: %s", consensus.ErrNoSuccessor, strings.Join(reasons, ", "))
}

// leadsBetter reports whether a would be a better leader than b.
func leadsBetter(a, b *peer.Hello) bool {
	if a.Stopping() != b.Stopping() {
		return b.Stopping()
	}
	return cmp.Or(cmp.Compare(b.Storage, a.Storage), cmp.Compare(a.Applied, b.Applied)) > 0
}

// nameOf returns a node's name, or its id if no name is known.
func (ms *Membership) nameOf(id string) string {
	infos, err := ms.cfg.FSM.Nodes()
	if err == nil {
		for _, i := range infos {
			if i.ID == id && i.Name != "" {
				return i.Name
			}
		}
	}
	return id
}
