package limiter

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"sluice/limiter/base/durable"
	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/standin"
	"sluice/limiter/internal/wire"
)

const (
	// absenceName is the name of the file that holds the node's clock.Absence.
	absenceName = "limits.away"
	// heldPrefix begins the name of a file with shares that this node held as a stand-in when it stopped. The hash of the shares'
	// owner follows.
	heldPrefix = "limits.held-"
)

// StandIn says which node lends the shares of a stopped node. See [StandIns].
type StandIn = rule.StandIn

// StandIns keeps a node's shares in use while it restarts. The node gives them to another node, its stand-in, which lends from them
// until the node takes them back. [StandIn.Moves] says which shares move.
//
// The caller carries the shares as bytes, and must deliver them at most once. It also commits a [StandIn] to the log, which tells
// the peers where to ask. All methods are safe for concurrent use.
type StandIns struct {
	l *Limiter
	// muted is true while this node's own ledger sends and gets no packets, because a stand-in may speak in its name.
	muted  atomic.Bool
	routes atomic.Pointer[[]route]
	held   atomic.Pointer[[]*heldShare]

	mu       sync.Mutex // held while shares move; never taken while a shard is locked
	unknown  bool       // true until the first state, if the node has lost its files
	unopened [][]byte   // the shares that an earlier process held, until the first state
	own      []byte     // this node's own shares, if an earlier process found no stand-in for them
	// prunedThrough is the log index of the latest leave for which pruneLent has run.
	prunedThrough uint64
}

// route is a StandIn in the form that packets need.
type route struct {
	StandIn
	hash uint64 // of Node
}

// heldShare is a stopped node's ledger on this node.
type heldShare struct {
	*standin.Share
	stopped atomic.Bool
	dir     string // holds the share's records; "" if it has none
}

// StandIns returns the part of the limiter that moves shares for a restart.
func (l *Limiter) StandIns() *StandIns { return &l.standIns }

// open reads what earlier processes left. It removes the files of shares, because a file is out of date once this node lends from
// its shares.
func (s *StandIns) open(l *Limiter) error {
	s.l = l
	s.routes.Store(&[]route{})
	s.held.Store(&[]*heldShare{})
	if l.cfg.Dir == "" {
		return nil
	}
	var a clock.Absence
	switch b, err := os.ReadFile(filepath.Join(l.cfg.Dir, absenceName)); {
	case errors.Is(err, os.ErrNotExist):
		s.unknown = slices.ContainsFunc(l.ledger.History.Load().Epochs, func(e clock.Epoch) bool { return e.From == clock.LongAgo })
	case err != nil:
		return err
	case json.Unmarshal(b, &a) != nil:
		return fmt.Errorf("%w: %s", ErrDamaged, absenceName)
	default:
		s.resume(a)
	}
	files, err := os.ReadDir(l.cfg.Dir)
	for _, f := range files {
		if f.IsDir() && strings.HasPrefix(f.Name(), lendingPrefix) {
			s.retireRecords(filepath.Join(l.cfg.Dir, f.Name()))
		}
		if ok, _ := filepath.Match(heldPrefix+"????????????????", f.Name()); !ok {
			continue
		}
		path := filepath.Join(l.cfg.Dir, f.Name())
		data, err := os.ReadFile(path)
		if err := errors.Join(err, clock.RemoveFile(path), durable.Sync(l.cfg.Dir)); err != nil {
			return fmt.Errorf("read held shares: %w", err)
		}
		if f.Name() == nodeFile(heldPrefix, l.cfg.NodeID) {
			s.own = data
		} else {
			s.unopened = append(s.unopened, data)
		}
	}
	return err
}

// resume applies a stored absence. If it is pending, the ledger decides nothing until TakeBack.
func (s *StandIns) resume(a clock.Absence) {
	if standin.Resume(s.l.ledger, a); a.Pending && !s.l.left.Load() {
		s.muted.Store(true)
		standin.Pause(s.l.ledger, true)
	}
}

// store writes an absence to disk.
func (s *StandIns) store(a *clock.Absence) error {
	b, err := json.Marshal(a)
	if err != nil {
		return err
	}
	return s.writeFile(absenceName, b)
}

