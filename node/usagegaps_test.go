package node_test

import (
	"errors"
	"net/http"
	"testing"

	"sluice/authapi/billing/usage"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
	"sluice/raftfsm/state"
)

func TestUsage_GapOfALostNode(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	leader, lost := c.Members[c.Leader()], c.Followers()[0]
	await := func(what string, holds func(state.UsageCoverage) bool) {
		nodetest.WaitFor(t, what, func() error {
			if coverage, err := leader.Node.State().UsageCoverage(); err != nil || holds(coverage) {
				return err
			}
			return errors.New("not yet")
		})
	}
	await("every node's progress", func(c state.UsageCoverage) bool { return len(c.Nodes) == 3 })
	anna := nodetest.SignUp(t, leader, "anna")
	want := func(when, reason string) {
		t.Helper()
		var report usage.Report
		nodetest.Exchange(t, "GET", nodetest.PublicURL(leader)+"/api/v1/organizations/"+anna.Org+"/usage", anna.Token, nil, &report, http.StatusOK)
		for _, gap := range report.Gaps {
			if gap.Reason == reason && gap.From > report.Since {
				return
			}
		}
		t.Errorf("%s: %+v, want a short gap for %s", when, report.Gaps, reason)
	}
	id := c.Members[lost].Node.ID()
	c.Stop(lost)
	want("while the node is down", "node_unreachable")
	if err := nodetest.AdminPost(leader, "/v1/cluster/remove", adminapi.RemoveNode{Node: id, Force: true}, new(adminapi.RemovedNode)); err != nil {
		t.Fatal(err)
	}
	want("right after the removal", state.GapNodeLost)
	await("the stored gap", func(c state.UsageCoverage) bool { return len(c.Gaps) == 1 })
	want("later", state.GapNodeLost)
}
