package window_test

import (
	"testing"
	"time"

	"sluice/limiter/calendar"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// A decision in a calendar window allocates nothing, and the window ends at the zone's midnight.
func TestCalendar_Decision(t *testing.T) { // not parallel: it counts allocations
	w, _ := calendar.New("month", "Europe/Berlin", 31)
	rl := rule.Rule{Limit: 1e6, Window: int64(w), Algorithm: rule.FixedWindow}
	s := sim.New(1, sim.SimOptions{Nodes: 1, Slots: 8, Full: table.UnpackedPerShard, Buckets: []sim.SimBucket{{ID: rule.BucketID{}, Rule: rl}}})
	n, r := s.Nodes[0], s.One(0)
	var out wire.Outbox
	take := func() { n.Led.Take(s.Instant(n), r.Charges, r.Verdicts, nil, &out) }
	for range 10 {
		take()
	}
	allocs, v := testing.AllocsPerRun(100, take), &r.Verdicts[0]
	if end := time.Date(2023, 11, 29, 23, 0, 0, 0, time.UTC); allocs > 0 && !sim.RaceEnabled || v.Outcome != rule.Admitted || v.ResetAt != end.Unix() {
		t.Errorf("got %+v with %v allocations, want an end at %v", v, allocs, end)
	}
}
