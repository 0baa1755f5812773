package window

import (
	"slices"
	"time"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// A node that joins in the middle of a window has no share in that window, so it must borrow for every request. The peers may
// briefly have nothing to lend, because their units are passing from a leaving node to its heir. If their gossip shows that at
// least half of the limit is left, the client is not at fault. So the request waits for up to roster.LongWait, even if the peers
// promptly deny the loan.

// MaxHolderSilence is the time, in nanoseconds, after which a node without a share considers a silent peer unreachable. Such a
// node normally lets requests wait longer for a loan. It stops doing so if all nodes of the roster are unreachable.
const MaxHolderSilence = int64(time.Second)

// waitsWithoutShare reports whether a request should wait longer for a loan because this node has no share. The parameter n is
// the number of the current subwindow. The request should wait longer if all of these conditions hold:
//
//   - This node holds no share now (neither its own nor an inherited one), or held none when the current window began.
//   - This node has not spent more than it holds.
//   - Some node of the roster has been heard from within MaxHolderSilence.
//   - According to their gossip, the running nodes have at least half of the limit left, and enough for c. Lost shares
//     do not count.
func (ws *Windows) waitsWithoutShare(
	sh *table.Shard, v *roster.View, b *table.Bucket, r *roster.Version, s *spendable, n int64,
	c *rule.Charge, t rule.Instant,
) bool {
	g := b.Grid()
	first := v.Governing(g.Begin(g.First(n)))
	hadShare := first == nil || first.Self >= 0
	if r.Self >= 0 && hadShare {
		return false
	}
	if s.available < 0 {
		return false
	}
	anyHeard := slices.ContainsFunc(r.Peers, func(p uint16) bool {
		// A node that has just started treats no peer as silent. HeardAt is 0 until the peer's first packet, and t.Mono also
		// starts near 0, so their difference is small.
		return t.Mono-ws.Peers.At(p).HeardAt.Load() < MaxHolderSilence
	})
	if !anyHeard {
		return false
	}
	left := ws.Remaining(sh, v, b, n, c.Rule.Limit)
	for pos, peer := range r.Peers {
		p := ws.Peers.At(peer)
		down := ws.Absent(v, peer, t) || p.Skipped(t.Mono) || p.Stopped(b.Span, b.Alg)
		if pos != r.Self && down {
			left -= r.Holding(rule.LowHash(&b.ID), pos, c.Rule.Limit)
		} else {
			lost, _ := v.Lost(r, pos, &b.ID, g, n, c.Rule.Limit)
			left -= lost
		}
	}
	return left >= max(c.Cost, (c.Rule.Limit+1)/2)
}
