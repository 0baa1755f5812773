package nodetest

import (
	"sync/atomic"
	"time"
	"unsafe"
)

// Clock simulates a system clock that is set: its wall time jumps, and its monotonic time runs on. The zero value shows the
// correct time. Use it with [WithClock]. It is safe for concurrent use.
type Clock struct {
	ahead  atomic.Int64
	resume atomic.Int64 // when the last Stall ends, in Unix nanoseconds
}

// Set makes the clock so many whole seconds wrong: ahead, or behind if the value is negative. It works for years that Go keeps
// monotonic time in: 1885 to 2157.
func (c *Clock) Set(ahead time.Duration) { c.ahead.Store(int64(ahead / time.Second)) }

// Stall makes everything that reads the clock wait until d has passed. The node then answers no call, like a paused process.
func (c *Clock) Stall(d time.Duration) { c.resume.Store(time.Now().Add(d).UnixNano()) }

// Now is time.Now by this clock.
func (c *Clock) Now() time.Time {
	time.Sleep(time.Until(time.Unix(0, c.resume.Load())))
	now := time.Now()
	// The first word of a time with a monotonic reading holds the wall time's seconds from bit 30 up. Add would move both readings.
	*(*uint64)(unsafe.Pointer(&now)) += uint64(c.ahead.Load()) << 30
	return now
}

// Clocks returns n clocks, and the option that gives them to the members of a cluster.
func Clocks(n int) ([]*Clock, Option) {
	list := make([]*Clock, n)
	for i := range list {
		list[i] = new(Clock)
	}
	return list, WithClock(func(i int) func() time.Time { return list[i].Now })
}
