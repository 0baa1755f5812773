package membership

import (
	"context"

	"sluice/node/datadir"
	"sluice/node/peer"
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

// transferRequest asks the leader to hand the leadership to NodeID. If NodeID is "", the leader chooses.
type transferRequest struct {
	NodeID string `cbor:"1,keyasint"`
	By     string `cbor:"2,keyasint"`
}

func callJoin(ctx context.Context, c *peer.Client, target string, req joinRequest) (joinReply, error) {
	return peer.Call[joinReply](ctx, c, target, pathJoin, req, peer.MaxHelloBytes)
}

// Register adds the calls of this package to the server for peers.
func (ms *Membership) Register(s *peer.Server) {
	peer.Handle(s, pathJoin, peer.MaxSmallBody, ms.serveJoin)
	peer.HandlePost(s, pathRemove, ms.serveRemove)
	peer.HandlePost(s, pathTransfer, ms.serveTransfer)
	peer.HandlePost(s, pathVote, ms.serveVote)
}
