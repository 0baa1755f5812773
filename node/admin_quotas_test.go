package node_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"sluice/authapi/billing/usage"
	"sluice/authapi/operator/explain"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/config"
	"sluice/node/config/routes"
	"sluice/node/datadir"
	"sluice/node/nodetest"
)

// customer has a key whose owner may spend 1,000 units a year. The window is a year so that it hardly ever ends during a test.
type customer struct {
	*nodetest.Cluster
	t    *testing.T
	user nodetest.User
	key  struct{ ID, Key string }
}

func newCustomer(t *testing.T, nodes int, changes ...func(*config.Config)) *customer {
	c := &customer{t: t, Cluster: nodetest.Start(t, nodes, nodetest.WithConfig(func(i int, cfg *config.Config) {
		nodetest.Admin(i, cfg)
		cfg.Limits.APIKey.Limit = 1_000_000
		cfg.Limits.Policies = []config.PolicyConfig{
			{Name: "year", By: []string{"owner"}, RuleConfig: config.RuleConfig{Limit: 1000, Window: tomlfile.Year, Algorithm: "fixed_window"}},
		}
		for _, change := range changes {
			change(cfg)
		}
	}))}
	c.user = nodetest.SignUpSeller(t, c.Members[0], "seller")
	nodetest.Exchange(t, "POST", nodetest.PublicURL(c.Members[0])+"/api/v1/api-keys", c.user.Token,
		map[string]any{"name": "k", "organization_id": c.user.Org, "scopes": []string{"events:read"}, "owner": "cus_1"}, &c.key, 201)
	return c
}

func (c *customer) spend(m *nodetest.Member, cost, status int) {
	c.t.Helper()
	nodetest.Exchange(c.t, "GET", fmt.Sprintf("%s/api/v1/auth/verify?cost=%d", nodetest.PublicURL(m), cost), c.key.Key, nil, nil, status)
}

func (c *customer) explain(m *nodetest.Member, q adminapi.LimitsQuery) adminapi.PolicyExplained {
	c.t.Helper()
	var out adminapi.LimitsExplained
	if p := nodetest.AdminCall(c.t, m, "/v1/limits/explain", q, &out); p.Code != "" || len(out.Policies) != 1 || out.Policies[0].Quota == nil {
		c.t.Fatalf("%+v: got %+v, %+v; want one quota", q, out, p)
	}
	return out.Policies[0]
}

// want checks the figures in `limits explain`, in "Why?" and in the usage report, and returns the first two.
func (c *customer) want(m *nodetest.Member, used, remaining, inDoubt int64) (adminapi.PolicyExplained, explain.Limit) {
	c.t.Helper()
	p := c.explain(m, adminapi.LimitsQuery{Subject: c.key.ID, Policy: "year"})
	if p.Used != adminapi.Units(1000*used) || p.Remaining != remaining || p.Quota.InDoubt != inDoubt {
		c.t.Fatalf("explain: got %+v with %+v, want %d used, %d remaining and %d in doubt", p, p.Quota, used, remaining, inDoubt)
	}
	organization := nodetest.PublicURL(m) + "/api/v1/organizations/" + c.user.Org
	var why explain.Answer
	nodetest.Exchange(c.t, "POST", organization+"/why", c.user.Token, explain.Question{Subject: "cus_1"}, &why, 200)
	if len(why.Limits) != 1 || why.Limits[0].Used != float64(used) || why.Limits[0].Remaining != remaining || why.Limits[0].Quota.InDoubt != inDoubt {
		c.t.Fatalf("why: got %+v, want %d used, %d remaining and %d in doubt", why.Limits, used, remaining, inDoubt)
	}
	var report struct{ Quotas []usage.Quota }
	nodetest.Exchange(c.t, "GET", organization+"/usage?owner=cus_1", c.user.Token, nil, &report, 200)
	if len(report.Quotas) != 1 || report.Quotas[0].Remaining != remaining || report.Quotas[0].InDoubt != inDoubt {
		c.t.Fatalf("usage: got %+v, want %d remaining and %d in doubt", report.Quotas, remaining, inDoubt)
	}
	return p, why.Limits[0]
}

