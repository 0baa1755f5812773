package policy

import (
	"crypto/x509"
	"errors"
	"fmt"
	"time"

	"sluice/authapi/web"
	"sluice/limiter"
)

// LimitConfig holds the policies by layer. Names are what RateLimit-Policy shows and part of a bucket's identity.
type LimitConfig struct {
	Anonymous limiter.Rule // policy "anonymous": by address
	APIKey    limiter.Rule // policy "api_key": by key
	User      limiter.Rule // policy "user": by user
	Documents limiter.Rule // policy "documents": by address
	SignIn    limiter.Rule // policy "sign_in": by address, and renewals by session
	Plans     map[string]limiter.Rule
	Policies  []Policy // on top of those; a request spends from all that count it, or from none
	// Descriptors say which limits Envoy's rate-limit service keeps.
	Descriptors []DescriptorRule
	// DebugHeader adds X-RateLimit-Debug to every response with a decision: waited=1 where it waited for a message of
	// another node, waited=0 where not. For measurements: it tells clients how the cluster works.
	DebugHeader bool
}

// DefaultLimits are the policies of the contract.
func DefaultLimits() LimitConfig {
	return LimitConfig{
		Anonymous: limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.SlidingWindow},
		APIKey:    limiter.Rule{Limit: 100, Window: 60, Algorithm: limiter.SlidingWindow},
		User:      limiter.Rule{Limit: 100, Window: 60, Algorithm: limiter.SlidingWindow},
		Documents: limiter.Rule{Limit: 600, Window: 60, Algorithm: limiter.SlidingWindow},
		SignIn:    limiter.Rule{Limit: 100, Window: 60, Algorithm: limiter.SlidingWindow},
	}
}

// Route is one [[routes]] entry.
type Route struct {
	Name       string
	Host       string // "" for any
	PathPrefix string // matches the path itself and everything below it; see RoutePathProblem
	// CaseSensitive: the application tells paths apart by their case. Otherwise a path in another case has to meet the route's rules too.
	CaseSensitive bool
	Rules         []RouteRule
	// Credentials are the headers in which this node looks for a credential, "x-api-key" and "authorization"; none for both. What is not
	// among them is the application's: no part of the decision, and passed on as it came.
	Credentials []string
	// Upstreams are the URLs that requests go to in turn, Upstream before them; none for a rule of verify only. What follows is of
	// routes with upstreams alone, and zero values are defaults.
	Upstream  string
	Upstreams []string
	// UpstreamCA vouches for the certificates of https upstreams; nil: the system's.
	UpstreamCA *x509.CertPool
	// StripPrefix removes PathPrefix before the upstream sees the path.
	StripPrefix bool
	// PreserveHost sends upstreams the client's Host in place of their own.
	PreserveHost bool
	// ConnectTimeout is for a connection with its TLS handshake, Timeout from the end of the request to the answer's header,
	// IdleTimeout for each silence of the upstream while bodies are on their way (0: Timeout). None bounds the whole.
	ConnectTimeout, Timeout, IdleTimeout time.Duration
	MaxBodyBytes                         int64 // of a request's body
	MaxAnswerBytes                       int64 // of an answer's body; 0: any
	// MaxRequests is how many requests, WebSockets among them, may be at one upstream at once.
	MaxRequests int
	// Retries is how often a request may be sent again, where that is safe; negative for never.
	Retries int
	// MaxFails in a row eject an upstream for EjectTime, and longer each time that it fails again right away.
	MaxFails  int
	EjectTime time.Duration
	// WebSocket lets handshakes through; MaxWebSockets may be open at once, each silent for WebSocketIdleTimeout at most.
	WebSocket            bool
	WebSocketIdleTimeout time.Duration
	MaxWebSockets        int
	// CORS are the web pages that may call the route, in place of what upstreams say of that. nil: they answer for themselves.
	CORS *RouteCORS
}

