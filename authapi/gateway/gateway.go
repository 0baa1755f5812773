// Package gateway proxies requests and WebSockets to upstreams.
//
// Start with [Gateway.Configure], then proxy.go for the request flow, outgoing.go for its headers and exchange.go for attempts. A
// request arrives here after the edge has admitted it. docs/protect/gateway.md describes what users see.
//
// # Requests
//
// The upstream gets what the edge has checked: the path is not re-encoded, and the framing is regenerated. Headers that claim an
// identity are removed from the client's request, so upstreams can trust them. Control characters in headers are refused in
// both directions, because a recipient might end a line at them. Bodies are streamed, and timeouts limit idle time, not size. A
// request that an upstream may have received is retried at most once, and only if its method makes that harmless.
//
// # Connections
//
// The gateway keeps its own connections to upstreams. The handler writes the request, and one goroutine for each connection
// reads the response. A short request takes one write, and so does a short response. Neither starts a goroutine or a timer. A long
// body is sent by another goroutine, so an upstream that refuses an upload does not look broken.
//
// All callers share these connections. So a connection that NTLM or Negotiate may have signed in is closed after that response.
//
// net/http's Transport needs more handoffs between goroutines and about 100 allocations for each request. fasthttp's client
// cannot read a response while it sends the body, and does not notice that an idle connection was closed. The gateway also
// reads a response's header itself: net/http's parser allocates for each line, and fasthttp's refuses responses that net/http
// accepts, such as those whose lines end with a bare LF.
//
// # Health
//
// There are no probes, because a probe tests only its own path and every node would send its own. An upstream that fails
// several times in a row is ejected for a while. No status counts as a failure, because a client can provoke a 500 at will. A
// client can provoke timeouts too, so one caller's timeouts eject an upstream only for that caller. If all upstreams are ejected,
// requests still try them.
//
// # Transfers
//
// The route's idle_timeout limits the time in which neither body moves (idle.go). A long upload or response is aborted if its
// caller loses access (watch.go). An aborted transfer must not look complete to its receiver. The request log has the cause (cutoffs.go).
// A response has a lowest speed if its caller has no credential, or if its cost is awaited (speed.go).
//
// # Capacity
//
// One caller may fill max_requests or max_websockets. Its long responses then make room for other callers (holdings.go).
//
// # Streams
//
// A WebSocket needs a complete handshake from both sides. Otherwise any 101 would let a client use the upstream's connection
// unchecked.
//
// WebSockets and event streams may never end, so their requests are checked again when credentials or settings change
// (streams.go). Without that, a revoked key would work as long as its connection lasts. Ending all streams instead would let one
// revocation disconnect every client. A response that states its cost is not interrupted, because it is charged at its end.
// A subscription has no such end. [stream.subscribes] is the only place that says what one is.
package gateway

import (
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/apiconfig"
	"sluice/authapi/edge"
	"sluice/authapi/edge/browser"
	"sluice/authapi/gateway/readahead"
	"sluice/authapi/policy"
	"sluice/authapi/policy/route"
	"sluice/authapi/replica"
	"sluice/authapi/traffic/warning"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	Edge     *edge.Edge
	Browsers *browser.Rules
	Clock    replica.Clock
	Logger   *slog.Logger

	State    State
	Warnings *warning.Recorder // nil: none are recorded
	Tracer   trace.Tracer      // nil: requests are not traced
	Dial     Dial              // nil: TCP

	HTTP   apiconfig.HTTP
	Memory int64 // bytes that the process may use
}

// Gateway holds the connections to upstreams and the open streams of all routes. It is safe for concurrent use.
type Gateway struct {
	cfg Config

	proxies atomic.Pointer[[]*proxy] // of the routes in force, in their order
	streams streams
	// The memory of compressed bodies that include_usage reads, and of bodies that a limit reads.
	readAhead, wholeBodies *readahead.Budget[holder]
	// Requests that were refused because all upstreams were busy, or because the route had too many WebSockets.
	upstreamsBusy, webSocketsBusy atomic.Uint64

	billings  sync.Map // the set of *billing that are not yet finished
	lostSlots atomic.Uint64
	priced    atomic.Uint64
	unpriced  atomic.Uint64
}

