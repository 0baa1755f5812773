package table

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// A bucket in use is a struct of pointers and room to grow; a million of them would take half a gigabyte. So one that is left
// alone is packed: a few bytes in the shard's arena, which its record completes if it has one. It is unpacked when it is next
// named. Packing keeps all that a decision depends on; a bucket that waits for an answer is not packed. Token buckets have
// their own form (token_packed.go).
//
// Integers are varints; grains are written as units if they are whole (the lowest bit tells).
//
//	bucket    algorithm | packedSlot (1 byte) · its slot (4), or its name (16) and window length in seconds · limit ·
//	          number of parts <<2 | number of peers; 3 in place of the latter if it follows, with the number of further slots
//	          and these · parts · peers
//	part      units used <<1, if it follows the part before and has nothing else to say; otherwise flags <<1 | 1 · its number less
//	          that of the part before · used · slot, given, received, refusal, number of cells and cells as the flags want them
//	cell      peer<<3 | kind<<1 | out · after (1) of a grant · incarnation · value
//	peer      its number<<4 | flags · part number, limit, denials as the flags want them · incarnation · sequence · counts (wire.go) ·
//	          with knowDense, the units used, which the counts then leave out (packed_dense.go)
//
// TestMemory_PerBucket_Long measures the sizes. Once memory is warm, packing and unpacking allocate nothing.
const (
	packedAlg  = 0x07
	packedSlot = 0x10 // the bucket's first record names it
	packedMore = 3

	winSlotMain  = 1 << 0
	winGiven     = 1 << 1
	winReceived  = 1 << 2
	winCells     = 1 << 3
	winVague     = 1 << 4
	winAudited   = 1 << 5
	winRefused   = 1 << 6
	winSlotOther = 1 << 7
	winIsLost    = 1 << 8

	knowPart   = 1 << 0 // not the part named before
	knowLimit  = 1 << 1 // not the bucket's limit
	knowDenied = 1 << 2
	knowDense  = 1 << 3

	// maxPacked bounds counts, so that every one has a bit to spare.
	maxPacked = int64(1) << 60
	// forgetAsk is the age at which an ask counts as lost when its bucket is packed.
	forgetAsk = int64(1e9)
)

// Packable reports whether nothing hangs on b that its packed form does not keep.
func (b *Bucket) Packable(mono int64) bool {
	if b.Ask.Waiters != nil || b.Ask.QuietTo > mono || b.Ask.SearchFrom > mono {
		return false
	}
	if b.Alg == rule.TokenBucket {
		return b.tokensPackable(mono)
	}
	for i := range b.Know {
		k := &b.Know[i]
		if k.QuietTo > mono || k.AskSeq != 0 && mono-k.AskSent < forgetAsk {
			return false
		}
	}
	for i := range b.Wins {
		if w := &b.Wins[i]; !fits60(w.Used, w.Given, w.Received) {
			return false
		}
	}
	return true
}

func fits60(counts ...int64) bool {
	for _, c := range counts {
		if c < 0 || c >= maxPacked {
			return false
		}
	}
	return true
}

func appendGrains(p []byte, g int64) []byte {
	if g%rule.Grains == 0 {
		return binary.AppendUvarint(p, uint64(g/rule.Grains)<<1)
	}
	return binary.AppendUvarint(p, uint64(g)<<1|1)
}

// AppendPacked writes b, which must be packable.
func (r *recordFile) AppendPacked(p []byte, b *Bucket) []byte {
	if b.Alg == rule.TokenBucket {
		return b.appendPackedTokens(p)
	}
	main := NoSlot
	if len(b.Slots) > 0 {
		main = b.Slots[0]
	}
	for i := 0; i < len(b.Wins) && main == NoSlot; i++ {
		main = b.Wins[i].Slot
	}
	if main != NoSlot {
		p = binary.LittleEndian.AppendUint32(append(p, byte(b.Alg)|packedSlot), uint32(main))
	} else {
		p = append(append(p, byte(b.Alg)), b.ID[:]...)
		p = binary.AppendUvarint(p, uint64(b.Span.Window()))
	}
	p = binary.AppendUvarint(p, uint64(b.Limit))
	if further := b.Slots[min(len(b.Slots), 1):]; len(further) == 0 && len(b.Know) < packedMore {
		p = binary.AppendUvarint(p, uint64(len(b.Wins)<<2|len(b.Know)))
	} else {
		for _, count := range [...]int{len(b.Wins)<<2 | packedMore, len(b.Know), len(further)} {
			p = binary.AppendUvarint(p, uint64(count))
		}
		for _, slot := range further {
			p = binary.AppendUvarint(p, uint64(slot))
		}
	}
	n := int64(0)
	for i := range b.Wins {
		w := &b.Wins[i]
		p = appendWindow(p, w, main, n)
		n = w.N
	}
	for i := range b.Know {
		k := &b.Know[i]
		p = appendKnown(p, k, b.Limit, n)
		n = k.N
	}
	return p
}

