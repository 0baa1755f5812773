package wire

import (
	"encoding/binary"
	"math"

	"sluice/limiter/internal/rule"
)

// The packets of token buckets, in the terms of wire.go.
//
//	token     name (16) · window length in seconds · limit · burst
//
//	ask       header · nodeHash of the receiver (8) · token · sequence of the ask · wanted · what more would find room ·
//	          content of the sender
//	answer    header · nodeHash of the receiver (8) · token · the asker's incarnation · the ask's sequence · flags (1) ·
//	          what is lent · content of the sender
//	over      header · nodeHash of the receiver (8) · token · the ask's sequence · what comes back · flags (1)
//	levels    header · 1 to be passed on, otherwise 0 (1) · number of groups (1) · groups
//	group     as of a relay packet, with the origin's monotonic clock (8) before the number of entries, and of entries
//	          (token · content · units counted · milliseconds since counting began) each
//	clock     header · nodeHash of the receiver (8) · 0 in a question, otherwise the asker's incarnation · 0, or the asker's
//	          monotonic clock when it asked (8) · the sender's monotonic clock (8)
//
// The ask's sequence is that of its first packet: one that is sent again is still the same.
const (
	TypeLeaseAsk    = 5
	TypeLeaseAnswer = 6
	TypeLeaseEnd    = 7
	TypeLevels      = 8
	TypeClock       = 9

	// FlagInexact, of an answer and of an over: what is lent, or comes back, may have been counted twice (token_audit.go).
	FlagInexact = 2
)

type TokenName struct {
	ID   rule.BucketID
	Rule rule.Rule
}

type LeaseAsk struct {
	Receiver uint64
	TokenName
	Ask        uint64
	Want, More int64
	Content    int64
}

type LeaseAnswer struct {
	Receiver uint64
	TokenName
	ReceiverInc uint64
	Ask         uint64
	Flags       uint8
	Lent        int64
	Content     int64
}

type LeaseEnd struct {
	Receiver uint64
	TokenName
	Ask   uint64
	Back  int64
	Flags uint8
}

type ClockMessage struct {
	Receiver    uint64
	ReceiverInc uint64 // 0: a question
	Echo, Mono  int64
}

// LevelEntry is what a node says of a token bucket: what it holds, and how many units it counted since age milliseconds ago.
type LevelEntry struct {
	TokenName
	Content, Counted, Age int64
}

func appendToken(b []byte, m *TokenName) []byte {
	b = append(b, m.ID[:]...)
	b = binary.AppendUvarint(b, uint64(m.Rule.Window))
	b = binary.AppendUvarint(b, uint64(m.Rule.Limit))
	return binary.AppendUvarint(b, uint64(m.Rule.Burst))
}

func AppendLeaseAsk(b []byte, h Header, m *LeaseAsk) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = appendToken(b, &m.TokenName)
	b = binary.AppendUvarint(b, m.Ask)
	b = binary.AppendUvarint(b, uint64(m.Want))
	b = binary.AppendUvarint(b, uint64(m.More))
	return binary.AppendUvarint(b, uint64(m.Content))
}

func AppendLeaseAnswer(b []byte, h Header, m *LeaseAnswer) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = appendToken(b, &m.TokenName)
	b = binary.AppendUvarint(b, m.ReceiverInc)
	b = binary.AppendUvarint(b, m.Ask)
	b = append(b, m.Flags)
	b = binary.AppendUvarint(b, uint64(m.Lent))
	return binary.AppendUvarint(b, uint64(m.Content))
}

func AppendLeaseEnd(b []byte, h Header, m *LeaseEnd) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = appendToken(b, &m.TokenName)
	b = binary.AppendUvarint(b, m.Ask)
	return append(binary.AppendUvarint(b, uint64(m.Back)), m.Flags)
}

