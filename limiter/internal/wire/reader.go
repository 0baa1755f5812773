package wire

import (
	"encoding/binary"
	"math"
	"math/bits"

	"sluice/limiter/internal/rule"
)

// Reader decodes a packet field by field. If a value is truncated or out of range, the Reader sets Bad, and all further reads
// return 0. The caller therefore needs to check only once, at the end.
type Reader struct {
	B   []byte // the bytes that have not been read yet
	Bad bool   // true once a read has failed
}

// fail marks the packet as malformed and discards its remaining bytes.
func (r *Reader) fail() {
	r.Bad = true
	r.B = nil
}

// Byte reads one byte.
func (r *Reader) Byte() uint8 {
	if len(r.B) < 1 {
		r.fail()
		return 0
	}
	v := r.B[0]
	r.B = r.B[1:]
	return v
}

// Fixed64 reads a little-endian integer of 8 bytes.
func (r *Reader) Fixed64() uint64 {
	if len(r.B) < 8 {
		r.fail()
		return 0
	}
	v := binary.LittleEndian.Uint64(r.B)
	r.B = r.B[8:]
	return v
}

// Uvarint reads an unsigned varint.
func (r *Reader) Uvarint() uint64 {
	if len(r.B) > 0 && r.B[0] < 0x80 {
		return uint64(r.Byte())
	}
	v, n := binary.Uvarint(r.B)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.B = r.B[n:]
	return v
}

// Bounded reads an unsigned varint that must be between 0 and limit.
func (r *Reader) Bounded(limit int64) int64 {
	v := r.Uvarint()
	if v > uint64(limit) {
		r.fail()
		return 0
	}
	return int64(v)
}

// signed reads a signed varint that must be between −limit and limit.
func (r *Reader) signed(limit int64) int64 {
	v, n := binary.Varint(r.B)
	if n <= 0 || v > limit || v < -limit {
		r.fail()
		return 0
	}
	r.B = r.B[n:]
	return v
}

// Header reads a packet's header. A packet of another format version sets r.Bad.
func (r *Reader) Header() Header {
	if r.Byte() != wireVersion {
		r.fail()
	}
	return Header{Kind: r.Byte(), Sender: r.Fixed64(), Inc: r.Fixed64(), Seq: r.Fixed64(), Clock: int64(r.Fixed64())}
}

// BucketID reads the 16 bytes of a bucket's ID.
func (r *Reader) BucketID() (id rule.BucketID) {
	if len(r.B) < len(id) {
		r.fail()
		return id
	}
	r.B = r.B[copy(id[:], r.B):]
	return id
}

// tenant reads the tenant that may follow a bucket's ID. It returns 0 if none follows. The result none is true if the packet names
// the tenant 0.
func (r *Reader) tenant() (tenant rule.Tenant, none bool) {
	if len(r.B) < 5 || r.B[0] != 0 {
		return 0, false
	}
	tenant = rule.Tenant(binary.LittleEndian.Uint32(r.B[1:]))
	r.B = r.B[5:]
	return tenant, tenant == 0
}

// Bucket reads the fields that [AppendBucket] wrote.
func (r *Reader) Bucket() BucketName {
	m := BucketName{ID: r.BucketID()}
	m.Tenant, _ = r.tenant()
	m.Rule.Window = r.Bounded(math.MaxInt32)
	m.Rule.Algorithm = rule.Algorithm(r.Byte())
	if !rule.ValidRule(&m.Rule) {
		r.fail()
		return m
	}
	// The subwindow's number is bounded, so that its time in Unix milliseconds fits in an int64, with room for later subwindows.
	m.N = r.signed((int64(1) << 60) / rule.SpanOf(m.Rule.Window).Length())
	return m
}

// Counters decodes the output of [AppendCounters] into c, which must be zero. n is the number of the newest subwindow in the
// counters.
func (r *Reader) Counters(c *Counters, n int64) {
	c.N = n
	c.Limit = r.Bounded(rule.MaxLimit)
	r.Counts(c)
}

// Counts decodes the output of [AppendCounts] into c. All fields of c except N and Limit must be zero.
func (r *Reader) Counts(c *Counters) {
	flags := r.Bounded(countsFlags)
	c.Base = r.Bounded(maxCount) * rule.Unit
	c.Lost = flags&countsLost != 0
	if flags&countsWait != 0 {
		c.Wait = uint8(r.Bounded(2*rule.MaxReach - 1))
	}
	if flags&countsInexact != 0 {
		c.Inexact = uint32(r.Bounded(AllInexact))
	}
	set := uint64(1)
	if flags&countsNewest == 0 {
		set = uint64(r.Bounded(AllInexact))
	}
	for ; set != 0; set &= set - 1 {
		used := r.Bounded(maxCount) * rule.Unit
		c.Set(int64(bits.TrailingZeros64(set)), used, used)
	}
	if flags&countsLoans != 0 {
		set = uint64(r.Bounded(AllInexact))
	}
	for ; set != 0; set &= set - 1 {
		age := int64(bits.TrailingZeros64(set))
		used := c.Subwindows[age].Used
		c.Set(age, used, used+r.signed(maxCount)*rule.Unit)
	}
	if flags&countsHints != 0 {
		c.Oldest = r.Bounded(maxHint)
		later := r.Bounded(maxHint)
		if later > 0 {
			c.Newest = c.Oldest + later - 1
		}
	}
}

