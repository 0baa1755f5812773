package authapi

import (
	"log/slog"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/idempotency"
	"sluice/authapi/organization"
	"sluice/authapi/password"
)

// accountConfig is what newAccountService needs. A field is required unless its comment says otherwise.
type accountConfig struct {
	State         State
	Cluster       *cluster.Client
	Limits        Limits
	Credentials   *credential.Store
	Passwords     *password.Hasher
	Browsers      *edge.Browsers
	Idempotency   *idempotency.Keeper
	Organizations *organization.Service
	Logger        *slog.Logger

	PublicURL         string        // the base that clients see; "": that of each request
	RefreshTTL        time.Duration // of refresh tokens
	RefreshReuseGrace time.Duration // how long a spent refresh token may come again; 0: not at all
	MaxSessions       int           // of one user
}

// accountService answers the requests about users, sessions and tokens. It is safe for concurrent use.
type accountService struct {
	cfg           accountConfig
	state         State
	cluster       *cluster.Client
	limits        Limits
	credentials   *credential.Store
	passwords     *password.Hasher
	browsers      *edge.Browsers
	idempotency   *idempotency.Keeper
	organizations *organization.Service
	log           *slog.Logger
}

// newAccountService returns the accountService for cfg. It starts no goroutines.
func newAccountService(cfg accountConfig) *accountService {
	return &accountService{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, limits: cfg.Limits,
		credentials: cfg.Credentials, passwords: cfg.Passwords, browsers: cfg.Browsers, idempotency: cfg.Idempotency,
		organizations: cfg.Organizations, log: cfg.Logger,
	}
}

// Routes returns the endpoints of this package. Those of RFC 7662 and RFC 7009 ignore unknown parameters (RFC 6749, section 3.2).
func (s *accountService) Routes() []edge.Route {
	return []edge.Route{
		{Method: "POST", Pattern: "/api/v1/auth/register", Handle: s.handleRegister},
		{Method: "POST", Pattern: "/api/v1/auth/login", Handle: s.handleLogin, Layer: edge.LayerSignIn},
		{Method: "POST", Pattern: "/api/v1/auth/refresh", Handle: s.handleRefresh, Layer: edge.LayerRenewal},
		{Method: "POST", Pattern: "/api/v1/auth/logout", Handle: s.handleLogout, Auth: edge.AuthJWT},
		{Method: "POST", Pattern: "/api/v1/auth/logout-all", Handle: s.handleLogoutAll, Auth: edge.AuthJWT},
		{Method: "GET", Pattern: "/api/v1/auth/me", Handle: s.handleMe, Auth: edge.AuthAny},
		{Method: "DELETE", Pattern: "/api/v1/auth/me", Handle: s.handleDeleteMe, Auth: edge.AuthJWT},
		{Method: "POST", Pattern: "/api/v1/auth/password", Handle: s.handlePassword, Auth: edge.AuthJWT},
		{Method: "GET", Pattern: "/api/v1/auth/sessions", Handle: s.handleListSessions, Auth: edge.AuthJWT, Query: edge.PageQuery},
		{Method: "DELETE", Pattern: "/api/v1/auth/sessions/{id}", Handle: s.handleEndSession, Auth: edge.AuthJWT},
		{Method: "GET", Pattern: "/.well-known/jwks.json", Handle: s.handleJWKS, Layer: edge.LayerDocuments},
		{Method: "GET", Pattern: "/.well-known/oauth-authorization-server", Handle: s.handleMetadata, Layer: edge.LayerDocuments},
		{Method: "POST", Pattern: "/oauth2/introspect", Handle: s.handleIntrospect, Auth: edge.AuthKey, Scope: scopeIntrospect, Query: edge.AnyQuery, OAuth: true},
		{Method: "POST", Pattern: "/oauth2/revoke", Handle: s.handleRevokeToken, Query: edge.AnyQuery, OAuth: true},
	}
}
