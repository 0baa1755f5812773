package rules_test

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestInitCluster_FirstWins(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	if secrets := fsmtest.Get[*state.ClusterSecrets](t)(f.View.ClusterSecrets()); secrets != nil {
		t.Errorf("before: %+v", secrets)
	}
	f.Refused(state.CodeInvalid, state.InitCluster{})
	f.Raises(true, func() { f.Must(fsmtest.InitCluster("one")) })
	f.Refused(state.CodeConflict, fsmtest.InitCluster("two"))
	if secrets := fsmtest.Get[*state.ClusterSecrets](t)(f.View.ClusterSecrets()); secrets == nil || secrets.ClusterID != "one" {
		t.Errorf("secrets: %+v", secrets)
	}
}

func TestPutSigningKey(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("one"))
	put := func(id, previous string, created, previousTo int64) state.PutSigningKey {
		return state.PutSigningKey{Key: state.SigningKey{ID: id, Algorithm: "HS256", CreatedAt: created, SignsFrom: created}, PreviousID: previous, PreviousVerifiesTo: previousTo}
	}
	f.Refused(state.CodeConflict, put("kid_2", "kid_0", 10, 100))
	f.Refused(state.CodeConflict, put("kid_1", "kid_1", 10, 100))
	f.Refused(state.CodeInvalid, put("", "kid_1", 10, 100))
	f.Raises(true, func() { f.Must(put("kid_2", "kid_1", 10, 100)) })
	f.Refused(state.CodeConflict, put("kid_3", "kid_1", 20, 200))
	ids := func() (ids []string) {
		for _, key := range fsmtest.Get[[]state.SigningKey](t)(f.View.SigningKeys()) {
			ids = append(ids, fmt.Sprint(key.ID, " ", key.VerifiesTo))
		}
		return ids
	}
	if got, want := ids(), []string{"kid_1 100", "kid_2 0"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	// What verifies nothing any more goes with the next one.
	f.Must(put("kid_3", "kid_2", 150, 300))
	if got, want := ids(), []string{"kid_2 300", "kid_3 0"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// A key that a wrong clock made for later, or that an operator replaces at once, goes, and the one before it signs on.
func TestPutSigningKey_BeforeTheLastOneSigns(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(fsmtest.InitCluster("one"))
	f.Must(state.RaiseLevel{Level: state.Level})
	put := func(id, previous string, created, signs int64) {
		f.Must(state.PutSigningKey{Key: state.SigningKey{ID: id, CreatedAt: created, SignsFrom: signs}, PreviousID: previous, PreviousVerifiesTo: signs + 100})
	}
	put("kid_2", "kid_1", 10, 1_000_000)
	put("kid_3", "kid_2", 20, 30)
	put("kid_4", "kid_3", 40, 50)
	var got []string
	for _, key := range fsmtest.Get[[]state.SigningKey](t)(f.View.SigningKeys()) {
		got = append(got, fmt.Sprint(key.ID, " ", key.VerifiesTo))
	}
	if want := []string{"kid_1 130", "kid_3 150", "kid_4 0"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestLimiter_HorizonAndRosters(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	calls := 0
	cancel := f.FSM.Subscribe(func() { calls++ })
	f.Must(state.Horizon{Until: 1000})
	first := f.Must(state.SetRoster{Nodes: []string{"a", "b"}})
	f.Must(state.Horizon{Until: 900})
	f.Must(state.Horizon{Until: 2000})
	if calls != 3 {
		t.Errorf("%d calls, want 3: a lower horizon changes nothing", calls)
	}
	want := state.LimiterState{Horizon: 2000, Rosters: []state.Roster{{Index: first.Index, From: 0, Nodes: []string{"a", "b"}}}}
	if got := f.FSM.Limiter(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	f.Refused(state.CodeConflict, state.SetRoster{Nodes: []string{"a"}})
	f.Refused(state.CodeInvalid, state.SetRoster{PreviousIndex: first.Index})
	f.Refused(state.CodeInvalid, state.SetRoster{Nodes: []string{"a", "a"}, PreviousIndex: first.Index})
	second := f.Must(state.SetRoster{Nodes: []string{"a"}, PreviousIndex: first.Index, KeepFrom: 2000})
	want.Rosters = append(want.Rosters, state.Roster{Index: second.Index, From: 2000, Nodes: []string{"a"}})
	if got := f.FSM.Limiter(); !reflect.DeepEqual(got, want) {
		t.Errorf("a roster superseded at KeepFrom is still needed: got %+v, want %+v", got, want)
	}
	f.Must(state.Horizon{Until: 3000})
	third := f.Must(state.SetRoster{Nodes: []string{"a", "c"}, PreviousIndex: second.Index, KeepFrom: 2001})
	want = state.LimiterState{Horizon: 3000, Rosters: []state.Roster{
		{Index: second.Index, From: 2000, Nodes: []string{"a"}}, {Index: third.Index, From: 3000, Nodes: []string{"a", "c"}},
	}}
	got := f.FSM.Limiter()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	got.Rosters[0].Nodes[0] = "changed"
	if again := f.FSM.Limiter(); !reflect.DeepEqual(again, want) {
		t.Errorf("what was returned is shared: %+v", again)
	}
	// The newest stays whatever KeepFrom says.
	fourth := f.Must(state.SetRoster{Nodes: []string{"d"}, PreviousIndex: third.Index, KeepFrom: 1 << 60})
	if got := f.FSM.Limiter(); len(got.Rosters) != 1 || got.Rosters[0].Index != fourth.Index {
		t.Errorf("got %+v", got)
	}
	before := calls
	cancel()
	f.Must(state.Horizon{Until: 9000})
	if calls != before {
		t.Error("called after cancel")
	}
}

func TestLeave(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	list := fsmtest.Hash("list")
	first := f.Must(state.SetRoster{Nodes: []string{"a", "b", "c"}})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "gone", RemovedAt: 9}})
	for name, c := range map[string]state.Leave{
		"nobody": {Heir: "b", List: list}, "no heir": {Leaver: "a", List: list}, "own heir": {Leaver: "a", Heir: "a", List: list},
		"no list": {Leaver: "a", Heir: "b"}, "negative mark": {Leaver: "a", Heir: "b", List: list, Mark: -1},
	} {
		if result := f.Do(c); result.Refused != state.CodeInvalid {
			t.Errorf("%s: %+v", name, result)
		}
	}
	f.Refused(state.CodeConflict, state.Leave{Leaver: "a", Heir: "gone", List: list})
	calls := 0
	f.FSM.Subscribe(func() { calls++ })
	a := f.Must(state.Leave{Leaver: "a", Heir: "b", List: list, Mark: 5, Audit: []state.AuditEvent{fsmtest.Event("left", "", "cluster.node_left", 7)}})
	if calls != 1 {
		t.Errorf("%d calls after a leave, want 1", calls)
	}
	want := []state.LeaveInfo{{Index: a.Index, Leaver: "a", Heir: "b", List: list, Mark: 5}}
	if got := f.FSM.Limiter(); !reflect.DeepEqual(got.Leaves, want) {
		t.Errorf("got %+v, want %+v", got.Leaves, want)
	}
	if events, _ := f.Audit(state.AuditFilter{Event: "cluster.node_left"}, "", 10); len(events) != 1 {
		t.Errorf("audit: %+v", events)
	}
	f.Refused(state.CodeConflict, state.Leave{Leaver: "a", Heir: "c", List: list, Applied: a.Index})      // again
	f.Refused(state.CodeConflict, state.Leave{Leaver: "c", Heir: "a", List: list, Applied: a.Index})      // to one that left
	f.Refused(state.CodeConflict, state.Leave{Leaver: "b", Heir: "c", List: list, Applied: a.Index - 1})  // it became an heir since
	f.Refused(state.CodeConflict, state.SetRoster{Nodes: []string{"a", "b"}, PreviousIndex: first.Index}) // a node that left
	b := f.Must(state.Leave{Leaver: "b", Heir: "c", List: list, Applied: a.Index, Mark: 6})
	f.Must(state.Horizon{Until: 500})
	second := f.Must(state.SetRoster{Nodes: []string{"c"}, PreviousIndex: first.Index, KeepFrom: 500})
	if got := f.FSM.Limiter(); len(got.Leaves) != 2 || got.Leaves[1].Index != b.Index {
		t.Errorf("leaves of a roster that is kept: %+v", got.Leaves)
	}
	f.Must(state.Horizon{Until: 1000})
	third := f.Must(state.SetRoster{Nodes: []string{"c", "d"}, PreviousIndex: second.Index, KeepFrom: 1000})
	f.Must(state.Horizon{Until: 2000})
	if got := f.FSM.Limiter(); len(got.Leaves) != 0 || len(got.Rosters) != 2 {
		t.Errorf("the first roster is gone, and its leaves are not: %+v", got)
	}
	// One that is a member still must not come into a roster, though none names it.
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "e"}})
	f.Must(state.Leave{Leaver: "e", Heir: "d", List: list, Applied: b.Index})
	fourth := f.Must(state.SetRoster{Nodes: []string{"d"}, PreviousIndex: third.Index, KeepFrom: 1 << 60})
	f.Refused(state.CodeConflict, state.SetRoster{Nodes: []string{"d", "e"}, PreviousIndex: fourth.Index})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "e", RemovedAt: 11}})
	f.Must(state.SetRoster{Nodes: []string{"d", "f"}, PreviousIndex: fourth.Index, KeepFrom: 1 << 60})
	if got := f.FSM.Limiter(); len(got.Leaves) != 0 {
		t.Errorf("a leave that nothing needs: %+v", got.Leaves)
	}
}

func TestPutNode(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	calls := 0
	f.FSM.Subscribe(func() { calls++ })
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "b", PeerAddress: "h:1", JoinedAt: 5}})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "a", PeerAddress: "h:2"}})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "b", PeerAddress: "h:3", RemovedAt: 9}})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "b", PeerAddress: "h:4"}})
	f.Refused(state.CodeInvalid, state.PutNode{})
	got, err := f.FSM.Nodes()
	if err != nil {
		t.Fatal(err)
	}
	want := []state.NodeInfo{{ID: "a", PeerAddress: "h:2"}, {ID: "b", PeerAddress: "h:4", JoinedAt: 5, RemovedAt: 9}}
	if !slices.Equal(got, want) || calls != 4 {
		t.Errorf("got %+v and %d calls, want %+v and 4", got, calls, want)
	}
}
