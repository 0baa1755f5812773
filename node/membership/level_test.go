package membership

import (
	"context"
	"testing"
	"time"

	"sluice/raftfsm/state"
)

// The leader raises the cluster's level by itself, but only after every member has known it for the whole time.
func TestLevelWatch(t *testing.T) {
	t.Parallel()
	begin := time.Now()
	now, level, common, raised := begin, state.Level-1, state.Level-1, time.Time{}
	w := levelWatch{
		delay: levelDelay, now: func() time.Time { return now }, level: func() uint64 { return level },
		common: func(context.Context) uint64 { return common },
		raise: func(_ context.Context, to uint64) error {
			level, raised = to, now
			return nil
		},
	}
	pass := func(d time.Duration) {
		for end := now.Add(d); now.Before(end); now = now.Add(time.Second) {
			if err := w.look(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
	}
	pass(time.Hour) // one member is of the version before
	common = state.Level
	pass(levelDelay / 2)
	common = 0 // one went back, or does not answer
	pass(levelDelay / 5)
	common = state.Level
	if level == state.Level {
		t.Fatal("raised though not every member knew it for long enough")
	}
	again := now
	pass(2 * levelDelay)
	if after := raised.Sub(again); level != state.Level || after < levelDelay || after > levelDelay*13/10 {
		t.Errorf("of level %d, raised after %v, want it soon after %v", level, after, levelDelay)
	}
}
