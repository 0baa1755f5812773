package contract

import (
	"fmt"
	"net/http"

	"sluice/cmd/sluice/systemtest/internal/harness"
)

// blocked checks that a block reaches every node. Probes are still served.
func (w *contractClient) blocked(at *place) {
	const address = "203.0.113.7"
	w.c.Operate(w.t, 2, "block", "add", address)
	for _, base := range w.c.URLs {
		harness.Eventually(w.t, harness.ReadyWithin, "the block has arrived", func() error {
			res, err := harness.Send(base, harness.Request{Path: "/api/v1/auth/me", Address: address})
			if err == nil && res.Status != http.StatusForbidden {
				return fmt.Errorf("the answer is %v", res)
			}
			return err
		})
	}
	for range w.c.URLs {
		w.do(call{op: opMe, from: address, key: at.keys["*"], code: "address_blocked"}, 403)
		w.do(call{op: "GET /readyz", from: address}, 200)
	}
}
