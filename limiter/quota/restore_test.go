package quota_test

import (
	"bytes"
	"maps"
	"slices"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// backUp returns the state after a recount that these nodes have answered.
func (s *storedQuotas) backUp(answering ...string) *storedQuotas {
	s.t.Helper()
	s.sync("a", quota.Sync{Recount: true})
	for _, node := range answering {
		s.sync(node, quota.Sync{Counted: s.book().Recount})
	}
	return s.copy()
}

// restore merges a backup into s, and checks that the result is in order and readable.
func (s *storedQuotas) restore(from *storedQuotas) {
	s.t.Helper()
	keys, result := maps.Clone(s.values), map[string][]byte{}
	maps.Copy(keys, from.values)
	var last []byte
	m := quota.Merge{TakenAt: from.now.UnixMilli(), Put: func(key, value []byte) error {
		if bytes.Compare(key, last) <= 0 {
			s.t.Errorf("key %q follows %q", key, last)
		}
		last, result[string(key)] = key, value
		return quota.Check(key, value)
	}}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if err := m.Add([]byte(key), s.values[key], from.values[key]); err != nil {
			s.t.Fatal(err)
		}
	}
	if err := m.End(); err != nil {
		s.t.Fatal(err)
	}
	s.values = result
}

func TestMerge_OwnBackupChangesNothing(t *testing.T) {
	t.Parallel()
	s, reset, later := newStoredQuotas(t, 7), monthOf("o", "reset"), monthOf("o", "later")
	s.spend(reset, 100)
	old := s.backUp("a")
	s.apply(func(rules *quota.Rules) { rules.Reset(reset) })
	s.spend(later, 10)
	want := maps.Clone(s.values)
	for name, from := range map[string]*storedQuotas{"its own backup": old, "a backup without quotas": newStoredQuotas(t, 8)} {
		if s.restore(from); !maps.EqualFunc(s.values, want, bytes.Equal) {
			t.Errorf("%s has changed the state", name)
		}
	}
}

func TestMerge_AddsAnotherClustersCounts(t *testing.T) {
	t.Parallel()
	from, s := newStoredQuotas(t, 7), newStoredQuotas(t, 8)
	both, debtor, here, other := monthOf("o", "both"), monthOf("o", "debtor"), monthOf("o", "here"), monthOf("p", "there")
	from.spend(both, 40)
	from.spend(debtor, 350)
	from.spend(other, 100)
	s.spend(here, 5)
	s.spend(both, 10)
	s.draw("b", both, 3)
	holders, allowance := s.book().Holders, s.allowance("b", both)
	from.now = from.now.Add(time.Minute)
	s.restore(from.backUp("a"))

	if b := s.book(); b.ID != 8 || b.Counter <= from.book().Counter || b.Time != from.now.UnixMilli() || !slices.Equal(b.Holders, holders) {
		t.Errorf("book %+v", b)
	}
	if got := s.allowance("b", both); got != allowance {
		t.Errorf("allowance %+v, want %+v", got, allowance)
	}
	s.now = from.now
	s.item("b", both, 2, 0, true)
	for id, free := range map[quota.ID]int64{both: 48, debtor: 0, here: 95, other: 0} {
		s.wantFree(id, free)
	}
	s.wantRecords(both, 3)
	s.wantRecords(other, 1)
	s.wantPeriods(both, map[time.Month]quota.Period{time.January: servedUnits(52)})
	s.now = s.now.AddDate(0, 3, 0)
	s.wantFree(debtor, 50)
}

func TestMerge_LosesAllowancesThatWereNotCounted(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		answering []string
		age       time.Duration
		inDoubt   int64
	}{
		"all answer":     {[]string{"a", "b"}, time.Second, 0},
		"one is silent":  {[]string{"a"}, 3 * time.Second, 2},
		"an old recount": {[]string{"a", "b"}, time.Minute, 3},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			from, s, id := newStoredQuotas(t, 7), newStoredQuotas(t, 8), monthOf("o", "s")
			from.spend(id, 40)
			from.draw("a", id, 1)
			from.draw("b", id, 2)
			from = from.backUp(test.answering...)
			from.now = from.now.Add(test.age)
			s.restore(from) // s has no Book yet
			s.wantFree(id, 60-test.inDoubt)
			s.wantPeriods(id, map[time.Month]quota.Period{time.January: {Limit: storedLimit, Served: 40, InDoubt: test.inDoubt}})
			explained := int64(0)
			for _, l := range s.record(id).Losses {
				if slices.ContainsFunc(s.book().Lost, func(h quota.LostHolder) bool { return h.ID == l.Holder && h.Cause == quota.CauseRestored }) {
					explained += l.Units
				}
			}
			if s.sync("a", quota.Sync{}); explained != test.inDoubt || s.book().ID != 8 {
				t.Errorf("%d units are explained, want %d: %+v, %+v", explained, test.inDoubt, s.record(id), s.book())
			}
		})
	}
}

