package window

import (
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Evaluating the share rule reads all subwindows of a window, and computing Verdict.Remaining reads every peer's report on
// them. That touches about thirty cache lines, although the result for a busy bucket hardly ever changes. So an admission
// caches its result in the bucket as headroom, and the next requests only subtract from it.
//
// The cache changes no decision and no packet. Headroom becomes invalid when its subwindow ends, when the view or the clock
// history is replaced, and whenever other code obtains the bucket with table.Shard.Get. Only gossip updates the headroom
// instead of invalidating it. Code that reaches a bucket through the shard's Slab, All or Peek must not change anything that
// the share rule reads. A sweep is safe, because it drops only expired subwindows.

// SaveHeadroom caches the result of the admitted charge c in its bucket. v and history must be the view and the clock history
// with which the decision began.
func (ws *Windows) SaveHeadroom(v *roster.View, history *clock.History, c *rule.Charge, verdict *rule.Verdict, t rule.Instant) {
	_, b := ws.BucketOf(c)
	if b.Alg == rule.TokenBucket || b.Overflow || ws.needsPledge(b) || !ownCountersOnly(v, b) || ws.NoHeadroom {
		return
	}
	g, n := b.Grid(), rule.TicketOf(c).Charged-1
	available := rule.TicketOf(c).Spare - evenShare(v.Governing(g.Begin(n)), b.Limit)/table.AheadDivisor
	win := b.Find(n)
	kind, untilUrgent := b.Urgency(b.Limit, win)
	if kind == table.DirtyNormal {
		available = min(available, untilUrgent)
	}
	b.Headroom = table.Headroom{
		View: v, History: history, From: t.Millis, To: min(g.End(n), history.HighWater+1), Subwindow: n,
		Available: available / rule.Unit, Remaining: verdict.Remaining, ResetAt: verdict.ResetAtMillis, DirtyKind: uint8(kind),
	}
}

// TakeHeadroom admits the charges if the cached headroom of their buckets covers all of them, and reports whether it did. The
// caller holds the shards' locks.
func (ws *Windows) TakeHeadroom(
	v *roster.View, history *clock.History, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant,
) bool {
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		if b == nil || sh.Left || b.Headroom.Stale && ws.Disabled&rule.InvalidateHeadroom == 0 || !covers(b, v, history, c, t) {
			// The earlier charges need no undoing, because the full decision that follows invalidates their buckets' headroom.
			return false
		}
		b.Headroom.Available -= c.Cost
	}
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		headroom := &b.Headroom
		win := b.Find(headroom.Subwindow)
		win.Used += c.Cost * rule.Unit
		ws.Persist(b, win)
		sh.MarkDirtyAs(b, int(headroom.DirtyKind))
		sh.Stats.Admitted++
		rule.TicketOf(c).Charged, headroom.Remaining = headroom.Subwindow+1, max(headroom.Remaining-c.Cost, 0)
		verdicts[i] = rule.Verdict{Outcome: rule.Admitted, Limit: c.Rule.Limit, Remaining: headroom.Remaining}
		rule.SetReset(&verdicts[i], headroom.ResetAt)
	}
	for i := range len(charges) - 1 { // a later charge may have taken from the same bucket
		id := &rule.TicketOf(&charges[i]).ID
		verdicts[i].Remaining = ws.Shards[rule.ShardOf(id)].Find(id).Headroom.Remaining
	}
	return true
}

// mergeUpdate calls mergePeer for a gossiped update, and preserves b's headroom, which it can because an update moves no units.
// headroom is b's headroom from before the update. If it was valid, it stays valid, and only its Remaining changes.
func (ws *Windows) mergeUpdate(b *table.Bucket, headroom table.Headroom, peer uint16, h wire.Header, m *wire.Counters, t rule.Instant) {
	if headroom.Stale || headroom.Remaining == 0 || slices.Contains(headroom.View.Leavers, peer) {
		ws.mergePeer(b, peer, h, m, t)
		return
	}
	before, _, _ := EnsurePeer(b, peer).SumWindow(b.Grid(), headroom.Subwindow)
	after, _, _ := ws.mergePeer(b, peer, h, m, t).SumWindow(b.Grid(), headroom.Subwindow)
	headroom.Remaining = max(headroom.Remaining-(after-before)/rule.Unit, 0)
	b.Headroom = headroom
}

// covers reports whether b's headroom is valid for the charge's rule at the time t, and is large enough for the charge's cost.
func covers(b *table.Bucket, v *roster.View, history *clock.History, c *rule.Charge, t rule.Instant) bool {
	headroom := &b.Headroom
	return headroom.View == v && headroom.History == history &&
		t.Millis >= headroom.From && t.Millis < headroom.To && c.Cost <= headroom.Available &&
		c.Rule.Limit == b.Limit && b.Is(&c.Rule) && rule.ValidCharge(c) && b.Find(headroom.Subwindow) != nil
}
