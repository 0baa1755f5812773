package gossip

import (
	"net"
	"testing"
	"time"

	"sluice/limiter/base/longtest"
	"sluice/node/cluster/peer"
	"sluice/node/secret"
)

// mutePort returns a port that accepts connections and answers nothing, like that of a paused node.
func mutePort(t *testing.T) *net.TCPListener {
	t.Helper()
	port, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { port.Close() })
	return port
}

const (
	rejoinWithin = 5 * time.Second
	stall        = 3 * time.Second // nodetest.Stall; that package imports this one
)

// After a one-way partition, a lost member may still see the others, so it does not search for them. They must find it, even if an
// attempt has just failed and other lost members keep them waiting.
func TestRejoin_FindsAMemberThatDoesNotSearch(t *testing.T) {
	t.Parallel()
	findLostMember(t, rejoinWithin+stall)
}

// The same without room for a stall.
func TestRejoin_FindsAMemberThatDoesNotSearch_Long(t *testing.T) {
	longtest.Skip(t)
	findLostMember(t, rejoinWithin)
}

func findLostMember(t *testing.T, within time.Duration) {
	noMembers := func() []peer.Addr { return nil }
	seen, lost := gossiper(t, "clu_1", 1, noMembers), gossiper(t, "", 1, noMembers)
	members := []peer.Addr{{ID: seen.cfg.Self, Gossip: seen.address}, {ID: lost.cfg.Self, Gossip: lost.address}}
	for range 3 {
		members = append(members, peer.Addr{ID: newNodeID(), Gossip: mutePort(t).Addr().String()})
	}
	g := gossiper(t, "clu_1", 1, func() []peer.Addr { return members })
	eventually(t, "the first attempt", func() bool { return g.IsAlive(seen.cfg.Self) && g.LastTriedAddress(lost.cfg.Self) != "" })

	if err := lost.start("clu_1", [][]byte{testGossipKey(1)}, noMembers, secret.ValidNodeID); err != nil {
		t.Fatal(err)
	}
	back := time.Now()
	eventually(t, "the member is seen", func() bool { return g.IsAlive(lost.cfg.Self) })
	if took := time.Since(back); took > within {
		t.Errorf("the member is seen after %s, want %s at most", took, within)
	}
}

// While a member is lost, an attempt is always under way. It must not delay the node's end.
func TestTransport_ShutdownEndsDialledStreams(t *testing.T) {
	t.Parallel()
	g, address := gossiper(t, "", 1, nil), mutePort(t).Addr().String()
	stream, err := g.transport.DialTimeout(address, time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Close()
	if err := stream.SetDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	if err := g.transport.Shutdown(); err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Read(make([]byte, 1)); err == nil || isTimeout(err) {
		t.Errorf("read after the shutdown: got %v, want a closed connection", err)
	}
	if late, err := g.transport.DialTimeout(address, time.Minute); err == nil {
		late.Close()
		t.Error("a stream was dialled after the shutdown")
	}
}
