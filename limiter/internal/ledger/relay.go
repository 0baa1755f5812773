package ledger

import (
	"sync"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// maxQueuedBytes bounds what waits to be passed on, in bytes.
const maxQueuedBytes = 1 << 16

// relay holds what others gave to pass on: counters, and levels of token buckets.
type relay struct {
	Updates, levels relayQueue

	// Only the goroutine that calls gossip uses the fields below.
	turn   uint64
	credit int // bytes that may still be sent to all together, and
	own    int // of own news to each; both may be in debt by a packet
	packet []byte
	// batching means that buckets far from their limit wait for the next round. A busy node tells them in every second round,
	// which halves its packets. If the budget does not reach around, no round is left out.
	batching bool
}

// relayQueue holds groups of packets of a type, in the order in which they came.
type relayQueue struct {
	kind   uint8
	mu     sync.Mutex
	groups []byte
	Ends   []int // of each group in groups

	// As above.
	Sending []byte
	cuts    []int
}

// Gossip sends news and passes on what others told, at most budget bytes in the long run if called once an interval. send
// must not keep packet; no lock is held.
func (l *Ledger) Gossip(t rule.Instant, budget int, send func(peer uint16, packet []byte)) {
	if l.Restarted.Swap(false) {
		l.MarkAllDirty()
	}
	to := l.GossipPeers()
	if len(to) == 0 {
		return // the news waits until another node joins
	}
	l.Relay.turn++
	l.Tokens.AskClocks(t, to, send)
	v := l.View.Load()
	if len(to) <= tokenbucket.MaxDirectPeers {
		each := max(budget/len(to), 1)
		l.Relay.own = min(l.Relay.own+each, each)
		tell := func(packet []byte) {
			for _, p := range to {
				send(p, packet)
			}
		}
		l.Relay.own -= l.TokenUpdates(t, l.Relay.own/2, 0, tell)
		told := l.Updates(t, l.Relay.own, wire.TypeUpdates, tell)
		l.Relay.own -= told
		l.Relay.batching = !l.Relay.batching && told > rule.MaxPacket && l.Relay.own > 0
		return
	}
	l.Relay.batching = false // relays take a round already
	r := &v.Rosters[len(v.Rosters)-1]
	mates, relays := l.routes(r, to, t.Mono)
	// Of each byte of own news mates and relays get a copy from here, and all others one from the relays: as much as this
	// node has to pass on for them.
	each := max(budget/(len(to)+len(relays)), 1)
	l.Relay.own = min(l.Relay.own+each, each)
	l.Relay.credit = min(l.Relay.credit+max(budget, 1), max(budget, 1))
	l.Relay.Updates.take()
	l.Relay.levels.take()
	tell := func(q *relayQueue) func(packet []byte) {
		return func(packet []byte) {
			for _, p := range relays {
				send(p, packet)
				l.Relay.credit -= len(packet)
			}
			q.Sending = append(q.Sending, packet[wire.RelayLead:]...)
			q.cuts = append(q.cuts, len(q.Sending))
		}
	}
	l.Relay.own -= l.TokenUpdates(t, l.Relay.own/2, 1, tell(&l.Relay.levels))
	l.Relay.own -= l.Updates(t, l.Relay.own, wire.TypeRelay, tell(&l.Relay.Updates))
	// Neither kind keeps the other from being passed on: levels get half, and what counters leave.
	rest := l.Relay.credit / 2
	l.Relay.credit -= rest
	l.forward(t, &l.Relay.levels, mates, send)
	l.Relay.credit += rest
	l.forward(t, &l.Relay.Updates, mates, send)
	l.forward(t, &l.Relay.levels, mates, send)
	l.Relay.Updates.shed()
	l.Relay.levels.shed()
}

// SendHeartbeats tells those that were told nothing lately that this node lives. In large clusters each hears most nodes
// through others, so every one would be due all the time.
func (l *Ledger) SendHeartbeats(t rule.Instant, send func(peer uint16, packet []byte)) {
	to := l.GossipPeers()
	quiet := int64(heartbeatEvery)
	if len(to) > tokenbucket.MaxDirectPeers {
		quiet = int64(heartbeatEveryLarge)
	}
	var packet []byte
	for _, p := range to {
		if t.Mono-l.Peers.At(p).SentAt < quiet {
			continue
		}
		if packet == nil {
			packet = l.Heartbeat(t)
		}
		send(p, packet)
	}
}

// routes are the nodes of this node's own segment of r, and one of each other segment. Nodes of to that r does not list
// are told like mates.
func (l *Ledger) routes(r *roster.Version, to []uint16, mono int64) (mates, relays []uint16) {
	size := segmentSize(len(r.Peers))
	for first := 0; first < len(r.Peers); first += size {
		segment := r.Peers[first:min(first+size, len(r.Peers))]
		if r.Self >= first && r.Self < first+len(segment) {
			for _, p := range segment {
				if p != r.Peers[r.Self] {
					mates = append(mates, p)
				}
			}
			continue
		}
		// Nodes begin at different places, so that they do not all pick the same relay.
		start := int((l.Relay.turn + uint64(max(r.Self, 0))) % uint64(len(segment)))
		pick := segment[start]
		for i := range segment {
			p := segment[(start+i)%len(segment)]
			if at := l.Peers.At(p).HeardAt.Load(); at != 0 && mono-at < roster.AliveNanos {
				pick = p
				break
			}
		}
		relays = append(relays, pick)
	}
	for _, p := range to {
		if r.Position(p) < 0 {
			mates = append(mates, p)
		}
	}
	return mates, relays
}

// segmentSize is ⌈√n⌉.
func segmentSize(n int) int {
	size := 1
	for size*size < n {
		size++
	}
	return size
}

// take moves what was given to pass on to where the caller of gossip finds it.
func (r *relayQueue) take() {
	r.mu.Lock()
	defer r.mu.Unlock()
	base := len(r.Sending)
	r.Sending = append(r.Sending, r.groups...)
	for _, end := range r.Ends {
		r.cuts = append(r.cuts, base+end)
	}
	r.groups, r.Ends = r.groups[:0], r.Ends[:0]
}

// push queues one group to pass on; one too many is dropped, like a packet lost.
func (r *relayQueue) push(group []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.groups)+len(group) > maxQueuedBytes {
		return
	}
	r.groups = append(r.groups, group...)
	r.Ends = append(r.Ends, len(r.groups))
}

