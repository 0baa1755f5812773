// Package wait implements the ways in which a node's work waits: for a free slot, or for a signal.
//
// [Slots] limits concurrent work and rejects the rest, so that a flood cannot fill the memory. Its [Count] feeds the metrics,
// and docs/operate/sizing.md lists the queues. [Broadcast] wakes all goroutines that wait for a change.
package wait

import (
	"sync"
	"sync/atomic"

	"sluice/authapi/base/queue"
)

// Slots bounds concurrent work and counts the rejections. It is safe for concurrent use.
type Slots struct {
	taken    chan struct{}
	rejected atomic.Uint64
}

// NewSlots returns n free slots.
func NewSlots(n int) *Slots { return &Slots{taken: make(chan struct{}, n)} }

// Take takes a slot without waiting, and reports whether one was free. If so, the caller must call Release.
func (s *Slots) Take() bool {
	select {
	case s.taken <- struct{}{}:
		return true
	default:
		s.rejected.Add(1)
		return false
	}
}

// Release frees a slot.
func (s *Slots) Release() { <-s.taken }

// Broadcast wakes all waiting goroutines. The zero value is ready. To miss no change, call Wait first, then read the state,
// then receive from the channel.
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

// Signal wakes all current waiters.
func (b *Broadcast) Signal() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ch != nil {
		close(b.ch)
		b.ch = nil
	}
}

// Count returns the current figures under a name.
func (s *Slots) Count(name string) queue.Count {
	return queue.Count{Name: name, Length: int64(len(s.taken)), Max: int64(cap(s.taken)), Rejected: s.rejected.Load()}
}
