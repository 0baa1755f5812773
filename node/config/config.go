// Package config reads, checks and shows a node's configuration.
//
// Start with [Config] and [Load]. Load begins with [Default], applies the file and then the environment, and validates the
// result. [Config.API] translates it for package authapi. cluster.example.toml documents every setting.
//
// Validation reports all problems at once, each with its line or its environment variable. No message quotes a secret. Validation
// also reads the files that the configuration names and builds the API's limits and routes, so that `sluice config check` finds
// these problems before a restart does. [Config.Notes] lists what is valid but risky.
//
// # Live settings
//
// [Config.WithSettings] applies the cluster's live settings on top of a node's configuration (live.go). Live settings use the
// syntax of the configuration file, so both share one parser, one check and one reference.
//
// The settings replace whole sections, and keys that they omit get their defaults. If they were merged key by key with each
// node's file, they could mean something different on every node.
//
// [Config.WithKept] is more lenient with settings that are already in the log. Otherwise an upgrade that adds a check could make
// a node reject the settings that are in force.
package config

import (
	"cmp"
	"errors"
	"log/slog"
	"strings"

	"sluice/authapi"
	"sluice/node/consensus"
	"sluice/node/gossip"
	"sluice/node/issuers"
	"sluice/node/peer"
	"sluice/node/privilege"
	"sluice/node/routes"
	"sluice/node/secret"
	"sluice/node/tomlfile"
)

// Config is one node's configuration file (TOML), the environment's overrides applied. Every field has a line in
// cluster.example.toml.
type Config struct {
	Name           string   `toml:"name"`
	Cluster        string   `toml:"cluster"`
	DataDir        string   `toml:"data_dir"`
	PublicURL      string   `toml:"public_url"`
	TrustedProxies []string `toml:"trusted_proxies"` // addresses or CIDR prefixes
	// NAT64Prefixes are prefixes of IPv6 addresses that hold a client's IPv4 address, besides 64:ff9b::/96.
	NAT64Prefixes []string `toml:"nat64_prefixes"`
	// ForwardedHeader is where trusted proxies name the client: "x-forwarded-for" (default) or "forwarded" (RFC 7239).
	ForwardedHeader string `toml:"forwarded_header"`
	RoutesDefault   string `toml:"routes_default"` // "deny" (default) or "allow"
	// APIHosts are the only hosts on which Sluice serves its own API. Empty means all hosts.
	APIHosts []string `toml:"api_hosts"`
	// InitialMembers are the peer addresses of the nodes that form the cluster, the same list on each of them. Used on an
	// empty data directory only.
	InitialMembers []string `toml:"initial_members"`
	// InitialCount is how many nodes InitialMembers name; 0: as many as it has entries.
	InitialCount int `toml:"initial_count"`
	// Join lists peer addresses of running nodes. A node with an empty data directory asks them to admit it. If InitialMembers is
	// set too, the node joins only if a cluster already exists or if it is not an initial member.
	Join []string `toml:"join"`

	HTTP   HTTPConfig   `toml:"http"`
	CORS   CORSConfig   `toml:"cors"`
	Peer   PeerConfig   `toml:"peer"`
	Gossip GossipConfig `toml:"gossip"`
	Admin  AdminConfig  `toml:"admin"`
	GRPC   GRPCConfig   `toml:"grpc"`

	Gubernator GubernatorConfig `toml:"gubernator"`
	Console    ConsoleConfig    `toml:"console"`

	Secrets    SecretsConfig         `toml:"secrets"`
	Log        LogConfig             `toml:"log"`
	Raft       RaftConfig            `toml:"raft"`
	Tracing    TracingConfig         `toml:"tracing"`
	Storage    StorageConfig         `toml:"storage"`
	Usage      UsageConfig           `toml:"usage"`
	Backup     BackupConfig          `toml:"backup"`
	Limits     LimitsConfig          `toml:"limits"`
	Auth       AuthConfig            `toml:"auth"`
	OAuth      OAuthConfig           `toml:"oauth"`
	Plans      map[string]RuleConfig `toml:"plans"`
	Scopes     ScopesConfig          `toml:"scopes"`
	Routes     []routes.Entry        `toml:"routes"`
	Membership MembershipConfig      `toml:"membership"`
	// IdentityHeaders names the headers that identify the caller to applications.
	IdentityHeaders IdentityHeadersConfig `toml:"identity_headers"`

	origins *tomlfile.Origins // nil if the Config was not loaded
}

