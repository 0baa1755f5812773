package quota_test

import (
	"errors"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// unused returns the command that the leader would propose now.
func (s *storedQuotas) unused(keepFrom time.Time) *quota.Prune {
	s.t.Helper()
	c := &quota.Prune{At: s.now.UnixMilli()}
	for key, value := range s.values {
		if err := c.Consider(s.book(), []byte(key), value, keepFrom.UnixMilli()); err != nil {
			s.t.Fatal(err)
		}
	}
	return c
}

func (s *storedQuotas) prune(c *quota.Prune, want int) {
	s.t.Helper()
	s.apply(func(rules *quota.Rules) {
		s.t.Helper()
		if got, err := rules.Prune(c); got != want || err != nil {
			s.t.Errorf("on %s, deleted %d, %v; want %d", s.now.Format(time.DateOnly), got, err, want)
		}
	})
}

func TestPrune_DeletesOnlyWhatHoldsNothing(t *testing.T) {
	t.Parallel()
	s := newStoredQuotas(t, 7)
	spent, debtor, held, lost := monthOf("o", "spent"), monthOf("o", "debtor"), monthOf("o", "held"), monthOf("o", "lost")
	s.spend(spent, 30)
	s.spend(debtor, 250)
	s.draw("b", held, 0)
	s.draw("c", lost, 5)
	s.apply(func(rules *quota.Rules) { rules.Remove("c") })

	// The debt takes all of February and half of March.
	for _, gone := range [][]quota.ID{nil, {spent, lost}, nil, {debtor}, nil} {
		if c := s.unused(time.Time{}); c.Len() != len(gone) {
			t.Errorf("on %s, the leader proposes %d, want %d", s.now.Format(time.DateOnly), c.Len(), len(gone))
		}
		// The state machine comes to the same result if the leader names all records.
		all := &quota.Prune{At: s.now.UnixMilli()}
		for _, id := range []quota.ID{spent, debtor, held, lost} {
			all.Records = append(all.Records, quota.Unused{Quota: id, Dates: quota.DatesOf(id, all.At)})
		}
		s.prune(all, len(gone))
		for _, id := range gone {
			if s.Get(quota.RecordKey(id)) != nil {
				t.Errorf("record %+v is still there", s.record(id))
			}
		}
		s.nextMonth()
	}
	s.wantRecords(held, 1)
	s.wantPeriods(spent, map[time.Month]quota.Period{time.January: servedUnits(30)})
	s.wantPeriods(debtor, map[time.Month]quota.Period{time.January: servedUnits(250)})
	s.wantPeriods(lost, map[time.Month]quota.Period{time.January: {Limit: storedLimit, InDoubt: 5}})

	s.item("b", held, 0, 0, true)
	s.prune(s.unused(time.Time{}), 1)
	if s.Get(quota.TenantKey(held.Tenant())) != nil {
		t.Error("a tenant without records is still there")
	}
}

func TestPrune_WaitsForTheLogsTime(t *testing.T) {
	t.Parallel()
	s, id := newStoredQuotas(t, 7), rule.NewQuotaID("o", "p", rule.Rule{Window: 86400, Algorithm: rule.SlidingWindow}, nil)
	s.spend(id, 30)
	s.now = s.now.Add(22 * time.Hour)
	s.prune(s.unused(time.Time{}), 0)

	ahead := s.copy()
	ahead.now = ahead.now.Add(3 * time.Hour)
	c := ahead.unused(time.Time{})
	s.prune(c, 0)
	s.wantFree(id, 70)
	ahead.prune(c, 1)

	s.apply(func(rules *quota.Rules) {
		if _, err := rules.Prune(&quota.Prune{Periods: make([]quota.PeriodID, quota.MaxItems+1)}); !errors.Is(err, quota.ErrInvalid) {
			t.Errorf("too many periods: %v", err)
		}
	})
}

func TestStatements_OutliveResetsAndDeletions(t *testing.T) {
	t.Parallel()
	s, id := newStoredQuotas(t, 7), monthOf("o", "s")
	s.spend(id, 60)
	s.apply(func(rules *quota.Rules) { rules.Reset(id) })
	s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(60)})
	s.prune(s.unused(time.Time{}), 1)
	s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(60)})

	// February pays for 30 of these units, but January has served them.
	s.spend(id, 130)
	s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(190)})
	s.nextMonth()
	s.spend(id, 10)
	s.wantFree(id, 60)
	s.draw("b", id, 4)
	s.apply(func(rules *quota.Rules) { rules.Remove("b") })
	february := quota.Period{Limit: storedLimit, Served: 10, InDoubt: 4}
	s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(190), time.February: february})

	// A period is kept for the retention from its end.
	end := time.Date(2027, 2, 1, 0, 0, 0, 0, time.UTC)
	s.prune(s.unused(end), 0)
	s.prune(s.unused(end.Add(time.Second)), 1)
	s.wantPeriods(id, map[time.Month]quota.Period{time.February: february})
}
