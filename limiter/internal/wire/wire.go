// Package wire encodes and decodes the limiter's packets. The Append functions write them, a [Reader] reads them, and an
// [Outbox] collects them until the caller has released its locks.
//
// The guarantee: a Reader never panics, and it checks the range of every value, so that the callers' arithmetic cannot overflow.
// The formats must stay compatible with the previous release, so tests compare them with fixed bytes.
package wire

import (
	"encoding/binary"
	"math/bits"

	"sluice/limiter/internal/rule"
)

// These are the formats of the packets for windows. A number in parentheses is a fixed size in bytes, and such integers are
// little endian. Other integers are unsigned varints, or signed varints if they are marked "zigzag". A node hash is the
// rule.NodeHash of a node's ID. An incarnation is a number that rises with each start of a node. A transfer counter is the total
// that one node has given to another in a subwindow. A grant is a transfer of unspent units after a roster change. Net is used +
// given − received. A subwindow is inexact if the auditor must skip it. A search is an ask that goes to every peer.
//
//	header     version (1) · type (1) · sender's node hash (8) · sender's incarnation (8) · sequence number (8) ·
//	           sender's clock in Unix milliseconds (8)
//	name       ID (16) · if a tenant is named: 0 (1) and the tenant (4) · window length in seconds
//	bucket     name · algorithm (1) · subwindow number (zigzag)
//	counters   limit · counts
//	counts     flags (1) · base · wait (1) · set of inexact subwindows · set of used subwindows · used amount of each ·
//	           set of subwindows with transfers · net minus used of each (zigzag) ·
//	           oldest hint · newest hint minus the oldest plus 1, or 0
//
//	ask        header · receiver's node hash (8) · bucket · limit · wanted amount · extra amount · flags (1) ·
//	           receiver's last known incarnation, or 0 · last known value of the transfer counter · counters ·
//	           with askReleases: the released total
//	answer     header · receiver's node hash (8) · bucket · asker's incarnation · ask's sequence number · flags (1) ·
//	           value of the transfer counter · counters' subwindow minus the bucket's subwindow · counters
//	transfers  header · receiver's node hash (8) · bucket · limit · 1 if inexact (1) · number of transfers · each transfer
//	transfer   its subwindow minus the bucket's subwindow · a grant's delay in subwindows, 0 for a loan, or afterRelease ·
//	           receiver's incarnation · value of the transfer counter
//	updates    header · number of entries (1) · bucket and counters of each entry
//	relay      header · 1 if the receiver should forward the packet, otherwise 0 (1) · number of groups (1) · each group
//	group      origin's node hash (8) · origin's incarnation · sequence number · origin's clock (zigzag) ·
//	           number of entries (1) · bucket and counters of each entry
//
// In the "counts" format, "base" is the node's share, and "wait" is the number of subwindows until it has its full share. The
// flags say which of the fields after "base" are present. A set has one bit for each subwindow, and the lowest bit stands for the
// newest subwindow. Limits and the amounts in "counts" are in units. All other amounts are in milliunits. If a packet does not
// decode exactly to its last byte, the receiver drops the whole packet and counts it as malformed. Releases below feature level 5
// drop a packet that names a tenant. Those below level 16 drop one with hints, a release, or a transfer in a tail.
//
// The limiter trusts every sender that the transport lets in. A member could, for example, claim transfers that it never debited.
// The transport must therefore authenticate members and encrypt packets.

// wireVersion is the first byte of every packet.
const wireVersion = 1

// These are the packet types for windows. Never reuse the numbers 1 to 4, because old releases used them for other formats. Those
// are the releases below feature level 4 (see docs/operate/nodes.md#upgrading).
const (
	TypeAsk       = 14 // an [AskMessage]
	TypeAnswer    = 15 // an [AnswerMessage]
	TypeUpdates   = 16 // the sender's counters for several buckets
	TypeRelay     = 17 // groups of updates, which may come from several nodes
	TypeTransfers = 18 // a [TransferMessage]
)

