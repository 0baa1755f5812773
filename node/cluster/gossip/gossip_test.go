package gossip

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"log/slog"
	mathrand "math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"sluice/limiter/base/longtest"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/peer"
	"sluice/node/secret"
)

func TestPacket_RoundTrip(t *testing.T) {
	t.Parallel()
	id := newNodeID()
	for _, size := range []int{0, 1, maxPacket} {
		msg, err := sealPacket(id, bytes.Repeat([]byte{7}, size))
		if err != nil {
			t.Fatal(err)
		}
		from, packet, ok := openPacket(msg)
		if !ok || from != id || len(packet) != size {
			t.Errorf("%d bytes: from %s, %d bytes, %t", size, from, len(packet), ok)
		}
	}
	if _, err := sealPacket(id, make([]byte, maxPacket+1)); err == nil {
		t.Error("a packet beyond the limit was sealed")
	}
}

func FuzzOpenPacket(f *testing.F) {
	msg, err := sealPacket(newNodeID(), []byte("packet"))
	if err != nil {
		f.Fatal(err)
	}
	f.Add(msg)
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, msg []byte) {
		from, packet, ok := openPacket(msg)
		if !ok {
			return
		}
		if !secret.ValidNodeID(from) || len(packet) > maxPacket {
			t.Fatalf("from %q, %d bytes", from, len(packet))
		}
		again, err := sealPacket(from, packet)
		if err != nil || !bytes.Equal(again, msg) {
			t.Fatalf("comes back as %x, %v, want %x", again, err, msg)
		}
	})
}

func testGossipKey(b byte) []byte { return append(bytes.Repeat([]byte{0}, 31), b) }

// member of a gossip on loopback.
func gossiper(t *testing.T, clusterID string, key byte, members func() []peer.Addr) *Gossip {
	t.Helper()
	g, err := Listen(Config{Self: newNodeID(), Settings: Settings{Listen: "127.0.0.1:0"}, Clocks: clustertime.NewPeers(time.Now), Log: discard()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := g.Close(); err != nil {
			t.Errorf("close gossip: %v", err)
		}
	})
	if clusterID != "" {
		if err := g.start(clusterID, [][]byte{testGossipKey(key)}, members, secret.ValidNodeID); err != nil {
			t.Fatal(err)
		}
	}
	return g
}

func TestGossip_PacketsAndStrangers(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var all []peer.Addr
	members := func() []peer.Addr {
		mu.Lock()
		defer mu.Unlock()
		return all
	}
	enter := func(g *Gossip) {
		mu.Lock()
		defer mu.Unlock()
		all = append(all, peer.Addr{ID: g.cfg.Self, Gossip: g.address})
	}
	a, b := gossiper(t, "clu_1", 1, members), gossiper(t, "clu_1", 1, members)
	otherKey, otherLabel := gossiper(t, "clu_1", 2, members), gossiper(t, "clu_2", 1, members)
	for _, g := range []*Gossip{a, b, otherKey, otherLabel} {
		enter(g)
	}
	got := make(chan string, 1)
	receive := func(from string, packet []byte) {
		select {
		case got <- from + " " + string(packet):
		default:
		}
	}
	b.receive.Store(&receive)
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	want := a.cfg.Self + " hello"
	for received := ""; received != want; {
		a.Send(b.cfg.Self, []byte("hello"))
		select {
		case received = <-got:
			if received != want {
				t.Fatalf("received %q, want %q", received, want)
			}
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			t.Fatal("no packet arrived")
		}
	}
	// Neither a key nor a label gets a packet in, and each is counted.
	for _, strange := range []struct {
		what string
		key  byte
		id   string
	}{{"another secret", 2, "clu_1"}, {"another cluster", 1, "clu_2"}} {
		g := gossiper(t, strange.id, strange.key, func() []peer.Addr { return nil })
		before := b.strangePackets()
		for b.strangePackets() == before {
			if err := g.list.SendToAddress(memberlist.Address{Addr: b.address}, []byte("hello")); err != nil {
				t.Fatal(err)
			}
			select {
			case <-time.After(10 * time.Millisecond):
			case <-ctx.Done():
				t.Fatalf("packets with %s are not counted", strange.what)
			}
		}
	}
	for _, g := range []*Gossip{a, b} {
		if g.IsAlive(otherKey.cfg.Self) || g.IsAlive(otherLabel.cfg.Self) || g.seen() != 2 {
			t.Errorf("%s sees %d nodes", g.cfg.Self, g.seen())
		}
	}
	if err := a.Leave(); err != nil {
		t.Errorf("leave: %v", err)
	}
	for b.IsAlive(a.cfg.Self) {
		changed := b.events.Wait()
		if !b.IsAlive(a.cfg.Self) {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			t.Fatal("b did not notice that a left")
		}
	}
}

