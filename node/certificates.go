package node

import (
	"context"
	"time"

	"sluice/node/acme"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/peer"
	"sluice/raftfsm/state"
)

// This file connects the public listener's certificates to the node.

const (
	pathChallenge = "/v1/challenge"
	// challengeTimeout is how long a node may take to count as connected for an order.
	challengeTimeout = 5 * time.Second
	maxSetupBytes    = 64 << 10
)

// openPublicCertificates loads what http.tls_cert and [http.acme] provide.
func (n *Node) openPublicCertificates() (err error) {
	h, log := n.cfg.HTTP, n.log.With("component", "tls")
	if h.TLSCert != "" {
		if n.certificates, err = n.openCertificates("http", h.TLSCert, h.TLSKey, "", log); err != nil {
			return err
		}
	}
	roots, err := h.ACME.RootCAs()
	if err != nil {
		return err
	}
	n.domains, err = acme.New(acme.Config{
		Setup: acme.Setup{Directory: h.ACME.Directory, Domains: h.ACME.Names()}, Email: h.ACME.Email, RootCAs: roots,
		Files: n.certificates, Version: n.opts.version, Cluster: certificateCluster{n}, Disk: n.data, Sealer: n.sealer,
		Clock: n.opts.clock, Log: log,
	})
	return err
}

// certificateCluster implements [certificates.Cluster].
type certificateCluster struct{ n *Node }

func (c certificateCluster) Certificates() ([]state.Certificate, error) {
	return c.n.fsm.View().Certificates()
}

func (c certificateCluster) Subscribe(changed func()) func() { return c.n.fsm.Subscribe(changed) }

func (c certificateCluster) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	return c.n.replica.Propose(ctx, consensus.NewRequestID(), cmd)
}

func (c certificateCluster) Confirmed() bool { return c.n.replica.Freshness().Confirmed() }

func (c certificateCluster) MayOrder() bool {
	select {
	case <-c.n.started:
		return c.n.cluster.Leader() && c.Confirmed() && !c.n.draining.Load()
	default:
		return false
	}
}

func (c certificateCluster) Prepare(ctx context.Context, challenge acme.Challenge) map[string]acme.Setup {
	n, connected := c.n, map[string]acme.Setup{}
	replies := peer.AskAllWithin(ctx, challengeTimeout, n.network.Client(), n.membership.Members(), pathChallenge, challenge, maxSetupBytes, n.domains.Prepare)
	for _, reply := range replies {
		if reply.Err == nil {
			connected[reply.Node] = reply.Value
		}
	}
	return connected
}
