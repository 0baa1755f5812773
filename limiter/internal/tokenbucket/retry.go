package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// This file computes when a refused request will pass.

// retryWaitNanos is the time for which a retried request is certain to wait for the last fractions of a token.
const retryWaitNanos = int64(10e6)

// refillWait returns the nanoseconds until the cluster holds "need" milliunits of b. The parameter ideal is the time that one
// central bucket would take. The caller must have just refilled b.
func (bs *Buckets) refillWait(b *table.Bucket, ps *roster.Phases, need, ideal int64) int64 {
	r, window := ps.Roster(), b.Span.Nanos()
	if r == nil || b.Overflow || len(r.Peers) == 1 || ideal == 0 {
		return ideal
	}
	// Each node rounds its tokens down, and the estimate of a peer's tokens can be a milliunit too high.
	rounding := max(NanosUntil(2*int64(r.Size), 0, b.Tokens.Limit*rule.Unit, window)-retryWaitNanos, 0)
	if keptWhole(r, b.Tokens.Burst) {
		// The request itself makes the first node claim the refill. The peers keep back a margin for the drift of clocks.
		return ideal + rounding + NanosUntil(need, 0, b.Tokens.Limit*rule.Unit, window)/roster.DriftDivisor
	}
	wait := bs.waitWithSpill(b, ps, need, ideal)
	if wait <= window {
		return min(wait+rounding, window)
	}
	return wait + rounding
}

// awaitedRounding returns the milliunits that a request may seem to lack and still wait. These are the errors of rounding that
// refillWait leaves out. A client that is over its limit gets no such wait.
func (bs *Buckets) awaitedRounding(b *table.Bucket, r *roster.Version, t rule.Instant) int64 {
	if !bs.WithinLimit(b, t) || !bs.Without.Keeps(rule.AwaitRounding) {
		return 0
	}
	return min(2*int64(r.Size), rule.MulFloor(retryWaitNanos, b.Tokens.Limit*rule.Unit, b.Span.Nanos()))
}

// waitWithSpill is like refillWait, but leaves out the errors of rounding. The wait is longer than ideal if a share becomes full
// meanwhile, because spilled refill arrives late or not at all.
func (bs *Buckets) waitWithSpill(b *table.Bucket, ps *roster.Phases, need, ideal int64) int64 {
	tk, r := b.Tokens, ps.Roster()
	if need*int64(r.Size) < tk.Burst*rule.Unit {
		return ideal // No share becomes full.
	}
	wait := waitWithoutSpill(b, ps, need, ideal)
	if wait == ideal {
		return wait
	}
	// If only this node's share lacks tokens, it claims them even if they are few. Peers do not know that a client waits.
	elsewhere := lackElsewhere(b, r, tk.At)
	if tk.Missing+elsewhere <= minorLack(tk) && elsewhere > 0 {
		return wait
	}
	if bs.mayClaim(b, ps) {
		listed := bs.listClaim(b, ps)
		if !listed {
			return wait
		}
	}
	lag := bs.claims[rule.ShardOf(&b.ID)].claimInterval(b, r) + int64(rule.DefaultGossipInterval)
	return min(wait, ideal+2*lag)
}

// waitWithoutSpill returns the nanoseconds until the cluster holds "need" milliunits of b if each share refills only at its own
// rate. The result is at least the parameter ideal.
func waitWithoutSpill(b *table.Bucket, ps *roster.Phases, need, ideal int64) int64 {
	tk, r, nanos := b.Tokens, ps.Roster(), b.Span.Nanos()
	rl, rateHere := tokenName(b).Rule, ownRate(b, ps.At(tk.At), tk.Limit)
	wait := ideal
	longest := max(ideal, NanosUntil(tk.Burst*rule.Unit, 0, tk.Limit*rule.Unit, nanos))
	// Each round extends the wait, assuming that the shares that are not full at its end do not become full.
	for range r.Peers {
		own := table.Tokens{Content: tk.Content, Frac: tk.Frac}
		accrue(&own, wait, rateHere, nanos, tk.Content+tk.Missing)
		held := own.Content
		var rate int64 // of the shares that are not full after the wait
		if own.Missing > 0 {
			rate = rateHere
		}
		for pos, peer := range r.Peers {
			if pos != r.Self && !r.Left(pos) {
				has := expected(b, r, pos, peerTokensOf(tk, peer), &rl, tk.At+wait)
				held += has
				if has < peerBurst(b, r, pos, rl.Burst) {
					rate += peerRate(r, pos, rl.Limit)
				}
			}
		}
		if need-held <= int64(r.Size) || rate == 0 {
			break
		}
		wait = min(wait+NanosUntil(need-held, 0, rate, nanos), longest)
	}
	return wait
}
