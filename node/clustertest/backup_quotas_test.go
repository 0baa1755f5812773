package clustertest_test

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"sluice/authapi/billing/usage"
	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/base/tomlfile"
	"sluice/node/nodetest"
	"sluice/node/secret"
	"sluice/raftfsm/state"
)

// checker calls the check API for one organization.
type checker struct {
	t   *testing.T
	key string
}

// check asks for units of a monthly quota, and reports whether they pass.
func (c checker) check(m *nodetest.Member, body map[string]any) bool {
	c.t.Helper()
	body["window"] = "month"
	var answer struct{ Allowed bool }
	nodetest.Exchange(c.t, "POST", nodetest.PublicURL(m)+"/api/v1/limits/check", c.key, body, &answer, http.StatusOK)
	return answer.Allowed
}

// wantLeft spends what is left of a quota, which must be exactly so many units.
func (c checker) wantLeft(m *nodetest.Member, key string, limit, units int) {
	c.t.Helper()
	if units > 0 && !c.check(m, map[string]any{"key": key, "limit": limit, "cost": units}) {
		c.t.Errorf("%s has fewer than %d units left", key, units)
	}
	if c.check(m, map[string]any{"key": key, "limit": limit}) {
		c.t.Errorf("%s had more than %d units left", key, units)
	}
}

func TestRestore_KeepsQuotasDebtsAndUsage_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	t.Run("into one node", func(t *testing.T) { restoreQuotas(t, 1) })
	t.Run("into three", func(t *testing.T) { restoreQuotas(t, 3) })
}

func restoreQuotas(t *testing.T, nodes int) {
	t.Parallel()
	secret := nodetest.WithSecretsKey(tomlfile.Secret(secret.New()))
	source, target := nodetest.Start(t, 2, secret), nodetest.Start(t, nodes, secret).Members[0]
	for _, m := range append(source.Members, target) {
		nodetest.WaitFor(t, "the level of quotas", func() error {
			if level := m.Node.State().Level(); level != state.Level {
				return fmt.Errorf("level %d", level)
			}
			return nil
		})
	}
	anna := nodetest.SignUpSeller(t, source.Members[0], "anna")
	var apiKey struct{ Key string }
	nodetest.Exchange(t, "POST", nodetest.PublicURL(source.Members[0])+"/api/v1/api-keys", anna.Token, map[string]any{
		"name": "k", "organization_id": anna.Org, "scopes": []string{"limits:check"}}, &apiKey, 201)
	c := checker{t, apiKey.Key}
	c.wantLeft(source.Members[0], "used-up", 300, 300)
	c.check(source.Members[1], map[string]any{"key": "debtor", "limit": 100, "cost": 350, "charge": "after"})
	for i := range 10 { // both nodes have allowances now, and have not reported what they spent of them
		c.check(source.Members[i%2], map[string]any{"key": "busy", "limit": 100_000})
	}
	backup := nodetest.TakeBackup(t, source.Members[0], "")

	restored, _ := nodetest.SendBackup(t, target, "", backup, http.StatusOK)
	var report usage.Report
	nodetest.Exchange(t, "GET", nodetest.PublicURL(target)+"/api/v1/organizations/"+anna.Org+"/usage?by=key&environment=live", anna.Token, nil, &report, 200)
	from := restored.From.UsageCompleteUntil.Format(time.RFC3339)
	if len(report.Data) != 1 || report.Data[0].Admitted != 13 || len(report.Gaps) != 1 || report.Gaps[0].Reason != state.GapRestore || report.Gaps[0].From != from {
		t.Errorf("got %+v, want the 13 calls before the backup, and a gap from %s", report, from)
	}
	c.check(target, map[string]any{"key": "busy", "limit": 100_000, "cost": 5})
	nodetest.SendBackup(t, target, "?replace="+restored.Cluster, backup, http.StatusOK)
	c.wantLeft(target, "used-up", 300, 0)
	c.wantLeft(target, "debtor", 300, 0)
	c.wantLeft(target, "busy", 100_000, 100_000-15)
	c.wantLeft(target, "new", 300, 300)

	// The cluster's own backup does not take back what was spent since.
	c.wantLeft(source.Members[1], "later", 300, 300)
	wantUsage := func(when string) {
		nodetest.Exchange(t, "GET", nodetest.PublicURL(source.Members[0])+"/api/v1/organizations/"+anna.Org+"/usage?by=key&environment=live", anna.Token, nil, &report, 200)
		if len(report.Data) != 1 || report.Data[0].Admitted != 15 || len(report.Gaps) != 0 {
			t.Errorf("%s: got %+v, want 15 calls and no gap", when, report)
		}
	}
	wantUsage("before the restore")
	nodetest.SendBackup(t, source.Members[0], "?replace="+restored.From.ClusterID, backup, http.StatusOK)
	wantUsage("after the restore")
	c.wantLeft(source.Members[0], "later", 300, 0)

	// A reset gives the whole limit, and cancels the debt.
	var reset adminapi.LimitsReset
	if err := nodetest.AdminPost(target, "/v1/limits/reset", adminapi.LimitsQuery{Subject: "check:" + anna.Org + ":debtor"}, &reset); err != nil {
		t.Fatal(err)
	}
	c.wantLeft(target, "debtor", 100, 100)
}
