package peer

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"sluice/node/wait"
)

// A node of 0.6.0 ends when its otherCluster is called with the id of a recovered cluster, whether by a call or by a refusal.
func TestRecoveredCluster_KeepsItsIDFromOlderOnes(t *testing.T) {
	t.Parallel()
	const older, newer = "clu_1", "clu_1_r1_0a0b0c0d"
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	heard := make(chan string, 8) // by the older cluster
	hear := func(_ Addr, id string) { heard <- id }
	serve := func(clusterID string, other func(Addr, string)) string {
		creds := credentials(t, "secret", "blue", time.Now)
		p, address := listenPeers(t, creds)
		s := &Server{
			mux: http.NewServeMux(), creds: creds, slots: wait.NewSlots(maxServedCalls),
			clusterID: func() string { return clusterID }, heard: func(Addr) {}, otherCluster: other,
		}
		s.HandleHello(func(string) Hello { return Hello{NodeID: creds.self.NodeID, Formed: clusterID} })
		srv := s.httpServer(discard())
		go srv.Serve(p.listener(p.rpc, advertisedAddr(address)))
		t.Cleanup(func() { srv.Close() })
		return address
	}
	client := func(clusterID string, other func(Addr, string)) *Client {
		d := dialerOf(t, credentials(t, "secret", "blue", time.Now), "")
		c := &Client{http: newRPCClient(d), clusterID: func() string { return clusterID }, otherCluster: other}
		t.Cleanup(c.close)
		return c
	}
	olderAt, newerAt := serve(older, hear), serve(newer, func(Addr, string) {})
	recovered := client(newer, nil)

	var refused *RefusedError
	if _, err := client(older, hear).Hello(ctx, newerAt); !errors.As(err, &refused) {
		t.Errorf("a call to the recovered cluster: got %v, want a refusal", err)
	}
	if _, err := recovered.Hello(ctx, olderAt); !errors.Is(err, ErrOtherCluster) {
		t.Errorf("a call to the older cluster: got %v, want ErrOtherCluster", err)
	}
	if _, err := recovered.Hello(ctx, newerAt); err != nil {
		t.Errorf("a call within the recovered cluster: %v", err)
	}
	if len(heard) > 0 {
		t.Fatalf("the older cluster has heard of %s", <-heard)
	}
	recovered.Supersede(ctx, olderAt)
	select {
	case id := <-heard:
		if id != newer {
			t.Errorf("the superseded node has heard of %s, want %s", id, newer)
		}
	case <-ctx.Done():
		t.Error("the superseded node has heard nothing")
	}
}
