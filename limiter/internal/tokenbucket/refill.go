package tokenbucket

import (
	"math/bits"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// hasLoans reports whether a loan runs.
func hasLoans(tk *table.Tokens) bool {
	return tk.Loans != nil && len(tk.Loans.In)+len(tk.Loans.Out) > 0
}

// lent and borrowed are the sums of the loans that run.
func lent(tk *table.Tokens) (sum int64) {
	if tk.Loans != nil {
		for i := range tk.Loans.Out {
			sum += tk.Loans.Out[i].Units
		}
	}
	return sum
}

func Borrowed(tk *table.Tokens) (sum int64) {
	if tk.Loans != nil {
		for i := range tk.Loans.In {
			sum += tk.Loans.In[i].Units
		}
	}
	return sum
}

// applyCap takes account of a cap, which may have changed, after a change of the content.
func applyCap(tk *table.Tokens, most int64) {
	if tk.Content >= most {
		tk.Content, tk.Frac = most, 0
	}
	room := most - tk.Content
	if room < tk.Missing {
		tk.Filled += tk.Missing - room
	}
	tk.Missing = room
}

// accrue adds what rate grains in a window of nanos bring in elapsed nanoseconds, rounded down; what was rounded off
// counts the next time.
func accrue(tk *table.Tokens, elapsed, rate, nanos, most int64) {
	if elapsed > 0 && rate > 0 {
		hi, lo := bits.Mul64(uint64(elapsed), uint64(rate))
		lo, carry := bits.Add64(lo, uint64(tk.Frac), 0)
		if hi += carry; hi >= uint64(nanos) {
			tk.Content = most
		} else {
			q, rest := bits.Div64(hi, lo, uint64(nanos))
			tk.Content += int64(min(q, uint64(max(most-tk.Content, 0))))
			tk.Frac = int64(rest)
		}
	}
	applyCap(tk, most)
}

// portion is this node's part of units under r, in grains: a whole number of them, so that a bucket smaller than the
// roster is held in parts that loans put together. An overflow cell gets what is certain whatever the order, and inherits
// nothing.
func (bs *Buckets) portion(b *table.Bucket, r *roster.Version, units int64, heir bool) (part int64) {
	if r.Self < 0 {
		return 0
	}
	if r.Holds == nil || !heir || b.Overflow {
		if r.Self >= r.Size {
			return 0
		}
		return bs.slotPortion(b, r, r.Self, units)
	}
	for _, slot := range r.Holds[r.Self] {
		part += bs.slotPortion(b, r, slot, units)
	}
	return part
}

func (bs *Buckets) slotPortion(b *table.Bucket, r *roster.Version, slot int, units int64) int64 {
	n := int64(r.Size)
	q, rest := units*rule.Unit/n, units*rule.Unit%n
	if rest == 0 || b.Overflow {
		return q
	}
	var place int
	if slot == r.Self {
		place = int(table.OwnRank(bs.Table, b, r))
	} else {
		place = r.Rank(rule.LowHash(&b.ID), slot)
	}
	if int64(place) < rest {
		q++
	}
	return q
}

// minPortion is the smallest part of units that any of the phase's rosters gives this node: 0 without a roster.
func (bs *Buckets) minPortion(b *table.Bucket, p *roster.Phase, units int64) int64 {
	if len(p.Rosters) == 0 {
		return 0
	}
	part := bs.portion(b, &p.Rosters[0], units, p.Inherits)
	for i := 1; i < len(p.Rosters); i++ {
		part = min(part, bs.portion(b, &p.Rosters[i], units, p.Inherits))
	}
	return part
}

// ownCap is what this node may hold in a phase, apart from what it borrowed: its part of the burst less what it lent.
func (bs *Buckets) ownCap(b *table.Bucket, p *roster.Phase, limit, burst int64) int64 {
	if limit == 0 {
		return 0
	}
	return max(bs.minPortion(b, p, burst)-lent(b.Tokens), 0)
}

// refill brings b up to the instant by rule, and returns this node's own cap. A reading of the clock that is older than what
// was acted on counts as that: no time is lived through twice.
func (bs *Buckets) refill(b *table.Bucket, ps *roster.Phases, rl *rule.Rule, mono int64) (own int64) {
	if b.Tokens == nil {
		tk := b.MakeTokens()
		tk.Birth, tk.Limit, tk.Burst, tk.Highest = bs.births.Add(1), rl.Limit, rl.Burst, rl.Burst
		// It may have been here before: a reading of the clock from then must not find it full.
		mono = max(mono, bs.Shards[rule.ShardOf(&b.ID)].ForgotMono)
		bs.fillUntouched(b, ps, mono)
		bs.chargeOverflow(b, ps)
		bs.announceRestored(b)
		tk.CountFrom = tk.At / wire.LevelNanos * wire.LevelNanos
	}
	tk := b.Tokens
	now := max(mono, tk.At)
	limit, burst := rl.Limit, rl.Burst
	if b.Overflow {
		// Its buckets' rules may differ. By the lowest it holds no more than each of them alone would.
		limit, burst = min(limit, tk.Limit), min(burst, tk.Burst)
	}
	// If the rule changed, the time of the change is unknown, so the content does not jump.
	bs.advance(b, ps, now, min(limit, tk.Limit), min(burst, tk.Burst))
	if limit != tk.Limit || burst != tk.Burst {
		if burst >= tk.Burst {
			clearIfFull(tk)
		}
		if refilledByNow(tk, b.Span.Nanos()) {
			tk.Spent = false
		}
		least := min(limit, tk.Limit)
		tk.Limit, tk.Burst = limit, burst
		tk.Highest = max(tk.Highest, burst)
		markInexact(tk, least, b.Span.Nanos())
		forgetCounts(tk)
		if !tk.Spent && !hasLoans(tk) {
			tk.Highest = burst
			bs.fillUntouched(b, ps, now)
		}
		applyCap(tk, bs.ownCap(b, ps.At(now), limit, burst)+Borrowed(tk))
	}
	clearIfFull(tk)
	return bs.ownCap(b, ps.At(now), limit, burst)
}

// underCurrentName reports whether b, just updated, counts under its name at t. After a reset it does not. If it has its first name back,
// it is empty: the spending in between stands under the other name.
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
		tk.Content, tk.Frac = 0, 0
		noteSpent(tk)
	}
	return true
}

