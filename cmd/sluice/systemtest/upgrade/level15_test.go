package upgrade

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
	"sluice/limiter/base/longtest"
)

// level15Data names the records in the archives of 0.15.0.
type level15Data struct {
	At time.Time // when the archive was made

	// Balance is that of the owner cus_15 in the default organization, who has CustomersKey.
	Balance      string
	CustomersKey string `json:"customers_key"`
}

// check reads the owner's balance and quota.
func (d *level15Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	want := func(text string, command ...string) {
		t.Helper()
		got := c.Operate(t, 1, command...)
		if !strings.Contains(got, text) {
			t.Errorf("sluice %s lacks %q:\n%s", command, text, got)
		}
	}
	want("spent 60, held 0, in doubt 0", "balance", "show", d.Balance)
	if d.At.Format("2006-01") == time.Now().UTC().Format("2006-01") {
		want(`"remaining": 4988`, "owner", "show", "default", "cus_15", "--output", "json")
	}
}

// TestUpgrade_DataOfReleasesWithAndWithoutTheEdition_Long opens one node and three of 0.15.0. Whatever they have run with, they keep
// their data, and an account's own key passes no route with scopes.
func TestUpgrade_DataOfReleasesWithAndWithoutTheEdition_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	for _, release := range []string{"54bd95d", "clusters/54bd95d-edition", "clusters/54bd95d-three", "clusters/54bd95d-three-edition"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			keys, hadEdition := readRelease(t, release), strings.HasSuffix(release, "-edition")
			c := harness.Control{Cluster: unpackRelease(t, release), T: t}
			preview := c.Operate(t, 1, "config", "check")
			if strings.Contains(preview, "upgrade: scopes.self_service becomes []") == hadEdition {
				t.Errorf("want a preview of the defaults only without the edition, got\n%s", preview)
			}
			startElsewhere(t, c.Cluster)
			for node := range c.URLs {
				c.WaitReadyz(t, node+1, 3*harness.ReadyWithin)
			}
			keys.Level15.check(t, c.Cluster)
			wantSameContents(c, "after the upgrade")
			c.Run(1, "import", filepath.Join(c.Dir, "export.ndjson"), "--dry-run")
			revokeAndRestore(c, len(c.URLs), keys.Live, filepath.Join(c.Dir, "state.backup"))
			keys.Level15.check(t, c.Cluster)

			orders := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": "/orders"}
			for _, url := range c.URLs {
				for key, status := range map[string]int{keys.Level15.CustomersKey: http.StatusOK, keys.Live: http.StatusForbidden} {
					harness.Must(t, url, harness.Request{Path: "/api/v1/auth/verify", Key: key, Address: harness.NewAddress(), Header: orders}, status)
				}
				wantKeyRefused(t, url, keys.Revoked)
			}
		})
	}
}
