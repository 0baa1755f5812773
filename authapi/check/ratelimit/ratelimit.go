// Package ratelimit keeps limits for callers' own keys: the check API, Envoy's descriptors and Gubernator's API.
//
// Start with check.go, [Service.LimitDescriptors] and [Service.GetRateLimits]. Package grpcapi serves the last two over gRPC.
// docs/protect/from-code.md#the-check-api, docs/protect/envoy.md and docs/protect/gubernator.md describe what callers may rely on.
//
// The buckets of a caller with an API key are named with its organization, so organizations cannot spend from each other's
// limits. If the limiter cannot decide one part of a call, the whole call fails and the other parts are refunded. An error in a
// single response would look like a decision to clients that read only its status.
//
// # Checks
//
// By default each check of a batch is decided separately, so one exhausted key does not refuse the others. The caller's own
// limit is charged once per request, because the edge charges it before the body is read. Named policies are those with by =
// ["check"]; callers cannot choose a plan or a policy for requests. All inline limits are one policy to the limiter, so callers
// who invent keys cannot use up the buckets of other policies.
//
// Checks have their own JSON reader (checkjson.go), because the general one allocates. A fuzz test compares the two.
//
// # Descriptors
//
// A call spends from all descriptors or from none, so a client that one limit stops does not use up another. Inline limits
// count only in configured domains, so a misspelled domain does not seem to work. Negative hits are refused, because the
// limiter refunds only charges that this node made. Charges after the response count although they are refused (after.go).
//
// # Gubernator
//
// Gubernator's token bucket is a window that begins with the first hit. Here it is a fixed window aligned to the clock, because
// nodes would otherwise have to agree on the first hit. Its leaky bucket is a token bucket here, at the same rate. Resets go
// through the replicated log, so they are limited. They are too common to be audited.
package ratelimit

import (
	"sluice/authapi/base/queue"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State   replica.State
	Cluster *replica.Client
	Limits  policy.Limits
	Shadows *policy.Shadows
	Edge    *edge.Edge
	Clock   replica.Clock

	Idempotency *idempotency.Store

	NodeID  string
	Health  func() (checks []replica.HealthCheck, ready bool) // as /readyz reports it
	Members func() int                                        // of the cluster; nil: this node alone
}

// Service decides limits for keys that callers choose. It is safe for concurrent use.
type Service struct {
	cfg Config

	resets    resetBudget
	unmatched unmatched
	looks     looks
	accounts  accounts
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	return &Service{
		cfg:    cfg,
		resets: resetBudget{share: queue.NewFairShare(resetsAll, resetsEach)},
	}
}

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Endpoint {
	return []edge.Endpoint{
		{Method: "POST", Pattern: "/api/v1/limits/check", Handle: s.handleCheck, Layer: edge.LayerAll, Auth: edge.AuthKey, Scope: scopeCheck, Lean: true, Foreign: true},
		{Method: "POST", Pattern: "/api/v1/limits/check-many", Handle: s.handleChecks, Layer: edge.LayerAll, Auth: edge.AuthKey, Scope: scopeCheck, Lean: true, Foreign: true},
		{Method: "POST", Pattern: "/api/v1/limits/refund", Handle: s.handleRefund, Layer: edge.LayerAll, Auth: edge.AuthKey, Scope: scopeReset, Lean: true, Foreign: true},
		{Method: "POST", Pattern: "/api/v1/limits/reset", Handle: s.handleReset, Layer: edge.LayerAll, Auth: edge.AuthKey, Scope: scopeReset, Lean: true, Foreign: true},
		{Method: "POST", Pattern: gubernatorPath, Handle: s.handleGubernator, Layer: edge.LayerAll, Auth: edge.AuthKey, Scope: scopeCheck, Query: edge.AnyQuery, Lean: true},
	}
}