func TestMerge_LosesWhatAnUpgradeHasReserved(t *testing.T) {
	t.Parallel()
	from, s, id := newStoredQuotas(t, 7), newStoredQuotas(t, 8), monthOf("o", "s")
	from.spend(id, 10)
	r := from.record(id)
	r.Adoption = quota.Adoption{Part: r.Part, Reserved: 34}
	from.Put(quota.RecordKey(id), quota.Encode(r))
	s.restore(from.backUp("a"))
	s.wantFree(id, 56)
	s.nextMonth()
	s.wantFree(id, storedLimit)
}

func TestMerge_IgnoresWhatWasReservedForFinishedReports(t *testing.T) {
	t.Parallel()
	from, s, id := upgraded(t), newStoredQuotas(t, 8), monthOf("o", "s")
	if r := from.adopt(id, rule.BucketID{1}); r.Adoption.Reserved != storedLimit {
		t.Fatalf("before the reports: %+v", r)
	}
	for _, node := range []string{"a", "b"} {
		from.report(node, new(quota.ReportBuilder).Reports(1, nil, 0)...)
	}
	s.restore(from.backUp("a"))
	s.wantFree(id, storedLimit)
}

func TestMerge_AlignsWindows(t *testing.T) {
	t.Parallel()
	from, s := newStoredQuotas(t, 7), newStoredQuotas(t, 8)
	month, sliding := monthOf("o", "s"), rule.NewQuotaID("o", "p", rule.Rule{Window: 86400, Algorithm: rule.SlidingWindow}, nil)
	from.now = time.Date(2027, 1, 31, 18, 0, 0, 0, time.UTC)
	from.spend(month, 120)
	from.spend(sliding, 40)
	s.now = from.now.Add(12 * time.Hour)
	s.spend(month, 10)
	s.spend(sliding, 10)
	s.restore(from.backUp("a"))
	s.wantFree(month, 70)
	s.wantPeriods(month, map[time.Month]quota.Period{time.January: servedUnits(120), time.February: servedUnits(10)})
	s.wantFree(sliding, 50)
	s.now = s.now.Add(14 * time.Hour)
	s.wantFree(sliding, 90)
}

func TestMerge_CountsAnOriginOnce(t *testing.T) {
	t.Parallel()
	from, s, id, debtor := newStoredQuotas(t, 7), newStoredQuotas(t, 8), monthOf("o", "s"), monthOf("o", "debtor")
	want := func(s *storedQuotas, spent int64) {
		t.Helper()
		s.wantFree(id, storedLimit-spent)
		s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(spent)})
		s.wantRecords(id, 2)
	}
	from.spend(id, 20)
	from.spend(debtor, 250)
	first := from.backUp("a")
	s.spend(id, 5)
	for range 3 {
		s.restore(first)
		want(s, 25)
	}
	from.spend(id, 20)
	s.restore(from.backUp("a"))
	want(s, 40)

	// The way back, and a third cluster with the same origin.
	s.spend(id, 10)
	from.restore(s.backUp("a"))
	want(from, 50)
	third := newStoredQuotas(t, 9)
	third.restore(first)
	third.restore(s.backUp("a"))
	want(third, 50)

	// In February, one record is deleted and the other has paid a part of its debt. The old backup brings neither back.
	s.nextMonth()
	s.spend(debtor, 0)
	s.prune(s.unused(time.Time{}), 1)
	s.restore(first)
	s.wantFree(id, storedLimit)
	s.spend(id, 1)
	s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(50), time.February: servedUnits(1)})
	s.nextMonth()
	s.wantFree(debtor, 50)
}
