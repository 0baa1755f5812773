package limiter

import (
	"slices"
	"time"
)

// A node that joins in the middle of a window has no share in that window. Its requests need units that other nodes
// hold. If most of the limit is believed to be left, the client has not asked for too much. Then a request waits for up to longWait even
// if peers answer promptly: the heir of a node that leaves may be about to get the units.

// guestHeard is the longest silence, in nanoseconds, of the holder that was heard last. After it no answer is expected.
const guestHeard = int64(time.Second)

// guest reports whether this node has no place in a roster of the run up to part n, while living nodes are
// believed to hold at least half of the limit and enough for c.
func (l *windows) guest(sh *shard, v *view, b *bucket, r *rosterView, s *standing, n int64, c *Charge, t instant) bool {
	g := b.grid()
	if first := v.governing(g.begin(g.first(n))); r.self >= 0 && (first == nil || first.self >= 0) || s.room < 0 {
		return false // it has a place in the roster, or an heir's
	}
	if !slices.ContainsFunc(r.peers, func(p uint16) bool {
		return t.mono-l.peers.at(p).heardAt.Load() < guestHeard // heardAt is 0 before the first packet: a node that just started waits too
	}) {
		return false
	}
	left := l.remaining(sh, v, b, n, c.Rule.Limit)
	for pos, peer := range r.peers {
		if pos != r.self && l.absent(v, peer, t) {
			left -= r.holding(b.id.low(), pos, c.Rule.Limit)
		}
	}
	return left >= max(c.Cost, (c.Rule.Limit+1)/2)
}
