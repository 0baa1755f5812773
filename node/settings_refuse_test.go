package node_test

import (
	"encoding/pem"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	corev3 "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	commonv3 "github.com/envoyproxy/go-control-plane/envoy/extensions/common/ratelimit/v3"
	authv3 "github.com/envoyproxy/go-control-plane/envoy/service/auth/v3"
	ratelimitv3 "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"

	"sluice/authapi/check/gubernatorpb"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/datadir"
	"sluice/node/nodetest"
)

// reseller is a cluster in front of a provider. Its nodes' files let every key pass, and its live settings ask for a scope.
type reseller struct {
	*nodetest.Cluster
	t        *testing.T
	dir      string
	provider *httptest.Server
	reached  atomic.Int64 // requests at the provider
	key      string       // it lacks that scope
	version  uint64
}

func (r *reseller) path(name string) string { return filepath.Join(r.dir, name) }

func (r *reseller) writeAuthority(name string) {
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: r.provider.Certificate().Raw})
	r.replaceFile(name, string(text))
}

func (r *reseller) replaceFile(name, text string) {
	nodetest.WriteFiles(r.t, map[string][]byte{r.path("new"): []byte(text)})
	if err := os.Rename(r.path("new"), r.path(name)); err != nil {
		r.t.Fatal(err)
	}
}

func (r *reseller) remove(name string) {
	if err := os.Remove(r.path(name)); err != nil {
		r.t.Fatal(err)
	}
}

// settings returns live settings with this provider's URL for /chat, and this file of authorities for /admin.
func (r *reseller) settings(provider, authority string) string {
	return fmt.Sprintf(`
		[[routes]]
		path = "/admin"
		upstream = %q
		upstream_ca_file = %q
		rules = [{ methods = ["*"], scopes = ["admin:read"] }]
		[[routes]]
		path = "/chat"
		upstream = %q
		upstream_ca_file = %q
		upstream_headers = %q
		rules = [{ methods = ["*"], plans = ["none"] }]`, r.provider.URL, r.path(authority), provider, r.path("own.crt"), r.path("headers"))
}

// apply stores the next version, through a member or through the nodes' settings_file.
func (r *reseller) apply(m *nodetest.Member, text string) {
	r.t.Helper()
	if m.Config.SettingsFile != "" {
		r.replaceFile("settings.toml", text)
	} else {
		nodetest.Exchange(r.t, http.MethodPut, nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &text, ExpectedVersion: &r.version}, nil, http.StatusOK)
	}
	r.version++
	nodetest.WaitFor(r.t, "the settings", func() error {
		if got := m.Node.SettingsVersion(); got != r.version {
			return fmt.Errorf("version %d is in force, want %d", got, r.version)
		}
		return nil
	})
}

func startReseller(t *testing.T, nodes int, onFailure string, fromFile bool) *reseller {
	r := &reseller{t: t, dir: t.TempDir()}
	r.provider = httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { r.reached.Add(1) }))
	t.Cleanup(r.provider.Close)
	r.writeAuthority("own.crt")
	r.writeAuthority("live.crt")
	r.replaceFile("headers", "Authorization: Bearer the-seller's\n")
	r.replaceFile("settings.toml", "")
	r.Cluster = nodetest.Start(t, nodes, nodetest.WithConfig(func(i int, cfg *config.Config) {
		withGRPC(i, cfg)
		nodetest.Admin(i, cfg)
		nodetest.Generous(i, cfg)
		cfg.OnFailure, cfg.TrustedProxies = onFailure, []string{"127.0.0.0/8"}
		if fromFile {
			cfg.SettingsFile = r.path("settings.toml")
		}
		for i, path := range []string{"/chat", "/admin"} {
			route := routes.Entry{
				Path: path, Upstream: r.provider.URL, UpstreamCAFile: r.path("own.crt"), UpstreamHeaders: r.path("headers"),
				Rules: []routes.Rule{{Methods: []string{"*"}}},
			}
			route.Fill(routes.Key(i), tomlfile.NewOrigins(""))
			route.FillTimeouts(routes.Key(i), nil, false)
			cfg.Routes = append(cfg.Routes, route)
		}
	}))
	m := r.Members[0]
	user := nodetest.SignUp(t, m, "ada")
	var key struct {
		Secret string `json:"key"`
	}
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/api-keys", user.Token,
		map[string]any{"name": "k", "organization_id": user.Org, "scopes": []string{"limits:check", "api-keys:*", "tokens:*"}}, &key, http.StatusCreated)
	r.key = key.Secret
	r.apply(m, r.settings(r.provider.URL, "live.crt"))
	return r
}

