// Package node runs one Sluice node: it reads the configuration, opens the data directory, forms or finds the cluster,
// replicates the state through Raft, gossips the limiter's packets and serves the public API.
//
// Start with [Open], which returns a running [Node], and [Node.Run], which waits until it ends. [LoadConfig] reads the
// configuration for Open. DESIGN.md is the guide to the code, and the top of start.go explains the order of start and stop.
// The comment of each package explains its design.
//
// Guarantees. Two processes never share a data directory. A cluster is formed once, by all initial members together, never by a
// count or a timeout. A node that lost its log but not its identity refuses to start. Every connection between nodes is mutually
// authenticated under the cluster secret before any of its data is trusted.
//
// A node that cannot trust its disk exits with code 3 and relies on a supervisor to restart it. [NeedsOperator] identifies the
// failures that a restart does not fix. docs/operate/runbook.md describes each failure and its remedy.
//
// Package authapi handles the payloads of the public API. This package only implements the small interfaces that authapi needs.
//
// # What is defined here
//
//   - Lifecycle: [Open], [Node.Run], [Node.Drain], [Node.Close], [Node.Done], [Node.Err], [NeedsOperator], [ErrOtherKey], [ErrSuperseded],
//     [ErrRejoin].
//   - Options: [Option] and the functions whose names begin with With; [NewLogger].
//   - Health: [Node.Ready], [Node.Health].
//   - Reloading: [Node.Reload], [Node.ReloadCertificate], [Node.ReloadOAuth], [Node.ReloadSecretsKeys], [Node.ReloadTokens].
//   - Addresses: [Node.HTTPAddr], [Node.AdminAddr], [Node.GRPCAddr], [Node.GubernatorAddr], [Node.PeerAddress], [Node.GossipAddress].
//   - The cluster: [Node.ID], [Node.LeaderID], [Node.Cluster], [Node.State], [Node.AppliedIndex], [Node.Rosters], [Node.Resets],
//     [Node.SettingsVersion].
//
// All other names refer to the packages below this one. CONTRIBUTING.md lists them, and docs/reference/compatibility.md says which
// packages a program can rely on.
package node

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"time"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/backup"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/consensus"
	"sluice/node/datadir"
	"sluice/node/issuers"
	"sluice/node/membership"
	"sluice/node/membership/recovery"
	"sluice/node/peer"
	"sluice/node/privilege"
	"sluice/node/secret"
	"sluice/node/tomlfile"
	"sluice/node/trust"
)

// AdminProblem is an error of the admin API. See [web.AdminProblem].
type AdminProblem = web.AdminProblem

// AdminFieldError is one mistake of an [AdminProblem].
type AdminFieldError = web.AdminFieldError

// Types of package [secret].
type (
	// PeerIdentity is what a peer's certificate says.
	PeerIdentity = secret.PeerIdentity
	// Sealer encrypts secrets at rest with AES-256-GCM under a key derived from secrets.key: version, 12 random bytes of nonce,
	// ciphertext.
	Sealer = secret.Sealer
	// Secret is a text that prints as "(set)" or "".
	Secret = secret.Secret
)

// ErrWeakSecret means that a secret is too short or too plain to be one. `sluice secret new` prints a good one.
var ErrWeakSecret = secret.ErrWeakSecret

// NewSecret returns a fresh secret for secrets.cluster or secrets.key: 32 random bytes in unpadded base64url after a recognisable
// prefix. See [secret.New].
func NewSecret() string {
	return secret.New()
}

// TextSecret returns a secret with exactly the bytes of text, without surrounding spaces. See [secret.TextSecret].
func TextSecret(text []byte) (string, error) {
	return secret.TextSecret(text)
}

// ParseCertificates returns all certificates of a PEM file, in its order. See [secret.ParseCertificates].
func ParseCertificates(text []byte) ([]*x509.Certificate, error) {
	return secret.ParseCertificates(text)
}

// ParseKeyPair returns the certificate, with its chain, and the key of two PEM files. See [secret.ParseKeyPair].
func ParseKeyPair(certificate, key []byte) (tls.Certificate, error) {
	return secret.ParseKeyPair(certificate, key)
}

