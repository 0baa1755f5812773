package batch_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

const hour = int64(time.Hour / time.Millisecond)

// One entry with a wrong time must not last: the next one has the right time again, and every rule goes by that.
func TestLogTime_IsOverWithTheNextEntry(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Register("ann")
	f.CreateKey("key_a", "ann", "*")
	f.Must(state.RaiseLevel{Level: state.Level})
	right := f.Now
	for _, ahead := range []int64{8 * hour, 100 * 24 * hour, -8 * hour} {
		f.Now = right + ahead
		f.Must(state.RecordKeyUse{Keys: []state.KeyUses{{KeyID: "key_a", At: f.Now, IP: "192.0.2.1", Count: 1}}})
		f.Now = right
		f.Must(state.UseOnce{Once: state.Once{Hash: fsmtest.Hash(fmt.Sprint("state", ahead)), Kind: "state", ExpiresAt: right + hour/6}})
		if live := fsmtest.Get[[]state.Session](t)(f.View.SessionsOf("usr_ann")); len(live) != 1 {
			t.Errorf("after a time %d hours ahead the user has %d sessions", ahead/hour, len(live))
		}
		f.Must(state.RecordKeyUse{Keys: []state.KeyUses{{KeyID: "key_a", At: f.Now, IP: "192.0.2.2", Count: 1}}})
		if usage := fsmtest.Get[[]state.KeyUsage](t)(f.View.KeyUsage("key_a"))[0]; usage.LastAt > f.Now || usage.LastIP != "192.0.2.2" && ahead > 0 {
			t.Errorf("after a time %d hours ahead the key's last use is %+v, and it is %d", ahead/hour, usage, f.Now)
		}
	}
}

// Logs of before have the greatest time that any proposer had, and apply as they did.
func TestLogTime_OfOlderLevels(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	right := f.Now
	once := state.UseOnce{Once: state.Once{Hash: fsmtest.Hash("state"), Kind: "state", ExpiresAt: right + hour/6}}
	f.Now += 8 * hour
	f.Must(state.Barrier{})
	f.Now = right
	f.Refused(state.CodeAlreadyUsed, once)
	f.Must(state.RaiseLevel{Level: state.Level})
	f.Must(once) // and a cluster that has a wrong time is rid of it with the level
}

// Request ids that were kept while the time was ahead are forgotten when their own time has come, and not hours later.
func TestLogTime_RequestsAreForgotten(t *testing.T) {
	t.Parallel()
	for _, by := range []string{"the next commands", "Prune"} {
		f := fsmtest.Fresh(t)
		f.Must(state.RaiseLevel{Level: state.Level})
		right := f.Now
		f.Now += 8 * hour
		first := state.Envelope{RequestID: f.RequestID(), ProposedAt: f.Now, Command: state.SetPlan{OrganizationID: "org_none"}}
		f.Send(first)
		f.Now = right + 2
		f.Must(state.Barrier{})
		again := func() uint64 { // the index of the entry whose result it is
			e := first
			e.ProposedAt = f.Now
			return f.Send(e).Index
		}
		if index := again(); index == f.Index {
			t.Error("a request that was sent again happened twice")
		}
		f.Now = right + hour/3
		if by == "Prune" {
			f.Must(state.Prune{RequestsBefore: f.Now - 1000})
		} else {
			f.Index += 5000
			f.Must(state.Barrier{})
		}
		if index := again(); index != f.Index {
			t.Errorf("%s left a request id that is out of date", by)
		}
		if err := fsmtest.Fresh(t).FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
			t.Errorf("restore: %v", err)
		}
	}
}

// Each node reads the nodes every second. What that costs must not grow with those that left, and none of them may come back.
func TestNodes_ThatLeftAreForgotten(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "old", PeerAddress: "h:0", RemovedAt: 5}})
	f.Must(state.RaiseLevel{Level: state.Level})
	roster := f.Must(state.SetRoster{Nodes: []string{"a", "b"}})
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "a", PeerAddress: "h:1"}})
	for i := range 200 {
		f.Must(state.PutNode{Node: state.NodeInfo{ID: fmt.Sprint("n", i), PeerAddress: "h:2"}})
		f.Must(state.PutNode{Node: state.NodeInfo{ID: fmt.Sprint("n", i), PeerAddress: "h:2", RemovedAt: 7}})
	}
	f.Must(state.PutNode{Node: state.NodeInfo{ID: "b", PeerAddress: "h:3", RemovedAt: 9}})
	ids := func() (ids []string) {
		for _, n := range fsmtest.Get[[]state.NodeInfo](t)(f.FSM.Nodes()) {
			ids = append(ids, n.ID)
		}
		return ids
	}
	if got, want := ids(), []string{"a", "b", "old"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	f.Must(state.Prune{})
	if got, want := ids(), []string{"a", "b"}; !slices.Equal(got, want) {
		t.Errorf("a roster names b still: got %v, want %v", got, want)
	}
	f.Must(state.Horizon{Until: 100})
	f.Must(state.SetRoster{Nodes: []string{"a"}, PreviousIndex: roster.Index, KeepFrom: 1 << 60})
	f.Must(state.Prune{})
	other := fsmtest.Fresh(t)
	if err := other.FSM.Restore(fsmtest.Reader(fsmtest.TakeSnapshot(t, f.FSM))); err != nil {
		t.Fatal(err)
	}
	f.FSM, f.View = other.FSM, other.View
	for _, id := range []string{"old", "n7", "b"} {
		f.Must(state.PutNode{Node: state.NodeInfo{ID: id, PeerAddress: "h:4"}})
		f.Refused(state.CodeConflict, state.Leave{Leaver: "a", Heir: id, List: fsmtest.Hash("list")})
	}
	if got, want := ids(), []string{"a"}; !slices.Equal(got, want) {
		t.Errorf("nodes that were removed came back: got %v, want %v", got, want)
	}
	one, two := fsmtest.Get[[]state.NodeInfo](t)(f.FSM.Nodes()), fsmtest.Get[[]state.NodeInfo](t)(f.FSM.Nodes())
	if &one[0] != &two[0] {
		t.Error("each reading of the nodes takes them from the database")
	}
}
