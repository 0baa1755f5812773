// Package oauth signs users in through Google, GitHub or an OpenID Connect provider.
//
// Start with [Service.Configure], then follow a sign-in through begin.go, callback.go and signin.go. docs/identify/accounts.md#sign-in-with-providers describes
// what users and operators see.
//
// # Unfinished sign-ins
//
// An unfinished sign-in is kept in an encrypted cookie, so any node can finish it and beginning one writes nothing. With a
// replicated record instead, any anonymous client could fill the state. In the state parameter, the PKCE verifier would reach browser
// histories and the provider's logs.
//
// The callback records the state as used before it asks the provider. So if two nodes get the same callback, only one
// continues. A 503 before that point leaves the cookie, and the callback can be retried. A code for /exchange is encrypted too
// and stands for an identity, not a session, so an unused code leaves no session behind. Tokens return only to URIs that are
// configured both when the sign-in begins and when it ends.
//
// # Identities
//
// An identity is a provider, an issuer and a subject. A new identity gets an account without a password if its e-mail address
// is verified or trusted, and no account has that address.
//
// A matching address links an identity only to an account that an operator created or imported, and that has never been used (claim.go).
// The provider must vouch for that address today (person.go).
// Any other account needs its session or an operator's one-time link (onetimelink.go). Otherwise whoever registered an address first
// would share the account with its real owner, and a provider could get into other people's accounts. The owner can claim the
// address, but only on request: most people in that situation own both accounts and want to link them. The other account is
// kept, because its address may be a typing mistake.
//
// # Providers
//
// A provider's response is trusted only if it is signed or comes from the provider's own endpoint. Redirects are not followed,
// and the size and time of responses are limited. A provider's error text is not passed on to clients.
package oauth

import (
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"

	"sluice/authapi/account"
	"sluice/authapi/apiconfig"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/browser"
	"sluice/authapi/replica"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State       replica.State
	Cluster     *replica.Client
	Credentials *credential.Store
	Browsers    *browser.Rules
	Accounts    *account.Service
	Clock       replica.Clock
	Logger      *slog.Logger

	Auth apiconfig.Auth
	HTTP apiconfig.HTTP
}

// Service signs users in through providers. Call Configure before the first request, and Close at the end. It is safe for
// concurrent use.
type Service struct {
	cfg Config

	clients   atomic.Pointer[clients]
	redirects atomic.Pointer[Redirects]
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	return &Service{cfg: cfg}
}

// Routes returns the endpoints of this package.
func (s *Service) Routes() []edge.Endpoint {
	return []edge.Endpoint{
		{Method: "GET", Pattern: authPath + "/{provider}", Handle: s.handleBeginSignIn, Layer: edge.LayerSignIn, Query: signInQuery, Claims: s.hasProvider, Visited: true},
		{Method: "GET", Pattern: authPath + "/{provider}/callback", Handle: s.handleCallback, Layer: edge.LayerSignIn, Query: edge.AnyQuery, Visited: true},
		{Method: "POST", Pattern: authPath + "/exchange", Handle: s.handleExchange, Layer: edge.LayerSignIn},
		{Method: "GET", Pattern: authPath + "/identities", Handle: s.handleListIdentities, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Query: edge.PageQuery},
		{Method: "POST", Pattern: authPath + "/identities/{provider}/link", Handle: s.handleLink, Layer: edge.LayerManaging, Auth: edge.AuthJWT},
		{Method: "DELETE", Pattern: authPath + "/identities/{provider}", Handle: s.handleUnlink, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthJWT},
	}
}

func (s *Service) hasProvider(name string) bool {
	_, ok := s.clients.Load().providers[name]
	return ok
}

// Redirects holds the URIs that sign-ins may return to.
type Redirects map[string]struct{}

// SetRedirects replaces the URIs that sign-ins may return to, also for sign-ins that have begun.
func (s *Service) SetRedirects(uris Redirects) { s.redirects.Store(&uris) }

// ProvidersFor returns the sorted names of the providers, or none if sign-ins may return to none of these URIs.
func (s *Service) ProvidersFor(uris ...string) []string {
	if !slices.ContainsFunc(uris, s.mayReturnTo) {
		return nil
	}
	return slices.Sorted(maps.Keys(s.clients.Load().providers))
}

// Close stops the discovery of providers and closes idle connections to them. It may be called more than once.
func (s *Service) Close() { s.clients.Load().close() }