// Errors of package [datadir].
var (
	// ErrDataDirInUse means that another process holds the data directory.
	ErrDataDirInUse = datadir.ErrDataDirInUse
	// ErrNotDataDir means that data_dir is a directory with files that no node has put there.
	ErrNotDataDir = datadir.ErrNotDataDir
	// ErrLeft means that the data directory belongs to a node that left the cluster permanently.
	ErrLeft = datadir.ErrLeft
	// ErrRecovering means that a recovery of the data directory was interrupted.
	ErrRecovering = datadir.ErrRecovering
)

// NodeID returns the id of the node that owns this data directory. See [datadir.NodeID].
func NodeID(dataDirectory string, now time.Time) (string, error) {
	return datadir.NodeID(dataDirectory, now)
}

// Types of package [tomlfile].
type (
	// Mistake is one thing that is wrong with a configuration.
	Mistake = tomlfile.Problem
	// Duration is a time.Duration written as "1s" or "15m".
	Duration = tomlfile.Duration
)

// EnvironmentName is the variable that overrides a setting: "limits.anonymous.limit" is SLUICE_LIMITS__ANONYMOUS__LIMIT. See
// [tomlfile.EnvironmentName].
func EnvironmentName(key string) string {
	return tomlfile.EnvironmentName(key)
}

// Types of package [config].
type (
	// Config is one node's configuration file (TOML), the environment's overrides applied.
	Config = config.Config
	// IdentityHeadersConfig names the identity headers of the forward-auth check and of gateway routes. Fields that are set
	// override the preset.
	IdentityHeadersConfig = config.IdentityHeadersConfig
	// HTTPConfig is the public listener.
	HTTPConfig = config.HTTPConfig
	// CORSConfig says which web pages may call the API from a browser.
	CORSConfig = config.CORSConfig
	// PeerConfig is the listener for Raft and forwarded writes, mutual TLS.
	PeerConfig = config.PeerConfig
	// GossipConfig is memberlist's listener, UDP and TCP, encrypted.
	GossipConfig = config.GossipConfig
	// AdminConfig is the operators' listener: /metrics, /livez, /readyz, and the admin API.
	AdminConfig = trust.AdminConfig
	// GRPCConfig is the listener for proxies and services that ask over gRPC: Envoy's rate limits and authorization, and Gubernator's
	// API.
	GRPCConfig = trust.GRPCConfig
	// GubernatorConfig is the listener for Gubernator's clients that speak HTTP and have no key.
	GubernatorConfig = config.GubernatorConfig
	// DescriptorConfig is one [[limits.descriptors]] entry: which policy counts descriptors of Envoy's rate-limit service.
	DescriptorConfig = config.DescriptorConfig
	// DescriptorEntryConfig is a part of a descriptor.
	DescriptorEntryConfig = config.DescriptorEntryConfig
	// SecretsConfig says where the two secrets come from; a file or the value itself (by environment), never both.
	SecretsConfig = trust.SecretsConfig
	// LogConfig configures the log on standard error.
	LogConfig = config.LogConfig
	// RaftConfig tunes consensus.
	RaftConfig = config.RaftConfig
	// StorageConfig says when a disk is too full, and when it takes too long.
	StorageConfig = config.StorageConfig
	// MembershipConfig says who votes, and when the leader removes a member by itself.
	MembershipConfig = config.MembershipConfig
	// BackupConfig sets the schedule and the encryption keys of this node's backups.
	BackupConfig = config.BackupConfig
	// RuleConfig is one limit.
	RuleConfig = config.RuleConfig
	// PolicyConfig is one [[limits.policies]] entry: a limit on top of the layers' own.
	PolicyConfig = config.PolicyConfig
	// LimitsConfig holds the policies by layer and the ledger's settings.
	LimitsConfig = config.LimitsConfig
	// AuthConfig configures tokens, sessions and passwords.
	AuthConfig = config.AuthConfig
	// Argon2Config holds the parameters of new password hashes and the size of the hashing queue.
	Argon2Config = config.Argon2Config
	// OAuthConfig lists the providers.
	OAuthConfig = trust.OAuthConfig
	// ProviderConfig is one OAuth provider; off while ClientID is "".
	ProviderConfig = trust.ProviderConfig
	// NamedProviderConfig is one [oauth.providers.<name>]: nothing about it is built in.
	NamedProviderConfig = trust.NamedProviderConfig
	// ScopesConfig is the catalogue of resources that scopes may name.
	ScopesConfig = config.ScopesConfig
	// RouteConfig is one [[routes]] entry.
	RouteConfig = routes.Entry
	// IssuerConfig is one [[auth.issuers]] entry.
	IssuerConfig = issuers.Entry
	// RouteCORSConfig lists the web pages that may call a gateway route. Without origins, the upstreams handle CORS themselves.
	RouteCORSConfig = routes.CORS
	// RouteRuleConfig says what requests of some methods need.
	RouteRuleConfig = routes.Rule
	// AdminTokenConfig is one [[admin.tokens]] entry: the token of one operator, or of an application.
	AdminTokenConfig = privilege.Entry
	// SettingChange is one setting that differs between two configurations.
	SettingChange = adminapi.SettingChange
	// ConfigError lists every mistake in a configuration, in the order of the file.
	ConfigError = config.ConfigError
	// TracingConfig says where traces go, and how many.
	TracingConfig = config.TracingConfig
)