func flagIf(set bool, flag uint64) uint64 { return uint64(rule.Bit(set)) * flag }

func appendWindow(p []byte, w *Window, main int32, before int64) []byte {
	flags := flagIf(w.Given != 0, winGiven) | flagIf(w.Received != 0, winReceived) | flagIf(len(w.Cells) > 0, winCells) |
		flagIf(w.Vague, winVague) | flagIf(w.Audited, winAudited) | flagIf(w.Refused != 0, winRefused) | flagIf(w.Lost, winIsLost)
	if w.Slot != NoSlot {
		flags |= flagIf(w.Slot == main, winSlotMain) | flagIf(w.Slot != main, winSlotOther)
	}
	if flags == 0 && w.N == before+1 && w.Used%rule.Grains == 0 {
		return appendGrains(p, w.Used)
	}
	p = appendGrains(binary.AppendVarint(binary.AppendUvarint(p, flags<<1|1), w.N-before), w.Used)
	if flags&winSlotOther != 0 {
		p = binary.AppendUvarint(p, uint64(w.Slot))
	}
	if flags&winGiven != 0 {
		p = appendGrains(p, w.Given)
	}
	if flags&winReceived != 0 {
		p = appendGrains(p, w.Received)
	}
	if flags&winRefused != 0 {
		p = append(p, w.Refused)
	}
	if flags&winCells != 0 {
		p = binary.AppendUvarint(p, uint64(len(w.Cells)))
	}
	for _, c := range w.Cells {
		if p = binary.AppendUvarint(p, uint64(c.Peer)<<3|uint64(c.Kind)<<1|flagIf(c.Out, 1)); c.Kind == wire.CellGrant {
			p = append(p, c.After)
		}
		p = appendGrains(binary.AppendUvarint(p, c.Inc), c.Value)
	}
	return p
}

func appendKnown(p []byte, k *Known, limit, before int64) []byte {
	width := k.DenseWidth()
	flags := flagIf(k.N != before, knowPart) | flagIf(k.Limit != limit, knowLimit) | flagIf(k.Denied != 0, knowDenied) | flagIf(width != 0, knowDense)
	p = binary.AppendUvarint(p, uint64(k.Peer)<<4|flags)
	if k.N != before {
		p = binary.AppendVarint(p, k.N-before)
	}
	if k.Limit != limit {
		p = binary.AppendUvarint(p, uint64(k.Limit))
	}
	if k.Denied != 0 {
		p = binary.AppendVarint(append(p, k.Denied), k.AskPart-k.N)
	}
	if p = binary.AppendUvarint(binary.AppendUvarint(p, k.Inc), k.Seq); width != 0 {
		return appendDense(p, &k.Counters, width)
	}
	return wire.AppendCounts(p, &k.Counters)
}

// unpacker reads what AppendPacked wrote.
type unpacker struct{ p []byte }

func (u *unpacker) byte() byte {
	b := u.p[0]
	u.p = u.p[1:]
	return b
}

func (u *unpacker) uvarint() uint64 {
	if b := u.p[0]; b < 0x80 {
		u.p = u.p[1:]
		return uint64(b)
	}
	v, n := binary.Uvarint(u.p)
	u.p = u.p[n:]
	return v
}

func (u *unpacker) varint() int64 {
	v, n := binary.Varint(u.p)
	u.p = u.p[n:]
	return v
}

