package membership

import (
	"context"
	"fmt"
	"slices"
	"time"

	"sluice/node/cluster/peer"
	"sluice/node/datadir"
	"sluice/raftfsm/state"
)

const pathJoin = "/v1/join"

const pathRemove = "/v1/remove"

const pathTransfer = "/v1/transfer"

// joinRequest asks the leader to add the caller: first as a non-voter, and as a voter once it has caught up.
type joinRequest struct {
	Address string `cbor:"1,keyasint"`
	Voter   bool   `cbor:"2,keyasint"`
	Applied uint64 `cbor:"3,keyasint"`
	Key     []byte `cbor:"4,keyasint"` // fingerprint of the first of its keys for secrets at rest
	Level   uint64 `cbor:"5,keyasint"` // as in peer.Hello
	// Keys are the fingerprints of all its keys. Versions that support only one key leave it empty.
	Keys [][]byte `cbor:"47,keyasint,omitempty"`
	// Name is the node's configured name, or "" if it uses the host name.
	Name string `cbor:"63,keyasint,omitempty"`
	// Edition is [peer.Edition]. Only leaders of 0.15.0 read it. They also read the number 151, which must not be used again.
	Edition int `cbor:"150,keyasint,omitempty"`
}

// joinReply is the leader's answer.
type joinReply struct {
	ClusterID string           `cbor:"1,keyasint"`
	Servers   []datadir.Member `cbor:"2,keyasint"`
	Infos     []peer.Addr      `cbor:"3,keyasint"`
	Index     uint64           `cbor:"4,keyasint"` // the caller is up to date once it has applied this
}

// RemoveRequest asks the leader to take a node out of the configuration.
type RemoveRequest struct {
	NodeID string `cbor:"1,keyasint"`
	Force  bool   `cbor:"2,keyasint"` // remove it even if the remaining voters have no majority
	Check  bool   `cbor:"3,keyasint"` // only check that the removal is allowed
	By     string `cbor:"4,keyasint"`
	Left   bool   `cbor:"5,keyasint"` // the node asks for its own removal after handing over its shares
}

// transferRequest asks the leader to transfer leadership to NodeID. If NodeID is "", the leader chooses.
type transferRequest struct {
	NodeID string `cbor:"1,keyasint"`
	By     string `cbor:"2,keyasint"`
}

func callJoin(ctx context.Context, c *peer.Client, target string, req joinRequest) (joinReply, error) {
	return peer.Call[joinReply](ctx, c, target, pathJoin, req, peer.MaxHelloBytes)
}

// Register adds the calls of this package to the server for peers.
func (ms *Membership) Register(s *peer.Server) {
	peer.Handle(s, pathJoin, peer.Anybody, peer.MaxSmallBody, ms.serveJoin)
	peer.HandlePost(s, pathRemove, peer.Anybody, ms.serveRemove) // a removed node may retry its own removal; serveRemove refuses the rest
	peer.HandlePost(s, pathIntroduce, peer.Anybody, ms.serveIntroduce)
	peer.HandlePost(s, pathTransfer, peer.MembersAtLeader, ms.serveTransfer)
	peer.Handle(s, pathLinks, peer.Members, peer.MaxSmallBody, ms.serveLinks)
	peer.HandlePost(s, pathVote, peer.MembersAtLeader, ms.serveVote)
	peer.HandlePost(s, pathStop, peer.MembersAtLeader, ms.serveStop)
}

// admitTimeout bounds how long a node waits for the newest configuration before it refuses an unknown caller.
const admitTimeout = 500 * time.Millisecond

// Admit is the [peer.AdmitFunc] of a node.
func (ms *Membership) Admit(ctx context.Context, who peer.Callers, caller string) error {
	k := ms.cfg.Replica.Running()
	leads := k != nil && k.Leads()
	switch {
	case who == peer.MembersAtLeader && !leads:
		return peer.ErrNotLeader
	case ms.isMember(caller):
		return nil
	case !leads: // the caller may have joined a moment ago
		ctx, cancel := context.WithTimeout(ctx, admitTimeout)
		defer cancel()
		err := ms.cfg.Replica.Freshness().CatchUp(ctx)
		if ms.isMember(caller) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("%w: the caller is not a known member, and the leader does not answer", state.ErrUnavailable)
		}
	}
	return errNotMember
}

var errNotMember = &peer.RefusedError{Reason: "not a member of the cluster"}

// isMember reports whether this node's configuration has the node. A joining node uses the list that the leader sent.
func (ms *Membership) isMember(id string) bool {
	members := ms.Members()
	if len(members) == 0 {
		return ms.cfg.Network.Book().IsServer(id)
	}
	return slices.ContainsFunc(members, func(m datadir.Member) bool { return m.ID == id })
}
