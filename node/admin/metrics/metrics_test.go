package metrics_test

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/apitest/authtest/issuertest"
	"sluice/docs/docstest"
	"sluice/limiter/base/longtest"
	"sluice/node"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/issuers"
	"sluice/node/config/routes"
	"sluice/node/nodetest"
)

func get(t *testing.T, n *node.Node, path string) string {
	t.Helper()
	return nodetest.Text(t, n.HTTPAddr(), path)
}

// metricsList is the list of docs/reference/metrics.md. It names no types, because a metric's name and labels must tell its type.
func metricsList(t *testing.T, e nodetest.Metrics) string {
	t.Helper()
	type section struct{ title, subjects, list string }
	sections := []section{
		{title: "Health and configuration", subjects: "build ready check degraded config settings"},
		{title: "Requests", subjects: "http grpc admin gateway"},
		{title: "Credentials", subjects: "credential issuer password"},
		{title: "Limits", subjects: "limit quota roster horizon clock usage"},
		{title: "Consensus", subjects: "raft cluster proposal proposals"},
		{title: "Between nodes", subjects: "gossip peer"},
		{title: "Storage", subjects: "state storage backup secrets"},
		{title: "Other"},
	}
	for _, name := range slices.Sorted(maps.Keys(e.Types)) {
		labels := strings.Split(e.Labels[name], ", ")
		want := "gauge"
		if strings.HasSuffix(name, "_total") {
			want = "counter"
		} else if slices.Contains(labels, "le") {
			want = "histogram"
		}
		if e.Types[name] != want || e.Helps[name] == "" {
			t.Errorf("%s is a %s with the help %q, want a %s with a help", name, e.Types[name], e.Helps[name], want)
		}
		i := slices.IndexFunc(sections, func(s section) bool {
			return s.subjects == "" || slices.Contains(strings.Fields(s.subjects), strings.Split(name, "_")[1])
		})
		sections[i].list += fmt.Sprintf("- `%s`: %s\n", strings.TrimSuffix(name+"{"+strings.Join(labels, ",")+"}", "{}"), e.Helps[name])
	}
	var out strings.Builder
	for _, s := range sections {
		fmt.Fprintf(&out, "### %s\n\n%s\n", s.title, s.list)
	}
	return out.String()
}

// What a node of a cluster serves and docs/reference/metrics.md lists is the same, to the word.
func TestMetrics_AsDocumented(t *testing.T) {
	t.Parallel()
	issuer := issuertest.Start(t, issuertest.Okta)
	c := nodetest.Start(t, 2, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Routes = []routes.Entry{{
			Name: "orders", Path: "/orders", Upstream: "http://127.0.0.1:9", ConnectTimeout: tomlfile.Duration(time.Second),
			Timeout: tomlfile.Duration(time.Second), IdleTimeout: tomlfile.Duration(time.Second), EjectTime: tomlfile.Duration(time.Second),
			WebSocketIdle: tomlfile.Duration(time.Second), MaxBodyBytes: 1, MaxRequests: 1, MaxFails: 1, MaxWebSockets: 1, Rules: []routes.Rule{{Methods: []string{"*"}, Anonymous: true, Cost: 1}},
		}}
		cfg.Auth.Issuers = []issuers.Entry{{Issuer: issuer.Name, Audience: []string{issuertest.Audience}}}
		cfg.GRPC.Listen = "127.0.0.1:0"
		cfg.Limits.Policies = []config.PolicyConfig{
			{Name: "second", By: []string{"address"}, RuleConfig: config.RuleConfig{Limit: 100, Window: tomlfile.Duration(time.Second), Algorithm: "fixed_window"}},
			{Name: "trial", By: []string{"address"}, RuleConfig: config.RuleConfig{Limit: 2, Window: tomlfile.Duration(time.Hour), Algorithm: "fixed_window"}, Shadow: true},
		}
	}))
	n := c.Members[c.Leader()].Node // which tells of its followers
	get(t, n, "/api/v1/auth/me")    // what is counted by status begins with the first request
	var got nodetest.Metrics
	nodetest.WaitFor(t, "metrics as they are in peace, of the other node too", func() error {
		got = nodetest.ReadMetrics(t, nodetest.AdminText(t, n, "/metrics"))
		for name := range got.Types {
			if got.Labels[name] == "" && strings.Contains(name, "_peer_") && !strings.HasPrefix(name, "sluice_peer_") {
				return fmt.Errorf("no sample of %s yet", name)
			}
		}
		for _, want := range []string{
			`sluice_http_requests_total{route="/api/v1/auth/me",method="GET",status="401"}`,
			`sluice_ready{}`, `sluice_roster_member{}`, `sluice_limit_incarnation{}`,
			`sluice_raft_has_leader{}`, `sluice_gateway_upstream_up{route="orders",upstream="http://127.0.0.1:9"}`,
		} {
			if got.Samples[want] != 1 {
				return fmt.Errorf("%s is %v, want 1", want, got.Samples[want])
			}
		}
		if ahead := got.Samples["sluice_horizon_ahead_seconds{}"]; ahead <= 0 {
			return fmt.Errorf("the horizon is %v s ahead", ahead)
		}
		return nil
	})
	docstest.Check(t, "../../../docs/reference/metrics.md", "metrics", metricsList(t, got))
	// No label has as many values as there are clients: a request of a new address adds no sample.
	count := len(got.Samples)
	for range 3 {
		get(t, n, "/api/v1/auth/me")
	}
	after := nodetest.ReadMetrics(t, nodetest.AdminText(t, n, "/metrics"))
	if len(after.Samples) != count {
		t.Errorf("%d samples before some requests and %d after", count, len(after.Samples))
	}
	for sample, want := range map[string]float64{
		`sluice_limit_decisions_total{policy="anonymous",outcome="admitted"}`: 4,
		`sluice_limit_decisions_total{policy="second",outcome="admitted"}`:    4,
	} {
		nodetest.WaitFor(t, sample, func() error {
			if got := nodetest.ReadMetrics(t, nodetest.AdminText(t, n, "/metrics")).Samples[sample]; got != want {
				return fmt.Errorf("got %v, want %v", got, want)
			}
			return nil
		})
	}
	// A shadow decision that waits for another node is made after the answer. On a busy machine that node's unit may come too late.
	nodetest.WaitFor(t, "the shadow decisions", func() error {
		samples := nodetest.ReadMetrics(t, nodetest.AdminText(t, n, "/metrics")).Samples
		admitted := samples[`sluice_limit_shadow_decisions_total{policy="trial",outcome="admitted"}`]
		refused := samples[`sluice_limit_shadow_decisions_total{policy="trial",outcome="refused"}`]
		if admitted < 1 || admitted > 2 || admitted+refused != 4 {
			return fmt.Errorf("%v admitted and %v refused, want 1 or 2 of 4 admitted", admitted, refused)
		}
		return nil
	})
	if _, ok := after.Samples[`sluice_limit_decisions_total{policy="trial",outcome="admitted"}`]; ok {
		t.Error("a shadow policy counts as one that decides")
	}
	if n := after.Samples[`sluice_limit_overadmitted_total{}`]; n != 0 {
		t.Errorf("%v units over", n)
	}
}

