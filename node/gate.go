package node

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// slots bounds how many do something at the same time, and counts who was turned away.
type slots struct {
	taken    chan struct{}
	rejected atomic.Uint64
}

// newSlots returns n free places.
func newSlots(n int) *slots { return &slots{taken: make(chan struct{}, n)} }

// take takes one, for which the caller gives one back; false where none is free.
func (s *slots) take() bool {
	select {
	case s.taken <- struct{}{}:
		return true
	default:
		s.rejected.Add(1)
		return false
	}
}

// release gives a place back.
func (s *slots) release() { <-s.taken }

// count returns the current figures under a name.
func (s *slots) count(name string) queueCount {
	return queueCount{Name: name, Length: int64(len(s.taken)), Max: int64(cap(s.taken)), Rejected: s.rejected.Load()}
}

// broadcast wakes everybody who waits. The zero value is ready. Take the channel first, then look at the state, then
// wait: a change in between is not missed.
type broadcast struct {
	mu sync.Mutex
	ch chan struct{}
}

// wait returns a channel that the next signal closes.
func (b *broadcast) wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// signal wakes all who wait.
func (b *broadcast) signal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// pause waits; false where ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// queueCount describes a queue at one moment.
type queueCount struct {
	Name        string
	Length, Max int64
	Rejected    uint64 // turned away because the queue was full
}