// IdentityHeadersConfig names the identity headers of the forward-auth check and of gateway routes. Fields that are set override
// the preset.
type IdentityHeadersConfig struct {
	Preset       string `toml:"preset"` // "x-auth" (default), "x-auth-request" or "remote"
	Method       string `toml:"method"`
	User         string `toml:"user"`
	Organization string `toml:"organization"`
	Key          string `toml:"key"`
	Scopes       string `toml:"scopes"`
	Issuer       string `toml:"issuer"`
	Owner        string `toml:"owner"`
	Metadata     string `toml:"metadata"`
	Environment  string `toml:"environment"`
	Username     string `toml:"username"` // "": not sent
	Email        string `toml:"email"`    // "": not sent
}

// names returns the header names in effect. The preset must be valid.
func (c IdentityHeadersConfig) names() authapi.IdentityHeaders {
	h, _ := authapi.IdentityPreset(c.Preset)
	h.Method, h.User = cmp.Or(c.Method, h.Method), cmp.Or(c.User, h.User)
	h.Organization, h.Key, h.Scopes = cmp.Or(c.Organization, h.Organization), cmp.Or(c.Key, h.Key), cmp.Or(c.Scopes, h.Scopes)
	h.Issuer, h.Username, h.Email = cmp.Or(c.Issuer, h.Issuer), c.Username, c.Email
	// Files from before these three headers may use their default names for something else.
	unlessTaken := func(name string) string {
		for _, other := range []string{h.Method, h.User, h.Organization, h.Key, h.Scopes, h.Issuer, h.Username, h.Email, c.Owner, c.Metadata} {
			if strings.EqualFold(name, other) {
				return ""
			}
		}
		return name
	}
	h.Owner, h.Metadata = cmp.Or(c.Owner, unlessTaken(h.Owner)), cmp.Or(c.Metadata, unlessTaken(h.Metadata))
	h.Environment = cmp.Or(c.Environment, unlessTaken(h.Environment))
	return h
}

// HTTPConfig is the public listener.
type HTTPConfig struct {
	Listen        string            `toml:"listen"`
	ReadTimeout   tomlfile.Duration `toml:"read_timeout"`
	WriteTimeout  tomlfile.Duration `toml:"write_timeout"`
	IdleTimeout   tomlfile.Duration `toml:"idle_timeout"`
	MaxConns      int               `toml:"max_connections"`
	MaxConnsPerIP int               `toml:"max_connections_per_address"`
	MaxHeader     int               `toml:"max_header_bytes"` // of a request's first line and headers
	ProxyProtocol bool              `toml:"proxy_protocol"`   // connections of trusted proxies begin with a PROXY header
	TLSCert       string            `toml:"tls_cert"`         // PEM, with the chain; "" with TLSKey: plain HTTP
	TLSKey        string            `toml:"tls_key"`          // PEM
	DrainDelay    tomlfile.Duration `toml:"drain_delay"`      // between "not ready" and refusing new connections
	DrainTimeout  tomlfile.Duration `toml:"drain_timeout"`    // for requests in flight
}

// CORSConfig says which web pages may call the API from a browser.
type CORSConfig struct {
	Origins []string          `toml:"origins"` // "https://app.example.com", compared whole
	MaxAge  tomlfile.Duration `toml:"max_age"`
}

// These sections are declared, with their defaults, by the packages that use them.
type (
	// PeerConfig is the section [peer].
	PeerConfig = peer.Settings
	// GossipConfig is the section [gossip].
	GossipConfig = gossip.Settings
	// RaftConfig is the section [raft].
	RaftConfig = consensus.RaftSettings
	// StorageConfig is the section [storage].
	StorageConfig = consensus.StorageSettings
)

