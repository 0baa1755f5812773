// Package authapi is the HTTP surface of a node: accounts, sessions, API keys, the forward-auth check, the gateway to
// configured upstreams, and the documents that describe them.
//
// Start with [New], which takes everything a [Server] needs as a [Config], and [Server.Serve]. What the handlers read
// and change of the cluster is behind four interfaces ([State], [Cluster], [Limits], [Sealer]); package
// authtest has fakes of all four.
//
// Every response is well-formed and carries a request id, whatever went wrong. All responses except those of /livez and /readyz
// also carry the limit headers. Errors reveal no internals. A cached credential is checked without a disk, a global lock or an
// allocation. Nothing of a request is kept after its handler has returned.
//
// The package knows neither Raft nor gossip, and opens no listeners: it serves those that it is given.
//
// It only puts the API together (build.go). The packages below it do the work, and their package comments explain the design.
// CONTRIBUTING.md lists them, and docs/reference/compatibility.md says which packages a program can rely on.
//
// # Contents
//
// [Config], [LiveConfig] and [Server] are defined here. All other names refer to the package that defines them.
//
// Server also has the methods of [operator.Service]:
//
//   - users: CreateUser, FindUser, ListUsers, SetUserDisabled, SetOneTimePassword, ResetPassword, IssueResetCode, ListSessions, EndSession, Import
//   - organizations: ListOrganizations, SetPlan, AuditLog
//   - API keys: FindKey, ListKeys, RevokeKey, RevokeKeys
//   - tokens: RevokeToken, ListRevokedTokens
//   - limits: PutSettings, Subject, SubjectByKey, ResetLimits, ResetLimitsBy
//   - maintenance: Maintain, RotateSigningKey, RotateSecretsKey, UseSecretsKey, CheckSecrets, OpensSecrets, Resealing
package authapi

import (
	"io"

	"sluice/authapi/account"
	"sluice/authapi/account/oauth"
	"sluice/authapi/account/password"
	"sluice/authapi/cluster"
	"sluice/authapi/credential"
	"sluice/authapi/edge"
	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/identity"
	"sluice/authapi/gateway"
	"sluice/authapi/internal/queue"
	"sluice/authapi/issuer"
	"sluice/authapi/operator"
	"sluice/authapi/operator/importfile"
	"sluice/authapi/organization"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/ratelimit"
	"sluice/authapi/web"
	"sluice/raftfsm/state"
)

// The errors of a change that got no result. The API answers each of them with 503.
var (
	// ErrUnavailable means that the change did not happen. A retry is safe.
	ErrUnavailable = state.ErrUnavailable
	// ErrUnknown means that the change may have happened. Only a retry under the same request id is safe.
	ErrUnknown = state.ErrUnknown
	// ErrOverloaded means that a bounded queue is full. Nothing happened.
	ErrOverloaded = state.ErrOverloaded
)

// ErrSecretsKey is [state.ErrSecretsKey].
var ErrSecretsKey = state.ErrSecretsKey

// Problems and headers.
type (
	// CORSConfig is [web.CORSConfig].
	CORSConfig = web.CORSConfig
	// HeaderPair is [web.HeaderPair].
	HeaderPair = web.HeaderPair
	// Problem is [web.Problem].
	Problem = web.Problem
	// FieldError is [web.FieldError].
	FieldError = web.FieldError
)

// DefaultCORSMaxAge is [web.DefaultCORSMaxAge].
const DefaultCORSMaxAge = web.DefaultCORSMaxAge

// Bounded queues.
type (
	// QueueCount is [queue.Count].
	QueueCount = queue.Count
)

// Password hashing.
type (
	// KeyWorker is [password.KeyWorker].
	KeyWorker = password.KeyWorker
	// HashWorker is [password.HashWorker].
	HashWorker = password.HashWorker
	// Argon2Config is [password.Argon2Config].
	Argon2Config = password.Argon2Config
	// PasswordCount is [password.Count].
	PasswordCount = password.Count
)