// ask returns a member's response to the key at each place where a node decides. Those about a route are about /admin.
func (r *reseller) ask(m *nodetest.Member) map[string]string {
	t, got := r.t, map[string]string{}
	t.Helper()
	send := func(name, method, url string, body any) {
		code, _, text := nodetest.Send(t, method, url, r.key, body)
		got[name] = fmt.Sprint(code)
		if strings.Contains(string(text), `"valid":false`) {
			got[name] += " invalid"
		}
	}
	public := nodetest.PublicURL(m)
	send("gateway", "GET", public+"/admin", nil)
	send("open route", "GET", public+"/chat", nil)
	send("forward auth", "GET", public+"/api/v1/auth/verify/envoy/admin", nil)
	send("check", "POST", public+"/api/v1/limits/check", map[string]any{"key": "a", "limit": 1000, "window_seconds": 60})
	send("keys/verify", "POST", public+"/api/v1/keys/verify", map[string]any{"credential": r.key, "method": "GET", "route": "admin"})
	send("gubernator", "POST", "http://"+m.Node.GubernatorAddr().String()+"/v1/GetRateLimits",
		map[string]any{"requests": []any{map[string]any{"name": "n", "unique_key": "k", "hits": 1, "limit": 1000, "duration": 60000}}})
	send("readyz", "GET", public+"/readyz?noleader", nil)

	conn, err := grpc.NewClient(m.Node.GRPCAddr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ctx := within(t)
	checked, err := authv3.NewAuthorizationClient(conn).Check(ctx, &authv3.CheckRequest{Attributes: &authv3.AttributeContext{
		Source: &authv3.AttributeContext_Peer{Address: &corev3.Address{Address: &corev3.Address_SocketAddress{SocketAddress: &corev3.SocketAddress{Address: "192.0.2.1"}}}},
		Request: &authv3.AttributeContext_Request{Http: &authv3.AttributeContext_HttpRequest{
			Method: "GET", Host: "x.example", Path: "/admin", Headers: map[string]string{"authorization": "Bearer " + r.key},
		}},
	}})
	got["gRPC Check"] = max(status.Code(err), codes.Code(checked.GetStatus().GetCode())).String()
	_, err = ratelimitv3.NewRateLimitServiceClient(conn).ShouldRateLimit(ctx,
		&ratelimitv3.RateLimitRequest{Domain: "edge", Descriptors: []*commonv3.RateLimitDescriptor{described("user", "ada")}})
	got["gRPC ShouldRateLimit"] = status.Code(err).String()
	_, err = gubernatorpb.NewV1Client(conn).GetRateLimits(ctx,
		&gubernatorpb.GetRateLimitsReq{Requests: []*gubernatorpb.RateLimitReq{{Name: "n", UniqueKey: "k", Hits: 1, Limit: 1000, Duration: 60000}}})
	got["gRPC GetRateLimits"] = status.Code(err).String()
	return got
}

// wantNewest waits until a member decides by the live settings. The request to /admin must pass at no time.
func (r *reseller) wantNewest(m *nodetest.Member) {
	r.t.Helper()
	want := map[string]string{
		"gateway": "403", "open route": "200", "forward auth": "403", "check": "200", "keys/verify": "200 invalid", "gubernator": "200", "readyz": "200",
		"gRPC Check": "PermissionDenied", "gRPC ShouldRateLimit": "OK", "gRPC GetRateLimits": "OK",
	}
	nodetest.WaitFor(r.t, "the newest settings", func() error {
		got := r.ask(m)
		if got["gateway"] == "200" || got["forward auth"] == "200" || got["keys/verify"] == "200" || got["gRPC Check"] == "OK" {
			r.t.Fatalf("a request has passed that the newest settings refuse: %v", got)
		}
		if !maps.Equal(got, want) {
			return fmt.Errorf("got %v, want %v", got, want)
		}
		return nil
	})
}

// wantRefusing waits until nothing but its settings keeps a member from serving. It must then refuse everything, and name the cause.
func (r *reseller) wantRefusing(m *nodetest.Member, cause string) {
	t := r.t
	t.Helper()
	nodetest.WaitFor(t, "the other checks", func() error {
		for _, check := range m.Node.Health() {
			if fails := check.Err != nil && !check.Tolerated; fails != (check.Name == "settings") {
				return fmt.Errorf("%s: %v", check.Name, check.Err)
			}
		}
		return nil
	})
	before, began := r.reached.Load(), time.Now()
	got := r.ask(m)
	for place, response := range got {
		if response != "503" && response != "Unavailable" {
			t.Errorf("%s: got %s under older settings", place, response)
		}
	}
	if took := time.Since(began); r.reached.Load() != before || took > time.Duration(len(got))*time.Second+nodetest.Stall {
		t.Errorf("%d requests have reached the provider, and the refusals took %s", r.reached.Load()-before, took)
	}
	var shown adminapi.Settings
	nodetest.Exchange(t, "GET", nodetest.AdminURL(m)+"/settings", "", nil, &shown, http.StatusOK)
	if !strings.Contains(shown.Problem, cause) || shown.InForce != shown.Text {
		t.Errorf("the problem is %q, want %q; and the text to correct is\n%s", shown.Problem, cause, shown.InForce)
	}
}

func (r *reseller) restart(change func(*config.Config)) {
	for i, m := range r.Members {
		r.Stop(i)
		change(&m.Config)
	}
	for i := range r.Members {
		r.Start(i)
	}
}

// breakAndCorrect restarts all nodes so that they cannot run the live settings, and corrects that in each way.
func (r *reseller) breakAndCorrect() {
	each := func(cause string, correct func()) {
		r.t.Helper()
		for _, m := range r.Members {
			r.wantRefusing(m, cause)
		}
		r.Leader()
		correct()
		for _, m := range r.Members {
			r.wantNewest(m)
		}
	}
	r.remove("live.crt")
	r.restart(func(*config.Config) {})
	each("live.crt", func() { r.writeAuthority("live.crt") })

	moved := r.provider.URL + "/moved"
	r.restart(func(cfg *config.Config) { cfg.Routes[0].Upstream, cfg.Routes[1].Upstream = moved, moved })
	each("upstream_headers", func() { r.apply(r.Members[0], r.settings(moved, "live.crt")) })

	r.remove("live.crt")
	r.restart(func(*config.Config) {})
	each("live.crt", func() { r.apply(r.Members[0], r.settings(moved, "own.crt")) })
}

func TestSettings_NoOlderOnesAfterARestart(t *testing.T) {
	t.Parallel()
	startReseller(t, 1, "refuse", false).breakAndCorrect()
}

func TestSettings_NoOlderOnesInAnySetUp_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, test := range []struct {
		nodes     int
		onFailure string
		fromFile  bool
	}{{1, "serve", true}, {3, "refuse", true}, {3, "serve", false}} {
		t.Run(fmt.Sprint(test), func(t *testing.T) {
			t.Parallel()
			startReseller(t, test.nodes, test.onFailure, test.fromFile).breakAndCorrect()
		})
	}
}