func (u *unpacker) grains() int64 {
	v := u.uvarint()
	if v&1 == 0 {
		return int64(v>>1) * rule.Grains
	}
	return int64(v >> 1)
}

// PackedName is the name of the bucket packed in p.
func (r *recordFile) PackedName(p []byte) (id rule.BucketID) {
	if p[0]&packedSlot != 0 {
		s := r.slot(int32(binary.LittleEndian.Uint32(p[1:])))
		putWords(&id, s[1], s[2])
		return id
	}
	copy(id[:], p[1:])
	return id
}

// Unpack fills b, which must be empty but for what it keeps to reuse.
func (r *recordFile) Unpack(p []byte, b *Bucket) {
	b.ID = r.PackedName(p)
	b.Alg = rule.Algorithm(p[0] & packedAlg)
	u := unpacker{p[1:]}
	main := NoSlot
	if p[0]&packedSlot != 0 {
		main = int32(binary.LittleEndian.Uint32(u.p))
		u.p = u.p[4:]
		b.Span = r.span(main)
	} else {
		u.p = u.p[len(b.ID):]
		b.Span = rule.SpanOf(int64(u.uvarint()))
	}
	if b.Alg == rule.TokenBucket {
		b.unpackTokens(&u, p[0])
		return
	}
	b.Limit = int64(u.uvarint())
	if main != NoSlot && b.Alg == rule.SlidingWindow {
		b.Slots = append(b.Slots, main)
	}
	counts := u.uvarint()
	wins, know := counts>>2, counts&packedMore
	if know == packedMore {
		know = u.uvarint()
		for range u.uvarint() {
			b.Slots = append(b.Slots, int32(u.uvarint()))
		}
	}
	n := int64(0)
	for range wins {
		b.Wins = append(b.Wins, Window{})
		w := &b.Wins[len(b.Wins)-1]
		unpackWindow(&u, b, w, main, n)
		n = w.N
	}
	for range know {
		b.Know = append(b.Know, Known{})
		k := &b.Know[len(b.Know)-1]
		unpackKnown(&u, k, b.Limit, n)
		n = k.N
	}
}

func unpackWindow(u *unpacker, b *Bucket, w *Window, main int32, before int64) {
	head := u.uvarint()
	if w.Slot = NoSlot; head&1 == 0 {
		w.N, w.Used = before+1, int64(head>>1)*rule.Grains
		return
	}
	flags := head >> 1
	w.N, w.Used = before+u.varint(), u.grains()
	w.Vague, w.Audited, w.Lost = flags&winVague != 0, flags&winAudited != 0, flags&winIsLost != 0
	if flags&winSlotMain != 0 {
		w.Slot = main
	} else if flags&winSlotOther != 0 {
		w.Slot = int32(u.uvarint())
	}
	if flags&winGiven != 0 {
		w.Given = u.grains()
	}
	if flags&winReceived != 0 {
		w.Received = u.grains()
	}
	if flags&winRefused != 0 {
		w.Refused = u.byte()
	}
	if flags&winCells == 0 {
		return
	}
	from := len(b.cells)
	for range u.uvarint() {
		ends := u.uvarint()
		c := wire.Cell{Peer: uint16(ends >> 3), Kind: wire.CellKind(ends >> 1 & 3), Out: ends&1 != 0}
		if c.Kind == wire.CellGrant {
			c.After = u.byte()
		}
		c.Inc, c.Value = u.uvarint(), u.grains()
		b.cells = append(b.cells, c)
	}
	w.Cells = b.cells[from:len(b.cells):len(b.cells)]
}

func unpackKnown(u *unpacker, k *Known, limit, before int64) {
	head := u.uvarint()
	k.Peer, k.N, k.Limit = uint16(head>>4), before, limit
	if head&knowPart != 0 {
		k.N += u.varint()
	}
	if head&knowLimit != 0 {
		k.Limit = int64(u.uvarint())
	}
	if head&knowDenied != 0 {
		k.Denied, k.AskPart = u.byte(), k.N+u.varint()
	}
	k.Inc, k.Seq = u.uvarint(), u.uvarint()
	r := wire.Reader{B: u.p}
	r.Counts(&k.Counters)
	if u.p = r.B; head&knowDense != 0 {
		u.dense(&k.Counters)
	}
}