// FlagDenied is set in the answer to an ask for a loan if the asker needed units and the peer lent none.
const FlagDenied = 1

// These are the flags in the first byte of encoded counts. Bit 4 is retired and must not be reused.
const (
	countsWait    = 1 << 0   // Counters.Wait is present.
	countsLost    = 1 << 1   // Counters.Lost is true: the node cannot prove what it spent.
	countsInexact = 1 << 2   // The set of subwindows that the auditor must skip is present.
	countsLoans   = 1 << 3   // The set of subwindows with transfers is present.
	countsNewest  = 1 << 5   // Only the newest subwindow has usage, so the set of subwindows with usage is left out.
	countsHints   = 1 << 6   // The hints are present.
	countsFlags   = 1<<7 - 1 // This is the highest valid value of the byte.
)

// These are the flags of an encoded ask.
const (
	askSearch   = 1 << 0
	askReleases = 1 << 1
	askFlags    = 1<<2 - 1 // This is the highest valid value of the byte.
)

// afterRelease marks an encoded transfer as a release. It stands in the place of a grant's delay, and is above every delay.
const afterRelease = rule.MaxReach

const (
	// HeaderLen is the size of an encoded [Header] in bytes.
	HeaderLen = 34
	// RelayLead is the number of bytes in a TypeRelay packet before its first group of updates.
	RelayLead = HeaderLen + 2
	// MaxEntries bounds the number of entries in a packet or a group, and the number of groups in a packet, because each of these
	// numbers is stored in one byte.
	MaxEntries = 255
	// MaxEntry is the number of bytes that a packet must have free before one bucket's update is added. Every update fits in that
	// space, except that of a sliding window with usage in many subwindows.
	MaxEntry = 16 + 5 + 1 + 10 + 6*10 + 1
	// MaxTransfers bounds the transfers in one [TransferMessage].
	MaxTransfers = 32

	// maxCount is the highest count, in units, that a packet can carry. The encoder lowers higher counts to this value.
	maxCount = 4 * rule.MaxLimit
	// maxHint bounds a hint. It is more than any window in milliseconds.
	maxHint = int64(1) << 40
	// maxReading is the highest reading of a monotonic clock, in nanoseconds, that a packet can carry.
	maxReading = int64(1) << 61
)

// Header is the start of every packet.
type Header struct {
	Kind   uint8  // the packet type, such as TypeAsk
	Sender uint64 // the hash of the sender's node ID
	Inc    uint64 // the sender's incarnation, which rises with each start of its process
	Seq    uint64 // the packet's sequence number, which rises within an incarnation
	Clock  int64  // the sender's wall clock in Unix milliseconds
}

// BucketName identifies one subwindow of a bucket in a packet.
type BucketName struct {
	ID     rule.BucketID
	Rule   rule.Rule   // Only Window and Algorithm are set. The limit is sent separately.
	N      int64       // the number of the subwindow
	Tenant rule.Tenant // 0 if the sender does not name one
}

// AskMessage asks a peer to lend units in one subwindow of a bucket.
type AskMessage struct {
	Receiver uint64 // the hash of the donor's node ID
	BucketName
	Limit int64 // the rule's limit in units, as the asker knows it
	Want  int64 // the milliunits that the asker needs
	Extra int64 // further milliunits that the asker could use, if the donor can spare them
	// Search is true if the asker is asking every node, because the peers' updates show too few spare units. A search finds units
	// that are stuck on other nodes, such as unused loans. See stranded.go in package window.
	Search bool
	// KnownInc is the donor's incarnation (process number) as the asker last saw it, or 0 if the asker has seen none.
	KnownInc uint64
	// Known is the total, in milliunits, that the asker has received from the donor in this subwindow. It covers only the donor's
	// process that the field KnownInc names. The total keeps a repeated ask from getting a second loan. For example, the donor
	// has lent 3,000, but the asker knows of 2,000. An answer was lost or is under way, so the donor lends 1,000 less than the
	// field Want asks for.
	Known    int64
	Counters Counters // the asker's own counters
	// Released is the total, in milliunits, that the asker has released to the process KnownInc in the tail of this subwindow.
	Released int64
}

