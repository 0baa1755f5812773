package wire

import (
	"encoding/binary"
	"math"

	"sluice/limiter/internal/rule"
)

// These are the formats of the packets for token buckets, in the notation of wire.go. Amounts are in milliunits, except for the
// limit, the burst and the counted units.
//
//	token   name · limit · burst
//
//	ask     header · receiver's node hash (8) · token · ask's sequence number · wanted amount · sender's free capacity ·
//	        sender's content
//	answer  header · receiver's node hash (8) · token · asker's incarnation · ask's sequence number · flags (1) ·
//	        lent amount · sender's content
//	end     header · receiver's node hash (8) · token · ask's sequence number · returned amount · flags (1)
//	tokens  header · 1 if the receiver should forward the packet, otherwise 0 (1) · number of groups (1) · each group
//	group   origin's node hash (8) · origin's incarnation · sequence number · origin's clock (zigzag) ·
//	        origin's monotonic clock (8) · number of entries (1) · each entry
//	entry   token · content · counted units · milliseconds since the counting began
//	clock   header · receiver's node hash (8) · 0 in a question, otherwise the asker's incarnation ·
//	        0 in a question, otherwise the asker's monotonic clock when it asked (8) · sender's monotonic clock (8)
//
// An ask is a request for a lease, and the donor is the node that lends. An ask keeps its sequence number when it is sent again,
// so the donor recognizes the repetition. A node's content is the amount of tokens that it holds. A tokens packet carries gossip:
// each group holds the updates of one node, the group's origin. The counted units are the admissions that the auditor adds up.

// These are the packet types for token buckets.
const (
	TypeLeaseAsk     = 5 // a [LeaseAsk]
	TypeLeaseAnswer  = 6 // a [LeaseAnswer]
	TypeLeaseEnd     = 7 // a [LeaseEnd]
	TypeTokenUpdates = 8 // gossip about the tokens that nodes hold, as [PeerTokens] values
	TypeClock        = 9 // a [ClockMessage]
)

// FlagInexact in a [LeaseAnswer] or a [LeaseEnd] warns that the auditor may have counted the tokens as spent already. This
// happens, for example, if they were spent and then refunded. The receiver stops counting its admissions for the auditor for a
// while, so that the tokens are not counted twice. See audit.go in package tokenbucket.
const FlagInexact = 2

// TickNanos is one millisecond. Two times of a token bucket are rounded to it: when a peer's update arrived, and when a node
// began to count admissions for the auditor. Finer times would take more bytes when an idle bucket is serialized.
const TickNanos = int64(1e6)

// TokenName identifies a token bucket in a packet. It includes the whole rule, so that the receiver can create the bucket.
type TokenName struct {
	ID       rule.BucketID
	Rule     rule.Rule
	Tenant   rule.Tenant // 0 if the sender does not name one
	NoTenant bool        // true if the sender knows that the bucket has no tenant
}

// LeaseAsk asks a peer to lend tokens.
type LeaseAsk struct {
	Receiver uint64 // the hash of the donor's node ID
	TokenName
	Ask     uint64 // the ask's sequence number, which is never 0
	Want    int64  // the milliunits that the asker needs
	More    int64  // the milliunits that the asker has room for; the donor may lend this much even if Want is less
	Content int64  // the milliunits that the asker holds
}

// LeaseAnswer is a donor's answer to a [LeaseAsk].
type LeaseAnswer struct {
	Receiver uint64 // the hash of the asker's node ID
	TokenName
	ReceiverInc uint64 // the asker's incarnation (process number), copied from the ask
	Ask         uint64 // the sequence number of the ask
	Flags       uint8  // FlagDenied, FlagInexact or 0
	Lent        int64  // the milliunits of the lease, or 0 if the ask is denied
	Content     int64  // the milliunits that the donor still holds
}

// LeaseEnd tells a donor that the borrower has ended a lease early.
type LeaseEnd struct {
	Receiver uint64 // the hash of the donor's node ID
	TokenName
	Ask   uint64 // the sequence number of the ask that got the lease
	Back  int64  // the unused milliunits that the donor gets back
	Flags uint8  // FlagInexact or 0
}

// ClockMessage asks a peer for a reading of its monotonic clock, or answers that question. The auditor uses the answers to
// compare times between nodes.
type ClockMessage struct {
	Receiver    uint64 // the hash of the receiver's node ID
	ReceiverInc uint64 // 0 in a question; in an answer, the asker's incarnation (process number)
	Echo        int64  // 0 in a question; in an answer, a copy of the question's field Mono
	Mono        int64  // the sender's monotonic clock in nanoseconds
}

// PeerTokens is a node's update about its own share of one token bucket.
type PeerTokens struct {
	TokenName
	Content int64 // the milliunits that the node holds
	Counted int64 // the units that the node has admitted in the last Age milliseconds, or 0 if it has no exact count
	Age     int64 // the milliseconds since the node began to count its admissions, which the auditor adds up
}

func appendToken(b []byte, m *TokenName) []byte {
	b = appendName(b, &m.ID, m.Tenant, m.NoTenant, m.Rule.Window)
	b = binary.AppendUvarint(b, uint64(m.Rule.Limit))
	return binary.AppendUvarint(b, uint64(m.Rule.Burst))
}

// AppendLeaseAsk appends a whole packet of type TypeLeaseAsk to b.
func AppendLeaseAsk(b []byte, h Header, m *LeaseAsk) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = appendToken(b, &m.TokenName)
	b = binary.AppendUvarint(b, m.Ask)
	b = binary.AppendUvarint(b, uint64(m.Want))
	b = binary.AppendUvarint(b, uint64(m.More))
	return binary.AppendUvarint(b, uint64(m.Content))
}

