package clustertime

import (
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// clockSamples is the number of samples kept for each peer. The one with the shortest round trip counts. The number is
	// small, so that a jump of a clock is noticed after few pings.
	clockSamples = 3
	// clockSampleLife is how long a sample counts: a peer is pinged every few seconds.
	clockSampleLife = time.Minute
)

// Peers measures how far this node's clock is from its peers', from the replies to hellos and to gossip's pings. Safe for
// concurrent use.
type Peers struct {
	now func() time.Time
	log func() int64 // the log's time, Unix milliseconds; 0 if there is none

	mu    sync.Mutex
	peers map[string][]clockSample
}

// clockSample is one measurement. The true offset lies within doubt of offset.
type clockSample struct {
	at     time.Time // own clock, with its monotonic part
	offset time.Duration
	doubt  time.Duration
}

// NewPeers returns an empty set of measurements. now is this node's own clock.
func NewPeers(now func() time.Time) *Peers {
	return &Peers{now: now, log: func() int64 { return 0 }, peers: make(map[string][]clockSample)}
}

// Observe records a peer's time from a reply that has just arrived after a round trip of rtt.
func (c *Peers) Observe(peer string, theirs time.Time, rtt time.Duration) {
	now := c.now()
	s := clockSample{at: now, offset: theirs.Sub(now.Round(0).Add(-rtt / 2)), doubt: rtt / 2}
	c.mu.Lock()
	defer c.mu.Unlock()
	samples := append(c.peers[peer], s)
	if len(samples) > clockSamples {
		samples = slices.Delete(samples, 0, len(samples)-clockSamples)
	}
	c.peers[peer] = samples
}

// Forget drops a peer that is gone.
func (c *Peers) Forget(peer string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.peers, peer)
}

// clear drops all measurements.
func (c *Peers) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.peers)
}

// apart is how much two clocks differ when one of them must have been set wrong.
const apart = time.Minute

// Skew returns how far this node's clock is ahead of the median of all clocks, including its own. It is negative if the clock
// is behind. The uncertainty of the round trips is subtracted. peers is the number of other clocks that were measured.
func (c *Peers) Skew() (skew time.Duration, peers int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	best := []clockSample{{}} // its own
	for _, samples := range c.peers {
		if b, ok := bestSample(samples, now); ok {
			best = append(best, b)
		}
	}
	slices.SortFunc(best, func(a, b clockSample) int { return int(max(-1, min(1, a.offset-b.offset))) })
	n := len(best)
	if n == 2 {
		// If two clocks are far apart, the one closer to the log's time is right.
		theirs := best[0].offset + best[1].offset // one of the two is this node's, which is 0
		if at := c.log(); at > 0 && theirs.Abs() > apart {
			mine := now.Sub(time.UnixMilli(at))
			if mine.Abs() <= (mine + theirs).Abs() {
				return 0, 1
			}
			return -theirs, 1
		}
	}
	lower, upper := best[(n-1)/2], best[n/2]
	median := (lower.offset + upper.offset) / 2
	doubt := max(lower.doubt, upper.doubt)
	switch {
	case median > doubt:
		return -(median - doubt), n - 1
	case median < -doubt:
		return -(median + doubt), n - 1
	}
	return 0, n - 1
}

// bestSample returns the sample with the least uncertainty, adjusted to now. ok is false if all are too old.
func bestSample(samples []clockSample, now time.Time) (best clockSample, ok bool) {
	for _, s := range samples {
		if now.Sub(s.at) > clockSampleLife || ok && s.doubt > best.doubt {
			continue
		}
		best, ok = s, true
	}
	if ok {
		// If this node's clock has jumped since the sample, the offset has changed by the same amount.
		stepped := now.Round(0).Sub(best.at.Round(0)) - now.Sub(best.at)
		best.offset -= stepped
	}
	return best, ok
}

// Offset is how far a peer's clock is ahead of this node's.
type Offset struct {
	Peer   string
	Offset time.Duration
}

// Offsets returns the offsets measured within the last minute, sorted by peer.
func (c *Peers) Offsets() []Offset {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.now()
	var out []Offset
	for peer, samples := range c.peers {
		if s, ok := bestSample(samples, now); ok {
			out = append(out, Offset{peer, s.offset})
		}
	}
	slices.SortFunc(out, func(a, b Offset) int { return strings.Compare(a.Peer, b.Peer) })
	return out
}

// Own returns what this node's clock says, without correction.
func (c *Peers) Own() time.Time { return c.now() }

// SetLog sets the source of the log's time, in Unix milliseconds. Call it before any concurrent use.
func (c *Peers) SetLog(at func() int64) { c.log = at }
