package upgrade

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// leakySettings need an upstream, and the cures of the route export and of the rule of app. 0.15.0 accepts them with or without those.
const leakySettings = `
limits.api_key.limit = 1000000
scopes = { resources = ["admin", "events"], self_service = ["events:read"] }
auth.registration = "open"
routes = [
  { name = "admin", path = "/admin", upstream = %[1]q, rules = [{ methods = ["*"], scopes = ["admin:write"] }] },
  { name = "export", path = "/admin/export", upstream = %[1]q, rules = [{ methods = ["*"] }]%[2]s },
  { name = "app", path = "/app", upstream = %[1]q, rules = [{ methods = ["*"]%[3]s }] },
]
`

// TestUpgrade_Findings_Long upgrades three nodes of 0.15.0 that have a way around a guard, and a rule that admits every account.
func TestUpgrade_Findings_Long(t *testing.T) {
	longtest.Skip(t)
	before := harness.BinaryOf(t, "54bd95df")
	t.Parallel()
	for name, cured := range map[string]bool{"with the cures": true, "without them": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := harness.Control{Cluster: harness.NewInitCluster(t, "SLUICE_TRUSTED_PROXIES=127.0.0.1"), T: t}
			initWithRelease(c, before, 3, `registration = "closed"`, "")
			upstream := harness.StartApplication(t)
			c.ApplySettings(t, fmt.Sprintf(leakySettings, upstream, "", ""))
			staff, plain := c.CreateKey(t, "staff", "--scope", "admin:write"), c.CreateKey(t, "plain")
			customer := harness.Register(t, c.URLs[0])
			lasting := []harness.Request{{Path: "/admin/export", Key: staff}, {Path: "/app", Key: plain}}
			doubtful := []harness.Request{{Path: "/admin/export", Key: plain}, {Path: "/app", Key: customer.NewKey(t, c.URLs[0], 0, "events:read").Secret}}
			want := func(status int) {
				t.Helper()
				for _, r := range doubtful {
					harness.Everywhere(t, c.Cluster, r, status)
				}
			}
			want(http.StatusOK)

			stdout, stderr, err := c.Command(t, 1, "config", "check")
			for _, part := range []string{`bypasses = ["admin"]`, `plans = ["none"]`, customer.Organization} {
				if err == nil || !strings.Contains(stdout+stderr, part) {
					t.Errorf("config check: got %v, want a failure that names %s:\n%s%s", err, part, stdout, stderr)
				}
			}
			cure := func() {
				c.ApplySettings(t, fmt.Sprintf(leakySettings, upstream, `, bypasses = ["admin"]`, `, plans = ["none"]`))
			}
			if cured {
				cure()
				c.Operate(t, 1, "config", "check")
				lasting = append(lasting, doubtful...)
			}
			for node := 1; node <= 3; node++ {
				restartUnderTraffic(c, node, lasting)
			}
			if !cured {
				want(http.StatusForbidden)
				cure()
			}
			want(http.StatusOK)
			wantSameContents(c, "after the upgrade")
		})
	}
}
