package apiconfig

import (
	"net/netip"
	"time"

	"sluice/authapi/web"
	"sluice/authapi/web/identity"
)

// HTTP configures the public listener: its address for clients, the proxies in front of it, and its bounds.
type HTTP struct {
	// PublicURL is the base URL that clients see, without a trailing slash. It is the issuer of tokens. If it is empty, the
	// issuer is "sluice".
	PublicURL string
	// APIHosts are the only hosts that the API is served on, in lower case; empty for all. Health checks and forward-auth
	// checks are served on every host.
	APIHosts []string
	// RoutesDefaultAllow lets a described request that matches no route through (routes_default = "allow").
	RoutesDefaultAllow bool
	// NoPreflights makes a CORS preflight meet its route's rules like any other request (cors.forward_preflights = false).
	// Route.ForwardPreflights overrides it.
	NoPreflights bool
	DebugHeader  bool             // responses have X-RateLimit-Debug. The server takes it from the limits
	Identity     identity.Headers // tell applications who asks
	CORS         web.CORSConfig

	TrustedProxies []netip.Prefix // may describe their clients; empty: none
	Forwarded      bool           // read Forwarded (RFC 7239) instead of X-Forwarded-For
	// NAT64 are prefixes of IPv6 addresses that hold a client's IPv4 address (RFC 6052), besides 64:ff9b::/96. They have 32,
	// 40, 48, 56, 64 or 96 bits.
	NAT64 []netip.Prefix
	// PassesTCP means that trusted proxies cannot see a request, so its headers count only if a PROXY header names a trusted source.
	PassesTCP     bool
	ProxyProtocol bool // connections of trusted proxies begin with a PROXY header, version 1 or 2. No other may

	ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	MaxConns, MaxConnsPerIP                int
	MaxHeader                              int // bytes of a request's first line and headers together; each connection has such a buffer
}

// Defaults of the fields of [HTTP].
const (
	DefaultReadTimeout  = 5 * time.Second
	DefaultWriteTimeout = 10 * time.Second
	// DefaultIdleTimeout is longer than the 60 s of many load balancers: the side that sends requests has to close first.
	DefaultIdleTimeout = 75 * time.Second
	// DefaultMaxConns bounds the memory of connections: each takes some 20 KiB while it is open.
	DefaultMaxConns = 16384
	// DefaultMaxConnsPerIP is meant for clients that connect directly. Trusted proxies are exempt from it.
	DefaultMaxConnsPerIP = 1024
	DefaultMaxHeader     = 16 << 10
)

// WithDefaults returns h with the defaults in place of zero.
func (h HTTP) WithDefaults() HTTP {
	web.SetDefault(&h.CORS.MaxAge, web.DefaultCORSMaxAge)
	web.SetDefault(&h.ReadTimeout, DefaultReadTimeout)
	web.SetDefault(&h.WriteTimeout, DefaultWriteTimeout)
	web.SetDefault(&h.IdleTimeout, DefaultIdleTimeout)
	web.SetDefault(&h.MaxConns, DefaultMaxConns)
	web.SetDefault(&h.MaxConnsPerIP, DefaultMaxConnsPerIP)
	web.SetDefault(&h.MaxHeader, DefaultMaxHeader)
	return h
}
