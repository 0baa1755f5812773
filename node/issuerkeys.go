package node

import (
	"context"
	"time"

	"sluice/authapi/base/tick"
	"sluice/authapi/issuer"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

// This file carries the keys of other issuers between nodes, and lets a starting node wait for them. Package issuer has the rules.

const (
	pathIssuerKeys = "/v1/issuer-keys"
	// keysWait is the longest that missing keys delay a node's readiness. A longer wait would let an issuer's outage stop API keys too.
	keysWait = 4 * time.Second
)

func (n *Node) serveIssuerKeys(_ context.Context, asker string, w issuer.Want) (issuer.Offer, error) {
	api := n.runningAPI()
	switch {
	case api == nil:
		return issuer.Offer{}, state.ErrUnavailable
	case asker == n.data.NodeID:
		return issuer.Offer{}, nil
	}
	return api.Credentials.Issuers().Exchange().Offer(w), nil
}

// askIssuerKeys is an [issuer.AskPeers]. It needs no leader.
func (n *Node) askIssuerKeys(ctx context.Context, w issuer.Want) (offers []issuer.Offer, complete bool) {
	complete = true
	for _, reply := range peer.AskAll(ctx, n.network.Client(), n.membership.Members(), pathIssuerKeys, w, issuer.MaxOfferBytes, n.serveIssuerKeys) {
		if reply.Err == nil {
			reply.Value.Node = reply.Node
			offers = append(offers, reply.Value)
		} else {
			complete = false
		}
	}
	return offers, complete
}

// awaitsKeys reports whether a starting node still waits for the keys of issuers.
func (n *Node) awaitsKeys() bool {
	api := n.runningAPI()
	return !n.keysAwaited.Load() && api != nil && api.Credentials.Issuers().Exchange().Pending()
}

// hasCurrentSettings reports whether a starting node has the settings under which it will serve. It may still lack its vote and its shares.
func (n *Node) hasCurrentSettings() bool {
	fresh := checkFresh(n.replica, &n.cfg.Auth)
	caughtUp := fresh.Err == nil || (fresh.Tolerated && n.cfg.ServesWithoutLeader())
	return caughtUp && n.settings.Health().Err == nil
}

// awaitIssuerKeys begins to share keys with the peers, and waits for those that the node lacks. It looks at each tick.
func (n *Node) awaitIssuerKeys(ticker <-chan time.Time) {
	defer n.keysAwaited.Store(true)
	ctx, cancel := context.WithTimeout(n.ctx, keysWait)
	defer cancel()
	n.api.Credentials.Issuers().Exchange().Start()
	for n.awaitsKeys() {
		if !tick.Receive(ctx, ticker) {
			return
		}
	}
}