// clearIfFull forgets that something was spent once it has all come back, by the greatest burst that there was.
func clearIfFull(tk *table.Tokens) {
	if tk.Spent && tk.Missing == 0 && tk.Limit > 0 && tk.Burst == tk.Highest && !hasLoans(tk) {
		tk.Spent = false
	}
}

// spend takes grains out.
func spend(tk *table.Tokens, grains int64) {
	tk.Content -= grains
	noteSpent(tk)
}

// noteSpent notes that something is missing now, because it was spent, or because a cap came back without what it had held.
func noteSpent(tk *table.Tokens) { tk.Spent, tk.SpentAt, tk.SpentLimit = true, tk.At, max(tk.Limit, 1) }

// advance lets b live from its last instant to now by limit and burst: through the ends of its loans, and through the phases
// of the rosters.
func (bs *Buckets) advance(b *table.Bucket, ps *roster.Phases, now, limit, burst int64) {
	tk := b.Tokens
	from := tk.At
	if tk.At < ps.List[0].Mono {
		// What held then is forgotten: it may have been nothing.
		tk.Content, tk.Frac, tk.At = 0, 0, min(ps.List[0].Mono, now)
	}
	i := ps.Index(tk.At)
	for {
		to, next := now, (*roster.Phase)(nil)
		if i+1 < len(ps.List) && ps.List[i+1].Mono <= now {
			next = &ps.List[i+1]
			to = next.Mono
		}
		if tk.Loans != nil {
			to = nextEnd(tk.Loans, tk.At, to)
		}
		p := &ps.List[i]
		own, rate := bs.ownCap(b, p, limit, burst), bs.minPortion(b, p, limit)
		if next != nil {
			// When between the two the rosters changed is not known.
			own, rate = min(own, bs.ownCap(b, next, limit, burst)), min(rate, bs.minPortion(b, next, limit))
		}
		accrue(tk, to-tk.At, rate, b.Span.Nanos(), own+Borrowed(tk))
		tk.At = to
		if tk.Loans != nil && expireLoans(tk.Loans, to, bs.Disabled&rule.LeaseExpires != 0) {
			noteSpent(tk)
		}
		if next != nil && to == next.Mono {
			i++
			continue
		}
		if to == now {
			break
		}
	}
	applyCap(tk, bs.ownCap(b, &ps.List[i], limit, burst)+Borrowed(tk))
	if bs.provesMore(ps, from, now) {
		bs.raiseToProven(b, ps, limit, burst)
	}
}