// A node that was away stores a version that it cannot run. It must not use the previous one, not even alone and told to serve.
func TestSettings_NoOlderOnesWhileRunning_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	r := startReseller(t, 3, "serve", false)
	away := r.Members[2]
	r.wantNewest(away)
	r.Stop(2)
	r.writeAuthority("next.crt")
	r.apply(r.Members[r.Leader()], r.settings(r.provider.URL, "next.crt"))
	r.remove("next.crt")
	r.Start(2)
	r.wantRefusing(away, "next.crt")
	r.wantNewest(r.Members[0])

	for i := range r.Members {
		r.Stop(i)
	}
	r.Start(2)
	r.wantRefusing(away, "next.crt")
	r.writeAuthority("next.crt")
	nodetest.WaitFor(t, "the node to serve alone", func() error {
		if code, _, _ := nodetest.Send(t, "GET", nodetest.PublicURL(away)+"/admin", r.key, nil); code != http.StatusForbidden {
			return fmt.Errorf("got %d", code)
		}
		return nil
	})
}

// The preview of a correction shows only the correction.
func TestSettings_CorrectionIsComparedWithTheNewest(t *testing.T) {
	t.Parallel()
	r := startReseller(t, 1, "refuse", false)
	r.remove("live.crt")
	r.restart(func(*config.Config) {})
	r.wantRefusing(r.Members[0], "live.crt")
	var plan adminapi.SettingsPlan
	nodetest.Exchange(t, "POST", nodetest.AdminURL(r.Members[0])+"/settings/check", "",
		adminapi.SettingsCheck{Text: new(r.settings(r.provider.URL, "own.crt"))}, &plan, http.StatusOK)
	if len(plan.Changes) != 1 || plan.Changes[0].Key != "routes.admin.upstream_ca_file" {
		t.Errorf("the changes are %v", plan.Changes)
	}
}