// forward sends as many groups to the mates as the credit allows.
func (l *Ledger) forward(t rule.Instant, r *relayQueue, mates []uint16, send func(peer uint16, packet []byte)) {
	from, done := 0, 0
	for done < len(r.cuts) && l.Relay.credit > 0 {
		p := append(wire.AppendHeader(l.Relay.packet[:0], l.Header(r.kind, t)), 0, 0)
		for done < len(r.cuts) && p[wire.RelayLead-1] < wire.MaxEntries && len(p)+r.cuts[done]-from <= rule.MaxPacket {
			p = append(p, r.Sending[from:r.cuts[done]]...)
			p[wire.RelayLead-1]++
			from = r.cuts[done]
			done++
		}
		l.Relay.packet = p
		for _, peer := range mates {
			send(peer, p)
			l.Relay.credit -= len(p)
		}
	}
	r.drop(from, done)
}

// shed drops what waits beyond maxQueuedBytes bytes, the oldest first.
func (r *relayQueue) shed() {
	from, done := 0, 0
	for done < len(r.cuts) && len(r.Sending)-from > maxQueuedBytes {
		from = r.cuts[done]
		done++
	}
	if done > 0 {
		r.drop(from, done)
	}
}

// drop takes off the first done groups, of from bytes.
func (r *relayQueue) drop(from, done int) {
	r.Sending = append(r.Sending[:0], r.Sending[from:]...)
	left := r.cuts[:0]
	for _, cut := range r.cuts[done:] {
		left = append(left, cut-from)
	}
	r.cuts = left
}

// onRelay processes a packet of groups: counters or levels, of the sender or of other nodes. It reports whether the packet was
// well-formed. A malformed packet has no effect.
func (l *Ledger) onRelay(t rule.Instant, from string, h wire.Header, r wire.Reader) bool {
	pass := r.Byte()
	count := int(r.Byte())
	check := r
	for range count {
		l.mergeGroup(t, h.Kind, &check, &roster.View{}) // an empty view knows no sender, so this only reads
	}
	if !check.Done() || pass > 1 {
		return false
	}
	if _, ok := l.Sender(t, from, h, l.SelfHash); !ok {
		return true
	}
	v, queue := l.View.Load(), &l.Relay.Updates
	if h.Kind == wire.TypeLevels {
		queue = &l.Relay.levels
	}
	for range count {
		rest := r.B
		if l.mergeGroup(t, h.Kind, &r, v) && pass == 1 {
			queue.push(rest[:len(rest)-len(r.B)])
		}
	}
	return true
}

// mergeGroup reads one group of counters or levels. If the group comes from another node that v knows, it merges the entries.
// It reports whether there were such entries.
func (l *Ledger) mergeGroup(t rule.Instant, kind uint8, r *wire.Reader, v *roster.View) (heard bool) {
	if kind == wire.TypeLevels {
		r.LevelGroup(func(g wire.Header, mono int64, e wire.LevelEntry) {
			if peer, known := find(v, g.Sender); known && g.Sender != l.SelfHash {
				l.Tokens.Merge(t, peer, g, mono, &e)
				heard = true
			}
		})
		return heard
	}
	r.Group(func(g wire.Header, name *wire.BucketName, c *wire.Counters) {
		if peer, known := find(v, g.Sender); known && g.Sender != l.SelfHash {
			l.Windows.Merge(t, peer, g, name, c)
			heard = true
		}
	})
	return heard
}

// find is the peer with a hash by the newest rosters.
func find(v *roster.View, hash uint64) (uint16, bool) {
	for i := len(v.Rosters) - 1; i >= max(len(v.Rosters)-2, 0); i-- {
		for pos, h := range v.Rosters[i].Hashes {
			if h == hash {
				return v.Rosters[i].Peers[pos], true
			}
		}
	}
	return 0, false
}