// writeFile replaces a file in Config.Dir. It returns ErrConfig if Config.Dir is empty.
func (s *StandIns) writeFile(name string, data []byte) error {
	if s.l.cfg.Dir == "" {
		return fmt.Errorf("%w: a node that keeps no files cannot store shares", ErrConfig)
	}
	return durable.WriteFile(filepath.Join(s.l.cfg.Dir, name), ".new", data)
}

// storeEnd writes the ledger's absence, which is no longer pending. If that fails, the next process treats the shares as lost.
func (s *StandIns) storeEnd() {
	if err := s.store(s.l.ledger.Absence.Load()); err != nil {
		s.l.log.Warn("the return of this node's shares cannot be written down", "error", err)
	}
}

// follow applies the state that the node's own ledger has just got.
func (s *StandIns) follow() {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.l.ledger.View.Load().State
	routes := make([]route, len(state.StandIns))
	for i, in := range state.StandIns {
		routes[i] = route{in, rule.NodeHash(in.Node)}
	}
	s.routes.Store(&routes)
	if in := state.StandInFor(s.l.cfg.NodeID); s.unknown && in.Holder != "" {
		s.resume(standin.Pending(nil, in))
		if err := s.store(s.l.ledger.Absence.Load()); err != nil {
			s.l.log.Warn("this node's absence cannot be written down", "error", err)
		}
	}
	if s.unknown = false; !s.muted.Load() && standin.Settle(s.l.ledger) {
		s.storeEnd()
	}
	for _, h := range *s.held.Load() {
		if !h.Follow(state) || min(state.HorizonMillis, s.l.instant().Millis) > h.StandIn.UntilMillis {
			s.drop(h)
			s.retire(h)
		}
	}
	for _, data := range s.unopened {
		if err := s.hold(data, true); err != nil {
			s.l.log.Info("a stopped node's shares are dropped", "error", err)
		}
	}
	s.unopened = nil
	s.pruneLent(&state)
}

// Check returns why this node should stop without a stand-in, or nil if Give is likely to succeed. The result long is the value for
// StandIn.Long.
func (s *StandIns) Check() (long bool, err error) {
	if s.l.cfg.Dir == "" || s.l.left.Load() || s.muted.Load() {
		return false, standin.ErrUnsettled
	}
	return standin.Check(s.l.ledger, s.l.instant())
}

// Give returns this node's shares, for Hold on the stand-in. The log must have committed in. From then on, this process decides
// nothing and sends nothing. If the shares have certainly not arrived, pass them to Keep.
func (s *StandIns) Give(in StandIn) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.goAway(in); err != nil {
		return nil, err
	}
	return standin.Export(s.l.ledger, s.l.instant(), in)
}

// goAway stores a pending absence and mutes the ledger. It fails after Leave, because the shares then go to an heir.
func (s *StandIns) goAway(in StandIn) error {
	s.l.highWaterMu.Lock() // prevents a concurrent Leave
	defer s.l.highWaterMu.Unlock()
	if s.muted.Load() || s.l.left.Load() {
		return standin.ErrUnsettled
	}
	pending := standin.Pending(s.l.ledger.Absence.Load(), in)
	if err := s.store(&pending); err != nil {
		return fmt.Errorf("write absence: %w", err)
	}
	s.muted.Store(true)
	return nil
}

// Keep writes the shares of a node to disk, for this node's next process. They must be in no other place.
func (s *StandIns) Keep(node string, shares []byte) error {
	return s.writeFile(nodeFile(heldPrefix, node), shares)
}

// Hold makes this node the stand-in for the shares that Give or Release has returned on another node. After an error, this node has
// not lent from them.
func (s *StandIns) Hold(shares []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hold(shares, false)
}

// hold is Hold. If the log has revoked the shares, and if they are in no other place, it keeps their counters for [StandIns.Lent].
func (s *StandIns) hold(shares []byte, onlyCopy bool) error {
	in, err := standin.Of(shares)
	if err != nil {
		return err
	}
	if in.Node == s.l.cfg.NodeID || s.Holds(in.Node) {
		return standin.ErrUnsettled
	}
	h, err := s.openShare(in, shares)
	if err != nil {
		return err
	}
	if !h.Follow(s.l.ledger.View.Load().State) {
		if onlyCopy {
			s.retire(h)
		}
		return errors.Join(standin.ErrUnsettled, s.discard(h))
	}
	held := append(slices.Clone(*s.held.Load()), h)
	s.held.Store(&held)
	s.l.wakeGossip()
	return nil
}

