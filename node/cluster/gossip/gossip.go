// Package gossip runs memberlist with its keys, and carries the limiter's packets.
//
// [Listen] binds the port before the cluster is known, because the address is part of the hello. [Keyring.Start] begins to
// gossip. [Gossip.Send] sends a packet of at most 1,200 bytes, without a guarantee of delivery.
//
// Gossip reports which nodes are alive and grants nothing: Raft decides who is a member, and the roster decides who holds a
// share. Packets are encrypted and labelled with the cluster's id. They are not signed, so a holder of the key can forge any
// sender.
//
// # Transport
//
// The package replaces memberlist's transport (transport.go), which lets an unauthenticated client reserve 20 MiB for each of any
// number of streams. The replacement also checks the cipher's version byte. memberlist does not authenticate that byte, and a
// changed one would crash the process.
//
// Recent duplicates are dropped and counted (replays.go). Correctness does not depend on that: the limiter's counters are
// cumulative and memberlist's messages have incarnations, so an old packet changes nothing.
//
// # Keys
//
// A cluster begins with a key derived from the cluster secret. Once an operator installs another, the [Keyring] is in the
// replicated state, encrypted like other secrets at rest. The log does not depend on gossip, so a node that missed a rotation
// still gets the new keys. Distribution by gossip would fail in exactly that case.
//
// The first node that starts with a previous cluster secret moves the cluster to a random key. So gossip depends on neither
// secret while the nodes have different ones, and the old secret is worthless afterwards.
//
// Installing, using and removing a key are separate steps, so that no command has to wait for the slowest node. The log cannot
// tell which keys a process uses. So the members are asked with [CallKeyring] before a key is used or removed.
package gossip

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/oklog/ulid/v2"

	"sluice/authapi/base/tick"
	"sluice/node/base/logging"
	"sluice/node/base/wait"
	"sluice/node/cluster/clustertime"
	"sluice/node/cluster/peer"
	"sluice/node/secret"
)

const (
	// maxPacket is the largest packet of the limiter. With the sender's name, the label, memberlist's header and the
	// seal it stays below the MTU, so that no packet depends on fragments.
	maxPacket = 1200
	// packetKind is the first byte of a user message that carries a limiter's packet; the sender's ULID follows.
	packetKind   = 1
	packetHeader = 1 + 16
	// packetQueue bounds the packets that wait for the limiter. A later packet makes up for a dropped one.
	packetQueue = 4096
	// gossipEvery is how often memberlist passes on news of members. Counters have their own pace.
	gossipEvery = 250 * time.Millisecond
	// leaveTimeout has room for late rounds. memberlist sends the news four times, which takes four rounds if one peer is left.
	leaveTimeout = 8 * gossipEvery
)

// Gossip is this node's memberlist. It tracks liveness, measures clock offsets and carries the limiter's packets.
type Gossip struct {
	cfg       Config
	log       *slog.Logger
	transport *gossipTransport
	keyring   *memberlist.Keyring // set by start
	address   string              // advertised
	events    wait.Broadcast      // a node came or went
	progress  progress

	receive atomic.Pointer[func(from string, packet []byte)]
	inbox   chan []byte
	list    *memberlist.Memberlist // set by start, before anything else uses it
	started atomic.Bool

	mu    sync.RWMutex
	alive map[string]*memberlist.Node
	lost  map[string]time.Time // when each node was lost, or first searched for
	tried map[string]string    // where nodes that are not seen were looked for

	dropped, badPackets, received, sent atomic.Int64
	old                                 atomic.Int64 // received packets whose number marks them as replays
	strange, unreadable                 atomic.Int64 // packets and streams with a wrong key; strange also counts wrong labels

	ending  sync.Mutex // held by Leave and Close: memberlist panics if it leaves after its shutdown
	ended   bool       // guarded by ending
	stop    context.CancelFunc
	ctx     context.Context
	wg      sync.WaitGroup
	drain   context.CancelFunc // ends the discarding of packets before the start; drained is closed once it has
	drained chan struct{}
	once    logging.Throttle
}

// Config is what Listen needs.
type Config struct {
	Self      string // this node's id
	Settings  Settings
	Discovery peer.Discovery
	// Connected returns the address that this node's other connections to a member lead to. It may be nil.
	Connected func(ctx context.Context, id string) (netip.Addr, error)
	Clocks    *clustertime.Peers
	Log       *slog.Logger
	// Applied returns the log index that this node tells its peers, or 0 to tell none. It may be nil. See [Gossip.AppliedBy].
	Applied func() uint64
}

