// Package gate holds the ways in which a node's work waits: for a free place, for a signal, or for some time.
//
// [Slots] bounds work and turns the rest away, so that a flood cannot fill the memory. [Broadcast] wakes all who wait for a change.
package gate

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Slots bounds how many do something at the same time, and counts who was turned away.
type Slots struct {
	taken    chan struct{}
	rejected atomic.Uint64
}

// NewSlots returns n free places.
func NewSlots(n int) *Slots { return &Slots{taken: make(chan struct{}, n)} }

// Take takes one, for which the caller gives one back; false where none is free.
func (s *Slots) Take() bool {
	select {
	case s.taken <- struct{}{}:
		return true
	default:
		s.rejected.Add(1)
		return false
	}
}

// Release gives a place back.
func (s *Slots) Release() { <-s.taken }

// Count returns the current figures under a name.
func (s *Slots) Count(name string) Count {
	return Count{Name: name, Length: int64(len(s.taken)), Max: int64(cap(s.taken)), Rejected: s.rejected.Load()}
}

// Broadcast wakes everybody who waits. The zero value is ready. Take the channel first, then look at the state, then
// wait: a change in between is not missed.
type Broadcast struct {
	mu sync.Mutex
	ch chan struct{}
}

// Wait returns a channel that the next signal closes.
func (b *Broadcast) Wait() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch == nil {
		b.ch = make(chan struct{})
	}
	return b.ch
}

// Signal wakes all who wait.
func (b *Broadcast) Signal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// Pause waits; false where ctx ended first.
func Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// Count describes a queue at one moment.
type Count struct {
	Name        string
	Length, Max int64
	Rejected    uint64 // turned away because the queue was full
}
