package debt

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The packets of debts, in the terms of wire.go:
//
//	note   name (16) · limit · window · algorithm (1) · burst · generation · units · idle (zigzag)
//	debts  header · the sender's own notes, to the end of the packet
//	query  header · the receiver's notes as the sender knows them; the answer is a packet of debts
//
// The note with the higher incarnation and sequence wins. A query repairs the loss of the note that ended a debt.
const (
	TypeDebts     = 20
	typeDebtQuery = 21

	maxNoteLen = 16 + 1 + 6*binary.MaxVarintLen64
)

// PackNotes returns the packets for notes. Own notes are packed under their shard's lock, so that sequences follow the changes.
func (co *Collector) PackNotes(t rule.Instant, kind uint8, notes []wire.DebtNote) (packets [][]byte) {
	for some := range slices.Chunk(notes, (rule.MaxPacket-wire.HeaderLen)/maxNoteLen) {
		b := wire.AppendHeader(nil, co.Ledger.Header(kind, t))
		for i := range some {
			b = wire.AppendNote(b, &some[i])
		}
		packets = append(packets, b)
	}
	return packets
}

// sendPayment sends a bucket's counters ahead of the gossip. A peer that heard of the smaller debt first would take the paid
// units for free ones.
func (co *Collector) sendPayment(t rule.Instant, id rule.BucketID, rl rule.Rule, to []uint16) {
	led, p := co.Ledger, table.UpdatePacket{Kind: wire.TypeUpdates}
	if rl.Algorithm == rule.TokenBucket {
		p.Kind = wire.TypeLevels
	}
	v, sh := led.View.Load(), &led.Shards[rule.ShardOf(&id)]
	id = v.Name(id, rl.Window, t.Millis)
	sh.Mu.Lock()
	if !sh.Closed {
		if b := sh.Get(&id); b != nil {
			led.Encode(sh, v, b, t, &p)
		}
		led.Trim(sh, t.Mono)
	}
	sh.Mu.Unlock()
	if p.Count > 0 {
		co.sendNotes([][]byte{p.Buf}, to...)
	}
}

func (co *Collector) sendNotes(packets [][]byte, to ...uint16) {
	for _, packet := range packets {
		for _, p := range to {
			co.Send(p, packet)
		}
	}
}

// ReceiveDebts processes a packet of debts, and reports whether it was one. The ledger counts those that are malformed.
func (co *Collector) ReceiveDebts(from string, packet []byte) bool {
	r := wire.Reader{B: packet}
	h := r.Header()
	if h.Kind != TypeDebts && h.Kind != typeDebtQuery || h.Inc == 0 || len(packet) > rule.MaxPacket {
		return false
	}
	var notes []wire.DebtNote
	for len(r.B) > 0 {
		notes = append(notes, r.Note())
	}
	if r.Bad || len(notes) == 0 {
		return false
	}
	t := co.Now()
	p, ok := co.Ledger.Sender(t, from, h, co.Ledger.SelfHash)
	for i := 0; ok && i < len(notes); i++ {
		if h.Kind == TypeDebts {
			co.mergeNote(t, h, notes[i])
		} else {
			co.sendNotes(co.answerQuery(t, notes[i]), p)
		}
	}
	return true
}

func (co *Collector) mergeNote(t rule.Instant, h wire.Header, n wire.DebtNote) {
	sh := co.Debts.Shard(&n.Bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	d := sh.Find(n.Bucket, h.Sender)
	if d == nil && (n.Units > 0 || !co.Debts.full(sh, &n.Bucket)) {
		d = co.Debts.Add(sh, n.Bucket, h.Sender, co.Ledger.SelfHash, t.Mono)
		co.Debts.wakeCollector()
	}
	if d == nil || (h.Inc < d.Inc || h.Inc == d.Inc && h.Seq <= d.Seq) && co.Ledger.Disabled&rule.NewestNote == 0 {
		return
	}
	co.postpone(sh, d, n.Idle, t.Millis)
	if n.Idle < t.Millis {
		n.Idle = max(n.Idle, d.Idle) // a late note does not undo postpone
	}
	if d.DebtNote != n {
		sh.changed(d)
	}
	d.DebtNote, d.Inc, d.Seq, d.sentAt = n, h.Inc, h.Seq, t.Mono
}

func (co *Collector) answerQuery(t rule.Instant, n wire.DebtNote) [][]byte {
	sh := co.Debts.Shard(&n.Bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	n.Units = 0
	if d := sh.Find(n.Bucket, co.Ledger.SelfHash); d != nil {
		n = d.DebtNote
	}
	return co.PackNotes(t, TypeDebts, []wire.DebtNote{n})
}
