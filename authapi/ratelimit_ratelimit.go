package authapi

import (
	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/queue"
	"sluice/limiter"
)

// ratelimitConfig is what newRatelimitService needs. A field is required unless its comment says otherwise.
type ratelimitConfig struct {
	State   State
	Cluster *cluster.Client
	Limits  Limits
	Shadows *policy.Shadows
	Edge    *edge.Edge
	Clock   Clock

	NodeID   string
	Health   func() (checks []HealthCheck, ready bool) // as /readyz reports it
	Members  func() int                                // of the cluster; nil: this node alone
	MayReset func(limiter.BucketID) bool               // whether the cluster has room for a client's reset; nil: always
}

// ratelimitService decides limits for keys that callers choose. It is safe for concurrent use.
type ratelimitService struct {
	cfg     ratelimitConfig
	state   State
	cluster *cluster.Client
	limits  Limits
	shadows *policy.Shadows
	edge    *edge.Edge
	clock   Clock

	resets    resetBudget
	unmatched unmatched
}

// newRatelimitService returns the ratelimitService for cfg. It starts no goroutines.
func newRatelimitService(cfg ratelimitConfig) *ratelimitService {
	return &ratelimitService{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, limits: cfg.Limits,
		shadows: cfg.Shadows, edge: cfg.Edge, clock: cfg.Clock,
		resets: resetBudget{parts: queue.NewParts(resetsAll, resetsEach)},
	}
}

// Routes returns the endpoints of this package.
func (s *ratelimitService) Routes() []edge.Route {
	return []edge.Route{
		{Method: "POST", Pattern: "/api/v1/limits/check", Handle: s.handleCheck, Auth: edge.AuthKey, Scope: scopeCheck, Lean: true},
		{Method: "POST", Pattern: "/api/v1/limits/check-many", Handle: s.handleChecks, Auth: edge.AuthKey, Scope: scopeCheck, Lean: true},
		{Method: "POST", Pattern: gubernatorPath, Handle: s.handleGubernator, Auth: edge.AuthKey, Scope: scopeCheck, Query: edge.AnyQuery, Lean: true},
	}
}