// SkipCounts skips the output of [AppendCounts], and checks no value.
func (r *Reader) SkipCounts() {
	flags := r.Byte()
	r.SkipVarints(1 + bits.OnesCount8(flags&(countsWait|countsInexact)))
	used := uint64(1)
	if flags&countsNewest == 0 {
		used = r.Uvarint()
	}
	r.SkipVarints(bits.OnesCount64(used))
	if flags&countsLoans != 0 {
		r.SkipVarints(bits.OnesCount64(r.Uvarint()))
	}
	if flags&countsHints != 0 {
		r.SkipVarints(2)
	}
}

// SkipVarints skips count varints.
func (r *Reader) SkipVarints(count int) {
	length := 0
	for ; count > 0 && length < len(r.B); length++ {
		count -= int(rule.Bit(r.B[length] < 0x80))
	}
	r.B = r.B[length:]
	if count > 0 {
		r.fail()
	}
}

// Entry reads one entry of an update. It returns the bucket's name, and overwrites c with the counters.
func (r *Reader) Entry(c *Counters) (m BucketName) {
	m = r.Bucket()
	*c = Counters{}
	r.Counters(c, m.N)
	return m
}

// Transfers reads the body of a TypeTransfers packet.
func (r *Reader) Transfers() TransferMessage {
	m := TransferMessage{Receiver: r.Fixed64(), BucketName: r.Bucket()}
	m.Limit = r.Bounded(rule.MaxLimit)
	m.Inexact = r.Bounded(1) == 1
	g := rule.GridOf(&m.Rule).WithTail(true) // the sender may know of a higher level than this node
	most := g.Reach() - 1
	for range r.Bounded(MaxTransfers) {
		x := Transfer{N: m.N + r.Bounded(most)}
		x.After = uint8(r.Bounded(g.Tail * afterRelease))
		x.Inc = r.Uvarint()
		x.Value = r.Bounded(rule.MaxWireUnit)
		if x.After == afterRelease {
			x.Kind, x.After = TransferRelease, 0
		} else if x.After != 0 {
			x.Kind = TransferGrant
		}
		m.Transfers = append(m.Transfers, x)
	}
	return m
}

// Ask reads the body of a TypeAsk packet.
func (r *Reader) Ask() AskMessage {
	m := AskMessage{Receiver: r.Fixed64(), BucketName: r.Bucket()}
	m.Limit = r.Bounded(rule.MaxLimit)
	m.Want = r.Bounded(rule.MaxWireUnit)
	m.Extra = r.Bounded(rule.MaxWireUnit)
	flags := r.Bounded(askFlags)
	m.Search = flags&askSearch != 0
	m.KnownInc = r.Uvarint()
	m.Known = r.Bounded(rule.MaxWireUnit)
	r.Counters(&m.Counters, m.N)
	if flags&askReleases != 0 {
		m.Released = r.Bounded(rule.MaxWireUnit)
	}
	return m
}

// Answer reads the body of a TypeAnswer packet.
func (r *Reader) Answer() AnswerMessage {
	m := AnswerMessage{Receiver: r.Fixed64(), BucketName: r.Bucket()}
	m.ReceiverInc = r.Uvarint()
	m.AskSeq = r.Uvarint()
	m.Flags = r.Byte()
	if m.Flags > FlagDenied {
		r.fail()
	}
	m.Total = r.Bounded(rule.MaxWireUnit)
	r.Counters(&m.Counters, m.N+r.Bounded(rule.SlidingSubwindows))
	return m
}

// Group reads one group from a TypeRelay packet. A group is a batch of one node's updates about window buckets. Group calls the
// function visit for each update, and passes the group's header as g. The function must not keep c, because Group reuses it.
func (r *Reader) Group(visit func(g Header, name *BucketName, c *Counters)) {
	g := Header{Kind: TypeUpdates, Sender: r.Fixed64(), Inc: r.Uvarint(), Seq: r.Uvarint(), Clock: r.signed(math.MaxInt64)}
	if g.Inc == 0 {
		r.fail()
	}
	var c Counters
	for range r.Byte() {
		name := r.Entry(&c)
		if r.Bad {
			break
		}
		visit(g, &name, &c)
	}
}

// Done reports whether the whole packet was read without an error.
func (r *Reader) Done() bool { return !r.Bad && len(r.B) == 0 }