// A restarted node contacts every member itself, and does not leave the news to the rounds of gossip. It is configured with only one of them,
// and memberlist's own first exchange with a random member comes after 30 s.
func TestGossip_RestartedNodeTellsEveryMember(t *testing.T) {
	t.Parallel()
	a := gossiper(t, "clu_1", 1, func() []peer.Addr { return nil })
	members := func() []peer.Addr { return []peer.Addr{{ID: a.cfg.Self, Gossip: a.address}} }
	b, c := gossiper(t, "clu_1", 1, members), gossiper(t, "clu_1", 1, members)
	seen := func() bool { return a.IsAlive(c.cfg.Self) && b.IsAlive(c.cfg.Self) }
	eventually(t, "the node is seen", seen)
	_ = c.Leave() // the wait below shows whether the news arrived
	c.Close()
	eventually(t, "the node is gone", func() bool { return !a.IsAlive(c.cfg.Self) && !b.IsAlive(c.cfg.Self) })

	contacted := &lineWatcher{text: []byte("Initiating push/pull sync with: " + b.cfg.Self)}
	handler := slog.NewTextHandler(contacted, &slog.HandlerOptions{Level: slog.LevelDebug})
	again, err := Listen(Config{Self: c.cfg.Self, Settings: Settings{Listen: c.address}, Clocks: clustertime.NewPeers(time.Now), Log: slog.New(handler)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { again.Close() })
	if err := again.start("clu_1", [][]byte{testGossipKey(1)}, members, secret.ValidNodeID); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the node has contacted the other member", contacted.found.Load)
	eventually(t, "the node is back", seen)
}

// lineWatcher notes whether a line of a log has contained text.
type lineWatcher struct {
	text  []byte
	found atomic.Bool
}

func (w *lineWatcher) Write(line []byte) (int, error) {
	if bytes.Contains(line, w.text) {
		w.found.Store(true)
	}
	return len(line), nil
}

// A listener that was never started has to close, whatever came in meanwhile.
func TestGossip_CloseWithoutStart(t *testing.T) {
	t.Parallel()
	silent := gossiper(t, "", 0, nil)
	loud := gossiper(t, "clu_1", 1, func() []peer.Addr { return []peer.Addr{{ID: newNodeID(), Gossip: silent.address}} })
	if _, err := loud.list.Join([]string{silent.address}); err == nil {
		t.Error("joined a gossip that has not started")
	}
}

// sealed is a packet as g would send it now.
func sealed(t *testing.T, g *Gossip, msg []byte) []byte {
	t.Helper()
	ear, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ear.Close()
	if err := g.list.SendToAddress(memberlist.Address{Addr: ear.LocalAddr().String()}, msg); err != nil {
		t.Fatal(err)
	}
	if err := ear.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 4096)
	for { // another test's node may still look for one that had this port
		n, from, err := ear.ReadFromUDPAddrPort(buf)
		if err != nil {
			t.Fatal(err)
		}
		if int(from.Port()) == g.transport.port() {
			return buf[:n]
		}
	}
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	longtest.WaitUntil(t, 20*time.Second, what, ok)
}

