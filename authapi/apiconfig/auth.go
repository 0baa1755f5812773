package apiconfig

import (
	"cmp"
	"time"

	"sluice/authapi/password"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// Auth configures tokens, sessions, API keys and password hashing.
type Auth struct {
	TokenTTL          time.Duration // lifetime of an access token, at most 24 hours; 0: DefaultTokenTTL
	RefreshTTL        time.Duration // lifetime of a refresh token; 0: DefaultRefreshTTL
	RefreshReuseGrace time.Duration // how long a spent refresh token may be presented again; 0: not at all
	MaxSessionAge     time.Duration // how long after its sign-in a session ends; 0: a year
	ServeStale        bool          // accept credentials even if this node's state is old
	SigningAlgorithm  string        // of new signing keys: "ES256", "EdDSA" or "HS256"; "": DefaultSigningAlgorithm
	SigningRotation   time.Duration // how often the signing key is replaced; 0: only by command
	CookieSessions    bool          // sign-in may answer with cookies, for web pages
	MaxSessions       int           // live sessions per user; 0: DefaultMaxSessions
	Argon2            password.Argon2Config
	AuditRetention    time.Duration // how long audit events are kept; 0: for ever
	MaxAccountBytes   int64         // what one account may store; 0: state.DefaultMaxTenantBytes
	// KeyPrefix is how new API keys begin; "" means "sk". Keys with other prefixes stay valid.
	KeyPrefix string
	// KeepLeakedKeys makes a report of a leaked key a warning. Otherwise the key is revoked.
	KeepLeakedKeys bool
	// ForwardedMetadata names the pairs of a key's metadata that applications get in a header.
	ForwardedMetadata []string
	// ImportedKeyPrefixes are the prefixes of imported keys that are not in Sluice's own format.
	ImportedKeyPrefixes []string
	// Introspectors are the ids of organizations whose keys may introspect the credentials of every organization.
	Introspectors []string
	// NoCredentialCache makes every request look its credential up in the state. It is meant for measurements.
	NoCredentialCache bool
	// CredentialCacheBytes bounds the memory for keys and tokens in use. 0 means DefaultCredentialCacheBytes.
	CredentialCacheBytes int64
	// RegistrationClosed means that only operators create accounts.
	RegistrationClosed bool
	// Invitations says whether a membership begins only when the user accepts it. If it is nil, only sellers add members directly.
	Invitations *bool
	// RequireSecondFactor lets the sessions of a user without a second factor do nothing but enrol.
	RequireSecondFactor bool
	// RequireVerifiedEmail locks the account of a user who registers, until the address is verified.
	RequireVerifiedEmail bool
	// NoPasswords means that users sign in only through providers.
	NoPasswords bool
}

// Defaults of the fields of [Auth].
const (
	DefaultTokenTTL         = time.Hour
	DefaultRefreshTTL       = 30 * 24 * time.Hour
	DefaultSigningAlgorithm = "ES256"
	DefaultMaxSessions      = 20

	// Zero turns these three off, so their defaults apply only to a configuration file that omits them.
	DefaultRefreshReuseGrace = 10 * time.Second
	DefaultSigningRotation   = 30 * 24 * time.Hour
	DefaultAuditRetention    = 90 * 24 * time.Hour
)

// WithDefaults returns a with the defaults in place of zero, except in the fields where zero turns something off.
func (a Auth) WithDefaults() Auth {
	web.SetDefault(&a.TokenTTL, DefaultTokenTTL)
	web.SetDefault(&a.RefreshTTL, DefaultRefreshTTL)
	web.SetDefault(&a.SigningAlgorithm, DefaultSigningAlgorithm)
	web.SetDefault(&a.MaxSessions, DefaultMaxSessions)
	web.SetDefault(&a.Argon2.MemoryKiB, password.MinMemoryKiB)
	web.SetDefault(&a.Argon2.Iterations, password.MinIterations)
	web.SetDefault(&a.Argon2.Parallelism, password.MinParallelism)
	return a
}

// SessionDeadline returns when a session that began at createdAt ends, however often it is refreshed. Both are Unix milliseconds.
func (a *Auth) SessionDeadline(createdAt int64) int64 {
	return createdAt + cmp.Or(a.MaxSessionAge, 365*24*time.Hour).Milliseconds()
}

// SessionExpiry returns when a session ends unless it is refreshed. The stored time is too late if MaxSessionAge was lowered since.
func (a *Auth) SessionExpiry(s *state.Session) int64 {
	if a.MaxSessionAge == 0 {
		return s.ExpiresAt
	}
	return min(s.ExpiresAt, a.SessionDeadline(s.CreatedAt))
}

// MustVerify reports whether a user's account is locked until its address is verified.
func (a *Auth) MustVerify(user *state.User) bool { return a.RequireVerifiedEmail && user.MustVerify }

// DefaultCredentialCacheBytes has room for more than a million API keys and a hundred thousand tokens.
const DefaultCredentialCacheBytes = 384 << 20

// CacheShares divides CredentialCacheBytes between the keys in use, the tokens in use, and the state's index of all keys.
func (a *Auth) CacheShares() (keys, tokens, index int64) {
	eighth := cmp.Or(a.CredentialCacheBytes, DefaultCredentialCacheBytes) / 8
	return 5 * eighth, 2 * eighth, eighth
}

// Invites reports whether a user must accept a membership that the members of org offer.
func (a *Auth) Invites(org *state.Organization) bool {
	if a.Invitations == nil {
		return !org.Seller
	}
	return *a.Invitations
}
