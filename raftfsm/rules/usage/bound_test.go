package usage_test

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

// Nodes of different versions apply the same log, so they must sum up the same rows.
func TestAddUsage_SumsUpLikeEarlierVersions(t *testing.T) {
	t.Parallel()
	f, random := fsmtest.Fresh(t), rand.New(rand.NewPCG(1, 2))
	for batch := range uint64(20) {
		rows := map[string]state.UsageCells{}
		for range 600 {
			labels := state.UsageLabels[string]{Route: "rs"[random.IntN(3):], Tag: "tuv"[random.IntN(4):], Measure: state.UsageMeasure(random.IntN(3))}
			day := state.UsageDay(uint16(9 + random.IntN(2)))
			name := fmt.Appendf(day, "org_%d\x00cus_%d\x00key_%d", random.IntN(2), random.IntN(90), random.IntN(2))
			rows[string(labels.Append(name))] = state.UsageCells{}.Append(uint8(random.IntN(3)), state.UsageCounts{1 + random.Uint64N(200)})
		}
		var w state.UsageWriter
		for _, name := range slices.Sorted(maps.Keys(rows)) {
			w.Add([]byte(name), rows[name])
		}
		f.Must(state.AddUsage{Run: "a", Batch: batch + 1, Rows: w.Rows, MaxRows: 300})
	}
	hash := sha256.New()
	for _, day := range []uint16{9, 10} {
		err := f.View.EachUsageIn(state.UsageDay(day), nil, func(name state.UsageName, cells state.UsageCells, _ string) { fmt.Fprintln(hash, name, cells) })
		if err != nil {
			t.Fatal(err)
		}
	}
	room, extent := fsmtest.Get[state.UsageRoom](t)(f.View.UsageRoom(10, "org_1")), fsmtest.Get[state.UsageExtent](t)(f.View.UsageExtent())
	if got, want := fmt.Sprintf("%.8x %v %d", hash.Sum(nil), room, extent.Bytes), "1682e8bf6694641c {453 75 true} 27566"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
