// Package gateway passes requests and WebSockets on to upstreams.
//
// Start with [Gateway.Configure], then proxy.go for the headers and exchange.go for attempts and bodies. A request arrives
// here after the edge has admitted it.
//
// Bodies are streamed. A request is sent again only if that is safe. An upstream that fails repeatedly is ejected for a
// while, unless it is the last one in use. Headers that claim an identity are removed from the client's request, so
// upstreams can trust them.
//
// Open WebSockets are checked again when credentials or settings change. Otherwise a revoked key would keep working for as
// long as its connection lasts.
package gateway

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/cluster"
	"sluice/authapi/edge"
	"sluice/authapi/policy"
)

// Config is what New needs. A field is required unless its comment says otherwise.
type Config struct {
	Edge     *edge.Edge
	Browsers *edge.Browsers
	Clock    cluster.Clock
	Logger   *slog.Logger

	State                     State
	Tracer                    trace.Tracer  // nil: requests are not traced
	ReadTimeout, WriteTimeout time.Duration // towards the client
}

// Gateway holds the connections to upstreams and the open WebSockets of all routes. It is safe for concurrent use.
type Gateway struct {
	cfg      Config
	edge     *edge.Edge
	browsers *edge.Browsers
	clock    cluster.Clock
	log      *slog.Logger

	proxies atomic.Pointer[[]*proxy] // of the routes in force, in their order
	hangups hangups
	tunnels tunnels
	// Requests that were refused because all upstreams were busy, or because the route had too many WebSockets.
	upstreamsBusy, webSocketsBusy atomic.Uint64
}

// New returns the Gateway for cfg. It starts no goroutines.
func New(cfg Config) *Gateway {
	g := &Gateway{
		cfg: cfg, edge: cfg.Edge, browsers: cfg.Browsers, clock: cfg.Clock,
		log:     cfg.Logger,
		tunnels: tunnels{edge: cfg.Edge, state: cfg.State, clock: cfg.Clock},
	}
	g.proxies.Store(new([]*proxy))
	return g
}

// State is the part of the replicated state that the gateway reads.
type State interface {
	// Epoch returns a number that changes whenever a credential may have ended.
	Epoch() uint64
}

// proxy is a configured route with its connections.
type proxy struct {
	*policy.Matched
	gateway    *Gateway
	pool       *upstreams
	webSockets *atomic.Int64 // open now, also those that earlier settings admitted
}

// Serve passes an admitted request on to an upstream.
func (r *proxy) Serve(c *edge.Call) error { return r.gateway.proxy(c, r) }

// Configure returns a proxy for each route of lv that has upstreams. A route whose upstreams have not changed keeps their connections, health and
// counters. Call retire once the proxies are in force: it closes the idle connections that no route needs any more. Calls must not overlap.
func (g *Gateway) Configure(lv *policy.Set) (proxies map[*policy.Matched]edge.Proxy, retire func()) {
	last := *g.proxies.Load()
	var next []*proxy
	proxies = map[*policy.Matched]edge.Proxy{}
	for _, r := range lv.Routes() {
		if r.Upstreams == nil {
			continue
		}
		p := &proxy{Matched: r, gateway: g, pool: newUpstreams(r), webSockets: new(atomic.Int64)}
		if i := slices.IndexFunc(last, func(old *proxy) bool { return old.SamePlace(r) }); i >= 0 {
			p.webSockets = last[i].webSockets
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

// CloseWebSockets ends all WebSockets and refuses new ones. It waits until they have ended or ctx ends.
func (g *Gateway) CloseWebSockets(ctx context.Context) error { return g.tunnels.close(ctx) }

// CloseIdle closes the idle connections to all upstreams.
func (g *Gateway) CloseIdle() {
	for _, p := range *g.proxies.Load() {
		p.pool.close()
	}
}
