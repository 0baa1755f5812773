package node_test

import (
	"slices"
	"testing"

	"sluice/limiter"
	"sluice/node"
	"sluice/node/nodetest"
	"sluice/node/problem"
)

// Nodes of 0.7.0 decide by the texts. So a text may change only in ways that those nodes still understand.
func TestProblems_OlderNodesUnderstandTheTexts(t *testing.T) {
	t.Parallel()
	c := nodetest.New(t, 2)
	c.Absent(1)
	n := c.Start(0)
	if err := n.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	silent := []limiter.PeerStats{{Node: "nod_b"}, {Node: "nod_c"}}
	problems := append(n.Problems(),
		node.LimiterProblem(limiter.Stats{MarkFailing: true}, false),
		node.LimiterProblem(limiter.Stats{Leaving: true}, false),
		node.LimiterProblem(limiter.Stats{}, true),
		node.LimiterProblem(limiter.Stats{Held: true}, false),
		node.LimiterProblem(limiter.Stats{GoneUntilMillis: 1}, false),
		node.LimiterProblem(limiter.Stats{OverflowCells: 1}, false),
		node.GossipProblem(silent, false),
		node.GossipProblem(silent, true),
	)
	var codes []problem.Code
	for _, p := range problems {
		codes = append(codes, p.Code)
		if older := problem.FromText(p.Text); older.Code != p.Code || !slices.Equal(older.Nodes, p.Nodes) {
			t.Errorf("an older node reads %q as %q about %q, want %q about %q", p.Text, older.Code, older.Nodes, p.Code, p.Nodes)
		}
	}
	want := []problem.Code{
		problem.Cluster, problem.Leader, problem.Unconfirmed, problem.Horizon, problem.Roster, problem.Starting, problem.Stopping,
		problem.MarkFailing, problem.Leaving, problem.StandIn, problem.ClockMoved, problem.ClockMoved, "limiter", problem.Gossip, problem.Gossip,
	}
	if !slices.Equal(codes, want) {
		t.Errorf("the codes are %q, want %q", codes, want)
	}
}