// nextEnd is the first end of a loan between at and to.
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

// expireLoans drops the loans that are over at now, and reports whether one of them was this node's.
func expireLoans(tr *table.TokenLoans, now int64, noClip bool) (back bool) {
	if !noClip {
		tr.In = dropEnded(tr.In, now)
	}
	out := len(tr.Out)
	tr.Out = dropEnded(tr.Out, now)
	return len(tr.Out) < out
}

func dropEnded(list []table.Lease, now int64) []table.Lease {
	keep := list[:0]
	for i := range list {
		if list[i].End > now {
			keep = append(keep, list[i])
		}
	}
	return keep
}

// fillUntouched sets what b holds if nothing was spent of it since this node's start: it is full if the node has held its part
// since the cluster began, and otherwise as full as it has become since the node has held one.
func (bs *Buckets) fillUntouched(b *table.Bucket, ps *roster.Phases, mono int64) {
	tk := b.Tokens
	first := &ps.List[0]
	tk.Content, tk.Frac, tk.At = 0, 0, first.Mono
	own := bs.ownCap(b, first, tk.Limit, tk.Burst)
	if first.Full {
		tk.Content = own
	}
	tk.Missing = own - tk.Content
	bs.advance(b, ps, max(mono, first.Mono), tk.Limit, tk.Burst)
	if !bs.provesMore(ps, first.Mono, tk.At) { // otherwise run has done it
		bs.raiseToProven(b, ps, tk.Limit, tk.Burst)
	}
}

// refilledByNow reports whether nothing was spent for long enough to refill the greatest recent burst. Less may have accrued in fact,
// if lower rules were in force for a while.
func refilledByNow(tk *table.Tokens, nanos int64) bool {
	if tk.Due != 0 {
		return tk.Spent && tk.At >= tk.Due
	}
	return tk.Spent && !hasLoans(tk) && tk.At-tk.SpentAt >= NanosUntil(tk.Highest*rule.Unit, 0, tk.SpentLimit*rule.Unit, nanos)
}

// chargeOverflow charges a new bucket with what its overflow cell has spent.
func (bs *Buckets) chargeOverflow(b *table.Bucket, ps *roster.Phases) {
	c := bs.Shards[rule.ShardOf(&b.ID)].Overflows[rule.OverflowID(&b.ID, b.Span, b.Alg)]
	if b.Overflow || c == nil || c.Tokens == nil || bs.Disabled&rule.AdoptOverflow != 0 {
		return
	}
	bs.advance(c, ps, max(b.Tokens.At, c.Tokens.At), c.Tokens.Limit, c.Tokens.Burst)
	if tk := b.Tokens; c.Tokens.Spent && !refilledByNow(c.Tokens, b.Span.Nanos()) {
		tk.Spent, tk.SpentAt, tk.SpentLimit = true, c.Tokens.SpentAt, c.Tokens.SpentLimit
		tk.Highest = max(tk.Highest, c.Tokens.Highest)
		if gone := tk.Content - c.Tokens.Content; gone > 0 {
			tk.Content -= gone
			tk.Missing += gone
		}
	}
}

// NanosUntil is how long rate grains in a window of nanos take to bring want grains, of the first of which frac parts are
// there already.
func NanosUntil(want, frac, rate, nanos int64) int64 {
	if want <= 0 {
		return 0
	}
	hi, lo := bits.Mul64(uint64(want), uint64(nanos))
	lo, borrow := bits.Sub64(lo, uint64(frac), 0)
	hi -= borrow
	lo, carry := bits.Add64(lo, uint64(rate-1), 0)
	if hi += carry; hi >= uint64(rate) {
		return rule.MaxRefill
	}
	q, _ := bits.Div64(hi, lo, uint64(rate))
	return int64(min(q, uint64(rule.MaxRefill)))
}
