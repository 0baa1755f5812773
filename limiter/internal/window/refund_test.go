package window_test

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// A sign-in is charged first, and refunded if its password is right. After a crash, exactly the others must count.
func TestRecords_KeepRefunds(t *testing.T) {
	t.Parallel()
	const limit = 10
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		algorithm := []rule.Algorithm{rule.SlidingWindow, rule.FixedWindow}[seed%2]
		s := sim.ClockSim(1, rule.Rule{Limit: limit, Window: 86400, Algorithm: algorithm})
		n, failed := s.Nodes[0], 0
		for range 8 {
			s.Ask(n, 1)
			if random.IntN(4) == 0 {
				failed++
			} else {
				s.Refund(n)
			}
			s.Advance(random.Int64N(60_000))
			s.Live(1)
		}
		s.Kill(n)
		s.Start(n, sim.StartKeep)
		s.Live(1000)
		if got, _ := s.Ask(n, limit); got != limit-failed || s.Failure != "" {
			t.Errorf("seed %d: %d passed after %d failures, want %d %s", seed, got, failed, limit-failed, s.Failure)
		}
	}
}
