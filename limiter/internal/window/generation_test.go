package window_test

import (
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
)

// A loan that a reset left unused does not make up for what the next generation spent.
func TestGeneration_OldLoanPaysForNothing(t *testing.T) {
	t.Parallel()
	rl := rule.Rule{Limit: 100, Window: 86_400, Algorithm: rule.SlidingWindow}
	s := sim.New(1, sim.SimOptions{Nodes: 2, Slots: 64, Buckets: []sim.SimBucket{{ID: rule.NewBucketID(&[16]byte{}, "p", rl, nil), Rule: rl}}})
	s.Attempt(s.Nodes[0], s.NewRequest([]int{0}, func(int64) int64 { return 90 }, false))
	s.CommitReset(0)
	sim.Tick(s, 5)
	s.CommitHandBack(0)
	s.Advance(rl.End(s.Now/1000)*1000 - s.Now)
	s.HorizonAt(s.Now + 60_000)
	sim.Tick(s, 1)
	if s.Spend(40); s.Admitted == 0 || s.Failure != "" {
		t.Errorf("%d admitted; %s", s.Admitted, s.Failure)
	}
}
