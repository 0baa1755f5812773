package gateway_test

import (
	"errors"
	"fmt"
	"testing"

	"sluice/authapi/apitest"
)

// The alert SluiceCostsUnstated divides one of these counters by the other.
func TestUnpricedAnswers_AreAShareOfPricedRequests(t *testing.T) {
	t.Parallel()
	const policies = 3 // of a billingFixture, that read the cost from the response
	for name, c := range map[string]struct {
		run      func(*billingFixture)
		unpriced uint64
	}{
		"a stated cost":     {responds(200, costing("30")), 0},
		"a refunded status": {responds(500, status(500)), 0},
		"no cost":           {responds(200, status(200)), policies},
		"a waived cost":     {duringResponse((*billingFixture).stop), policies},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBillingFixture(t)
			c.run(s)
			apitest.WaitFor(t, func() error {
				if len(s.report("").Data) == 0 {
					return errors.New("the request has not ended")
				}
				got := [2]uint64{s.Server.Gateway.UnpricedAnswers(), s.Server.Gateway.PricedRequests()}
				if want := [2]uint64{c.unpriced, policies}; got != want {
					return fmt.Errorf("the unpriced answers and the priced requests are %v, want %v", got, want)
				}
				return nil
			})
		})
	}
}
