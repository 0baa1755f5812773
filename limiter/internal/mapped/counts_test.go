package mapped

import (
	"math/rand/v2"
	"testing"

	"sluice/limiter/internal/rule"
)

// What a record says is never less than what was spent, nor more than what came, and is exact where it fits.
func TestRecords_Scale(t *testing.T) {
	t.Parallel()
	rng := rand.New(rand.NewPCG(8, 1))
	check := func(v int64) {
		t.Helper()
		up, down := Unscale(ScaleUp(v)), Unscale(ScaleDown(v))
		if up < v || down > v || up-v > v>>(scaleBits-1) || v-down > v>>(scaleBits-1) {
			t.Fatalf("%d is rounded to %d and %d", v, up, down)
		}
		if v < 1<<scaleBits && up != down {
			t.Fatalf("%d is rounded to %d and %d, though it fits", v, up, down)
		}
		if ScaleUp(v) > 1<<31-1 || ScaleDown(v) > 1<<31-1 {
			t.Fatalf("%d takes more than its bits", v)
		}
		if Unscale(ScaleUp(up)) != up || Unscale(ScaleDown(down)) != down {
			t.Fatalf("%d is rounded anew when it is rounded already", v)
		}
	}
	for e := range 56 {
		for d := int64(-2); d <= 2; d++ {
			check(max(int64(1)<<e+d, 0))
		}
	}
	check(rule.MaxWireUnit)
	for range 100_000 {
		check(rng.Int64N(rule.MaxWireUnit) >> rng.IntN(56))
	}
}
