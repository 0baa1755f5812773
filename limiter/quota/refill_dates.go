package quota

import (
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
)

// Proposers compute the dates of refills with this file. It reads the table of time zones, so the state machine must not use it.

// Period returns "day", "week", "month" or "year". It returns "" if f has no calendar window.
func (f Refill) Period() string {
	w := calendar.Window(f.Window)
	switch {
	case !w.Valid():
		return ""
	case f.Month != 0:
		return "year"
	default:
		return w.Period()
	}
}

// Dates returns the period that contains a time, or nil if f is zero.
func (f Refill) Dates(at int64) *RefillDates {
	if !rule.ValidWindow(f.Window) {
		return nil
	}
	// The period consists of count windows, and first is the number of the first one.
	span := rule.SpanOf(f.Window)
	first := span.At(at)
	count := int64(1)
	if f.Month != 0 {
		monthsIntoYear := (first + 13 - f.Month) % 12 // the number of a January is a multiple of 12
		first -= monthsIntoYear
		count = 12
	}
	return &RefillDates{Window: f.Window, Month: f.Month, From: span.End(first - 1), Until: span.End(first + count - 1)}
}

// PlanRefill returns the change that gives b the refill f at a time. billing is that of the balance's owner. If f.Month is set,
// PlanRefill chooses the month. If the result's New equals its Old, there is nothing to change.
//
// A new billing day or time zone moves the end of the running period, as for a quota that is in use.
func (b *Balance) PlanRefill(f Refill, billing calendar.Billing, now int64) *RefillChange {
	b = b.copyAt(now, false) // the command will first bring a refill that is due, and must not be Stale for that
	c := &RefillChange{Old: b.Refill, OldUntil: b.RefilledUntil, Until: b.RefilledUntil}
	if f.Amount == 0 {
		return c // a cancellation keeps Until, so subscribing again brings no second refill in this period
	}
	last := b.lastRefill()
	continues := now < c.Until && last.Refill.Period() == f.Period()
	if f.Period() == "year" && f.Month == 0 {
		// A yearly window begins on 1 January. A year that begins on a billing day is twelve monthly windows instead.
		hasBillingDay := f.OfOwner && billing.AnchorDay() != 0
		continuesInMonths := continues && last.Refill.Month != 0
		if hasBillingDay || continuesInMonths {
			months, _ := calendar.New("month", calendar.Window(f.Window).TimeZone(), 0)
			f.Window = int64(months)
			f.Month = 1 // the true month is chosen below
		}
	}
	w := calendar.Window(f.Window)
	if f.OfOwner {
		plain, _ := calendar.New(w.Period(), "", 0)
		w = billing.Window(plain)
		f.Window = int64(w)
	}
	switch {
	case continues && f.Window == last.Refill.Window:
		c.Due = last.Due
	case continues:
		// The running period counts as used, so it is extended. Otherwise a new billing day could bring the next refill early.
		old := calendar.Cycle{Window: calendar.Window(last.Refill.Window), Until: c.Until / 1000, Due: last.Due / 1000}
		moved := old.Change(w, now/1000, rule.Forever)
		c.Until = moved.Until * 1000
		c.Due = moved.Due * 1000
	case b.Refill.Amount == 0 && last.Refill.Period() != f.Period():
		c.Until = 0 // a new subscription does not wait for the end of a cancelled one
	}
	if f.Month != 0 {
		// The year begins with the month of the next refill.
		begin := now
		if now < c.Until {
			begin = c.Until + rule.DayMillis/2 // at noon, because midnight can differ between the old and the new calendar
		}
		f.Month = w.At(begin/1000)%12 + 1
	}
	c.New = f
	c.Dates = f.Dates(now)
	return c
}

// Upkeep returns the command that a balance needs although no request has come, or nil. The refill may have to follow the owner's
// billing, or an expiry may have to cause a Low. [Proposer.DateBalance] completes the command.
func (b *Balance) Upkeep(billing calendar.Billing, now int64) *BalanceChange {
	c := new(BalanceChange)
	if b.Refill.OfOwner {
		plan := b.PlanRefill(b.Refill, billing, now)
		if plan.New.Window != plan.Old.Window {
			c.NewRefill = plan
			return c
		}
	}
	if now >= b.Account.NextExpiry() && b.AccountAt(now).Left() <= b.LowAt {
		return c // asks for nothing, but every command ends the grants that are due
	}
	return nil
}
