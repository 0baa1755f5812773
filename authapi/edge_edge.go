package authapi

import (
	"hash/maphash"
	"log/slog"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"sluice/authapi/cluster"
	"sluice/authapi/conn"
	"sluice/authapi/credential"
	"sluice/authapi/policy"
)

// edgeConfig is what newEdge needs. A field is required unless its comment says otherwise.
type edgeConfig struct {
	State       State
	Cluster     *cluster.Client
	Incidents   *cluster.Incidents
	Limits      Limits
	Shadows     *policy.Shadows
	Credentials *credential.Store
	Gate        *conn.Gate
	Browsers    *browsers
	Clock       Clock
	Logger      *slog.Logger

	Uses    useRecorder
	Tracer  trace.Tracer    // nil: requests are not traced
	Started <-chan struct{} // closed once the node has been ready; nil: it has been
	NodeID  string

	Identity           IdentityHeaders // zero: the X-Auth headers
	APIHosts           []string        // the only hosts that the API is served on; empty: all
	RoutesDefaultAllow bool            // a described request that no route covers passes
	ServeStale         bool            // accept credentials even if this node's state is old
	DebugHeader        bool            // add X-RateLimit-Debug

	ReadTimeout, WriteTimeout, IdleTimeout time.Duration
	HandlerTimeout                         time.Duration // bounds all that one handler waits for
	MaxConns, MaxHeader                    int
}

// edge takes every request from its first line to a handler or a proxy. It is safe for concurrent use.
type edge struct {
	cfg         edgeConfig
	state       State
	cluster     *cluster.Client
	incidents   *cluster.Incidents
	limits      Limits
	shadows     *policy.Shadows
	credentials *credential.Store
	gate        *conn.Gate
	browsers    *browsers
	clock       Clock
	log         *slog.Logger

	auth     authenticator
	routing  atomic.Pointer[routing]
	router   *node
	identity identityNames
	requests *requestStats
	refused  refusedRequests
}

// newEdge returns the Edge for cfg. It starts no goroutines.
func newEdge(cfg edgeConfig) (*edge, error) {
	e := &edge{
		cfg: cfg, state: cfg.State, cluster: cfg.Cluster, incidents: cfg.Incidents,
		limits: cfg.Limits, shadows: cfg.Shadows, credentials: cfg.Credentials, gate: cfg.Gate,
		browsers: cfg.Browsers, clock: cfg.Clock, log: cfg.Logger,
		requests: newRequestStats(),
	}
	e.refused.seed = maphash.MakeSeed()
	e.auth = authenticator{
		credentials: cfg.Credentials, cluster: cfg.Cluster, browsers: cfg.Browsers, uses: cfg.Uses, requests: e.requests, serveStale: cfg.ServeStale,
	}
	var err error
	if e.identity, err = newIdentityNames(cfg.Identity); err != nil {
		return nil, err
	}
	return e, nil
}

// Mount sets the API's own routes. Call it once, before the first request. It panics if two routes have the same method and pattern.
func (s *edge) Mount(routes []route) { s.router = buildRouter(s.requests.table(routes)) }

// routing is a set of settings together with the proxies of its routes. It is immutable.
type routing struct {
	live     *policy.Set
	gateways map[*policy.Matched]gatewayRow
}

// gatewayRow is how a route with upstreams is served.
type gatewayRow struct {
	row   *route // names it in logs and metrics
	proxy routeProxy
}

// Use puts a set into force, together with a proxy for each of its routes that has upstreams. Call it before the first request and at each change;
// calls must not overlap. Requests that are admitted already finish with the previous set.
func (s *edge) Use(lv *policy.Set, proxies map[*policy.Matched]routeProxy) {
	next := &routing{live: lv, gateways: make(map[*policy.Matched]gatewayRow, len(proxies))}
	for r, proxy := range proxies {
		next.gateways[r] = gatewayRow{&route{method: "ANY", pattern: "route " + r.Name, auth: authRule}, proxy}
	}
	s.requests.configured(next.gateways)
	s.routing.Store(next)
}

// Live returns the settings in force.
func (s *edge) Live() *policy.Set { return s.routing.Load().live }
