package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// This file moves a node's tokens to its stand-in and back (see package standin). The sender stops before the receiver begins,
// so the two need no common clock.

// Holding describes the tokens that a node holds of all short buckets that are not in its memory.
type Holding struct {
	// First and Last identify the rosters in force, as in roster.Phases. Last is 0 if the node cannot use its tokens now.
	First, Last uint64
	// Refilled is the minimum time for which those buckets have been refilled, in nanoseconds.
	Refilled int64
	// Births is the highest serial number that a bucket has got. Packets name such numbers, so a stand-in continues after it.
	Births int64
	// Refill is the latest rule.State.Refill that the node may have obeyed. The receiver must not obey it again.
	Refill uint64
}

// Stock describes the tokens that a node holds of one bucket.
type Stock struct {
	Limit, Burst int64
	Highest      int64  // as in table.Tokens
	Generation   uint64 // as in table.Tokens
	Content      int64  // the milliunits, without borrowed ones
	Lent         int64  // the milliunits of the leases that have not ended
}

// received is a Holding that this process has taken over at the monotonic time mono.
type received struct {
	Holding
	mono int64
}

// awayUntil returns until when this node has no share of short buckets because of a stand-in, in Unix milliseconds, or 0.
func (tl *timeline) awayUntil() int64 {
	if a := tl.tb.Absence.Load(); a != nil && a.TokensTo != 0 && tl.tb.Disabled.Keeps(rule.AwaitStandIn) {
		return a.TokensTo + tl.PauseMillis()
	}
	return 0
}

// Away reports whether a stand-in may still lend this node's tokens at the time t.
func (tl *timeline) Away(t rule.Instant) bool { return t.Millis < tl.awayUntil() }

// Holding returns what this node holds at the time t of the short buckets that are not in its memory.
func (bs *Buckets) Holding(t rule.Instant) Holding {
	ps := bs.Governing(bs.View.Load(), t)
	h := Holding{Births: bs.births.Load(), Refill: bs.Phases.Load().Refill}
	if ps == nil || bs.Away(t) {
		return h
	}
	h.First = ps.First
	h.Last = ps.Last
	h.Refilled = max(refilledFor(ps, t.Mono), bs.refilledSinceReceipt(ps, t.Mono))
	return h
}

// refilledSinceReceipt returns for how many nanoseconds the buckets of a received Holding have been refilled at the monotonic time
// mono. It returns 0 if the shares have changed since.
func (bs *Buckets) refilledSinceReceipt(ps *roster.Phases, mono int64) int64 {
	r := bs.received.Load()
	if r == nil || r.First != ps.First || r.Last != ps.Last || mono < r.mono || ps.At(mono).Inherits {
		return 0
	}
	return min(r.Refilled+mono-r.mono, rule.MaxRefill)
}

// raiseToReceived raises the content of b, from which this process has not spent, to that of a received Holding.
func (bs *Buckets) raiseToReceived(b *table.Bucket, ps *roster.Phases) {
	if !b.Span.Short() || b.Overflow {
		return
	}
	tk := b.Tokens
	if refilled := bs.refilledSinceReceipt(ps, tk.At); refilled > 0 {
		var held table.Tokens
		capacity := tk.Content + tk.Missing
		accrue(&held, refilled, ownRate(b, ps.At(tk.At), tk.Limit), b.Span.Nanos(), capacity)
		tk.Content = max(tk.Content, held.Content)
		applyCap(tk, capacity)
	}
}

// Stock returns what this node holds of b at the time t. b must have token state.
func (bs *Buckets) Stock(b *table.Bucket, t rule.Instant) Stock {
	tk := b.Tokens
	if ps := bs.Governing(bs.View.Load(), t); ps != nil {
		bs.refill(b, ps, &rule.Rule{Limit: tk.Limit, Burst: tk.Burst}, t.Mono)
	}
	return Stock{
		Limit: tk.Limit, Burst: tk.Burst, Highest: tk.Highest, Generation: tk.Generation,
		Content: max(tk.Content-Borrowed(tk), 0), Lent: lent(tk),
	}
}

// ReceiveHolding takes over h, and reports whether its tokens belong to the rosters that are in force on this node at the time t. If
// so, call [Buckets.SetStock] for each bucket that the sender had in its memory.
func (bs *Buckets) ReceiveHolding(h Holding, t rule.Instant) bool {
	bs.births.Add(h.Births)
	for done := false; !done; {
		p := bs.Phases.Load()
		q := *p
		q.Refill = max(p.Refill, h.Refill)
		done = bs.Phases.CompareAndSwap(p, &q)
	}
	ps := bs.observe(bs.View.Load(), t)
	if h.Last == 0 || h.First != ps.First || h.Last != ps.Last {
		return false
	}
	bs.received.Store(&received{Holding: h, mono: t.Mono})
	return true
}

// SetStock replaces what this node holds of b, and records it. Lent capacity comes back when any lease has ended.
func (bs *Buckets) SetStock(sh *table.Shard, b *table.Bucket, s *Stock, t rule.Instant) {
	ps := bs.observe(bs.View.Load(), t)
	own := bs.refill(b, ps, &rule.Rule{Limit: s.Limit, Burst: s.Burst}, t.Mono)
	tk := b.Tokens
	if s.Lent > 0 {
		end := tk.At + rule.LeaseNanos + rule.GraceNanos
		tk.EnsureLoans().Out = append(tk.EnsureLoans().Out, table.Lease{Amount: s.Lent, End: end})
		bs.Evidence.recordLoan(b, end)
	}
	tk.Content = s.Content
	tk.Frac = 0
	tk.Highest = s.Highest
	tk.Generation = s.Generation
	applyCap(tk, max(own-s.Lent, 0))
	noteSpent(tk)
	markInexact(tk, s.Limit, b.Span.Nanos())
	bs.Evidence.recordTokens(b, &b.ID)
	markDirty(sh, b)
}