// LimitMemory calls [password.LimitMemory].
func LimitMemory() (limit int64, set bool) { return password.LimitMemory() }

// HashesAtOnce calls [password.HashesAtOnce].
func HashesAtOnce(cfg Argon2Config) int { return password.HashesAtOnce(cfg) }

// Connections and client addresses.
type (
	// MalformedCount is [conn.MalformedCount].
	MalformedCount = conn.MalformedCount
	// ConnectionCount is [conn.ConnectionCount].
	ConnectionCount = conn.ConnectionCount
	// UntrustedCount is [conn.UntrustedCount].
	UntrustedCount = conn.UntrustedCount
)

// ValidNAT64Bits calls [conn.ValidNAT64Bits].
func ValidNAT64Bits(bits int) bool { return conn.ValidNAT64Bits(bits) }

// Routes and limits.
type (
	// LimitConfig is [policy.LimitConfig].
	LimitConfig = policy.LimitConfig
	// KeyCeiling is [policy.KeyCeiling].
	KeyCeiling = policy.KeyCeiling
	// Route is [route.Route].
	Route = route.Route
	// RouteCORS is [route.RouteCORS].
	RouteCORS = route.RouteCORS
	// RouteRule is [route.RouteRule].
	RouteRule = route.RouteRule
	// RouteError is [route.RouteError].
	RouteError = route.RouteError
	// DecisionCount is [policy.DecisionCount].
	DecisionCount = policy.DecisionCount
	// DescriptorEntry is [policy.DescriptorEntry].
	DescriptorEntry = policy.DescriptorEntry
	// DescriptorRule is [policy.DescriptorRule].
	DescriptorRule = policy.DescriptorRule
	// Dimension is [policy.Dimension].
	Dimension = policy.Dimension
	// Policy is [policy.Policy].
	Policy = policy.Policy
	// TooManyPoliciesError is [policy.TooManyPoliciesError].
	TooManyPoliciesError = policy.TooManyPoliciesError
	// Limits is [policy.Limits].
	Limits = policy.Limits
	// ShadowCount is [policy.ShadowCount].
	ShadowCount = policy.ShadowCount
	// Subject is [policy.Subject].
	Subject = policy.Subject
	// SubjectBucket is [policy.SubjectBucket].
	SubjectBucket = policy.SubjectBucket
)

// Constants of package [policy].
const (
	DefaultRouteTimeout        = route.DefaultRouteTimeout
	DefaultRouteMaxBody        = route.DefaultRouteMaxBody
	DefaultRouteConnectTimeout = route.DefaultRouteConnectTimeout
	DefaultRouteMaxFails       = route.DefaultRouteMaxFails
	DefaultRouteEjectTime      = route.DefaultRouteEjectTime
	DefaultRouteRetries        = route.DefaultRouteRetries
	DefaultRouteMaxRequests    = route.DefaultRouteMaxRequests
	DefaultRouteWebSocketIdle  = route.DefaultRouteWebSocketIdle
	DefaultRouteMaxWebSockets  = route.DefaultRouteMaxWebSockets
	MaxDescriptors             = policy.MaxDescriptors
	MaxEntries                 = policy.MaxEntries
	MaxEntryText               = policy.MaxEntryText
	ByAddress                  = policy.ByAddress
	ByKey                      = policy.ByKey
	ByOwner                    = policy.ByOwner
	ByUser                     = policy.ByUser
	ByOrganization             = policy.ByOrganization
	ByRoute                    = policy.ByRoute
	ByCheck                    = policy.ByCheck
	ByDescriptor               = policy.ByDescriptor
	PlanNone                   = policy.PlanNone
	MaxCharges                 = policy.MaxCharges
)

// DefaultLimits calls [policy.DefaultLimits].
func DefaultLimits() LimitConfig { return policy.DefaultLimits() }

// CheckPolicies calls [policy.CheckPolicies].
func CheckPolicies(limits LimitConfig, routes []Route) error {
	return policy.CheckPolicies(limits, routes)
}

// RoutePathProblem calls [route.RoutePathProblem].
func RoutePathProblem(path string) string { return route.RoutePathProblem(path) }

