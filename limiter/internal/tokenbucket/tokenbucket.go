// Package tokenbucket decides for token buckets, and lends their tokens between nodes. Start at [Buckets.Try], then read
// share.go, refill.go, borrow.go, spill.go and change.go.
//
// The guarantees:
//   - The nodes' capacities add up to at most the burst, and their refill rates to at most the limit. So in any time t, the
//     cluster admits at most burst + rate · t. While the roster changes, this requires clocks within the skew bound.
//   - Tokens are lent as a lease, which ends earlier for the borrower than for the donor. A lost, repeated or late packet
//     therefore never creates a token.
//   - The refill that a full share spills goes to at most one peer, and only into capacity that was free when it was spilled.
//   - After a restart or a change of the roster, a node holds only the tokens that it can prove are unspent.
//
// Package ledger calls this package. If a function takes a bucket, a shard or a charge, the caller holds the shard's lock. The
// other functions lock the shards that they need. Package window has the same operations for windows.
package tokenbucket

import (
	"sync/atomic"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Buckets implements the token bucket algorithm for the buckets of a table. Call [Buckets.Load] before any other method.
type Buckets struct {
	*table.Table
	timeline
	// Evidence records what this node spends, and proves which tokens are unspent.
	Evidence Evidence
	// Announce asks for an extra gossip round for a bucket, at a monotonic time. It must not block. The ledger sets it.
	Announce func(id *rule.BucketID, mono int64)
	// ticked is the monotonic time, in nanoseconds, of the last call of Tick that found the node allowed to spend tokens.
	ticked atomic.Int64
	// received is what this process has taken over from a stopped node or from its stand-in, or nil.
	received atomic.Pointer[received]
	// startedEmpty is true if this process had no proof of what its recorded buckets held at its start.
	startedEmpty bool
	// lacking holds what the peers knew to be missing from this node's shares before it lost its tokens, or nil.
	lacking atomic.Pointer[map[rule.BucketID]lack]
	// births counts the token buckets that this process has created. Each takes the count as its serial number (Tokens.Birth).
	births atomic.Int64
	// claims lists, for each shard, the buckets for which this node claims the refill that its peers spill (see claim.go).
	claims [rule.ShardCount]claimList
	// claimSoon is the result of Claiming.
	claimSoon atomic.Bool
}

// Try takes the cost of the charge c from the bucket b, if this node holds enough tokens. It writes no record and sends nothing.
// If Try admits the charge, the caller must call Commit or Undo before it unlocks the shard.
func (bs *Buckets) Try(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant) rule.Outcome {
	ps := bs.Governing(v, t)
	if ps == nil || sh.Left {
		return rule.Undecided
	}
	if c.Rule.Limit == 0 {
		return rule.Refused
	}
	bs.refill(b, ps, &c.Rule, t.Mono)
	tk := b.Tokens
	current := b.Overflow || underCurrentName(bs, v, b, t)
	cost := c.Cost * rule.Unit
	if !current || cost > tk.Content || awaitsCollection(tk, cost) {
		return rule.Refused
	}
	roomAfterPause := tk.Missing > 0 && tk.At-tk.SpentAt >= pauseNanos
	if roomAfterPause && tk.Missing+cost > minorLack(tk) && bs.mayClaim(b, ps) {
		bs.listClaim(b, ps) // Afterwards, the bucket no longer shows how long its present room has been free.
	}
	repay(b, ps, tk.Limit)
	Count(tk, c.Cost, b.Span.Nanos())
	spend(tk, cost)
	tk.Missing += cost
	if b.Overflow {
		tk.Due = max(tk.Due, tk.At+NanosUntil(c.Rule.Burst*rule.Unit, 0, c.Rule.Limit*rule.Unit, b.Span.Nanos()))
	}
	ticket := rule.TicketOf(c)
	ticket.Charged = tk.Birth
	ticket.RefundUntil = tk.Filled + tk.Missing
	ticket.Spare = tk.Content
	return rule.Admitted
}

// Commit makes the spending of Try final: it marks b for the next gossip update and writes b's record. It also ends leases that
// are no longer needed, and borrows in advance if b is running low. It tells the peers of a changed rule.
func (bs *Buckets) Commit(
	sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant, out *wire.Outbox,
) {
	markDirty(sh, b)
	ps := bs.Phases.Load()
	if running := collection(b.Tokens); running != nil {
		running.Left -= c.Cost * rule.Unit
	}
	if tk := b.Tokens; tk.Loans != nil && len(tk.Loans.In) > 0 {
		if own := ownCap(b, ps.At(tk.At), tk.Limit, tk.Burst); tk.Content <= own {
			bs.giveBack(sh, b, own, t, out)
		}
	}
	bs.Evidence.recordTokens(b, &rule.TicketOf(c).ID)
	bs.borrowAhead(sh, v, b, c, t, out)
	bs.announceRule(sh, b, t, out)
}

// Undo puts back the tokens that Try spent for c. The shard must have stayed locked since Try.
func (bs *Buckets) Undo(b *table.Bucket, c *rule.Charge) {
	if tk := b.Tokens; tk != nil && tk.Birth == rule.TicketOf(c).Charged {
		tk.Content += c.Cost * rule.Unit
		tk.Missing -= c.Cost * rule.Unit
		uncount(tk, c.Cost)
		clearIfFull(tk)
	}
}

// Refund puts c's cost back into b, and reports whether b gained any tokens. The bucket must not end up with more tokens than it
// would hold without the charge. For example, if a charge of 5 took a full bucket from 10 to 5, and 3 tokens have been refilled
// since, Refund adds only 2.
func (bs *Buckets) Refund(sh *table.Shard, b *table.Bucket, c *rule.Charge) bool {
	tk := b.Tokens
	if tk == nil || tk.Birth != rule.TicketOf(c).Charged {
		return false
	}
	x := min(c.Cost*rule.Unit, rule.TicketOf(c).RefundUntil-tk.Filled)
	if !bs.Disabled.Keeps(rule.RefundWithinRoom) {
		x = c.Cost * rule.Unit
	}
	x = min(x, tk.Missing)
	if x <= 0 {
		return false
	}
	bs.putBack(sh, b, x)
	return true
}

// putBack adds milliunits that b lacks.
func (bs *Buckets) putBack(sh *table.Shard, b *table.Bucket, milliunits int64) {
	tk := b.Tokens
	capacity := tk.Content + tk.Missing
	tk.Content += milliunits
	applyCap(tk, capacity)
	markInexact(tk, tk.Limit, b.Span.Nanos())
	clearIfFull(tk)
	markDirty(sh, b)
}

// Report fills in the verdict's remaining units, reset time and retry delay. It returns the reason for not admitting c, or 0 if c
// was admitted. The unnamed parameters only make the signature match that of package window.
func (bs *Buckets) Report(
	v *roster.View, c *rule.Charge, verdict *rule.Verdict, t rule.Instant, _, _ bool,
) (why rule.Reason) {
	rule.SetReset(verdict, t.Millis+rule.SpanOf(c.Rule.Window).Length())
	if verdict.Outcome == rule.Undecided {
		verdict.RetryAfter = 1
		return bs.whyNoTokens(&bs.Shards[rule.ShardOf(&c.Bucket)], v, t)
	}
	if verdict.Outcome == rule.Refused {
		verdict.RetryAfter = c.Rule.Window
	}
	ps := bs.Governing(v, t)
	_, b := bs.BucketOf(c)
	if ps == nil || b == nil || c.Rule.Limit == 0 {
		if verdict.Outcome == rule.Refused {
			return rule.ReasonCost
		}
		return 0
	}
	own := bs.refill(b, ps, &c.Rule, t.Mono)
	held := min(b.Tokens.Content+bs.unclaimedWhole(b, ps)+HeldElsewhere(b, ps, &c.Rule, b.Tokens.At), c.Rule.Burst*rule.Unit)
	if running := collection(b.Tokens); running != nil {
		held = max(min(held-running.Due, running.Left), 0)
	}
	verdict.Remaining = held / rule.Unit
	after := func(units int64) int64 {
		return NanosUntil(units*rule.Unit-held, b.Tokens.Frac, c.Rule.Limit*rule.Unit, b.Span.Nanos())
	}
	rule.SetReset(verdict, t.Millis+rule.CeilDiv(after(c.Rule.Burst), 1e6))
	if verdict.Outcome != rule.Refused {
		return 0
	}
	verdict.Remaining = min(verdict.Remaining, c.Cost-1)
	// A request that costs more than the burst can never pass, so its verdict gives the time at which the bucket is full.
	need := min(c.Cost, c.Rule.Burst)
	wait := max(bs.refillWait(b, ps, need*rule.Unit, after(need)), 1)
	verdict.RetryAfter = rule.CeilDiv(wait, 1e9)
	rule.SetReset(verdict, t.Millis+rule.CeilDiv(wait, 1e6))
	switch {
	case held >= c.Cost*rule.Unit: // The tokens seem to exist, but this node did not get them.
		why = v.Reach(bs.Peers, b.Span, b.Alg, t.Millis, t.Millis, t.Mono)
	case blameLostTokens(v, b, c, held, t):
		why = rule.ReasonLost
	case own == 0 && t.Mono < bs.EmptyUntil:
		// The node has just started. It gets its recorded tokens back when its earlier leases have ended.
		why = rule.ReasonWait
		verdict.RetryAfter = 1
		rule.SetReset(verdict, t.Millis+1)
	default:
		why = rule.ReasonUsedUp
	}
	return table.WhyRefused(b, c, why)
}

// whyNoTokens returns the reason why this node could neither admit nor refuse a charge to a token bucket.
func (bs *Buckets) whyNoTokens(sh *table.Shard, v *roster.View, t rule.Instant) rule.Reason {
	switch {
	case sh.Left:
		return rule.ReasonLeft
	case v.Governing(t.Millis) == nil:
		return rule.ReasonRoster
	case t.Millis >= v.Horizon && !bs.Available:
		return rule.ReasonHorizon
	}
	return rule.ReasonRoom
}

// Idle reports whether b can be dropped from memory. That is the case if the tokens that this node spent have been refilled, no
// lease is active, and the peers' shares are estimated to be full again.
func (bs *Buckets) Idle(sh *table.Shard, b *table.Bucket) bool {
	tk := b.Tokens
	if tk == nil {
		return true
	}
	now, ps := bs.ticked.Load(), bs.Phases.Load()
	if now > tk.At {
		bs.advance(b, ps, now, tk.Limit, tk.Burst)
		clearIfFull(tk)
	}
	if hasLoans(tk) {
		return false
	}
	if tk.Spent && !refilledByNow(tk, ps, b.Span.Nanos()) {
		return false // A new bucket would count as untouched, and bring the spent tokens back.
	}
	if tk.Loans != nil && !forgettable(b, ps) {
		return false
	}
	sh.ForgotMono = max(sh.ForgotMono, tk.At)
	return true
}