// find returns the held share of the node with this hash, or nil.
func (s *StandIns) find(hash uint64) *heldShare {
	for _, h := range *s.held.Load() {
		if h.SelfHash == hash {
			return h
		}
	}
	return nil
}

// drop stops h from sending, and forgets it.
func (s *StandIns) drop(h *heldShare) {
	h.stopped.Store(true)
	held := slices.DeleteFunc(slices.Clone(*s.held.Load()), func(o *heldShare) bool { return o == h })
	s.held.Store(&held)
}

// Holds reports whether this node stands in for the given node.
func (s *StandIns) Holds(node string) bool { return s.find(rule.NodeHash(node)) != nil }

// Release stops standing in for a node, and returns its shares for that node's TakeBack. It returns nil if this node does not hold
// them. If they do not arrive, the node can still ask for [StandIns.Lent].
func (s *StandIns) Release(node string) []byte { return s.release(node, true) }

// PassOn is like Release, for Hold on the next stand-in or for Keep.
func (s *StandIns) PassOn(node string) []byte { return s.release(node, false) }

func (s *StandIns) release(node string, last bool) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.find(rule.NodeHash(node))
	if h == nil {
		return nil
	}
	s.drop(h)
	shares, _ := standin.Export(h.Ledger, s.l.instant(), *h.StandIn) // a held share has no overflow buckets
	if last {
		s.retire(h)
	}
	if err := s.discard(h); err != nil {
		// The next process would take the records for complete, although another stand-in has lent more.
		s.l.log.Warn("a stopped node's shares are dropped", "node", node, "error", err)
		return nil
	}
	return shares
}

// Away reports whether this node decides nothing because a stand-in may have its shares. After a start, that lasts until TakeBack.
func (s *StandIns) Away() bool { return s.muted.Load() }

// Kept reports whether the previous process has left this node's own shares on disk. TakeBack then needs no argument.
func (s *StandIns) Kept() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.own != nil
}

// TakeBack lets a restarted node decide again, with the shares that its stand-in has released. If shares is nil or an error is
// returned, they are lost. The caller must then commit the end of the [StandIn], which limits the loss.
func (s *StandIns) TakeBack(shares []byte) (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if a := s.l.ledger.Absence.Load(); !s.muted.Load() || a == nil || !a.Pending {
		return standin.ErrUnsettled
	}
	if s.own != nil {
		shares, s.own = s.own, nil
	}
	s.l.highWaterMu.Lock() // prevents a concurrent Leave, and a new history
	if shares != nil {
		err = standin.TakeBack(s.l.ledger, shares, s.l.instant())
	}
	unwritten := s.l.highWater.Write(s.l.ledger.Inc, s.l.ledger.History.Load())
	standin.Settle(s.l.ledger)
	standin.Pause(s.l.ledger, s.l.left.Load())
	s.l.highWaterMu.Unlock()
	s.muted.Store(false)
	for _, peer := range s.l.ledger.GossipPeers() {
		s.l.sendGossip(peer, s.l.ledger.Heartbeat(s.l.instant()))
	}
	s.l.wakeGossip()
	if !s.l.ledger.Absence.Load().Pending && unwritten == nil {
		s.storeEnd()
	}
	return errors.Join(err, unwritten)
}

// close writes the held shares to disk.
func (s *StandIns) close() {
	for _, h := range *s.held.Load() {
		if shares := s.PassOn(h.Self); shares != nil {
			if err := s.Keep(h.Self, shares); err != nil {
				s.l.log.Warn("a stopped node's shares cannot be written down", "node", h.Self, "error", err)
			}
		}
	}
}

// addressee returns the hash of the node for which a packet is meant. If the packet names no node, the result matches no node.
func addressee(packet []byte) uint64 {
	if len(packet) < wire.HeaderLen+8 {
		return 0
	}
	return binary.LittleEndian.Uint64(packet[wire.HeaderLen:])
}

