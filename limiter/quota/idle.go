package quota

import (
	"slices"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota/balance"
)

// A record changes only with a command, and the log's time moves only with commands. So on a quiet cluster, both can be several
// periods old. The rules in this file give such a record the bill that it would have with a request in every period.

// maxLag is how far the log's time may be held back before commands wait for it, in milliseconds.
const maxLag = 60 * 1000

// Lags reports whether the log's time is from before an outage, by a proposer's clock. now may be 0.
func (b *Book) Lags(now int64) bool { return b.Behind && now > b.Time+maxLag }

// lags reports whether a command must wait for the log's time. Otherwise it would count in a period that has ended.
func (s *Rules) lags(now int64) bool {
	return s.level >= DatesLevel && s.book.Lags(now) && s.off.Keeps(AwaitLogTime)
}

// presentDates returns whichever of d and b.Next is the refill's period at a time, or nil. d may be nil.
func (b *Balance) presentDates(now int64, d *RefillDates) *RefillDates {
	switch {
	case b.Refill.hasPeriod(d, now):
		return d
	case b.Refill.hasPeriod(&b.Next, now):
		return &b.Next
	}
	return nil
}

// lacksRefill reports whether a command with these dates must wait, because it cannot bring a refill that is due. Otherwise it would
// take other credits in the refill's place, or pay the refill's debt. b and d may be nil.
func (s *Rules) lacksRefill(b *Balance, d *RefillDates) bool {
	now := s.book.Time
	return s.level >= DatesLevel && b.RefillDue(now) && b.presentDates(now, d) == nil && s.off.Keeps(AwaitRefill)
}

// isOutdated reports whether a command for a balance needs other dates.
func (s *Rules) isOutdated(id ID, c *BalanceChange) bool {
	if s.level < DatesLevel {
		return false
	}
	if plan := c.NewRefill; plan != nil {
		otherPeriod := plan.Dates != nil && !plan.New.hasPeriod(plan.Dates, s.book.Time)
		continuesEnded := plan.Due != 0 && s.book.Time >= plan.OldUntil
		if otherPeriod || continuesEnded {
			return true
		}
	}
	// Create leaves an existing balance as it is, and does not know its refill.
	return s.lags(c.Now) || !c.Create && s.lacksRefill(read[Record](s, RecordKey(id)).Balance, c.Dates)
}

// costAwaitsRefill reports whether a hold's cost must wait for the dates of a refill. dates are as in HoldChange.
func (s *Rules) costAwaitsRefill(h *Hold, cost int64, dates []Item) bool {
	if s.level < DatesLevel || cost == 0 {
		return false
	}
	return slices.ContainsFunc(h.Parts, func(p HoldPart) bool {
		id := p.Item.Quota
		return IsBalance(id) && s.lacksRefill(read[Record](s, RecordKey(id)).Balance, itemFor(dates, id).Refill)
	})
}

// itemFor returns the item for a record, or the zero Item.
func itemFor(items []Item, id ID) Item {
	if i := slices.IndexFunc(items, func(it Item) bool { return it.Quota == id }); i >= 0 {
		return items[i]
	}
	return Item{}
}

// awaitsCosts reports whether units of a balance are set aside, whose costs may still come.
func (r *Record) awaitsCosts() bool {
	return len(r.Holds) > 0 || slices.ContainsFunc(r.Allowances, func(a Allowance) bool { return a.Out > 0 || a.SpansEras() })
}

// advance ends the grants that are due at a time, and adds the refills. It returns the new grants. d may be nil.
func (b *Balance) advance(now int64, d *RefillDates, awaitsCosts bool) (added []balance.Grant) {
	// A refill arrives when it is due, and not after the grants that have expired since. That order decides who pays a late cost.
	switch {
	case !b.CatchesUp || !b.RefillDue(now):
		b.Account.Expire(now)
	case b.Refill.hasPeriod(d, now):
		added = b.takeIdleRefills(now, d.From, awaitsCosts)
		b.Account.Expire(max(b.RefilledUntil, d.From))
	case awaitsCosts && d != nil && d.Until <= now: // a late item may bring a cost of the period that it names
		return b.advance(max(d.Until, b.RefilledUntil)-1, d, true)
	default: // the balance waits at the end of its period
		now = b.RefilledUntil - 1
	}
	if g, ok := b.takeRefill(now, d); ok {
		added = append(added, g)
	}
	b.Account.Expire(now)
	return added
}

// takeIdleRefills adds the refills of the periods between RefilledUntil and a later period's beginning, as far as they can pay
// anything. It returns them as one grant, or as two if costs may still come.
func (b *Balance) takeIdleRefills(now, until int64, awaitsCosts bool) (added []balance.Grant) {
	from, amount := b.RefilledUntil, b.Refill.Amount
	if !b.LacksNextRefill() {
		from = b.Next.From // after a new window or time zone, only the rest of the first period is due
	}
	mean := b.Refill.meanPeriod()
	periods := min((until-from+mean/2)/mean, balance.MaxTotal/amount) // rounded, so that it needs no time zones
	if periods <= 0 {
		return nil
	}
	add := func(units, expiresAt int64) {
		b.Account.Expire(b.RefilledUntil)
		b.RefilledUntil = expiresAt
		g := b.refillGrant(units, now)
		if units > 0 && b.Account.Add(g) {
			added = append(added, g)
		}
	}
	if !awaitsCosts {
		add(min(b.Account.Owed, periods*amount), until)
		return added
	}
	// The first refill that the debt does not use up pays a late cost before bought credits do. Its expiry begins a new era, so
	// the later refills pay only after those credits.
	first := min(b.Account.Owed/amount+1, periods)
	if first < periods {
		add(first*amount, from+first*mean)
		periods -= first
	}
	add(periods*amount, until)
	return added
}

// meanPeriod returns the mean length of the refill's periods, in milliseconds.
func (f Refill) meanPeriod() int64 {
	switch {
	case f.Window <= rule.MaxWindow:
		return f.Window * 1000
	case f.Month != 0:
		return calendar.Year.MeanSeconds() * 1000
	}
	return calendar.Window(f.Window).MeanSeconds() * 1000
}

// HasIdlePeriods reports whether a whole period may have passed without its refill. A cost of an old allowance could then go to
// that period's refill, and not to the present one.
func (b *Balance) HasIdlePeriods(now int64) bool {
	return b.CatchesUp && b.RefillDue(now) && !b.Refill.hasPeriod(&b.Next, now)
}
