package authapi

import (
	"sluice/authapi/cluster"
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
	Edge    *edge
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
	edge    *edge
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
func (s *ratelimitService) Routes() []route {
	return []route{
		{method: "POST", pattern: "/api/v1/limits/check", handle: s.handleCheck, auth: authKey, scope: scopeCheck, lean: true},
		{method: "POST", pattern: "/api/v1/limits/check-many", handle: s.handleChecks, auth: authKey, scope: scopeCheck, lean: true},
		{method: "POST", pattern: gubernatorPath, handle: s.handleGubernator, auth: authKey, scope: scopeCheck, query: anyQuery, lean: true},
	}
}
