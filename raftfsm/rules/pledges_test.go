package rules_test

import (
	"slices"
	"testing"

	"sluice/raftfsm/record"
	"sluice/raftfsm/recordtest"
	"sluice/raftfsm/state"
)

func TestRaisePledges(t *testing.T) {
	t.Parallel()
	s := recordtest.New()
	pledge := func(node string, units, until int64) state.Command {
		return state.RaisePledges{Node: node, Pledges: []state.Pledge{{Bucket: make([]byte, 16), Units: units, Until: until}}}
	}
	for i, step := range []struct {
		cmd     state.Command
		refused string
		want    []int64 // of node a
	}{
		{state.RaiseLevel{Level: 4}, "", nil},
		{pledge("a", 5, 100), "", []int64{5}},
		{pledge("a", 4, 100), "", []int64{5}},
		{pledge("ab", 9, 100), "", []int64{5}},
		{pledge("a", -1, 100), state.CodeInvalid, []int64{5}},
		{state.Horizon{Until: 100}, "", []int64{5}},
		{pledge("a", 7, 200), "", []int64{5, 7}},
		{state.Horizon{Until: 101}, "", []int64{5, 7}},
		{pledge("a", 8, 200), "", []int64{8}},
		{state.PutNode{Node: state.NodeInfo{ID: "a", RemovedAt: 1}}, "", []int64{8}},
		{pledge("a", 9, 200), state.CodeConflict, []int64{8}},
	} {
		data, err := state.Encode(state.Envelope{RequestID: [16]byte{byte(1 + i)}, ProposedAt: 1, Command: step.cmd})
		if err != nil {
			t.Fatal(err)
		}
		if result, err := s.Apply(uint64(1+i), data); err != nil || result.Refused != step.refused {
			t.Fatalf("step %d: got %+v, %v", i, result, err)
		}
		list, err := record.NewView(s).Pledges("a")
		if err != nil || !slices.EqualFunc(list, step.want, func(p state.Pledge, units int64) bool { return p.Units == units }) {
			t.Fatalf("step %d: got %+v, %v, want %v", i, list, err, step.want)
		}
	}
}