func AppendClock(b []byte, h Header, m *ClockMessage) []byte {
	b = binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver)
	b = binary.AppendUvarint(b, m.ReceiverInc)
	b = binary.LittleEndian.AppendUint64(b, uint64(m.Echo))
	return binary.LittleEndian.AppendUint64(b, uint64(m.Mono))
}

func AppendLevelEntry(b []byte, e *LevelEntry) []byte {
	b = binary.AppendUvarint(appendToken(b, &e.TokenName), uint64(e.Content))
	b = binary.AppendUvarint(b, uint64(e.Counted))
	return binary.AppendUvarint(b, uint64(e.Age))
}

func (r *Reader) token() TokenName {
	m := TokenName{ID: r.name()}
	m.Rule = rule.Rule{Algorithm: rule.TokenBucket, Window: r.Units(rule.MaxWindow), Limit: r.Units(rule.MaxLimit), Burst: r.Units(rule.MaxLimit)}
	if !rule.ValidRule(&m.Rule) {
		r.fail()
	}
	return m
}

// sequence is one that a packet can have: 0 stands for none.
func (r *Reader) sequence() uint64 {
	v := r.Uvarint()
	if v == 0 {
		r.fail()
	}
	return v
}

func (r *Reader) LeaseAsk() LeaseAsk {
	return LeaseAsk{
		Receiver: r.Fixed64(), TokenName: r.token(), Ask: r.sequence(), Want: r.Units(rule.MaxWireUnit), More: r.Units(rule.MaxWireUnit),
		Content: r.Units(rule.MaxWireUnit),
	}
}

func (r *Reader) LeaseAnswer() LeaseAnswer {
	m := LeaseAnswer{
		Receiver: r.Fixed64(), TokenName: r.token(), ReceiverInc: r.Uvarint(), Ask: r.sequence(), Flags: r.Byte(),
		Lent: r.Units(rule.MaxWireUnit), Content: r.Units(rule.MaxWireUnit),
	}
	// Denied or something lent, one of the two, and no more than there is.
	if m.Flags > FlagInexact || (m.Flags == FlagDenied) != (m.Lent == 0) || m.Lent > m.Rule.Burst*rule.Unit {
		r.fail()
	}
	return m
}

func (r *Reader) LeaseEnd() LeaseEnd {
	m := LeaseEnd{Receiver: r.Fixed64(), TokenName: r.token(), Ask: r.sequence(), Back: r.Units(rule.MaxWireUnit), Flags: r.Byte()}
	if m.Flags&^FlagInexact != 0 {
		r.fail()
	}
	return m
}

// Clock is a question or an answer. Readings of monotonic clocks are sums and differences of each other: none is so great
// that these overflow.
func (r *Reader) Clock() ClockMessage {
	m := ClockMessage{Receiver: r.Fixed64(), ReceiverInc: r.Uvarint(), Echo: r.reading(), Mono: r.reading()}
	if m.ReceiverInc == 0 && m.Echo != 0 {
		r.fail()
	}
	return m
}

func (r *Reader) reading() int64 {
	v := int64(r.Fixed64())
	if v < 0 || v > maxReading {
		r.fail()
		return 0
	}
	return v
}

// LevelGroup reads a group of levels and hands its entries to visit.
func (r *Reader) LevelGroup(visit func(g Header, mono int64, e LevelEntry)) Header {
	g := Header{Kind: TypeLevels, Sender: r.Fixed64(), Inc: r.Uvarint(), Seq: r.Uvarint(), Clock: r.signed(math.MaxInt64)}
	if g.Inc == 0 {
		r.fail()
	}
	mono := r.reading()
	for range r.Byte() {
		e := LevelEntry{TokenName: r.token(), Content: r.Units(rule.MaxWireUnit), Counted: r.Units(rule.MaxWireUnit), Age: r.Units(maxReading / LevelNanos)}
		if r.Bad {
			break
		}
		visit(g, mono, e)
	}
	return g
}

// LevelNanos is how exactly it is noted when a level was heard: the finer, the longer its packed form.
const LevelNanos = int64(1e6)
