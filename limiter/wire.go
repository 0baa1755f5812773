package limiter

import (
	"encoding/binary"
	"math"
	"math/bits"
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
	typeAsk    = 14
	typeAnswer = 15
	typeNews   = 16
	typeRelay  = 17
	typeGifts  = 18

	// Flags of an answer. flagDenied: nothing was given though more was wanted.
	flagDenied = 1

	// Flags of counts.
	countsWait   = 1 << 0
	countsLost   = 1 << 1
	countsVague  = 1 << 2
	countsLoans  = 1 << 3
	countsNewest = 1 << 5 // only the newest part is in use; bit 4 is not reused
	countsFlags  = 1<<6 - 1

	maxCount = 4 * maxLimit
	maxGifts = 32

	headerLen   = 34
	relayLead   = headerLen + 2
	maxWireUnit = int64(1) << 56
	maxReading  = int64(1) << 61 // of a monotonic clock, in nanoseconds
	maxEntries  = 255
	// maxEntry bounds the bytes of one bucket's news, unless it has many parts.
	maxEntry = 16 + 5 + 1 + 10 + 6*10 + 1
)

type header struct {
	kind   uint8
	sender uint64
	inc    uint64
	seq    uint64
	clock  int64
}

type bucketName struct {
	id   BucketID
	rule Rule // Limit 0
	n    int64
}

type askMessage struct {
	receiver uint64
	bucketName
	limit    int64
	want     int64
	extra    int64 // welcome beyond want
	search   bool
	knownInc uint64
	known    int64
	counters counters
}

type answerMessage struct {
	receiver uint64
	bucketName
	receiverInc uint64
	askSeq      uint64
	flags       uint8
	cell        int64
	counters    counters
}

// gift is a cell of part n.
type gift struct {
	n int64
	cell
}

type giftMessage struct {
	receiver uint64
	bucketName
	limit int64
	vague bool
	gifts []gift
}

// appendGroup begins what one node said at once, as others pass it on: of its header all but the kind.
func appendGroup(b []byte, g header) []byte {
	b = binary.LittleEndian.AppendUint64(b, g.sender)
	b = binary.AppendUvarint(b, g.inc)
	b = binary.AppendUvarint(b, g.seq)
	return binary.AppendVarint(b, g.clock)
}

func appendHeader(b []byte, h header) []byte {
	b = append(b, wireVersion, h.kind)
	b = binary.LittleEndian.AppendUint64(b, h.sender)
	b = binary.LittleEndian.AppendUint64(b, h.inc)
	b = binary.LittleEndian.AppendUint64(b, h.seq)
	return binary.LittleEndian.AppendUint64(b, uint64(h.clock))
}

func appendBucket(b []byte, m *bucketName) []byte {
	b = append(b, m.id[:]...)
	b = binary.AppendUvarint(b, uint64(m.rule.Window))
	b = append(b, byte(m.rule.Algorithm))
	return binary.AppendVarint(b, m.n)
}

func appendCounters(b []byte, c *counters) []byte {
	return appendCounts(binary.AppendUvarint(b, uint64(c.limit)), c)
}

func appendCounts(b []byte, c *counters) []byte {
	var inUse, loans uint64
	for age, p := range c.parts[:c.ages] {
		inUse |= uint64(btou(p.used != 0)) << age
		loans |= uint64(btou(p.net != p.used)) << age
	}
	b = append(b, btou(c.wait != 0)*countsWait|btou(c.lost)*countsLost|btou(c.vague != 0)*countsVague|
		btou(loans != 0)*countsLoans|btou(inUse == 1)*countsNewest)
	b = binary.AppendUvarint(b, uint64(min(c.base/grains, maxCount)))
	if c.wait != 0 {
		b = append(b, c.wait)
	}
	if c.vague != 0 {
		b = binary.AppendUvarint(b, uint64(c.vague))
	}
	if inUse != 1 {
		b = binary.AppendUvarint(b, inUse)
	}
	for ; inUse != 0; inUse &= inUse - 1 {
		b = binary.AppendUvarint(b, uint64(min(c.parts[bits.TrailingZeros64(inUse)].used/grains, maxCount)))
	}
	if loans != 0 {
		b = binary.AppendUvarint(b, loans)
	}
	for ; loans != 0; loans &= loans - 1 {
		p := c.parts[bits.TrailingZeros64(loans)]
		b = binary.AppendVarint(b, min(max(ceilUnits(p.net)-p.used/grains, -maxCount), maxCount))
	}
	return b
}

