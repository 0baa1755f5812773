package node

import (
	"testing"
	"time"

	"sluice/authapi"
)

func TestOperatorEvent_NamesWhoAsked(t *testing.T) {
	t.Parallel()
	n := &clusterMembers{self: "nod_1"}
	event := operatorEvent("cluster.node_removed", "nod_2", time.Now(), "asked_by", n.askedBy(authapi.Operator{}))
	if event.ActorID != "" || event.Detail[0].Value != "nod_1" {
		t.Errorf("an event of nobody: %+v", event)
	}
	if event = operatorEvent("cluster.node_removed", "nod_2", time.Now(), "asked_by", "ada@example.com@nod_1"); event.ActorID != "ada@example.com" || event.Detail[0].Value != "nod_1" {
		t.Errorf("an event of ada: %+v", event)
	}
}
