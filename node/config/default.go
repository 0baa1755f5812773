package config

import (
	"time"

	"sluice/authapi"
	"sluice/authapi/grpcapi"
	"sluice/node/consensus"
	"sluice/node/gossip"
	"sluice/node/issuers"
	"sluice/node/peer"
	"sluice/node/privilege"
	"sluice/node/routes"
	"sluice/node/tomlfile"
)

// Default returns the configuration of an empty file. It is not complete: a node also needs its two secrets and either
// InitialMembers or Join.
func Default() Config {
	perMinute := func(limit int64) RuleConfig {
		return RuleConfig{Limit: limit, Window: tomlfile.Duration(time.Minute), Algorithm: "sliding_window"}
	}
	return Config{
		Cluster:        "sluice",
		DataDir:        "/var/lib/sluice",
		TrustedProxies: []string{},
		NAT64Prefixes:  []string{},
		RoutesDefault:  "deny",
		APIHosts:       []string{},

		ForwardedHeader: "x-forwarded-for",
		IdentityHeaders: IdentityHeadersConfig{Preset: "x-auth"},
		InitialMembers:  []string{},
		Join:            []string{},
		HTTP: HTTPConfig{
			Listen:       ":8080",
			ReadTimeout:  tomlfile.Duration(5 * time.Second),
			WriteTimeout: tomlfile.Duration(10 * time.Second),
			IdleTimeout:  tomlfile.Duration(authapi.DefaultIdleTimeout),
			MaxHeader:    authapi.DefaultMaxHeader,
			MaxConns:     16384,
			// Most of a node's clients come through a few load balancers, which trusted_proxies exempts; what is left are
			// people and services that connect by themselves.
			MaxConnsPerIP: 1024,
			DrainDelay:    tomlfile.Duration(2 * time.Second),
			DrainTimeout:  tomlfile.Duration(15 * time.Second),
		},
		Console: ConsoleConfig{Public: true},
		CORS:    CORSConfig{Origins: []string{}, MaxAge: tomlfile.Duration(authapi.DefaultCORSMaxAge)},
		Peer:    peer.DefaultSettings(),
		Gossip:  gossip.DefaultSettings(),
		Admin:   AdminConfig{Listen: "127.0.0.1:7102", SocketMode: "0600", LocalRole: "operate", Tokens: []privilege.Entry{}},
		GRPC:    GRPCConfig{MaxConns: grpcapi.DefaultMaxConns, MaxStreams: grpcapi.DefaultMaxStreams, ResponseHeaders: true},
		Log:     LogConfig{Level: "info", Format: "json"},
		Raft:    consensus.DefaultRaftSettings(),
		Tracing: defaultTracing,
		Usage:   defaultUsage,
		Storage: consensus.DefaultStorageSettings(),
		Membership: MembershipConfig{
			Voter: true, MinVoters: 3, StabilizationTime: tomlfile.Duration(10 * time.Second),
			// Longer than a weekend: a machine that comes back after all finds its place.
			DeadServerCleanup: tomlfile.Duration(72 * time.Hour),
		},
		Backup: BackupConfig{Interval: tomlfile.Duration(24 * time.Hour), Keep: 7},
		Limits: LimitsConfig{
			Anonymous:    perMinute(10),
			APIKey:       perMinute(100),
			User:         perMinute(100),
			Documents:    perMinute(600),
			SignIn:       perMinute(100),
			Policies:     []PolicyConfig{},
			Descriptors:  []DescriptorConfig{},
			KeyCeiling:   KeyCeilingConfig{ExemptEnvironments: []string{}, ExemptOrganizations: []string{}},
			OnIsolation:  "strict",
			MaxClockSkew: tomlfile.Duration(time.Second),
			Lease:        tomlfile.Duration(10 * time.Second),
			DeadAfter:    tomlfile.Duration(15 * time.Second),
			MaxBuckets:   1 << 18,
		},
		Auth: AuthConfig{
			TokenTTL:            tomlfile.Duration(time.Hour),
			RefreshTTL:          tomlfile.Duration(720 * time.Hour),
			RefreshReuseGrace:   tomlfile.Duration(10 * time.Second),
			MaxStaleness:        tomlfile.Duration(5 * time.Second),
			OnStale:             "refuse",
			SigningAlgorithm:    "ES256",
			SigningRotation:     tomlfile.Duration(720 * time.Hour),
			MaxSessions:         20,
			Registration:        "open",
			AuditRetention:      tomlfile.Duration(2160 * time.Hour),
			KeyPrefix:           "sk",
			OnLeakedKey:         "revoke",
			ForwardedMetadata:   []string{},
			ImportedKeyPrefixes: []string{},
			Introspectors:       []string{},
			Issuers:             []issuers.Entry{},
			CredentialCache:     true,
			Argon2:              Argon2Config{MemoryKiB: 19456, Iterations: 2, Parallelism: 1},
		},
		OAuth: OAuthConfig{
			RedirectURIs: []string{},
			Google:       ProviderConfig{PreviousIssuers: []string{}, Scopes: []string{}},
			GitHub:       ProviderConfig{PreviousIssuers: []string{}, Scopes: []string{}},
			Providers:    map[string]NamedProviderConfig{},
		},
		Plans: map[string]RuleConfig{},
		Scopes: ScopesConfig{
			Resources: authapi.DefaultScopeResources(),
		},
		Routes: []routes.Entry{},
	}
}
