package quota_test

import (
	"encoding/binary"
	"testing"
	"time"

	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// upgraded returns a state whose level has just risen. Nodes a and b have divided the limits.
func upgraded(t *testing.T) *storedQuotas {
	s, nodes := newStoredQuotas(t, 7), []string{"a", "b"}
	s.apply(func(rules *quota.Rules) {
		rules.BeginUpgrade(s.now.UnixMilli()+10_000, []quota.Roster{{Nodes: nodes}}, nodes, nil)
	})
	return s
}

func (s *storedQuotas) report(node string, reports ...quota.Report) {
	s.t.Helper()
	for i := range reports {
		if size := len(quota.Encode(reports[i])); size > 48<<10 {
			s.t.Fatalf("part %d has %d bytes", i, size)
		}
		s.apply(func(rules *quota.Rules) {
			if err := rules.Report(node, &reports[i]); err != nil {
				s.t.Fatal(err)
			}
		})
	}
}

// adopt sends an item that names the bucket, and returns the record.
func (s *storedQuotas) adopt(id quota.ID, bucket rule.BucketID) *quota.Record {
	s.t.Helper()
	s.sync("a", quota.Sync{Items: []quota.Item{{Quota: id, Bucket: bucket, Limit: storedLimit, Dates: quota.DatesOf(id, s.now.UnixMilli()), Close: true}}})
	return s.record(id)
}

func (s *storedQuotas) month(id quota.ID) (rule.Grid, int64) {
	rl := id.Rule(storedLimit)
	return rule.GridOf(&rl), rule.GridOf(&rl).At(s.now.UnixMilli())
}

// All buckets here have the same page, so the page comes in many pieces.
func TestReport_RepeatedAndRestarted(t *testing.T) {
	t.Parallel()
	s, id := upgraded(t), monthOf("o", "s")
	g, part := s.month(id)
	bucketOf := func(i uint32) (b rule.BucketID) {
		binary.BigEndian.PutUint32(b[1:], i)
		return b
	}
	const buckets = 5000
	reports := func(incarnation uint64, used int64) []quota.Report {
		b := new(quota.ReportBuilder)
		for i := range uint32(buckets) {
			b.Add(0, bucketOf(i+1), false, g, []quota.Count{{Part: part, Used: used}})
		}
		return b.Reports(incarnation, nil, 0)
	}
	first, second := reports(1, 7), reports(2, 9)
	s.report("b", new(quota.ReportBuilder).Reports(1, nil, 0)...)
	s.report("a", first[0], first[1], second[1], second[0], first[0], first[len(first)-1], second[len(second)-1])
	if r := s.adopt(id, bucketOf(1)); r.Spent != nil || r.Adoption.Reserved != 50 {
		t.Errorf("before the report is whole: %+v", r)
	}
	for _, r := range second {
		s.report("a", r, r, first[2])
	}
	s.report("a", reports(3, 11)...)
	for _, i := range []uint32{1, buckets / 2, buckets} {
		if r := s.adopt(monthOf("o", string(rune(i))), bucketOf(i)); len(r.Spent) != 1 || r.Spent[0] != 9 || r.Adoption.Reserved != 0 {
			t.Errorf("bucket %d: %+v, want 9 spent", i, r)
		}
	}
	for key, value := range s.values {
		if err := quota.Check([]byte(key), value); err != nil {
			t.Errorf("%q: %v", key, err)
		}
	}
}

// Records of level 1 have no separate count of loans: the lender's used units include them.
func TestAdopt_LoanOfTheFirstReleaseCountsOnce(t *testing.T) {
	t.Parallel()
	s, id, bucket := upgraded(t), monthOf("o", "s"), rule.BucketID{1, 2, 3}
	g, part := s.month(id)
	for node, count := range map[string]quota.Count{"a": {Part: part, Used: 60, Lent: -25}, "b": {Part: part, Used: 25}} {
		b := new(quota.ReportBuilder)
		b.Add(0, bucket, false, g, []quota.Count{count})
		s.report(node, b.Reports(1, nil, 0)...)
	}
	s.adopt(id, bucket)
	s.wantFree(id, 40)
	s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(60)})
}

// If the record were deleted, a new one would take over the debt again, and pay it at another limit.
func TestAdopt_RecordOfAPaidDebtStaysUntilTheUpgradeEnds(t *testing.T) {
	t.Parallel()
	s, id, bucket := upgraded(t), monthOf("o", "s"), rule.BucketID{1, 2, 3}
	g, part := s.month(id)
	b := new(quota.ReportBuilder)
	b.Add(0, bucket, false, g, []quota.Count{{Part: part, Used: 10}})
	b.AddDebt(&rule.Charge{Bucket: bucket, Rule: id.Rule(10), Cost: 40}, s.now.UnixMilli())
	s.report("a", b.Reports(1, nil, 0)...)
	s.report("b", new(quota.ReportBuilder).Reports(1, nil, 0)...)
	s.adopt(id, bucket)
	s.wantPeriods(id, map[time.Month]quota.Period{time.January: servedUnits(50)})
	for month, deleted := range []int{0, 0, 0, 0, 0, 0, 0, 1} {
		s.nextMonth()
		s.sync("a", quota.Sync{})
		if s.prune(s.unused(time.Time{}), deleted); t.Failed() {
			t.Fatalf("after %d months", month+1)
		}
	}
}

// The share of the removed node matters for a year, but the other node's counts end with the month.
func TestReport_PagesEndWithTheirCounts(t *testing.T) {
	t.Parallel()
	s, id, b := upgraded(t), monthOf("o", "s"), new(quota.ReportBuilder)
	g, part := s.month(id)
	b.Add(0, rule.BucketID{1}, false, g, []quota.Count{{Part: part, Used: 10}})
	s.report("a", b.Reports(1, nil, 0)...)
	s.apply(func(rules *quota.Rules) { rules.Remove("b") })
	for _, want := range []int{1, 0} {
		s.sync("a", quota.Sync{})
		pages := 0
		for key := range s.values {
			pages += pick(key[0] == quota.PagePrefix, 1, 0)
		}
		if pages != want || s.Get(quota.UpgradeKey()) == nil {
			t.Errorf("%d pages, want %d; book %+v", pages, want, s.book())
		}
		s.nextMonth()
	}
}

func FuzzReport(f *testing.F) {
	id, bucket, b := monthOf("o", "s"), rule.BucketID{1}, new(quota.ReportBuilder)
	rl := id.Rule(storedLimit)
	b.Add(0, bucket, false, rule.GridOf(&rl), []quota.Count{{Part: 684, Used: 3, Lent: -1}})
	b.AddDebt(&rule.Charge{Bucket: bucket, Rule: rl, Cost: 400}, 1_790_000_000_000)
	f.Add(b.Reports(1, nil, 0)[0].Pieces[0].Data)
	f.Fuzz(func(t *testing.T, data []byte) {
		s := upgraded(t)
		var err error
		s.apply(func(rules *quota.Rules) {
			err = rules.Report("a", &quota.Report{Incarnation: 1, Last: true, Pieces: []quota.Piece{{Data: data}}})
		})
		if r := s.adopt(id, bucket); err != nil && r.Spent != nil || r.Owed < 0 || r.Adoption.Reserved < 0 {
			t.Errorf("after %v: %+v", err, r)
		}
	})
}