// A node holds an allowance, stops, and comes back without its counts.
func TestQuota_SilentAndLostNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := newCustomer(t, 3)
	down := c.Followers()[0]
	asked, lost := c.Members[c.Leader()], c.Members[down]
	id, name := lost.Node.ID(), lost.Config.Name
	c.want(asked, 0, 1000, 0)
	for range 3 {
		c.spend(lost, 1, 200)
	}
	p, _ := c.want(asked, 3, 997, 0) // at once, although the node reports only after a second
	if !p.Complete || p.Quota.Held != 8 || p.Quota.Refusing != "" || p.NextPass == nil {
		t.Errorf("with all nodes: %+v, %+v", p, p.Quota)
	}
	if byName := c.explain(asked, adminapi.LimitsQuery{Subject: p.Bucket}); byName.Limit != 1000 || byName.Remaining != 997 {
		t.Errorf("by the bucket's name: %+v", byName)
	}
	nodetest.WaitFor(t, "the node's report", func() error {
		p := c.explain(asked, adminapi.LimitsQuery{Subject: c.key.ID, Policy: "year"})
		if slices.ContainsFunc(p.Nodes, func(n adminapi.NodeExplained) bool { return n.Used != 0 }) {
			return fmt.Errorf("%+v", p.Nodes)
		}
		return nil
	})

	c.Stop(down)
	c.spend(asked, 989, 200)
	c.spend(asked, 1, 429)
	p, why := c.want(asked, 992, 0, 8)
	switch {
	case p.Complete:
		t.Errorf("with a node down: Complete is true, want false\n%+v", p.Quota)
	case p.NextPass != nil:
		t.Errorf("with a node down: NextPass is %v, want nil\n%+v", p.NextPass, p.Quota)
	case p.Quota.Refusing != explain.Silent:
		t.Errorf("with a node down: Quota.Refusing is %q, want %q\n%+v", p.Quota.Refusing, explain.Silent, p.Quota)
	case p.LastRefusal == nil:
		t.Errorf("with a node down: LastRefusal is nil, want a value\n%+v", p.Quota)
	case p.LastRefusal.Reason != explain.Silent:
		t.Errorf("with a node down: LastRefusal.Reason is %q, want %q\n%+v", p.LastRefusal.Reason, explain.Silent, p.Quota)
	case p.LastRefusal.RequestID == "":
		t.Errorf("with a node down: LastRefusal.RequestID is empty, want an id\n%+v", p.Quota)
	}
	if d := why.Quota.Doubts; why.NextPass != nil || len(d) != 1 || d[0].Node != name || d[0].Cause != explain.Silent || !strings.Contains(d[0].Detail, name+" does not answer") {
		t.Errorf("why, with a node down: %+v, %+v", why, why.Quota)
	}
	advised(t, asked, 0, "start it again", "allowances of 1 quota are in doubt")

	pages, err := filepath.Glob(filepath.Join(lost.Dir, datadir.LimiterDir, "limits.quotas-?"))
	if err != nil || len(pages) != 1 || os.Remove(pages[0]) != nil {
		t.Fatalf("remove %v: %v", pages, err)
	}
	c.Start(down)
	nodetest.WaitFor(t, "the loss in the status and the log", func() error {
		s, err := nodetest.ClusterStatus(asked)
		if err != nil || len(s.LostAllowances) != 1 || !strings.Contains(c.Log(), "allowances are lost") {
			return fmt.Errorf("%+v, %v", s, err)
		}
		if l := s.LostAllowances[0]; l.Node != id || l.Cause != "counts_lost" || l.Quotas != 1 || !strings.Contains(l.Detail, "at most 1 % of each quota") {
			t.Errorf("got %+v", l)
		}
		return nil
	})
	cured(t, c.Cluster)
	p, _ = c.want(asked, 992, 0, 8)
	if d := p.Quota.Doubts; p.Quota.Refusing != "used_up" || p.NextPass == nil || !p.NextPass.Equal(p.WindowEnd) || d[0].Cause != "counts_lost" || d[0].Node != name {
		t.Errorf("after the loss: %+v, %+v", p, p.Quota)
	}
	samples := nodetest.ReadMetrics(t, nodetest.AdminText(t, asked.Node, "/metrics")).Samples
	for _, name := range []string{"last_loss_timestamp_seconds{}", `refusals_total{reason="nodes_silent"}`, "entries{}", "waits_total{}", "syncs_total{}", "items_total{}", "commit_seconds{}"} {
		if samples["sluice_quota_"+name] <= 0 {
			t.Errorf("sluice_quota_%s is %v", name, samples["sluice_quota_"+name])
		}
	}

	nodetest.Exchange(t, "DELETE", nodetest.PublicURL(asked)+"/api/v1/api-keys/"+c.key.ID, c.user.Token, nil, nil, 204)
	var revoked explain.Answer
	nodetest.Exchange(t, "POST", nodetest.PublicURL(asked)+"/api/v1/organizations/"+c.user.Org+"/why", c.user.Token, explain.Question{Subject: c.key.ID}, &revoked, 200)
	if !revoked.Subject.Rejected || len(revoked.Limits) == 0 || slices.ContainsFunc(revoked.Limits, func(l explain.Limit) bool { return l.NextPass != nil }) {
		t.Errorf("a revoked key: %+v", revoked)
	}
}

