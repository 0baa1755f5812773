package metrics_test

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/nodetest"
	"sluice/node/report/webhook"
	"sluice/raftfsm/state"
)

// staysZero lists the gauges that the test's cluster need not move, by what they would take.
var staysZero = map[string]string{
	"a certificate authority": "acme_certificate_expiry_timestamp_seconds acme_certificates_overdue",
	"a listener with TLS": "admin_certificate_expiry_timestamp_seconds grpc_certificate_expiry_timestamp_seconds " +
		"http_certificate_expiry_timestamp_seconds served_certificate_expiry_timestamp_seconds served_certificate_lifetime_seconds",
	"the operator's own certificates for peers": "peer_authority_expiry_timestamp_seconds peer_certificate_expiry_timestamp_seconds",
	"a damaged certificate file":                "admin_certificate_failing grpc_certificate_failing http_certificate_failing peer_certificate_failing",
	"another issuer":                            "issuer_keys issuer_keys_failing issuer_last_fetch_timestamp_seconds",
	"a mail server or a collector that is slow": "mail_queued_messages trace_queue_length",
	"an open WebSocket":                         "gateway_websockets",
	"more sign-ins than workers":                "password_queue_length",
	"a wrong clock":                             "clock_skew_seconds",
	"lost packets of gossip":                    "gossip_health_score",
	"a recovery beside a cluster that lives":    "cluster_other_clusters",
	"damaged data":                              "contents_differ secrets_unopenable",
	"a write that fails":                        "limit_mark_failing storage_failed",
	"a rotation of the key for secrets":         "secrets_key_missing secrets_resealed",
	"serving without a leader":                  "doubt_since_timestamp_seconds",
	"a power cut, or a node that stays away":    "limit_shortfall_ratio quota_last_loss_timestamp_seconds roster_idle_ratio",
	"a full table or queue":                     "limit_crowding_customers limit_overflow_cells webhook_last_drop_timestamp_seconds",
	"refusals in a window with units left":      "limit_unused_ratio",
	"minutes of suspicious traffic":             "outage warning",
}

// gauges records for each gauge of a cluster whether any node has shown another value than 0.
type gauges struct {
	t       *testing.T
	cluster *nodetest.Cluster
	moved   map[string]bool // by the name without sluice_
}

// await scrapes the running nodes until the named gauges have moved.
func (g gauges) await(names ...string) {
	g.t.Helper()
	nodetest.WaitFor(g.t, "gauges to leave 0", func() error {
		for _, m := range g.cluster.Members {
			if m.Node != nil {
				g.note(nodetest.ReadMetrics(g.t, nodetest.AdminText(g.t, m.Node, "/metrics")))
			}
		}
		if still := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return g.moved[name] }); len(still) > 0 {
			return fmt.Errorf("%q stay 0: mend them, or give staysZero the reason", still)
		}
		return nil
	})
}

func (g gauges) note(served nodetest.Metrics) {
	nonzero := map[string]bool{}
	for sample, value := range served.Samples {
		name, _, _ := strings.Cut(sample, "{")
		nonzero[name] = nonzero[name] || value != 0
	}
	for name, kind := range served.Types {
		if short := strings.TrimPrefix(name, "sluice_"); kind == "gauge" {
			g.moved[short] = g.moved[short] || nonzero[name]
		}
	}
}