// AnswerMessage is a donor's answer to an [AskMessage].
type AnswerMessage struct {
	Receiver uint64 // the hash of the asker's node ID
	BucketName
	ReceiverInc uint64   // the asker's incarnation (process number), copied from the ask
	AskSeq      uint64   // the sequence number of the ask
	Flags       uint8    // FlagDenied or 0
	Total       int64    // the milliunits that the donor has transferred to the asker in this subwindow so far
	Counters    Counters // the donor's own counters after the loan
}

// Transfer is the total that one node has given to another in the subwindow with the number N.
type Transfer struct {
	N int64
	TransferCounter
}

// TransferMessage gives a peer units that it has not asked for. It can return the unused rest of a loan, or repeat a transfer
// whose packet may have been lost. It can also carry a grant: after a roster change, a node whose share has shrunk gives unspent
// units to a node whose share has grown.
type TransferMessage struct {
	Receiver uint64 // the hash of the receiver's node ID
	BucketName
	Limit     int64 // the rule's limit in units, as the sender knows it
	Inexact   bool  // true if the auditor must skip the sender's counters, for example after a refund
	Transfers []Transfer
}

// AppendGroup appends the start of a group to b. A group is a batch of one node's updates inside a TypeRelay packet. The
// parameter g is the header from the node that made the updates. All its fields except Kind are written.
func AppendGroup(b []byte, g Header) []byte {
	b = binary.LittleEndian.AppendUint64(b, g.Sender)
	b = binary.AppendUvarint(b, g.Inc)
	b = binary.AppendUvarint(b, g.Seq)
	return binary.AppendVarint(b, g.Clock)
}

// AppendHeader appends the format's version and h to b.
func AppendHeader(b []byte, h Header) []byte {
	b = append(b, wireVersion, h.Kind)
	b = binary.LittleEndian.AppendUint64(b, h.Sender)
	b = binary.LittleEndian.AppendUint64(b, h.Inc)
	b = binary.LittleEndian.AppendUint64(b, h.Seq)
	return binary.LittleEndian.AppendUint64(b, uint64(h.Clock))
}

// appendName appends a bucket's ID, tenant and window length to b. No window has the length 0, so that value announces a tenant.
// The tenant 0 is left out, unless the parameter none is true.
func appendName(b []byte, id *rule.BucketID, tenant rule.Tenant, none bool, window int64) []byte {
	b = append(b, id[:]...)
	if tenant != 0 || none {
		b = binary.LittleEndian.AppendUint32(append(b, 0), uint32(tenant))
	}
	return binary.AppendUvarint(b, uint64(window))
}

// AppendBucket appends the bucket's ID, tenant, window length, algorithm and subwindow number to b.
func AppendBucket(b []byte, m *BucketName) []byte {
	b = append(appendName(b, &m.ID, m.Tenant, false, m.Rule.Window), byte(m.Rule.Algorithm))
	return binary.AppendVarint(b, m.N)
}

// AppendCounters appends c's limit and counts to b. It does not write c.N, which the packet carries elsewhere.
func AppendCounters(b []byte, c *Counters) []byte {
	return AppendCounts(binary.AppendUvarint(b, uint64(c.Limit)), c)
}

