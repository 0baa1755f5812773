package quota_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/quota"
)

// storedQuotas is one cluster's replicated state, with commands that a test writes by hand.
type storedQuotas struct {
	t      *testing.T
	values map[string][]byte
	now    time.Time
	files  uint64 // the ID of every node's file, and so of the Book
	syncs  uint64
}

const storedLimit = 100

func newStoredQuotas(t *testing.T, id uint64) *storedQuotas {
	return &storedQuotas{t: t, values: map[string][]byte{}, now: time.Date(2027, 1, 15, 12, 0, 0, 0, time.UTC), files: id}
}

func monthOf(tenant, subject string) quota.ID {
	return rule.NewQuotaID(tenant, "p", rule.Rule{Window: int64(calendar.Month), Algorithm: rule.FixedWindow}, []byte(subject))
}

func (s *storedQuotas) Get(key []byte) []byte { return s.values[string(key)] }
func (s *storedQuotas) Put(key, value []byte) { s.values[string(key)] = value }
func (s *storedQuotas) Delete(key []byte)     { delete(s.values, string(key)) }

func storedValue[T any](s *storedQuotas, key []byte) *T {
	s.t.Helper()
	v, err := quota.Decode[T](s.Get(key))
	if err != nil {
		s.t.Fatal(err)
	}
	return v
}

func (s *storedQuotas) book() *quota.Book { return storedValue[quota.Book](s, quota.BookKey()) }

func (s *storedQuotas) record(id quota.ID) *quota.Record {
	return storedValue[quota.Record](s, quota.RecordKey(id))
}

func (s *storedQuotas) apply(command func(*quota.Rules)) {
	s.t.Helper()
	rules := quota.Open(s, 0)
	rules.Advance(s.now.UnixMilli(), rule.Forever)
	command(rules)
	if err := rules.Close(); err != nil {
		s.t.Fatal(err)
	}
}

func (s *storedQuotas) sync(node string, c quota.Sync) {
	s.t.Helper()
	s.syncs++
	c.Incarnation, c.Number, c.File, c.At = 1, s.syncs, s.files, s.now.UnixMilli()
	s.apply(func(rules *quota.Rules) {
		if err := rules.Sync(node, &c); err != nil {
			s.t.Fatal(err)
		}
	})
}

// allowance returns a node's allowance, or a zero one.
func (s *storedQuotas) allowance(node string, id quota.ID) quota.Allowance {
	h := s.book().Holder(node)
	for _, a := range s.record(id).Allowances {
		if h != nil && a.Holder == h.ID {
			return a
		}
	}
	return quota.Allowance{}
}

// item reports that a node has spent more units, returns the rest of its allowance, and draws need units. It returns what the node got.
func (s *storedQuotas) item(node string, id quota.ID, spent, need int64, closes bool) int64 {
	s.t.Helper()
	a := s.allowance(node, id)
	s.sync(node, quota.Sync{Items: []quota.Item{{
		Quota: id, Limit: storedLimit, Dates: quota.DatesOf(id, s.now.UnixMilli()),
		Allowance: a.ID, Spent: a.Spent + spent, Need: need, Close: closes,
	}}})
	return s.allowance(node, id).Out
}

func (s *storedQuotas) draw(node string, id quota.ID, units int64) int64 {
	s.t.Helper()
	return s.item(node, id, 0, units, false)
}

// spend books units, even beyond the limit, and leaves no allowance.
func (s *storedQuotas) spend(id quota.ID, units int64) {
	s.t.Helper()
	s.draw("a", id, units)
	s.item("a", id, units, 0, true)
}

// copy returns the state as it is now.
func (s *storedQuotas) copy() *storedQuotas {
	c := *s
	c.values = maps.Clone(s.values)
	return &c
}

// wantFree checks how many units a further node would get.
func (s *storedQuotas) wantFree(id quota.ID, want int64) {
	s.t.Helper()
	if got := s.copy().draw("further", id, storedLimit); got != want {
		s.t.Errorf("on %s, %d units are free, want %d: %+v", s.now.Format(time.DateOnly), got, want, s.record(id))
	}
}

// wantPeriods checks all periods of a quota. Each has the month of its beginning.
func (s *storedQuotas) wantPeriods(id quota.ID, want map[time.Month]quota.Period) {
	s.t.Helper()
	var stored []quota.Statement
	for _, key := range slices.Sorted(maps.Keys(s.values)) {
		if prefix := string(quota.PeriodsOf(id)); len(key) > len(prefix) && key[:len(prefix)] == prefix {
			statement, err := quota.DecodeStatement([]byte(key), s.values[key])
			if err != nil {
				s.t.Fatal(err)
			}
			stored = append(stored, statement)
		}
	}
	list, got := s.record(id).Statements(id, s.book(), stored), map[time.Month]quota.Period{}
	for _, statement := range list {
		from, _ := statement.Bounds()
		got[time.UnixMilli(from).UTC().Month()] = statement.Period
	}
	if len(list) != len(want) || !maps.Equal(got, want) {
		s.t.Errorf("periods %+v, want %+v", got, want)
	}
}

func (s *storedQuotas) wantRecords(id quota.ID, want int64) {
	s.t.Helper()
	if got := storedValue[quota.Tenant](s, quota.TenantKey(id.Tenant())).Records; got != want {
		s.t.Errorf("the tenant has %d records, want %d", got, want)
	}
}

func (s *storedQuotas) nextMonth() { s.now = s.now.AddDate(0, 1, 0) }

// servedUnits is a period without doubt.
func servedUnits(units int64) quota.Period { return quota.Period{Limit: storedLimit, Served: units} }
