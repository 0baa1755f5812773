// Package account manages users with their sessions and passwords, and serves token introspection, revocation and the JWKS.
//
// Start with [Service.Routes], then signin.go and sessions.go. introspect.go, revoke.go and jwks.go serve other programs. A
// change goes into the replicated log in one command with its audit events. The state machine decides what is unique, live and
// permitted. The checks here only give earlier and more precise errors.
//
// # Signing in
//
// An unknown, disabled or deleted account, an account without a password and a wrong password all get the same response after the
// same work. Guesses are limited by name and client address together, and by address alone, so an attacker elsewhere cannot lock
// a user out. An attempt is charged before the hash is computed, so parallel guesses count too. If running attempts fill a
// limit, the next one waits for them. Slow guessing from many addresses remains possible, which is why package password refuses
// common passwords.
//
// If the user has a second factor, every way to a session calls [Service.SpendCode] before it changes anything. The state machine
// refuses a session whose sign-in did not know of the factor.
//
// User names and e-mail addresses are unique in lower case. Two accounts that differ only in case would be a duplicate or an
// impostor.
//
// # Sessions
//
// Each refresh token can be used once. If it is reused within the grace period, the client gets the newest pair: browser tabs
// that share a stored token may each be several rotations behind. If it is reused later, the session is revoked, because one of its two
// holders has stolen it. A token that this cluster did not issue revokes nothing. Otherwise a session's id would be enough to revoke
// it.
//
// Changes that outlast a session need [Service.Reauthenticate]: setting a first password, linking or unlinking an identity, and
// deleting the account. Otherwise a thief with a token could link an identity and unlink the owner's. Creating an API key needs
// no such proof, because programs do it. Instead, a password change can list and revoke the keys ([StandingAccess]).
//
// # Addresses
//
// Anyone can register with any address, so an address counts only once it is verified (email.go). With
// auth.require_verified_email, a new account can do almost nothing until then ([credential.Requirement]). So if a stranger has
// registered it, the address's owner resets the password (forgot.go), and finds nothing that the stranger has left behind.
// Such an account does not hold its address either (locked.go).
//
// # Deleting an account
//
// The only owner of an organization with other members cannot delete the account. Organizations without other members are
// deleted with it; the others keep their keys. The e-mail address becomes free. The user name and the id do not, because
// applications may know the person by the name and the audit log refers to the id. Only names deleted below feature level 3 are
// free.
package account

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/account/mailing"
	"sluice/authapi/account/organization"
	"sluice/authapi/apiconfig"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/idempotency"
	"sluice/authapi/password"
	"sluice/authapi/policy"
	"sluice/authapi/replica"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State         replica.State
	Cluster       *replica.Client
	Limits        policy.Limits
	Credentials   *credential.Store
	Passwords     *password.Hasher
	Sealer        credential.Sealer
	Idempotency   *idempotency.Store
	Organizations *organization.Service
	Mail          *mailing.Service
	Logger        *slog.Logger

	// HandlerTimeout bounds each step of a password change.
	HandlerTimeout time.Duration

	Auth apiconfig.Auth
	HTTP apiconfig.HTTP
}

// Service answers the requests about users, sessions and tokens. It is safe for concurrent use.
type Service struct {
	cfg Config

	registrationClosed atomic.Bool
	// background is read-locked by the work that follows a response. A WaitGroup would not allow requests while [Service.Wait] waits.
	background sync.RWMutex
}

// New returns the Service for cfg. It starts no goroutines.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg}
	s.SetRegistrationClosed(cfg.Auth.RegistrationClosed)
	return s
}

// Routes returns the endpoints of this package. Those of RFC 7662 and RFC 7009 ignore unknown parameters (RFC 6749, section 3.2).
func (s *Service) Routes() []edge.Endpoint {
	const both = credential.VerifiedEmail | credential.SecondFactor
	return []edge.Endpoint{
		{Method: "POST", Pattern: "/api/v1/auth/register", Handle: s.handleRegister, Layer: edge.LayerRegistration},
		{Method: "POST", Pattern: "/api/v1/auth/login", Handle: s.handleLogin, Layer: edge.LayerSignIn},
		{Method: "POST", Pattern: "/api/v1/auth/refresh", Handle: s.handleRefresh, FindsSession: true, Layer: edge.LayerRenewal},
		{Method: "POST", Pattern: "/api/v1/auth/logout", Handle: s.handleLogout, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthJWT, ConsoleRead: true, EndsSession: true, Waives: both},
		{Method: "POST", Pattern: "/api/v1/auth/logout-all", Handle: s.handleLogoutAll, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Waives: credential.VerifiedEmail},
		{Method: "GET", Pattern: "/api/v1/auth/me", Handle: s.handleMe, FindsSession: true, Layer: edge.LayerManaging, Auth: edge.AuthAny, Waives: both},
		{Method: "DELETE", Pattern: "/api/v1/auth/me", Handle: s.handleDeleteMe, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Waives: credential.VerifiedEmail},
		{Method: "POST", Pattern: "/api/v1/auth/me/email", Handle: s.handleMailEmailCode, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Waives: credential.VerifiedEmail},
		{Method: "PUT", Pattern: "/api/v1/auth/me/email", Handle: s.handleVerifyEmail, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Waives: credential.VerifiedEmail},
		{Method: "POST", Pattern: "/api/v1/auth/me/totp", Handle: s.handleBeginEnrolment, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Waives: credential.SecondFactor},
		{Method: "PUT", Pattern: "/api/v1/auth/me/totp", Handle: s.handleEnrol, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Waives: credential.SecondFactor},
		{Method: "DELETE", Pattern: "/api/v1/auth/me/totp", Handle: s.handleRemoveFactor, Layer: edge.LayerManaging, Auth: edge.AuthJWT},
		{Method: "POST", Pattern: "/api/v1/auth/password", Handle: s.handlePassword, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthJWT},
		{Method: "POST", Pattern: "/api/v1/auth/password/forgot", Handle: s.handleForgot, Layer: edge.LayerSignIn},
		{Method: "GET", Pattern: "/api/v1/auth/sessions", Handle: s.handleListSessions, Layer: edge.LayerManaging, Auth: edge.AuthJWT, Query: edge.PageQuery},
		{Method: "DELETE", Pattern: "/api/v1/auth/sessions/{id}", Handle: s.handleEndSession, Revokes: true, Layer: edge.LayerManaging, Auth: edge.AuthJWT},
		{Method: "GET", Pattern: "/.well-known/jwks.json", Handle: s.handleJWKS, Layer: edge.LayerDocuments},
		{Method: "GET", Pattern: "/.well-known/oauth-authorization-server", Handle: s.handleMetadata, Layer: edge.LayerDocuments},
		{Method: "GET", Pattern: "/.well-known/openid-configuration", Handle: s.handleOpenIDMetadata, Layer: edge.LayerDocuments, Yields: true},
		{Method: "POST", Pattern: "/oauth2/token", Handle: s.handleToken, Layer: edge.LayerManaging, Auth: edge.AuthKey, Query: edge.AnyQuery, OAuth: true},
		{Method: "POST", Pattern: "/oauth2/introspect", Handle: s.handleIntrospect, Layer: edge.LayerService, Auth: edge.AuthKey, Scope: scopeIntrospect, Query: edge.AnyQuery, OAuth: true},
		{Method: "POST", Pattern: "/oauth2/revoke", Handle: s.handleRevokeToken, Layer: edge.LayerManaging, Query: edge.AnyQuery, OAuth: true},
	}
}
