package upgrade

import (
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// level13Data names the records that are new in level 13.
type level13Data struct {
	At time.Time // when the archive was made

	// Balance is that of the owner cus_13, who has CustomersKey. It has paid for two responses by token_prices, and for Hold.
	Balance      string
	CustomersKey string `json:"customers_key"`

	// ServiceKey has opened Hold with the Idempotency-Key "order-13".
	ServiceKey string `json:"service_key"`
	Hold       string

	SuspendedKey string `json:"suspended_key"` // of the disabled organization tyrell
}

// check reads the prices, the balance and the suspension, and repeats the call that has opened the hold.
func (d *level13Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for command, want := range map[string]string{
		"settings show":             `token_prices = \{ input = 3_000_000, cached_input = 300_000, output = 15_000_000 \}`,
		"balance show " + d.Balance: `spent 22520, held 0, in doubt 0`,
		"org show tyrell":           `disabled since`,
	} {
		if got := c.Operate(t, 1, strings.Fields(command)...); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("sluice %s does not match %q:\n%s", command, want, got)
		}
	}
	wantKeys(t, c, http.StatusForbidden, d.SuspendedKey)
	wantSameHold(t, c, d.At, "order-13", d.ServiceKey, d.CustomersKey, d.Hold)
}
