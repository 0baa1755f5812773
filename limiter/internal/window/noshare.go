package window

import (
	"slices"
	"time"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// A node that joins in the middle of a window has no share in that window. Its requests need units that other nodes
// hold. If most of the limit is believed to be left, the client has not asked for too much. Then a request waits for up to LongWait even
// if peers answer promptly: the heir of a node that leaves may be about to get the units.

// MaxHolderSilence is the longest silence, in nanoseconds, of the holder that was heard last. After it no answer is expected.
const MaxHolderSilence = int64(time.Second)

// waitsWithoutShare reports whether this node has no place in a roster of the run up to part n, while living nodes are
// believed to hold at least half of the limit and enough for c.
func (ws *Windows) waitsWithoutShare(sh *table.Shard, v *roster.View, b *table.Bucket, r *roster.Version, s *allowance, n int64, c *rule.Charge, t rule.Instant) bool {
	g := b.Grid()
	if first := v.Governing(g.Begin(g.First(n))); r.Self >= 0 && (first == nil || first.Self >= 0) || s.available < 0 {
		return false // it has a place in the roster, or an heir's
	}
	if !slices.ContainsFunc(r.Peers, func(p uint16) bool {
		return t.Mono-ws.Peers.At(p).HeardAt.Load() < MaxHolderSilence // HeardAt is 0 before the first packet: a node that just started waits too
	}) {
		return false
	}
	left := ws.remaining(sh, v, b, n, c.Rule.Limit)
	for pos, peer := range r.Peers {
		if pos != r.Self && ws.Absent(v, peer, t) {
			left -= r.Holding(rule.LowHash(&b.ID), pos, c.Rule.Limit)
		}
	}
	return left >= max(c.Cost, (c.Rule.Limit+1)/2)
}
