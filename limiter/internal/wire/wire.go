// Package wire encodes and decodes the limiter's packets. The Append functions write them, a [Reader] reads them, and an
// [Outbox] collects them until the caller has released its locks.
//
// The guarantee: a Reader never panics, and it checks the range of every value, so that the callers' arithmetic cannot
// overflow. The formats are shared with the previous release. Tests hold their bytes.
package wire

import (
	"encoding/binary"
	"math/bits"

	"sluice/limiter/internal/rule"
)

// The packets. All integers are unsigned varints unless said otherwise; fixed ones are little endian.
//
//	header    version (1 byte) · type (1) · nodeHash of the sender (8) · its incarnation (8) · sequence (8) ·
//	          its clock in Unix milliseconds (8)
//	bucket    name (16) · window length in seconds · algorithm (1) · part number (zigzag)
//	counters  limit · counts
//	counts    flags (1) · base · wait (1) · vague parts · parts in use · used in each · parts with loans · net less used in each
//	          (zigzag), as far as the flags want them; sets of parts have a bit for each, the newest part's first
//
//	ask       header · nodeHash of the receiver (8) · bucket · limit · wanted · extra · 1 for a search (1) · receiver's
//	          incarnation as last heard, 0 for none · the cell's value as known · counters
//	answer    header · nodeHash of the receiver (8) · bucket · the asker's incarnation · the ask's sequence ·
//	          flags (1) · the cell's value · by how many parts the counters are newer · counters
//	gifts     header · nodeHash of the receiver (8) · bucket · limit · 1 if vague (1) · number of cells · for each: its part less
//	          the bucket's · 0 for a loan, or after how many parts a grant counts · receiver's incarnation · value
//	news      header · number of entries (1) · (bucket · counters) each
//	relay     header · 1 to be passed on, otherwise 0 (1) · number of groups (1) · groups
//	group     nodeHash of the origin (8) · its incarnation · its sequence · its clock (zigzag) · number of entries (1) ·
//	          (bucket · counters) each
//
// Limits and counts are in units, the rest in grains. A packet that does not decode to its last byte is refused as a whole and counted.
//
// The limiter trusts every sender that the transport lets in: a member could claim gifts that it never debited. The transport
// must authenticate members and encrypt packets.
const (
	wireVersion = 1

	// Types 1 to 4 were those of nodes below level 4. Never reuse them.
	TypeAsk       = 14
	TypeAnswer    = 15
	TypeUpdates   = 16
	TypeRelay     = 17
	TypeTransfers = 18

	// Flags of an answer. FlagDenied: nothing was given though more was wanted.
	FlagDenied = 1

	// Flags of counts.
	countsWait    = 1 << 0
	countsLost    = 1 << 1
	countsInexact = 1 << 2
	countsLoans   = 1 << 3
	countsNewest  = 1 << 5 // only the newest part is in use; bit 4 is not reused
	countsFlags   = 1<<6 - 1

	maxCount     = 4 * rule.MaxLimit
	MaxTransfers = 32

	HeaderLen  = 34
	RelayLead  = HeaderLen + 2
	maxReading = int64(1) << 61 // of a monotonic clock, in nanoseconds
	MaxEntries = 255
	// MaxEntry bounds the bytes of one bucket's news, unless it has many parts.
	MaxEntry = 16 + 5 + 1 + 10 + 6*10 + 1
)

type Header struct {
	Kind   uint8
	Sender uint64
	Inc    uint64
	Seq    uint64
	Clock  int64
}

type BucketName struct {
	ID   rule.BucketID
	Rule rule.Rule // Limit 0
	N    int64
}

type AskMessage struct {
	Receiver uint64
	BucketName
	Limit    int64
	Want     int64
	Extra    int64 // welcome beyond want
	Search   bool
	KnownInc uint64
	Known    int64
	Counters Counters
}

type AnswerMessage struct {
	Receiver uint64
	BucketName
	ReceiverInc uint64
	AskSeq      uint64
	Flags       uint8
	Total       int64
	Counters    Counters
}

// Transfer is a cell of part n.
type Transfer struct {
	N int64
	TransferCounter
}

type TransferMessage struct {
	Receiver uint64
	BucketName
	Limit     int64
	Inexact   bool
	Transfers []Transfer
}

// AppendGroup begins what one node said at once, as others pass it on: of its header all but the kind.
func AppendGroup(b []byte, g Header) []byte {
	b = binary.LittleEndian.AppendUint64(b, g.Sender)
	b = binary.AppendUvarint(b, g.Inc)
	b = binary.AppendUvarint(b, g.Seq)
	return binary.AppendVarint(b, g.Clock)
}

func AppendHeader(b []byte, h Header) []byte {
	b = append(b, wireVersion, h.Kind)
	b = binary.LittleEndian.AppendUint64(b, h.Sender)
	b = binary.LittleEndian.AppendUint64(b, h.Inc)
	b = binary.LittleEndian.AppendUint64(b, h.Seq)
	return binary.LittleEndian.AppendUint64(b, uint64(h.Clock))
}

