package limiter

import "slices"

// The rule reads all parts of a run, and Remaining reads what every peer has said of them. That is some thirty cache lines, and
// for a busy bucket the result hardly ever changes. So an admission leaves its result with the bucket, and the next requests
// only subtract from it.
//
// This changes no decision and no packet. Headroom ends with its part, with a new view or new times, and whenever other code gets
// the bucket (shard.get). Only gossip brings it up to date instead. Code that reaches a bucket through slab, all or look must not
// change what the rule reads. A sweep only drops expired parts.

// headroom is what the last admission found out about a bucket of windows. The zero value covers nothing.
type headroom struct {
	view     *view
	times    *times
	from, to int64 // the clock readings that it holds for, to excluded
	part     int64
	room     int64 // units that can be spent before the node must ask ahead, or tell its peers sooner
	left     int64 // Verdict.Remaining
	resetAt  int64 // Verdict.ResetAtMillis
	kind     uint8 // of the bucket's news
	void     bool  // the bucket may have changed since
}

// leaveHeadroom notes the result of an admitted charge in its bucket. v and h are what the decision began with.
func (l *windows) leaveHeadroom(v *view, h *times, c *Charge, verdict *Verdict, t instant) {
	_, b := l.at(c)
	if b.alg == TokenBucket || b.cell || l.pledges(b) || !v.plain(b) || l.noHeadroom {
		return
	}
	g, n := b.grid(), ticketOf(c).charged-1
	room := ticketOf(c).spare - v.governing(g.begin(n)).evenShare(b.limit)/aheadDivisor
	win := b.find(n)
	kind, cold := b.urgency(b.limit, win)
	if kind == markCold {
		room = min(room, cold)
	}
	b.headroom = headroom{
		view: v, times: h, from: t.ms, to: min(g.end(n), h.mark+1), part: n,
		room: room / grains, left: verdict.Remaining, resetAt: verdict.ResetAtMillis, kind: uint8(kind),
	}
}

// takeHeadroom admits the charges if their buckets' headroom covers them all, and reports whether it did. The caller holds the
// shards' locks.
func (l *windows) takeHeadroom(v *view, h *times, charges []Charge, verdicts []Verdict, t instant) bool {
	for i := range charges {
		c := &charges[i]
		sh := &l.shards[shardOf(&ticketOf(c).id)]
		b := sh.find(&ticketOf(c).id)
		if b == nil || sh.left || b.headroom.void && l.off&voidHeadroom == 0 || !b.covers(v, h, c, t) {
			return false // decide voids the headroom of the earlier charges, so their room needs no repair
		}
		b.headroom.room -= c.Cost
	}
	for i := range charges {
		c := &charges[i]
		sh := &l.shards[shardOf(&ticketOf(c).id)]
		b := sh.find(&ticketOf(c).id)
		r := &b.headroom
		win := b.find(r.part)
		win.used += c.Cost * grains
		l.record(b, win)
		sh.touchAs(b, int(r.kind))
		sh.stats.admitted++
		ticketOf(c).charged, r.left = r.part+1, max(r.left-c.Cost, 0)
		verdicts[i] = Verdict{Outcome: Admitted, Limit: c.Rule.Limit, Remaining: r.left}
		verdicts[i].resetAt(r.resetAt)
	}
	for i := range len(charges) - 1 { // a later charge may have named the same bucket
		verdicts[i].Remaining = l.shards[shardOf(&ticketOf(&charges[i]).id)].find(&ticketOf(&charges[i]).id).headroom.left
	}
	return true
}

// believeNews is believe for gossip, which moves no units. r is b's headroom before the news. If r was valid, it stays
// valid, and only its Remaining changes.
func (l *windows) believeNews(b *bucket, r headroom, peer uint16, h header, m *counters, t instant) {
	if r.void || r.left == 0 || slices.Contains(r.view.leavers, peer) {
		l.believe(b, peer, h, m, t)
		return
	}
	before, _, _ := b.learn(peer).run(b.grid(), r.part)
	after, _, _ := l.believe(b, peer, h, m, t).run(b.grid(), r.part)
	r.left = max(r.left-(after-before)/grains, 0)
	b.headroom = r
}

// covers reports whether b's headroom is for the charge's rule and time, and has room for its cost.
func (b *bucket) covers(v *view, h *times, c *Charge, t instant) bool {
	r := &b.headroom
	return r.view == v && r.times == h && t.ms >= r.from && t.ms < r.to && c.Cost <= r.room &&
		c.Rule.Limit == b.limit && b.is(&c.Rule) && validCharge(c) && b.find(r.part) != nil
}
