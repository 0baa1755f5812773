// Package clock remembers at which wall-clock times a node may have spent units, across restarts and jumps of the clock.
// [History] holds those times, and [HighWaterFile] stores them on disk. [Monotonic] is a clock that also runs while the machine
// is suspended.
//
// The guarantee: a node acts only at a time that its history allows, and the history is on disk before it is used. So after any
// crash, the node knows every window in which it may have spent.
package clock

import (
	"sync/atomic"
	"time"
)

// Monotonic is a monotonic clock that also counts the time during which the machine is suspended. The limiter needs this because
// a lease that expired during a suspension must not be used afterwards.
//
// Go's monotonic clock stops during a suspension. The system's boot clock keeps running, but each reading costs a system call. A
// suspension shifts the wall clock against Go's monotonic clock, just as a jump of the wall clock does. So Monotonic reads the
// boot clock only after it has seen such a shift.
type Monotonic struct {
	// boot returns the nanoseconds since the machine booted, including suspensions. It returns 0 if the system has no such clock.
	boot func() int64
	// mono returns the nanoseconds since NewMonotonic was called, by Go's monotonic clock.
	mono func() int64
	// started is the time at which NewMonotonic was called.
	started time.Time
	// offset is boot() minus mono() when NewMonotonic was called. That difference grows by the length of each later suspension.
	offset int64
	state  atomic.Pointer[clockState]
}

// clockState is the result of the last check for a suspension of the machine (see Monotonic.compare).
type clockState struct {
	ahead int64 // the wall clock minus Go's monotonic clock, in nanoseconds
	slept int64 // the total time for which the machine was suspended since NewMonotonic, in nanoseconds
}

// clockShift is the tolerated shift between the wall clock and Go's monotonic clock, in nanoseconds. A larger shift makes
// Monotonic check whether the machine was suspended. The value is a thousandth of a lease's duration.
const clockShift = int64(1e6)

// NewMonotonic returns a clock that starts at 0 now.
func NewMonotonic() *Monotonic {
	c := &Monotonic{boot: SinceBoot, started: time.Now()}
	c.mono = func() int64 { return int64(time.Since(c.started)) }
	c.start(c.started.UnixNano())
	return c
}

func (c *Monotonic) start(wall int64) {
	// Read Go's clock first. A delay before the boot clock is read then makes c.offset too large, which cannot be mistaken for a
	// suspension later. A value that is too small could be.
	mono := c.mono()
	c.offset = c.boot() - mono
	c.state.Store(&clockState{ahead: wall})
}

// Split converts a result of time.Now into the arguments of [Monotonic.At]. The result wall is in Unix nanoseconds. The result
// mono is the number of nanoseconds since NewMonotonic, by Go's monotonic clock.
func (c *Monotonic) Split(now time.Time) (wall, mono int64) {
	return now.UnixNano(), int64(now.Sub(c.started))
}

// At returns the nanoseconds since NewMonotonic, including suspensions. Its arguments come from [Monotonic.Split].
func (c *Monotonic) At(wall, mono int64) int64 {
	s := c.state.Load()
	if d := wall - mono - s.ahead; d > clockShift || d < -clockShift {
		s = c.compare(wall, mono, s)
	}
	return mono + s.slept
}

// compare checks whether the machine was suspended since the previous check, whose result is s. It stores and returns the new
// result. Go's monotonic clock stops during a suspension and the boot clock does not, so their difference shows the length.
func (c *Monotonic) compare(wall, mono int64, s *clockState) *clockState {
	next := &clockState{ahead: wall - mono, slept: s.slept}
	// The two clocks cannot be read at the same moment, so a difference of up to clockShift is ignored.
	if b := c.boot(); b != 0 {
		if slept := b - c.mono() - c.offset; slept > s.slept+clockShift {
			next.slept = slept
		}
	}
	c.state.CompareAndSwap(s, next)
	return next
}
