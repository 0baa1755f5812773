package clustertest_test

import (
	"testing"

	"sluice/node/nodetest"
	"sluice/raftfsm/fsmtest"
	"sluice/raftfsm/state"
)

func largeCommand() state.CreateOrg {
	answer := fsmtest.Idempotency("one", "body", 1<<50)
	answer.SealedBody = make([]byte, 100<<10)
	return state.CreateOrg{Organization: state.Organization{ID: "org_large", Name: "large"}, OwnerID: "usr_ada", Idempotency: answer}
}

func TestLargeCommand_IsForwardedAndReplayed(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 2)
	n := c.Members[c.Followers()[0]].Node
	nodetest.MustRegister(t, n, "ada")
	for _, replay := range []bool{false, true} {
		result, err := n.Cluster().Propose(nodetest.Context(t), nodetest.RequestID(), largeCommand())
		if err != nil || result.Refused != "" || (result.Replay != nil) != replay {
			t.Fatalf("got the refusal %q, the error %v and a replay: %v; want only a replay: %v", result.Refused, err, result.Replay != nil, replay)
		}
	}
}
