package queue

import "sync"

// Semaphore shares places among customers as [FairShare] does, and counts the refusals. It is safe for concurrent use.
type Semaphore struct {
	name string

	mu       sync.Mutex // guards what follows
	share    FairShare
	rejected uint64
}

// NewSemaphore returns a Semaphore whose places are all free, bounded as by NewFairShare. name is what the metrics call them.
func NewSemaphore(name string, places, maxEach int) *Semaphore {
	return &Semaphore{name: name, share: NewFairShare(places, maxEach)}
}

// Count returns how many places are taken and how many requests were refused.
func (s *Semaphore) Count() Count {
	s.mu.Lock()
	defer s.mu.Unlock()
	return Count{s.name, int64(s.share.total), int64(s.share.places), s.rejected}
}

// Begin takes a place for the customer, and reports whether there was one.
func (s *Semaphore) Begin(customer string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.share.Take(customer) {
		s.rejected++
		return false
	}
	return true
}

// End gives back a place that Begin took.
func (s *Semaphore) End(customer string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.share.GiveBack(customer)
}
