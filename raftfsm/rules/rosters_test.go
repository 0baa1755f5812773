package rules_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// However often nodes come and go for as long as rosters are kept, there is an end to them, and each change is taken.
func TestRosters_AreBounded(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: state.Level})
	nodes := make([]string, 128)
	for i := range nodes {
		nodes[i] = fmt.Sprintf("nod_%060d", i)
	}
	const keep = 62 * 24 * time.Hour
	now, last := int64(0), uint64(0)
	for i := range 100 {
		now += (6 * time.Hour).Milliseconds()
		f.Must(state.Horizon{Until: now + 10_000})
		next := nodes[:127+i%2]
		last = f.Must(state.SetRoster{Nodes: next, PreviousIndex: last, KeepFrom: now - keep.Milliseconds()}).Index
		rosters := f.FSM.Limiter().Rosters
		newest := rosters[len(rosters)-1]
		if newest.Index != last || !slices.Equal(newest.Nodes, next) {
			t.Fatalf("change %d is not the newest roster", i)
		}
		if ahead := time.Duration(newest.From-now) * time.Millisecond; i > 0 && (ahead < 10*time.Second || ahead > 48*time.Hour+10*time.Second) {
			t.Fatalf("change %d governs in %s", i, ahead)
		}
		if i > 1 && rosters[len(rosters)-2].From >= newest.From {
			t.Fatalf("change %d: rosters out of order", i)
		}
	}
	if n := len(f.FSM.Limiter().Rosters); n > 65 {
		t.Errorf("%d rosters are kept", n)
	}
}

func TestRosters_KeepSmallLimitsWholeFromLevel8(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	var last uint64
	for _, level := range []uint64{state.Level7, state.Level8} {
		f.Must(state.RaiseLevel{Level: level})
		last = f.Must(state.SetRoster{Nodes: []string{"node_a", "node_b"}, PreviousIndex: last}).Index
	}
	var got []bool
	for _, r := range f.FSM.Limiter().Rosters {
		got = append(got, r.Whole)
	}
	if want := []bool{false, true}; !slices.Equal(got, want) {
		t.Errorf("Whole of the rosters of levels 7 and 8 is %v, want %v", got, want)
	}
}
