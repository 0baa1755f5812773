package selling

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// spend brings each quota to so many percent of its limit. No request may get a 429.
func spend(s *harness.Seller, c harness.Customer, percent int, nodes ...int) {
	s.T.Helper()
	s.Each(c, func(m *harness.Meter) error {
		for begun := time.Now(); m.Passed < m.Limit*percent/100; {
			res, err := s.Ask(m, m.UsualCost(), nodes)
			if err != nil || res.Status == http.StatusTooManyRequests || time.Since(begun) > harness.CountWithin {
				return cmp.Or(err, fmt.Errorf("got %v", res))
			}
		}
		return nil
	})
}

// regularCustomer returns a new customer who has just spent 30 % at the nodes. So the nodes have allowances, and unreported counts.
func regularCustomer(s *harness.Seller, nodes ...int) harness.Customer {
	s.T.Helper()
	c := s.NewCustomer(nodes[0])
	spend(s, c, 30, nodes...)
	return c
}