// AdminConfig is the operators' listener: /metrics, /livez, /readyz, and the admin API.
type AdminConfig struct {
	Listen     string `toml:"listen"`      // host:port, or "unix:" and a path; "": off
	SocketMode string `toml:"socket_mode"` // of a Unix socket's file: "0600" or "0660"
	TLSCert    string `toml:"tls_cert"`    // PEM, with the chain; "" with TLSKey: plain HTTP
	TLSKey     string `toml:"tls_key"`     // PEM
	ClientCA   string `toml:"client_ca"`   // PEM; authorities of the required client certificates; "": not required
	// LocalRole is what callers on this machine without a token may do: "operate", "read" or "none".
	LocalRole string `toml:"local_role"`
	// TokenFile or Token holds the tokens of the role operate, and ReadTokenFile or ReadToken those of the role read. There is
	// one token per line, and commands present the first. Calls from other machines require a token.
	TokenFile     string        `toml:"token_file"`
	Token         secret.Secret `toml:"token"`
	ReadTokenFile string        `toml:"read_token_file"`
	ReadToken     secret.Secret `toml:"read_token"`
	// Tokens are those of single operators and applications.
	Tokens []privilege.Entry `toml:"tokens"`
}

// GRPCConfig is the listener for proxies and services that ask over gRPC: Envoy's rate limits and authorization, and Gubernator's
// API. Authorized callers are trusted.
type GRPCConfig struct {
	Listen   string `toml:"listen"`    // "": off
	TLSCert  string `toml:"tls_cert"`  // PEM, with the chain; "" with TLSKey: plain HTTP/2
	TLSKey   string `toml:"tls_key"`   // PEM
	ClientCA string `toml:"client_ca"` // PEM; authorities of the required client certificates; "": not required
	// TokenFile or Token holds the callers' token. If neither is set, no token is required.
	TokenFile       string        `toml:"token_file"`
	Token           secret.Secret `toml:"token"`
	MaxConns        int           `toml:"max_connections"`
	MaxStreams      int           `toml:"max_streams"`      // calls at once of one connection
	ResponseHeaders bool          `toml:"response_headers"` // the rate-limit service tells Envoy the limit headers
}

// BearerToken returns the token that callers must present, or "" if none is configured. It reads the token file.
func (c GRPCConfig) BearerToken() (string, error) {
	if c.Token == "" && c.TokenFile == "" {
		return "", nil
	}
	token, err := secret.ReadText("grpc.token", c.Token, c.TokenFile)
	if err == nil && strings.ContainsAny(token, "\r\n") {
		return "", errors.New("grpc.token: it has several lines, and no caller can present such a token: keep the token alone")
	}
	return token, err
}

// GubernatorConfig is the listener for Gubernator's clients that speak HTTP and have no key.
type GubernatorConfig struct {
	Listen string `toml:"listen"` // "": off
}

// DescriptorConfig is one [[limits.descriptors]] entry: which policy counts descriptors of Envoy's rate-limit service.
type DescriptorConfig struct {
	Domain    string                  `toml:"domain"`
	Entries   []DescriptorEntryConfig `toml:"entries"`
	Policy    string                  `toml:"policy"`
	Unlimited bool                    `toml:"unlimited"` // in place of a policy
}

// DescriptorEntryConfig is a part of a descriptor. An empty Value matches anything, and a trailing * matches a prefix.
type DescriptorEntryConfig struct {
	Key   string `toml:"key"`
	Value string `toml:"value"`
}

// SecretsConfig says where the two secrets come from; a file or the value itself (by environment), never both.
type SecretsConfig struct {
	ClusterFile string        `toml:"cluster_file"` // the cluster secret: whoever holds it is a peer
	Cluster     secret.Secret `toml:"cluster"`
	KeyFile     string        `toml:"key_file"` // the key for secrets at rest; the same on every node
	Key         secret.Secret `toml:"key"`
	// PreviousKeyFile or PreviousKey holds further keys for secrets at rest, one per line. They decrypt secrets that are not yet
	// encrypted with Key.
	PreviousKeyFile string        `toml:"previous_key_file"`
	PreviousKey     secret.Secret `toml:"previous_key"`
}

