package rules_test

import (
	"reflect"
	"testing"

	"sluice/limiter/quota"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestRecoverCluster(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	recovery := state.RecoverCluster{
		Previous: "one", ClusterID: "two", Node: "nod_a", Lost: []string{"nod_c", "nod_b"}, Until: 9000,
		Audit: []state.AuditEvent{{ID: "evt_1", Event: "cluster.recovered", ActorType: "operator", Result: "success", At: 1}},
	}
	f.Refused(state.CodeConflict, recovery) // no cluster yet
	f.Must(fsmtest.InitCluster("one"))
	for _, id := range []string{"nod_a", "nod_b", "nod_c"} {
		f.Must(state.PutNode{Node: state.NodeInfo{ID: id, Name: id, JoinedAt: 5}})
	}
	f.Must(state.SetRoster{Nodes: []string{"nod_a", "nod_b", "nod_c"}})
	f.Must(state.Horizon{Until: 5000})
	before := f.FSM.Limiter()
	recovery.Committed, recovery.Since = f.FSM.AppliedIndex(), before.Horizon
	// What comes behind may have been committed otherwise by the lost nodes.
	f.Must(state.Horizon{Until: 6000})
	f.Must(state.SetRoster{Nodes: []string{"nod_a", "nod_b"}, PreviousIndex: before.Rosters[0].Index})
	f.Must(state.Leave{Leaver: "nod_c", Heir: "nod_a", List: fsmtest.Hash("list"), Mark: 1})
	f.Must(state.Horizon{Until: 7000})

	for name, change := range map[string]func(*state.RecoverCluster){
		"the same id":        func(c *state.RecoverCluster) { c.ClusterID = "one" },
		"no id":              func(c *state.RecoverCluster) { c.ClusterID = "" },
		"no node":            func(c *state.RecoverCluster) { c.Node = "" },
		"itself among them":  func(c *state.RecoverCluster) { c.Lost = []string{"nod_a"} },
		"one of them twice":  func(c *state.RecoverCluster) { c.Lost = []string{"nod_b", "nod_b"} },
		"one without a name": func(c *state.RecoverCluster) { c.Lost = []string{""} },
	} {
		t.Run(name, func(t *testing.T) {
			c := recovery
			change(&c)
			f.Refused(state.CodeInvalid, c)
		})
	}
	other := recovery
	other.Previous = "three"
	f.Refused(state.CodeConflict, other)

	var index uint64
	f.Raises(true, func() { index = f.Must(recovery).Index })
	if secrets := fsmtest.Get[*state.ClusterSecrets](t)(f.View.ClusterSecrets()); secrets.ClusterID != "two" || len(secrets.BucketKey) != 16 {
		t.Errorf("secrets: %+v", secrets)
	}
	want := state.LimiterState{Horizon: 9000, Rosters: append(before.Rosters, state.Roster{Index: index, From: 5000, Nodes: []string{"nod_b", "nod_c"}})}
	if got := f.FSM.Limiter(); !reflect.DeepEqual(got, want) {
		t.Errorf("shares: %+v, want %+v", got, want)
	}
	if level := f.FSM.Level(); level != state.LevelOf(state.TypeRecoverCluster) {
		t.Errorf("level %d", level)
	}
	// The next roster is what the node that is left makes of it: from the horizon on, and no earlier.
	f.Must(state.SetRoster{Nodes: []string{"nod_a"}, PreviousIndex: index})
	rosters := f.FSM.Limiter().Rosters
	if last := rosters[len(rosters)-1]; last.From != 9000 {
		t.Errorf("the roster after it: %+v", last)
	}
	nodes := fsmtest.Get[[]state.NodeInfo](t)(f.FSM.Nodes())
	for _, n := range nodes {
		if (n.RemovedAt != 0) != (n.ID != "nod_a") {
			t.Errorf("%s removed at %d", n.ID, n.RemovedAt)
		}
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "cluster.recovered"}, "", 10); len(events) != 1 {
		t.Errorf("audit: %v", events)
	}
	// Once is enough: a recovery that was cut off is done again.
	f.Refused(state.CodeConflict, recovery)
	// A horizon that is further away stays.
	again := state.RecoverCluster{Previous: "two", ClusterID: "three", Node: "nod_a", Until: 1}
	f.Must(again)
	if got := f.FSM.Limiter(); got.Horizon != 9000 || len(got.Rosters) != len(rosters) {
		t.Errorf("shares after a recovery of one node: %+v", got)
	}
}

func TestRecoverCluster_LosesOnlyAllowances(t *testing.T) {
	t.Parallel()
	f, id := fsmtest.Fresh(t), fsmtest.Month(1)
	f.Must(fsmtest.InitCluster("one"))
	f.Must(state.RaiseLevel{Level: 5})
	f.SpendQuota(7, id, 30)
	draw := func(node string, units int64) int64 {
		item := quota.Item{Quota: id, Limit: 100, Dates: quota.DatesOf(id, f.Now), Need: units}
		f.Must(state.SyncQuotas{Node: node, Sync: quota.Encode(quota.Sync{Incarnation: 1, Number: f.Index, File: 7, At: f.Now, Items: []quota.Item{item}})})
		allowances := f.Quota(id).Allowances
		return allowances[len(allowances)-1].Out
	}
	draw("node_b", 1)
	f.Must(state.RecoverCluster{Previous: "one", ClusterID: "two", Node: "node_a", Lost: []string{"node_b"}})
	if got := draw("node_a", 100); got != 69 || len(f.Quota(id).Losses) != 1 {
		t.Errorf("after the recovery, got %d units, want 69: %+v", got, f.Quota(id))
	}
	f.Must(state.ResetBucket{Buckets: []state.ResetTarget{{Quota: id[:]}}})
	if got := draw("node_a", 100); got != 100 {
		t.Errorf("after a reset, got %d units, want all 100: %+v", got, f.Quota(id))
	}
}

// The lost nodes may have ended a stand-in and used its shares again. It must not lend them under the new horizon.
func TestRecoverCluster_EndsStandIns(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("one"))
	f.Must(state.RaiseLevel{Level: 5})
	in := state.StandIn{Node: "nod_b", Incarnation: 1, Holder: "nod_a", UntilMillis: 300_000}
	f.Must(state.SetStandIn{StandIn: in})
	f.Must(state.RecoverCluster{Previous: "one", ClusterID: "two", Node: "nod_a", Lost: []string{"nod_b", "nod_c"}, Until: 9000})
	in.Holder = ""
	if got := f.FSM.Limiter().StandIns; len(got) != 1 || got[0] != in {
		t.Errorf("stand-ins: %+v, want %+v", got, in)
	}
}
