package debt

import (
	"cmp"
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// These are the formats of the packets for debts, in the notation of package wire:
//
//	note   bucket ID (16) · limit · window length in seconds · algorithm (1) · burst · generation · units · idle time (zigzag)
//	debts  header · notes of the sender's own debts, each followed by its tenant, up to the end of the packet
//	query  header · notes of the receiver's debts, as the sender knows them
//
// A note is a report of one debt, and [wire.DebtNote] explains its fields. If a node receives two notes about one debt, it keeps
// the newer. It compares the packets' headers: first the incarnation (the sender's process number), then the sequence number. The
// receiver of a query answers with its current notes. Queries are needed because a node sends the note that ends a debt only
// once, and that note may be lost.

const (
	// TypeDebts is the type of a packet in which a node reports its own debts. The number 20 is not used any more.
	TypeDebts = 22
	// typeDebtQuery is the type of a packet that asks a node for the current state of its debts.
	typeDebtQuery = 21

	// maxNoteLen is the maximum size in bytes of one encoded debt report.
	maxNoteLen = 16 + 1 + 6*binary.MaxVarintLen64 + binary.MaxVarintLen32
	// notesPerPacket is how many reports always fit into a packet.
	notesPerPacket = (rule.MaxPacket - wire.HeaderLen) / maxNoteLen
)

// appendNote appends n to b, a packet of the given type.
func appendNote(b []byte, kind uint8, n *wire.DebtNote) []byte {
	if kind == TypeDebts {
		return wire.AppendTenantNote(b, n)
	}
	return wire.AppendNote(b, n)
}

// PackNotes encodes the given debt reports into as many packets as they need. The parameter kind is the packet type. If the
// reports are about this node's own debts, the caller must hold the lock of the debts' shard. This ensures that a newer report
// goes into a packet with a higher sequence number.
func (co *Collector) PackNotes(t rule.Instant, kind uint8, notes []wire.DebtNote) (packets [][]byte) {
	for some := range slices.Chunk(notes, notesPerPacket) {
		b := wire.AppendHeader(nil, co.Ledger.Header(kind, t))
		for i := range some {
			b = appendNote(b, kind, &some[i])
		}
		packets = append(packets, b)
	}
	return packets
}

// sendPayment sends a bucket's counters to the given peers, after this node has spent units to pay a debt. It does not wait for
// the next gossip round, because the counters must go out before the report of the smaller debt. Otherwise the peers would
// believe that the spent units are still available.
func (co *Collector) sendPayment(t rule.Instant, id rule.BucketID, rl rule.Rule, to []uint16) {
	led, p := co.Ledger, table.UpdatePacket{Kind: wire.TypeUpdates}
	if rl.Algorithm == rule.TokenBucket {
		p.Kind = wire.TypeTokenUpdates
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

// sendNotes sends every packet to each of the given peers.
func (co *Collector) sendNotes(packets [][]byte, to ...uint16) {
	for _, packet := range packets {
		for _, p := range to {
			co.Send(p, packet)
		}
	}
}

// ReceiveDebts processes a packet from the node with the given ID, and reports whether it was a well-formed packet about debts.
// If it was not, the caller passes the packet to the ledger, which counts malformed packets.
func (co *Collector) ReceiveDebts(from string, packet []byte) bool {
	r := wire.Reader{B: packet}
	h := r.Header()
	aboutDebts := h.Kind == TypeDebts || h.Kind == typeDebtQuery
	if !aboutDebts || h.Inc == 0 || len(packet) > rule.MaxPacket {
		return false
	}
	var notes []wire.DebtNote
	for len(r.B) > 0 {
		if h.Kind == TypeDebts {
			notes = append(notes, r.TenantNote())
		} else {
			notes = append(notes, r.Note())
		}
	}
	if r.Bad || len(notes) == 0 {
		return false
	}
	t := co.Now()
	p, ok := co.Ledger.AcceptSender(t, from, h, co.Ledger.SelfHash) // these packets name no receiver
	if !ok {
		return true // foreign, but not malformed
	}
	for _, n := range notes {
		if h.Kind == typeDebtQuery {
			co.sendNotes(co.answerQuery(t, n), p)
		} else {
			co.mergeNote(t, h, n)
		}
	}
	return true
}

// mergeNote stores n, a peer's report of its debt, unless this node already has a newer report of that debt. h is the header of
// the packet that carried n.
func (co *Collector) mergeNote(t rule.Instant, h wire.Header, n wire.DebtNote) {
	sh := co.Debts.Shard(&n.Bucket)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	d := sh.Find(n.Bucket, h.Sender)
	if d == nil {
		if n.Units == 0 && co.Debts.full(sh) {
			return // A paid debt is not worth an eviction.
		}
		d = co.Debts.add(sh, n, h.Sender)
		if d == nil {
			return
		}
		// postpone needs the debt as it was before the note.
		d.Units = 0
		d.Idle = 0
		co.Debts.wakeCollector()
	}
	overtaken := h.Inc == d.Inc && h.Seq <= d.Seq
	stale := h.Inc < d.Inc || overtaken
	if stale && co.Ledger.Disabled.Keeps(rule.NewestNote) {
		return // An old note would hide later charges, or bring back units that are paid.
	}
	co.postpone(sh, d, n.Idle, t.Millis)
	if n.Idle < t.Millis {
		// The debt shrinks by itself from the time d.Idle on, and co.postpone may have moved that time forward. A late packet
		// must not move it back, or the debt would shrink too early.
		n.Idle = max(n.Idle, d.Idle)
	}
	n.Tenant = cmp.Or(n.Tenant, d.Tenant)
	if d.DebtNote != n {
		sh.changed(d)
	}
	sh.assign(d, n.Tenant)
	d.DebtNote = n
	d.Inc = h.Inc
	d.Seq = h.Seq
	d.sentAt = t.Mono
}

// answerQuery returns the packets that answer a query about the debt n. If this node no longer has that debt, the answer reports
// 0 units.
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
