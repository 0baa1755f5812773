package raftfsm_test

import (
	"fmt"
	"strings"
	"testing"

	"sluice/raftfsm"
	"sluice/raftfsm/state"
)

// usageRows has one admitted request for every step-th key in [from, to), at an hour of a day.
func usageRows(day uint16, hour uint8, from, to, step int) []byte {
	var w state.UsageWriter
	for i := from; i < to; i += step {
		name := fmt.Appendf(state.UsageDay(day), "org_1\x00%05d%s\x00key_1", i, strings.Repeat("x", 200))
		w.Add(name, state.UsageCells{}.Append(hour, state.UsageCounts{1}))
	}
	return w.Rows
}

// wantUsage compares the admitted requests of a day by hour.
func (f *fixture) wantUsage(day uint16, want string) {
	f.t.Helper()
	got := map[uint8]uint64{}
	err := f.view.EachUsage(state.UsageDay(day), func(_ state.UsageName, cells state.UsageCells) {
		for len(cells) > 0 {
			hour, counts := cells.Next()
			got[hour] += counts[state.UsageAdmitted]
		}
	})
	if err != nil || fmt.Sprint(got) != want {
		f.t.Errorf("day %d has %v, %v; want %s", day, got, err, want)
	}
}

func TestAddUsage_OnceAndBounded(t *testing.T) {
	t.Parallel()
	f := fresh(t)
	for from := 0; from < 2000; from += 200 { // each repeats 50 rows
		f.must(state.AddUsage{Run: "a", Batch: 2, Rows: usageRows(9, 5, max(from-50, 0), from+200, 1)})
	}
	f.must(state.AddUsage{Run: "a", Batch: 1, Rows: usageRows(9, 5, 3000, 3010, 1)}) // a late copy of an earlier batch
	f.wantUsage(9, "map[5:2000]")

	scattered := state.AddUsage{Run: "b", Batch: 1, Rows: usageRows(9, 4, 0, 2000, 40)}
	if first, second := f.must(scattered).Count, f.must(scattered).Count; first != 32 || second != 50 {
		t.Errorf("50 rows on 50 pages were done up to %d and %d, want 32 and 50", first, second)
	}
	good := usageRows(9, 1, 0, 2, 1)
	for _, rows := range [][]byte{good[:len(good)-1], append(usageRows(9, 1, 5, 6, 1), good...), usageRows(9, 25, 0, 1, 1), {0, 1, 'x', 1, 0}} {
		f.refused(state.CodeInvalid, state.AddUsage{Run: "c", Rows: rows})
	}
	f.wantUsage(9, "map[4:50 5:2000]")

	for f.must(state.PruneUsage{DropBefore: 9, FoldBefore: 10}).Count > 0 {
	}
	f.wantUsage(9, "map[24:2050]")
	for f.must(state.PruneUsage{DropBefore: 10}).Count > 0 {
	}
	f.must(scattered) // its mark is gone
	f.wantUsage(9, "map[]")
	if extent := get[state.UsageExtent](t)(f.view.UsageExtent()); extent.Bytes != 0 || extent.DaysFrom != 10 {
		t.Errorf("after all is dropped: %+v", extent)
	}
}

func TestUsage_GoldenBytesAndRestore(t *testing.T) {
	t.Parallel()
	f, other := fresh(t), fresh(t)
	f.must(initCluster("cluster_golden"))
	f.must(state.AddUsage{Run: "a", Batch: 1, Rows: usageRows(9, 5, 0, 2, 1)})
	last := state.AddUsage{Run: "a", Batch: 1, Rows: usageRows(10, 5, 0, 40, 1)} // two pages
	f.must(last)
	f.must(state.PruneUsage{FoldBefore: 10})
	other.must(initCluster("cluster_other"))
	if err := other.fsm.Restore(reader(replaced(t, other, golden(t, f, "v1-usage.snap"), raftfsm.Replacement{}))); err != nil {
		t.Fatal(err)
	}
	other.must(last)
	other.wantUsage(9, "map[24:2]")
	other.wantUsage(10, "map[5:40]")
}
