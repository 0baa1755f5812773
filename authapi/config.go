package authapi

import (
	"crypto/tls"
	"log/slog"
	"net/netip"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/explain"
	"sluice/authapi/usage"
	"sluice/limiter"
)

// Config is everything a Server needs. It is taken by value and frozen.
type Config struct {
	State   State
	Cluster Cluster
	Limits  Limits
	Sealer  Sealer
	// HashWorker hashes passwords outside this process. If it is nil, the server hashes them itself.
	HashWorker HashWorker
	Clock      Clock        // nil: time.Now
	Logger     *slog.Logger // nil: discards
	Tracer     trace.Tracer // nil: requests are not traced, and traceparent passes gateway routes as it is
	Version    string       // shown by /api/v1/health
	NodeID     string
	Members    func() int // the cluster's size, for Gubernator's clients; nil: 1
	// Nodes asks the cluster's members why requests were refused. nil: answers have only this server's refusals, and no counters.
	Nodes explain.Nodes
	// MayReset reports whether a client may reset a bucket. The cluster can remember only a limited number of resets. nil:
	// always.
	MayReset func(limiter.BucketID) bool
	// Started is closed when the node first becomes ready. Until then a request waits for up to two seconds. nil: no waiting.
	Started <-chan struct{}
	// ClockConfirmed reports whether Clock is known to be right. Until then nothing is removed because of its age. nil: always.
	ClockConfirmed func() bool

	// PublicURL is the base URL that clients see, without a trailing slash. It is the issuer of tokens. If it is empty, the
	// issuer is "sluice".
	PublicURL string
	// TrustedProxies may describe the client in X-Forwarded-*. Empty: no proxy is trusted.
	TrustedProxies []netip.Prefix
	// Forwarded takes the client's address from Forwarded (RFC 7239). X-Forwarded-For is then ignored.
	Forwarded bool
	// NAT64 are prefixes of IPv6 addresses that hold a client's IPv4 address (RFC 6052), besides 64:ff9b::/96. They have 32,
	// 40, 48, 56, 64 or 96 bits.
	NAT64 []netip.Prefix
	// ProxyProtocol requires a PROXY header, version 1 or 2, on every connection from a trusted proxy. Other peers must not
	// send one.
	ProxyProtocol bool

	// Identity names the headers that tell applications who asks.
	Identity IdentityHeaders
	// Issuers are the other issuers whose tokens are accepted.
	Issuers []Issuer
	// IssuerDir is where their keys are kept across restarts. It is created when needed. "": nowhere.
	IssuerDir string
	// Usage says where use over time is counted and kept. Zero: nowhere.
	Usage usage.Settings

	// Console says where the console is served.
	Console ConsoleConfig

	CORS   CORSConfig
	Auth   AuthConfig
	OAuth  OAuthConfig
	Limit  LimitConfig
	Routes []Route
	// RoutesDefaultAllow lets a described request that matches no route through (routes_default = "allow").
	RoutesDefaultAllow bool
	// APIHosts are the only hosts that the API is served on, in lower case; empty for all. Health checks and forward-auth
	// checks are served on every host.
	APIHosts []string
	// ScopeResources are the resources that scopes may name, besides Sluice's own.
	ScopeResources []string

	// TLS is the TLS configuration of Serve; nil for plain HTTP. Its NextProtos must be empty or name only HTTP/1.1.
	TLS *tls.Config

	ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	MaxConns, MaxConnsPerIP                int // 0: the defaults
	// MaxHeader bounds a request's first line and headers together, in bytes; 0: DefaultMaxHeader. Each open connection has a
	// buffer of this size.
	MaxHeader int
}

// AuthConfig configures tokens, sessions and password hashing.
type AuthConfig struct {
	TokenTTL          time.Duration // of access tokens, at most MaxTokenTTL; default 1h
	RefreshTTL        time.Duration // of refresh tokens; default 30 days
	RefreshReuseGrace time.Duration // default 10s; 0 turns it off
	ServeStale        bool          // auth.on_stale = "serve"
	SigningAlgorithm  string        // "ES256" (default), "EdDSA", "HS256"
	SigningRotation   time.Duration // how often the signing key is replaced; 0: only by command
	CookieSessions    bool          // sign-in may answer with cookies, for pages
	MaxSessions       int           // live sessions of a user; default 20
	Argon2            Argon2Config
	AuditRetention    time.Duration
	// KeyPrefix is how new API keys begin; default "sk". Keys with other prefixes stay valid.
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
	// RegistrationClosed leaves the making of accounts to operators.
	RegistrationClosed bool
	// Invitations makes a membership begin only when the user accepts it.
	Invitations bool
}
