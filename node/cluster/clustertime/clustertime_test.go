package clustertime

import (
	"testing"
	"time"
	"unsafe"
)

// setClock returns the reading of a clock that was set: the wall clock moves, and the monotonic one runs on.
func setClock(t time.Time, by time.Duration) time.Time {
	type reading struct {
		wall uint64
		ext  int64
		loc  *time.Location
	}
	const nanos = 30 // bits; the seconds stand above them
	(*reading)(unsafe.Pointer(&t)).wall += uint64(int64(by/time.Second)) << nanos
	return t
}

// timing is a node's clock and those of its peers.
type timing struct {
	off    time.Duration // of the node's own
	passed time.Duration
	slept  time.Duration // while the monotonic clock stood still
	begun  time.Time
	clocks *Peers
	time   *Clock
}

func newTiming(off time.Duration) *timing {
	c := &timing{begun: time.Now(), off: off}
	c.clocks = NewPeers(c.read)
	c.time = New(c.read, c.clocks, time.Second)
	c.time.boot = func() time.Duration { return c.passed + c.slept }
	c.time.begin()
	return c
}

func (c *timing) right() time.Time { return setClock(c.begun.Add(c.passed), c.slept) }
func (c *timing) read() time.Time  { return setClock(c.right(), c.off) }

// ping measures peers whose clocks are off by so much.
func (c *timing) ping(peers ...time.Duration) {
	for i, off := range peers {
		for range clockSamples {
			c.clocks.Observe(string(rune('a'+i)), c.right().Round(0).Add(off), time.Millisecond)
		}
	}
	c.time.look()
}

func (c *timing) want(t *testing.T, what string, off time.Duration, confirmed bool) {
	t.Helper()
	if got := c.time.Now().Round(0).Sub(c.right().Round(0)); (got - off).Abs() > 50*time.Millisecond {
		t.Errorf("%s: the node's time is off by %s, want %s", what, got, off)
	}
	if got := c.time.Confirmed(); got != confirmed {
		t.Errorf("%s: confirmed is %v, want %v", what, got, confirmed)
	}
}

func TestClusterTime_WithPeers(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{8 * time.Hour, 100 * 24 * time.Hour, -8 * time.Hour, 5 * time.Second} {
		c := newTiming(0)
		c.ping(0, 0)
		c.want(t, "right", 0, true)
		c.passed += time.Second
		c.off = off
		c.want(t, "set wrong a moment ago", 0, false)
		c.passed += 10 * time.Minute // longer than a clock takes to settle
		c.ping(0, 0)
		c.want(t, "wrong for long", 0, false)
		c.off = 0
		c.want(t, "right again", 0, true)

		c = newTiming(off) // from the start
		c.ping(0, 0)
		c.want(t, "started wrong", 0, false)
		c.off = 0
		c.want(t, "set right", 0, true)
		c.ping(off, 0)
		c.want(t, "a peer is off", 0, true)
	}
	// All clocks of a cluster are set at the same time.
	c := newTiming(0)
	c.ping(0, 0)
	c.off = time.Hour
	c.ping(time.Hour, time.Hour)
	c.want(t, "all were set", time.Hour, true)
}

// A machine that was suspended has a clock that is right, though it moved against the monotonic one. Expired tokens must not count again.
func TestClusterTime_AfterASuspension(t *testing.T) {
	t.Parallel()
	c := newTiming(0)
	c.ping(0, 0)
	c.slept = 8 * time.Hour
	for range 2 {
		if off := c.time.Now().Round(0).Sub(c.right().Round(0)); off != 0 {
			t.Errorf("the node's time is off by %s", off)
		}
		c.time.look()
	}
	c.ping(0, 0)
	c.want(t, "compared again", 0, true)
}

// Two clocks alone do not say which is wrong. The log's time does.
func TestClusterTime_WithOnePeer(t *testing.T) {
	t.Parallel()
	for _, off := range []time.Duration{49 * time.Hour, -49 * time.Hour} {
		c := newTiming(0)
		c.clocks.log = func() int64 { return c.right().Add(-time.Second).UnixMilli() }
		c.ping(off)
		c.want(t, "the peer is off", 0, true)
		c = newTiming(off)
		c.clocks.log = func() int64 { return c.right().Add(-time.Second).UnixMilli() }
		c.ping(0)
		c.want(t, "this node is off", 0, false)
	}
}

func TestClusterTime_Alone(t *testing.T) {
	t.Parallel()
	c := newTiming(0)
	c.want(t, "at the start", 0, false)
	c.passed = timeSettles + time.Second
	c.want(t, "settled", 0, true)
	c.off = 2400 * time.Hour
	for range 65 { // nobody can tell that it is wrong, but nothing is removed by it
		c.passed += time.Second
		c.time.look()
		c.want(t, "set", c.off, false)
	}
	c.off = 0
	c.passed += time.Second
	c.time.look()
	c.want(t, "set right", 0, false)
	c.passed += timeSettles + time.Second
	c.want(t, "settled again", 0, true)
}

func TestClusterTime_Stamp(t *testing.T) {
	t.Parallel()
	alone := func(is bool) func() bool { return func() bool { return is } }
	c := newTiming(8 * time.Hour)
	before := c.right().UnixMilli()
	if got := c.time.Stamp(alone(false), before); got != 0 {
		t.Errorf("no peer was heard yet: the entry has the time %d, want none", got)
	}
	if got := c.time.Stamp(alone(true), before); got < before+8*3600_000 {
		t.Errorf("a node alone goes by its clock: the log's time moves by %d ms", got-before)
	}
	if got := c.time.Stamp(alone(false), 0); got == 0 {
		t.Error("the first entry of a log has no time")
	}
	c.ping(0, 0)
	if got := c.time.Stamp(alone(false), before); got < before || got > before+1000 {
		t.Errorf("the peers are right: the log's time moves by %d ms", got-before)
	}
}

// Each request asks for the time.
func TestClusterTime_Allocates(t *testing.T) {
	c := New(time.Now, NewPeers(time.Now), time.Second)
	if n := testing.AllocsPerRun(100, func() { c.Now() }); n > 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestClocks_Skew(t *testing.T) {
	t.Parallel()
	base := time.Now()
	for _, tt := range []struct {
		name    string
		offsets []time.Duration // of the peers' clocks from this one's
		rtt     time.Duration
		want    time.Duration
	}{
		{"alone", nil, 0, 0},
		{"one of three is ahead: not this one", []time.Duration{10 * time.Second, 0}, 0, 0},
		{"this one is behind", []time.Duration{10 * time.Second, 10 * time.Second}, 0, -10 * time.Second},
		{"this one is ahead", []time.Duration{-3 * time.Second, -2 * time.Second, -2 * time.Second, -2 * time.Second}, 0, 2 * time.Second},
		{"two nodes: nobody knows whose", []time.Duration{10 * time.Second}, 0, -5 * time.Second},
		{"within what the round trip leaves in doubt", []time.Duration{time.Second, time.Second}, 3 * time.Second, 0},
		{"beyond it", []time.Duration{4 * time.Second, 4 * time.Second}, 2 * time.Second, -3 * time.Second},
	} {
		now := base
		c := NewPeers(func() time.Time { return now })
		for i, offset := range tt.offsets {
			// The peer read its clock in the middle of the round trip.
			c.Observe(string(rune('a'+i)), now.Round(0).Add(-tt.rtt/2).Add(offset), tt.rtt)
		}
		if got, peers := c.Skew(); got != tt.want || peers != len(tt.offsets) {
			t.Errorf("%s: %s by %d peers, want %s", tt.name, got, peers, tt.want)
		}
	}
}
