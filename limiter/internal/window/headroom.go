package window

import (
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The rule reads all parts of a run, and Remaining reads what every peer has said of them. That is some thirty cache lines, and
// for a busy bucket the result hardly ever changes. So an admission leaves its result with the bucket, and the next requests
// only subtract from it.
//
// This changes no decision and no packet. Headroom ends with its part, with a new view or new times, and whenever other code gets
// the bucket (shard.get). Only gossip brings it up to date instead. Code that reaches a bucket through slab, all or look must not
// change what the rule reads. A sweep only drops expired parts.

// SaveHeadroom notes the result of an admitted charge in its bucket. v and h are what the decision began with.
func (ws *Windows) SaveHeadroom(v *roster.View, h *clock.History, c *rule.Charge, verdict *rule.Verdict, t rule.Instant) {
	_, b := ws.BucketOf(c)
	if b.Alg == rule.TokenBucket || b.Overflow || ws.needsPledge(b) || !ownCountersOnly(v, b) || ws.NoHeadroom {
		return
	}
	g, n := b.Grid(), rule.TicketOf(c).Charged-1
	room := rule.TicketOf(c).Spare - evenShare(v.Governing(g.Begin(n)), b.Limit)/table.AheadDivisor
	win := b.Find(n)
	kind, cold := b.Urgency(b.Limit, win)
	if kind == table.DirtyNormal {
		room = min(room, cold)
	}
	b.Headroom = table.Headroom{
		View: v, History: h, From: t.Millis, To: min(g.End(n), h.HighWater+1), Subwindow: n,
		Available: room / rule.Unit, Remaining: verdict.Remaining, ResetAt: verdict.ResetAtMillis, DirtyKind: uint8(kind),
	}
}

// TakeHeadroom admits the charges if their buckets' headroom covers them all, and reports whether it did. The caller holds the
// shards' locks.
func (ws *Windows) TakeHeadroom(v *roster.View, h *clock.History, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant) bool {
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		if b == nil || sh.Left || b.Headroom.Stale && ws.Disabled&rule.InvalidateHeadroom == 0 || !covers(b, v, h, c, t) {
			return false // decide voids the headroom of the earlier charges, so their room needs no repair
		}
		b.Headroom.Available -= c.Cost
	}
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		r := &b.Headroom
		win := b.Find(r.Subwindow)
		win.Used += c.Cost * rule.Unit
		ws.Persist(b, win)
		sh.MarkDirtyAs(b, int(r.DirtyKind))
		sh.Stats.Admitted++
		rule.TicketOf(c).Charged, r.Remaining = r.Subwindow+1, max(r.Remaining-c.Cost, 0)
		verdicts[i] = rule.Verdict{Outcome: rule.Admitted, Limit: c.Rule.Limit, Remaining: r.Remaining}
		rule.SetReset(&verdicts[i], r.ResetAt)
	}
	for i := range len(charges) - 1 { // a later charge may have named the same bucket
		verdicts[i].Remaining = ws.Shards[rule.ShardOf(&rule.TicketOf(&charges[i]).ID)].Find(&rule.TicketOf(&charges[i]).ID).Headroom.Remaining
	}
	return true
}

// mergeUpdate is believe for gossip, which moves no units. r is b's headroom before the news. If r was valid, it stays
// valid, and only its Remaining changes.
func (ws *Windows) mergeUpdate(b *table.Bucket, r table.Headroom, peer uint16, h wire.Header, m *wire.Counters, t rule.Instant) {
	if r.Stale || r.Remaining == 0 || slices.Contains(r.View.Leavers, peer) {
		ws.mergePeer(b, peer, h, m, t)
		return
	}
	before, _, _ := EnsurePeer(b, peer).SumWindow(b.Grid(), r.Subwindow)
	after, _, _ := ws.mergePeer(b, peer, h, m, t).SumWindow(b.Grid(), r.Subwindow)
	r.Remaining = max(r.Remaining-(after-before)/rule.Unit, 0)
	b.Headroom = r
}

// covers reports whether b's headroom is for the charge's rule and time, and has room for its cost.
func covers(b *table.Bucket, v *roster.View, h *clock.History, c *rule.Charge, t rule.Instant) bool {
	r := &b.Headroom
	return r.View == v && r.History == h && t.Millis >= r.From && t.Millis < r.To && c.Cost <= r.Available &&
		c.Rule.Limit == b.Limit && b.Is(&c.Rule) && rule.ValidCharge(c) && b.Find(r.Subwindow) != nil
}