// RouteCORS is CORSConfig for one route. Preflights are answered by Sluice; methods are those of the route's rules.
type RouteCORS struct {
	web.CORSConfig
	Headers     []string // request headers that pages may set, besides those that the API itself takes
	Expose      []string // answer headers that pages may read, besides those that Sluice sets
	Credentials bool     // pages may send cookies
}

// RouteRule says what requests of some methods need. The first rule whose Methods include the request's applies; a
// request that none covers is 405.
type RouteRule struct {
	Methods   []string // "*" for all
	Scopes    []string // all needed of a key
	Anonymous bool     // may pass without a credential
	Cost      int64    // units; at least 1
}

// RouteError is why a Route is impossible.
type RouteError struct {
	Index int // in the list of routes
	Name  string
	Err   error
}

func (e *RouteError) Error() string { return fmt.Sprintf("route %s: %v", e.Name, e.Err) }

// Unwrap returns Err.
func (e *RouteError) Unwrap() error { return e.Err }

// Defaults of a Route.
const (
	DefaultRouteTimeout = 30 * time.Second
	DefaultRouteMaxBody = 1 << 20
)

// Defaults of a Route's upstreams.
const (
	DefaultRouteConnectTimeout = 5 * time.Second
	DefaultRouteMaxFails       = 3
	DefaultRouteEjectTime      = 10 * time.Second
	DefaultRouteRetries        = 2
	// DefaultRouteMaxRequests bounds the connections to one upstream, each of which takes some 16 KiB here.
	DefaultRouteMaxRequests = 1024
)

// Defaults of a Route's WebSockets.
const (
	DefaultRouteWebSocketIdle = 5 * time.Minute
	DefaultRouteMaxWebSockets = 1000
)

// maxUpstreams is what a set of them in 64 bits can hold.
const maxUpstreams = 64

// maxRetries bounds what one request may cost when all is broken.
const maxRetries = 5

// Bounds of limiter.Rule.
const (
	MaxLimit  = int64(1e12)
	MaxWindow = int64(31 * 24 * 3600)
)

// MaxCost bounds what one request may spend, in units.
const MaxCost = int64(1e12)

// CheckRule returns an error if the limiter cannot enforce r.
func CheckRule(r limiter.Rule) error {
	switch {
	case r.Limit < 0 || r.Limit > MaxLimit:
		return fmt.Errorf("limit %d is not between 0 and %d", r.Limit, MaxLimit)
	case r.Window < 1 || r.Window > MaxWindow:
		return fmt.Errorf("window %d s is not between 1 and %d", r.Window, MaxWindow)
	}
	switch r.Algorithm {
	case limiter.FixedWindow, limiter.SlidingWindow:
		if r.Burst != 0 {
			return fmt.Errorf("burst %d is set, but the limit is not a token bucket", r.Burst)
		}
	case limiter.TokenBucket:
		if r.Burst < 1 || r.Burst > MaxLimit {
			return fmt.Errorf("burst %d is not between 1 and %d", r.Burst, MaxLimit)
		}
	default:
		return fmt.Errorf("algorithm %d is not known", r.Algorithm)
	}
	return nil
}

// FillLimits gives the layers without a limit their defaults, and checks the limits of layers and plans.
func FillLimits(c *LimitConfig) error {
	var problems []error
	limits := DefaultLimits()
	for _, r := range []struct {
		name      string
		rule, def *limiter.Rule
	}{
		{policyAnonymous, &c.Anonymous, &limits.Anonymous},
		{policyAPIKey, &c.APIKey, &limits.APIKey},
		{policyUser, &c.User, &limits.User},
		{policyDocuments, &c.Documents, &limits.Documents},
		{policySignIn, &c.SignIn, &limits.SignIn},
	} {
		web.SetDefault(r.rule, *r.def)
		if err := CheckRule(*r.rule); err != nil {
			problems = append(problems, fmt.Errorf("limit %s: %w", r.name, err))
		}
	}
	for name, rule := range c.Plans {
		if err := CheckRule(rule); err != nil {
			problems = append(problems, fmt.Errorf("plan %s: %w", name, err))
		}
	}
	return errors.Join(problems...)
}
