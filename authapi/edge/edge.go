// Package edge handles every request first. It determines who the caller is, what the request costs, and whether it may continue.
//
// Start with serve.go, which lists the stages of a request. Other packages give their endpoints to [Edge.Mount] as [Endpoint] values, and their
// handlers get a [Call]. The gateway is a [Proxy]. The forward-auth check is in verify.go, and the package browser has
// CORS and cookies.
//
// Every response carries a request id, even after a panic, and every request gets a request log entry (record.go).
// The check of a cached credential allocates nothing. Calls are
// reused, so a handler must keep neither the Call nor bytes of the request.
//
// # The order of checks
//
//  1. Address, framing and path. A blocked address gets a 403. A request that another server could read differently gets a 400.
//  2. Credential. It decides whose limit counts, so it comes before the limit and has to be cheap: the cache, then the index
//     of keys in memory, then a signature and one look-up.
//  3. Limit, before anything expensive. If it came after the permission, refused requests would be free and unlimited.
//  4. Permission, then body. A refused caller learns nothing from a body that was never parsed. Only a body that may contain the
//     credential is read earlier. The permission is checked before step 3 and enforced after it, so that a 403 takes no quota.
//  5. Slots, then balances. They are taken together with the limits of step 3, and only if the request has the permission.
//
// Bad requests and invalid credentials spend from the client address's limit. An invalid credential gets a 401 and is not treated as
// anonymous, because the caller thinks that it is authenticated. Only [AuthNone] routes ignore it: a page sends its expired
// token with the refresh too, and would take a 401 for the end of the session. A valid credential does not spend from the
// anonymous limit, so one broken script cannot lock out an office behind a NAT.
//
// If this node cannot decide, it returns 503 and refunds the cost. Before that, the request waits for an election, or for the node to
// recover from a pause, and starts again. If the settings change before a request is admitted, it is refunded and starts again too.
//
// # The forward-auth check
//
// forwardauth.go reads the forwarded headers. The check's query can only tighten the rules, because Caddy
// may merge the client's query into it. Checks over gRPC run the same code (described.go).
//
// # fasthttp
//
// Headers are read once, into [Call.Header]. A response gets its headers by SetCanonical, which searches the earlier ones. The methods
// that do not search check each name again, and take longer.
//
// Bodies arrive as streams. So the gateway can forward gigabytes, and other routes refuse more than 64 KiB without reading it.
// Deadlines are contexts ([Call.Context]), because fasthttp's TimeoutHandler leaves the handler running.
package edge

import (
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/apiconfig"
	"sluice/authapi/credential"
	"sluice/authapi/edge/browser"
	"sluice/authapi/edge/conn"
	"sluice/authapi/edge/refusal"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/replica/waiting"
	"sluice/authapi/traffic/callers"
	"sluice/authapi/traffic/meter"
	"sluice/authapi/traffic/requestlog"
	"sluice/authapi/traffic/warning"
	"sluice/authapi/web/identity"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	State       replica.State
	Cluster     *replica.Client
	Incidents   *replica.Incidents
	Limits      policy.Limits
	Shadows     *policy.Shadows
	Credentials *credential.Store
	Acceptor    *conn.Acceptor
	Browsers    *browser.Rules
	Clock       replica.Clock
	Logger      *slog.Logger

	Meter       *meter.Meter
	Warnings    *warning.Recorder // nil: none are recorded
	Tracer      trace.Tracer      // nil: requests are not traced
	Started     <-chan struct{}   // closed when the node begins to serve; nil: no waiting
	Unavailable func() bool       // while it is true, only health probes are served; nil: never
	Console     ConsoleConfig

	SettingsOutdated func() bool // while it is true, the passes that follow the settings end; nil: never

	HandlerTimeout time.Duration // the deadline of Call.Context

	Auth apiconfig.Auth
	HTTP apiconfig.HTTP
}

