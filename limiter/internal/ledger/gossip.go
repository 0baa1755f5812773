package ledger

import (
	"slices"
	"time"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/tokenbucket"
	"sluice/limiter/internal/wire"
)

// An update tells the peers a bucket's counters, but moves no units in the ledger. Package doubt does depend on gossip: a peer's
// share can count as missing if its packets stop, or if its update reports a loss (see missing.go).
//
// Even the smallest change in a current window is sent. The client's next request may reach any node, and that node must tell the
// client how many units remain.
// The exception is a tiny part of a large limit, while the node has very many buckets in use (see table.Shard.Crowded).
// Overflow buckets are not sent, because they count different clients on each node.
//
// rule.DefaultGossipBytes keeps a node's traffic below 1 MiB a second, including transfers and overhead (see
// TestGossip_HundredThousandBuckets_Long).

const (
	// HeartbeatEvery is how long this node sends nothing to a peer before it sends a heartbeat. If a peer's loan requests get
	// lost, the peer suspects that this node is down. The next heartbeat ends that suspicion. An idle node sends heartbeats less
	// often (see maxIdleSleep in package limiter).
	HeartbeatEvery = 200 * time.Millisecond
	// HeartbeatEveryLarge is the time between heartbeats in a large cluster (more than tokenbucket.MaxDirectPeers peers).
	HeartbeatEveryLarge = time.Second
)

// onUpdates merges a packet with a peer's window counters. (Updates of token buckets go to onRelay.) A packet without entries is a
// heartbeat. onUpdates reports whether the packet was well-formed. A malformed packet has no effect.
func (l *Ledger) onUpdates(t rule.Instant, from string, h wire.Header, r wire.Reader) bool {
	count := int(r.Byte())
	check := r
	var c wire.Counters
	for range count {
		check.Entry(&c)
	}
	if !check.Done() {
		return false
	}
	p, ok := l.AcceptSender(t, from, h, l.SelfHash) // updates name no receiver
	if !ok {
		return true // foreign, but not malformed
	}
	for range count {
		name := r.Entry(&c)
		l.Windows.Merge(t, p, h, &name, &c)
	}
	return true
}

// Updates encodes the changed window counters into packets, and returns the packets' total length. Buckets near their limit come
// first, and small tenants come before large ones. Once it has encoded budget bytes, it starts no new packet, and the remaining
// buckets wait for the next call. The parameter kind is the packets' type: wire.TypeUpdates, or wire.TypeRelay if other nodes
// forward them.
//
// Updates calls emit for each packet, with no lock held. emit must not retain the packet.
func (l *Ledger) Updates(t rule.Instant, budget int, kind uint8, emit func(packet []byte)) (bytes int) {
	v := l.View.Load()
	p := table.UpdatePacket{Kind: kind, Buf: make([]byte, 0, rule.MaxPacket)}
	flush := func() {
		bytes += len(p.Buf)
		emit(p.Buf)
		p.Buf, p.Count = p.Buf[:0], 0
	}
	// Start at a different shard each time, so that no shard starves if the budget is too small for all of them.
	first := int(l.nextShard.Add(1))
	send := func(queue, upTo int) {
		for i := range l.Shards {
			sh := &l.Shards[(first+i)%rule.ShardCount]
			for bytes < upTo {
				full := l.encodeShard(sh, v, t, queue, &p)
				if !full {
					break
				}
				flush()
			}
		}
	}
	send(table.DirtyUrgent, budget)
	if !l.Relay.batching {
		// The urgent updates of large tenants get half of what is left before the other tenants' ordinary updates get their turn.
		send(table.DirtyUrgent+table.DirtyLarge, bytes+(budget-bytes+1)/2)
		send(table.DirtyNormal, budget)
	}
	send(table.DirtyUrgent+table.DirtyLarge, budget)
	if !l.Relay.batching {
		send(table.DirtyNormal+table.DirtyLarge, budget)
	}
	if p.Count > 0 {
		flush()
	}
	return bytes
}

// TokenUpdates is like Updates for token buckets: it encodes how many tokens each changed bucket holds. The parameter mustForward
// is 1 if the receiver must forward the updates to other nodes, and 0 otherwise.
func (l *Ledger) TokenUpdates(t rule.Instant, budget int, mustForward uint8, emit func(packet []byte)) (bytes int) {
	v := l.View.Load()
	p := table.UpdatePacket{Kind: wire.TypeTokenUpdates, Pass: mustForward}
	flush := func() {
		if p.Count == 0 {
			return
		}
		bytes += len(p.Buf)
		emit(p.Buf)
		p.Buf, p.Count = p.Buf[:0], 0
	}
	first := int(l.nextShard.Load())
	for _, queue := range [...]int{table.DirtyTokens, table.DirtyTokens + table.DirtyLarge} {
		for i := range l.Shards {
			sh := &l.Shards[(first+i)%rule.ShardCount]
			for bytes < budget {
				full := l.encodeShard(sh, v, t, queue, &p)
				if !full {
					break
				}
				flush()
			}
		}
	}
	flush()
	return bytes
}

