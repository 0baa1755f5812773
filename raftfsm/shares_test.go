package raftfsm_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/fsmtest"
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
	f := fsmtest.Open(t, dir)
	raftfsm.StoreLimiter(t, f.FSM, manyRosters(4096, nodes), 5000)
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	f = fsmtest.Open(t, dir)
	last := uint64(4096)
	for i := range 2 {
		f.Must(state.Horizon{Until: 5_000_000 + int64(i)*10_000})
		last = f.Must(state.SetRoster{Nodes: []string{"a", fmt.Sprint("b", i)}, PreviousIndex: last}).Index
	}
	// The first is applied as the version applied it that ended there, the other by the rule of this one.
	got := f.FSM.Limiter().Rosters
	if len(got) != 4098 || got[4096].From != 5_000_000 || got[4097].From <= 5_010_000 || !slices.Equal(got[4097].Nodes, []string{"a", "b1"}) {
		t.Errorf("%d rosters, the last ones %+v", len(got), got[max(0, len(got)-2):])
	}
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatalf("a node that joins cannot take the state: %v", err)
	}
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	if again := fsmtest.Open(t, dir); len(again.FSM.Limiter().Rosters) != 4098 || again.Fatal() != nil {
		t.Errorf("after a restart: %d rosters, %v", len(again.FSM.Limiter().Rosters), again.Fatal())
	}
}

// The horizon rises every second. That must not write all rosters anew.
func TestHorizon_IsWrittenAlone(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "state")
	f := fsmtest.Open(t, dir)
	f.Must(state.Horizon{Until: 500})
	first := f.Must(state.SetRoster{Nodes: []string{"a"}})
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(state.Horizon{Until: 1500})
	record := raftfsm.LimiterRecord(t, f.FSM)
	f.Must(state.Horizon{Until: 2000})
	f.Must(state.Horizon{Until: 1000})
	if again := raftfsm.LimiterRecord(t, f.FSM); !slices.Equal(again, record) {
		t.Error("the record of the rosters was written for a horizon")
	}
	check := func(what string, got state.LimiterState) {
		t.Helper()
		if got.Horizon != 2000 || len(got.Rosters) != 1 || got.Rosters[0].Index != first.Index {
			t.Errorf("%s: %+v", what, got)
		}
	}
	check("at once", f.FSM.Limiter())
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	check("from a snapshot", other.FSM.Limiter())
	if err := f.FSM.Close(); err != nil {
		t.Fatal(err)
	}
	f = fsmtest.Open(t, dir)
	check("after a restart", f.FSM.Limiter())
	f.Must(state.SetRoster{Nodes: []string{"a", "b"}, PreviousIndex: first.Index})
	if got := f.FSM.Limiter(); got.Rosters[1].From != 2000 {
		t.Errorf("the next roster governs from %d on, want the horizon", got.Rosters[1].From)
	}
}