// DefaultConfig returns the configuration of an empty file. See [config.Default].
func DefaultConfig() Config {
	return config.Default()
}

// LoadConfig reads the file, applies the overrides of environ (as os.Environ gives them) and checks the result. See [config.Load].
func LoadConfig(path string, environ []string) (Config, error) {
	return config.Load(path, environ)
}

// LoadUnchecked is LoadConfig for commands that only need to find the node. It checks only the names and types of settings. See
// [config.LoadUnchecked].
func LoadUnchecked(path string, environ []string) (Config, error) {
	return config.LoadUnchecked(path, environ)
}

// LoadIdentity returns the cluster's name and the data directory, which are needed to issue a node's certificate. It validates
// nothing else, because other settings may name files that do not exist yet. See [config.LoadIdentity].
func LoadIdentity(path string, environ []string) (cluster, dataDirectory string, err error) {
	return config.LoadIdentity(path, environ)
}

// DefaultsWith returns the default configuration with the environment's overrides. The result is incomplete and not validated.
// See [config.DefaultsWith].
func DefaultsWith(environ []string) (Config, error) {
	return config.DefaultsWith(environ)
}

// SetListen changes http.listen in a configuration file and leaves every other line as it is. See [config.SetListen].
func SetListen(path, address string) error {
	return config.SetListen(path, address)
}

// Types of package [peer].
type (
	// PeerPair is a certificate and its key, PEM each.
	PeerPair = peer.Pair
	// PeerCredentials supplies the TLS settings between nodes and reads who is at the other end.
	PeerCredentials = peer.Credentials
)

// ErrPeerAuthority means that the given certificate and key are not an authority that can sign.
var ErrPeerAuthority = peer.ErrAuthority

// NewPeerAuthority creates an Ed25519 authority for the certificates of a cluster's nodes. It is valid until now plus life, and
// from one day before now, to allow for slow clocks. See [peer.NewAuthority].
func NewPeerAuthority(cluster string, life time.Duration, now time.Time) (PeerPair, error) {
	return peer.NewAuthority(cluster, life, now)
}

// NewPeerCertificate creates the certificate of one node. The authority comes from NewPeerAuthority, or is any other matching
// certificate and key (PKCS #8). See [peer.NewCertificate].
func NewPeerCertificate(authority PeerPair, id PeerIdentity, life time.Duration, now time.Time) (PeerPair, error) {
	return peer.NewCertificate(authority, id, life, now)
}

// Types of package [consensus].
type (
	// DiskSpace is the size and the free space of a file system.
	DiskSpace = consensus.DiskSpace
	// LogStore is what Raft keeps its log and its vote in.
	LogStore = consensus.LogStore
)

// Errors of package [consensus].
var (
	// ErrLogLost means that the data directory says that this node has joined a cluster, and its log is gone.
	ErrLogLost = consensus.ErrLogLost
	// ErrNoSpace means that the data directory's disk has less free space than the critical threshold of [StorageConfig].
	ErrNoSpace = consensus.ErrNoSpace
)

