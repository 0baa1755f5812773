package limiter

import (
	"encoding/binary"
	"slices"
)

// The packets of debts, in the terms of wire.go:
//
//	note   name (16) · limit · window · algorithm (1) · burst · generation · units · idle (zigzag)
//	debts  header · the sender's own notes, to the end of the packet
//	query  header · the receiver's notes as the sender knows them; the answer is a packet of debts
//
// The note with the higher incarnation and sequence wins. A query repairs the loss of the note that ended a debt.
const (
	typeDebts     = 20
	typeDebtQuery = 21

	maxNoteLen = 16 + 1 + 6*binary.MaxVarintLen64
)

func appendNote(b []byte, n *debtNote) []byte {
	b = append(b, n.bucket[:]...)
	b = binary.AppendUvarint(b, uint64(n.rule.Limit))
	b = binary.AppendUvarint(b, uint64(n.rule.Window))
	b = append(b, byte(n.rule.Algorithm))
	b = binary.AppendUvarint(b, uint64(n.rule.Burst))
	b = binary.AppendUvarint(b, n.generation)
	b = binary.AppendUvarint(b, uint64(n.units))
	return binary.AppendVarint(b, n.idle)
}

func (r *reader) note() debtNote {
	n := debtNote{bucket: r.name()}
	n.rule = Rule{Limit: r.units(maxLimit), Window: r.units(maxLimit), Algorithm: Algorithm(r.byte()), Burst: r.units(maxLimit)}
	n.generation, n.units, n.idle = r.uvarint(), r.units(maxDebt), r.signed(maxWireUnit)
	if !validRule(&n.rule) || n.rule.Limit == 0 {
		r.fail()
	}
	return n
}

// packNotes returns the packets for notes. Own notes are packed under their shard's lock, so that sequences follow the changes.
func (l *collector) packNotes(t instant, kind uint8, notes []debtNote) (packets [][]byte) {
	for some := range slices.Chunk(notes, (MaxPacket-headerLen)/maxNoteLen) {
		b := appendHeader(nil, l.ledger.header(kind, t))
		for i := range some {
			b = appendNote(b, &some[i])
		}
		packets = append(packets, b)
	}
	return packets
}

// tellPayment sends a bucket's counters ahead of the gossip. A peer that heard of the smaller debt first would take the paid
// units for free ones.
func (l *collector) tellPayment(t instant, id BucketID, rule Rule, to []uint16) {
	led, p := l.ledger, newsPacket{kind: typeNews}
	if rule.Algorithm == TokenBucket {
		p.kind = typeLevels
	}
	v, sh := led.view.Load(), &led.shards[shardOf(&id)]
	id = v.name(id, rule.Window, t.ms)
	sh.mu.Lock()
	if !sh.closed {
		if b := sh.get(&id); b != nil {
			led.tell(sh, v, b, t, &p)
		}
		led.trim(sh, t.mono)
	}
	sh.mu.Unlock()
	if p.count > 0 {
		l.sendNotes([][]byte{p.buf}, to...)
	}
}

func (l *collector) sendNotes(packets [][]byte, to ...uint16) {
	for _, packet := range packets {
		for _, p := range to {
			l.send(p, packet)
		}
	}
}

// receiveDebts processes a packet of debts, and reports whether it was one. The ledger counts those that are malformed.
func (l *collector) receiveDebts(from string, packet []byte) bool {
	r := reader{b: packet}
	h := r.header()
	if h.kind != typeDebts && h.kind != typeDebtQuery || h.inc == 0 || len(packet) > MaxPacket {
		return false
	}
	var notes []debtNote
	for len(r.b) > 0 {
		notes = append(notes, r.note())
	}
	if r.bad || len(notes) == 0 {
		return false
	}
	t := l.now()
	p, ok := l.ledger.sender(t, from, h, l.ledger.selfHash)
	for i := 0; ok && i < len(notes); i++ {
		if h.kind == typeDebts {
			l.hearNote(t, h, notes[i])
		} else {
			l.sendNotes(l.answerQuery(t, notes[i]), p)
		}
	}
	return true
}

func (l *collector) hearNote(t instant, h header, n debtNote) {
	sh := l.debts.shard(&n.bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	d := sh.find(n.bucket, h.sender)
	if d == nil && (n.units > 0 || !l.debts.full(sh, &n.bucket)) {
		d = l.debts.add(sh, n.bucket, h.sender, l.ledger.selfHash, t.mono)
		l.debts.wakeCollector()
	}
	if d == nil || (h.inc < d.inc || h.inc == d.inc && h.seq <= d.seq) && l.ledger.off&newestNote == 0 {
		return
	}
	l.postpone(sh, d, n.idle, t.ms)
	if n.idle < t.ms {
		n.idle = max(n.idle, d.idle) // a late note does not undo postpone
	}
	if d.debtNote != n {
		sh.changed(d)
	}
	d.debtNote, d.inc, d.seq, d.told = n, h.inc, h.seq, t.mono
}

func (l *collector) answerQuery(t instant, n debtNote) [][]byte {
	sh := l.debts.shard(&n.bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	n.units = 0
	if d := sh.find(n.bucket, l.ledger.selfHash); d != nil {
		n = d.debtNote
	}
	return l.packNotes(t, typeDebts, []debtNote{n})
}
