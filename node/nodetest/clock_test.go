package nodetest

import (
	"testing"
	"time"
)

func TestClock(t *testing.T) {
	t.Parallel()
	var c Clock
	for _, ahead := range []time.Duration{0, 8 * time.Hour, -49 * time.Hour, 20_000 * time.Hour} {
		c.Set(ahead)
		before := time.Now()
		now := c.Now()
		if elapsed := now.Sub(before); elapsed < 0 || elapsed > time.Minute {
			t.Errorf("%v ahead: the monotonic clock moved by %v", ahead, elapsed)
		}
		if wall := now.Round(0).Sub(before.Round(0)); wall < ahead || wall > ahead+time.Minute {
			t.Errorf("%v ahead: the wall clock is %v ahead", ahead, wall)
		}
	}
}
