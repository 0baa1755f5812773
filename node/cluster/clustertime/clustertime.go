// Package clustertime gives a node the cluster's time, even if its own clock is wrong.
//
// [Peers] measures the clocks of other nodes. [Clock.Now] follows the node's own clock while that agrees with the median, and
// otherwise follows the peers. Without this, one wrong clock would put its time into tokens, sessions and the log. The package
// stands alone because peer and gossip both supply measurements, and consensus and membership use them.
//
// Requests, tokens, commands and the leader's work use this time. The leader writes it into every entry ([Clock.Stamp]). The
// limiter, gossip and hellos read the uncorrected clock.
//
// Hellos carry the sender's clock, so a leader knows its skew before it raises the first horizon. If there are only two clocks
// and they differ by less than a minute, each counts as off by half. If they differ by more, the log's time decides.
//
// Maintenance removes records by age only if [Clock.Confirmed] allows it. A node without peers waits five minutes for that
// after its clock was set. For everything else it follows the clock immediately, or other services would refuse its tokens after a
// correction.
package clustertime

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/tick"
)

const (
	// timeLook is how often the clock is compared with the others'.
	timeLook = 250 * time.Millisecond
	// timeSettles is how long a clock without peers has to run without a jump before it counts as confirmed.
	timeSettles = 5 * time.Minute
)

// Clock is a node's corrected time. If the system clock jumps, Clock continues on the monotonic clock until the next comparison
// with the peers. Without peers, it then follows the system clock. It is safe for concurrent use.
type Clock struct {
	clock  func() time.Time
	boot   func() time.Duration // sinceBoot
	clocks *Peers
	most   time.Duration // by how much clocks may differ

	mu   sync.Mutex // one look at a time
	base atomic.Pointer[timeBase]
}

// timeBase is one comparison.
type timeBase struct {
	read  time.Time // the clock, with its monotonic part
	boot  time.Duration
	right time.Time // the corrected time, without a monotonic part
	set   time.Time // when the clock was set last, or first read; monotonic
	peers int       // that were compared with
}

// New returns a Clock that follows clock as long as its skew does not exceed most.
func New(clock func() time.Time, clocks *Peers, most time.Duration) *Clock {
	c := &Clock{clock: clock, boot: sinceBoot, clocks: clocks, most: most}
	c.begin()
	return c
}

func (c *Clock) begin() {
	now := c.clock()
	c.base.Store(&timeBase{read: now, boot: c.boot(), right: now.Round(0), set: now})
}

// Now returns the corrected time. It takes no lock and allocates nothing.
func (c *Clock) Now() time.Time {
	read := c.clock()
	b := c.base.Load()
	off := time.Duration(read.UnixNano()-b.right.UnixNano()) - read.Sub(b.read) // Sub is slow without monotonic readings
	if off.Abs() <= c.most {
		return read
	}
	if off -= c.suspended(b, read); off.Abs() <= c.most {
		return read
	}
	return read.Add(-off)
}

// suspended returns for how long the machine slept since b: the monotonic clock stands still then.
func (c *Clock) suspended(b *timeBase, read time.Time) time.Duration {
	return max(0, c.boot()-b.boot-read.Sub(b.read))
}

// look checks the clock for jumps and compares it with the peers' clocks.
func (c *Clock) look() *timeBase {
	c.mu.Lock()
	defer c.mu.Unlock()
	last, read := c.base.Load(), c.clock()
	next := &timeBase{read: read, boot: c.boot(), right: read.Round(0), set: last.set}
	slept := c.suspended(last, read)
	if slept > c.most {
		c.clocks.clear() // what was measured before says nothing any more
	}
	if step := read.Round(0).Sub(last.read.Round(0)) - read.Sub(last.read) - slept; step.Abs() > c.most {
		next.set = read
	}
	var skew time.Duration
	if skew, next.peers = c.clocks.Skew(); skew.Abs() > c.most {
		next.right = next.right.Add(-skew)
	}
	c.base.Store(next)
	return next
}

// Run compares the clocks four times a second until ctx ends.
func (c *Clock) Run(ctx context.Context) {
	for {
		c.look()
		if !tick.Wait(ctx, timeLook) {
			return
		}
	}
}

// settled reports whether the clock has run for some minutes since it was set.
func (b *timeBase) settled() bool { return b.read.Sub(b.set) >= timeSettles }

// Confirmed reports whether the clock is reliable enough to delete records by age. The peers' clocks must agree with it.
// Without peers, it must have run for five minutes without a jump.
func (c *Clock) Confirmed() bool {
	b := c.look()
	if b.peers == 0 {
		return b.settled()
	}
	return b.right.Equal(b.read.Round(0))
}

// Stamp returns the time for a new log entry, in Unix milliseconds. last is the log's current time. While no peer was heard and
// the clock has not settled, Stamp returns 0, unless alone reports that this node is the only voter. An entry without a time
// leaves the log's time as it is, and tells the quotas that it may be behind.
func (c *Clock) Stamp(alone func() bool, last int64) int64 {
	if b := c.base.Load(); last > 0 && b.peers == 0 && !b.settled() && !alone() {
		return 0
	}
	return c.Now().UnixMilli()
}
