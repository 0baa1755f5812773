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

// LeaveHeadroom notes the result of an admitted charge in its bucket. v and h are what the decision began with.
func (ws *Windows) LeaveHeadroom(v *roster.View, h *clock.Times, c *rule.Charge, verdict *rule.Verdict, t rule.Instant) {
	_, b := ws.At(c)
	if b.Alg == rule.TokenBucket || b.Cell || ws.pledges(b) || !plain(v, b) || ws.NoHeadroom {
		return
	}
	g, n := b.Grid(), rule.TicketOf(c).Charged-1
	room := rule.TicketOf(c).Spare - evenShare(v.Governing(g.Begin(n)), b.Limit)/table.AheadDivisor
	win := b.Find(n)
	kind, cold := b.Urgency(b.Limit, win)
	if kind == table.MarkCold {
		room = min(room, cold)
	}
	b.Headroom = table.Headroom{
		View: v, Times: h, From: t.Millis, To: min(g.End(n), h.Mark+1), Part: n,
		Room: room / rule.Grains, Left: verdict.Remaining, ResetAt: verdict.ResetAtMillis, Kind: uint8(kind),
	}
}

// TakeHeadroom admits the charges if their buckets' headroom covers them all, and reports whether it did. The caller holds the
// shards' locks.
func (ws *Windows) TakeHeadroom(v *roster.View, h *clock.Times, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant) bool {
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		if b == nil || sh.Left || b.Headroom.Void && ws.Off&rule.VoidHeadroom == 0 || !covers(b, v, h, c, t) {
			return false // decide voids the headroom of the earlier charges, so their room needs no repair
		}
		b.Headroom.Room -= c.Cost
	}
	for i := range charges {
		c := &charges[i]
		sh := &ws.Shards[rule.ShardOf(&rule.TicketOf(c).ID)]
		b := sh.Find(&rule.TicketOf(c).ID)
		r := &b.Headroom
		win := b.Find(r.Part)
		win.Used += c.Cost * rule.Grains
		ws.Record(b, win)
		sh.TouchAs(b, int(r.Kind))
		sh.Stats.Admitted++
		rule.TicketOf(c).Charged, r.Left = r.Part+1, max(r.Left-c.Cost, 0)
		verdicts[i] = rule.Verdict{Outcome: rule.Admitted, Limit: c.Rule.Limit, Remaining: r.Left}
		rule.SetReset(&verdicts[i], r.ResetAt)
	}
	for i := range len(charges) - 1 { // a later charge may have named the same bucket
		verdicts[i].Remaining = ws.Shards[rule.ShardOf(&rule.TicketOf(&charges[i]).ID)].Find(&rule.TicketOf(&charges[i]).ID).Headroom.Left
	}
	return true
}

// believeNews is believe for gossip, which moves no units. r is b's headroom before the news. If r was valid, it stays
// valid, and only its Remaining changes.
func (ws *Windows) believeNews(b *table.Bucket, r table.Headroom, peer uint16, h wire.Header, m *wire.Counters, t rule.Instant) {
	if r.Void || r.Left == 0 || slices.Contains(r.View.Leavers, peer) {
		ws.believe(b, peer, h, m, t)
		return
	}
	before, _, _ := Learn(b, peer).Run(b.Grid(), r.Part)
	after, _, _ := ws.believe(b, peer, h, m, t).Run(b.Grid(), r.Part)
	r.Left = max(r.Left-(after-before)/rule.Grains, 0)
	b.Headroom = r
}

// covers reports whether b's headroom is for the charge's rule and time, and has room for its cost.
func covers(b *table.Bucket, v *roster.View, h *clock.Times, c *rule.Charge, t rule.Instant) bool {
	r := &b.Headroom
	return r.View == v && r.Times == h && t.Millis >= r.From && t.Millis < r.To && c.Cost <= r.Room &&
		c.Rule.Limit == b.Limit && b.Is(&c.Rule) && rule.ValidCharge(c) && b.Find(r.Part) != nil
}
