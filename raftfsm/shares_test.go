package raftfsm_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// manyRosters are as many as a cluster has whose nodes were restarted every few minutes.
func manyRosters(count, nodes int) state.LimiterState {
	limiter := state.LimiterState{Horizon: int64(count) * 1000}
	for i := range count {
		roster := state.Roster{Index: uint64(i + 1), From: int64(i) * 1000}
		for n := range nodes - i%2 {
			roster.Nodes = append(roster.Nodes, fmt.Sprintf("nod_%026d", n))
		}
		limiter.Rosters = append(limiter.Rosters, roster)
	}
	return limiter
}

// The 4,097th roster ended every node, and each start found it again. A version that knows the cure must read what such a cluster has
// left, go on with the log behind it, and hand it to others.
func TestRosters_ClusterThatEndedGoesOn(t *testing.T) {
	t.Parallel()
	const nodes = 12 // their record is longer than 1 MiB
	dir := filepath.Join(t.TempDir(), "state")
	f := open(t, dir)
	raftfsm.StoreLimiter(t, f.fsm, manyRosters(4096, nodes), 5000)
	if err := f.fsm.Close(); err != nil {
		t.Fatal(err)
	}
	f = open(t, dir)
	last := uint64(4096)
	for i := range 2 {
		f.must(state.Horizon{Until: 5_000_000 + int64(i)*10_000})
		last = f.must(state.SetRoster{Nodes: []string{"a", fmt.Sprint("b", i)}, PreviousIndex: last}).Index
	}
	// The first is applied as the version applied it that ended there, the other by the rule of this one.
	got := f.fsm.Limiter().Rosters
	if len(got) != 4098 || got[4096].From != 5_000_000 || got[4097].From <= 5_010_000 || !slices.Equal(got[4097].Nodes, []string{"a", "b1"}) {
		t.Errorf("%d rosters, the last ones %+v", len(got), got[max(0, len(got)-2):])
	}
	other := fresh(t)
	if err := other.fsm.Restore(reader(takeSnapshot(t, f.fsm))); err != nil {
		t.Fatalf("a node that joins cannot take the state: %v", err)
	}
	if err := f.fsm.Close(); err != nil {
		t.Fatal(err)
	}
	if again := open(t, dir); len(again.fsm.Limiter().Rosters) != 4098 || again.fatal() != nil {
		t.Errorf("after a restart: %d rosters, %v", len(again.fsm.Limiter().Rosters), again.fatal())
	}
}

// However often nodes come and go for as long as rosters are kept, there is an end to them, and each change is taken.
func TestRosters_AreBounded(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	f.must(state.RaiseLevel{Level: state.Level})
	nodes := make([]string, 128)
	for i := range nodes {
		nodes[i] = fmt.Sprintf("nod_%060d", i)
	}
	const keep = 62 * 24 * time.Hour
	now, last := int64(0), uint64(0)
	for i := range 100 {
		now += (6 * time.Hour).Milliseconds()
		f.must(state.Horizon{Until: now + 10_000})
		next := nodes[:127+i%2]
		last = f.must(state.SetRoster{Nodes: next, PreviousIndex: last, KeepFrom: now - keep.Milliseconds()}).Index
		rosters := f.fsm.Limiter().Rosters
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
	if n := len(f.fsm.Limiter().Rosters); n > 65 {
		t.Errorf("%d rosters are kept", n)
	}
}

// The horizon rises every second. That must not write all rosters anew.
func TestHorizon_IsWrittenAlone(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	f := open(t, dir)
	f.must(state.Horizon{Until: 500})
	first := f.must(state.SetRoster{Nodes: []string{"a"}})
	f.must(state.RaiseLevel{Level: state.Level})
	f.must(state.Horizon{Until: 1500})
	record := raftfsm.LimiterRecord(t, f.fsm)
	f.must(state.Horizon{Until: 2000})
	f.must(state.Horizon{Until: 1000})
	if again := raftfsm.LimiterRecord(t, f.fsm); !slices.Equal(again, record) {
		t.Error("the record of the rosters was written for a horizon")
	}
	check := func(what string, got state.LimiterState) {
		t.Helper()
		if got.Horizon != 2000 || len(got.Rosters) != 1 || got.Rosters[0].Index != first.Index {
			t.Errorf("%s: %+v", what, got)
		}
	}
	check("at once", f.fsm.Limiter())
	other := fresh(t)
	if err := other.fsm.Restore(reader(takeSnapshot(t, f.fsm))); err != nil {
		t.Fatal(err)
	}
	check("from a snapshot", other.fsm.Limiter())
	if err := f.fsm.Close(); err != nil {
		t.Fatal(err)
	}
	f = open(t, dir)
	check("after a restart", f.fsm.Limiter())
	f.must(state.SetRoster{Nodes: []string{"a", "b"}, PreviousIndex: first.Index})
	if got := f.fsm.Limiter(); got.Rosters[1].From != 2000 {
		t.Errorf("the next roster governs from %d on, want the horizon", got.Rosters[1].From)
	}
}
