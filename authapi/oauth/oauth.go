// Package oauth signs users in through Google, GitHub or an OpenID Connect provider.
//
// Start with [Service.Configure], then follow a sign-in through begin.go, callback.go and signin.go.
//
// An unfinished sign-in is kept in an encrypted cookie. So any node can finish it, and beginning one writes nothing. The
// cluster records each state and code when it is used, so each works once. Tokens return only to configured URIs.
//
// An identity is never linked to an account because their e-mail addresses match. Otherwise whoever registered an address
// first would share the account with its real owner.
package oauth

import (
	"log/slog"
	"sync/atomic"

	"sluice/authapi/account"
	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State       cluster.State
	Cluster     *cluster.Client
	Credentials *credential.Store
	Browsers    *edge.Browsers
	Accounts    *account.Service
	Clock       cluster.Clock
	Logger      *slog.Logger

	PublicURL   string // the base that clients see; "": that of each request
	MaxSessions int    // of one user
}

// Service signs users in through providers. Call Configure before the first request, and Close at the end. It is safe for concurrent use.
type Service struct {
	cfg         Config
	state       cluster.State
	cluster     *cluster.Client
	credentials *credential.Store
	browsers    *edge.Browsers
	accounts    *account.Service
	clock       cluster.Clock
	log         *slog.Logger

	clients   atomic.Pointer[clients]
	redirects atomic.Pointer[Redirects]
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	return &Service{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, credentials: cfg.Credentials,
		browsers: cfg.Browsers, accounts: cfg.Accounts, clock: cfg.Clock, log: cfg.Logger,
	}
}

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Route {
	return []edge.Route{
		{Method: "GET", Pattern: authPath + "/{provider}", Handle: s.handleBeginSignIn, Layer: edge.LayerSignIn, Query: signInQuery},
		{Method: "GET", Pattern: authPath + "/{provider}/callback", Handle: s.handleCallback, Layer: edge.LayerSignIn, Query: edge.AnyQuery},
		{Method: "POST", Pattern: authPath + "/exchange", Handle: s.handleExchange, Layer: edge.LayerSignIn},
		{Method: "GET", Pattern: authPath + "/identities", Handle: s.handleListIdentities, Auth: edge.AuthJWT, Query: edge.PageQuery},
		{Method: "POST", Pattern: authPath + "/identities/{provider}/link", Handle: s.handleBeginLink, Auth: edge.AuthJWT},
		{Method: "DELETE", Pattern: authPath + "/identities/{provider}", Handle: s.handleUnlink, Auth: edge.AuthJWT},
	}
}

// Redirects holds the URIs that sign-ins may return to.
type Redirects map[string]struct{}

// SetRedirects replaces the URIs that sign-ins may return to, also for sign-ins that have begun.
func (s *Service) SetRedirects(uris Redirects) { s.redirects.Store(&uris) }

// Close stops the discovery of providers and closes idle connections to them. It may be called more than once.
func (s *Service) Close() { s.clients.Load().close() }
