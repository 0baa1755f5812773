package quota

import (
	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
)

// Proposers compute the dates of refills with this file. It reads the table of time zones, so the state machine must not use it.

// Period returns "day", "week", "month" or "year". It returns "" if f has no calendar window.
func (f Refill) Period() string {
	switch w := calendar.Window(f.Window); {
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
	span := rule.SpanOf(f.Window)
	first, count := span.At(at), int64(1)
	if f.Month != 0 {
		first, count = first-(first+13-f.Month)%12, 12
	}
	return &RefillDates{Window: f.Window, Month: f.Month, From: span.End(first - 1), Until: span.End(first + count - 1)}
}

// PlanRefill returns the change that gives b the refill f at a time. billing is that of the balance's owner. If f.Month is set,
// PlanRefill chooses the month. If the result's New equals its Old, there is nothing to change.
//
// A new billing day or time zone moves the end of the running period, as for a quota that is in use.
func (b *Balance) PlanRefill(f Refill, billing calendar.Billing, now int64) *RefillChange {
	b = b.copyAt(now)
	c := &RefillChange{Old: b.Refill, OldUntil: b.RefilledUntil, Until: b.RefilledUntil}
	if f.Amount == 0 {
		return c
	}
	last := b.lastRefill()
	continues := now < c.Until && last.Refill.Period() == f.Period()
	if f.Period() == "year" && f.Month == 0 && (f.OfOwner && billing.AnchorDay() != 0 || continues && last.Refill.Month != 0) {
		months, _ := calendar.New("month", calendar.Window(f.Window).TimeZone(), 0)
		f.Window, f.Month = int64(months), 1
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
		old := calendar.Cycle{Window: calendar.Window(last.Refill.Window), Until: c.Until / 1000, Due: last.Due / 1000}
		moved := old.Change(w, now/1000, rule.Forever)
		c.Until, c.Due = moved.Until*1000, moved.Due*1000
	case b.Refill.Amount == 0 && last.Refill.Period() != f.Period():
		c.Until = 0 // a new subscription does not wait for the end of a cancelled one
	}
	if f.Month != 0 {
		begin := now
		if now < c.Until {
			begin = c.Until + rule.DayMillis/2
		}
		f.Month = w.At(begin/1000)%12 + 1
	}
	c.New, c.Dates = f, f.Dates(now)
	return c
}

// Upkeep returns the command that a balance needs although no request has come, or nil. The refill may have to follow the owner's
// billing, or an expiry may have to cause a Low.
func (b *Balance) Upkeep(billing calendar.Billing, now int64) *BalanceChange {
	c := &BalanceChange{Name: b.Name, Dates: b.Refill.Dates(now)}
	if b.Refill.OfOwner {
		if plan := b.PlanRefill(b.Refill, billing, now); plan.New.Window != plan.Old.Window {
			c.NewRefill = plan
			return c
		}
	}
	if now >= b.Account.NextExpiry() && b.AccountAt(now).Left() <= b.LowAt {
		return c
	}
	return nil
}