// RouteTemplateProblem calls [route.RouteTemplateProblem].
func RouteTemplateProblem(path string) string { return route.RouteTemplateProblem(path) }

// The replicated state.
type (
	// AuditEntry is [cluster.AuditEntry].
	AuditEntry = cluster.AuditEntry
	// State is [cluster.State].
	State = cluster.State
	// AuditFilter is [cluster.AuditFilter].
	AuditFilter = cluster.AuditFilter
	// Cluster is [cluster.Cluster].
	Cluster = cluster.Cluster
	// HealthCheck is [cluster.HealthCheck].
	HealthCheck = cluster.HealthCheck
	// Clock is [cluster.Clock].
	Clock = cluster.Clock
)

// Credentials.
type (
	// Sealer is [credential.Sealer].
	Sealer = credential.Sealer
	// Method is [credential.Method].
	Method = credential.Method
	// Principal is [credential.Principal].
	Principal = credential.Principal
)

// Tokens of other issuers, and what operators do with tokens.
type (
	// Issuer is [issuer.Settings].
	Issuer = issuer.Settings
	// IssuerCount is [issuer.Count].
	IssuerCount = issuer.Count
	// CredentialReport is [edge.CredentialReport].
	CredentialReport = edge.CredentialReport
	// TokenRevocation is [operator.TokenRevocation].
	TokenRevocation = operator.TokenRevocation
	// RevokedToken is [operator.RevokedToken].
	RevokedToken = operator.RevokedToken
)

// Constants of package [credential].
const (
	MethodAnonymous = credential.MethodAnonymous
	MethodAPIKey    = credential.MethodAPIKey
	MethodJWT       = credential.MethodJWT
	MaxTokenTTL     = credential.MaxTokenTTL
)

// Requests, identity headers and checks that come over other protocols.
type (
	// Description is [edge.Description].
	Description = edge.Description
	// Answer is [edge.Answer].
	Answer = edge.Answer
	// IdentityHeaders is [identity.Headers].
	IdentityHeaders = identity.Headers
	// RequestCount is [edge.RequestCount].
	RequestCount = edge.RequestCount
	// RequestDurations is [edge.RequestDurations].
	RequestDurations = edge.RequestDurations
	// CacheCount is [edge.CacheCount].
	CacheCount = edge.CacheCount
)

// DescribedHeader calls [edge.DescribedHeader].
func DescribedHeader(name string) bool { return edge.DescribedHeader(name) }

// IdentityPreset calls [identity.Preset].
func IdentityPreset(name string) (IdentityHeaders, bool) { return identity.Preset(name) }

// IdentityHeaderProblem calls [identity.NameProblem].
func IdentityHeaderProblem(name string) string { return identity.NameProblem(name) }

// WithoutCredential calls [edge.WithoutCredential].
func WithoutCredential(protocols string) string { return edge.WithoutCredential(protocols) }

// TraceHeader calls [edge.TraceHeader].
func TraceHeader(key string, lines []string) string { return edge.TraceHeader(key, lines) }

// The gateway's figures.
type (
	// UpstreamCount is [gateway.UpstreamCount].
	UpstreamCount = gateway.UpstreamCount
	// RouteCount is [gateway.RouteCount].
	RouteCount = gateway.RouteCount
	// UpstreamDurations is [gateway.UpstreamDurations].
	UpstreamDurations = gateway.UpstreamDurations
)

// Envoy's descriptors.
type (
	// Descriptor is [ratelimit.Descriptor].
	Descriptor = ratelimit.Descriptor
	// DescriptorStatus is [ratelimit.DescriptorStatus].
	DescriptorStatus = ratelimit.DescriptorStatus
)

// MaxGubernatorRequests is [ratelimit.MaxGubernatorRequests].
const MaxGubernatorRequests = ratelimit.MaxGubernatorRequests

// Errors of package [ratelimit].
var (
	ErrDescriptor = ratelimit.ErrDescriptor
	ErrGubernator = ratelimit.ErrGubernator
)

