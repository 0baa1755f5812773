package window_test

import (
	"testing"

	"sluice/limiter/internal/ledger"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// The records of whole sliding windows count on, over further restarts, until they have left the window.
func TestRecords_OfWholeWindowsCountOn(t *testing.T) {
	t.Parallel()
	for _, how := range []int{sim.StartKeep, sim.StartResized} {
		s := sim.ClockSim(1, rule.Rule{Limit: 10, Window: 3600, Algorithm: rule.SlidingWindow})
		n, b := s.Nodes[0], ledger.NewBucket(s.Buckets[0].ID, s.Buckets[0].Rule)
		for age, used := range []int64{2500, 5000} {
			w := b.Open(b.Span.At(s.Now) - int64(age))
			w.Used = used
			w.Slot = n.Led.Records.Claim(b, w)
		}
		for _, step := range []struct{ minutes, want int }{{0, 2}, {44, 0}, {2, 5}, {17, 0}, {2, 5}} {
			s.Kill(n)
			s.Start(n, how)
			s.Advance(int64(step.minutes) * 60_000)
			s.Live(1)
			if got, _ := s.Ask(n, 10); got != step.want {
				t.Errorf("start %d, step %+v: %d admitted", how, step, got)
			}
		}
	}
}