func AppendBucket(b []byte, m *BucketName) []byte {
	b = append(b, m.ID[:]...)
	b = binary.AppendUvarint(b, uint64(m.Rule.Window))
	b = append(b, byte(m.Rule.Algorithm))
	return binary.AppendVarint(b, m.N)
}

func AppendCounters(b []byte, c *Counters) []byte {
	return AppendCounts(binary.AppendUvarint(b, uint64(c.Limit)), c)
}

func AppendCounts(b []byte, c *Counters) []byte {
	var inUse, loans uint64
	for age, p := range c.Subwindows[:c.Ages] {
		inUse |= uint64(rule.Bit(p.Used != 0)) << age
		loans |= uint64(rule.Bit(p.Net != p.Used)) << age
	}
	b = append(b, rule.Bit(c.Wait != 0)*countsWait|rule.Bit(c.Lost)*countsLost|rule.Bit(c.Inexact != 0)*countsInexact|
		rule.Bit(loans != 0)*countsLoans|rule.Bit(inUse == 1)*countsNewest)
	b = binary.AppendUvarint(b, uint64(min(c.Base/rule.Unit, maxCount)))
	if c.Wait != 0 {
		b = append(b, c.Wait)
	}
	if c.Inexact != 0 {
		b = binary.AppendUvarint(b, uint64(c.Inexact))
	}
	if inUse != 1 {
		b = binary.AppendUvarint(b, inUse)
	}
	for ; inUse != 0; inUse &= inUse - 1 {
		b = binary.AppendUvarint(b, uint64(min(c.Subwindows[bits.TrailingZeros64(inUse)].Used/rule.Unit, maxCount)))
	}
	if loans != 0 {
		b = binary.AppendUvarint(b, loans)
	}
	for ; loans != 0; loans &= loans - 1 {
		p := c.Subwindows[bits.TrailingZeros64(loans)]
		b = binary.AppendVarint(b, min(max(rule.CeilUnits(p.Net)-p.Used/rule.Unit, -maxCount), maxCount))
	}
	return b
}

func AppendTransfers(b []byte, h Header, m *TransferMessage) []byte {
	b = AppendBucket(binary.LittleEndian.AppendUint64(AppendHeader(b, h), m.Receiver), &m.BucketName)
	b = append(binary.AppendUvarint(b, uint64(m.Limit)), rule.Bit(m.Inexact), byte(len(m.Transfers)))
	for _, x := range m.Transfers {
		b = binary.AppendUvarint(append(b, byte(x.N-m.N), x.After), x.Inc)
		b = binary.AppendUvarint(b, uint64(x.Value))
	}
	return b
}

func AppendAsk(b []byte, h Header, m *AskMessage) []byte {
	b = AppendHeader(b, h)
	b = binary.LittleEndian.AppendUint64(b, m.Receiver)
	b = AppendBucket(b, &m.BucketName)
	b = binary.AppendUvarint(b, uint64(m.Limit))
	b = binary.AppendUvarint(b, uint64(m.Want))
	b = append(binary.AppendUvarint(b, uint64(m.Extra)), rule.Bit(m.Search))
	b = binary.AppendUvarint(b, m.KnownInc)
	b = binary.AppendUvarint(b, uint64(m.Known))
	return AppendCounters(b, &m.Counters)
}

func AppendAnswer(b []byte, h Header, m *AnswerMessage) []byte {
	b = AppendHeader(b, h)
	b = binary.LittleEndian.AppendUint64(b, m.Receiver)
	b = AppendBucket(b, &m.BucketName)
	b = binary.AppendUvarint(b, m.ReceiverInc)
	b = binary.AppendUvarint(b, m.AskSeq)
	b = append(b, m.Flags)
	b = append(binary.AppendUvarint(b, uint64(m.Total)), byte(m.Counters.N-m.N))
	return AppendCounters(b, &m.Counters)
}

// PacketNumber returns a packet's incarnation and sequence. The pair is unique per sender, and both only rise. ok is false if
// the bytes are not a packet of this version. A transport can use the numbers to detect replays; the limiter itself tolerates
// them.
func PacketNumber(packet []byte) (incarnation, sequence uint64, ok bool) {
	if len(packet) < HeaderLen || packet[0] != wireVersion {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint64(packet[10:]), binary.LittleEndian.Uint64(packet[18:]), true
}

// Outbox collects packets to be sent once no lock is held.
type Outbox struct {
	Data []byte
	To   []outPacket
}

type outPacket struct {
	Peer       uint16
	Start, End int
}

func (o *Outbox) Add(peer uint16, encode func([]byte) []byte) {
	start := len(o.Data)
	o.Data = encode(o.Data)
	o.To = append(o.To, outPacket{peer, start, len(o.Data)})
}