// LogConfig configures the log on standard error.
type LogConfig struct {
	Level  string `toml:"level"`  // debug, info, warn, error
	Format string `toml:"format"` // json, text
}

// MembershipConfig says who votes, and when the leader removes a member by itself.
type MembershipConfig struct {
	Voter             bool              `toml:"voter"`               // false: a node that joins listens and limits, without a vote
	MinVoters         int               `toml:"min_voters"`          // only an operator with --force can go below it
	StabilizationTime tomlfile.Duration `toml:"stabilization_time"`  // for how long a node that joined answers before it votes
	DeadServerCleanup tomlfile.Duration `toml:"dead_server_cleanup"` // after how long a dead member is removed; 0: never
}

// BackupConfig sets the schedule and the encryption keys of this node's backups.
type BackupConfig struct {
	Dir      string            `toml:"dir"` // "": no scheduled backups
	Interval tomlfile.Duration `toml:"interval"`
	Keep     int               `toml:"keep"`     // how many of this node's backups stay in Dir
	KeyFile  string            `toml:"key_file"` // age keys; "": not encrypted
}

// RuleConfig is one limit.
type RuleConfig struct {
	Limit     int64             `toml:"limit"`
	Window    tomlfile.Duration `toml:"window"`
	Algorithm string            `toml:"algorithm"`  // "sliding_window", "fixed_window" or "token_bucket"
	Burst     int64             `toml:"burst"`      // capacity, for token buckets only; 0: Limit
	TimeZone  string            `toml:"time_zone"`  // of a calendar window; "": UTC
	AnchorDay int64             `toml:"anchor_day"` // on which a week or month begins; 0: the first
}

// PolicyConfig is one [[limits.policies]] entry: a limit on top of the layers' own.
type PolicyConfig struct {
	Name         string   `toml:"name"`
	By           []string `toml:"by"`           // "address", "key", "user", "organization", "route"; "check" or "descriptor" alone
	Layers       []string `toml:"layers"`       // "anonymous", "api_key", "user"; empty: all
	Routes       []string `toml:"routes"`       // names of [[routes]]; empty: all requests
	Plans        []string `toml:"plans"`        // names of [plans], or "none"; empty: all
	Environments []string `toml:"environments"` // "live", "test"; empty: both
	RuleConfig
	Shadow bool `toml:"shadow"` // evaluated, counted and logged, never enforced

	// Where the answers of the routes state what a request has cost, and the cost of an answer that does not.
	CostHeader  string   `toml:"cost_header"`
	CostFields  []string `toml:"cost_fields"`
	CostDefault int64    `toml:"cost_default"`
	Charge      string   `toml:"charge"` // when Envoy sends a descriptor's hits: "before", "after", or "" if that is not known
}

// LimitsConfig holds the policies by layer and the ledger's settings.
type LimitsConfig struct {
	Anonymous    RuleConfig         `toml:"anonymous"`
	APIKey       RuleConfig         `toml:"api_key"`
	User         RuleConfig         `toml:"user"`
	Documents    RuleConfig         `toml:"documents"`
	SignIn       RuleConfig         `toml:"sign_in"` // left out: 100 a minute, or Anonymous if that lets more through
	Policies     []PolicyConfig     `toml:"policies"`
	Descriptors  []DescriptorConfig `toml:"descriptors"`
	KeyCeiling   KeyCeilingConfig   `toml:"key_ceiling"`
	OnIsolation  string             `toml:"on_isolation"` // "strict" (default) or "available"
	MaxClockSkew tomlfile.Duration  `toml:"max_clock_skew"`
	Lease        tomlfile.Duration  `toml:"lease"`      // how far ahead of the leader's clock the horizon is set
	DeadAfter    tomlfile.Duration  `toml:"dead_after"` // a node silent for so long loses its share
	MaxBuckets   int                `toml:"max_buckets"`
	DebugHeader  bool               `toml:"debug_header"` // responses say whether their decision waited for a message
}

