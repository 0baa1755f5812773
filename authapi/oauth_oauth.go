package authapi

import (
	"log/slog"
	"sync/atomic"

	"sluice/authapi/account"
	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
)

// oauthConfig is what newOauthService needs. A field is required unless its comment says otherwise.
type oauthConfig struct {
	State       State
	Cluster     *cluster.Client
	Credentials *credential.Store
	Browsers    *edge.Browsers
	Accounts    *account.Service
	Clock       Clock
	Logger      *slog.Logger

	PublicURL   string // the base that clients see; "": that of each request
	MaxSessions int    // of one user
}

// oauthService signs users in through providers. Call Configure before the first request, and Close at the end. It is safe for concurrent use.
type oauthService struct {
	cfg         oauthConfig
	state       State
	cluster     *cluster.Client
	credentials *credential.Store
	browsers    *edge.Browsers
	accounts    *account.Service
	clock       Clock
	log         *slog.Logger

	clients   atomic.Pointer[oauthClients]
	redirects atomic.Pointer[redirectSet]
}

// newOauthService returns the oauthService for cfg. It starts no goroutines.
func newOauthService(cfg oauthConfig) *oauthService {
	return &oauthService{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, credentials: cfg.Credentials,
		browsers: cfg.Browsers, accounts: cfg.Accounts, clock: cfg.Clock, log: cfg.Logger,
	}
}

// Routes returns the endpoints of this package.
func (s *oauthService) Routes() []edge.Route {
	return []edge.Route{
		{Method: "GET", Pattern: authPath + "/{provider}", Handle: s.handleBeginSignIn, Layer: edge.LayerSignIn, Query: signInQuery},
		{Method: "GET", Pattern: authPath + "/{provider}/callback", Handle: s.handleCallback, Layer: edge.LayerSignIn, Query: edge.AnyQuery},
		{Method: "POST", Pattern: authPath + "/exchange", Handle: s.handleExchange, Layer: edge.LayerSignIn},
		{Method: "GET", Pattern: authPath + "/identities", Handle: s.handleListIdentities, Auth: edge.AuthJWT, Query: edge.PageQuery},
		{Method: "POST", Pattern: authPath + "/identities/{provider}/link", Handle: s.handleBeginLink, Auth: edge.AuthJWT},
		{Method: "DELETE", Pattern: authPath + "/identities/{provider}", Handle: s.handleUnlink, Auth: edge.AuthJWT},
	}
}

// redirectSet holds the URIs that sign-ins may return to.
type redirectSet map[string]struct{}

// SetRedirects replaces the URIs that sign-ins may return to, also for sign-ins that have begun.
func (s *oauthService) SetRedirects(uris redirectSet) { s.redirects.Store(&uris) }

// Close stops the discovery of providers and closes idle connections to them. It may be called more than once.
func (s *oauthService) Close() { s.clients.Load().close() }
