package limiter

import (
	"encoding/binary"
	"slices"
)

// News never grants a right. Every change in a current window is sent, however small: the client's next request may reach any
// node, and Remaining must be right there. Overflow cells are not sent, because they stand for different buckets on each node.
// DefaultGossipBytes keeps a node below 1 MiB a second, transfers and overhead included (TestGossip_HundredThousandBuckets).

// onNews processes what a node says of its buckets. It reports whether the packet was well-formed; entries before a
// fault are not taken in either.
func (l *ledger) onNews(t instant, from string, h header, r reader) bool {
	count := int(r.byte())
	check := r
	var c counters
	for range count {
		check.entry(&c)
	}
	if !check.done() {
		return false
	}
	p, ok := l.sender(t, from, h, l.selfHash)
	if !ok {
		return true
	}
	for range count {
		name := r.entry(&c)
		l.windows.hear(t, p, h, &name, &c)
	}
	return true
}

// hear merges one bucket's counters, if their part is near enough to matter.
func (l *windows) hear(t instant, from uint16, h header, name *bucketName, c *counters) {
	if g := name.rule.grid(); name.n < g.at(t.ms)-g.parts || g.begin(name.n) > t.ms+l.skewMillis {
		return
	}
	sh := &l.shards[shardOf(&name.id)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	defer l.trim(sh, t.mono)
	var held headroom
	if b := sh.find(&name.id); b != nil {
		held = b.headroom
	}
	if b := l.named(sh, name, c.limit, t); b != nil {
		if k := b.knowledge(from); c.limit != 0 || k == nil || k.limit == 0 { // without its limit, a node cannot name its share
			l.believeNews(b, held, from, h, c, t)
		}
		sh.stats.heard++
	}
}

// news writes packets of a type with the counters that changed since they were last sent, buckets near their limit first:
// no new one once budget bytes are used up. What does not fit waits for the next call. It returns the bytes. emit gets each
// packet, with no lock held, and must not keep it.
func (l *ledger) news(t instant, budget int, kind uint8, emit func(packet []byte)) (bytes int) {
	v := l.view.Load()
	passes := markCold + 1
	if l.relay.gathers {
		passes = markHot + 1
	}
	p := newsPacket{kind: kind, buf: make([]byte, 0, MaxPacket)}
	out := func() {
		bytes += len(p.buf)
		emit(p.buf)
		p.buf, p.count = p.buf[:0], 0
	}
	// Begin elsewhere each time, so that a budget that does not reach around starves no shard.
	first := int(l.newsAt.Add(1))
	for pass := range passes {
		for i := range l.shards {
			sh := &l.shards[(first+i)%shardCount]
			for bytes < budget && l.packShard(sh, v, t, pass, &p) {
				out()
			}
		}
	}
	if p.count > 0 {
		out()
	}
	return bytes
}

// noNews is a packet that only says that this node lives.
func (l *ledger) noNews(t instant) []byte {
	return append(appendHeader(nil, l.header(typeNews, t)), 0)
}

type newsPacket struct {
	kind  uint8
	pass  uint8 // of levels
	buf   []byte
	lead  int // of the byte that counts entries
	count uint8
}

// begin starts the packet: of news, or of one group to be passed on.
func (l *bucketTable) begin(p *newsPacket, t instant) {
	seq := l.seq.Add(1)
	h := header{p.kind, l.selfHash, l.inc, seq, t.ms}
	p.buf = appendHeader(p.buf, h)
	switch p.kind {
	case typeRelay:
		p.buf = appendGroup(append(p.buf, 1, 1), h)
	case typeLevels:
		p.buf = appendGroup(append(p.buf, p.pass, 1), h)
		p.buf = binary.LittleEndian.AppendUint64(p.buf, uint64(t.mono))
	}
	p.lead = len(p.buf)
	p.buf = append(p.buf, 0)
}

// packShard appends entries of one shard until it has no more of that kind of news, or reports that the packet is full.
func (l *ledger) packShard(sh *shard, v *view, t instant, kind int, p *newsPacket) bool {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.closed {
		return false
	}
	list := sh.news[kind]
	told := 0
	for ; told < len(list) && p.room(); told++ {
		b := sh.slab[list[told]]
		if !l.tell(sh, v, b, t, p) {
			break
		}
		b.dirty = false
	}
	list = append(list[:0], list[told:]...)
	for i, index := range list {
		sh.slab[index].listAt = int32(i)
	}
	sh.news[kind] = list
	for sh.arena.marked[kind] > 0 && p.room() {
		at := sh.arena.nextMarked(sh.newsBlock[kind], kind)
		if at == 0 { // begin again where the last packets left off, so that none waits for ever
			sh.newsBlock[kind] = 0
			continue
		}
		if !l.tell(sh, v, sh.open(at), t, p) {
			break
		}
		sh.newsBlock[kind] = at + 1
		sh.arena.unmark(at)
	}
	return len(list) > 0 || sh.arena.marked[kind] > 0
}

func (p *newsPacket) room() bool { return len(p.buf)+maxEntry <= MaxPacket && p.count < maxEntries }

// tellWindow appends b's counters for the current window. It leaves out a window that ended long ago, unless a leaver's counters go
// with it. A bucket without a request since the start has the limit 0.
// It reports false if the packet has no room for the counters.
func (l *windows) tellWindow(sh *shard, v *view, b *bucket, t instant, p *newsPacket) bool {
	g := b.grid()
	n := g.at(t.ms)
	if (len(b.wins) == 0 || b.wins[len(b.wins)-1].n < g.first(n)) && (len(v.legacies) == 0 || b.limit == 0) {
		return true
	}
	if p.count == 0 {
		l.begin(p, t)
	}
	var c counters
	l.ownCounters(&c, sh, v, b, n, b.limit, t)
	name := b.name(n)
	buf := appendCounters(appendBucket(p.buf, &name), &c)
	if len(buf) > MaxPacket {
		return false
	}
	p.buf = buf
	p.count++
	p.buf[p.lead] = p.count
	return true
}

// audience is whom news goes to: every node that holds shares by the newest rosters.
func (l *ledger) audience() []uint16 {
	v := l.view.Load()
	var to []uint16
	for i := max(len(v.rosters)-2, 0); i < len(v.rosters); i++ {
		r := &v.rosters[i]
	next:
		for pos, p := range r.peers {
			if pos == r.self {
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

// welcome notes since when each node of the audience belongs to it.
func (l *ledger) welcome(mono int64) {
	to := l.audience()
	for i, p := range *l.peers.list.Load() {
		if !slices.Contains(to, uint16(i)) {
			p.awaitedAt.Store(0)
		} else if p.awaitedAt.Load() == 0 {
			p.awaitedAt.Store(mono)
		}
	}
}