func appendGifts(b []byte, h header, m *giftMessage) []byte {
	b = appendBucket(binary.LittleEndian.AppendUint64(appendHeader(b, h), m.receiver), &m.bucketName)
	b = append(binary.AppendUvarint(b, uint64(m.limit)), btou(m.vague), byte(len(m.gifts)))
	for _, x := range m.gifts {
		b = binary.AppendUvarint(append(b, byte(x.n-m.n), x.after), x.inc)
		b = binary.AppendUvarint(b, uint64(x.value))
	}
	return b
}

func appendAsk(b []byte, h header, m *askMessage) []byte {
	b = appendHeader(b, h)
	b = binary.LittleEndian.AppendUint64(b, m.receiver)
	b = appendBucket(b, &m.bucketName)
	b = binary.AppendUvarint(b, uint64(m.limit))
	b = binary.AppendUvarint(b, uint64(m.want))
	b = append(binary.AppendUvarint(b, uint64(m.extra)), btou(m.search))
	b = binary.AppendUvarint(b, m.knownInc)
	b = binary.AppendUvarint(b, uint64(m.known))
	return appendCounters(b, &m.counters)
}

func appendAnswer(b []byte, h header, m *answerMessage) []byte {
	b = appendHeader(b, h)
	b = binary.LittleEndian.AppendUint64(b, m.receiver)
	b = appendBucket(b, &m.bucketName)
	b = binary.AppendUvarint(b, m.receiverInc)
	b = binary.AppendUvarint(b, m.askSeq)
	b = append(b, m.flags)
	b = append(binary.AppendUvarint(b, uint64(m.cell)), byte(m.counters.n-m.n))
	return appendCounters(b, &m.counters)
}

// reader takes a packet apart. After any value that is short or out of range, bad stays set and values are 0.
type reader struct {
	b   []byte
	bad bool
}

func (r *reader) fail() { r.bad, r.b = true, nil }

func (r *reader) byte() uint8 {
	if len(r.b) < 1 {
		r.fail()
		return 0
	}
	v := r.b[0]
	r.b = r.b[1:]
	return v
}

func (r *reader) fixed64() uint64 {
	if len(r.b) < 8 {
		r.fail()
		return 0
	}
	v := binary.LittleEndian.Uint64(r.b)
	r.b = r.b[8:]
	return v
}

