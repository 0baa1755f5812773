package rules_test

import (
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func TestAddUsage_OnceAndBounded(t *testing.T) {
	t.Parallel()
	f := fsmtest.Fresh(t)
	for from := 0; from < 2000; from += 200 { // each repeats 50 rows
		f.Must(state.AddUsage{Run: "a", Batch: 2, Rows: fsmtest.UsageRows(9, 5, max(from-50, 0), from+200, 1)})
	}
	f.Must(state.AddUsage{Run: "a", Batch: 1, Rows: fsmtest.UsageRows(9, 5, 3000, 3010, 1)}) // a late copy of an earlier batch
	f.WantUsage(9, "map[5:2000]")

	scattered := state.AddUsage{Run: "b", Batch: 1, Rows: fsmtest.UsageRows(9, 4, 0, 2000, 40)}
	if first, second := f.Must(scattered).Count, f.Must(scattered).Count; first != 32 || second != 50 {
		t.Errorf("50 rows on 50 pages were done up to %d and %d, want 32 and 50", first, second)
	}
	good := fsmtest.UsageRows(9, 1, 0, 2, 1)
	for _, rows := range [][]byte{good[:len(good)-1], append(fsmtest.UsageRows(9, 1, 5, 6, 1), good...), fsmtest.UsageRows(9, 25, 0, 1, 1), {0, 1, 'x', 1, 0}} {
		f.Refused(state.CodeInvalid, state.AddUsage{Run: "c", Rows: rows})
	}
	f.WantUsage(9, "map[4:50 5:2000]")

	for f.Must(state.PruneUsage{DropBefore: 9, FoldBefore: 10}).Count > 0 {
	}
	f.WantUsage(9, "map[24:2050]")
	for f.Must(state.PruneUsage{DropBefore: 10}).Count > 0 {
	}
	f.Must(scattered) // its mark is gone
	f.WantUsage(9, "map[]")
	if extent := fsmtest.Get[state.UsageExtent](t)(f.View.UsageExtent()); extent.Bytes != 0 || extent.DaysFrom != 10 {
		t.Errorf("after all is dropped: %+v", extent)
	}
}
