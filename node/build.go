package node

import (
	"fmt"
	"log/slog"
	"time"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// What this package hands to authapi.
var (
	_ authapi.State   = (*raftfsm.View)(nil)
	_ authapi.Cluster = (*apiCluster)(nil)
	_ authapi.Limits  = (*limits)(nil)
	_ authapi.Sealer  = (*Sealer)(nil)

	_ limiter.Transport = (*gossip)(nil)
)

// openLimiter opens the limiter under the cluster's key of the bucket hash.
func (n *Node) openLimiter(secrets *state.ClusterSecrets) (*limiter.Limiter, error) {
	if len(secrets.BucketKey) != 16 {
		return nil, fmt.Errorf("the cluster's bucket key has %d bytes instead of 16", len(secrets.BucketKey))
	}
	dir, err := n.data.sub(limiterDir)
	if err != nil {
		return nil, err
	}
	incarnation, err := n.data.nextIncarnation()
	if err != nil {
		return nil, err
	}
	c := limiter.Config{
		NodeID:       n.data.NodeID,
		Incarnation:  incarnation,
		BucketKey:    [16]byte(secrets.BucketKey),
		Dir:          dir,
		Clock:        n.opts.given,
		Transport:    n.gossip,
		Isolation:    limiter.Strict,
		MaxClockSkew: time.Duration(n.cfg.Limits.MaxClockSkew),
		MaxBuckets:   n.cfg.Limits.MaxBuckets,
		Logger:       n.log.With("component", "limiter"),
	}
	if !n.strict() {
		c.Isolation = limiter.Available
	}
	l, err := limiter.Open(c)
	if err != nil {
		return nil, fmt.Errorf("open limiter: %w", err)
	}
	return l, nil
}

// nodeLogger names the node in every line.
func nodeLogger(logger *slog.Logger, nodeID, name string) *slog.Logger {
	logger = logger.With("node", nodeID)
	if name != "" {
		logger = logger.With("name", name)
	}
	return logger
}

// apiConfig returns the API's configuration, connected to this node.
func (n *Node) apiConfig() (authapi.Config, error) {
	in := n.settings.now.Load().live.Config
	c, err := n.cfg.apiConfig(&in)
	if err != nil {
		return c, err
	}
	c.State = n.fsm.View()
	c.Cluster = (*apiCluster)(n)
	c.Limits = &n.limits
	c.Sealer = n.sealer
	c.Clock = n.opts.clock
	c.Logger = n.log.With("component", "api")
	c.Version = n.opts.version
	c.Tracer = n.tracer()
	c.NodeID = n.data.NodeID

	c.Members = func() int { return len(n.members()) }
	c.MayReset = n.mayReset

	c.ClockConfirmed = n.time.confirmed
	c.Started = n.ready
	return c, nil
}