// The caller of a check brings its own window, so only the record and the refusal know the rule.
func TestQuota_OfACheck(t *testing.T) {
	t.Parallel()
	c := newCustomer(t, 1)
	m := c.Members[0]
	var service struct{ Key string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/api-keys", c.user.Token,
		map[string]any{"name": "s", "organization_id": c.user.Org, "scopes": []string{"limits:check"}}, &service, 201)
	for _, key := range []string{"cart:7", "cart:7", "cart:8"} {
		nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/limits/check", service.Key, map[string]any{"key": key, "limit": 5, "window": "year", "cost": 3}, nil, 200)
	}
	if p := c.explain(m, adminapi.LimitsQuery{Subject: "check:" + c.user.Org + ":cart:7"}); p.Limit != 5 || p.Remaining != 2 || p.LastRefusal == nil || p.LastRefusal.Cost != 3 {
		t.Errorf("explain: %+v", p)
	}
	var why explain.Answer
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/organizations/"+c.user.Org+"/why", c.user.Token, explain.Question{Subject: "cart:7"}, &why, 200)
	if len(why.Limits) != 1 || why.Limits[0].Quota == nil || why.Limits[0].Limit != 5 || why.Limits[0].Remaining != 2 {
		t.Errorf("why: %+v", why.Limits)
	}
}

func TestQuota_ExplainedWithItsHold(t *testing.T) {
	t.Parallel()
	up := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("X-Cost", "950") }))
	defer up.Close()
	c := newCustomer(t, 1, func(cfg *config.Config) {
		const long = tomlfile.Duration(nodetest.Timeout)
		cfg.Routes = []routes.Entry{{
			Name: "llm", Path: "/llm", Upstream: up.URL, ConnectTimeout: long, Timeout: long, IdleTimeout: long, EjectTime: long, WebSocketIdle: long,
			MaxBodyBytes: 1 << 10, MaxRequests: 10, MaxFails: 1, MaxWebSockets: 1, Rules: []routes.Rule{{Methods: []string{"GET"}, Cost: 1}},
		}}
		p := &cfg.Limits.Policies[0]
		p.Routes, p.CostHeader, p.CostDefault, p.Hold = []string{"llm"}, "x-cost", 600, 600
	})
	m := c.Members[0]
	for _, status := range []int{200, 429} {
		nodetest.Exchange(t, "GET", nodetest.PublicURL(m)+"/llm", c.key.Key, nil, nil, status)
	}
	if _, why := c.want(m, 950, 50, 0); why.Hold != 600 || why.Quota.Refusing != "used_up" || why.NextPass == nil || !why.NextPass.Equal(why.WindowEnd) {
		t.Errorf("got %+v, %+v; want no request before the window ends", why, why.Quota)
	}
}