// Listen binds the UDP and TCP port, so that the address is known before the cluster is.
func Listen(c Config) (*Gossip, error) {
	host, portText, err := net.SplitHostPort(c.Settings.Listen)
	if err != nil {
		return nil, fmt.Errorf("gossip.listen: %w", err)
	}
	port, err := strconv.ParseUint(portText, 10, 16)
	if err != nil {
		return nil, fmt.Errorf("gossip.listen: port %q is not a number", portText)
	}
	host = cmp.Or(host, "0.0.0.0")
	ip, err := c.Discovery.IP(host)
	if err != nil {
		return nil, fmt.Errorf("gossip.listen: %w", err)
	}
	transport, err := openGossipTransport(ip, int(port))
	if err != nil {
		return nil, fmt.Errorf("listen for gossip on %s: %w", c.Settings.Listen, err)
	}
	address, err := peer.Advertised(c.Settings.Advertise, &net.TCPAddr{IP: ip, Port: transport.port()}, "gossip")
	if err != nil {
		return nil, errors.Join(err, transport.Shutdown())
	}
	ctx, stop := context.WithCancel(context.Background())
	drainCtx, drain := context.WithCancel(ctx)
	g := &Gossip{
		cfg: c, log: c.Log.With("component", "gossip"), transport: transport, address: address,
		progress: progress{own: c.Applied},
		inbox:    make(chan []byte, packetQueue), alive: make(map[string]*memberlist.Node), lost: make(map[string]time.Time), tried: make(map[string]string),
		ctx: ctx, stop: stop, drain: drain, drained: make(chan struct{}),
	}
	// Drop everything that arrives before memberlist runs.
	g.wg.Go(func() {
		defer close(g.drained)
		for {
			select {
			case <-transport.PacketCh():
			case conn := <-transport.StreamCh():
				conn.Close()
			case <-drainCtx.Done():
				return
			}
		}
	})
	return g, nil
}

// Address returns the advertised host:port.
func (g *Gossip) Address() string { return g.address }

// start joins the gossip of a cluster. members lists the nodes that should be seen. Packets from unknown senders are dropped.
// keys are as in setKeys.
func (g *Gossip) start(clusterID string, keys [][]byte, members func() []peer.Addr, known func(id string) bool) error {
	host, portText, err := net.SplitHostPort(g.address)
	if err != nil {
		return fmt.Errorf("gossip.advertise: %w", err)
	}
	ip, err := g.cfg.Discovery.OwnIP(host, g.transport.ip())
	if err != nil {
		return fmt.Errorf("gossip.advertise: %w", err)
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return fmt.Errorf("gossip.advertise: %w", err)
	}
	if g.keyring, err = memberlist.NewKeyring(keys, keys[0]); err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	c := memberlist.DefaultLANConfig()
	c.Name = g.cfg.Self
	c.Transport = g.transport
	c.AdvertiseAddr, c.AdvertisePort = ip.String(), port
	c.BindPort = port
	// The label is authenticated with every packet, so another cluster's packets are dropped even if it has the same secret.
	c.Label = clusterID
	c.Keyring = g.keyring
	c.GossipVerifyIncoming, c.GossipVerifyOutgoing = true, true
	c.EnableCompression = false
	c.GossipInterval = gossipEvery
	c.TCPTimeout = 3 * time.Second
	// A dead member may return at another address. That is safe, because node ids are never reused.
	c.DeadNodeReclaimTime = time.Second
	c.Logger = log.New(&strangeLines{
		next: logging.NewLineLogger(g.log).Writer(), packets: &g.strange, streams: &g.unreadable, refused: g.refused,
	}, "", 0)
	c.Delegate, c.Events, c.Ping, c.Conflict = (*gossipDelegate)(g), (*gossipEvents)(g), (*gossipPing)(g), (*gossipConflict)(g)
	g.transport.setLabel(clusterID)
	// memberlist's tickers keep the phase of their start. So from here on they wake the process together with its other timers.
	<-tick.Next(gossipEvery)
	g.drain()
	<-g.drained // or it might take what the memberlist should get
	list, err := memberlist.Create(c)
	if err != nil {
		return fmt.Errorf("start gossip: %w", err)
	}
	g.list = list
	g.started.Store(true)
	g.wg.Go(func() { g.deliver(known) })
	g.wg.Go(func() { g.rejoin(members) })
	return nil
}

// setKeys replaces the keys while gossip runs. All keys decrypt, and the first encrypts. It must not be called concurrently or
// before start.
func (g *Gossip) setKeys(keys [][]byte) error {
	contains := func(list [][]byte, key []byte) bool {
		return slices.ContainsFunc(list, func(other []byte) bool { return bytes.Equal(other, key) })
	}
	for _, key := range keys {
		if err := g.keyring.AddKey(key); err != nil {
			return err
		}
	}
	if err := g.keyring.UseKey(keys[0]); err != nil {
		return err
	}
	// memberlist removes a key by shifting the same slice that it reads for packets. So move the remaining keys to the front
	// first, and remove only from the end. After a usual rotation, nothing has to move.
	if slices.ContainsFunc(g.keyring.GetKeys()[:len(keys)], func(key []byte) bool { return !contains(keys, key) }) {
		for _, key := range slices.Backward(keys) {
			if err := g.keyring.UseKey(key); err != nil {
				return err
			}
		}
	}
	for ring := g.keyring.GetKeys(); len(ring) > len(keys); ring = g.keyring.GetKeys() {
		if err := g.keyring.RemoveKey(ring[len(ring)-1]); err != nil {
			return err
		}
	}
	return nil
}

