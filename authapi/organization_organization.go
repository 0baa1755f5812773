package authapi

import (
	"log/slog"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
	"sluice/authapi/queue"
)

// organizationConfig is what newOrganizationService needs. A field is required unless its comment says otherwise.
type organizationConfig struct {
	State       State
	Cluster     *cluster.Client
	Credentials *credential.Store
	Settings    policy.InForce
	Idempotency *keeper
	Exports     *queue.Places
	Clock       Clock
	Logger      *slog.Logger

	WriteTimeout time.Duration // for each piece of an export
}

// organizationService answers the requests about organizations, members, API keys and audit logs. It is safe for concurrent use.
type organizationService struct {
	cfg         organizationConfig
	state       State
	cluster     *cluster.Client
	credentials *credential.Store
	settings    policy.InForce
	idempotency *keeper
	exports     *queue.Places
	clock       Clock
	log         *slog.Logger
}

// newOrganizationService returns the organizationService for cfg. It starts no goroutines.
func newOrganizationService(cfg organizationConfig) *organizationService {
	return &organizationService{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, credentials: cfg.Credentials,
		settings: cfg.Settings, idempotency: cfg.Idempotency, exports: cfg.Exports, clock: cfg.Clock,
		log: cfg.Logger,
	}
}

// Routes returns the endpoints of this package. A key cannot create an organization, because it has no user who could own it.
func (s *organizationService) Routes() []route {
	return []route{
		{method: "POST", pattern: "/api/v1/organizations", handle: s.handleCreateOrganization, auth: authJWT},
		{method: "GET", pattern: "/api/v1/organizations", handle: s.handleListOrganizations, auth: authAny, scope: matrix[opReadOrganization].scope, query: pageQuery},
		{method: "GET", pattern: "/api/v1/organizations/{id}", handle: s.handleGetOrganization, auth: authAny},
		{method: "PATCH", pattern: "/api/v1/organizations/{id}", handle: s.handleUpdateOrganization, auth: authAny},
		{method: "DELETE", pattern: "/api/v1/organizations/{id}", handle: s.handleDeleteOrganization, auth: authAny},
		{method: "POST", pattern: "/api/v1/organizations/{id}/transfer", handle: s.handleTransferOrganization, auth: authAny},
		{method: "GET", pattern: "/api/v1/organizations/{id}/members", handle: s.handleListMembers, auth: authAny, query: pageQuery},
		{method: "POST", pattern: "/api/v1/organizations/{id}/members", handle: s.handleAddMember, auth: authAny},
		{method: "GET", pattern: "/api/v1/organizations/{id}/members/{user_id}", handle: s.handleGetMember, auth: authAny},
		{method: "PATCH", pattern: "/api/v1/organizations/{id}/members/{user_id}", handle: s.handleUpdateMember, auth: authAny},
		{method: "DELETE", pattern: "/api/v1/organizations/{id}/members/{user_id}", handle: s.handleRemoveMember, auth: authAny},
		{method: "POST", pattern: "/api/v1/api-keys", handle: s.handleCreateKey, auth: authAny},
		{method: "GET", pattern: "/api/v1/api-keys", handle: s.handleListKeys, auth: authAny, query: keyListQuery},
		{method: "GET", pattern: "/api/v1/api-keys/{id}", handle: s.handleGetKey, auth: authAny},
		{method: "PATCH", pattern: "/api/v1/api-keys/{id}", handle: s.handleUpdateKey, auth: authAny},
		{method: "DELETE", pattern: "/api/v1/api-keys/{id}", handle: s.handleDeleteKey, auth: authAny, query: []string{"keep_children"}},
		{method: "POST", pattern: "/api/v1/api-keys/{id}/rotate", handle: s.handleRotateKey, auth: authAny},
		{method: "GET", pattern: "/api/v1/organizations/{id}/api-keys/stats", handle: s.handleKeyStats, auth: authAny},
		{method: "GET", pattern: "/api/v1/audit-logs", handle: s.handleAuditLog, auth: authAny, query: auditQuery},
	}
}
