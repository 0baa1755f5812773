package systemtest

import (
	"fmt"
	"net/http"
)

// blocked checks that a block reaches every node. Probes are still served.
func (w *contractClient) blocked(at *place) {
	const address = "203.0.113.7"
	w.c.operate(w.t, 2, "block", "add", address)
	for _, base := range w.c.urls {
		eventually(w.t, readyWithin, "the block has arrived", func() error {
			res, err := send(base, request{path: "/api/v1/auth/me", address: address})
			if err == nil && res.status != http.StatusForbidden {
				return fmt.Errorf("the answer is %v", res)
			}
			return err
		})
	}
	for range w.c.urls {
		w.do(call{op: opMe, from: address, key: at.keys["*"], code: "address_blocked"}, 403)
		w.do(call{op: "GET /readyz", from: address}, 200)
	}
}
