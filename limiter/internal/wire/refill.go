package wire

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
)

// With these packets, a node claims the refill that a peer's full share of a token bucket has spilled, and the peer answers. The
// notation is that of token.go. Nodes send them only from feature level 5 on.
//
//	refill  header · receiver's node hash (8) · 0 in a claim, otherwise the claimant's incarnation · number of entries (1) ·
//	        each entry
//	entry   token · bucket's serial number · end of the room · amount · age of the room · sender's content

const (
	// TypeRefill is the packet type of a [RefillMessage].
	TypeRefill = 24
	// MaxRefillEntries is the most entries in a [RefillMessage]. That many always fit into a packet.
	MaxRefillEntries = 13
	// MaxRefillNumber bounds the fields Birth and Until of a [RefillEntry].
	MaxRefillNumber = int64(1) << 62
)

// RefillMessage claims spilled refill for some token buckets, or answers such a claim.
type RefillMessage struct {
	Receiver    uint64 // the hash of the receiver's node ID
	ReceiverInc uint64 // 0 in a claim; in an answer, the claimant's incarnation (process number)
	Entries     []RefillEntry
}

// RefillEntry is the claim or the answer for one token bucket. An answer repeats TokenName, Birth and Until.
type RefillEntry struct {
	TokenName
	Birth   int64 // the serial number of the claimant's bucket
	Until   int64 // the value of the claimant's Tokens.Filled at which the room for the refill is used up
	Amount  int64 // the milliunits that the claimant wants, or that the peer gives
	Age     int64 // in a claim, the nanoseconds for which the room has been free; 0 in an answer
	Content int64 // the milliunits that the sender holds
}

// AppendRefill appends a whole packet of type TypeRefill to b.
func AppendRefill(b []byte, h Header, m *RefillMessage) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = append(binary.AppendUvarint(b, m.ReceiverInc), byte(len(m.Entries)))
	for i := range m.Entries {
		e := &m.Entries[i]
		b = appendToken(b, &e.TokenName)
		for _, v := range [...]int64{e.Birth, e.Until, e.Amount, e.Age, e.Content} {
			b = binary.AppendUvarint(b, uint64(v))
		}
	}
	return b
}

// Refill reads the body of a TypeRefill packet. It stores the entries in buf.
func (r *Reader) Refill(buf *[MaxRefillEntries]RefillEntry) RefillMessage {
	m := RefillMessage{Receiver: r.Fixed64(), ReceiverInc: r.Uvarint()}
	count := r.Byte()
	if count == 0 || count > MaxRefillEntries {
		r.fail()
		return m
	}
	m.Entries = buf[:count]
	for i := range m.Entries {
		m.Entries[i] = RefillEntry{
			TokenName: r.token(),
			Birth:     r.Bounded(MaxRefillNumber),
			Until:     r.Bounded(MaxRefillNumber),
			Amount:    r.Bounded(rule.MaxWireUnit),
			Age:       r.Bounded(rule.MaxRefill),
			Content:   r.Bounded(rule.MaxWireUnit),
		}
	}
	return m
}
