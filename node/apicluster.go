package node

import (
	"context"
	"slices"

	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/limiter"
	"sluice/node/cluster/consensus"
	"sluice/node/cluster/gossip"
	"sluice/node/limits"
	"sluice/node/membership"
	"sluice/node/secret"
	"sluice/node/settings"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// apiCluster is the node as authapi sees it.
type apiCluster struct {
	replica    *consensus.Replica
	membership *membership.Membership
	settings   *settings.Live
	clusterID  func() string
	health     func() []replica.HealthCheck

	servesWithoutLeader bool
}

// bound makes ctx end once the node serves without a leader. So a request waits through an election, but not through an outage.
func (a *apiCluster) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if !a.servesWithoutLeader {
		return ctx, func() {}
	}
	return a.replica.UntilLeaderless(ctx, replica.ErrNoLeader)
}

// Propose implements authapi.Cluster.
func (a *apiCluster) Propose(ctx context.Context, requestID [16]byte, cmd state.Command) (state.Result, error) {
	if a.servesWithoutLeader && a.replica.Leaderless() {
		return state.Result{}, replica.ErrNoLeader
	}
	ctx, cancel := a.bound(ctx)
	defer cancel()
	if c, ok := cmd.(state.InitCluster); ok {
		// The cluster's id follows from its first configuration, which only this package knows.
		c.Secrets.ClusterID = a.clusterID()
		cmd = c
	}
	result, err := a.replica.Propose(ctx, requestID, cmd)
	if _, ok := cmd.(state.ResetBucket); ok && err == nil {
		a.settings.TellLimiter() // so that the next request on this node sees the reset
	}
	if err == nil && (state.Narrows(cmd, result) || importsKeys(cmd)) {
		a.membership.Spread(ctx, result.Index)
	}
	return result, err
}

// importsKeys reports whether a command imports API keys. A node does not catch up for a text that looks like a mistyped key,
// so it must have such keys before the import is acknowledged.
func importsKeys(cmd state.Command) bool {
	c, _ := cmd.(state.ImportAccounts)
	return slices.ContainsFunc(c.Rows, func(row state.ImportRow) bool { return row.Key != nil })
}

// CatchUp implements authapi.Cluster.
func (a *apiCluster) CatchUp(ctx context.Context) error {
	ctx, cancel := a.bound(ctx)
	defer cancel()
	return a.replica.Freshness().CatchUp(ctx)
}

// CatchUpQuietly implements replica.Cluster.
func (a *apiCluster) CatchUpQuietly(ctx context.Context) error {
	ctx, cancel := a.bound(ctx)
	defer cancel()
	return a.replica.Freshness().CatchUpQuietly(ctx)
}

// Fresh implements authapi.Cluster.
func (a *apiCluster) Fresh() bool { return a.replica.Freshness().Fresh() }

// Leader implements authapi.Cluster.
func (a *apiCluster) Leader() bool {
	k := a.replica.Running()
	return k != nil && k.Leads()
}

// Sole reports whether this node is its cluster's only member.
func (a *apiCluster) Sole() bool { return a.membership.Sole() }

// Health implements authapi.Cluster.
func (a *apiCluster) Health() []replica.HealthCheck { return a.health() }

// What this package hands to authapi.
var (
	_ replica.State     = (*raftfsm.View)(nil)
	_ replica.Cluster   = (*apiCluster)(nil)
	_ policy.Limits     = (*limits.Limits)(nil)
	_ credential.Sealer = (*secret.Sealer)(nil)

	_ limiter.Transport = (*gossip.Gossip)(nil)
)
