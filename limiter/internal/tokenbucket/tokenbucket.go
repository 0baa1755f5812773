// Package tokenbucket decides for token buckets, and lends their tokens between nodes. Start at [Buckets.Try], then read
// refill.go and borrow.go.
//
// The guarantees:
//   - The nodes' capacities add up to at most the burst, and their refill rates to at most the limit. So in any time t, the
//     cluster admits at most burst + rate · t. While the roster changes, this requires clocks within the skew bound.
//   - Tokens are lent as a lease, which ends earlier for the borrower than for the donor. A lost, repeated or late packet
//     therefore never creates a token.
//   - After a restart or a change of the roster, a node holds only the tokens that it can prove are unspent.
//
// Package ledger calls this package, with the bucket's shard locked. Functions that take no bucket or shard lock it themselves.
// Package window has the same operations for windows.
package tokenbucket

import (
	"sync/atomic"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Buckets runs the token buckets of a table.
type Buckets struct {
	*table.Table
	HeldUntil        int64                         // until when this node holds nothing, on the monotonic clock
	Phases           atomic.Pointer[roster.Phases] // which rosters it used
	ticked           atomic.Int64                  // when tick last ran
	births           atomic.Int64                  // how many token buckets there ever were
	TokenFile        *mapped.TokenFile             // nil for none
	summaries        atomic.Pointer[[]*roster.SpendSummary]
	InheritedSummary atomic.Pointer[roster.SpendSummary] // of the nodes that left it to this one
}

// Try is try for a token bucket.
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
	if !b.Overflow && !underCurrentName(bs, v, b, t) || c.Cost*rule.Unit > tk.Content {
		return rule.Refused
	}
	count(tk, c.Cost, b.Span.Nanos())
	spend(tk, c.Cost*rule.Unit)
	tk.Missing += c.Cost * rule.Unit
	if b.Overflow {
		tk.Due = max(tk.Due, tk.At+NanosUntil(c.Rule.Burst*rule.Unit, 0, c.Rule.Limit*rule.Unit, b.Span.Nanos()))
	}
	rule.TicketOf(c).Charged, rule.TicketOf(c).RefundUntil = tk.Birth, tk.Filled+tk.Missing
	return rule.Admitted
}

// Commit makes what Try spent known, and sees that more comes before it is needed.
func (bs *Buckets) Commit(sh *table.Shard, v *roster.View, b *table.Bucket, c *rule.Charge, t rule.Instant, out *wire.Outbox) {
	markDirty(sh, b)
	ps := bs.Phases.Load()
	if tk := b.Tokens; tk.Loans != nil && len(tk.Loans.In) > 0 {
		if own := bs.ownCap(b, ps.At(tk.At), tk.Limit, tk.Burst); tk.Content <= own {
			bs.giveBack(sh, b, own, t, out)
		}
	}
	bs.recordTokens(b, &rule.TicketOf(c).ID)
	bs.borrowAhead(sh, v, b, c, t, out)
}

// Undo takes back what Try spent at this very instant.
func (bs *Buckets) Undo(b *table.Bucket, c *rule.Charge) {
	if tk := b.Tokens; tk != nil && tk.Birth == rule.TicketOf(c).Charged {
		tk.Content += c.Cost * rule.Unit
		tk.Missing -= c.Cost * rule.Unit
		uncount(tk, c.Cost)
		clearIfFull(tk)
	}
}

// Refund gives back what c took, as far as the bucket had room for it all the time: it must not hold more than if
// nothing had been spent.
func (bs *Buckets) Refund(sh *table.Shard, b *table.Bucket, c *rule.Charge) bool {
	tk := b.Tokens
	if tk == nil || tk.Birth != rule.TicketOf(c).Charged {
		return false
	}
	x := min(c.Cost*rule.Unit, rule.TicketOf(c).RefundUntil-tk.Filled)
	if bs.Disabled&rule.RefundWithinRoom != 0 {
		x = c.Cost * rule.Unit
	}
	if x = min(x, tk.Missing); x <= 0 {
		return false
	}
	tk.Content += x
	applyCap(tk, tk.Content-x+tk.Missing)
	markInexact(tk, tk.Limit, b.Span.Nanos())
	clearIfFull(tk)
	markDirty(sh, b)
	return true
}

// Report is report for a token bucket, without the statistics.
func (bs *Buckets) Report(v *roster.View, c *rule.Charge, verdict *rule.Verdict, t rule.Instant, _, last bool) (why rule.Reason) {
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
	held := min(b.Tokens.Content+HeldElsewhere(bs, b, ps, &c.Rule, b.Tokens.At), c.Rule.Burst*rule.Unit)
	verdict.Remaining = held / rule.Unit
	after := func(units int64) int64 {
		return NanosUntil(units*rule.Unit-held, b.Tokens.Frac, c.Rule.Limit*rule.Unit, b.Span.Nanos())
	}
	rule.SetReset(verdict, t.Millis+rule.CeilDiv(after(c.Rule.Burst), 1e6))
	if verdict.Outcome != rule.Refused {
		return 0
	}
	verdict.Remaining = min(verdict.Remaining, c.Cost-1)
	// What costs more than the burst never passes: it may at least be told when the bucket is full.
	wait := max(after(min(c.Cost, c.Rule.Burst)), 1)
	verdict.RetryAfter = rule.CeilDiv(wait, 1e9)
	rule.SetReset(verdict, t.Millis+rule.CeilDiv(wait, 1e6))
	return bs.WhyRefused(v, b, c, own == 0 && t.Mono < bs.HeldUntil, t, last)
}

// whyNoTokens says why nothing could be decided about a token bucket.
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

// Idle reports whether a token bucket may be forgotten: nothing is missing here, no loan runs, and what is missing
// elsewhere has come back by what was heard.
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
	if hasLoans(tk) || tk.Spent && !refilledByNow(tk, b.Span.Nanos()) {
		return false
	}
	if tk.Loans != nil && !forgettable(bs, b, ps) {
		return false
	}
	sh.ForgotMono = max(sh.ForgotMono, tk.At)
	return true
}
