package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file moves spilled refill between nodes. claim.go decides when a node claims it.
//
// Each node refills its share at its share of the rate. A full share spills its refill. So if a client spends at one of three
// nodes, two thirds of the rate are spilled while that node refills. The node therefore claims them: "I have had room for 4 tokens
// for the last 2 s." Each peer answers with what it has spilled in those 2 s, and never gives the same period twice. The claimant
// adds the answer, as far as the room has stayed free until the answer arrives.
//
// The limit holds because the result is the same as if the claimant had refilled at the peer's rate in that period, and the peer
// not at all. No capacity moves, so no lease is needed, and the delay of a packet does not matter. The peer counts the period back
// from the claim's arrival, so the clocks need not agree. A lost packet loses only refill that was spilled anyway.

// onRefill handles a peer's claims for spilled refill, or its answers to this node's claims.
func (bs *Buckets) onRefill(t rule.Instant, from uint16, h wire.Header, m *wire.RefillMessage, out *wire.Outbox) {
	if m.ReceiverInc != 0 {
		if m.ReceiverInc != bs.Inc {
			return // The answer is for an earlier process, whose buckets may have had the same serial numbers.
		}
		for i := range m.Entries {
			bs.onSpill(t, from, h, &m.Entries[i])
		}
		return
	}
	// Take the sequence number first, so that the answer does not replace an update with a newer content.
	header := bs.Header(wire.TypeRefill, t)
	answer := wire.RefillMessage{Receiver: h.Sender, ReceiverInc: h.Inc, Entries: m.Entries[:0]}
	for _, e := range m.Entries {
		answered := bs.onClaim(t, &e)
		if answered {
			answer.Entries = append(answer.Entries, e)
		}
	}
	if len(answer.Entries) > 0 {
		out.Add(from, func(buf []byte) []byte { return wire.AppendRefill(buf, header, &answer) })
	}
}

// onClaim turns the claim e into its answer. It returns false if this node cannot answer.
func (bs *Buckets) onClaim(t rule.Instant, e *wire.RefillEntry) bool {
	sh := &bs.Shards[rule.ShardOf(&e.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	v := bs.View.Load()
	ps := bs.Governing(v, t)
	if sh.Closed || sh.Left || ps == nil {
		return false
	}
	defer bs.Trim(sh, t.Mono)
	bs.Advance(sh, t.Millis)
	b := bs.obtainNamed(sh, &e.TokenName)
	if b == nil || !b.Is(&e.Rule) {
		return false
	}
	// A claim does not come from a request, so its rule may be out of date. It does not replace the bucket's rule.
	rl := e.Rule
	if b.Tokens != nil {
		rl = tokenName(b).Rule
	}
	bs.refill(b, ps, &rl, t.Mono)
	current := underCurrentName(bs, v, b, t)
	if !current {
		return false
	}
	e.Amount = bs.giveSpill(b, ps, e)
	e.Age = 0
	p := ps.At(b.Tokens.At) // The claimant reads the content under its own burst.
	e.Content = max(b.Tokens.Content+ownBurst(b, p, e.Rule.Burst)-ownBurst(b, p, b.Tokens.Burst), 0)
	return true
}

// giveSpill returns the milliunits of spilled refill that b gives for the claim e. The caller must have just refilled b.
func (bs *Buckets) giveSpill(b *table.Bucket, ps *roster.Phases, e *wire.RefillEntry) int64 {
	tk, p := b.Tokens, &ps.List[len(ps.List)-1]
	period := min(tk.Spilled, tk.At-tk.SpillEnded-p.Mono) // The rate below holds only since the present phase began.
	if bs.Disabled.Keeps(rule.SpillIntoOldRoom) {
		// Before the claimant had room, the whole bucket may have been full. Refill of that time would exceed the burst.
		period = min(period, e.Age-e.Age/roster.DriftDivisor-tk.SpillEnded)
	}
	if tk.SpillEnded > 0 && !bs.Without.Keeps(rule.RememberSpill) {
		return 0
	}
	rate := ownRate(b, p, min(tk.Limit, e.Rule.Limit))
	x := min(e.Amount, rule.MulFloor(max(period, 0), rate, b.Span.Nanos()))
	if x == 0 {
		return 0
	}
	if bs.Disabled.Keeps(rule.SpillOnce) { // Otherwise a second claim would get the same refill.
		tk.Spilled = period - NanosUntil(x, 0, rate, b.Span.Nanos())
	}
	noteSpent(tk)
	// A share that has started empty might not have been full under a higher burst, and would have needed this refill.
	if higher := max(tk.Burst+1, tk.Limit); tk.Highest < higher && bs.unproven(b, ps, 1, higher) > 0 {
		tk.Highest = higher
	}
	bs.Evidence.recordTokens(b, &b.ID)
	return x
}

// onSpill adds the spilled refill that a peer has given in the answer e. A duplicate of the answer adds nothing.
func (bs *Buckets) onSpill(t rule.Instant, from uint16, h wire.Header, e *wire.RefillEntry) {
	sh := &bs.Shards[rule.ShardOf(&e.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer bs.Trim(sh, t.Mono)
	b, _ := bs.leasedBucket(sh, &e.TokenName, t)
	if b == nil || b.Tokens.Birth != e.Birth {
		return
	}
	tk := b.Tokens
	k := EnsurePeer(tk.EnsureLoans(), from)
	newer := k.Merge(e.Content, h.Inc, h.Seq, tk.At)
	// The peer's next ask may overtake its answer.
	firstSinceClaim := k.ClaimedAt != 0 && h.Inc == k.Inc && h.Seq >= k.ClaimedAt
	if !newer && !firstSinceClaim {
		return // The answer may be a duplicate, which would add the refill twice.
	}
	k.ClaimedAt = 0
	if c := bs.claims[rule.ShardOf(&b.ID)].find(&b.ID); c != nil {
		c.paid = c.sent
	}
	if tk.Limit != e.Rule.Limit {
		return
	}
	x := min(e.Amount, tk.Missing)
	if bs.Disabled.Keeps(rule.SpillIntoOldRoom) {
		// The claimed room may have been filled since. Room that was freed later must not get refill from before.
		x = min(x, e.Until-tk.Filled)
	}
	if x <= 0 {
		return
	}
	capacity := tk.Content + tk.Missing
	tk.Content += x
	applyCap(tk, capacity)
	clearIfFull(tk)
	bs.Evidence.recordTokens(b, &b.ID)
	markDirty(sh, b)
	b.Wake()
}

// noteSpill updates tk.Spilled and tk.SpillEnded after accrue has covered the elapsed nanoseconds. The parameter lacked is the milliunits that the
// share lacked to be full before, and rate and nanos are as for accrue.
func noteSpill(tk *table.Tokens, lacked, elapsed, rate, nanos int64) {
	switch {
	case lacked <= 0 && tk.SpillEnded == 0:
		tk.Spilled += elapsed
	case tk.Missing == 0 && elapsed > NanosUntil(lacked, 0, rate, nanos):
		tk.Spilled = elapsed - NanosUntil(lacked, 0, rate, nanos)
		tk.SpillEnded = 0
	default:
		tk.SpillEnded += elapsed // A peer may still claim what was spilled before.
	}
}
