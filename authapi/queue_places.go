package authapi

import "sync"

// exports counts the audit logs on their way to clients, by organization.
type exports struct {
	mu sync.Mutex
	parts
	rejected uint64
}

func (e *exports) begin(org string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.take(org) {
		e.rejected++
		return false
	}
	return true
}

func (e *exports) end(org string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.giveBack(org)
}
