package backup

import (
	"math"
	"testing"
	"time"
)

func TestRestoreWithin(t *testing.T) {
	t.Parallel()
	for size, want := range map[int64]time.Duration{0: 2 * time.Minute, 240 << 20: 3 * time.Minute, 1 << 40: 8 * time.Minute, math.MaxInt64: 8 * time.Minute} {
		if got := restoreWithin(size); got != want {
			t.Errorf("%d bytes: %v, want %v", size, got, want)
		}
	}
}