// What still opens an account after its password has changed.
type (
	// StandingAccess is [account.StandingAccess].
	StandingAccess = account.StandingAccess
	// StandingIdentity is [account.StandingIdentity].
	StandingIdentity = account.StandingIdentity
	// StandingKey is [account.StandingKey].
	StandingKey = account.StandingKey
	// Cleanup is [account.Cleanup].
	Cleanup = account.Cleanup
)

// Sign-in providers.
type (
	// OAuthConfig is [oauth.Settings].
	OAuthConfig = oauth.Settings
	// OAuthProvider is [oauth.Provider].
	OAuthProvider = oauth.Provider
)

// Constants of package [oauth].
const (
	KindOIDC               = oauth.KindOIDC
	KindGitHub             = oauth.KindGitHub
	ProviderGoogle         = oauth.ProviderGoogle
	ProviderGitHub         = oauth.ProviderGitHub
	DefaultProviderTimeout = oauth.DefaultProviderTimeout
)

// ErrTrustEmail is [oauth.ErrTrustEmail].
var ErrTrustEmail = oauth.ErrTrustEmail

// CheckProviderName calls [oauth.CheckProviderName].
func CheckProviderName(name string) error { return oauth.CheckProviderName(name) }

// CheckRedirectURI calls [oauth.CheckRedirectURI].
func CheckRedirectURI(uri string, secure bool) error { return oauth.CheckRedirectURI(uri, secure) }

// What operators see and change.
type (
	// Operator is [operator.Operator].
	Operator = operator.Operator
	// OperatorUser is [operator.User].
	OperatorUser = operator.User
	// OperatorMembership is [operator.Membership].
	OperatorMembership = operator.Membership
	// OneTimePassword is [operator.OneTimePassword].
	OneTimePassword = operator.OneTimePassword
	// CreatedUser is [operator.CreatedUser].
	CreatedUser = operator.CreatedUser
	// ResetCode is [operator.ResetCode].
	ResetCode = operator.ResetCode
	// PlanChange is [operator.PlanChange].
	PlanChange = operator.PlanChange
	// RotatedKey is [operator.RotatedKey].
	RotatedKey = operator.RotatedKey
	// AuditPage is [operator.AuditPage].
	AuditPage = operator.AuditPage
	// Export is [operator.Export].
	Export = operator.Export
	// ImportReport is [operator.ImportReport].
	ImportReport = operator.ImportReport
	// ImportError is [operator.ImportError].
	ImportError = operator.ImportError
	// GeneratedName is [operator.GeneratedName].
	GeneratedName = operator.GeneratedName
	// KeyLimit is [organization.RateLimitBody].
	KeyLimit = organization.RateLimitBody
	// OperatorKey is [operator.Key].
	OperatorKey = operator.Key
	// OperatorKeyRequest describes a key that an operator creates.
	OperatorKeyRequest = operator.KeyRequest
	// RevokedKeys is [operator.RevokedKeys].
	RevokedKeys = operator.RevokedKeys
	// OperatorPage is [operator.Page].
	OperatorPage[T any] = operator.Page[T]
	// OperatorOrganization is [operator.Organization].
	OperatorOrganization = operator.Organization
	// OperatorSession is [operator.Session].
	OperatorSession = operator.Session
	// Resealing is [operator.Resealing].
	Resealing = operator.Resealing
)

// ImportHead is [importfile.HeadSize].
const ImportHead = importfile.HeadSize

// Errors of package [operator].
var (
	ErrSubject   = operator.ErrSubject
	ErrNoSubject = operator.ErrNoSubject
)

// WriteExport calls [operator.WriteExport].
func WriteExport(w io.Writer, from Export) error { return operator.WriteExport(w, from) }

// ImportProblem calls [importfile.Problem].
func ImportProblem(head []byte) string { return importfile.Problem(head) }

// GossipKeyPurpose calls [state.GossipKeyPurpose].
func GossipKeyPurpose(id string) string { return state.GossipKeyPurpose(id) }
