package capacity

import (
	"encoding/json"
	"math"
	"slices"
	"testing"

	"sluice/bench/load"
)

func TestGrowth_EveryScenario(t *testing.T) {
	t.Parallel()
	var table growthTable
	if err := json.Unmarshal(growthText, &table); err != nil {
		t.Fatal(err)
	}
	for _, scenario := range load.Scenarios() {
		g, ok := growthOf([]load.Share{{Scenario: scenario.Name, Weight: 1}, {Scenario: "verify-key", Weight: 9}})
		if !ok || !slices.Equal(g.Nodes, []int{1, 3, 5}) || g.Share < 0 || g.Share > 5 {
			t.Errorf("%s: %+v", scenario.Name, g)
		}
	}
	g := Growth{Share: 0.5}
	if f := g.factor(1, 3); math.Abs(f-1.5) > 1e-9 {
		t.Errorf("three nodes take %v times as much as one, want 1.5: each request costs twice as much", f)
	}
}
