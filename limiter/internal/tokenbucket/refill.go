package tokenbucket

import (
	"math/bits"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// hasLoans reports whether the bucket has an active lease, either lent or borrowed.
func hasLoans(tk *table.Tokens) bool {
	return tk.Loans != nil && len(tk.Loans.In)+len(tk.Loans.Out) > 0
}

// lent returns the milliunits that this node has lent in active leases.
func lent(tk *table.Tokens) (sum int64) {
	if tk.Loans != nil {
		for i := range tk.Loans.Out {
			sum += tk.Loans.Out[i].Amount
		}
	}
	return sum
}

// Borrowed returns the milliunits that this node has borrowed in active leases.
func Borrowed(tk *table.Tokens) (sum int64) {
	if tk.Loans != nil {
		for i := range tk.Loans.In {
			sum += tk.Loans.In[i].Amount
		}
	}
	return sum
}

// applyCap discards the tokens above the given capacity, in milliunits. It sets tk.Missing to the free space that remains, and
// adds any decrease of that space to tk.Filled. Call it whenever the content or the capacity has changed.
func applyCap(tk *table.Tokens, capacity int64) {
	if tk.Content >= capacity {
		tk.Content = capacity
		tk.Frac = 0
	}
	free := capacity - tk.Content
	if free < tk.Missing {
		tk.Filled += tk.Missing - free
	}
	tk.Missing = free
}

// accrue adds the tokens that the bucket gains in the elapsed nanoseconds, up to the given capacity in milliunits. The bucket
// gains "rate" milliunits in each window, and a window lasts "nanos" nanoseconds. A fraction of a milliunit is kept in tk.Frac
// for the next call.
func accrue(tk *table.Tokens, elapsed, rate, nanos, capacity int64) {
	if elapsed > 0 && rate > 0 {
		hi, lo := bits.Mul64(uint64(elapsed), uint64(rate))
		lo, carry := bits.Add64(lo, uint64(tk.Frac), 0)
		hi += carry
		if hi >= uint64(nanos) { // The gain exceeds 64 bits.
			tk.Content = capacity
		} else {
			q, rest := bits.Div64(hi, lo, uint64(nanos))
			tk.Content += int64(min(q, uint64(max(capacity-tk.Content, 0))))
			tk.Frac = int64(rest)
		}
	}
	applyCap(tk, capacity)
}

// ownCap returns this node's own capacity in milliunits: its share of the burst under the rosters of p, minus the tokens that it
// has lent. Borrowed tokens are not included.
func ownCap(b *table.Bucket, p *roster.Phase, limit, burst int64) int64 {
	if limit == 0 {
		return 0
	}
	return max(ownBurst(b, p, burst)-lent(b.Tokens), 0)
}

// refill adds the tokens that b has gained under the rule rl, up to the monotonic time mono. It creates b's token state if b is
// new. If b was already refilled up to a later time, its refill time does not move back, so no period is credited twice. refill
// returns this node's own capacity in milliunits: its share of the burst minus the tokens that it has lent.
func (bs *Buckets) refill(b *table.Bucket, ps *roster.Phases, rl *rule.Rule, mono int64) (own int64) {
	if b.Tokens == nil {
		tk := b.MakeTokens()
		tk.Birth = bs.births.Add(1)
		tk.Limit = rl.Limit
		tk.Burst = rl.Burst
		r := bs.Evidence.ownRecord(b, mono)
		raised := r != nil && r.Burst.Load() < rl.Burst && r.Limit.Load() > 0
		if raised { // The record proves tokens only under its own rule, so start with that.
			tk.Limit = min(rl.Limit, r.Limit.Load())
			tk.Burst = r.Burst.Load()
		}
		tk.Highest = tk.Burst
		// The bucket may have existed before, and been dropped from memory once it was full again. The new state assumes that
		// nothing is spent, which is true only from that drop on. So start no earlier than the shard's last drop (ForgotMono).
		mono = max(mono, bs.Shards[rule.ShardOf(&b.ID)].ForgotMono)
		bs.fillUntouched(b, ps, mono)
		bs.chargeOverflow(b, ps)
		bs.Evidence.announceRestored(b)
		tk.Spilled = max(min(tk.Spilled, tk.At-tk.SpillEnded-bs.Shards[rule.ShardOf(&b.ID)].ForgotMono), 0)
		tk.CountFrom = tk.At / wire.TickNanos * wire.TickNanos
	}
	tk := b.Tokens
	now := max(mono, tk.At)
	limit, burst := rl.Limit, rl.Burst
	if b.Overflow {
		// The buckets that share an overflow bucket may have different rules. Under the lowest limit and burst, the overflow
		// bucket holds no more than any of those buckets would hold alone.
		limit = min(limit, tk.Limit)
		burst = min(burst, tk.Burst)
	}
	// If the rule has changed since the last refill, the node does not know when. So it refills the whole period with the lower
	// of the two limits and the lower of the two bursts, which never credits too much.
	changed := limit != tk.Limit || burst != tk.Burst
	var over overspent
	if burst < tk.Burst && !b.Overflow {
		over = excessUnder(b, ps, limit, burst, now)
		lowerBurst(b, ps, limit, burst)
	}
	bs.advance(b, ps, now, min(limit, tk.Limit), min(burst, tk.Burst))
	if changed {
		bs.changeRule(b, ps, limit, burst, now)
		beginCollection(b, ps, over)
	}
	clearIfFull(tk)
	return ownCap(b, ps.At(now), limit, burst)
}

// underCurrentName reports whether the client's requests count under b's ID at the time t. After a reset they count under a
// temporary ID, until the bucket returns to its original ID. The first call after that return also empties b, because b does not
// know how much was spent under the temporary ID. The caller must have just refilled b.
func underCurrentName(bs *Buckets, v *roster.View, b *table.Bucket, t rule.Instant) bool {
	if v.Generations == nil {
		return true
	}
	g, ok := v.Generations.Names[b.ID]
	if !ok {
		return true
	}
	if v.Name(b.ID, b.Span.Window(), t.Millis) != b.ID {
		return false
	}
	if tk := b.Tokens; tk.Generation < g.Number {
		tk.Generation = g.Number
		tk.Missing += tk.Content
		tk.Content = 0
		tk.Frac = 0
		tk.Spilled = 0
		noteSpent(tk)
		clearIfFull(tk) // a node without a share has no refill to wait for, and can free the bucket
	}
	return true
}

// clearIfFull marks the bucket as unspent if it is full again and has no active lease. It does nothing if the burst has been
// lowered since the bucket was last full, because the bucket might not be full under the higher burst.
func clearIfFull(tk *table.Tokens) {
	if tk.Spent && tk.Missing == 0 && tk.Limit > 0 && tk.Burst == tk.Highest && !hasLoans(tk) {
		tk.Spent = false
	}
}

// spend removes milliunits from the bucket's content.
func spend(tk *table.Tokens, milliunits int64) {
	tk.Content -= milliunits
	noteSpent(tk)
}

// noteSpent records that the bucket may not be full as of its last refill (tk.At). It is called when tokens are spent or lent. It
// is also called when a lease that this node gave ends: the node gets the lent capacity back, but the borrower may have spent the
// tokens in it.
func noteSpent(tk *table.Tokens) {
	tk.Spent = true
	tk.SpentAt = tk.At
	tk.SpentLimit = max(tk.Limit, 1)
}

// advance refills b from its last refill up to the monotonic time now, with the given limit and burst. It also adds the tokens that
// new evidence proves to be unspent.
func (bs *Buckets) advance(b *table.Bucket, ps *roster.Phases, now, limit, burst int64) {
	from := b.Tokens.At
	bs.accruePhases(b, ps, now, limit, burst)
	if bs.Evidence.provesMore(ps, from, now) {
		bs.Evidence.raiseToProven(b, ps, limit, burst, bs.Evidence.ownRecord(b, now))
	}
}

// accruePhases is advance without the evidence. It proceeds in steps, because the capacity or the rate changes whenever a lease
// ends or the rosters in force change.
func (bs *Buckets) accruePhases(b *table.Bucket, ps *roster.Phases, now, limit, burst int64) {
	tk := b.Tokens
	if tk.At < ps.List[0].Mono {
		// The node no longer remembers which rosters were in force at the last refill. It may have had no share at that time, so
		// the bucket restarts empty.
		tk.Content = 0
		tk.Frac = 0
		tk.At = min(ps.List[0].Mono, now)
	}
	i := ps.Index(tk.At)
	for {
		to := now
		var next *roster.Phase // the next phase, if it has begun by now
		if i+1 < len(ps.List) && ps.List[i+1].Mono <= now {
			next = &ps.List[i+1]
			to = next.Mono
		}
		if tk.Loans != nil {
			to = nextEnd(tk.Loans, tk.At, to)
		}
		p := &ps.List[i]
		own, rate := ownCap(b, p, limit, burst), ownRate(b, p, limit)
		if next != nil {
			// The next change of rosters was noticed at next.Mono, but may have happened at any time before. So use the lower of
			// the old and new capacities, and the lower of the two rates.
			own = min(own, ownCap(b, next, limit, burst))
			rate = min(rate, ownRate(b, next, limit))
		}
		capacity := own + Borrowed(tk)
		lacked := capacity - tk.Content
		accrue(tk, to-tk.At, rate, b.Span.Nanos(), capacity)
		noteSpill(tk, lacked, to-tk.At, rate, b.Span.Nanos())
		tk.At = to
		if tk.Loans != nil {
			// A borrower that kept an ended lease would hold capacity that the donor has taken back.
			keepBorrowed := !bs.Disabled.Keeps(rule.LeaseExpires)
			capacityBack := expireLoans(tk.Loans, to, keepBorrowed)
			if capacityBack {
				noteSpent(tk)
			}
		}
		if next != nil && to == next.Mono {
			if next.Unused != p.Unused {
				bs.takeOver(b, ps, p, next, limit, burst)
			}
			if next.Full {
				bs.refillShare(b, ps.List[:i+2], limit, burst)
			}
			i++
			continue
		}
		if to == now {
			break
		}
	}
	applyCap(tk, ownCap(b, &ps.List[i], limit, burst)+Borrowed(tk))
}

// nextEnd returns the first monotonic time between "at" and "to" at which a lease ends. If no lease ends in that period, the
// result is "to".
func nextEnd(tr *table.TokenLoans, at, to int64) int64 {
	for _, list := range [2][]table.Lease{tr.In, tr.Out} {
		for i := range list {
			if e := list[i].End; e > at && e < to {
				to = e
			}
		}
	}
	return to
}

// expireLoans drops the leases that have ended by the monotonic time now. It reports whether this node was the lender of any of
// them. If keepBorrowed is true, borrowed leases never expire. Only tests set it, to show that the limit breaks without expiry.
func expireLoans(tr *table.TokenLoans, now int64, keepBorrowed bool) (back bool) {
	if !keepBorrowed {
		tr.In = dropEnded(tr.In, now)
	}
	out := len(tr.Out)
	tr.Out = dropEnded(tr.Out, now)
	return len(tr.Out) < out
}

// dropEnded returns the given list without the leases that have ended by the monotonic time now. It reuses the list's memory.
func dropEnded(list []table.Lease, now int64) []table.Lease {
	keep := list[:0]
	for i := range list {
		if list[i].End > now {
			keep = append(keep, list[i])
		}
	}
	return keep
}

// fillUntouched computes how many tokens b holds at the monotonic time mono, if this process has spent nothing from b. If the
// node has held its share since the cluster began, b is full. Otherwise b started empty when the node got its share, and has
// refilled since. The token file or the other nodes' reports may prove that b holds more (see raiseToProven).
func (bs *Buckets) fillUntouched(b *table.Bucket, ps *roster.Phases, mono int64) {
	tk := b.Tokens
	bs.fillFromPhases(b, ps, mono)
	r := bs.Evidence.ownRecord(b, tk.At)
	bs.Evidence.raiseToProven(b, ps, tk.Limit, tk.Burst, r)
	bs.raiseToReceived(b, ps)
	bs.recallHighest(b, ps, r)
}

// fillFromPhases is fillUntouched without any evidence but this process's phases.
func (bs *Buckets) fillFromPhases(b *table.Bucket, ps *roster.Phases, mono int64) {
	tk := b.Tokens
	first := &ps.List[0]
	tk.Content = 0
	tk.Frac = 0
	tk.Spilled = 0
	tk.At = first.Mono
	own := ownCap(b, first, tk.Limit, tk.Burst)
	if first.Full {
		tk.Content = own
	}
	tk.Missing = own - tk.Content
	bs.accruePhases(b, ps, max(mono, first.Mono), tk.Limit, tk.Burst)
}

// lowerToUntouched lowers the content of the overflow bucket b to that of an untouched bucket with b's rule. Call it when a bucket
// with a lower rule begins to share b. After a restart, b has refilled at a higher rate than that bucket would have.
func (bs *Buckets) lowerToUntouched(b *table.Bucket, ps *roster.Phases) {
	tk, before := b.Tokens, *b.Tokens
	bs.fillUntouched(b, ps, tk.At)
	most, full := tk.Content, tk.Missing == 0
	*tk = before
	if !full {
		tk.Content = min(tk.Content, most)
		tk.Frac = 0
		tk.Birth = bs.births.Add(1) // A refund of an earlier charge must not bring the tokens back.
	}
}

// refilledFor returns for how many nanoseconds an untouched share has at least been refilled at the monotonic time mono.
func refilledFor(ps *roster.Phases, mono int64) int64 {
	first, last := &ps.List[0], &ps.List[len(ps.List)-1]
	// fullFromStart is true if the node started full, and has known only one roster.
	fullFromStart := first.Full && len(ps.List) == 2 && len(first.Rosters) == 1 && first.Rosters[0].Index+1 == ps.Last
	if last.Full || fullFromStart {
		return rule.MaxRefill
	}
	return max(mono-last.Mono, 0)
}

// recallHighest raises Tokens.Highest of the untouched bucket b if its burst may have been higher before this process got its
// share. Otherwise b would count as unspent once it is full, and raising the burst again would credit the same refill twice.
//
// An earlier process's record r, which may be nil, tells the burst. A short bucket also assumes a burst as high as its limit. That
// keeps it in memory for a window after its last use, which would cost too much with longer windows.
func (bs *Buckets) recallHighest(b *table.Bucket, ps *roster.Phases, r *mapped.TokenRecord) {
	tk, f := b.Tokens, bs.Evidence.TokenFile
	if b.Overflow {
		return
	}
	if b.Span.Short() && refilledFor(ps, tk.At) < b.Span.Nanos() {
		tk.Highest = max(tk.Highest, tk.Limit)
	}
	// This process may have rewritten the record without spending, before the earlier spending was refilled.
	coversEarlierProcess := r != nil && f.Continued && r.At.Load()-f.Ahead <= ps.List[0].Mono+r.Fill.Load()
	if coversEarlierProcess {
		tk.Highest = max(tk.Highest, bs.Evidence.recordedStock(b, ps, r, tk.Burst).highest)
	}
}

// refilledByNow reports whether enough time has passed since the last spending to fill even an empty bucket. It assumes the
// highest burst since the bucket was last full, and the limit at the time of the spending. If the limit has been lowered since,
// the real refill was slower, and the bucket may not be full yet. The parameter nanos is the length of the rule's window.
func refilledByNow(tk *table.Tokens, ps *roster.Phases, nanos int64) bool {
	if tk.Due != 0 {
		return tk.Spent && tk.At >= tk.Due
	}
	if !tk.Spent || hasLoans(tk) {
		return false
	}
	return tk.At-tk.SpentAt >= NanosUntil(slowestBurst(ps, tk.Highest)*rule.Unit, 0, tk.SpentLimit*rule.Unit, nanos)
}

// chargeOverflow lowers the content of the new bucket b to the content of its overflow bucket, because b's earlier requests may
// have been charged there while memory was full.
func (bs *Buckets) chargeOverflow(b *table.Bucket, ps *roster.Phases) {
	overflow := bs.Shards[rule.ShardOf(&b.ID)].Overflows[rule.OverflowID(&b.ID, b.Span, b.Alg)]
	if b.Overflow || b.Tenant != 0 || overflow == nil || overflow.Tokens == nil {
		return
	}
	if !bs.Disabled.Keeps(rule.AdoptOverflow) {
		return
	}
	b.Tokens.Spilled = 0 // The overflow bucket may have used the refill.
	bs.advance(overflow, ps, max(b.Tokens.At, overflow.Tokens.At), overflow.Tokens.Limit, overflow.Tokens.Burst)
	if tk := b.Tokens; overflow.Tokens.Spent && !refilledByNow(overflow.Tokens, ps, b.Span.Nanos()) {
		tk.Spent = true
		tk.SpentAt = overflow.Tokens.SpentAt
		tk.SpentLimit = overflow.Tokens.SpentLimit
		tk.Highest = max(tk.Highest, overflow.Tokens.Highest)
		if spent := tk.Content - overflow.Tokens.Content; spent > 0 {
			tk.Content -= spent
			tk.Missing += spent
		}
	}
}

// NanosUntil returns how many nanoseconds a bucket needs to gain "want" milliunits. The result is rounded up, and is at most
// rule.MaxRefill. The bucket gains "rate" milliunits in each window, and a window lasts "nanos" nanoseconds. It has already
// gained the fraction frac/nanos of the first milliunit.
func NanosUntil(want, frac, rate, nanos int64) int64 {
	if want <= 0 {
		return 0
	}
	hi, lo := bits.Mul64(uint64(want), uint64(nanos))
	lo, borrow := bits.Sub64(lo, uint64(frac), 0)
	hi -= borrow
	lo, carry := bits.Add64(lo, uint64(rate-1), 0)
	hi += carry
	if hi >= uint64(rate) { // The quotient exceeds 64 bits, or the rate is 0.
		return rule.MaxRefill
	}
	q, _ := bits.Div64(hi, lo, uint64(rate))
	return int64(min(q, uint64(rule.MaxRefill)))
}
