package rates

import (
	"strings"
	"testing"
	"time"

	"sluice/limiter"
	"sluice/node/config"
	"sluice/raftfsm/state"
)

func TestAccount_RestoreAt(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 20, 12, 30, 0, 0, time.UTC)
	ago := func(seconds int64) int64 { return now.UnixMilli() - 1000*seconds }
	cut := func(node string, seconds int64) state.Loss {
		ms := ago(seconds)
		return state.Loss{Node: node, Recorded: ms, Short: ms, Empty: ms, Marks: []state.LossMark{{Millis: ms, Index: 5}}}
	}
	crash := func(l state.Loss) state.Loss {
		l.Short, l.Marks = ago(1), append(l.Marks, state.LossMark{Millis: ago(1), Index: 6})
		return l
	}
	jump := state.LossJump{FromMillis: ago(900), ToMillis: ago(100), UntilMillis: ago(-2 * 86400), AtMillis: ago(10)}
	type losses = []state.Loss
	const never = 0
	for name, test := range map[string]struct {
		losses losses
		change func(*Account)
		want   time.Duration // from now
	}{
		"no loss":                    {want: never},
		"a power cut":                {losses: losses{cut("a", 10)}, want: 50 * time.Second},
		"a long outage":              {losses: losses{cut("a", 600)}, want: -9 * time.Minute},
		"crashes after a power cut":  {losses: losses{crash(cut("a", 10))}, want: 50 * time.Second},
		"only a crash":               {losses: losses{crash(state.Loss{Node: "a"})}, want: never},
		"another node fails later":   {losses: losses{cut("a", 40), cut("b", 1)}, want: 20 * time.Second},
		"a loss whose windows ended": {losses: losses{cut("a", 86400), cut("b", 10)}, want: 50 * time.Second},
		"a member is down":           {change: func(a *Account) { a.Silent = func(string, bool) bool { return true } }, want: never},
		"just after a restore": {losses: losses{cut("a", 600)}, want: 55 * time.Second,
			change: func(a *Account) { a.shares.Excesses = []state.Excess{{At: ago(5)}} }},
		"a jump of the clock":        {losses: losses{{Node: "a", Jumps: []state.LossJump{jump}}}, want: 50 * time.Second},
		"a power cut two days ahead": {losses: losses{cut("a", -2*86400), cut("b", 10)}, want: 50 * time.Second},
		"only such a power cut": {losses: losses{cut("a", -2*86400)}, want: 55 * time.Second,
			change: func(a *Account) { a.shares.Excesses = []state.Excess{{At: ago(5)}} }},
		"a restore two days ahead": {losses: losses{cut("a", 10)}, want: 50 * time.Second,
			change: func(a *Account) { a.shares.Excesses = []state.Excess{{At: ago(-2 * 86400)}} }},
		"the log lacks the loss": {want: never, change: func(a *Account) {
			a.addUnreported(limiter.Loss{Node: "a", RecordedMillis: ago(600), Marks: []limiter.Mark{{Millis: ago(600)}}})
		}},
		"a node wants longer": {losses: losses{cut("a", 10)}, change: func(a *Account) { a.delays[1] = 70 * time.Second }, want: time.Minute},
		"a node wants never":  {losses: losses{cut("a", 10)}, change: func(a *Account) { a.delays[1] = 0 }, want: never},
	} {
		cfg, nodes := config.Default(), []string{"a", "b", "c"}
		a := NewAccount(state.LimiterState{Losses: test.losses, Rosters: []state.Roster{{Index: 1, Nodes: nodes}}}, &cfg, now)
		a.Members, a.delays = nodes, []time.Duration{time.Minute, time.Minute, time.Minute}
		a.use(limiter.Rule{Limit: 5000, Window: 3600, Algorithm: limiter.SlidingWindow})
		a.use(limiter.Rule{Limit: 9, Window: 10, Algorithm: limiter.SlidingWindow})
		if test.change != nil {
			test.change(a)
		}
		var want time.Time
		if test.want != never {
			want = now.Add(test.want)
		}
		if got := a.restoreAt(); !got.Equal(want) {
			t.Errorf("%s: the restore is at %v, want %v", name, got.UTC(), want)
		}
		outlook := strings.Join(a.Outlook(), "\n")
		if got, want := strings.Contains(outlook, "the nodes differ"), a.delays[1] != time.Minute; got != want {
			t.Errorf("%s: the warnings are %q; want one about differing nodes: %t", name, outlook, want)
		}
	}
}

func TestAccount_ALossLastsUntilItsRestoreOrItsEnd(t *testing.T) {
	t.Parallel()
	now := time.Date(2030, 1, 20, 12, 30, 0, 0, time.UTC)
	ms := now.UnixMilli()
	for delay, want := range map[time.Duration]string{
		0:           "is lost until 2030-01-20T13:00:00Z",
		time.Minute: "is lost until the cluster restores it, within about 60 s (restore_shares_after)",
		time.Hour:   "is lost until 2030-01-20T13:00:00Z",
	} {
		for _, index := range []uint64{0, 5} { // the log lacks the loss, or has it
			loss := state.Loss{Node: "a", Recorded: ms, Marks: []state.LossMark{{Millis: ms, Index: index}}}
			cfg, nodes := config.Default(), []string{"a", "b", "c"}
			a := NewAccount(state.LimiterState{Losses: []state.Loss{loss}, Rosters: []state.Roster{{Index: 1, Nodes: nodes}}}, &cfg, now)
			a.Members, a.delays, a.rates = nodes, []time.Duration{delay}, nil
			a.use(limiter.Rule{Limit: 90, Window: 3600, Algorithm: limiter.FixedWindow})
			if got := a.Lost()[0].LossText(); !strings.HasSuffix(got, want) {
				t.Errorf("delay %v, index %d: got %q, want %q", delay, index, got, want)
			}
		}
	}
}

func TestAccount_ExceededAddsUpAndEnds(t *testing.T) {
	t.Parallel()
	noon := time.Date(2030, 1, 20, 12, 0, 0, 0, time.UTC)
	at := func(minutes int64) int64 { return noon.UnixMilli() + 60_000*minutes }
	shares := state.LimiterState{Excesses: []state.Excess{
		{At: at(0), Until: at(60), Percent: 100, Bursts: 1}, {At: at(10), Until: at(70), Percent: 34},
	}}
	const start = "lost shares were last restored at 2030-01-20T12:10:00Z: until 2030-01-20T13:10:00Z, clients can exceed a rate by up to "
	const small = ". Under a small limit, each restored share can be 3 units" +
		". A client that was active can be missing units that had moved to a lost node: `sluice limits reset` returns them"
	for minutes, want := range map[int64]string{
		59: start + "134 %, and a token bucket by 100 % of its burst" + small,
		60: start + "34 %" + small,
		70: "",
	} {
		cfg := config.Default()
		if got := strings.Join(NewAccount(shares, &cfg, time.UnixMilli(at(minutes))).Exceeded(), "\n"); got != want {
			t.Errorf("after %d minutes, the warning is %q, want %q", minutes, got, want)
		}
	}
}