// Heartbeat returns an update packet without entries. It only tells a peer that this node is alive.
func (l *Ledger) Heartbeat(t rule.Instant) []byte {
	return append(wire.AppendHeader(nil, l.Header(wire.TypeUpdates, t)), 0)
}

// encodeShard takes changed buckets from one of the shard's gossip queues, and appends an update for each to the packet p. The
// parameter kind selects the queue, such as table.DirtyUrgent. The result is true if the packet filled up before the queue was
// empty. encodeShard locks the shard itself.
func (l *Ledger) encodeShard(sh *table.Shard, v *roster.View, t rule.Instant, kind int, p *table.UpdatePacket) bool {
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return false
	}
	list := sh.Dirty[kind]
	encoded := 0
	for ; encoded < len(list) && p.HasSpace(); encoded++ {
		b := sh.Slab[list[encoded]]
		fitted := l.Encode(sh, v, b, t, p)
		if !fitted {
			break
		}
		b.Dirty = false
	}
	list = append(list[:0], list[encoded:]...)
	for i, index := range list {
		sh.Slab[index].ListAt = int32(i)
	}
	sh.Dirty[kind] = list
	for sh.Arena.Dirty[kind] > 0 && p.HasSpace() {
		at := sh.Arena.NextDirty(sh.DirtyBlock[kind], kind)
		// Each search for a changed bucket starts after the last one sent, so that every bucket gets its turn. At the end of the
		// arena (the memory for serialized buckets), the search starts again from the beginning.
		if at == 0 {
			sh.DirtyBlock[kind] = 0
			continue
		}
		open := sh.OpenOwn
		if len(v.InheritedLeaves) > 0 {
			open = sh.Open // an heir's counts include what a removed peer has reported
		}
		fitted := l.Encode(sh, v, open(at), t, p)
		if !fitted {
			break
		}
		sh.DirtyBlock[kind] = at + 1
		sh.Arena.ClearDirty(at)
	}
	return len(list) > 0 || sh.Arena.Dirty[kind] > 0
}

// GossipPeers returns the peers that receive this node's updates. These are all other nodes in the two newest rosters.
func (l *Ledger) GossipPeers() []uint16 {
	v := l.View.Load()
	var to []uint16
	for i := max(len(v.Rosters)-2, 0); i < len(v.Rosters); i++ {
		r := &v.Rosters[i]
	next:
		for pos, p := range r.Peers {
			if pos == r.Self {
				continue
			}
			for _, q := range to {
				if p == q {
					continue next
				}
			}
			to = append(to, p)
		}
	}
	return to
}

// ExpectPeers notes since when this node expects packets from each peer, so that a new peer does not seem to have been silent for
// long. The parameter mono is the current monotonic time. It is stored in the field AwaitedAt of each new gossip peer. The field
// is cleared for nodes that are no longer gossip peers.
func (l *Ledger) ExpectPeers(mono int64) {
	// A node that serves in doubt can do without loans. But it gets heartbeats only while it is in the roster.
	rosters := l.View.Load().Rosters
	inRoster := len(rosters) > 0 && rosters[len(rosters)-1].Self >= 0
	l.Peers.SkipUnheard(l.ServeInDoubt && inRoster, mono)
	to := l.GossipPeers()
	for i, p := range *l.Peers.List.Load() {
		if !slices.Contains(to, uint16(i)) {
			p.AwaitedAt.Store(0)
		} else if p.AwaitedAt.Load() == 0 {
			p.AwaitedAt.Store(mono)
		}
	}
}

// Steady reports whether the ledger needs no gossip rounds until a request or a packet arrives. It is false during a change of
// the roster, and while token buckets claim refill. It is also false in large clusters, where nodes forward updates for others.
func (l *Ledger) Steady(t rule.Instant) bool {
	phases := l.Tokens.Governing(l.View.Load(), t)
	settled := phases != nil && phases.Until == rule.Forever && phases.UntilMono == rule.Forever
	return settled && !l.Tokens.Claiming() && len(l.GossipPeers()) <= tokenbucket.MaxDirectPeers
}