func (r *reader) uvarint() uint64 {
	if len(r.b) > 0 && r.b[0] < 0x80 {
		return uint64(r.byte())
	}
	v, n := binary.Uvarint(r.b)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

// units is a count from 0 to limit.
func (r *reader) units(limit int64) int64 {
	v := r.uvarint()
	if v > uint64(limit) {
		r.fail()
		return 0
	}
	return int64(v)
}

func (r *reader) signed(limit int64) int64 {
	v, n := binary.Varint(r.b)
	if n <= 0 || v > limit || v < -limit {
		r.fail()
		return 0
	}
	r.b = r.b[n:]
	return v
}

func (r *reader) header() header {
	if r.byte() != wireVersion {
		r.fail()
	}
	return header{kind: r.byte(), sender: r.fixed64(), inc: r.fixed64(), seq: r.fixed64(), clock: int64(r.fixed64())}
}

func (r *reader) name() (id BucketID) {
	if len(r.b) < len(id) {
		r.fail()
		return id
	}
	r.b = r.b[copy(id[:], r.b):]
	return id
}

func (r *reader) bucket() bucketName {
	m := bucketName{id: r.name()}
	m.rule.Window = r.units(math.MaxInt32)
	m.rule.Algorithm = Algorithm(r.byte())
	if !validRule(&m.rule) {
		r.fail()
		return m
	}
	// Windows of times within what milliseconds can say, with room for the next ones.
	m.n = r.signed((int64(1) << 60) / spanOf(m.rule.Window).length())
	return m
}

// counters reads into c, which must be zero, the counters up to part n.
func (r *reader) counters(c *counters, n int64) {
	c.n, c.limit = n, r.units(maxLimit)
	r.counts(c)
}

func (r *reader) counts(c *counters) {
	flags := r.units(countsFlags)
	c.base, c.lost = r.units(maxCount)*grains, flags&countsLost != 0
	if flags&countsWait != 0 {
		c.wait = uint8(r.units(2 * slidingParts))
	}
	if flags&countsVague != 0 {
		c.vague = uint32(r.units(allVague))
	}
	set := uint64(1)
	if flags&countsNewest == 0 {
		set = uint64(r.units(allVague))
	}
	for ; set != 0; set &= set - 1 {
		used := r.units(maxCount) * grains
		c.set(int64(bits.TrailingZeros64(set)), used, used)
	}
	if flags&countsLoans != 0 {
		set = uint64(r.units(allVague))
	}
	for ; set != 0; set &= set - 1 {
		age := int64(bits.TrailingZeros64(set))
		c.set(age, c.parts[age].used, c.parts[age].used+r.signed(maxCount)*grains)
	}
}

// entry reads one bucket and its counters.
func (r *reader) entry(c *counters) (m bucketName) {
	m, *c = r.bucket(), counters{}
	r.counters(c, m.n)
	return m
}

func (r *reader) gifts() giftMessage {
	m := giftMessage{receiver: r.fixed64(), bucketName: r.bucket()}
	m.limit, m.vague = r.units(maxLimit), r.units(1) == 1
	most := m.rule.grid().parts - 1
	for range r.units(maxGifts) {
		x := gift{m.n + r.units(most), cell{after: uint8(r.units(most)), inc: r.uvarint(), value: r.units(maxWireUnit)}}
		if x.after != 0 {
			x.kind = cellGrant
		}
		m.gifts = append(m.gifts, x)
	}
	return m
}

func (r *reader) ask() askMessage {
	m := askMessage{receiver: r.fixed64(), bucketName: r.bucket()}
	m.limit = r.units(maxLimit)
	m.want = r.units(maxWireUnit)
	m.extra, m.search = r.units(maxWireUnit), r.units(1) == 1
	m.knownInc = r.uvarint()
	m.known = r.units(maxWireUnit)
	r.counters(&m.counters, m.n)
	return m
}

func (r *reader) answer() answerMessage {
	m := answerMessage{receiver: r.fixed64(), bucketName: r.bucket()}
	m.receiverInc = r.uvarint()
	m.askSeq = r.uvarint()
	m.flags = r.byte()
	if m.flags > flagDenied {
		r.fail()
	}
	m.cell = r.units(maxWireUnit)
	r.counters(&m.counters, m.n+r.units(slidingParts))
	return m
}

// group reads a group and hands its entries to visit.
func (r *reader) group(visit func(g header, name *bucketName, c *counters)) {
	g := header{kind: typeNews, sender: r.fixed64(), inc: r.uvarint(), seq: r.uvarint(), clock: r.signed(math.MaxInt64)}
	if g.inc == 0 {
		r.fail()
	}
	var c counters
	for range r.byte() {
		name := r.entry(&c)
		if r.bad {
			break
		}
		visit(g, &name, &c)
	}
}

// done reports whether the packet was read to its end without a fault.
func (r *reader) done() bool { return !r.bad && len(r.b) == 0 }
