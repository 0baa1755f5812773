package tokenbucket

import (
	"math/bits"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// trading reports whether a loan runs.
func trading(tk *table.Tokens) bool {
	return tk.Trade != nil && len(tk.Trade.In)+len(tk.Trade.Out) > 0
}

// lent and borrowed are the sums of the loans that run.
func lent(tk *table.Tokens) (sum int64) {
	if tk.Trade != nil {
		for i := range tk.Trade.Out {
			sum += tk.Trade.Out[i].Units
		}
	}
	return sum
}

func Borrowed(tk *table.Tokens) (sum int64) {
	if tk.Trade != nil {
		for i := range tk.Trade.In {
			sum += tk.Trade.In[i].Units
		}
	}
	return sum
}

// note takes account of a cap, which may have changed, after a change of the content.
func note(tk *table.Tokens, most int64) {
	if tk.Content >= most {
		tk.Content, tk.Frac = most, 0
	}
	room := most - tk.Content
	if room < tk.Room {
		tk.Filled += tk.Room - room
	}
	tk.Room = room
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
	note(tk, most)
}

// portion is this node's part of units under r, in grains: a whole number of them, so that a bucket smaller than the
// roster is held in parts that loans put together. An overflow cell gets what is certain whatever the order, and inherits
// nothing.
func (bs *Buckets) portion(b *table.Bucket, r *roster.RosterView, units int64, heir bool) (part int64) {
	if r.Self < 0 {
		return 0
	}
	if r.Holds == nil || !heir || b.Cell {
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

func (bs *Buckets) slotPortion(b *table.Bucket, r *roster.RosterView, slot int, units int64) int64 {
	n := int64(r.Size)
	q, rest := units*rule.Grains/n, units*rule.Grains%n
	if rest == 0 || b.Cell {
		return q
	}
	var place int
	if slot == r.Self {
		place = int(table.Order(bs.Table, b, r))
	} else {
		place = r.Rank(rule.LowHash(&b.ID), slot)
	}
	if int64(place) < rest {
		q++
	}
	return q
}

// least is the smallest part of units that any of the phase's rosters gives this node: 0 without a roster.
func (bs *Buckets) least(b *table.Bucket, p *roster.Phase, units int64) int64 {
	if len(p.Rosters) == 0 {
		return 0
	}
	part := bs.portion(b, &p.Rosters[0], units, p.Heir)
	for i := 1; i < len(p.Rosters); i++ {
		part = min(part, bs.portion(b, &p.Rosters[i], units, p.Heir))
	}
	return part
}

// most is what this node may hold in a phase, apart from what it borrowed: its part of the burst less what it lent.
func (bs *Buckets) most(b *table.Bucket, p *roster.Phase, limit, burst int64) int64 {
	if limit == 0 {
		return 0
	}
	return max(bs.least(b, p, burst)-lent(b.Tok), 0)
}

// reckon brings b up to the instant by rule, and returns this node's own cap. A reading of the clock that is older than what
// was acted on counts as that: no time is lived through twice.
func (bs *Buckets) reckon(b *table.Bucket, ps *roster.Phases, rl *rule.Rule, mono int64) (own int64) {
	if b.Tok == nil {
		tk := b.MakeTokens()
		tk.Birth, tk.Limit, tk.Burst, tk.Highest = bs.births.Add(1), rl.Limit, rl.Burst, rl.Burst
		// It may have been here before: a reading of the clock from then must not find it full.
		mono = max(mono, bs.Shards[rule.ShardOf(&b.ID)].ForgotMono)
		bs.fillUntouched(b, ps, mono)
		bs.adoptTokens(b, ps)
		bs.recall(b)
		tk.CountFrom = tk.At / wire.LevelNanos * wire.LevelNanos
	}
	tk := b.Tok
	now := max(mono, tk.At)
	limit, burst := rl.Limit, rl.Burst
	if b.Cell {
		// Its buckets' rules may differ. By the lowest it holds no more than each of them alone would.
		limit, burst = min(limit, tk.Limit), min(burst, tk.Burst)
	}
	// If the rule changed, the time of the change is unknown, so the content does not jump.
	bs.run(b, ps, now, min(limit, tk.Limit), min(burst, tk.Burst))
	if limit != tk.Limit || burst != tk.Burst {
		if burst >= tk.Burst {
			settle(tk)
		}
		if overdue(tk, b.Span.Nanos()) {
			tk.Spent = false
		}
		least := min(limit, tk.Limit)
		tk.Limit, tk.Burst = limit, burst
		tk.Highest = max(tk.Highest, burst)
		blur(tk, least, b.Span.Nanos())
		forgetCounts(tk)
		if !tk.Spent && !trading(tk) {
			tk.Highest = burst
			bs.fillUntouched(b, ps, now)
		}
		note(tk, bs.most(b, ps.At(now), limit, burst)+Borrowed(tk))
	}
	settle(tk)
	return bs.most(b, ps.At(now), limit, burst)
}

// inName reports whether b, just updated, counts under its name at t. After a reset it does not. If it has its first name back,
// it is empty: the spending in between stands under the other name.
func inName(bs *Buckets, v *roster.View, b *table.Bucket, t rule.Instant) bool {
	if v.Gens == nil {
		return true
	}
	g, ok := v.Gens.Names[b.ID]
	if !ok {
		return true
	}
	if v.Name(b.ID, b.Span.Window(), t.Millis) != b.ID {
		return false
	}
	if tk := b.Tok; tk.Generation < g.Number {
		tk.Generation = g.Number
		tk.Room += tk.Content
		tk.Content, tk.Frac = 0, 0
		missing(tk)
	}
	return true
}

// settle forgets that something was spent once it has all come back, by the greatest burst that there was.
func settle(tk *table.Tokens) {
	if tk.Spent && tk.Room == 0 && tk.Limit > 0 && tk.Burst == tk.Highest && !trading(tk) {
		tk.Spent = false
	}
}

// spend takes grains out.
func spend(tk *table.Tokens, grains int64) {
	tk.Content -= grains
	missing(tk)
}

// missing notes that something is missing now, because it was spent, or because a cap came back without what it had held.
func missing(tk *table.Tokens) { tk.Spent, tk.SpentAt, tk.SpentLimit = true, tk.At, max(tk.Limit, 1) }

// run lets b live from its last instant to now by limit and burst: through the ends of its loans, and through the phases
// of the rosters.
func (bs *Buckets) run(b *table.Bucket, ps *roster.Phases, now, limit, burst int64) {
	tk := b.Tok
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
		if tk.Trade != nil {
			to = nextEnd(tk.Trade, tk.At, to)
		}
		p := &ps.List[i]
		own, rate := bs.most(b, p, limit, burst), bs.least(b, p, limit)
		if next != nil {
			// When between the two the rosters changed is not known.
			own, rate = min(own, bs.most(b, next, limit, burst)), min(rate, bs.least(b, next, limit))
		}
		accrue(tk, to-tk.At, rate, b.Span.Nanos(), own+Borrowed(tk))
		tk.At = to
		if tk.Trade != nil && end(tk.Trade, to, bs.Off&rule.LeaseExpires != 0) {
			missing(tk)
		}
		if next != nil && to == next.Mono {
			i++
			continue
		}
		if to == now {
			break
		}
	}
	note(tk, bs.most(b, &ps.List[i], limit, burst)+Borrowed(tk))
	if bs.provesMore(ps, from, now) {
		bs.lift(b, ps, limit, burst)
	}
}

// nextEnd is the first end of a loan between at and to.
func nextEnd(tr *table.TokenTrade, at, to int64) int64 {
	for _, list := range [2][]table.Lease{tr.In, tr.Out} {
		for i := range list {
			if e := list[i].End; e > at && e < to {
				to = e
			}
		}
	}
	return to
}

// end drops the loans that are over at now, and reports whether one of them was this node's.
func end(tr *table.TokenTrade, now int64, noClip bool) (back bool) {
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
	tk := b.Tok
	first := &ps.List[0]
	tk.Content, tk.Frac, tk.At = 0, 0, first.Mono
	own := bs.most(b, first, tk.Limit, tk.Burst)
	if first.Full {
		tk.Content = own
	}
	tk.Room = own - tk.Content
	bs.run(b, ps, max(mono, first.Mono), tk.Limit, tk.Burst)
	if !bs.provesMore(ps, first.Mono, tk.At) { // otherwise run has done it
		bs.lift(b, ps, tk.Limit, tk.Burst)
	}
}

// overdue reports whether nothing was spent for long enough to refill the greatest recent burst. Less may have accrued in fact,
// if lower rules were in force for a while.
func overdue(tk *table.Tokens, nanos int64) bool {
	if tk.Due != 0 {
		return tk.Spent && tk.At >= tk.Due
	}
	return tk.Spent && !trading(tk) && tk.At-tk.SpentAt >= NanosUntil(tk.Highest*rule.Grains, 0, tk.SpentLimit*rule.Grains, nanos)
}

// adoptTokens charges a new bucket with what its overflow cell has spent.
func (bs *Buckets) adoptTokens(b *table.Bucket, ps *roster.Phases) {
	c := bs.Shards[rule.ShardOf(&b.ID)].Cells[rule.OverflowID(&b.ID, b.Span, b.Alg)]
	if b.Cell || c == nil || c.Tok == nil || bs.Off&rule.AdoptOverflow != 0 {
		return
	}
	bs.run(c, ps, max(b.Tok.At, c.Tok.At), c.Tok.Limit, c.Tok.Burst)
	if tk := b.Tok; c.Tok.Spent && !overdue(c.Tok, b.Span.Nanos()) {
		tk.Spent, tk.SpentAt, tk.SpentLimit = true, c.Tok.SpentAt, c.Tok.SpentLimit
		tk.Highest = max(tk.Highest, c.Tok.Highest)
		if gone := tk.Content - c.Tok.Content; gone > 0 {
			tk.Content -= gone
			tk.Room += gone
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
