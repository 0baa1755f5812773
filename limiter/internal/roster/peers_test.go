package roster_test

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/tokenbucket"
)

// What is known of another clock never puts a reading of it later than it was, however late answers come, and is given up
// with the incarnation.
func TestClockBound_NeverLate(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(9, 9))
	for range 200 {
		var p roster.Peer
		offset := rng.Int64N(1e15) - 5e14 // of their clock
		drift := rng.Int64N(2*int64(1e6)/roster.DriftDivisor) - int64(1e6)/roster.DriftDivisor
		theirs := func(mine int64) int64 { return mine + mine/1e6*drift + offset }
		now := int64(0)
		for range 50 {
			asked := now
			answered := asked + rng.Int64N(int64(1e9))
			now = answered + rng.Int64N(int64(5e9))
			tokenbucket.SetClockBound(&p, roster.ClockBound{Inc: 3, Mine: asked, Theirs: theirs(answered)}, now)
			at := now - rng.Int64N(now+1)
			got := p.Bound.Load().At(theirs(at))
			if got > at {
				t.Fatalf("a reading at %d is put at %d", at, got)
			}
			if late := at - got; late > int64(1e9)+now/100 {
				t.Fatalf("a reading at %d is put at %d", at, got)
			}
			now += rng.Int64N(int64(20e9))
		}
		if tokenbucket.SetClockBound(&p, roster.ClockBound{Inc: 2}, now); p.Bound.Load().Inc != 3 {
			t.Fatal("an earlier incarnation's clock took over")
		}
		// This node was frozen for an hour, with its clock: what was known is wrong, and what is asked now is not.
		asked := theirs(now + 3600e9)
		if tokenbucket.SetClockBound(&p, roster.ClockBound{Inc: 3, Mine: now, Theirs: asked}, now+1e6); p.Bound.Load().At(asked) > now+1e6 {
			t.Fatal("a clock that stood still is believed")
		}
	}
}