func TestQuota_ExplainedWithoutRoom(t *testing.T) {
	t.Parallel()
	c := newCustomer(t, 1, func(cfg *config.Config) { cfg.Limits.MaxQuotas = 1 })
	m := c.Members[0]
	c.spend(m, 1, 200)
	nodetest.Exchange(t, "POST", nodetest.PublicURL(m)+"/api/v1/api-keys", c.user.Token,
		map[string]any{"name": "k2", "organization_id": c.user.Org, "scopes": []string{"events:read"}, "owner": "cus_2"}, &c.key, 201)
	c.spend(m, 1, 429)
	if p := c.explain(m, adminapi.LimitsQuery{Subject: c.key.ID, Policy: "year"}); p.Remaining != 1000 || p.Quota.Refusing != explain.NoRoom || p.NextPass != nil {
		t.Errorf("got %+v, %+v", p, p.Quota)
	}
}

// A reset by name finds a quota that is in use, and still works for a rate whose window a quota could have.
func TestQuota_ResetByName(t *testing.T) {
	t.Parallel()
	c := newCustomer(t, 1, func(cfg *config.Config) {
		cfg.Limits.Policies = append(cfg.Limits.Policies, config.PolicyConfig{
			Name: "day", By: []string{"address"}, RuleConfig: config.RuleConfig{Limit: 500, Window: tomlfile.Duration(24 * time.Hour), Algorithm: "sliding_window"},
		})
	})
	m := c.Members[0]
	c.spend(m, 1, 200)
	var rate adminapi.LimitsExplained
	if p := nodetest.AdminCall(t, m, "/v1/limits/explain", adminapi.LimitsQuery{Subject: "127.0.0.1", Policy: "day"}, &rate); p.Code != "" {
		t.Fatal(p.Error())
	}
	for _, bucket := range []string{rate.Policies[0].Bucket, c.explain(m, adminapi.LimitsQuery{Subject: c.key.ID, Policy: "year"}).Bucket} {
		if p := nodetest.AdminCall(t, m, "/v1/limits/reset", adminapi.LimitsQuery{Subject: bucket}, new(adminapi.LimitsReset)); p.Code != "" {
			t.Fatalf("reset %s: %s", bucket, p.Error())
		}
	}
	c.want(m, 0, 1000, 0)
}

func TestQuota_ServingWithoutALeader_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := newCustomer(t, 3, func(cfg *config.Config) { cfg.OnFailure = "serve" })
	m := c.Members[0]
	c.spend(m, 1, 200)
	c.Stop(1)
	c.Stop(2)
	nodetest.WaitFor(t, "the status without a leader", func() error {
		s, err := nodetest.ClusterStatus(m)
		if err != nil || !slices.Contains(s.Problems, "no leader is known: writes wait, and each node serves only its part of each quota") {
			return fmt.Errorf("%q, %v", s.Problems, err)
		}
		return nil
	})
	var why explain.Answer
	nodetest.Exchange(t, "POST", nodetest.AdminURL(m)+"/why", "", explain.Question{Subject: "cus_1"}, &why, 200)
	if l := why.Limits; len(l) != 1 || l[0].NextPass != nil || l[0].Quota.Refusing != explain.NoLeader {
		t.Errorf("got %+v, want a quota that promises nothing", l)
	}
}