// A gauge that is always 0 looks like good news.
func TestGauges_LeaveZero_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	ctx, end := context.WithCancel(t.Context())
	hanging := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-ctx.Done() }))
	t.Cleanup(hanging.Close)
	var clients sync.WaitGroup
	defer clients.Wait()
	defer end()
	secretFile := filepath.Join(t.TempDir(), "secret")
	nodetest.WriteFiles(t, map[string][]byte{secretFile: []byte("whsec_" + strings.Repeat("c2x1", 8))})
	spaces, disks, long := nodetest.NewSpaces(3), make(nodetest.Disks, 3), tomlfile.Duration(time.Minute)
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Generous(i, cfg)
		nodetest.FrequentSnapshots(i, cfg)
		cfg.Backup.Dir = filepath.Join(t.TempDir(), "backups")
		cfg.Webhooks = []webhook.Entry{{Name: "all", URL: hanging.URL, Events: []string{"*"}, Organizations: []string{"*"}, SecretFile: secretFile}}
		cfg.Routes = []routes.Entry{{
			Name: "app", Path: "/app", Upstream: hanging.URL, ConnectTimeout: long, Timeout: long, IdleTimeout: long, EjectTime: long,
			WebSocketIdle: long, MaxBodyBytes: 1, MaxRequests: 10, MaxFails: 1, MaxWebSockets: 1,
			Rules: []routes.Rule{{Methods: []string{"*"}, Anonymous: true, Cost: 1}},
		}}
	}), nodetest.WithOptions(func(i int) []node.Option { return append(spaces.Options(i), disks.Options(i)...) }))
	g := gauges{t, c, map[string]bool{}}
	leader, follower := c.Leader(), c.Followers()[0]
	m, url := c.Members[leader], nodetest.PublicURL(c.Members[leader])
	repeat := func(ctx context.Context, method, path, key, body string) {
		clients.Go(func() {
			for ctx.Err() == nil {
				req, _ := http.NewRequestWithContext(ctx, method, url+path, strings.NewReader(body))
				req.Header.Set("Content-Type", "application/json")
				if key != "" {
					req.Header.Set("X-API-Key", key)
				}
				if res, err := http.DefaultClient.Do(req); err == nil {
					res.Body.Close()
				}
			}
		})
	}

	// Ordinary use.
	anna := nodetest.SignUp(t, m, "anna")
	var key struct{ Key string }
	nodetest.Exchange(t, "POST", url+"/api/v1/api-keys", anna.Token, map[string]any{"name": "k", "organization_id": anna.Org, "scopes": []string{"limits:check"}}, &key, http.StatusCreated)
	nodetest.Exchange(t, "POST", url+"/api/v1/limits/check", key.Key, map[string]any{"key": "quota", "limit": 100_000, "window": "month"}, nil, http.StatusOK)
	nodetest.Exchange(t, "POST", url+"/api/v1/limits/check", key.Key, map[string]any{"key": "debt", "limit": 10, "window": "1m", "cost": 50, "charge": "after"}, nil, http.StatusOK)
	nodetest.Exchange(t, "PUT", nodetest.AdminURL(m)+"/settings", "", map[string]any{"text": "[plans.pro]\nlimit = 9\n", "expected_version": 0, "prune": true}, nil, http.StatusOK)
	nodetest.Rekey(t, m, "install", struct{}{})
	nodetest.TakeBackup(t, m, "") // collects the usage
	repeat(ctx, "GET", "/app", "", "")
	busy, rest := context.WithCancel(ctx)
	repeat(busy, "GET", "/api/v1/auth/verify", key.Key, "")
	repeat(busy, "POST", "/api/v1/auth/login", "", `{"username": "anna", "password": "a fine long password"}`)
	g.await("password_hashes_running", "usage_journal_bytes")
	rest()

	// A write that waits for its disk.
	unblock := disks.Block(leader)
	defer unblock()
	clients.Go(func() { _, _ = m.Node.Cluster().Propose(ctx, nodetest.RequestID(), state.Barrier{}) })
	g.await("proposals_waiting", "storage_pending_seconds")
	unblock()

	// A node that is away, and then short of space. Its stop has written its tables.
	c.Stop(follower)
	g.await("raft_peer_silent_seconds")
	c.Start(follower)
	spaces[follower].Store(nodetest.GiB / 2)
	g.await("degraded", "storage_lsm_bytes")
	spaces[follower].Store(1)
	g.await("check_failing")
	spaces[follower].Store(nodetest.GiB * 50)

	expected := maps.Clone(g.moved)
	for reason, names := range staysZero {
		for name := range strings.FieldsSeq(names) {
			if _, exists := expected[name]; !exists {
				t.Errorf("staysZero has %s under %q, which is not a gauge", name, reason)
			}
			delete(expected, name)
		}
	}
	g.await(slices.Sorted(maps.Keys(expected))...)
}
