package limiter

import (
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

func TestAdmittedAt_LiesInTheAdmittingPeriod(t *testing.T) {
	t.Parallel()
	for _, zone := range []string{"UTC", "Asia/Kathmandu", "America/St_Johns"} {
		month, _ := calendar.New("month", zone, 0)
		charges := []Charge{{}, {Rule: Rule{Algorithm: FixedWindow, Window: int64(month), Limit: 10}}}
		c := &charges[1]
		c.Quota = rule.NewQuotaID("org", "month", c.Rule, nil)
		dates := quota.DatesOf(c.Quota, time.Date(2027, time.March, 10, 0, 0, 0, 0, time.UTC).UnixMilli())
		*rule.TicketOf(c) = rule.Ticket{Charged: dates.Part + 1, Since: 1}
		for _, midnight := range []int64{dates.Begin, dates.Begin + rule.DayMillis, dates.End} {
			for now := midnight - 2000; now <= midnight+2000; now += 250 {
				if got, want := AdmittedAt(charges, time.UnixMilli(now)).UnixMilli(), min(max(now, dates.Begin), dates.End-1); got != want {
					t.Errorf("%s, at %d: got %d, want %d", zone, now, got, want)
				}
			}
		}
	}
}
