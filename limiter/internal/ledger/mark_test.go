package ledger_test

import (
	"sync"
	"sync/atomic"
	"testing"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/wire"
)

// The mark rises at any moment of a decision. A request that it has stopped names the mark, so that the caller knows to wait.
func TestLedger_NamesAMarkThatRisesMeanwhile(t *testing.T) {
	t.Parallel()
	l := sim.NewTestLedger("a", 1)
	now := rule.Instant{Millis: sim.TestStart}
	raised := l.History.Load()
	rl := rule.Rule{Limit: 3_000_000, Window: 60, Algorithm: rule.FixedWindow}
	c := rule.Charge{Bucket: rule.NewBucketID(&[16]byte{1}, "p", rl, nil), Rule: rl, Cost: 1}
	var done atomic.Bool
	var writer sync.WaitGroup
	defer writer.Wait()
	defer done.Store(true)
	writer.Go(func() {
		for !done.Load() {
			renewed := *raised
			l.History.Store(&renewed)
		}
	})
	passed := *raised
	passed.HighWater = now.Millis - 1
	for i := range 200_000 {
		l.History.Store(&passed)
		var v [1]rule.Verdict
		if i%2 == 0 {
			l.Take(now, []rule.Charge{c}, v[:], nil, new(wire.Outbox))
		} else {
			v[0] = l.Peek(now, c)
		}
		if v[0].Outcome == rule.Undecided && v[0].Reason != rule.ReasonMark {
			t.Fatalf("request %d is undecided for %v, want the mark", i, v[0].Reason)
		}
	}
}
