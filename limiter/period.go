package limiter

import (
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// AdmittedAt returns a time in the calendar period that has just admitted the charges. That is now, except around a period's end,
// where the log's time may have selected the neighbouring period.
func AdmittedAt(charges []Charge, now time.Time) time.Time {
	const (
		quarter = 15 * 60 * 1000 // in every time zone, midnight is a multiple of this
		near    = 5000           // more than a request waits, and than healthy clocks differ
	)
	at := now.UnixMilli()
	boundary := (at + near) / quarter * quarter
	if at > boundary+near {
		return now
	}
	for i := range charges {
		c := &charges[i]
		ticket := rule.TicketOf(c)
		if !ticket.OfQuota() || !quota.HasPeriods(c.Quota) {
			continue
		}
		switch parts, part := quota.PartsOf(c.Quota, rule.CycleOf(c)), ticket.Charged-1; boundary {
		case parts.Begin(part):
			return time.UnixMilli(max(at, boundary))
		case parts.End(part):
			return time.UnixMilli(min(at, boundary-1))
		}
	}
	return now
}

// Overdue reports whether Settle or Refund came after the charge's calendar period had stopped waiting for it. The period has then
// stayed as it was: nothing was refunded, and what the request had not spent yet counts in the present period.
func Overdue(settled *Charge) bool { return rule.TicketOf(settled).Overdue }
