package membership

import (
	"testing"
	"time"
)

func TestGrowth_RosterDoesNotDoubleAtOnce(t *testing.T) {
	t.Parallel()
	var g growth
	for _, step := range []struct{ second, size, room int }{{0, 1, 2}, {10, 3, 2}, {11, 4, 1}, {15, 5, 0}, {16, 5, 4}} {
		now := time.Unix(int64(step.second), 0)
		if got := g.room(now, step.size); got != step.room {
			t.Errorf("after %d s, a roster of %d has room for %d, want %d", step.second, step.size, got, step.room)
		}
		if step.room > 0 {
			g.last = now
		}
	}
}
