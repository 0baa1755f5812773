package capacity

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"sluice/bench/load"
)

//go:embed growth.json
var growthText []byte

// growthTable is the processor time of one request, of all nodes together. bench/README.md says how to measure it again.
type growthTable struct {
	Measured  string `json:"measured"` // when and on what
	Scenarios map[string][]struct {
		Nodes  int     `json:"nodes"`
		Micros float64 `json:"cpu_us"`
	} `json:"scenarios"`
}

// Growth is what each further node adds to the cost of a request.
type Growth struct {
	// Share is a fraction of the cost with one node. N nodes make a request 1 + Share·(N−1) times as expensive.
	Share float64 `json:"share"`
	Nodes []int   `json:"nodes"` // the cluster sizes behind the built-in figure
}

// growthOf weighs the scenarios of a load by what they cost. ok is false if one of them was not measured.
func growthOf(mix []load.Share) (g Growth, ok bool) {
	var table growthTable
	if err := json.Unmarshal(growthText, &table); err != nil {
		panic(fmt.Sprintf("growth.json: %v", err)) // a test reads it
	}
	cost := make(map[int]float64)
	for _, s := range mix {
		points := table.Scenarios[s.Scenario]
		if len(points) < 2 || points[0].Nodes != 1 {
			return g, false
		}
		for _, p := range points {
			cost[p.Nodes] += float64(s.Weight) * p.Micros
		}
	}
	g.Nodes = slices.Sorted(maps.Keys(cost))
	// The line through the cost with one node that lies nearest to the others.
	var above, below float64
	for _, n := range g.Nodes {
		more := float64(n - 1)
		above += more * (cost[n]/cost[1] - 1)
		below += more * more
	}
	g.Share = max(above/below, 0)
	return g, true
}

// factor is how many times as much as n nodes so many take: Gunther's Universal Scalability Law without its last term.
func (g Growth) factor(n, nodes int) float64 {
	return float64(nodes) / float64(n) * (1 + g.Share*float64(n-1)) / (1 + g.Share*float64(nodes-1))
}
