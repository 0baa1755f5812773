package apiconfig

import (
	"net/netip"
	"time"

	"sluice/authapi/web"
	"sluice/authapi/web/identity"
)

// HTTP configures the public listener: its address for clients, the proxies in front of it, and its bounds.
//
// Callers set these as fields of authapi.Config, which documents them. They cannot be grouped there, because a struct literal
// cannot name the fields of an embedded struct.
type HTTP struct {
	PublicURL          string   // the base URL that clients see; may be empty
	APIHosts           []string // the only hosts that the API is served on; empty: all
	RoutesDefaultAllow bool     // a described request that matches no route passes
	NoPreflights       bool     // routes forward no preflight without a credential, unless they say so
	DebugHeader        bool     // responses have X-RateLimit-Debug
	Identity           identity.Headers
	CORS               web.CORSConfig

	TrustedProxies []netip.Prefix // may describe their clients; empty: none
	Forwarded      bool           // read Forwarded (RFC 7239) instead of X-Forwarded-For
	NAT64          []netip.Prefix // of translators, in addition to 64:ff9b::/96; may be empty
	// PassesTCP means that trusted proxies cannot see a request, so its headers count only if a PROXY header names a trusted source.
	PassesTCP     bool
	ProxyProtocol bool // connections of trusted proxies begin with a PROXY header

	ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	MaxConns, MaxConnsPerIP                int
	MaxHeader                              int // bytes of a request's first line and headers together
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
