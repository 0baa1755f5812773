package limiter

import "encoding/binary"

// Earlier versions have no parts: they weigh the previous window. This file lets them run beside this version during a rolling
// upgrade, and takes over their records.
//
// Each node holds its share by its own rule. Both rules bound the windows that begin at a multiple of their length, and a loan
// between the versions is debited and spent in the same such window. So none of these admits more than the limit. Such a loan's cell
// is cumulative over the window, and nothing of it is returned. Relayed news is not translated.
//
// Their packets are those of wire.go with other types, window numbers, asks without extra and flags, and these counters in grains:
//
//	limit · used · used in the window before · base · net (zigzag) · what the window before weighs at most · vague (1)
const (
	typeWeightedAsk    = 1
	typeWeightedAnswer = 2
	typeWeightedNews   = 3
	typeWeightedRelay  = 4

	// helloNanos is how often a peer that seems to have no parts gets a packet of this version. The peer may only have taken this
	// node for its predecessor.
	helloNanos = int64(2e9)
)

// weighted reports whether the peer runs a version without parts.
func (p *peer) weighted() bool { return p.weightedInc.Load() > p.partsInc.Load() }

// spoke notes which version a packet is of.
func (p *peer) spoke(h header) {
	switch {
	case h.kind <= typeWeightedRelay && h.inc > p.weightedInc.Load():
		p.weightedInc.Store(h.inc)
	case h.kind >= typeAsk && h.kind <= typeGifts && h.inc > p.partsInc.Load():
		p.partsInc.Store(h.inc)
	}
}

// nearest is the part of window n that is nearest to ms.
func (g grid) nearest(n, ms int64) int64 { return min(max(g.at(ms), n*g.parts), g.last(n*g.parts)) }

// beside is the sum of a window's cell in the parts other than n.
func (b *bucket) beside(n int64, key cell) (sum int64) {
	g := b.grid()
	for i := 0; i < len(b.wins) && key.kind == cellWindow; i++ {
		if w := &b.wins[i]; w.n != n && g.aligned(w.n) == g.aligned(n) {
			sum += w.value(key)
		}
	}
	return sum
}

// partOfLoan turns a window's cell into that of its part. A sliding window takes only what was asked for; a later ask fetches the
// rest.
func (l *ledger) partOfLoan(b *bucket, x *gift, want int64) {
	g := b.grid()
	x.value = whole(x.value) - b.beside(x.n, x.cell)
	if g.parts > 1 {
		x.value = min(x.value, b.find(x.n).value(x.cell)+want)
	}
	for n := g.at(g.aligned(x.n)); n < x.n && g.parts > 1; n++ {
		if l.gone(b, n) {
			x.value = 0 // what it took there may be forgotten
		}
	}
}

// restoreWeighted counts a whole window's record as spent in the last part in which the node can have acted.
func (l *ledger) restoreWeighted(b *bucket, r *restoredWindow) {
	g := b.grid()
	n := g.nearest(r.n, l.times.Load().reach())
	if r.lost {
		l.lostThrough = max(l.lostThrough, g.begin(n))
		l.records.losing(g.begin(n))
	}
	w := b.open(n)
	w.used, w.vague = max(w.used, whole(r.ceiling-r.received+grains-1)), true
	w.received = max(w.received, whole(r.received-r.ceiling))
	l.record(b, w)
	if r.slot != noSlot {
		l.records.release(r.slot, r.n)
	}
}

// weightedBucket reads a bucket, and names the part of its window that is nearest to ms.
func (r *reader) weightedBucket(ms int64) bucketName {
	m := r.bucket()
	if g := m.rule.grid(); !r.bad {
		m.n = g.nearest(m.n, ms)
	}
	return m
}

func (r *reader) weightedCounters(c *counters, m *bucketName, ms int64) {
	*c = counters{n: m.n, limit: r.units(maxLimit), vague: allVague}
	used, before, base := r.units(maxWireUnit), r.units(maxWireUnit), r.units(maxWireUnit)
	net, charge := r.signed(maxWireUnit), r.units(maxWireUnit)
	r.byte()
	if g := m.rule.grid(); !r.bad && g.parts > 1 {
		w := g.length()
		inView := min(max(g.aligned(m.n)+w-ms, 0), w)
		used += mulFloor(before, inView, w)
		net += mulFloor(charge, inView, w)
		c.weighted = true
	}
	c.base = whole(base)
	c.set(0, whole(used), ceilUnits(net)*grains)
}

