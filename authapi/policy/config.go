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
	SignIn    limiter.Rule // policy "sign_in": by address, and renewals by session; zero: 100 a minute, or Anonymous if that is more
	Plans     map[string]limiter.Rule
	Policies  []Policy // in addition to the above; a request spends from all that count it, or from none
	// Descriptors say which limits Envoy's rate-limit service keeps.
	Descriptors []DescriptorRule
	// KeyCeiling names the keys whose own limit may be above their plan.
	KeyCeiling KeyCeiling
	// DebugHeader adds X-RateLimit-Debug to every response with a decision: waited=1 if the decision waited for another node,
	// otherwise waited=0. It is meant for measurements, because it shows clients how the cluster works.
	DebugHeader bool
}

// DefaultLimits returns the default limits of the layers. SignIn is zero, because its default depends on Anonymous.
func DefaultLimits() LimitConfig {
	return LimitConfig{
		Anonymous: limiter.Rule{Limit: 10, Window: 60, Algorithm: limiter.SlidingWindow},
		APIKey:    limiter.Rule{Limit: 100, Window: 60, Algorithm: limiter.SlidingWindow},
		User:      limiter.Rule{Limit: 100, Window: 60, Algorithm: limiter.SlidingWindow},
		Documents: limiter.Rule{Limit: 600, Window: 60, Algorithm: limiter.SlidingWindow},
	}
}

// Route is one [[routes]] entry.
type Route struct {
	Name       string
	Host       string // "" for any
	PathPrefix string // matches the path itself and everything below it; see RoutePathProblem
	// CaseSensitive means that the application tells paths apart by case. Otherwise the route's rules apply to its path in any
	// case.
	CaseSensitive bool
	Rules         []RouteRule
	// Credentials lists the headers that may hold a credential for Sluice: "x-api-key" and "authorization"; empty for both. A
	// header that is not listed belongs to the application and is passed on unchanged.
	Credentials []string
	// Cookies accepts the cookie of a session as a credential, with protection against CSRF.
	Cookies bool
	// Upstream and Upstreams are the URLs that requests go to in turn. A route without any serves only the forward-auth check.
	// The fields below apply only to routes with upstreams, and zero means the default.
	Upstream  string
	Upstreams []string
	// UpstreamCA verifies the certificates of https upstreams; nil: the system's roots.
	UpstreamCA *x509.CertPool
	// StripPrefix removes PathPrefix before the upstream sees the path.
	StripPrefix bool
	// PreserveHost sends upstreams the client's Host in place of their own.
	PreserveHost bool
	// ConnectTimeout bounds connecting, including the TLS handshake. Timeout runs from the end of the request to the answer's
	// header. IdleTimeout bounds each silence of the upstream during a body (0: Timeout). The total time has no bound.
	ConnectTimeout, Timeout, IdleTimeout time.Duration
	MaxBodyBytes                         int64 // of a request's body
	MaxAnswerBytes                       int64 // of an answer's body; 0: any
	// MaxRequests is how many requests, WebSockets among them, may be at one upstream at once.
	MaxRequests int
	// Retries is how often a request may be sent again, if that is safe; negative for never.
	Retries int
	// MaxFails failures in a row eject an upstream for EjectTime. The time grows if the upstream fails again right away.
	MaxFails  int
	EjectTime time.Duration
	// WebSocket lets handshakes through; MaxWebSockets may be open at once, each silent for WebSocketIdleTimeout at most.
	WebSocket            bool
	WebSocketIdleTimeout time.Duration
	MaxWebSockets        int
	// CORS lists the web pages that may call the route, and replaces the upstreams' CORS headers. nil: the upstreams handle
	// CORS.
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
	Scopes    []string // the caller needs all of them
	Anonymous bool     // may pass without a credential
	Cost      int64    // units; at least 1
	// Plans are the plans of which the credential's organization needs one, as in Policy.Plans. Empty: any, or none.
	Plans []string
}

// RouteError says why a Route is invalid.
type RouteError struct {
	Index int // in the list of routes
	Name  string
	Err   error
}

// Error returns the route's name and the reason.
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

// maxUpstreams lets a set of upstreams fit into 64 bits.
const maxUpstreams = 64

// maxRetries bounds what one request may cost when all is broken.
const maxRetries = 5

// Bounds of limiter.Rule.
const (
	MaxLimit  = int64(1e12)
	MaxWindow = int64(31 * 24 * 3600)
)

// CalendarLevel is the cluster's level from which every node counts calendar windows. CalendarTooEarly is the detail for a
// field that asks for one below it.
const (
	CalendarLevel    = 4
	CalendarTooEarly = "cannot be a calendar window until all nodes are upgraded and the cluster's level is 4"
)

// MaxCost bounds what one request may spend, in units.
const MaxCost = int64(1e12)

// CheckRule returns an error if the limiter cannot enforce r.
func CheckRule(r limiter.Rule) error {
	switch _, byCalendar := r.Calendar(); {
	case r.Limit < 0 || r.Limit > MaxLimit:
		return fmt.Errorf("limit %d is not between 0 and %d", r.Limit, MaxLimit)
	case byCalendar && r.Algorithm != limiter.FixedWindow:
		return errors.New("a calendar window must be a fixed window")
	case !byCalendar && (r.Window < 1 || r.Window > MaxWindow):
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
	limits.SignIn = limiter.Rule{Limit: 100, Window: 60, Algorithm: limiter.SlidingWindow}
	if moreGenerous(c.Anonymous, limits.SignIn) {
		limits.SignIn = c.Anonymous // a program that raises only Anonymous means sign-ins too
	}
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