// Edge passes every request to a handler or a proxy. It is safe for concurrent use.
type Edge struct {
	pulse pulse
	cfg   Config
	conns conn.Tracker
	room  *waiting.Room

	auth      authenticator
	routing   atomic.Pointer[routing]
	routes    routeTree
	identity  identity.Names
	requests  *Traffic
	refused   *refusal.Memory
	records   *requestlog.Log
	yielding  routeTree // the routes with Yields
	telltales routeTree // see isTelltale

	callers *callers.Table
}

// New returns the Edge for cfg. It starts no goroutines.
func New(cfg Config) (*Edge, error) {
	e := &Edge{
		cfg:      cfg,
		requests: newTraffic(), refused: refusal.NewMemory(), records: requestlog.New(cfg.Clock()),
	}
	e.callers = new(callers.Table)
	e.room = waiting.NewRoom(cfg.Cluster.CatchUpUntil)
	e.auth = authenticator{
		credentials: cfg.Credentials, cluster: cfg.Cluster, requests: e.requests, serveStale: cfg.Auth.ServeStale,
	}
	var err error
	if e.identity, err = identity.NewNames(cfg.HTTP.Identity); err != nil {
		return nil, err
	}
	return e, nil
}

// Mount sets the API's own routes. Call it once, before the first request. It panics if two routes have the same method and pattern.
func (e *Edge) Mount(routes []Endpoint) {
	for i := range routes {
		r := &routes[i]
		r.stats = e.requests.Route(r.Pattern, r.Method, groupOf(r))
		if r.Yields {
			e.yielding.Add(r.Method, r.Pattern, r)
		} else {
			e.routes.Add(r.Method, r.Pattern, r)
		}
		if isTelltale(r) {
			e.telltales.Add(r.Method, r.Pattern, r)
		}
	}
}

// routing is one version of the settings together with the proxies of its routes. It is immutable.
type routing struct {
	live     *policy.Settings
	gateways map[*route.CompiledRoute]gatewayRow
	// credentialHeaders are the headers that routes name for credentials, in lower case.
	credentialHeaders map[string]bool
	servesMetadata    bool     // a route leaves the protected resources' metadata to Sluice
	vary              [][]byte // see varyLists
	forwardsTokens    bool     // some route has forward_token
}

// gatewayRow is how a route with upstreams is served.
type gatewayRow struct {
	row   *Endpoint // names it in logs and metrics
	proxy Proxy
}

// Use puts a set of settings into force, together with a proxy for each of its routes that has upstreams. Call it before the first request
// and at each change; calls must not overlap. Requests that are already admitted finish with the previous set.
func (e *Edge) Use(set *policy.Settings, proxies map[*route.CompiledRoute]Proxy) {
	next := &routing{live: set, gateways: make(map[*route.CompiledRoute]gatewayRow, len(proxies))}
	for r, proxy := range proxies {
		next.gateways[r] = gatewayRow{&Endpoint{Method: "ANY", Pattern: "route " + r.Name, Auth: AuthRule, Layer: LayerAll}, proxy}
	}
	next.vary = varyLists(set.Routes())
	next.servesMetadata = slices.ContainsFunc(next.live.Routes(), (*route.CompiledRoute).ServesMetadata)
	next.credentialHeaders = map[string]bool{}
	for _, r := range set.Routes() {
		next.forwardsTokens = next.forwardsTokens || route.ForwardsToken(r)
		for _, name := range r.Places.Headers() {
			next.credentialHeaders[name] = true
		}
	}
	names := map[string]bool{}
	for c, g := range next.gateways {
		names[c.Name] = true
		g.row.stats = e.requests.Route(c.Name, "ANY", groupGateway)
	}
	e.requests.KeepGateways(names)
	e.cfg.Acceptor.SetIPv6Prefix(set.IPv6Prefix())
	e.routing.Store(next)
	e.cfg.Warnings.SettingsChanged()
}

// Live returns the settings in force.
func (e *Edge) Live() *policy.Settings { return e.routing.Load().live }
