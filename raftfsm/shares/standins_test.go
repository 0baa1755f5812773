package shares

import (
	"testing"

	"sluice/raftfsm/state"
)

func TestSetStandIn(t *testing.T) {
	var l state.LimiterState
	for _, c := range []struct {
		what             string
		inc              uint64
		holder, previous string
		ok               bool
		want             string
	}{
		{"a move before the beginning", 2, "c", "b", false, ""},
		{"the beginning", 2, "b", "", true, "b"},
		{"its repetition", 2, "b", "", true, "b"},
		{"a second beginning", 2, "c", "", false, "b"},
		{"a move", 2, "c", "b", true, "c"},
		{"an end by the previous holder", 2, "", "b", false, "c"},
		{"an end by the node", 2, "", "", true, ""},
		{"a late beginning", 2, "b", "", false, ""},
		{"a late move", 2, "b", "c", false, ""},
		{"the next process", 3, "b", "", true, "b"},
		{"a late end", 2, "", "", false, "b"},
		{"an end by the holder", 3, "", "b", true, ""},
	} {
		in := state.StandIn{Node: "a", Incarnation: c.inc, Holder: c.holder, UntilMillis: StandInMillis}
		if ok := SetStandIn(&l, state.SetStandIn{StandIn: in, Previous: c.previous}); ok != c.ok || KeptInRosterBy(&l, "a", 0) != c.want {
			t.Fatalf("%s: %t and %+v, want %t and the holder %q", c.what, ok, l.StandIns, c.ok, c.want)
		}
	}
	l.Horizon = 2*StandInMillis + 1
	SetStandIn(&l, state.SetStandIn{StandIn: state.StandIn{Node: "b", Incarnation: 1, Holder: "c", UntilMillis: 3 * StandInMillis}})
	if len(l.StandIns) != 1 || KeptInRosterBy(&l, "b", 3*StandInMillis-lastWindowsMillis) != "" {
		t.Errorf("later, the state has %+v, or keeps a node in the roster for too long", l.StandIns)
	}
}
