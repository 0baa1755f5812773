package membership

import (
	"testing"
	"time"

	"sluice/authapi/operator"
)

func TestOperatorEvent_NamesWhoAsked(t *testing.T) {
	t.Parallel()
	n := &Membership{self: "nod_1"}
	event := OperatorEvent("cluster.node_removed", "nod_2", time.Now(), "asked_by", n.AskedBy(operator.Operator{}))
	if event.ActorID != "" || event.Detail[0].Value != "nod_1" {
		t.Errorf("an event of nobody: %+v", event)
	}
	if event = OperatorEvent("cluster.node_removed", "nod_2", time.Now(), "asked_by", "ada@example.com@nod_1"); event.ActorID != "ada@example.com" || event.Detail[0].Value != "nod_1" {
		t.Errorf("an event of ada: %+v", event)
	}
}