// send sends a packet of this node's own ledger.
func (s *StandIns) send(to string, packet []byte) {
	if !s.muted.Load() {
		s.transmit(to, packet)
	}
}

// transmit sends a packet to a node. If the packet names that node, it also goes to the node's stand-in. At most one of them listens.
func (s *StandIns) transmit(to string, packet []byte) {
	s.deliver(to, packet)
	for _, r := range *s.routes.Load() {
		if r.Node == to && r.Holder != "" && r.hash == addressee(packet) {
			s.deliver(r.Holder, packet)
		} else if r.Node == to && r.Holder == s.l.cfg.NodeID {
			s.toHeld(s.sender(r.Holder, packet), r.hash, packet)
		}
	}
}

func (s *StandIns) deliver(to string, packet []byte) {
	if to == s.l.cfg.NodeID {
		s.l.Receive(to, packet)
	} else {
		s.l.cfg.Transport.Send(to, packet)
	}
}

// PacketSender returns a hash of the node in whose name a packet was sent. A stand-in also sends packets in the name of a stopped
// node, and those have that node's numbers.
func PacketSender(packet []byte) uint64 {
	in := wire.Reader{B: packet}
	return in.Header().Sender
}

// sender returns the node in whose name a packet was sent. The parameter from is the node that the transport names.
func (s *StandIns) sender(from string, packet []byte) string {
	hash := PacketSender(packet)
	for _, r := range *s.routes.Load() {
		if r.hash == hash {
			return r.Node
		}
	}
	return from
}

// receive passes a packet to the held shares that it concerns. It returns the node in whose name the packet was sent, and whether
// this node's own ledger should get it.
func (s *StandIns) receive(from string, packet []byte) (sender string, own bool) {
	routes := *s.routes.Load()
	if len(routes) == 0 {
		return from, !s.muted.Load()
	}
	sender, to := s.sender(from, packet), addressee(packet)
	if to != s.l.ledger.SelfHash {
		if slices.ContainsFunc(routes, func(r route) bool { return r.hash == to }) {
			s.toHeld(sender, to, packet)
			return sender, false
		}
		for _, h := range *s.held.Load() {
			if from != s.l.cfg.NodeID {
				s.toHeld(sender, h.SelfHash, packet)
			}
		}
	}
	return sender, !s.muted.Load() && sender != s.l.cfg.NodeID
}

// toHeld passes a packet to the held share of the node with this hash, if there is one.
func (s *StandIns) toHeld(sender string, hash uint64, packet []byte) {
	if h := s.find(hash); h != nil && h.Self != sender {
		var out wire.Outbox
		h.Receive(s.l.instant(), sender, packet, &out)
		s.flush(h, &out)
	}
}

// flush sends the packets of a held share.
func (s *StandIns) flush(h *heldShare, out *wire.Outbox) {
	for _, p := range out.To {
		if !h.stopped.Load() {
			s.transmit(h.Peers.At(p.Peer).ID, out.Data[p.Start:p.End])
		}
	}
}

// tend does a gossip round and the other periodic work of the held shares. Only the gossip goroutine calls it.
func (s *StandIns) tend() {
	l := s.l
	for _, h := range *s.held.Load() {
		l.wakeGossip()
		t := l.instant()
		h.History.Store(h.NextHistory(t))
		send := func(peer uint16, packet []byte) {
			if h.Peers.At(peer).SentAt = t.Mono; !h.stopped.Load() {
				s.transmit(h.Peers.At(peer).ID, packet)
			}
		}
		h.Gossip(t, int(int64(l.cfg.GossipBytes)*int64(l.cfg.GossipInterval)/int64(time.Second)), send)
		h.SendHeartbeats(t, send)
		var out wire.Outbox
		h.Tokens.Tick(t, &out)
		s.flush(h, &out)
		for i := range h.Shards {
			sh := &h.Shards[i]
			sh.Mu.Lock()
			if !sh.Closed {
				h.Advance(sh, t.Millis)
				h.SweepShard(sh, 1+sh.Live/1000)
				h.PackIdle(sh, t.Mono, packEach)
			}
			sh.Mu.Unlock()
		}
	}
}