// Types of package [adminapi], about the leader and the voters.
type (
	// TransferLeader is the body of POST /v1/cluster/transfer-leader.
	TransferLeader = adminapi.TransferLeader
	// TransferredLeader is the answer of POST /v1/cluster/transfer-leader.
	TransferredLeader = adminapi.TransferredLeader
	// ChangeVote is the body of POST /v1/cluster/promote and /v1/cluster/demote.
	ChangeVote = adminapi.ChangeVote
	// ChangedVote is the answer of POST /v1/cluster/promote and /v1/cluster/demote.
	ChangedVote = adminapi.ChangedVote
)

// Errors of package [membership].
var (
	// ErrNotMember means that this data directory has agreed to form one cluster, but the initial members belong to another.
	ErrNotMember = membership.ErrNotMember
	// ErrFormationChanged means that an initial member lost its data directory while the cluster was being formed. It is unknown
	// whether the formation completed.
	ErrFormationChanged = membership.ErrFormationChanged
	// ErrRemoved means that the cluster removed this node from its configuration.
	ErrRemoved = membership.ErrRemoved
	// ErrTwin means that another process runs with a copy of this data directory.
	ErrTwin = membership.ErrTwin
)

// Types of package [adminapi], about removing a node.
type (
	// RemoveNode is the body of POST /v1/cluster/remove.
	RemoveNode = adminapi.RemoveNode
	// RemovedNode is the answer of POST /v1/cluster/remove.
	RemovedNode = adminapi.RemovedNode
)

// Types of package [recovery].
type (
	// RecoverOptions say what Recover does.
	RecoverOptions = recovery.Options
	// RecoveredMember is one member of the cluster as it was.
	RecoveredMember = recovery.RecoveredMember
	// Recovery is what Recover found, and did or would do.
	Recovery = recovery.Recovery
)

// Recover turns a stopped node into a one-node cluster, after its cluster has permanently lost the majority. See
// [recovery.Recover].
func Recover(cfg Config, o RecoverOptions) (report Recovery, err error) {
	return recovery.Recover(context.Background(), cfg, o)
}

// Types of package [adminapi], about the key that encrypts stored secrets.
type (
	// SecretsStatus is the answer of GET /v1/secrets: how secrets at rest are sealed.
	SecretsStatus = adminapi.SecretsStatus
	// SecretsNode lists the keys that one member holds.
	SecretsNode = adminapi.SecretsNode
	// SecretsProgress is the leader's progress in re-encrypting all secrets with the current key.
	SecretsProgress = adminapi.SecretsProgress
	// RotatedSecrets is the answer of POST /v1/secrets/rotate.
	RotatedSecrets = adminapi.RotatedSecrets
)

// Types of package [adminapi], about the settings.
type (
	// SettingsVersion is one version of the settings.
	SettingsVersion = adminapi.SettingsVersion
	// Settings is the answer of GET /v1/settings and /v1/settings/versions/{version}.
	Settings = adminapi.Settings
	// SettingsPlan says what applying a document would do.
	SettingsPlan = adminapi.SettingsPlan
	// SettingsApplied is the answer of PUT /v1/settings and POST /v1/settings/rollback. Version is the newest version. Applied is
	// false if the same text was the newest version already.
	SettingsApplied = adminapi.SettingsApplied
)

// Types of packages [backup] and [adminapi].
type (
	// RestoreOptions say what a restore may replace.
	RestoreOptions = backup.RestoreOptions
	// Restored is the answer of POST /v1/restore.
	Restored = adminapi.Restored
)

