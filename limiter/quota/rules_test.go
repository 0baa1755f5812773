package quota_test

import (
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

func TestAdvance_WaitsForASlowerClock(t *testing.T) {
	s, id := newStoredQuotas(t, 1), monthOf("org", "key")
	s.spend(id, 30)
	want := s.book().Time
	s.now = s.now.Add(-10 * time.Minute)
	if s.spend(id, 30); s.book().Time != want {
		t.Errorf("the log's time is %d, want %d", s.book().Time, want)
	}
	s.wantFree(id, 40)
}

// A whole cluster has run with a date that was years ahead. What was spent then counts in the present window, which ends as usual.
func TestAdvance_FallsByYears(t *testing.T) {
	day := rule.Rule{Window: 86400, Algorithm: rule.SlidingWindow}
	for _, id := range []quota.ID{monthOf("org", "key"), rule.NewQuotaID("org", "p", day, nil)} {
		s := newStoredQuotas(t, 1)
		today := s.now
		s.now = today.AddDate(5, 0, 0)
		s.spend(id, 30)
		s.draw("b", id, 10)
		late := quota.Sync{Incarnation: 1, Number: 1, File: 1, At: s.now.UnixMilli()}
		late.Items = []quota.Item{{Quota: id, Limit: storedLimit, Dates: quota.DatesOf(id, late.At), Need: 5}}

		s.now = today
		s.apply(func(rules *quota.Rules) { succeed(rules.Sync("c", &late)) })
		if got := s.book().Time; got != today.UnixMilli() {
			t.Errorf("the log's time is %d, want %d", got, today.UnixMilli())
		}
		if a := s.allowance("c", id); a.Out != 0 {
			t.Errorf("an item with dates in the future got %+v", a)
		}
		s.wantFree(id, 60)
		s.item("b", id, 4, 0, true)
		s.wantFree(id, 66)
		s.nextMonth()
		s.wantFree(id, storedLimit)
	}
}