// AppendCounts appends c's counts to b, without the limit. It converts milliunits to whole units. It rounds the used amounts
// down, and the net amounts (used + given − received) up.
func AppendCounts(b []byte, c *Counters) []byte {
	var inUse, loans uint64
	for age, p := range c.Subwindows[:c.Ages] {
		inUse |= uint64(rule.Bit(p.Used != 0)) << age
		loans |= uint64(rule.Bit(p.Net != p.Used)) << age
	}
	flags := rule.Bit(c.Wait != 0)*countsWait |
		rule.Bit(c.Lost)*countsLost |
		rule.Bit(c.Inexact != 0)*countsInexact |
		rule.Bit(loans != 0)*countsLoans |
		rule.Bit(c.Oldest != 0)*countsHints |
		rule.Bit(inUse == 1)*countsNewest
	b = append(b, flags)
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
		used := c.Subwindows[bits.TrailingZeros64(inUse)].Used / rule.Unit
		b = binary.AppendUvarint(b, uint64(min(used, maxCount)))
	}
	if loans != 0 {
		b = binary.AppendUvarint(b, loans)
	}
	for ; loans != 0; loans &= loans - 1 {
		p := c.Subwindows[bits.TrailingZeros64(loans)]
		netMinusUsed := rule.CeilUnits(p.Net) - p.Used/rule.Unit
		b = binary.AppendVarint(b, min(max(netMinusUsed, -maxCount), maxCount))
	}
	if c.Oldest != 0 {
		b = binary.AppendUvarint(b, uint64(c.Oldest))
		b = binary.AppendUvarint(b, uint64(max(c.Newest-c.Oldest+1, 0)))
	}
	return b
}

// AppendTransfers appends a whole packet of type TypeTransfers to b.
func AppendTransfers(b []byte, h Header, m *TransferMessage) []byte {
	b = AppendHeader(b, h)
	b = binary.LittleEndian.AppendUint64(b, m.Receiver)
	b = AppendBucket(b, &m.BucketName)
	b = binary.AppendUvarint(b, uint64(m.Limit))
	b = append(b, rule.Bit(m.Inexact), byte(len(m.Transfers)))
	for _, x := range m.Transfers {
		if x.Kind == TransferRelease {
			x.After = afterRelease
		}
		b = append(b, byte(x.N-m.N), x.After)
		b = binary.AppendUvarint(b, x.Inc)
		b = binary.AppendUvarint(b, uint64(x.Value))
	}
	return b
}

// AppendAsk appends a whole packet of type TypeAsk to b.
func AppendAsk(b []byte, h Header, m *AskMessage) []byte {
	b = AppendHeader(b, h)
	b = binary.LittleEndian.AppendUint64(b, m.Receiver)
	b = AppendBucket(b, &m.BucketName)
	b = binary.AppendUvarint(b, uint64(m.Limit))
	b = binary.AppendUvarint(b, uint64(m.Want))
	b = append(binary.AppendUvarint(b, uint64(m.Extra)), rule.Bit(m.Search)*askSearch|rule.Bit(m.Released != 0)*askReleases)
	b = binary.AppendUvarint(b, m.KnownInc)
	b = binary.AppendUvarint(b, uint64(m.Known))
	b = AppendCounters(b, &m.Counters)
	if m.Released != 0 {
		b = binary.AppendUvarint(b, uint64(m.Released))
	}
	return b
}

// AppendAnswer appends a whole packet of type TypeAnswer to b.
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

// PacketNumber returns a packet's incarnation (the number of the sender's process) and sequence number. Each new packet of a
// sender has a higher pair than the previous one, so a transport can use the pair to detect replays. The limiter itself tolerates
// replays. ok is false if the bytes are not a packet of this version.
func PacketNumber(packet []byte) (incarnation, sequence uint64, ok bool) {
	if len(packet) < HeaderLen || packet[0] != wireVersion {
		return 0, 0, false
	}
	return binary.LittleEndian.Uint64(packet[10:]), binary.LittleEndian.Uint64(packet[18:]), true
}

// Outbox collects packets while locks are held, so that the caller can send them afterwards. The zero value is an empty outbox.
type Outbox struct {
	Data []byte      // the bytes of all packets, one after another
	To   []outPacket // one element for each packet in Data
}

// outPacket says that the bytes Data[Start:End] of an Outbox are a packet for Peer.
type outPacket struct {
	Peer       uint16 // the receiver's index in the peer table
	Start, End int
}

// Add queues a packet for peer. It calls encode at once, which must append the packet to its argument and return the result.
func (o *Outbox) Add(peer uint16, encode func([]byte) []byte) {
	start := len(o.Data)
	o.Data = encode(o.Data)
	o.To = append(o.To, outPacket{peer, start, len(o.Data)})
}
