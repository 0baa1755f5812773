package authapi

import (
	"log/slog"
	"time"

	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/password"
)

// accountConfig is what newAccountService needs. A field is required unless its comment says otherwise.
type accountConfig struct {
	State         State
	Cluster       *cluster.Client
	Limits        Limits
	Credentials   *credential.Store
	Passwords     *password.Hasher
	Browsers      *browsers
	Idempotency   *keeper
	Organizations *organizationService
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
	browsers      *browsers
	idempotency   *keeper
	organizations *organizationService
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
func (s *accountService) Routes() []route {
	return []route{
		{method: "POST", pattern: "/api/v1/auth/register", handle: s.handleRegister},
		{method: "POST", pattern: "/api/v1/auth/login", handle: s.handleLogin, layer: layerSignIn},
		{method: "POST", pattern: "/api/v1/auth/refresh", handle: s.handleRefresh, layer: layerRenewal},
		{method: "POST", pattern: "/api/v1/auth/logout", handle: s.handleLogout, auth: authJWT},
		{method: "POST", pattern: "/api/v1/auth/logout-all", handle: s.handleLogoutAll, auth: authJWT},
		{method: "GET", pattern: "/api/v1/auth/me", handle: s.handleMe, auth: authAny},
		{method: "DELETE", pattern: "/api/v1/auth/me", handle: s.handleDeleteMe, auth: authJWT},
		{method: "POST", pattern: "/api/v1/auth/password", handle: s.handlePassword, auth: authJWT},
		{method: "GET", pattern: "/api/v1/auth/sessions", handle: s.handleListSessions, auth: authJWT, query: pageQuery},
		{method: "DELETE", pattern: "/api/v1/auth/sessions/{id}", handle: s.handleEndSession, auth: authJWT},
		{method: "GET", pattern: "/.well-known/jwks.json", handle: s.handleJWKS, layer: layerDocuments},
		{method: "GET", pattern: "/.well-known/oauth-authorization-server", handle: s.handleMetadata, layer: layerDocuments},
		{method: "POST", pattern: "/oauth2/introspect", handle: s.handleIntrospect, auth: authKey, scope: scopeIntrospect, query: anyQuery, oauth: true},
		{method: "POST", pattern: "/oauth2/revoke", handle: s.handleRevokeToken, query: anyQuery, oauth: true},
	}
}
