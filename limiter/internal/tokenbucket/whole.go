package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file claims refill on demand: as soon as a request or a peer's ask lacks tokens, without waiting for the periodic claims of
// claim.go. That matters most for a burst that lies whole on one node. The other nodes have no capacity, so they spill all their
// refill. For such a burst, all estimates count the spilled refill as if that node already held it.

// keptWhole reports whether r gives the whole burst to one node. r may be nil.
func keptWhole(r *roster.Version, burst int64) bool { return r != nil && r.Reserved(burst) == burst }

// unclaimed estimates the milliunits that claimWhole would bring. The caller must have just refilled b.
func (bs *Buckets) unclaimed(b *table.Bucket, ps *roster.Phases) int64 {
	tk, r := b.Tokens, ps.Roster()
	onDemand := keptWhole(r, tk.Burst) || bs.Without.Keeps(rule.ClaimOnDemand)
	if !onDemand || !bs.mayClaim(b, ps) {
		return 0
	}
	free := freeRoom(tk, ps)
	if listed := bs.claims[rule.ShardOf(&b.ID)].find(&b.ID); listed != nil {
		c := *listed
		c.chooseRoom(b, ps)
		free = room{until: c.room.until, since: max(c.room.since, c.paid)}
	}
	var rate int64
	for pos, peer := range r.Peers {
		if pos != r.Self && !bs.Peers.At(peer).Avoid(b.Span, b.Alg, tk.At) && lackOf(b, r, pos, tk.At) == 0 {
			rate += peerRate(r, pos, tk.Limit)
		}
	}
	spilled := rule.MulFloor(max(tk.At-free.since, 0), rate, b.Span.Nanos())
	return max(min(spilled, free.until-tk.Filled, tk.Missing), 0)
}

// unclaimedWhole is unclaimed for Remaining and for updates. It is 0 for a sharded burst, whose nodes would count the same refill.
func (bs *Buckets) unclaimedWhole(b *table.Bucket, ps *roster.Phases) int64 {
	if !keptWhole(ps.Roster(), b.Tokens.Burst) {
		return 0
	}
	return bs.unclaimed(b, ps)
}

// claimWhole sends b's claims at once, unless the previous ones have only just been sent. The caller must have just refilled b, and
// checked mayClaim.
func (bs *Buckets) claimWhole(b *table.Bucket, ps *roster.Phases, t rule.Instant, out *wire.Outbox) {
	listed := bs.listClaim(b, ps)
	if !listed {
		return
	}
	c := bs.claims[rule.ShardOf(&b.ID)].find(&b.ID)
	if b.Tokens.At-c.sent >= claimNanosPerNode*int64(len(ps.Roster().Peers)) {
		bs.sendClaims(bs.makeClaims(nil, c, b, ps), t, out)
	}
}
