package apitest

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi"
	"sluice/authapi/apiconfig"
	"sluice/authapi/apitest/authtest"
	"sluice/authapi/apitest/limitstest"
	"sluice/authapi/edge"
	"sluice/authapi/issuer"
	"sluice/authapi/policy"
	"sluice/authapi/traffic/meter"
)

// API is a Server on a listener, with fakes behind it.
type API struct {
	T       *testing.T
	Server  *authapi.Server
	Cluster *authtest.Cluster
	Limits  *limitstest.Limits
	Clock   *authtest.Clock
	now     func() time.Time // the server's clock, which may be the real one
	limits  policy.Limits    // the server's, which may be a real limiter
	Addr    string
	Client  *http.Client
}

// Epoch is the time at which the fake clock begins. It lies well inside a minute.
var Epoch = time.Date(2026, 3, 4, 5, 6, 7, 0, time.UTC)

// NewConfig returns a server's configuration, edited by change if that is not nil, and the fakes in it.
func NewConfig(change func(*authapi.Config)) (authapi.Config, *authtest.Cluster, *limitstest.Limits, *authtest.Clock) {
	clock := authtest.NewClock(Epoch)
	cluster, limits := authtest.NewCluster(), limitstest.NewLimits(clock)
	cluster.Clock = clock
	cfg := authapi.Config{
		State: cluster, Cluster: cluster, Limits: limits, Sealer: authtest.NewSealer(), Clock: clock.Now, Nodes: new(alone),
		Version: "1.2.3", NodeID: "node-a", Limit: policy.DefaultLimits(),
		HTTP: apiconfig.HTTP{ReadTimeout: ServerTimeout, WriteTimeout: ServerTimeout},
	}
	cfg.PasswordFloor, cfg.Dial = CheapArgon2, dial
	cfg.Auth.Invitations = new(false) // tests add members in one call
	cfg.Usage.Table = cluster
	cfg.Usage.Meter, _ = meter.Open("", "", Epoch) // in memory, it cannot fail
	if change != nil {
		change(&cfg)
	}
	return cfg, cluster, limits, clock
}

// TrustLoopback makes the tests' own address a trusted proxy.
func TrustLoopback(cfg *authapi.Config) {
	cfg.TrustedProxies = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
}

// Start starts a server with the configuration of [NewConfig]. The server stops when the test ends.
func Start(t *testing.T, change func(*authapi.Config)) *API {
	t.Helper()
	cfg, cluster, limits, clock := NewConfig(change)
	now := clock.Now
	if cfg.Clock == nil {
		now = time.Now
		clock.Advance(time.Now().Truncate(time.Minute).Add(7 * time.Second).Sub(clock.Now()))
	}
	if cfg.Limits == policy.Limits(limits) && needsLog(&cfg.Limit) {
		UseLog(t, &cfg)
	}
	if Bridged(t) {
		HTTPS(&cfg)
	}
	srv, err := authapi.New(cfg)
	if err != nil {
		t.Fatalf("New: %v", err)
	}
	if nodes, ok := cfg.Nodes.(*alone); ok {
		nodes.edge, nodes.limits = srv.Edge, cfg.Limits
	}
	ln, err := listen()
	if err != nil {
		t.Fatalf("listen: %v", err)
	}
	done := make(chan error, 1)
	go func() { done <- srv.Serve(ln) }()
	transport := &http.Transport{
		DisableCompression: true,
		DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
			return dial(ctx, new(net.Dialer), address)
		},
	}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(context.Background(), Timeout)
		defer cancel()
		if err := srv.Shutdown(ctx); err != nil {
			t.Errorf("Shutdown: %v", err)
		}
		if err := <-done; err != nil {
			t.Errorf("Serve: %v", err)
		}
		if limits.TookQuota.Load() {
			t.Error("the fake limiter has counted a quota, which no node does in that way: call apitest.UseLog")
		}
	})
	awaitIssuers(t, srv)
	address := ln.Addr().String()
	if Bridged(t) {
		address = startBridge(t, address)
	}
	return &API{T: t, Server: srv, Cluster: cluster, Limits: limits, Clock: clock, now: now, limits: cfg.Limits, Addr: address,
		Client: &http.Client{Transport: transport, Timeout: Timeout,
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}}
}

// awaitIssuers waits for the first fetch from each issuer on loopback. A request would wait for it only briefly, and a stall can
// take longer.
func awaitIssuers(t *testing.T, srv *authapi.Server) {
	t.Helper()
	pending := func(c issuer.Count) bool {
		return strings.HasPrefix(c.Issuer, "http://127.0.0.1:") && c.Keys == 0 && c.Fetches == 0
	}
	Eventually(t, "the first fetch of each issuer's keys", func() bool { return !slices.ContainsFunc(srv.Credentials.Issuers().Counts(), pending) })
}

// StartRealTime is [Start] for a server without a Clock, as on a node. A fake clock would hide where a request's time comes
// from. The fakes' clock stands still, not far from the real time.
func StartRealTime(t *testing.T, change func(*authapi.Config)) *API {
	t.Helper()
	return Start(t, func(c *authapi.Config) {
		c.Clock = nil
		if change != nil {
			change(c)
		}
	})
}

// RouteRow describes one of the routes that Sluice itself answers.
type RouteRow struct {
	Method, Pattern string
	Credential      bool // the route requires one
	AnyQuery        bool
	Query           []string
	Layer           edge.Layer
}

// RouteRows returns the server's route table.
func RouteRows(srv *authapi.Server) []RouteRow {
	var rows []RouteRow
	for _, r := range srv.Routes() {
		rows = append(rows, RouteRow{
			Method: r.Method, Pattern: r.Pattern, Credential: r.Auth != edge.AuthNone && r.Auth != edge.AuthRule,
			AnyQuery: slices.Equal(r.Query, edge.AnyQuery), Query: r.Query, Layer: r.Layer,
		})
	}
	return rows
}