// A genuine packet is taken once: sent again, or changed in any byte, it is dropped and counted, whoever sends it.
func TestGossip_ReplayedAndAltered(t *testing.T) {
	t.Parallel()
	nobody := func() []peer.Addr { return nil }
	// A cluster of its own: nodes of other tests may look for one that had a port of these.
	id := newNodeID()
	a, b := gossiper(t, id, 1, nobody), gossiper(t, id, 1, nobody)
	var taken atomic.Int64
	receive := func(string, []byte) { taken.Add(1) }
	b.receive.Store(&receive)
	msg, err := sealPacket(a.cfg.Self, []byte("ten units of share"))
	if err != nil {
		t.Fatal(err)
	}
	genuine := sealed(t, a, msg)
	attacker, err := net.Dial("udp", b.address)
	if err != nil {
		t.Fatal(err)
	}
	defer attacker.Close()
	send := func(packet []byte) {
		t.Helper()
		if _, err := attacker.Write(packet); err != nil {
			t.Fatal(err)
		}
	}
	send(genuine)
	eventually(t, "the genuine packet", func() bool { return taken.Load() == 1 })

	// One at a time, so that none is lost on the way.
	for n := range 100 {
		send(genuine)
		eventually(t, "a replayed packet to be counted", func() bool { return b.transport.replayed.Load() == int64(n+1) })
	}
	for i := range 8 * len(genuine) {
		altered := bytes.Clone(genuine)
		altered[i/8] ^= 1 << (i % 8)
		before := b.strangePackets()
		send(altered)
		eventually(t, "an altered packet to be counted", func() bool { return b.strangePackets() == before+1 })
	}
	for _, packet := range [][]byte{{}, bytes.Repeat([]byte{7}, maxGossipDatagram+1), bytes.Repeat([]byte{7}, 9000)} {
		before := b.transport.oversized.Load()
		send(packet)
		eventually(t, "a packet of no node's length to be counted", func() bool { return b.transport.oversized.Load() == before+1 })
	}
	// What was sealed with a key that has gone is not read any more.
	old := sealed(t, a, msg)
	for _, g := range []*Gossip{a, b} {
		if err := errors.Join(g.setKeys([][]byte{testGossipKey(1), testGossipKey(9)}), g.setKeys([][]byte{testGossipKey(9)})); err != nil {
			t.Fatal(err)
		}
	}
	before := b.strangePackets()
	send(old)
	eventually(t, "a packet of an old key to be counted", func() bool { return b.strangePackets() == before+1 })
	if n := taken.Load(); n != 1 || b.badPackets.Load() != 0 {
		t.Errorf("%d packets were taken, %d malformed", n, b.badPackets.Load())
	}
	send(sealed(t, a, msg))
	eventually(t, "a packet of the new key", func() bool { return taken.Load() == 2 })
	// The limiter's packets are noticed however long ago they came: sealed anew, they are nothing that the first filter knows.
	if msg, err = sealPacket(a.cfg.Self, numbered(1, 7)); err != nil {
		t.Fatal(err)
	}
	for n := range 3 {
		send(sealed(t, a, msg))
		eventually(t, "a numbered packet", func() bool { return taken.Load() == int64(n)+3 && b.old.Load() == int64(n) })
	}
}

