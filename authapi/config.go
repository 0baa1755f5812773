package authapi

import (
	"crypto/tls"
	"log/slog"
	"net/netip"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/limiter"
)

// Config is everything a Server needs. It is taken by value and frozen.
type Config struct {
	State   State
	Cluster Cluster
	Limits  Limits
	Sealer  Sealer
	// HashWorker, where not nil, hashes passwords elsewhere.
	HashWorker HashWorker
	Clock      Clock        // nil: time.Now
	Logger     *slog.Logger // nil: discards
	Tracer     trace.Tracer // nil: requests are not traced, and traceparent passes gateway routes as it is
	Version    string       // shown by /api/v1/health
	NodeID     string
	Members    func() int // of the cluster, as Gubernator's clients are told; nil: this node alone
	// MayReset says whether a client may have a bucket reset: the cluster remembers resets, and not any number. nil: always.
	MayReset func(limiter.BucketID) bool
	// Started is closed once the node has been fit for traffic. Until then requests wait for it, for two seconds at most. nil: it has been.
	Started <-chan struct{}
	// ClockConfirmed reports whether Clock is surely right. Until then nothing is removed for its age. nil: always.
	ClockConfirmed func() bool

	// PublicURL is the base that clients see, without a trailing slash; issuer of tokens. "" : Issuer is "sluice".
	PublicURL string
	// TrustedProxies may describe the client in X-Forwarded-*. Empty: nobody.
	TrustedProxies []netip.Prefix
	// Forwarded takes the client's address from Forwarded (RFC 7239) in place of X-Forwarded-For, which then means nothing.
	Forwarded bool
	// NAT64 are prefixes of IPv6 addresses that hold a client's IPv4 address (RFC 6052), besides 64:ff9b::/96. They have 32, 40, 48, 56, 64
	// or 96 bits.
	NAT64 []netip.Prefix
	// ProxyProtocol expects every connection of a trusted proxy to begin with a PROXY header, version 1 or 2. Connections of
	// others never do.
	ProxyProtocol bool

	// Identity names the headers that tell applications who asks.
	Identity IdentityHeaders

	CORS   CORSConfig
	Auth   AuthConfig
	OAuth  OAuthConfig
	Limit  LimitConfig
	Routes []Route
	// RoutesDefaultAllow lets a described request that matches no route through (routes_default = "allow").
	RoutesDefaultAllow bool
	// APIHosts are the only hosts, in lower case, on which the API is there; empty for all. Checks of health and of forward auth are on every
	// host.
	APIHosts []string
	// ScopeResources are the resources that scopes may name.
	ScopeResources []string

	// TLS is what Serve speaks; nil: plain HTTP. Its NextProtos must be HTTP/1.1 alone, or none.
	TLS *tls.Config

	ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	MaxConns, MaxConnsPerIP                int // 0: the defaults
	// MaxHeader bounds a request's first line and header lines together, in bytes; 0: DefaultMaxHeader. Each open connection takes as much
	// memory.
	MaxHeader int
}

// AuthConfig steers tokens, sessions and password hashing.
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
	// ImportedKeyPrefixes is how imported keys begin that have not this program's form.
	ImportedKeyPrefixes []string
	// NoCredentialCache has every request look its credential up, as if it had never been seen. For measurements.
	NoCredentialCache bool
}
