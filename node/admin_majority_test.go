package node_test

import (
	"strings"
	"testing"
	"time"

	"sluice/authapi/web"
	"sluice/node/adminapi"
	"sluice/node/nodetest"
)

// Without a majority every call that would change something is refused at once, with what to do; what only looks goes on.
func TestAdmin_WithoutMajority(t *testing.T) {
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Generous))
	left := c.Leader()
	for i := range c.Members {
		if i != left {
			c.Stop(i)
		}
	}
	m := c.Members[left]
	for _, call := range []struct {
		method, path string
		body         any
	}{
		{"POST", "/cluster/remove", adminapi.RemoveNode{Node: "node1"}},
		{"POST", "/cluster/remove", adminapi.RemoveNode{Node: "node2", Force: true}},
		{"POST", "/cluster/transfer-leader", adminapi.TransferLeader{}},
		{"POST", "/cluster/promote", struct{}{}},
		{"POST", "/cluster/demote", struct{}{}},
		{"POST", "/cluster/rotate-signing-key", struct{}{}},
		{"POST", "/cluster/keyring/install", struct{}{}},
		{"POST", "/secrets/rotate", adminapi.RotateSecrets{}},
		{"PUT", "/settings", struct{}{}},
		{"POST", "/users/anna/disable", struct{}{}},
		{"POST", "/restore", struct{}{}},
	} {
		began := time.Now()
		var p web.AdminProblem
		nodetest.Exchange(t, call.method, nodetest.AdminURL(m)+call.path, "", call.body, &p, 503)
		if took := time.Since(began); !strings.HasPrefix(p.Detail, "1 of 3 voters answers: nothing can be changed.") || took > time.Second+nodetest.Stall {
			t.Errorf("%s %s: %q after %s", call.method, call.path, p.Detail, took)
		}
	}
	nodetest.Exchange(t, "GET", nodetest.AdminURL(m)+"/cluster", "", nil, new(adminapi.ClusterStatus), 200)
}
