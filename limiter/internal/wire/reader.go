package wire

import (
	"encoding/binary"
	"math"
	"math/bits"

	"sluice/limiter/internal/rule"
)

// Reader takes a packet apart. After any value that is short or out of range, bad stays set and values are 0.
type Reader struct {
	B   []byte
	Bad bool
}

func (r *Reader) fail() { r.Bad, r.B = true, nil }

func (r *Reader) Byte() uint8 {
	if len(r.B) < 1 {
		r.fail()
		return 0
	}
	v := r.B[0]
	r.B = r.B[1:]
	return v
}

func (r *Reader) Fixed64() uint64 {
	if len(r.B) < 8 {
		r.fail()
		return 0
	}
	v := binary.LittleEndian.Uint64(r.B)
	r.B = r.B[8:]
	return v
}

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

// Units is a count from 0 to limit.
func (r *Reader) Units(limit int64) int64 {
	v := r.Uvarint()
	if v > uint64(limit) {
		r.fail()
		return 0
	}
	return int64(v)
}

func (r *Reader) signed(limit int64) int64 {
	v, n := binary.Varint(r.B)
	if n <= 0 || v > limit || v < -limit {
		r.fail()
		return 0
	}
	r.B = r.B[n:]
	return v
}

func (r *Reader) Header() Header {
	if r.Byte() != wireVersion {
		r.fail()
	}
	return Header{Kind: r.Byte(), Sender: r.Fixed64(), Inc: r.Fixed64(), Seq: r.Fixed64(), Clock: int64(r.Fixed64())}
}

func (r *Reader) name() (id rule.BucketID) {
	if len(r.B) < len(id) {
		r.fail()
		return id
	}
	r.B = r.B[copy(id[:], r.B):]
	return id
}

func (r *Reader) Bucket() BucketName {
	m := BucketName{ID: r.name()}
	m.Rule.Window = r.Units(math.MaxInt32)
	m.Rule.Algorithm = rule.Algorithm(r.Byte())
	if !rule.ValidRule(&m.Rule) {
		r.fail()
		return m
	}
	// Windows of times within what milliseconds can say, with room for the next ones.
	m.N = r.signed((int64(1) << 60) / rule.SpanOf(m.Rule.Window).Length())
	return m
}

// Counters reads into c, which must be zero, the counters up to part n.
func (r *Reader) Counters(c *Counters, n int64) {
	c.N, c.Limit = n, r.Units(rule.MaxLimit)
	r.Counts(c)
}

func (r *Reader) Counts(c *Counters) {
	flags := r.Units(countsFlags)
	c.Base, c.Lost = r.Units(maxCount)*rule.Unit, flags&countsLost != 0
	if flags&countsWait != 0 {
		c.Wait = uint8(r.Units(2 * rule.SlidingSubwindows))
	}
	if flags&countsInexact != 0 {
		c.Inexact = uint32(r.Units(AllInexact))
	}
	set := uint64(1)
	if flags&countsNewest == 0 {
		set = uint64(r.Units(AllInexact))
	}
	for ; set != 0; set &= set - 1 {
		used := r.Units(maxCount) * rule.Unit
		c.Set(int64(bits.TrailingZeros64(set)), used, used)
	}
	if flags&countsLoans != 0 {
		set = uint64(r.Units(AllInexact))
	}
	for ; set != 0; set &= set - 1 {
		age := int64(bits.TrailingZeros64(set))
		c.Set(age, c.Subwindows[age].Used, c.Subwindows[age].Used+r.signed(maxCount)*rule.Unit)
	}
}

// Entry reads one bucket and its counters.
func (r *Reader) Entry(c *Counters) (m BucketName) {
	m, *c = r.Bucket(), Counters{}
	r.Counters(c, m.N)
	return m
}

func (r *Reader) Transfers() TransferMessage {
	m := TransferMessage{Receiver: r.Fixed64(), BucketName: r.Bucket()}
	m.Limit, m.Inexact = r.Units(rule.MaxLimit), r.Units(1) == 1
	most := rule.GridOf(&m.Rule).Subwindows - 1
	for range r.Units(MaxTransfers) {
		x := Transfer{m.N + r.Units(most), TransferCounter{After: uint8(r.Units(most)), Inc: r.Uvarint(), Value: r.Units(rule.MaxWireUnit)}}
		if x.After != 0 {
			x.Kind = TransferGrant
		}
		m.Transfers = append(m.Transfers, x)
	}
	return m
}

func (r *Reader) Ask() AskMessage {
	m := AskMessage{Receiver: r.Fixed64(), BucketName: r.Bucket()}
	m.Limit = r.Units(rule.MaxLimit)
	m.Want = r.Units(rule.MaxWireUnit)
	m.Extra, m.Search = r.Units(rule.MaxWireUnit), r.Units(1) == 1
	m.KnownInc = r.Uvarint()
	m.Known = r.Units(rule.MaxWireUnit)
	r.Counters(&m.Counters, m.N)
	return m
}

func (r *Reader) Answer() AnswerMessage {
	m := AnswerMessage{Receiver: r.Fixed64(), BucketName: r.Bucket()}
	m.ReceiverInc = r.Uvarint()
	m.AskSeq = r.Uvarint()
	m.Flags = r.Byte()
	if m.Flags > FlagDenied {
		r.fail()
	}
	m.Total = r.Units(rule.MaxWireUnit)
	r.Counters(&m.Counters, m.N+r.Units(rule.SlidingSubwindows))
	return m
}

// Group reads a group and hands its entries to visit.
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

// Done reports whether the packet was read to its end without a fault.
func (r *Reader) Done() bool { return !r.Bad && len(r.B) == 0 }
