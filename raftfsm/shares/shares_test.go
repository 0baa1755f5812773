package shares

import (
	"fmt"
	"testing"
	"time"

	"sluice/raftfsm/state"
)

// Two years are how long rosters are kept for windows of a year. Their record has to stay below the size from which on Badger keeps values apart.
func TestRosters_TwoYearsFit(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{2, 3, 27} {
		rosters, size := worstRosters(nodes, 2*366*24*time.Hour)
		if rosters > 2000 || size > 1<<20 {
			t.Errorf("%d nodes: %d rosters of %d bytes", nodes, rosters, size)
		}
	}
}

// worstRosters is how many rosters of so many nodes, and of what size, there are at most if they are kept for a time: each is made as soon as
// the one before governs.
func worstRosters(nodes int, keep time.Duration) (count, size int) {
	ids := make([]string, nodes)
	for i := range ids {
		ids[i] = fmt.Sprintf("nod_%026d", i)
	}
	var rosters []state.Roster
	for at := int64(0); at < keep.Milliseconds(); {
		rosters = append(rosters, state.Roster{Index: 1 << 40, From: 1 << 41, Nodes: ids})
		at += max(rosterDelay(rosters), 1000)
	}
	value, err := state.Marshal(state.LimiterState{Rosters: rosters})
	if err != nil {
		panic(err)
	}
	return len(rosters), len(value)
}