// strangePackets counts packets that were made without the cluster's keys, or altered, or for another cluster.
func (g *Gossip) strangePackets() int64 { return g.strange.Load() + g.transport.altered.Load() }

// strangeStreams counts streams that did not come from the cluster, or broke off.
func (g *Gossip) strangeStreams() int64 { return g.unreadable.Load() + g.transport.unanswered.Load() }

// refused logs a packet or stream that was sent without the cluster's keys. It is throttled, because a stranger can send any
// number. line is memberlist's message, which quotes only the label of the input.
func (g *Gossip) refused(what, line string) {
	if !g.once.Allow("refused "+what, time.Minute) {
		return
	}
	line = strings.TrimPrefix(strings.TrimSpace(line), "memberlist: ")
	why, from := line, ""
	if i := strings.LastIndex(line, " from="); i >= 0 {
		why, from = line[:i], line[i+len(" from="):]
	}
	reason := "it is sealed with a key that this node does not have: another cluster secret, or a keyring that has moved on without one of the two"
	if strings.Contains(why, "label") {
		reason = "it comes from another cluster, or not from Sluice at all"
	}
	g.log.Warn("gossip "+what+" refused", "address", from, "reason", reason, "error", logging.Clip(strings.ToValidUTF8(why, "?"), 200),
		"hint", "if a node of this cluster is at that address, compare its cluster, its secrets.cluster and `sluice cluster keyring list`; if none is, close the gossip port to it")
}

// deliver hands packets to the limiter, one at a time.
func (g *Gossip) deliver(known func(id string) bool) {
	senders := make(numbers)
	for {
		select {
		case msg := <-g.inbox:
			receive := g.receive.Load()
			if receive == nil {
				continue
			}
			from, packet, ok := openPacket(msg)
			if !ok || from == g.cfg.Self || !known(from) {
				g.badPackets.Add(1)
				continue
			}
			g.received.Add(1)
			if senders.again(from, packet) {
				g.old.Add(1) // delivered anyway: the limiter decides whether it is useful
			}
			(*receive)(from, packet)
		case <-g.ctx.Done():
			return
		}
	}
}

// sealPacket puts the sender before a limiter's packet.
func sealPacket(self string, packet []byte) ([]byte, error) {
	if len(packet) > maxPacket {
		return nil, fmt.Errorf("packet of %d bytes, at most %d", len(packet), maxPacket)
	}
	id, err := ulid.ParseStrict(strings.ToUpper(strings.TrimPrefix(self, secret.NodeIDPrefix)))
	if err != nil {
		return nil, err
	}
	out := make([]byte, 0, packetHeader+len(packet))
	out = append(out, packetKind)
	out = append(out, id[:]...)
	return append(out, packet...), nil
}

// openPacket undoes sealPacket. packet shares msg's memory.
func openPacket(msg []byte) (from string, packet []byte, ok bool) {
	if len(msg) < packetHeader || len(msg) > packetHeader+maxPacket || msg[0] != packetKind {
		return "", nil, false
	}
	var id ulid.ULID
	copy(id[:], msg[1:packetHeader])
	return secret.NodeIDPrefix + strings.ToLower(id.String()), msg[packetHeader:], true
}

// Send implements limiter.Transport. It sends one packet of at most 1,200 bytes, best effort. If gossip does not see the node,
// the packet is dropped. Send does not retain packet.
func (g *Gossip) Send(node string, packet []byte) {
	g.mu.RLock()
	to := g.alive[node]
	g.mu.RUnlock()
	if to == nil || !g.started.Load() {
		return
	}
	msg, err := sealPacket(g.cfg.Self, packet)
	if err != nil {
		if g.once.Allow("packet", time.Minute) {
			g.log.Warn("packet not sent", "error", err)
		}
		return
	}
	if err := g.list.SendBestEffort(to, msg); err != nil {
		g.log.Debug("packet not sent", "peer", node, "error", err)
		return
	}
	g.sent.Add(1)
}

// SetReceiver sets the function that receives the limiter's packets, one at a time. Until then they are dropped.
func (g *Gossip) SetReceiver(receive func(from string, packet []byte)) { g.receive.Store(&receive) }

// Running reports whether gossip was started.
func (g *Gossip) Running() bool { return g.started.Load() }