// AuthConfig configures tokens, sessions and passwords.
type AuthConfig struct {
	TokenTTL          tomlfile.Duration `toml:"token_ttl"`
	RefreshTTL        tomlfile.Duration `toml:"refresh_ttl"`
	RefreshReuseGrace tomlfile.Duration `toml:"refresh_reuse_grace"`
	MaxStaleness      tomlfile.Duration `toml:"max_staleness"`
	OnStale           string            `toml:"on_stale"` // "refuse" (default) or "serve"
	SigningAlgorithm  string            `toml:"signing_algorithm"`
	SigningRotation   tomlfile.Duration `toml:"signing_rotation"`
	MaxSessions       int               `toml:"max_sessions"`
	Registration      string            `toml:"registration"` // "open" (default) or "closed"
	Invitations       bool              `toml:"invitations"`
	CookieSessions    bool              `toml:"cookie_sessions"`
	AuditRetention    tomlfile.Duration `toml:"audit_retention"`
	KeyPrefix         string            `toml:"key_prefix"`
	OnLeakedKey       string            `toml:"on_leaked_key"`      // "revoke" or "warn"
	ForwardedMetadata []string          `toml:"forwarded_metadata"` // names in the metadata of keys
	// ImportedKeyPrefixes are the prefixes of API keys that were imported by hash from other programs.
	ImportedKeyPrefixes []string     `toml:"imported_key_prefixes"`
	Introspectors       []string     `toml:"introspectors"`    // ids of organizations
	CredentialCache     bool         `toml:"credential_cache"` // false for measurements
	Argon2              Argon2Config `toml:"argon2"`
	// Issuers are the other issuers whose tokens are accepted.
	Issuers []issuers.Entry `toml:"issuers"`
}

// Argon2Config holds the parameters of new password hashes and the size of the hashing queue.
type Argon2Config struct {
	MemoryKiB   int `toml:"memory_kib"`
	Iterations  int `toml:"iterations"`
	Parallelism int `toml:"parallelism"`
	Workers     int `toml:"workers"`
	Queue       int `toml:"queue"`
}

// OAuthConfig lists the providers.
type OAuthConfig struct {
	RedirectURIs []string                       `toml:"redirect_uris"`
	Google       ProviderConfig                 `toml:"google"`
	GitHub       ProviderConfig                 `toml:"github"`
	Providers    map[string]NamedProviderConfig `toml:"providers"`
}

// ProviderConfig is one OAuth provider; off while ClientID is "". Empty URLs mean the built-in ones.
type ProviderConfig struct {
	ClientID         string        `toml:"client_id"`
	ClientSecret     secret.Secret `toml:"client_secret"`
	ClientSecretFile string        `toml:"client_secret_file"` // alternative to ClientSecret
	Issuer           string        `toml:"issuer"`
	PreviousIssuers  []string      `toml:"previous_issuers"` // other names of the same issuer
	AuthURL          string        `toml:"auth_url"`
	TokenURL         string        `toml:"token_url"`
	UserInfoURL      string        `toml:"userinfo_url"`
	JWKSURL          string        `toml:"jwks_url"`
	Scopes           []string      `toml:"scopes"`
}

// NamedProviderConfig is one [oauth.providers.<name>]: nothing about it is built in.
type NamedProviderConfig struct {
	Kind string `toml:"kind"` // "oidc" (default) or "github"
	ProviderConfig
	TrustEmail bool `toml:"trust_email"` // its addresses count as verified, whatever it says
}

// ScopesConfig lists the application's resources. Scopes may name these and Sluice's own.
type ScopesConfig struct {
	Resources []string `toml:"resources"`
}

// SlogLevel returns the configured level, or info if it is unknown.
func (c LogConfig) SlogLevel() slog.Level {
	var level slog.Level
	if level.UnmarshalText([]byte(c.Level)) != nil {
		return slog.LevelInfo
	}
	return level
}

// MaxVoters bounds the voters of the Raft configuration, which rides in every one of its entries and snapshots.
const MaxVoters = 7

// MaxServers bounds the members of a cluster, with or without a vote.
const MaxServers = 27
