package checker

import (
	"net/http"
	"time"
)

const (
	// KeptPause is the shortest time between two requests on a kept connection.
	KeptPause = 300 * time.Millisecond
	// mostStuck is how many requests in a row may find that their client should have left. They take three seconds. The rule counts
	// requests instead of time, because a paused node cannot close anything.
	mostStuck = int(3 * time.Second / KeptPause)
	// keptAge is the age up to which a node that still serves keeps a connection.
	keptAge = 5 * time.Second
)

// KeptRequest is a request through the TCP balancer, from a client that keeps its connection.
type KeptRequest struct {
	Span
	Connection uint32 // unique in the history
	// Readiness is true for /readyz?noleader&fresh, which also shows a stale node that serves. Other requests are under an ample quota.
	Readiness bool
	Status    int
}

// checkKept finds connections that stay on a node that balancers avoid, or that refuses although the cluster owes a response.
func (h *History) checkKept() (found []Violation) {
	opened, stuck := map[uint32]time.Time{}, map[uint32]int{}
	for _, r := range h.Kept {
		if opened[r.Connection].IsZero() {
			opened[r.Connection] = r.Return
		}
		if !h.shouldLeave(r, opened[r.Connection]) {
			delete(stuck, r.Connection)
			continue
		}
		stuck[r.Connection]++
		if stuck[r.Connection] == mostStuck+1 {
			found = append(found, violation(Stuck, "connection %d got %d responses with 503 in a row, until %s (from /readyz: %v)",
				r.Connection, mostStuck+1, clock(r.Return), r.Readiness))
		}
	}
	return found
}

func (h *History) shouldLeave(r KeptRequest, opened time.Time) bool {
	switch {
	case r.Status != http.StatusServiceUnavailable:
		return false
	case r.Readiness:
		return r.Call.Sub(opened) > keptAge
	}
	return h.owed(&Probe{Span: r.Span, Status: r.Status}) != nothing
}

func (h *History) unprovenKept() []string {
	served := map[uint32]bool{}
	for _, r := range h.Kept {
		if served[r.Connection] && r.Status == http.StatusServiceUnavailable {
			return nil
		}
		served[r.Connection] = r.Status == http.StatusOK
	}
	return []string{"no kept connection has seen its node begin to fail"}
}
