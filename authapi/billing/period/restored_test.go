package period

import (
	"testing"
	"time"

	"sluice/limiter"
	"sluice/limiter/calendar"
	"sluice/limiter/quota"
)

// A restore has taken back the owner's billing day, and the quota's record was deleted at the end of its period.
func TestSchedule_GoesOnFromTheCycleOfAClosedPeriod(t *testing.T) {
	day := func(month time.Month, day int) time.Time { return time.Date(2027, month, day, 0, 0, 0, 0, time.UTC) }
	billing, _ := calendar.NewBilling(15, "")
	s := schedule{cycle: calendar.Cycle{Window: calendar.Month}}
	moved := s.cycle.Change(billing.Window(calendar.Month), day(3, 10).Unix(), 0) // until 15 March
	id := limiter.QuotaOf("org", "month", limiter.Rule{Limit: 9, Window: int64(calendar.Month), Algorithm: limiter.FixedWindow}, []byte("acme"))
	closed := quota.Statement{PeriodID: quota.PeriodID{Quota: id, Part: moved.Number}, Period: quota.Period{Served: 5, Cycle: moved}}

	s.add(&quota.History{Quota: id, Book: new(quota.Book), Record: new(quota.Record), Statements: []quota.Statement{closed}}, 0, day(3, 20))
	if next := s.cycle.Change(moved.Window, day(3, 20).Unix(), s.usedUntil); next.Number != closed.Part+1 || next.From != day(3, 15).Unix() {
		t.Errorf("after the period %d comes %+v", closed.Part, next)
	}
}
