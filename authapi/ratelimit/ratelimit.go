// Package ratelimit keeps limits for callers' own keys: the check API, Envoy's descriptors and Gubernator's API.
//
// Start with check.go, [Service.LimitDescriptors] and [Service.GetRateLimits]. Package grpcapi serves the last two over
// gRPC.
//
// The buckets of a caller with an API key are named with its organization, so organizations cannot spend from each other's
// limits. If the limiter cannot decide one part of a call, the whole call fails and the other parts are refunded.
//
// Checks have their own JSON reader (checkjson.go), because the general one allocates. A fuzz test compares the two.
package ratelimit

import (
	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
	"sluice/authapi/queue"
	"sluice/limiter"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State   cluster.State
	Cluster *cluster.Client
	Limits  policy.Limits
	Shadows *policy.Shadows
	Edge    *edge.Edge
	Clock   cluster.Clock

	NodeID   string
	Health   func() (checks []cluster.HealthCheck, ready bool) // as /readyz reports it
	Members  func() int                                        // of the cluster; nil: this node alone
	MayReset func(limiter.BucketID) bool                       // whether the cluster has room for a client's reset; nil: always
}

// Service decides limits for keys that callers choose. It is safe for concurrent use.
type Service struct {
	cfg     Config
	state   cluster.State
	cluster *cluster.Client
	limits  policy.Limits
	shadows *policy.Shadows
	edge    *edge.Edge
	clock   cluster.Clock

	resets    resetBudget
	unmatched unmatched
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	return &Service{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, limits: cfg.Limits,
		shadows: cfg.Shadows, edge: cfg.Edge, clock: cfg.Clock,
		resets: resetBudget{parts: queue.NewParts(resetsAll, resetsEach)},
	}
}

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Route {
	return []edge.Route{
		{Method: "POST", Pattern: "/api/v1/limits/check", Handle: s.handleCheck, Auth: edge.AuthKey, Scope: scopeCheck, Lean: true},
		{Method: "POST", Pattern: "/api/v1/limits/check-many", Handle: s.handleChecks, Auth: edge.AuthKey, Scope: scopeCheck, Lean: true},
		{Method: "POST", Pattern: gubernatorPath, Handle: s.handleGubernator, Auth: edge.AuthKey, Scope: scopeCheck, Query: edge.AnyQuery, Lean: true},
	}
}
