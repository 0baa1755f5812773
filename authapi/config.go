package authapi

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/account/oauth"
	"sluice/authapi/apiconfig"
	"sluice/authapi/billing/usage"
	"sluice/authapi/credential"
	"sluice/authapi/gateway"
	"sluice/authapi/issuer"
	"sluice/authapi/operator/explain"
	"sluice/authapi/password"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
)

// Config is everything a Server needs. It is taken by value and frozen.
type Config struct {
	State   replica.State
	Cluster replica.Cluster
	Limits  policy.Limits
	Sealer  credential.Sealer
	// HashWorker hashes passwords outside this process. If it is nil, the server hashes them itself.
	HashWorker password.HashWorker
	// PasswordFloor is the lowest cost of password hashes. The zero value means the safe default. Only tests lower it, because they
	// would take minutes otherwise.
	PasswordFloor password.Argon2Config
	// Dial connects the gateway to an upstream. Only tests set it, because a fake clock needs a network in memory.
	Dial gateway.Dial

	Clock   replica.Clock // nil: time.Now
	Logger  *slog.Logger  // nil: discards
	Tracer  trace.Tracer  // nil: requests are not traced, and traceparent passes gateway routes as it is
	Version string        // shown by /api/v1/health
	NodeID  string
	Members func() int // the cluster's size, for Gubernator's clients; nil: 1
	// Nodes asks the cluster's members why requests were refused, and what they have spent.
	Nodes explain.Nodes
	// Started is closed when the node begins to serve. Until then a request waits, as it does for an election. nil: no waiting.
	Started <-chan struct{}
	// Unavailable reports whether the node refuses all requests except health probes. It must be wait-free. nil: never.
	Unavailable func() bool
	// SettingsOutdated reports whether the node has stored newer settings than it can run. It must be wait-free. nil: never.
	SettingsOutdated func() bool
	// ClockConfirmed reports whether Clock is known to be right. Until then nothing is removed because of its age. nil: always.
	ClockConfirmed func() bool

	apiconfig.HTTP

	// Issuers are the other issuers whose tokens are accepted.
	Issuers []issuer.Settings
	// IssuerDir is where their keys are kept across restarts. It is created when needed. "": nowhere.
	IssuerDir string
	// IssuerPeers asks the other nodes for keys that this node cannot fetch. It may be nil. Otherwise see [Server.IssuerKeys].
	IssuerPeers issuer.AskPeers
	// IssuerHistory shows whether an issuer was removed while this node was away. It may be nil.
	IssuerHistory issuer.History
	// Usage says where use over time is counted and kept.
	Usage usage.Settings

	// Console says where the console is served.
	Console ConsoleConfig

	// Mail says how mail to users is sent. Zero: none is sent.
	Mail apiconfig.Mail

	Auth   apiconfig.Auth
	OAuth  oauth.Settings
	Limit  policy.LimitConfig
	Routes []route.Route
	// ScopeResources are the resources that scopes may name, besides Sluice's own.
	ScopeResources []string
	// Barriers keep out the requests that the findings in these settings would let in.
	Barriers []route.Barrier
	// SelfServiceScopes are the only scopes that organizations which are not sellers have at rules and checks. Each such organization
	// then also counts as one owner. If it is nil, every organization has every scope, and chooses the owners of its keys.
	SelfServiceScopes *[]string

	// TLS is the TLS configuration of Serve; nil for plain HTTP. Its NextProtos may name "h2" and "http/1.1", or be empty.
	TLS *tls.Config
}

// withDefaults fills in the defaults and checks the dependencies and limits.
func (c Config) withDefaults() (Config, error) {
	var problems []error
	for _, dep := range []struct {
		name string
		set  bool
	}{
		{"State", c.State != nil}, {"Cluster", c.Cluster != nil}, {"Limits", c.Limits != nil}, {"Sealer", c.Sealer != nil},
		{"Nodes", c.Nodes != nil}, {"Usage.Meter", c.Usage.Meter != nil},
	} {
		if !dep.set {
			problems = append(problems, fmt.Errorf("%s is missing", dep.name))
		}
	}
	if c.Clock == nil {
		c.Clock = time.Now
	}
	if c.ClockConfirmed == nil {
		c.ClockConfirmed = func() bool { return true }
	}
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.HTTP, c.Auth = c.HTTP.WithDefaults(), c.Auth.WithDefaults()
	c.DebugHeader = c.Limit.DebugHeader
	set := c.Live()
	problems = append(problems, set.fill())
	c.Limit, c.ScopeResources = set.Limit, set.ScopeResources
	return c, errors.Join(problems...)
}