// Streams of strangers are counted and come to nothing: without a label, with another's, under no key, too long, or silent. There are
// never more of them than places, and a member finds one all the same.
func TestGossip_StreamsOfStrangers(t *testing.T) {
	t.Parallel()
	nobody := func() []peer.Addr { return nil }
	id := newNodeID()
	a, b := gossiper(t, id, 1, nobody), gossiper(t, id, 1, nobody)
	stream := func(text []byte) {
		t.Helper()
		conn, err := net.Dial("tcp", b.address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(20 * time.Second))
		conn.Write(text) // it may be cut off before the end
		if _, err := io.Copy(io.Discard, conn); isTimeout(err) {
			t.Error("a stranger's stream stays open")
		}
	}
	label := append([]byte{244, byte(len(id))}, id...)
	sealedKind := func(size uint32) []byte { return binary.BigEndian.AppendUint32(append(bytes.Clone(label), 10), size) }
	for name, text := range map[string][]byte{
		"no label":            bytes.Repeat([]byte{7}, 100),
		"another label":       append([]byte{244, 5}, "clu_2 and more"...),
		"half a label":        {244, 200, 'x'},
		"in the clear":        append(bytes.Clone(label), 6, 1, 2, 3),
		"no key":              append(sealedKind(100), bytes.Repeat([]byte{1}, 100)...),
		"more than it brings": append(sealedKind(20<<20), 1, 2, 3),
	} {
		before := b.strangeStreams()
		conn, err := net.Dial("tcp", b.address)
		if err != nil {
			t.Fatal(err)
		}
		conn.Write(text)
		conn.(*net.TCPConn).CloseWrite()
		eventually(t, "a stream with "+name+" to be counted", func() bool { return b.strangeStreams() > before })
		conn.Close()
	}
	stream(append(sealedKind(20<<20), bytes.Repeat([]byte{1}, 2*maxGossipStream)...))
	eventually(t, "a long stream to be cut", func() bool { return b.transport.cut.Load() > 0 })

	for range maxGossipStreams + 10 {
		conn, err := net.Dial("tcp", b.address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	eventually(t, "all places to be taken", func() bool { return len(b.transport.places) == maxGossipStreams })
	eventually(t, "a member among silent strangers", func() bool {
		n, err := a.list.Join([]string{b.address})
		return err == nil && n == 1
	})
}

// A genuine stream that was changed in any byte on its way comes to nothing and is counted.
func TestGossip_AlteredStreams(t *testing.T) {
	t.Parallel()
	id := newNodeID()
	nobody := func() []peer.Addr { return nil }
	a, b := gossiper(t, id, 1, nobody), gossiper(t, id, 1, nobody)
	ear, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ear.Close()
	heard := make(chan []byte, 1)
	go func() {
		defer close(heard)
		conn, err := ear.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(20 * time.Second))
		want := 2 + len(id) + 1 + 4
		genuine := make([]byte, want)
		if _, err := io.ReadFull(conn, genuine); err != nil {
			return
		}
		rest := make([]byte, binary.BigEndian.Uint32(genuine[want-4:]))
		if _, err := io.ReadFull(conn, rest); err == nil {
			heard <- slices.Concat(genuine, rest)
		}
	}()
	if _, err := a.list.Join([]string{ear.Addr().String()}); err == nil {
		t.Error("joined what only listens")
	}
	genuine := <-heard
	if len(genuine) == 0 {
		t.Fatal("no stream was heard")
	}
	send := func(text []byte) {
		t.Helper()
		conn, err := net.Dial("tcp", b.address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conn.Write(text) // it may be cut off before the end
		conn.(*net.TCPConn).CloseWrite()
		conn.SetDeadline(time.Now().Add(20 * time.Second))
		if _, err := io.Copy(io.Discard, conn); isTimeout(err) {
			t.Error("the stream stays open")
		}
	}
	for i := range genuine {
		altered := bytes.Clone(genuine)
		altered[i] ^= 1 << (i % 8)
		before := b.strangeStreams()
		send(altered)
		eventually(t, "an altered stream to be counted", func() bool { return b.strangeStreams() > before })
	}
	if b.seen() != 1 {
		t.Errorf("%d nodes are seen", b.seen())
	}
	send(genuine) // or all of this would prove nothing
	eventually(t, "the genuine stream", func() bool { return b.IsAlive(a.cfg.Self) })
}

// Whatever becomes of the keys, the first one seals, all of them open, and no other does.
func TestGossip_SetKeys(t *testing.T) {
	t.Parallel()
	g := gossiper(t, newNodeID(), 1, func() []peer.Addr { return nil })
	seed := uint64(time.Now().UnixNano())
	random := mathrand.New(mathrand.NewPCG(seed, 0))
	for round := range 500 {
		var keys [][]byte
		for _, k := range random.Perm(12)[:1+random.IntN(8)] {
			keys = append(keys, testGossipKey(byte(k)))
		}
		if err := g.setKeys(keys); err != nil {
			t.Fatal(err)
		}
		got := g.keyring.GetKeys()
		ok := len(got) == len(keys) && bytes.Equal(got[0], keys[0])
		for _, key := range keys {
			ok = ok && slices.ContainsFunc(got, func(k []byte) bool { return bytes.Equal(k, key) })
		}
		if !ok {
			t.Fatalf("seed %d, round %d: %x, want %x", seed, round, got, keys)
		}
	}
}

func TestNewKey_RefusesQuotes(t *testing.T) {
	t.Parallel()
	if _, err := NewKey(`"` + secret.New() + `"`); err == nil {
		t.Error("a key of gossip with quotes is taken")
	}
}
