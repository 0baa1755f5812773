// Package route finds the configured route of a request, and the rule that the request has to meet.
//
// Start with [NewMatcher], which checks the [[routes]] entries, and [Matcher.Match]. A Matcher is immutable. It knows no
// credentials and no limits: package policy adds those.
//
// Applications read the same path in different ways. So a request has to meet the rules of every route that some interpretation
// of its path leads to (readings.go). Otherwise an unusual spelling would get past a rule.
package route

import (
	"crypto/x509"
	"fmt"
	"net/netip"
	"time"

	"sluice/authapi/web"
	"sluice/limiter"
)

// Route is one [[routes]] entry.
type Route struct {
	Name       string
	Host       string // "" for any; "*.example.com" covers each name with one more label
	PathPrefix string // matches the path itself and everything below it; see RoutePathProblem
	Exact      bool   // PathPrefix matches nothing below itself
	Template   bool   // a segment "{name}" in PathPrefix matches any one segment
	// Parent names a broader route, or is "". The policies and prices that name the parent cover this route too. All other fields must
	// hold their final values: NewMatcher copies none from the parent.
	Parent    string
	Inherited Inherited
	// Bypasses names the routes whose guards this route may lack. It changes no request; see [Matcher.Reaches].
	Bypasses []string
	// AnonymousLimit takes the place of the layer's limit for requests without a valid credential, unless it is nil.
	AnonymousLimit *limiter.Rule
	// NoBasicLimit frees a request with a credential of its layer's or plan's limit, if it spends a rate of its account instead.
	NoBasicLimit bool
	// ForwardPreflights controls whether CORS preflights reach the application without a credential. nil: the server's configuration
	// decides. A rule that names OPTIONS applies to them in any case.
	ForwardPreflights *bool
	// CaseSensitive means that the application tells paths apart by case. Otherwise the route's rules apply to its path in any
	// case.
	CaseSensitive bool
	Rules         []RouteRule
	// ForwardToken gives the application another issuer's verified token in Authorization. For every other caller, that header is
	// removed. It cannot be combined with UpstreamHeaders.
	ForwardToken bool
	// AllowedNetworks are the only networks whose clients may use the route; nil for all. An empty list is an error.
	AllowedNetworks []netip.Prefix
	// Credentials lists the places that may hold a credential for Sluice: "x-api-key", "authorization", "basic", "scheme:NAME",
	// "header:NAME" and "query:NAME"; empty for the first two. A header that is not listed belongs to the application and is passed
	// on unchanged.
	Credentials []string
	// NoCredentials makes an empty Credentials stand for no place at all. Only Cookies can then identify a caller.
	NoCredentials bool
	// Cookies accepts the cookie of a session as a credential, with protection against CSRF.
	Cookies bool
	// Upstream and Upstreams are the URLs that requests go to in turn. A route without any serves only the forward-auth check.
	// The fields below apply only to routes with upstreams, and zero means the default.
	Upstream  string
	Upstreams []string
	// Sticky sends all requests of a caller to the same one of Upstreams, from every node.
	Sticky bool
	// UpstreamCA verifies the certificates of https upstreams; nil: the system's roots.
	UpstreamCA *x509.CertPool
	// StripPrefix removes PathPrefix before the upstream sees the path.
	StripPrefix bool
	// PreserveHost sends upstreams the client's Host in place of their own.
	PreserveHost bool
	// ConnectTimeout bounds connecting, including the TLS handshake. Timeout runs from the end of the request to the answer's
	// header. IdleTimeout bounds each pause of either side during a body (0: Timeout). The total time has no bound.
	ConnectTimeout, Timeout, IdleTimeout time.Duration
	MaxBodyBytes                         int64 // of a request's body
	MaxAnswerBytes                       int64 // of an answer's body; 0: any
	// MaxRequests is how many requests, WebSockets among them, may be at one upstream at once.
	MaxRequests int
	// Retries is how many other upstreams a request may try, if that is safe; negative for none.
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
	// UpstreamHeaders are set on every request to an upstream, in place of the client's. The values may be secret.
	// An empty value only removes the client's header.
	UpstreamHeaders map[string]string
	// Errors is "" or ErrorsOpenAI.
	Errors string
	// TagHeader and TagField say where an answer has the tag for usage reports; see [price.NewTagger].
	TagHeader, TagField string
	// IncludeUsage makes the gateway ask for the usage of streams in OpenAI's chat format, if a policy reads their cost.
	IncludeUsage bool
	// IncludeUsageByPath is IncludeUsage for the requests whose path ends in "/completions", if a policy reads their cost from fields.
	// Any other finished stream that states no cost pays the default cost.
	IncludeUsageByPath bool
	// CancelOnDisconnect closes the upstream's connection when the client leaves an event stream, even if a policy awaits its cost.
	CancelOnDisconnect bool
}

// ErrorsOpenAI gives the problems of a gateway route the member "error", which OpenAI's clients read.
const ErrorsOpenAI = "openai"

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
	Cost      int64    // units; 0 means 1
	Free      bool     // in place of Cost: the request spends no quota, and one unit of each rate
	// Plans are the plans of which the credential's organization needs one, or "none" for no plan. Empty: any, or none.
	Plans []string
	// Environments are those of which the request needs one: "live" or "test". A request without a test key is live. Empty: both.
	Environments []string
	// Require has up to eight tables of claims, of which a credential must match one. Each names configured issuers in "iss", or
	// [OwnIssuer]. "aud" names some of their audiences. Other claims are compared like an issuer's Require. nil: any credential.
	Require []map[string][]string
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

// MaxUpstreams lets a set of upstreams fit into 64 bits.
const MaxUpstreams = 64

// maxRetries bounds what one request may cost when all is broken.
const maxRetries = 5

// MaxCost bounds what one request may spend, in units.
const MaxCost = int64(1e12)
