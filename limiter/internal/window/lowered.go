package window

import (
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// If a limit is lowered, a node may have spent more than its share of the new limit. That node is overdrawn. For example, A has
// admitted 200 of 3,000, and the limit falls to 150. B and C have spent nothing of their new shares of 50, but no more requests
// may pass. So while a node is overdrawn, all nodes also compare the cluster's usage with the limit.
//
// At other times the shares alone keep the limit, and the peers' reports never stop a node from spending its own share. A report
// can be too high, because the peer may have refunded a request since.

// recheckNanos is how long a node relies on a peer's report to refuse requests under a lowered limit. Then it asks the peer again,
// because the update about a refund may have been lost.
const recheckNanos = int64(1e9)

// overdrawn reports whether this node or a peer may have taken more than its share of limit, in the window that ends with
// subwindow n. The parameter s is what this node may spend in n.
func (ws *Windows) overdrawn(v *roster.View, b *table.Bucket, s *spendable, n, limit int64) bool {
	if !ws.Disabled.Keeps(rule.CountOverdrawn) {
		return false
	}
	for i := range b.Peers {
		// A peer that has learned of a lowered limit marks its counts as inexact. Any other peer still reports the higher limit.
		k := &b.Peers[i]
		mayBeLowered := k.Limit > limit || k.Inexact != 0
		if !mayBeLowered || slices.Contains(v.Leavers, k.Peer) {
			continue
		}
		// If the peer has reported its share of a higher limit, assume that the whole cut comes out of that share.
		cut := max(k.Limit-limit, 0) * rule.Unit
		_, load, net := k.SumWindow(b.Grid(), n)
		if load+net > max(k.Base-cut, 0) {
			return true
		}
	}
	return s.overdrawn || s.available < 0
}

// exceedsLowered reports whether cost more milliunits in subwindow n would exceed a lowered limit, according to the peers'
// reports. The parameter s is what this node may spend in n.
func (ws *Windows) exceedsLowered(
	sh *table.Shard, v *roster.View, b *table.Bucket, s *spendable, n, limit, cost int64,
) bool {
	if !ws.overdrawn(v, b, s, n, limit) {
		return false
	}
	_, used := ws.usedInWindow(sh, v, b, n)
	return used+cost > limit*rule.Unit
}

// needsRecheck reports whether the peer k has reported usage in the window that ends with subwindow n, and should be asked for a
// fresh report.
func (ws *Windows) needsRecheck(b *table.Bucket, k *table.PeerState, n int64, t rule.Instant) bool {
	used, _, _ := k.SumWindow(b.Grid(), n)
	recentlyAsked := k.AskSent != 0 && t.Mono-k.AskSent < recheckNanos
	return used > 0 && !recentlyAsked && ws.askable(b, k.Peer, k, n, t)
}

// awaitsRecheck reports whether the request w should wait for fresh reports before a lowered limit refuses it. w may be nil.
func (ws *Windows) awaitsRecheck(b *table.Bucket, n int64, t rule.Instant, w *table.Waiter) bool {
	if w == nil {
		return false
	}
	for i := range b.Peers {
		k := &b.Peers[i]
		answerDue := w.Waited && k.AskSeq != 0
		if answerDue || ws.needsRecheck(b, k, n, t) {
			return true
		}
	}
	return false
}

// recheck asks the peers with old reports for fresh ones. It asks them for a loan of 0 units, whose answer has their counters.
func (ws *Windows) recheck(
	sh *table.Shard, v *roster.View, b *table.Bucket, n, limit int64, t rule.Instant, out *wire.Outbox,
) {
	m := wire.AskMessage{BucketName: ws.WireName(b, n), Limit: limit}
	for i := range b.Peers {
		if k := &b.Peers[i]; ws.needsRecheck(b, k, n, t) {
			ws.SendAsk(sh, v, b, k.Peer, &m, t, out)
		}
	}
}