// AppendLeaseAnswer appends a whole packet of type TypeLeaseAnswer to b.
func AppendLeaseAnswer(b []byte, h Header, m *LeaseAnswer) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = appendToken(b, &m.TokenName)
	b = binary.AppendUvarint(b, m.ReceiverInc)
	b = binary.AppendUvarint(b, m.Ask)
	b = append(b, m.Flags)
	b = binary.AppendUvarint(b, uint64(m.Lent))
	return binary.AppendUvarint(b, uint64(m.Content))
}

// AppendLeaseEnd appends a whole packet of type TypeLeaseEnd to b.
func AppendLeaseEnd(b []byte, h Header, m *LeaseEnd) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = appendToken(b, &m.TokenName)
	b = binary.AppendUvarint(b, m.Ask)
	return append(binary.AppendUvarint(b, uint64(m.Back)), m.Flags)
}

// AppendClock appends a whole packet of type TypeClock to b.
func AppendClock(b []byte, h Header, m *ClockMessage) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = binary.AppendUvarint(b, m.ReceiverInc)
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Echo))
	return binary.LittleEndian.AppendUint64(b, uint64(m.Mono))
}

// AppendPeerTokens appends e, a node's update about one token bucket, to b. Packets of type TypeTokenUpdates carry such entries.
func AppendPeerTokens(b []byte, e *PeerTokens) []byte {
	b = binary.AppendUvarint(appendToken(b, &e.TokenName), uint64(e.Content))
	b = binary.AppendUvarint(b, uint64(e.Counted))
	return binary.AppendUvarint(b, uint64(e.Age))
}

// token reads the fields that appendToken wrote.
func (r *Reader) token() TokenName {
	m := TokenName{ID: r.BucketID()}
	m.Tenant, m.NoTenant = r.tenant()
	m.Rule = rule.Rule{
		Algorithm: rule.TokenBucket,
		Window:    r.Bounded(rule.MaxWindow),
		Limit:     r.Bounded(rule.MaxLimit),
		Burst:     r.Bounded(rule.MaxLimit),
	}
	if !rule.ValidRule(&m.Rule) {
		r.fail()
	}
	return m
}

// sequence reads an ask's sequence number. It rejects 0, because nodes use 0 to mean that no ask is open.
func (r *Reader) sequence() uint64 {
	v := r.Uvarint()
	if v == 0 {
		r.fail()
	}
	return v
}

// LeaseAsk reads the body of a TypeLeaseAsk packet.
func (r *Reader) LeaseAsk() LeaseAsk {
	return LeaseAsk{
		Receiver: r.Fixed64(), TokenName: r.token(), Ask: r.sequence(),
		Want: r.Bounded(rule.MaxWireUnit), More: r.Bounded(rule.MaxWireUnit), Content: r.Bounded(rule.MaxWireUnit),
	}
}

// LeaseAnswer reads the body of a TypeLeaseAnswer packet.
func (r *Reader) LeaseAnswer() LeaseAnswer {
	m := LeaseAnswer{
		Receiver: r.Fixed64(), TokenName: r.token(), ReceiverInc: r.Uvarint(), Ask: r.sequence(), Flags: r.Byte(),
		Lent: r.Bounded(rule.MaxWireUnit), Content: r.Bounded(rule.MaxWireUnit),
	}
	// An answer must either deny the ask or lend tokens, and it cannot lend more than the burst.
	if m.Flags > FlagInexact || (m.Flags == FlagDenied) != (m.Lent == 0) || m.Lent > m.Rule.Burst*rule.Unit {
		r.fail()
	}
	return m
}

// LeaseEnd reads the body of a TypeLeaseEnd packet.
func (r *Reader) LeaseEnd() LeaseEnd {
	m := LeaseEnd{
		Receiver: r.Fixed64(), TokenName: r.token(), Ask: r.sequence(),
		Back: r.Bounded(rule.MaxWireUnit), Flags: r.Byte(),
	}
	if m.Flags&^FlagInexact != 0 {
		r.fail()
	}
	return m
}

// Clock reads the body of a TypeClock packet, which is either a question or an answer.
func (r *Reader) Clock() ClockMessage {
	m := ClockMessage{Receiver: r.Fixed64(), ReceiverInc: r.Uvarint(), Echo: r.reading(), Mono: r.reading()}
	if m.ReceiverInc == 0 && m.Echo != 0 {
		r.fail()
	}
	return m
}

// reading reads a monotonic time in nanoseconds. It rejects values that are negative or above maxReading, so that sums and
// differences of readings cannot overflow.
func (r *Reader) reading() int64 {
	v := int64(r.Fixed64())
	if v < 0 || v > maxReading {
		r.fail()
		return 0
	}
	return v
}

// TokenGroup reads one group from a TypeTokenUpdates packet, and returns the group's header. A group is a batch of one node's updates
// about token buckets. TokenGroup calls the function visit for each update. It passes the header as g, and that node's monotonic
// clock reading as mono.
func (r *Reader) TokenGroup(visit func(g Header, mono int64, e PeerTokens)) Header {
	g := Header{
		Kind: TypeTokenUpdates, Sender: r.Fixed64(), Inc: r.Uvarint(), Seq: r.Uvarint(), Clock: r.signed(math.MaxInt64),
	}
	if g.Inc == 0 {
		r.fail()
	}
	mono := r.reading()
	for range r.Byte() {
		e := PeerTokens{
			TokenName: r.token(), Content: r.Bounded(rule.MaxWireUnit), Counted: r.Bounded(rule.MaxWireUnit),
			Age: r.Bounded(maxReading / TickNanos),
		}
		if r.Bad {
			break
		}
		visit(g, mono, e)
	}
	return g
}