func appendWeightedBucket(b []byte, m bucketName) []byte {
	m.n /= m.rule.grid().parts
	return appendBucket(b, &m)
}

func appendWeightedCounters(b []byte, m *bucketName, c *counters) []byte {
	used, load, net := c.run(m.rule.grid(), m.n)
	for _, v := range [...]int64{c.limit, used, 0, c.base} {
		b = binary.AppendUvarint(b, uint64(v))
	}
	return append(binary.AppendVarint(b, load+net), 0, 3)
}

func appendWeightedAsk(b []byte, h header, m *askMessage) []byte {
	h.kind = typeWeightedAsk
	b = appendWeightedBucket(binary.LittleEndian.AppendUint64(appendHeader(b, h), m.receiver), m.bucketName)
	for _, v := range [...]uint64{uint64(m.limit), uint64(m.want), m.knownInc, uint64(m.known)} {
		b = binary.AppendUvarint(b, v)
	}
	return appendWeightedCounters(b, &m.bucketName, &m.counters)
}

func appendWeightedAnswer(b []byte, h header, m *answerMessage) []byte {
	h.kind = typeWeightedAnswer
	b = appendWeightedBucket(binary.LittleEndian.AppendUint64(appendHeader(b, h), m.receiver), m.bucketName)
	b = binary.AppendUvarint(binary.AppendUvarint(b, m.receiverInc), m.askSeq)
	b = binary.AppendUvarint(append(b, m.flags), uint64(m.cell))
	return appendWeightedCounters(b, &m.bucketName, &m.counters)
}

// receiveWeighted processes a packet of an earlier version, and reports whether it was well-formed.
func (l *ledger) receiveWeighted(t instant, from string, h header, r reader, out *outbox) bool {
	switch h.kind {
	case typeWeightedAsk:
		m := askMessage{receiver: r.fixed64(), bucketName: r.weightedBucket(t.ms), kind: cellWindow}
		m.limit, m.want, m.knownInc, m.known = r.units(maxLimit), r.units(maxWireUnit), r.uvarint(), r.units(maxWireUnit)
		if r.weightedCounters(&m.counters, &m.bucketName, t.ms); !r.done() {
			return false
		}
		if p, ok := l.sender(t, from, h, m.receiver); ok {
			m.extra = m.counters.parts[0].used / 4
			l.onAsk(t, p, h, &m, out)
		}
	case typeWeightedAnswer:
		m := answerMessage{receiver: r.fixed64(), bucketName: r.weightedBucket(t.ms), kind: cellWindow}
		m.receiverInc, m.askSeq, m.flags, m.cell = r.uvarint(), r.uvarint(), r.byte(), r.units(maxWireUnit)
		if r.weightedCounters(&m.counters, &m.bucketName, t.ms); !r.done() {
			return false
		}
		if p, ok := l.sender(t, from, h, m.receiver); ok {
			l.onAnswer(t, p, h, &m)
		}
	case typeWeightedNews:
		return l.onNews(t, from, h, r)
	default:
		l.sender(t, from, h, l.selfHash)
	}
	return true
}

// translating wraps the send of gossip, so that peers without parts get news that they can read.
func (l *ledger) translating(t instant, send func(peer uint16, packet []byte)) func(uint16, []byte) {
	return func(peer uint16, packet []byte) {
		p := l.peers.at(peer)
		if !p.weighted() || packet[1] != typeNews && packet[1] != typeRelay {
			send(peer, packet)
			return
		}
		if t.mono >= p.helloFrom {
			p.helloFrom = t.mono + helloNanos
			send(peer, l.noNews(t))
		}
		r := reader{b: packet[headerLen:]}
		left := r.byte() * btou(packet[1] == typeNews)
		for first := true; first || left > 0; first = false {
			old := append(appendHeader(nil, header{typeWeightedNews, l.selfHash, l.inc, l.seq.Add(1), t.ms}), 0)
			for ; left > 0 && len(old)+maxEntry <= MaxPacket; left-- {
				var c counters
				name := r.entry(&c, typeNews, t.ms)
				if c.limit == 0 {
					continue // the peer would believe that this node has no share
				}
				old = appendWeightedCounters(appendWeightedBucket(old, name), &name, &c)
				old[headerLen]++
			}
			send(peer, old)
		}
	}
}
