package node

import (
	"context"
	"net/http"

	"sluice/node/logging"
	"sluice/node/peer"
)

const (
	pathKeyring      = "/v1/keyring"
	maxKeyringAnswer = 16 << 10
)

// keyringReply says what a node's gossip goes by. Keys are on the wire between versions: never reuse a number.
type keyringReply struct {
	Version uint64   `cbor:"1,keyasint"`
	Primary string   `cbor:"2,keyasint"` // "" before gossip runs
	Keys    []string `cbor:"3,keyasint"` // ids
	// Problem says, for people, why it is not the newest that the node knows.
	Problem string `cbor:"4,keyasint"`
}

// serveKeyring returns which keys this node's gossip uses.
func (kr *keyring) serveKeyring() keyringReply {
	kr.takeUpKeyring() // what the caller made known must not wait for its turn
	r := kr.now.Load()
	if r == nil {
		return keyringReply{Problem: "gossip does not run yet"}
	}
	reply := keyringReply{Version: r.version, Primary: r.primary, Keys: r.ids()}
	if r.problem != nil {
		reply.Problem = logging.Clip(r.problem.Error(), 200)
	}
	return reply
}

// callKeyring asks a peer what its gossip goes by. peer.ErrNoSuchCall: it is older than that question.
func callKeyring(ctx context.Context, c *peer.Client, target string) (keyringReply, error) {
	return peer.Decode[keyringReply](c.Do(ctx, target, http.MethodGet, pathKeyring, nil, maxKeyringAnswer))
}

// register adds the calls of this package to the server for peers.
func (kr *keyring) register(s *peer.Server) {
	s.HandleRequest("GET "+pathKeyring, func(http.ResponseWriter, *http.Request, string) (any, error) { return kr.serveKeyring(), nil })
}
