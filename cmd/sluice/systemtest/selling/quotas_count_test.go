package selling

import (
	"cmp"
	"fmt"
	"net/http"
	"time"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// spend brings each quota to so many percent of its limit. No request may get a 429. When it returns, the nodes have billed all requests.
func spend(s *harness.Seller, c harness.Customer, percent int, nodes ...int) {
	s.T.Helper()
	s.Each(c, func(m *harness.Meter) error {
		m.Client = &http.Client{Timeout: harness.PlainClient.Timeout, Transport: &http.Transport{MaxConnsPerHost: 1}}
		defer func() { m.Client.CloseIdleConnections(); m.Client = nil }()
		for begun := time.Now(); m.Passed < m.Limit*percent/100; {
			res, err := s.Ask(m, m.UsualCost(), nodes)
			if err != nil || res.Status == http.StatusTooManyRequests || time.Since(begun) > harness.CountWithin {
				return cmp.Or(err, fmt.Errorf("got %v", res))
			}
		}
		// A node bills a check just after its response, so a kill in between would leave it unbilled. The connection's next response
		// comes only after the billing.
		for _, node := range nodes {
			if _, err := harness.Send(s.URLs[node-1], harness.Request{Path: "/livez", Client: m.Client}); err != nil {
				return err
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
