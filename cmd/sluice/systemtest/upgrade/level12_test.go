package upgrade

import (
	"net/http"
	"regexp"
	"strings"
	"testing"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// level12Data names the records that are new in level 12.
type level12Data struct {
	Balance string // of the owner cus_12. A refund of 130 has taken from two grants.
	Token   string // of the issuer night-jobs, whose key is in PEM. It is valid for 30 years.

	// CustomersKey belongs to an organization that is not a seller. It has events:read, which is self-service, and triggers:read.
	CustomersKey string `json:"customers_key"`

	// Keys of the disabled user frances: one with triggers:read in the seller default, and one in her own organization.
	KeptKey    string `json:"kept_key"`
	StoppedKey string `json:"stopped_key"`
}

// check reads the refund and the user, and tries the routes below /archive.
func (d *level12Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for command, want := range map[string]string{
		"balance entries " + d.Balance: `withdrawn 130, .*\n +100 taken from .*"first"\n +30 taken from .*"trial"`,
		"user show frances":            `disabled since .*, but the keys in sellers keep working`,
	} {
		if got := c.Operate(t, 1, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("sluice %s does not match %q:\n%s", command, want, got)
		}
	}

	const office, elsewhere = "198.51.100.7", "203.0.113.7"
	for _, tt := range []struct {
		path, credential, address string
		status                    int
	}{
		{"/archive", d.Token, office, http.StatusOK},
		{"/archive/triggers", d.KeptKey, office, http.StatusOK},
		{"/archive/triggers", d.KeptKey, elsewhere, http.StatusForbidden}, // the parent's networks
		{"/archive/index", d.KeptKey, elsewhere, http.StatusOK},           // bypasses them
		{"/archive/index", d.StoppedKey, harness.NewAddress(), http.StatusUnauthorized},
		{"/api/v1/events", d.CustomersKey, office, http.StatusOK},
		{"/archive/triggers", d.CustomersKey, office, http.StatusForbidden},
	} {
		described := map[string]string{"X-Forwarded-Method": "GET", "X-Forwarded-Uri": tt.path}
		harness.Must(t, c.URLs[0], harness.Request{Path: "/api/v1/auth/verify", Token: tt.credential, Address: tt.address, Header: described}, tt.status)
	}
}
