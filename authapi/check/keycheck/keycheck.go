// Package keycheck serves callers that have another party's credential: services that verify it, and scanners that found it.
//
// A verification uses the cache and the limits of the forward-auth check ([edge.Call.OnBehalf]). A credential that the caller may
// not know about gets the same response as an unknown one, and its holder spends nothing.
//
// The service pays only for calls that find a valid credential. Otherwise an anonymous client, or a customer over its limit, could use up
// the service's limit and so shut out all other customers. An invalid credential spends from the address that the service names,
// never from the service's own address.
//
// A report of a leak needs no credential, because the secret itself is the proof. Its response never reveals whether a key exists.
// A scanner may not send a refused report again, so the keys in it are handled before any error is returned.
package keycheck

import (
	"log/slog"
	"time"

	"sluice/authapi/apiconfig"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
)

const (
	scopeVerify = "tokens:introspect"
	maxChecks   = 100
	// defaultHoldFor is how long a hold lasts without ttl_seconds. It is then released.
	defaultHoldFor = 5 * time.Minute
)

// Service answers the requests of this package. Set its fields before the first request. It is safe for concurrent use.
type Service struct {
	State       replica.State
	Cluster     *replica.Client
	Credentials *credential.Store
	Settings    policy.InForce
	Idempotency *idempotency.Store
	Logger      *slog.Logger
	Auth        apiconfig.Auth
}

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Endpoint {
	return []edge.Endpoint{
		{Method: "POST", Pattern: "/api/v1/keys/verify", Handle: s.handleVerify, Layer: edge.LayerService, Auth: edge.AuthKey, Scope: scopeVerify, Lean: true},
		{Method: "POST", Pattern: "/api/v1/keys/verify-many", Handle: s.handleVerifyMany, Layer: edge.LayerService, Auth: edge.AuthKey, Scope: scopeVerify, Lean: true},
		{Method: "POST", Pattern: "/api/v1/keys/leaks", Handle: s.handleLeaks, Layer: edge.LayerReports, Query: edge.AnyQuery},
	}
}