// Further types of package [adminapi].
type (
	// NoteRequest is the body of calls that need nothing but a reason.
	NoteRequest = adminapi.NoteRequest
	// KeyLimitRequest is the body of POST /v1/keys/{key}/limit.
	KeyLimitRequest = adminapi.KeyLimitRequest
	// TokenCheck is the body of POST /v1/tokens/check.
	TokenCheck = adminapi.TokenCheck
	// UserStateRequest is the body of POST /v1/users/{user}/disable and …/enable.
	UserStateRequest = adminapi.UserStateRequest
	// PasswordRequest is the body of POST /v1/users/{user}/password. It selects what is revoked together with the old password.
	PasswordRequest = adminapi.PasswordRequest
	// UserRequest is the body of POST /v1/users.
	UserRequest = adminapi.UserRequest
	// PlanRequest is the body of POST /v1/organizations/{organization}/plan.
	PlanRequest = adminapi.PlanRequest
	// ClusterStatus is the answer of GET /v1/cluster: the cluster as one node sees it.
	ClusterStatus = adminapi.ClusterStatus
	// RosterStatus is the newest list of nodes that hold shares.
	RosterStatus = adminapi.RosterStatus
	// LeaveEntry says who has the share of a node that left.
	LeaveEntry = adminapi.LeaveEntry
	// NodeStatus is one member.
	NodeStatus = adminapi.NodeStatus
	// KeyringStatus is the answer of GET /v1/cluster/keyring: what the nodes seal and open gossip with.
	KeyringStatus = adminapi.KeyringStatus
	// KeyringKey is one key.
	KeyringKey = adminapi.KeyringKey
	// KeyringNode is the keyring in force on one member.
	KeyringNode = adminapi.KeyringNode
	// KeyringInstall is the body of POST /v1/cluster/keyring/install.
	KeyringInstall = adminapi.KeyringInstall
	// KeyringChange is the body of POST /v1/cluster/keyring/use and …/remove.
	KeyringChange = adminapi.KeyringChange
	// KeyringChanged is the answer to installing, using or removing Key. Changed is false if there was nothing to do.
	KeyringChanged = adminapi.KeyringChanged
	// LimitsQuery names whose limits a call is about.
	LimitsQuery = adminapi.LimitsQuery
	// LimitsExplained is the answer of /v1/limits/explain.
	LimitsExplained = adminapi.LimitsExplained
	// LimitsSubject identifies the key, user, organization, address or bucket that a call is about.
	LimitsSubject = adminapi.LimitsSubject
	// PolicyExplained is one policy's bucket for a subject, all nodes together.
	PolicyExplained = adminapi.PolicyExplained
	// Units is an amount in thousandths of a unit. JSON shows it in units: 1500 is 1.5.
	Units = adminapi.Units
	// RefusalExplained is the last request that was not admitted.
	RefusalExplained = adminapi.RefusalExplained
	// NodeExplained is one node's part of a bucket.
	NodeExplained = adminapi.NodeExplained
	// TransferExplained is what one node lent another in the window.
	TransferExplained = adminapi.TransferExplained
	// AskExplained is a request for shares that is on its way.
	AskExplained = adminapi.AskExplained
	// BeliefExplained is what a node last heard from a peer. The node uses it to choose whom to ask, never to admit a request.
	BeliefExplained = adminapi.BeliefExplained
	// LimitsReset is the answer of /v1/limits/reset.
	LimitsReset = adminapi.LimitsReset
	// BucketReset is a bucket whose counters were set back to zero.
	BucketReset = adminapi.BucketReset
	// RotateSecrets is the body of POST /v1/secrets/rotate.
	RotateSecrets = adminapi.RotateSecrets
	// SettingsVersions is the answer of GET /v1/settings/versions: what is kept, the newest first.
	SettingsVersions = adminapi.SettingsVersions
	// SettingsCheck is the body of POST /v1/settings/check: a document, or a version that is kept.
	SettingsCheck = adminapi.SettingsCheck
	// SettingsPut is the body of PUT /v1/settings.
	SettingsPut = adminapi.SettingsPut
	// SettingsRollback is the body of POST /v1/settings/rollback.
	SettingsRollback = adminapi.SettingsRollback
)

// OperatorHeader with the value 1 marks a call of the admin listener that comes over loopback without a token.
const OperatorHeader = adminapi.OperatorHeader

// The calendar windows, for RuleConfig.Window.
const (
	WindowDay   = tomlfile.Day
	WindowWeek  = tomlfile.Week
	WindowMonth = tomlfile.Month
	WindowYear  = tomlfile.Year
)

// IdleShare is an element of ClusterStatus.IdleShares.
type IdleShare = adminapi.IdleShare
