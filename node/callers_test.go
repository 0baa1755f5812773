package node_test

import (
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/adminapi"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/peer"
	"sluice/node/nodetest"
	"sluice/node/secret"
)

// A node that was removed still has the cluster secret. It can greet the members, but it can make none of their other calls.
func TestPeerCalls_RefuseARemovedNode_Long(t *testing.T) {
	longtest.Skip(t)
	t.Parallel()
	c := nodetest.Start(t, 3, nodetest.WithConfig(nodetest.Admin))
	leader, followers := c.Members[c.Leader()], c.Followers()
	follower, removed := c.Members[followers[0]], c.Members[followers[1]].Node.ID()
	c.Stop(followers[1])
	if err := nodetest.AdminPost(leader, "/v1/cluster/remove", adminapi.RemoveNode{Node: removed}, new(adminapi.RemovedNode)); err != nil {
		t.Fatal(err)
	}
	nodetest.WaitCaughtUp(t, follower.Node, leader.Node)

	material, err := secret.Read("secrets.cluster", leader.Config.Secrets.Cluster, "")
	if err != nil {
		t.Fatal(err)
	}
	keys, err := secret.DeriveClusterKeys(material)
	if err != nil {
		t.Fatal(err)
	}
	network, err := peer.New(peer.Config{
		Self: secret.PeerIdentity{NodeID: removed, Cluster: leader.Config.Cluster}, Keys: keys, Clocks: clustertime.NewPeers(time.Now),
		ClusterID: func() string { return "" }, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer network.Close()
	refuses := func(m *nodetest.Member, calls ...string) {
		t.Helper()
		for _, call := range calls {
			method, path, _ := strings.Cut(call, " ")
			nodetest.WaitFor(t, m.Config.Name+" to answer "+call, func() error {
				_, err := network.Client().Do(nodetest.Context(t), m.Node.PeerAddress(), method, path, []byte{0xa0}, peer.MaxHelloBytes) // an empty map
				var refused *peer.RefusedError
				if err == nil || errors.Is(err, peer.ErrNoSuchCall) || errors.As(err, &refused) && refused.Reason != "not a member of the cluster" {
					t.Fatalf("%s at %s: got %v, want a refusal because the caller is not a member", call, m.Config.Name, err)
				}
				if refused == nil {
					return err // the node could not ask the leader in time
				}
				return nil
			})
		}
	}
	for _, m := range []*nodetest.Member{leader, follower} {
		if _, err := network.Client().Hello(nodetest.Context(t), m.Node.PeerAddress()); err != nil {
			t.Errorf("hello at %s: %v", m.Config.Name, err)
		}
		refuses(m, "POST /v1/leave", "POST /v1/drained", "POST /v1/console", "POST /v1/refusals", "POST /v1/refusing", "POST /v1/bequest", "POST /v1/census", "POST /v1/figures", "POST /v1/findings",
			"POST /v1/usage", "POST /v1/settings", "POST /v1/limits", "POST /v1/census/last", "POST /v1/diagnosis", "POST /v1/links", "GET /v1/keyring", "POST /v1/callers",
			"POST /v1/write-time", "POST /v1/challenge")
	}
	refuses(c.Members[c.Leader()], "POST /v1/forwards", "POST /v1/barrier", "POST /v1/transfer", "POST /v1/vote")
	other := c.Members[c.Followers()[0]].Node.PeerAddress()
	if _, err := network.Client().Do(nodetest.Context(t), other, http.MethodPost, "/v1/vote", nil, peer.MaxSmallBody); !errors.Is(err, peer.ErrNotLeader) {
		t.Errorf("a call for the leader at a follower: got %v, want %v", err, peer.ErrNotLeader)
	}
}
