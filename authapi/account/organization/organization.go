// Package organization manages organizations with their members, API keys and audit log.
//
// Start with [Service.Routes] and matrix.go, the one table of who may do what. docs/reference/permissions.md shows that table to users.
//
// # Permissions
//
// [Service.Allow] returns 404 for another customer's organization, so ids cannot be probed. It does so before scopes, page
// limits or the body's fields are checked. That is why routes with an id name no scope: the edge would check it first and
// return 403.
//
// Commands carry an [Actor], and the state machine checks the permission again. Otherwise a member who was just removed could
// still make a change through a node that lags behind.
//
// # API keys
//
// A key cannot grant scopes or a lifetime that it does not have. It cannot rotate a stronger key either, because rotating
// reveals the secret, nor change a key with more scopes. It may revoke such a key. [state.KeyBounds] adds the rules for
// owners, networks and test keys.
//
// A key that another key created is revoked with its parent and loses the scopes that its parent loses, because a thief's first step is to
// create another key. So the revocation time, expiry and scopes of a key that is read may come from its ancestors. Keys also stop
// working while the user they descend from is disabled. Who rotated a key does not matter; otherwise revoking the key of a
// nightly rotation job would revoke all keys.
//
// Keys with an owner are only suspended when their parent is revoked, because anyone can cause that with a leak report. keyrestore.go
// enables them again. If its parent has an owner, a key inherits the parent's limit and metadata ([state.APIKey.Inherit]). keyeffect.go
// refuses changes that all this would leave without effect.
//
// # Audit log
//
// An export holds one page in memory, whatever the size of the log. If its credential is revoked, the export is aborted with an
// error, because a stream that ended normally would look complete.
package organization

import (
	"log/slog"

	"sluice/authapi/account/mailing"
	"sluice/authapi/apiconfig"
	"sluice/authapi/base/queue"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
	"sluice/raftfsm/state"
)

// KeyUsage returns the uses of keys in the order of the ids, including those that nodes have not sent to the cluster yet. It asks
// the other nodes, so call it once for all keys of an answer.
type KeyUsage func(ids ...string) ([]state.KeyUsage, error)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State       replica.State
	Cluster     *replica.Client
	Limits      policy.Limits
	Credentials *credential.Store
	Settings    policy.InForce
	Idempotency *idempotency.Store
	Exports     *queue.Semaphore
	Mail        *mailing.Service
	KeyUsage    KeyUsage
	MayRegister func() error // returns an error while registration is closed
	Clock       replica.Clock
	Logger      *slog.Logger

	Auth apiconfig.Auth
	HTTP apiconfig.HTTP
}

// Service answers the requests about organizations, members, API keys and audit logs. It is safe for concurrent use.
type Service struct {
	cfg Config
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	return &Service{cfg: cfg}
}

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Endpoint {
	return []edge.Endpoint{
		{Method: "POST", Pattern: "/api/v1/organizations", Handle: s.handleCreateOrganization, Creates: true, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/organizations", Handle: s.handleListOrganizations, Layer: edge.LayerManaging, Auth: edge.AuthAny, Scope: matrix[opReadOrganization].Scope, Query: organizationListQuery},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}", Handle: s.handleGetOrganization, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "PATCH", Pattern: "/api/v1/organizations/{id}", Handle: s.handleUpdateOrganization, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "DELETE", Pattern: "/api/v1/organizations/{id}", Handle: s.handleDeleteOrganization, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "POST", Pattern: "/api/v1/organizations/{id}/transfer", Handle: s.handleTransferOrganization, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/members", Handle: s.handleListMembers, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: edge.PageQuery},
		{Method: "POST", Pattern: "/api/v1/organizations/{id}/members", Handle: s.handleAddMember, Creates: true, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/members/{user_id}", Handle: s.handleGetMember, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "PATCH", Pattern: "/api/v1/organizations/{id}/members/{user_id}", Handle: s.handleUpdateMember, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "DELETE", Pattern: "/api/v1/organizations/{id}/members/{user_id}", Handle: s.handleRemoveMember, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/invitations", Handle: s.handleListInvitations, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: []string{"limit", "cursor", "include_ended"}},
		{Method: "DELETE", Pattern: "/api/v1/organizations/{id}/invitations/{user_id}", Handle: s.handleWithdrawInvitation, EndsInText: true, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/auth/me/invitations", Handle: s.handleOwnInvitations, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Query: edge.PageQuery},
		{Method: "POST", Pattern: "/api/v1/auth/me/invitations/{id}/accept", Handle: s.handleAcceptInvitation, Layer: edge.LayerManaging, Auth: edge.AuthJWT},
		{Method: "DELETE", Pattern: "/api/v1/auth/me/invitations/{id}", Handle: s.handleRefuseInvitation, Layer: edge.LayerManaging, Auth: edge.AuthJWT},
		{Method: "POST", Pattern: "/api/v1/api-keys", Handle: s.handleCreateKey, Creates: true, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/api-keys", Handle: s.handleListKeys, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: keyListQuery},
		{Method: "POST", Pattern: "/api/v1/api-keys/restore", Handle: s.handleRestoreKeys, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: edge.PageQuery},
		{Method: "GET", Pattern: "/api/v1/api-keys/{id}", Handle: s.handleGetKey, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "PATCH", Pattern: "/api/v1/api-keys/{id}", Handle: s.handleUpdateKey, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "DELETE", Pattern: "/api/v1/api-keys/{id}", Handle: s.handleDeleteKey, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: []string{"keep_children"}},
		{Method: "POST", Pattern: "/api/v1/api-keys/{id}/rotate", Handle: s.handleRotateKey, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/organizations/{id}/api-keys/stats", Handle: s.handleKeyStats, Layer: edge.LayerManaging, Auth: edge.AuthAny},
		{Method: "GET", Pattern: "/api/v1/audit-logs", Handle: s.handleAuditLog, Layer: edge.LayerManaging, Auth: edge.AuthAny, Query: AuditQuery},
	}
}
