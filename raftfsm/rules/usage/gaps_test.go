package usage_test

import (
	"fmt"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func gapsOf(t *testing.T, f *fsmtest.Fixture) (list []string) {
	for _, g := range fsmtest.Get[state.UsageCoverage](t)(f.View.UsageCoverage()).Gaps {
		list = append(list, fmt.Sprint(g.Reason, " from ", g.From))
	}
	return list
}

func TestGaps_OfUpgradeRemovalAndRecovery(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	want := func(what string, gaps ...string) {
		t.Helper()
		if got := gapsOf(t, f); !slices.Equal(got, gaps) {
			t.Errorf("%s: %q, want %q", what, got, gaps)
		}
	}
	remove := func(id string) { f.Must(state.PutNode{Node: state.NodeInfo{ID: id, RemovedAt: f.Now}}) }
	for _, id := range []string{"early", "leaves", "dead", "silent", "lost", "last"} {
		f.Must(state.PutNode{Node: state.NodeInfo{ID: id, JoinedAt: 10}})
	}
	f.Must(state.RaiseLevel{Level: 4})
	f.Must(state.AddUsage{Run: "a", Batch: 1, Rows: fsmtest.UsageRows(9, 5, 0, 1, 1)})
	remove("early")
	want("at level 4")
	f.Must(state.RaiseLevel{Level: 5})
	for id, until := range map[string]int64{"leaves": 20, "dead": 30, "lost": 50, "last": 40} {
		f.Must(state.NoteUsage{Progress: state.UsageProgress{Node: id, Until: until, Final: id == "leaves"}})
	}
	remove("leaves")
	want("a node has left", "upgrade from 0")
	remove("dead")
	remove("dead")
	want("a dead node was removed", "upgrade from 0", "node_lost from 30")
	remove("silent")
	f.Must(fsmtest.InitCluster("old"))
	f.Must(state.RecoverCluster{Previous: "old", ClusterID: "new", Node: "last", Lost: []string{"lost"}})
	want("after a recovery", "upgrade from 0", "node_lost from 10", "recovery from 40")
}

func TestGaps_AreJoinedAndNotForgotten(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.RaiseLevel{Level: 5})
	f.Refused(state.CodeInvalid, state.NoteUsage{Gaps: []state.UsageGap{{Reason: "unknown"}}})
	for i := range int64(50) {
		f.Must(state.NoteUsage{Gaps: []state.UsageGap{{From: 10 * i, Until: 10*i + 1, Reason: state.GapPowerLoss}}})
	}
	if gaps := fsmtest.Get[state.UsageCoverage](t)(f.View.UsageCoverage()).Gaps; len(gaps) != 32 || gaps[0].From != 0 || gaps[0].Until != 181 {
		t.Errorf("got %+v", gaps)
	}
}
