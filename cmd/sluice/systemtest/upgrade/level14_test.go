package upgrade

import (
	"net/http"
	"regexp"
	"testing"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// level14Data names the records that are new in level 14.
type level14Data struct {
	At time.Time // when the archive was made

	// Balance is that of the owner cus_14, who has CustomersKey. It has a yearly refill that catches up, and has paid 120 for Hold.
	Balance      string
	CustomersKey string `json:"customers_key"`

	// ServiceKey has opened Hold with the Idempotency-Key "order-14", whose record names the hold.
	ServiceKey string `json:"service_key"`
	Hold       string
}

// check reads the balance, and repeats the call that has opened the hold.
func (d *level14Data) check(t *testing.T, c *harness.Cluster) {
	t.Helper()
	const want = `spent 120, held 0, in doubt 0.*\nrefill of 9000 a year`
	if got := c.Operate(t, 1, "balance", "show", d.Balance); !regexp.MustCompile(want).MatchString(got) {
		t.Errorf("the balance does not match %q:\n%s", want, got)
	}
	wantSameHold(t, c, d.At, "order-14", d.ServiceKey, d.CustomersKey, d.Hold)
}

// wantSameHold repeats a call that has opened a hold at a time, while its response is kept.
func wantSameHold(t *testing.T, c *harness.Cluster, at time.Time, idempotencyKey, serviceKey, customersKey, hold string) {
	t.Helper()
	const responsesKept = 24 * time.Hour
	if !younger(at, responsesKept.Milliseconds()) {
		return
	}
	again := harness.Request{
		Method: "POST", Path: "/api/v1/keys/verify", Key: serviceKey, Header: map[string]string{"Idempotency-Key": idempotencyKey},
		Raw: `{"credential":"` + customersKey + `","route":"answers","method":"POST","hold":300}`,
	}
	if got := harness.Must(t, c.URLs[0], again, http.StatusOK).Field(t, "hold_id"); got != hold {
		t.Errorf("the repeated call got the hold %s, want %s", got, hold)
	}
}
