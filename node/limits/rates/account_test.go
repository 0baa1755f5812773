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
		}}, &cfg, now)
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

// accountAt returns the account of the default rates at the current level. The members are those of the newest roster.
func accountAt(now time.Time, shares state.LimiterState) *Account {
	cfg := config.Default()
	a := NewAccount(shares, &cfg, now)
	a.Members = shares.Rosters[len(shares.Rosters)-1].Nodes
	a.addAdopted()
	return a
}

// The dead node c was removed and has an heir. Its share is lost even before the heir's report is in the log.
func TestAccount_LossBeforeTheHeirReports(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 20, 12, 0, 0, 0, time.UTC)
	started, left := now.UnixMilli()-5000, now.UnixMilli()+10_000
	for name, test := range map[string]struct {
		logged        state.Loss
		lost, pending bool
	}{
		"c never restarted":     {state.Loss{Node: "b"}, true, true},
		"c had restarted":       {state.Loss{Node: "c", Short: started, Marks: []state.LossMark{{Millis: started}}}, true, true},
		"c was restored before": {state.Loss{Node: "c", Marks: []state.LossMark{{Millis: started, Restored: true}}}, true, true},
		"the heir has reported": {state.Loss{Node: "c", Recorded: left, Short: left, Marks: []state.LossMark{{Millis: left + 1}}}, true, false},
		"the share is restored": {state.Loss{Node: "c", Marks: []state.LossMark{{Millis: left + 1, Restored: true}}}, false, false},
	} {
		a := accountAt(now, state.LimiterState{
			Rosters: []state.Roster{{Index: 1, Nodes: []string{"a", "b", "c"}}, {Index: 2, From: left, Nodes: []string{"a", "b"}}},
			Leaves:  []state.LeaveInfo{{Leaver: "c", Heir: "a", Mark: left, List: make([]byte, 32)}},
			Losses:  []state.Loss{test.logged},
		})
		if lost := a.Lost(); len(lost) > 0 != test.lost || a.pending() != test.pending {
			t.Errorf("%s: lost %+v, pending %t; want a loss %t, pending %t", name, lost, a.pending(), test.lost, test.pending)
		}
	}
}

// A sliding week reaches into two rosters. One node of each has left without a handoff.
func TestAccount_RostersDoNotAddUp(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 20, 12, 0, 0, 0, time.UTC)
	ago := func(days int64) int64 { return now.UnixMilli() - days*86400_000 }
	shares := state.LimiterState{Rosters: []state.Roster{
		{Index: 1, Nodes: []string{"a", "b", "c"}},
		{Index: 2, From: ago(4), Nodes: []string{"b", "c", "d", "e"}},
		{Index: 3, From: ago(2), Nodes: []string{"b", "c", "e"}},
	}}
	for node, ms := range map[string]int64{"a": ago(4), "d": ago(2)} {
		shares.Leaves = append(shares.Leaves, state.LeaveInfo{Leaver: node, Heir: "b", Mark: ms, List: make([]byte, 32)})
		shares.Losses = append(shares.Losses, state.Loss{Node: node, Recorded: ms, Short: ms, Marks: []state.LossMark{{Millis: ms + 1}}})
	}
	a := accountAt(now, shares)
	a.use(limiter.Rule{Limit: 9, Window: 7 * 86400, Algorithm: limiter.SlidingWindow})
	if list := a.Shortfalls(); len(list) != 1 || list[0].Percent != 34 || len(list[0].Nodes) != 2 {
		t.Errorf("shortfalls %+v, want 34 %% because of two nodes", list)
	}
	if most := a.preview().MaxPercent; most != 34 {
		t.Errorf("a restore announces %d %%, want 34", most)
	}
}

// The node b lost its records and ran on, while the cluster shrank. No rate in use has a window that is long enough to show it.
func TestAccount_BoundsRulesThatAreNotInUse(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 20, 12, 0, 0, 0, time.UTC)
	ago := func(days int64) int64 { return now.UnixMilli() - days*86400_000 }
	a := accountAt(now, state.LimiterState{
		Rosters: []state.Roster{{Index: 1, Nodes: []string{"a", "b", "c"}}, {Index: 2, From: ago(9), Nodes: []string{"a", "b"}}},
		Leaves:  []state.LeaveInfo{{Leaver: "c", Heir: "a", Mark: ago(9), List: slices.Repeat([]byte{1}, 32)}},
		Losses:  []state.Loss{{Node: "b", Recorded: ago(10), Short: ago(2), Marks: []state.LossMark{{Millis: ago(2)}}}},
	})
	announced, most := a.preview().MaxPercent, 0
	for days := range int64(31) {
		rule := limiter.Rule{Limit: 9, Window: (days + 1) * 86400, Algorithm: limiter.SlidingWindow}
		most = max(most, a.mostMissing(rule, a.Of(rule)))
	}
	if announced != 50 || most != 50 {
		t.Errorf("a restore announces %d %%, and windows lack up to %d %%, want 50 for both", announced, most)
	}
}

// After a restore, a node reports its empty token buckets until it has filled them. Another node has not seen the restore yet.
func TestAccount_RestoredLossIsReportedAgain(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 20, 12, 0, 0, 0, time.UTC)
	ms := now.UnixMilli() - 1000
	marks := []state.LossMark{{Millis: ms, Index: 5, Restored: true}}
	a := accountAt(now, state.LimiterState{
		Rosters: []state.Roster{{Index: 1, Nodes: []string{"a", "b"}}}, Refill: 6,
		Losses: []state.Loss{{Node: "a", Empty: ms, Marks: marks}, {Node: "b", Marks: marks}},
	})
	a.use(limiter.Rule{Limit: 9, Burst: 9, Window: 3600, Algorithm: limiter.TokenBucket})
	a.addUnreported(limiter.Loss{Node: "b", RecordedMillis: ms, ShortMillis: ms, EmptyMillis: ms, Marks: []limiter.Mark{{Millis: ms}}})
	if out := a.preview(); len(a.Shortfalls()) > 0 || out.MaxPercent != 0 || out.RefillsTokenBuckets || len(out.Notes) > 0 {
		t.Errorf("shortfalls %+v, and a restore announces %+v, want nothing", a.Shortfalls(), out)
	}
	a.addUnreported(limiter.Loss{Node: "b", EmptyMillis: ms + 1, Marks: []limiter.Mark{{Millis: ms}, {Millis: ms + 1}}})
	if out := a.preview(); out.MaxPercent != 50 || !out.RefillsTokenBuckets {
		t.Errorf("after another loss, a restore announces %+v, want 50 %% and a refill", out)
	}
}

func TestAccount_NamesWindowsAsSettingsDo(t *testing.T) {
	t.Parallel()
	var a Account
	a.use(limiter.Rule{Limit: 9, Window: 86400, Algorithm: limiter.SlidingWindow})
	if got, want := a.rates[0].name, "other limits (sliding_window, 24h)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
