package ledger

import (
	"sync"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// MaxQueuedBytes is the maximum size of each of the two buffers in a relayQueue.
const MaxQueuedBytes = 1 << 16

// relay holds the state that lasts from one gossip round to the next. It includes the peers' updates that this node must forward.
//
// A node with more than tokenbucket.MaxDirectPeers peers does not send its updates to every peer. Instead, it divides the roster
// into segments of about √n nodes. The other nodes of its own segment are its "mates". It sends its updates to them, and to one
// "relay" in each other segment. Each relay forwards the updates to its own mates. With 25 nodes, a node sends to 4 mates and 4
// relays instead of 24 peers.
type relay struct {
	Updates relayQueue // window counters to forward
	tokens  relayQueue // updates of token buckets to forward

	// Only the goroutine that calls Gossip uses the fields below.

	// Turn counts the gossip rounds, so that each round picks different peers to forward this node's updates.
	Turn uint64
	// credit is the remaining byte budget for gossip, to all peers together. It is used only in large clusters, where nodes
	// forward each other's updates. It can be negative, because the last packet of a round may overdraw it.
	credit int
	// The field own is the remaining budget for this node's own updates, in bytes per peer. It can be negative, because the last
	// packet of a round may overdraw it.
	own int
	// packet is the buffer in which Ledger.forward builds its packets.
	packet []byte
	// batching is true if the next gossip round sends only urgent updates, such as those of buckets near their limit. A busy node
	// sets it for every second round. The other updates then wait for one round, which halves the node's packets. A node that has
	// used up its byte budget does not set it, because that node needs every round to catch up.
	batching bool
}

// relayQueue holds the groups that wait to be forwarded, oldest first. A group is a series of updates from one node, with a
// header that names the node.
type relayQueue struct {
	kind   uint8      // the type of the packets that carry the groups
	mu     sync.Mutex // guards groups and Ends
	groups []byte     // the groups of updates that have arrived since the last gossip round, concatenated
	Ends   []int      // the end offset of each group in the field groups

	// Sending holds the groups of updates that are ready to be sent, concatenated. Only the goroutine that calls Gossip uses it.
	Sending []byte
	// cuts holds the offset in Sending at which each group ends.
	cuts []int
}

// Gossip runs one gossip round. It sends this node's updates, and in a large cluster also forwards those of its peers. The
// parameter budget is the average number of bytes that a round may send, to all peers together. The function send is called with
// no lock held, and must not retain the packet.
func (l *Ledger) Gossip(t rule.Instant, budget int, send func(peer uint16, packet []byte)) {
	restarted := l.Restarted.Swap(false)
	if restarted {
		l.MarkAllDirty() // a restarted node has forgotten its peers' reports
	}
	to := l.GossipPeers()
	if len(to) == 0 {
		return // The changed buckets stay queued for gossip until another node joins.
	}
	l.Relay.Turn++
	l.Tokens.AskClocks(t, to, send)
	v := l.View.Load()
	if len(to) <= tokenbucket.MaxDirectPeers {
		each := max(budget/len(to), 1)
		l.Relay.own = min(l.Relay.own+each, each)
		emit := func(packet []byte) {
			for _, p := range to {
				send(p, packet)
			}
		}
		l.Relay.own -= l.TokenUpdates(t, l.Relay.own/2, 0, emit)
		sent := l.Updates(t, l.Relay.own, wire.TypeUpdates, emit)
		l.Relay.own -= sent
		l.Relay.batching = !l.Relay.batching && sent > rule.MaxPacket && l.Relay.own > 0
		return
	}
	// Hold no updates back for a later round, because forwarding already delays them by one round.
	l.Relay.batching = false
	r := &v.Rosters[len(v.Rosters)-1]
	mates, relays := l.Routes(r, to, t.Mono)
	// Work out how many bytes of its own updates this node can afford. It sends each byte several times, and also forwards its
	// peers' updates, which are about as large. With 25 nodes, it sends its own to 8 peers, and forwards those of 4 peers to 4
	// others. That makes 8 + 4 × 4 = 24 copies. In general, there are at most about len(to)+len(relays) copies.
	each := max(budget/(len(to)+len(relays)), 1)
	l.Relay.own = min(l.Relay.own+each, each)
	l.Relay.credit = min(l.Relay.credit+max(budget, 1), max(budget, 1))
	l.Relay.Updates.take()
	l.Relay.tokens.take()
	emit := func(q *relayQueue) func(packet []byte) {
		return func(packet []byte) {
			for _, p := range relays {
				send(p, packet)
				l.Relay.credit -= len(packet)
			}
			// The mates get this node's updates below, together with those that it forwards.
			q.Sending = append(q.Sending, packet[wire.RelayLead:]...)
			q.cuts = append(q.cuts, len(q.Sending))
		}
	}
	l.Relay.own -= l.TokenUpdates(t, l.Relay.own/2, 1, emit(&l.Relay.tokens))
	l.Relay.own -= l.Updates(t, l.Relay.own, wire.TypeRelay, emit(&l.Relay.Updates))
	// Divide the remaining byte budget so that neither kind of update starves. First the token buckets' updates (the queue
	// l.Relay.tokens) may use half of it. Then the windows' updates may use the rest. The token buckets get whatever is still
	// left.
	rest := l.Relay.credit / 2
	l.Relay.credit -= rest
	l.forward(t, &l.Relay.tokens, mates, send)
	l.Relay.credit += rest
	l.forward(t, &l.Relay.Updates, mates, send)
	l.forward(t, &l.Relay.tokens, mates, send)
	l.Relay.Updates.shed()
	l.Relay.tokens.shed()
}

// SendHeartbeats sends a heartbeat to each peer that has had no recent gossip from this node. Large clusters use a longer
// interval, because most peers there get no gossip directly and so need heartbeats.
func (l *Ledger) SendHeartbeats(t rule.Instant, send func(peer uint16, packet []byte)) {
	to := l.GossipPeers()
	quiet := int64(HeartbeatEvery)
	if len(to) > tokenbucket.MaxDirectPeers {
		quiet = int64(HeartbeatEveryLarge)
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

// Routes returns the peers to which this node sends updates in a large cluster. It divides the n nodes of the roster r into
// segments of about √n nodes. The parameter to lists all peers that need updates, and mono is the current monotonic time.
//
// The result mates holds the other nodes of this node's segment, and the peers that are not in the roster. The result relays
// holds one node of each other segment, which forwards the updates within its segment. A node is preferred as a relay if this
// node has heard from it recently.
func (l *Ledger) Routes(r *roster.Version, to []uint16, mono int64) (mates, relays []uint16) {
	size := SegmentSize(len(r.Peers))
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
		// Pick one node of this other segment to forward the updates. Each sender starts its search at a different position, so
		// that the senders do not all pick the same node.
		start := int((l.Relay.Turn + uint64(max(r.Self, 0))) % uint64(len(segment)))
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

// SegmentSize returns the number of nodes in each segment of a roster of n nodes, which is ⌈√n⌉.
func SegmentSize(n int) int {
	size := 1
	for size*size < n {
		size++
	}
	return size
}

// take moves the newly arrived groups of updates to r.Sending, where Gossip can use them without the lock.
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

// push queues one node's group of updates for forwarding. If the queue is full, push drops the group, which has the same effect
// as a lost packet.
func (r *relayQueue) push(group []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.groups)+len(group) > MaxQueuedBytes {
		return
	}
	r.groups = append(r.groups, group...)
	r.Ends = append(r.Ends, len(r.groups))
}

// forward sends the queued updates in r.Sending to every peer in the slice mates. It stops when none are left, or when the byte
// budget l.Relay.credit is used up.
func (l *Ledger) forward(t rule.Instant, r *relayQueue, mates []uint16, send func(peer uint16, packet []byte)) {
	from, done := 0, 0
	for done < len(r.cuts) && l.Relay.credit > 0 {
		// Two bytes follow the header: 0 for "do not forward again", and the number of groups.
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

// shed drops the oldest groups of updates from r.Sending until at most MaxQueuedBytes remain.
func (r *relayQueue) shed() {
	from, done := 0, 0
	for done < len(r.cuts) && len(r.Sending)-from > MaxQueuedBytes {
		from = r.cuts[done]
		done++
	}
	if done > 0 {
		r.drop(from, done)
	}
}

// drop removes the given number of groups from the front of r.Sending. The parameter bytes is their total length.
func (r *relayQueue) drop(bytes, groups int) {
	r.Sending = append(r.Sending[:0], r.Sending[bytes:]...)
	left := r.cuts[:0]
	for _, cut := range r.cuts[groups:] {
		left = append(left, cut-bytes)
	}
	r.cuts = left
}

// onRelay processes a gossip packet that can hold the updates of several nodes, in one group for each node. The updates are
// either window counters or the contents of token buckets. If the packet is marked for forwarding, onRelay also queues the groups
// to be sent on. It reports whether the packet was well-formed. A malformed packet has no effect.
func (l *Ledger) onRelay(t rule.Instant, from string, h wire.Header, r wire.Reader) bool {
	mustForward := r.Byte()
	count := int(r.Byte())
	check := r
	for range count {
		// This first pass only checks the packet's format. It merges nothing, because the empty View lists no peers.
		l.mergeGroup(t, h.Kind, &check, &roster.View{})
	}
	if !check.Done() || mustForward > 1 {
		return false
	}
	_, ok := l.AcceptSender(t, from, h, l.SelfHash) // updates name no receiver
	if !ok {
		return true // foreign, but not malformed
	}
	v, queue := l.View.Load(), &l.Relay.Updates
	if h.Kind == wire.TypeTokenUpdates {
		queue = &l.Relay.tokens
	}
	for range count {
		rest := r.B
		merged := l.mergeGroup(t, h.Kind, &r, v)
		if merged && mustForward == 1 {
			group := rest[:len(rest)-len(r.B)]
			queue.push(group)
		}
	}
	return true
}

// mergeGroup reads one node's updates from r, and stores them as that node's latest reports. The parameter kind says whether they
// are for windows or for token buckets. The updates are skipped if they are this node's own, or if their node is in neither of
// v's two newest rosters. The result is true if any update was accepted.
func (l *Ledger) mergeGroup(t rule.Instant, kind uint8, r *wire.Reader, v *roster.View) (merged bool) {
	if kind == wire.TypeTokenUpdates {
		r.TokenGroup(func(g wire.Header, mono int64, e wire.PeerTokens) {
			if peer, known := find(v, g.Sender); known && g.Sender != l.SelfHash {
				l.Tokens.Merge(t, peer, g, mono, &e)
				merged = true
			}
		})
		return merged
	}
	r.Group(func(g wire.Header, name *wire.BucketName, c *wire.Counters) {
		if peer, known := find(v, g.Sender); known && g.Sender != l.SelfHash {
			l.Windows.Merge(t, peer, g, name, c)
			merged = true
		}
	})
	return merged
}

// find looks up a peer by the hash of its node ID, and returns its index in Ledger.Peers. It returns false if neither of the two
// newest rosters has such a node.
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