// A node that has lost the others goes on where it may, and says so: in /readyz?verbose, to clients and operators, and in
// metrics.
func TestDegraded_Shows_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Limits.OnIsolation, cfg.Auth.OnStale = "available", "serve"
		cfg.Auth.MaxStaleness = config.Default().Auth.MaxStaleness
	}))
	n := c.Members[0].Node
	if text := nodetest.AdminText(t, n, "/readyz"); strings.Contains(text, "[!]") || !strings.Contains(text, "[+] gossip: ok") {
		t.Fatalf("a sound cluster: %s", text)
	}
	c.Stop(1)
	c.Stop(2)
	nodetest.WaitFor(t, "the node that is alone says so", func() error {
		operator, client := nodetest.AdminText(t, n, "/readyz"), get(t, n, "/readyz?verbose")
		served := nodetest.ReadMetrics(t, nodetest.AdminText(t, n, "/metrics"))
		for check, says := range map[string]string{
			"gossip": "nothing heard from ", "horizon": "passed", "fresh": "state may be older",
		} {
			line := "[!] " + check + ": " + says
			if !strings.Contains(operator, line) || !strings.Contains(client, line) {
				return fmt.Errorf("no %q in\n%s\nor\n%s", line, operator, client)
			}
			if served.Samples[`sluice_degraded{check="`+check+`"}`] != 1 {
				return errors.New("no metric of " + check)
			}
		}
		if served.Samples["sluice_horizon_ahead_seconds{}"] >= 0 {
			return errors.New("the horizon has not passed by the metric")
		}
		return nil
	})
}

func TestAdmin_Metrics(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 1, nodetest.WithConfig(func(_ int, cfg *config.Config) { cfg.Admin.Listen = "127.0.0.1:0" }))
	client := &http.Client{Transport: &http.Transport{}}
	defer client.CloseIdleConnections()
	for path, want := range map[string]string{
		"/metrics": "sluice_raft_is_leader 1", "/readyz": "[+] leader: ok", "/livez": "ok",
	} {
		resp, err := client.Get("http://" + c.Members[0].Node.AdminAddr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK || !strings.Contains(string(body), want) {
			t.Errorf("%s: %d, %v, want %q in\n%s", path, resp.StatusCode, err, want, body)
		}
	}
}
