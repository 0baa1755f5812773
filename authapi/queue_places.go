package authapi

import "sync"

// exports shares places among customers as [Parts] does, and counts the refusals. It is safe for concurrent use.
type exports struct {
	name string

	mu       sync.Mutex // guards what follows
	parts    parts
	rejected uint64
}

// newPlaces returns free places, bounded as by newParts. name is what the metrics call them.
func newPlaces(name string, places, most int) *exports {
	return &exports{name: name, parts: newParts(places, most)}
}

// Count returns how many places are taken and how many requests were refused.
func (e *exports) Count() QueueCount {
	e.mu.Lock()
	defer e.mu.Unlock()
	return QueueCount{e.name, int64(e.parts.total), int64(e.parts.places), e.rejected}
}

func (e *exports) begin(customer string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	if !e.parts.take(customer) {
		e.rejected++
		return false
	}
	return true
}

func (e *exports) end(customer string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.parts.giveBack(customer)
}