// After a power cut, the state is rebuilt from a snapshot, which may have older settings. Only a leader lets the log follow.
func TestSettings_NoOlderOnesWhileTheStateIsRebuilt_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	application := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer application.Close()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Routes = []routes.Entry{{Path: "/free", Upstream: application.URL, Rules: []routes.Rule{{Methods: []string{"*"}, Anonymous: true}}}}
		cfg.Routes[0].Fill(routes.Key(0), tomlfile.NewOrigins(""))
		cfg.Routes[0].FillTimeouts(routes.Key(0), nil, false)
		cfg.Routes[0].Rules[0].Cost = 0
		nodetest.FrequentSnapshots(i, cfg)
	}))
	m := c.Members[0]
	for i := range 20 {
		nodetest.MustRegister(t, m.Node, fmt.Sprint("user", i))
	}
	nodetest.WaitFor(t, "a snapshot", func() error {
		if found, _ := filepath.Glob(filepath.Join(m.Dir, datadir.RaftDir, "snapshots", "*[0-9]")); len(found) == 0 {
			return os.ErrNotExist
		}
		return nil
	})
	c.Stop(0)
	m.Config.Raft.SnapshotThreshold, m.Config.Raft.TrailingLogs = 1000, 2000
	c.Start(0)
	c.WaitReady()
	nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/free", "", nil, nil, http.StatusOK)
	closed := fmt.Sprintf(`routes = [{ path = "/free", upstream = %q, rules = [{ methods = ["*"] }] }]`, application.URL)
	nodetest.Exchange(t, http.MethodPut, nodetest.AdminURL(m)+"/settings", "", adminapi.SettingsPut{Text: &closed, ExpectedVersion: new(uint64)}, nil, http.StatusOK)
	for i := range c.Members {
		c.Stop(i)
	}
	if err := os.RemoveAll(filepath.Join(m.Dir, datadir.StateDir)); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(filepath.Join(m.Dir, datadir.RaftDir, "committed"), 0); err != nil { // this node does not sync the file
		t.Fatal(err)
	}
	c.Start(0)
	nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/free", "", nil, nil, http.StatusServiceUnavailable)
	c.Start(1)
	c.Start(2)
	c.WaitReady()
	nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/free", "", nil, nil, http.StatusUnauthorized)
}
