package departure

import (
	"strings"
	"testing"

	"sluice/raftfsm/state"
)

func TestSharesEnd(t *testing.T) {
	t.Parallel()
	for history, want := range map[string]int64{"abc": 0, "ab": 0, "abc ab abd": 1, "abc ab abc": 0, "abc ab abc ab": 3, "abc bc a": 0, "abc b a": 0} {
		var rosters []state.Roster
		for i, nodes := range strings.Fields(history) {
			rosters = append(rosters, state.Roster{From: int64(i), Nodes: strings.Split(nodes, "")})
		}
		if got := sharesEnd(rosters, "c"); got != want {
			t.Errorf("%s: got %d, want %d", history, got, want)
		}
	}
}
