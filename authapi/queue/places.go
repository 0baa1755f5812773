package queue

import "sync"

// Places shares places among customers as [Parts] does, and counts the refusals. It is safe for concurrent use.
type Places struct {
	name string

	mu       sync.Mutex // guards what follows
	parts    Parts
	rejected uint64
}

// NewPlaces returns free places, bounded as by NewParts. name is what the metrics call them.
func NewPlaces(name string, places, most int) *Places {
	return &Places{name: name, parts: NewParts(places, most)}
}

// Count returns how many places are taken and how many requests were refused.
func (p *Places) Count() Count {
	p.mu.Lock()
	defer p.mu.Unlock()
	return Count{p.name, int64(p.parts.total), int64(p.parts.places), p.rejected}
}

// Begin takes a place for the customer, and reports whether there was one.
func (p *Places) Begin(customer string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.parts.Take(customer) {
		p.rejected++
		return false
	}
	return true
}

// End gives back a place that Begin took.
func (p *Places) End(customer string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.parts.GiveBack(customer)
}
