// Package clustertime gives a node the cluster's time, even if its own clock is wrong.
//
// [Peers] measures the clocks of other nodes. [Clock.Now] follows the node's own clock while that agrees with their median. Without
// this, one wrong clock would put its time into tokens, sessions and the log.
package clustertime

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// timeLook is how often the clock is compared with the others'.
	timeLook = 250 * time.Millisecond
	// timeSettles is how long a clock that no peer confirms has to run, from its start or since it was set, before anything is removed by it.
	timeSettles = 5 * time.Minute
)

// Clock is the time that a node acts by: its own clock's as long as that agrees with the cluster's, otherwise the cluster's. A
// clock that is set runs on as it was until the peers have been asked, so one wrong reading does not get into tokens, sessions or the log.
// Without peers the clock is followed at once. Safe for concurrent use.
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
	right time.Time // what it should have said, without one
	set   time.Time // when the clock was set last, or first read; monotonic
	peers int       // that were compared with
}

// New returns a time that follows clock while it differs from the peers' by no more than most.
func New(clock func() time.Time, clocks *Peers, most time.Duration) *Clock {
	c := &Clock{clock: clock, boot: sinceBoot, clocks: clocks, most: most}
	c.begin()
	return c
}

func (c *Clock) begin() {
	now := c.clock()
	c.base.Store(&timeBase{read: now, boot: c.boot(), right: now.Round(0), set: now})
}

// Now returns the time to act by. It takes no lock and allocates nothing.
func (c *Clock) Now() time.Time {
	read := c.clock()
	b := c.base.Load()
	off := read.Round(0).Sub(b.right) - read.Sub(b.read)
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

// look compares the clock with itself and with the peers'.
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

// Run looks until ctx ends.
func (c *Clock) Run(ctx context.Context) {
	ticker := time.NewTicker(timeLook)
	defer ticker.Stop()
	for {
		c.look()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// settled reports whether the clock has run for some minutes since it was set.
func (b *timeBase) settled() bool { return b.read.Sub(b.set) >= timeSettles }

// Confirmed reports whether the clock may decide what is removed for good: the peers' agree with it, or there are none and it has settled.
func (c *Clock) Confirmed() bool {
	b := c.look()
	if b.peers == 0 {
		return b.settled()
	}
	return b.right.Equal(b.read.Round(0))
}

// Stamp returns the time for an entry that this node, as the leader, puts into the log; last is the log's. Before the peers were heard this
// clock may be wrong, and the log's time stands still.
func (c *Clock) Stamp(alone func() bool, last int64) int64 {
	if b := c.base.Load(); last > 0 && b.peers == 0 && !b.settled() && !alone() {
		return last
	}
	return c.Now().UnixMilli()
}