// New returns the Gateway for cfg. It starts no goroutines.
func New(cfg Config) *Gateway {
	if cfg.Dial == nil {
		cfg.Dial = dialTCP
	}
	g := &Gateway{
		cfg:       cfg,
		streams:   streams{edge: cfg.Edge, state: cfg.State, clock: cfg.Clock},
		readAhead: readahead.NewBudget[holder](cfg.Memory), wholeBodies: readahead.NewWholeBudget[holder](cfg.Memory),
	}
	g.proxies.Store(new([]*proxy))
	return g
}

// State is the part of the replicated state that the gateway reads.
type State interface {
	// Epoch returns a number that changes whenever a credential may have become invalid.
	Epoch() uint64
}

// proxy is a configured route with its connections.
type proxy struct {
	*route.CompiledRoute
	*history
	gateway *Gateway
	pool    *upstreams
	headers fields // Settings.UpstreamHeaders
}

// history is what a route keeps when its settings change.
type history struct {
	webSockets     atomic.Int64 // open now; written under streams.mu
	socketHoldings holdings     // streams.mu guards it
	defaults       defaultCosts
}

// Serve forwards an admitted request to an upstream.
func (r *proxy) Serve(c *edge.Call) error { return r.gateway.proxy(c, r) }

// Configure returns a proxy for each route of set that has upstreams. A route whose upstreams have not changed keeps their
// connections, health and counters. Call retire once the proxies are in force: it closes the idle connections that no route
// needs any more. Calls must not overlap.
func (g *Gateway) Configure(set *policy.Settings) (proxies map[*route.CompiledRoute]edge.Proxy, retire func()) {
	last := *g.proxies.Load()
	var next []*proxy
	proxies = map[*route.CompiledRoute]edge.Proxy{}
	for _, r := range set.Routes() {
		if r.Upstreams == nil {
			continue
		}
		p := &proxy{CompiledRoute: r, gateway: g, pool: newUpstreams(r, g.cfg.Dial), history: new(history)}
		for name, value := range r.Settings.UpstreamHeaders {
			p.headers.add([]byte(http.CanonicalHeaderKey(name)), []byte(value))
		}
		if i := slices.IndexFunc(last, func(old *proxy) bool { return old.SamePlace(r) }); i >= 0 {
			p.history = last[i].history
			if last[i].pool.same(p.pool) {
				p.pool = last[i].pool
			}
		}
		next, proxies[r] = append(next, p), p
	}
	g.proxies.Store(&next)
	return proxies, func() {
		for _, old := range last {
			if !slices.ContainsFunc(next, func(p *proxy) bool { return p.pool == old.pool }) {
				old.pool.close()
			}
		}
	}
}

// maxIdleDrain caps what a route's idle_timeout adds to a shutdown. Routes with endless streams have hours there, and a service manager
// would kill the node first.
const maxIdleDrain = 10 * time.Minute

// responseTime returns how long a shutdown waits for the route's responses.
func (r *proxy) responseTime() time.Duration {
	return max(r.pool.timeout, min(r.Settings.IdleTimeout, maxIdleDrain))
}

// LongestRunningTimeout returns the longest timeout or idle timeout of the routes that have requests in flight, or 0.
func (g *Gateway) LongestRunningTimeout() (longest time.Duration) {
	for _, p := range *g.proxies.Load() {
		if p.pool.inUse() {
			longest = max(longest, p.responseTime())
		}
	}
	for b := range g.billings.Range { // their routes may have been replaced meanwhile
		longest = max(longest, b.(*billing).x.route.responseTime())
	}
	return longest
}

// EndEarlierSubscriptions ends the WebSockets and the subscriptions to events that [sluice/authapi/edge/conn.Earlier] selects. That includes those whose
// response has not begun yet. It does not wait.
func (g *Gateway) EndEarlierSubscriptions() {
	g.streams.stopping.Store(true)
	g.streams.endStopped()
}

// EndSubscriptions is EndEarlierSubscriptions for all requests. It also refuses new WebSockets.
func (g *Gateway) EndSubscriptions() {
	g.streams.closed.Store(true)
	g.streams.endStopped()
}

// Close stops checking streams, and closes the idle connections to all upstreams.
func (g *Gateway) Close() {
	g.streams.halt()
	for _, p := range *g.proxies.Load() {
		p.pool.close()
	}
}
