package node

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"sluice/authapi"
	"sluice/limiter"
	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// What this package hands to authapi.
var (
	_ authapi.State   = (*raftfsm.View)(nil)
	_ authapi.Cluster = (*apiCluster)(nil)
	_ authapi.Limits  = (*limits)(nil)
	_ authapi.Sealer  = (*Sealer)(nil)

	_ limiter.Transport = (*gossip)(nil)
)

// apiConfig maps the configuration to authapi's. The configuration is a valid one.
func (n *Node) apiConfig() (authapi.Config, error) {
	c := n.cfg
	in := n.settings.now.Load().live.Config
	proxies, err := prefixes(c.TrustedProxies)
	if err != nil {
		return authapi.Config{}, err
	}
	nat64, err := prefixes(c.NAT64Prefixes)
	if err != nil {
		return authapi.Config{}, err
	}
	live, err := in.apiLive()
	if err != nil {
		return authapi.Config{}, err
	}
	oauth, err := c.apiOAuth()
	if err != nil {
		return authapi.Config{}, err
	}
	oauth.RedirectURIs = live.RedirectURIs
	return authapi.Config{
		State:   n.fsm.View(),
		Cluster: (*apiCluster)(n),
		Limits:  &n.limits,
		Sealer:  n.sealer,
		Clock:   n.opts.clock,
		Logger:  n.log.With("component", "api"),
		Version: n.opts.version,
		Tracer:  n.tracer(),
		NodeID:  n.data.NodeID,

		Members:  func() int { return len(n.members()) },
		MayReset: n.mayReset,

		ClockConfirmed: n.time.confirmed,
		Started:        n.ready,

		PublicURL:      strings.TrimRight(c.PublicURL, "/"),
		TrustedProxies: proxies,
		NAT64:          nat64,
		Forwarded:      c.ForwardedHeader == "forwarded",
		ProxyProtocol:  c.HTTP.ProxyProtocol,
		Identity:       c.IdentityHeaders.names(),
		CORS:           authapi.CORSConfig{Origins: slices.Clone(c.CORS.Origins), MaxAge: time.Duration(c.CORS.MaxAge)},
		Auth: authapi.AuthConfig{
			TokenTTL:            time.Duration(c.Auth.TokenTTL),
			RefreshTTL:          time.Duration(c.Auth.RefreshTTL),
			RefreshReuseGrace:   time.Duration(c.Auth.RefreshReuseGrace),
			ServeStale:          c.Auth.OnStale == "serve",
			SigningAlgorithm:    c.Auth.SigningAlgorithm,
			SigningRotation:     time.Duration(c.Auth.SigningRotation),
			MaxSessions:         c.Auth.MaxSessions,
			CookieSessions:      c.Auth.CookieSessions,
			AuditRetention:      time.Duration(c.Auth.AuditRetention),
			ImportedKeyPrefixes: slices.Clone(c.Auth.ImportedKeyPrefixes),
			NoCredentialCache:   !c.Auth.CredentialCache,
			Argon2: authapi.Argon2Config{
				MemoryKiB:   uint32(c.Auth.Argon2.MemoryKiB),
				Iterations:  uint32(c.Auth.Argon2.Iterations),
				Parallelism: uint8(c.Auth.Argon2.Parallelism),
				Workers:     c.Auth.Argon2.Workers,
				Queue:       c.Auth.Argon2.Queue,
			},
		},
		OAuth:              oauth,
		Limit:              live.Limit,
		Routes:             live.Routes,
		RoutesDefaultAllow: c.RoutesDefault == "allow",
		APIHosts:           slices.Clone(c.APIHosts),
		ScopeResources:     live.ScopeResources,

		ReadTimeout: time.Duration(c.HTTP.ReadTimeout), WriteTimeout: time.Duration(c.HTTP.WriteTimeout),
		IdleTimeout: time.Duration(c.HTTP.IdleTimeout),
		MaxConns:    c.HTTP.MaxConns, MaxConnsPerIP: c.HTTP.MaxConnsPerIP, MaxHeader: c.HTTP.MaxHeader,
	}, nil
}

// openLimiter opens the limiter under the cluster's key of the bucket hash.
func (n *Node) openLimiter(secrets *state.ClusterSecrets) (*limiter.Limiter, error) {
	if len(secrets.BucketKey) != 16 {
		return nil, fmt.Errorf("the cluster's bucket key has %d bytes instead of 16", len(secrets.BucketKey))
	}
	dir, err := n.data.sub(limiterDir)
	if err != nil {
		return nil, err
	}
	incarnation, err := n.data.nextIncarnation()
	if err != nil {
		return nil, err
	}
	c := limiter.Config{
		NodeID:       n.data.NodeID,
		Incarnation:  incarnation,
		BucketKey:    [16]byte(secrets.BucketKey),
		Dir:          dir,
		Clock:        n.opts.given,
		Transport:    n.gossip,
		Isolation:    limiter.Strict,
		MaxClockSkew: time.Duration(n.cfg.Limits.MaxClockSkew),
		MaxBuckets:   n.cfg.Limits.MaxBuckets,
		Logger:       n.log.With("component", "limiter"),
	}
	if !n.strict() {
		c.Isolation = limiter.Available
	}
	l, err := limiter.Open(c)
	if err != nil {
		return nil, fmt.Errorf("open limiter: %w", err)
	}
	return l, nil
}

// nodeLogger names the node in every line.
func nodeLogger(logger *slog.Logger, nodeID, name string) *slog.Logger {
	logger = logger.With("node", nodeID)
	if name != "" {
		logger = logger.With("name", name)
	}
	return logger
}
