package node_test

import (
	"slices"
	"testing"

	"sluice/limiter"
	"sluice/node"
	"sluice/node/cluster/problem"
	"sluice/node/nodetest"
)

func TestProblems_HaveCodes(t *testing.T) {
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
	}
	if got := problems[len(problems)-1].Nodes; !slices.Equal(got, []string{"nod_b", "nod_c"}) {
		t.Errorf("the problem of gossip is about %q, want both silent nodes", got)
	}
	want := []problem.Code{
		problem.Cluster, problem.Leader, problem.Unconfirmed, problem.Horizon, problem.Roster, problem.Starting, problem.Stopping,
		problem.MarkFailing, problem.Leaving, problem.StandIn, problem.ClockMoved, problem.ClockMoved, "limiter", problem.Gossip, problem.Gossip,
	}
	if !slices.Equal(codes, want) {
		t.Errorf("the codes are %q, want %q", codes, want)
	}
}
