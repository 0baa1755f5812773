package node_test

import (
	"testing"

	"sluice/node/nodetest"
)

// Whoever embeds a node may close it while it drains, and so before it comes to say goodbye.
func TestDrain_OfClosedNode(t *testing.T) {
	t.Parallel()
	n := nodetest.Start(t, 1).Members[0].Node
	if err := n.Close(); err != nil {
		t.Fatal(err)
	}
	if err := n.Drain(nodetest.Context(t)); err != nil {
		t.Error(err)
	}
}
