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

// MaxHolderSilence is a duration in nanoseconds. A node without a share normally lets requests wait longer for a loan. It does
// not if all nodes of the roster have been silent for this long.
const MaxHolderSilence = int64(time.Second)

// waitsWithoutShare reports whether a request should wait longer because this node has no share. It should if both of these
// conditions hold:
//
//   - The roster did not list this node at the start of the current window, or does not list it in the current subwindow n.
//   - According to their gossip, the running nodes have at least half of the limit left, and enough for c.
func (ws *Windows) waitsWithoutShare(
	sh *table.Shard, v *roster.View, b *table.Bucket, r *roster.Version, s *allowance, n int64, c *rule.Charge, t rule.Instant,
) bool {
	g := b.Grid()
	if first := v.Governing(g.Begin(g.First(n))); r.Self >= 0 && (first == nil || first.Self >= 0) || s.available < 0 {
		return false // this node has a share (its own or an inherited one), or has already spent more than it holds
	}
	if !slices.ContainsFunc(r.Peers, func(p uint16) bool {
		// HeardAt is 0 before a peer's first packet, and t.Mono is small just after this node's start. So a node that has just
		// started does not treat its peers as silent.
		return t.Mono-ws.Peers.At(p).HeardAt.Load() < MaxHolderSilence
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
