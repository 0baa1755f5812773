package settings

import (
	"context"
	"net"
	"sync"
	"testing"
	"time"

	"sluice/limiter"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/peer"
	"sluice/node/secret"
)

// TestCalls_OverTheWire lets a node call itself.
func TestCalls_OverTheWire(t *testing.T) {
	t.Parallel()
	none := func() string { return "" }
	network, err := peer.New(peer.Config{Self: secret.PeerIdentity{NodeID: newNodeID(), Cluster: "blue"}, Clocks: clustertime.NewPeers(time.Now), ClusterID: none, Log: discard()})
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := network.NewServer(none, nil, nil)
	peer.Handle(server, pathSettings, peer.Anybody, maxSettingsRequest, func(_ context.Context, _ string, req settingsRequest) (settingsReply, error) {
		return settingsReply{Problems: []string{req.Source + ": " + req.Text}}, nil
	})
	peer.Handle(server, pathExplain, peer.Anybody, maxExplainRequest, func(_ context.Context, _ string, req ExplainRequest) (ExplainReply, error) {
		return ExplainReply{Buckets: []*limiter.Explanation{{Used: 1500, Cells: []limiter.CellView{{Peer: "b", Given: true}}}, nil}[:len(req.Buckets)]}, nil
	})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	var wg sync.WaitGroup
	defer wg.Wait()
	network.Serve(ctx, ln, server, wg.Go)
	defer network.Close()

	rpc, address := network.Client(), ln.Addr().String()
	two := ExplainRequest{Buckets: make([]ExplainedBucket, 2)}
	if reply, err := CallExplain(ctx, rpc, address, two); err != nil || reply.Buckets[1] != nil || reply.Buckets[0].Used != 1500 || !reply.Buckets[0].Cells[0].Given {
		t.Errorf("explain: %+v, %v", reply, err)
	}
	if reply, err := peer.Call[settingsReply](ctx, rpc, address, pathSettings, settingsRequest{Source: "s", Text: "bad"}, maxSettingsAnswer); err != nil || len(reply.Problems) != 1 || reply.Problems[0] != "s: bad" {
		t.Errorf("settings: %+v, %v", reply, err)
	}
}
