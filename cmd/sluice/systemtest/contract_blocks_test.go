package systemtest

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
)

// blocked calls every operation at every node from a blocked address. Only the probes are served.
func (w *contractClient) blocked(operations map[string]operation, at *place) {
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
	for _, op := range slices.Sorted(maps.Keys(operations)) {
		k := operations[op].call(op, at.id, at.extra.userID, at.key)
		k.from, k.key, k.code = address, at.keys["*"], "address_blocked"
		status := 403
		if op == "GET /livez" || op == "GET /readyz" {
			status = 200
		}
		for range w.c.urls {
			w.do(k, status)
		}
	}
}
