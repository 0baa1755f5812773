package rates

import (
	"slices"
	"testing"
	"time"

	"sluice/limiter"
	"sluice/node/adminapi"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

// The cluster grew from the node a to three nodes ten days ago.
func TestAccount_Losses(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 20, 12, 0, 0, 0, time.UTC)
	ago := func(d time.Duration) int64 { return now.Add(-d).UnixMilli() }
	cut := func(node string, ms int64) state.Loss {
		return state.Loss{Node: node, Recorded: ms, Short: ms, Marks: []state.LossMark{{Millis: ms}}}
	}
	crash := cut("b", ago(time.Second))
	crash.Recorded = 0
	week, second := limiter.Rule{Limit: 9, Window: 7 * 86400, Algorithm: limiter.SlidingWindow}, limiter.Rule{Limit: 9, Window: 10, Algorithm: limiter.SlidingWindow}
	for _, test := range []struct {
		name   string
		loss   state.Loss
		seen   limiter.Rule
		causes []string // of the shortfalls
		most   int      // what a restore announces
	}{
		{"a long window on a healthy cluster", state.Loss{Node: "a"}, week, nil, 0},
		{"a crash", crash, second, []string{adminapi.CauseBrief}, 34},
		{"a power cut that only a check's window remembers", cut("b", ago(48*time.Hour)), week, []string{adminapi.CauseLost}, 34},
		{"a loss that no rate in use has, but a window of 31 days can", cut("a", ago(48*time.Hour)), second, nil, 100},
		{"a loss before all windows", cut("a", ago(40*24*time.Hour)), week, nil, 0},
	} {
		cfg := config.Default()
		a := NewAccount(state.LimiterState{Losses: []state.Loss{test.loss}, Rosters: []state.Roster{
			{Index: 1, Nodes: []string{"a"}}, {Index: 2, From: ago(240 * time.Hour), Nodes: []string{"a", "b", "c"}},
		}}, &cfg, state.LevelOf(state.TypeRestoreShares), now)
		a.Members = []string{"a", "b", "c"}
		a.use(test.seen)
		var causes []string
		for _, f := range a.Shortfalls() {
			causes = append(causes, f.Cause)
		}
		if most := a.preview().MaxPercent; !slices.Equal(causes, test.causes) || most != test.most {
			t.Errorf("%s: %+v and at most %d %%, want %q and %d %%", test.name, a.Shortfalls(), most, test.causes, test.most)
		}
	}
}
