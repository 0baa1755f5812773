package gossip

import (
	"context"
	"net/http"

	"sluice/node/base/logging"
	"sluice/node/cluster/peer"
)

const (
	pathKeyring      = "/v1/keyring"
	maxKeyringAnswer = 16 << 10
)

// KeyringReply lists the keys that a node's gossip uses. The CBOR keys are on the wire between versions: never reuse a number.
type KeyringReply struct {
	Version uint64   `cbor:"1,keyasint"`
	Primary string   `cbor:"2,keyasint"` // "" before gossip runs
	Keys    []string `cbor:"3,keyasint"` // ids
	// Problem explains why the node does not use its newest keyring, or is "".
	Problem string `cbor:"4,keyasint"`
}

// Report returns which keys this node's gossip uses.
func (kr *Keyring) Report() KeyringReply {
	kr.Adopt() // include a change that was just applied
	r := kr.now.Load()
	if r == nil {
		return KeyringReply{Problem: "gossip does not run yet"}
	}
	reply := KeyringReply{Version: r.version, Primary: r.primary, Keys: r.ids()}
	if r.problem != nil {
		reply.Problem = logging.Clip(r.problem.Error(), 200)
	}
	return reply
}

// CallKeyring asks a peer which keys its gossip uses.
func CallKeyring(ctx context.Context, c *peer.Client, target string) (KeyringReply, error) {
	return peer.Decode[KeyringReply](c.Do(ctx, target, http.MethodGet, pathKeyring, nil, maxKeyringAnswer))
}

// Register adds the calls of this package to the server for peers.
func (kr *Keyring) Register(s *peer.Server) {
	s.HandleRequest("GET "+pathKeyring, peer.Members, func(http.ResponseWriter, *http.Request, string) (any, error) { return kr.Report(), nil })
}