// Changed returns a channel that is closed when a node is next seen or lost.
func (g *Gossip) Changed() <-chan struct{} { return g.events.Wait() }

// IsAlive reports whether gossip sees the node.
func (g *Gossip) IsAlive(id string) bool {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return g.alive[id] != nil
}

// LostFor returns how long gossip has missed a node, or 0 if it sees the node. For a node that was never seen, the time counts
// from the first search.
func (g *Gossip) LostFor(id string) time.Duration {
	g.mu.RLock()
	defer g.mu.RUnlock()
	if since, ok := g.lost[id]; ok && g.alive[id] == nil {
		return time.Since(since)
	}
	return 0
}

// seen counts the nodes that gossip sees, this one included.
func (g *Gossip) seen() int {
	g.mu.RLock()
	defer g.mu.RUnlock()
	return len(g.alive)
}

// healthScore returns memberlist's health score, or 0 before it runs.
func (g *Gossip) healthScore() int {
	if !g.started.Load() {
		return 0
	}
	return g.list.GetHealthScore()
}

// Leave tells the others that this node is going.
func (g *Gossip) Leave() error {
	g.ending.Lock()
	defer g.ending.Unlock()
	if g.ended || !g.started.Load() {
		return nil
	}
	return g.list.Leave(leaveTimeout)
}

// Close stops everything and waits for it.
func (g *Gossip) Close() error {
	g.stop()
	g.ending.Lock()
	g.ended = true
	var err error
	if g.started.Load() {
		err = g.list.Shutdown()
	} else {
		err = g.transport.Shutdown()
	}
	g.ending.Unlock()
	g.wg.Wait()
	return err
}

// gossipDelegate is memberlist's Delegate.
type gossipDelegate Gossip

// NodeMeta tells nothing: a node's name is its id, and the replicated state knows the rest.
func (*gossipDelegate) NodeMeta(int) []byte { return nil }

// NotifyMsg copies and queues a message. It must not block: the same goroutine of memberlist handles suspicions.
func (d *gossipDelegate) NotifyMsg(msg []byte) {
	if len(msg) == 0 || len(msg) > packetHeader+maxPacket {
		d.badPackets.Add(1)
		return
	}
	select {
	case d.inbox <- slices.Clone(msg):
	default:
		d.dropped.Add(1)
	}
}

func (*gossipDelegate) GetBroadcasts(int, int) [][]byte { return nil }
func (*gossipDelegate) LocalState(bool) []byte          { return nil }
func (*gossipDelegate) MergeRemoteState([]byte, bool)   {}

// gossipEvents is memberlist's EventDelegate.
type gossipEvents Gossip

func (e *gossipEvents) NotifyJoin(n *memberlist.Node) {
	node := *n
	e.mu.Lock()
	e.alive[n.Name] = &node
	delete(e.lost, n.Name)
	e.mu.Unlock()
	if n.Name != e.cfg.Self {
		e.log.Info("node seen", "peer", n.Name, "address", n.Address())
	}
	e.events.Signal()
}

func (e *gossipEvents) NotifyLeave(n *memberlist.Node) {
	e.mu.Lock()
	delete(e.alive, n.Name)
	e.lost[n.Name] = time.Now()
	e.mu.Unlock()
	e.cfg.Clocks.Forget(n.Name)
	e.transport.members.forget(n.Name)
	if n.Name != e.cfg.Self {
		e.log.Info("node lost", "peer", n.Name, "address", n.Address())
	}
	e.events.Signal()
}

func (e *gossipEvents) NotifyUpdate(n *memberlist.Node) {
	node := *n
	e.mu.Lock()
	e.alive[n.Name] = &node
	e.mu.Unlock()
}

// gossipPing is memberlist's PingDelegate: every acknowledgement carries the clock of the node that sent it. That node's
// applied index may follow.
type gossipPing Gossip

func (p *gossipPing) AckPayload() []byte {
	return p.progress.appendOwn(binary.BigEndian.AppendUint64(nil, uint64(p.cfg.Clocks.Own().UnixNano())))
}

func (p *gossipPing) NotifyPingComplete(other *memberlist.Node, rtt time.Duration, payload []byte) {
	if len(payload) < 8 {
		return
	}
	p.progress.hear(other.Name, payload[8:])
	theirs := time.Unix(0, int64(binary.BigEndian.Uint64(payload)))
	p.cfg.Clocks.Observe(other.Name, theirs, rtt)
}

// gossipConflict is memberlist's ConflictDelegate.
type gossipConflict Gossip

func (c *gossipConflict) NotifyConflict(existing, other *memberlist.Node) {
	if c.once.Allow("conflict "+existing.Name, time.Minute) {
		c.log.Warn("two addresses for one node", "peer", existing.Name, "known", existing.Address(), "claimed", other.Address())
	}
}
