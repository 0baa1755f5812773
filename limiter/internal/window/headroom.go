package window

import (
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// A full decision reads all subwindows of a window, and every peer's report on them. That touches about thirty cache lines,
// although the result for a busy bucket hardly ever changes. So an admission caches in the bucket how many more units may be
// spent. This amount is the headroom, and the next requests only subtract from it.
//
// The cache changes no decision and no packet. It becomes invalid when its subwindow ends or a unit expires, or when the replicated state
// (roster.View) or the record of the node's clock (clock.History) changes. Looking up the bucket with table.Shard.Get invalidates
// it too. The one exception is a peer's gossip, which adjusts the cache and keeps it valid (see mergeUpdate).
//
// Code can also reach a bucket through the shard's Slab, All and Peek. These do not invalidate the cache, so such code must not
// change how much the bucket may spend. The periodic sweep obeys this rule, because it drops only expired subwindows.

// SaveHeadroom caches how many more units the bucket can admit after the charge c. The cache stays valid only until the
// replicated state v or the clock's history is replaced. So the caller must pass the same v and history that it loaded before it
// decided on c.
func (ws *Windows) SaveHeadroom(
	v *roster.View, history *clock.History, c *rule.Charge, verdict *rule.Verdict, t rule.Instant,
) {
	_, b := ws.BucketOf(c)
	g, n := b.Grid(), rule.TicketOf(c).Charged-1
	if b.Alg == rule.TokenBucket || b.Overflow || ws.NoHeadroom {
		return
	}
	// TakeHeadroom knows nothing of usage outside b, or of lost shares.
	if !ownCountersOnly(v, b, n) || v.MayLack(g, n) {
		return
	}
	// The headroom ends where a full decision would do more than count: where it would borrow in advance, make the
	// bucket's update urgent, or find that the usage is no longer minor.
	available := rule.TicketOf(c).Spare - evenShare(v.Governing(g.Begin(n)), b.Limit)/table.AheadDivisor
	win := b.Find(n)
	kind, untilUrgent := b.Urgency(b.Limit, win)
	if kind == table.DirtyNormal {
		available = min(available, untilUrgent)
	}
	minor := b.MinorMargin(win)
	if minor >= 0 {
		available = min(available, minor)
	}
	b.Headroom = table.Headroom{
		View: v, History: history, From: t.Millis, To: min(ws.whenExpired(v, b, n, rule.Unit), history.HighWater+1), Subwindow: n,
		Available: min(available/rule.Unit, verdict.Remaining), Remaining: verdict.Remaining, ResetAt: verdict.ResetAtMillis,
		Spare: rule.TicketOf(c).Spare, DirtyKind: uint8(kind), Minor: minor >= 0,
	}
}

// TakeHeadroom is the fast path. It admits the charges if each fits into its bucket's headroom (the spare units cached by
// SaveHeadroom), and reports whether it did. The caller holds the shards' locks.
func (ws *Windows) TakeHeadroom(
	v *roster.View, history *clock.History, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant,
) bool {
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		// Earlier iterations have already subtracted their costs from their buckets' cached spare units. A return
		// need not undo that: the caller then takes the slow path, which invalidates those caches.
		if b == nil || sh.Left {
			return false
		}
		if b.Headroom.Stale && ws.Disabled.Keeps(rule.InvalidateHeadroom) {
			return false // the cached units may have been lent since, and would be spent twice
		}
		if !covers(sh, b, v, history, c, t) || ws.Room.Overdrawn(b.Tenant) {
			return false
		}
		b.Headroom.Available -= c.Cost // at once, because a later charge may use the same bucket
	}
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		headroom := &b.Headroom
		win := b.Find(headroom.Subwindow)
		win.Used += c.Cost * rule.Unit
		ws.Persist(b, win)
		ws.stamp(b, c, win.N, t)
		if g := b.Grid(); g.Tail > 0 {
			headroom.ResetAt = rule.TicketOf(c).Millis + g.Length()
		}
		if !headroom.Minor || !sh.Crowded() {
			sh.MarkDirtyAs(b, int(headroom.DirtyKind))
		}
		sh.Stats.Admitted++
		rule.TicketOf(c).Charged = headroom.Subwindow + 1
		headroom.Remaining = max(headroom.Remaining-c.Cost, 0)
		headroom.Spare -= c.Cost * rule.Unit
		verdicts[i] = rule.Verdict{Outcome: rule.Admitted, Limit: c.Rule.Limit, Remaining: headroom.Remaining}
		rule.SetReset(&verdicts[i], headroom.ResetAt)
	}
	for i := range len(charges) - 1 { // update Remaining, in case a later charge used the same bucket
		id := &rule.TicketOf(&charges[i]).ID
		verdicts[i].Remaining = ws.Shards[rule.ShardOf(id)].Find(id).Headroom.Remaining
	}
	return true
}

// mergeUpdate stores a peer's gossiped counters without invalidating b's headroom (its cached spare units). That is safe because
// gossip moves no units. It changes only the cluster's remaining units. The cache never admits more than those, because the limit
// may have been lowered (see lowered.go).
//
// The caller's lookup of b has already invalidated b.Headroom. So the parameter headroom must be a copy from before that lookup.
func (ws *Windows) mergeUpdate(
	b *table.Bucket, headroom table.Headroom, peer uint16, h wire.Header, m *wire.Counters, t rule.Instant,
) {
	ended := ws.Shards[rule.ShardOf(&b.ID)].MaxMillis >= headroom.To
	if ended || headroom.Stale || headroom.Remaining == 0 || slices.Contains(headroom.View.Leavers, peer) {
		ws.mergePeer(b, peer, h, m, t)
		return
	}
	before := ws.peerUsed(b, EnsurePeer(b, peer), headroom.Subwindow)
	after := ws.peerUsed(b, ws.mergePeer(b, peer, h, m, t), headroom.Subwindow)
	_, nextExpiry := ws.peersExpired(headroom.View, b, headroom.Subwindow, ws.moment(b, headroom.Subwindow))
	headroom.To = min(headroom.To, nextExpiry)
	headroom.Remaining = max(headroom.Remaining-(after-before)/rule.Unit, 0)
	headroom.Available = min(headroom.Available, headroom.Remaining)
	b.Headroom = headroom
}

// covers reports whether the charge c can be paid from b's headroom (its cached spare units). The cache must be large enough, and
// must still be valid for c's rule at the time t. Units expire by the shard's time, which can be later (see moment).
func covers(sh *table.Shard, b *table.Bucket, v *roster.View, history *clock.History, c *rule.Charge, t rule.Instant) bool {
	headroom := &b.Headroom
	return headroom.View == v && headroom.History == history &&
		t.Millis >= headroom.From && max(t.Millis, sh.MaxMillis) < headroom.To && c.Cost <= headroom.Available &&
		c.Rule.Limit == b.Limit && b.Is(&c.Rule) && rule.ValidCharge(c) && b.Find(headroom.Subwindow) != nil
}
