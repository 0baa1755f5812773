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

// News never grants a right. Every change in a current window is sent, however small: the client's next request may reach any
// node, and Remaining must be right there. Overflow cells are not sent, because they stand for different buckets on each node.
// DefaultGossipBytes keeps a node below 1 MiB a second, transfers and overhead included (TestGossip_HundredThousandBuckets).

// onUpdates processes what a node says of its buckets. It reports whether the packet was well-formed; entries before a
// fault are not taken in either.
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
	p, ok := l.Sender(t, from, h, l.SelfHash)
	if !ok {
		return true
	}
	for range count {
		name := r.Entry(&c)
		l.Windows.Merge(t, p, h, &name, &c)
	}
	return true
}

// Updates writes packets of a type with the counters that changed since they were last sent, buckets near their limit first:
// no new one once budget bytes are used up. What does not fit waits for the next call. It returns the bytes. emit gets each
// packet, with no lock held, and must not keep it.
func (l *Ledger) Updates(t rule.Instant, budget int, kind uint8, emit func(packet []byte)) (bytes int) {
	v := l.View.Load()
	passes := table.DirtyNormal + 1
	if l.Relay.batching {
		passes = table.DirtyUrgent + 1
	}
	p := table.UpdatePacket{Kind: kind, Buf: make([]byte, 0, rule.MaxPacket)}
	out := func() {
		bytes += len(p.Buf)
		emit(p.Buf)
		p.Buf, p.Count = p.Buf[:0], 0
	}
	// Begin elsewhere each time, so that a budget that does not reach around starves no shard.
	first := int(l.nextShard.Add(1))
	for pass := range passes {
		for i := range l.Shards {
			sh := &l.Shards[(first+i)%rule.ShardCount]
			for bytes < budget && l.encodeShard(sh, v, t, pass, &p) {
				out()
			}
		}
	}
	if p.Count > 0 {
		out()
	}
	return bytes
}

// Heartbeat is a packet that only says that this node lives.
func (l *Ledger) Heartbeat(t rule.Instant) []byte {
	return append(wire.AppendHeader(nil, l.Header(wire.TypeUpdates, t)), 0)
}

// encodeShard appends entries of one shard until it has no more of that kind of news, or reports that the packet is full.
func (l *Ledger) encodeShard(sh *table.Shard, v *roster.View, t rule.Instant, kind int, p *table.UpdatePacket) bool {
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if sh.Closed {
		return false
	}
	list := sh.Dirty[kind]
	told := 0
	for ; told < len(list) && p.HasSpace(); told++ {
		b := sh.Slab[list[told]]
		if !l.Encode(sh, v, b, t, p) {
			break
		}
		b.Dirty = false
	}
	list = append(list[:0], list[told:]...)
	for i, index := range list {
		sh.Slab[index].ListAt = int32(i)
	}
	sh.Dirty[kind] = list
	for sh.Arena.Dirty[kind] > 0 && p.HasSpace() {
		at := sh.Arena.NextDirty(sh.DirtyBlock[kind], kind)
		if at == 0 { // begin again where the last packets left off, so that none waits for ever
			sh.DirtyBlock[kind] = 0
			continue
		}
		if !l.Encode(sh, v, sh.Open(at), t, p) {
			break
		}
		sh.DirtyBlock[kind] = at + 1
		sh.Arena.ClearDirty(at)
	}
	return len(list) > 0 || sh.Arena.Dirty[kind] > 0
}

// GossipPeers is whom news goes to: every node that holds shares by the newest rosters.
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

// ExpectPeers notes since when each node of the audience belongs to it.
func (l *Ledger) ExpectPeers(mono int64) {
	to := l.GossipPeers()
	for i, p := range *l.Peers.List.Load() {
		if !slices.Contains(to, uint16(i)) {
			p.AwaitedAt.Store(0)
		} else if p.AwaitedAt.Load() == 0 {
			p.AwaitedAt.Store(mono)
		}
	}
}

// TokenUpdates writes packets with what the token buckets hold that changed: no new one once budget bytes are used up. What
// does not fit waits for the next call. pass is 1 if it is to be passed on. It returns the bytes.
func (l *Ledger) TokenUpdates(t rule.Instant, budget int, pass uint8, emit func(packet []byte)) (bytes int) {
	v := l.View.Load()
	p := table.UpdatePacket{Kind: wire.TypeLevels, Pass: pass}
	out := func() {
		if p.Count == 0 {
			return
		}
		bytes += len(p.Buf)
		emit(p.Buf)
		p.Buf, p.Count = p.Buf[:0], 0
	}
	first := int(l.nextShard.Load())
	for i := range l.Shards {
		sh := &l.Shards[(first+i)%rule.ShardCount]
		for bytes < budget && l.encodeShard(sh, v, t, table.DirtyTokens, &p) {
			out()
		}
	}
	out()
	return bytes
}

// Steady reports whether time alone brings no work: no change of the roster is under way, and nothing is relayed.
func (l *Ledger) Steady(t rule.Instant) bool {
	ps := l.Tokens.Governing(l.View.Load(), t)
	return ps != nil && ps.Until == rule.Forever && ps.UntilMono == rule.Forever && len(l.GossipPeers()) <= tokenbucket.MaxDirectPeers
}

const (
	// heartbeatEvery is how long a node is quiet at most to another, so that asks lost on the way do not make it look dead for
	// long; heartbeatEveryLarge the same if there are many. A resting node is quiet for up to restMost.
	heartbeatEvery      = 200 * time.Millisecond
	heartbeatEveryLarge = time.Second
)
