package simulated_test

import (
	"testing"

	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/sim"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// A bucket's two windows share a slot; only while a third is not gone yet it takes another.
func TestRecords_NeighboursShareASlot(t *testing.T) {
	t.Parallel()
	l := sim.NewTestLedger("a", 1)
	l.Records = table.NewRecords(make([]uint64, mapped.HeaderWords+64*mapped.SlotWords), 64, "boot", 0)
	rl := rule.Rule{Limit: 30, Window: 60, Algorithm: rule.FixedWindow}
	id := rule.NewBucketID(&[16]byte{1}, "p", rl, []byte("s"))
	slots := func(ms int64) int64 {
		t.Helper()
		var v [1]rule.Verdict
		var out wire.Outbox
		now := rule.Instant{Millis: ms, Mono: ms * 1e6}
		sim.Allow(l, now)
		if o, _ := l.Take(now, []rule.Charge{{Bucket: id, Rule: rl, Cost: 1}}, v[:], nil, &out); o != rule.Admitted {
			t.Fatalf("at %d: %+v", ms, v)
		}
		for i := range l.Shards {
			l.SweepShard(&l.Shards[i], 64)
		}
		used, _ := l.Records.Usage()
		return int64(used)
	}
	begin := int64(28_333_334 * 60_000)
	for i, c := range []struct{ after, slots int64 }{{59_000, 1}, {60_000, 1}, {119_000, 1}, {120_500, 2}, {123_500, 1}, {185_000, 1}} {
		if got := slots(begin + c.after); got != c.slots {
			t.Errorf("step %d, %d ms after the first window began: %d slots, want %d", i, c.after, got, c.slots)
		}
	}
}
