package limiter

import "encoding/binary"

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

// packable reports whether nothing hangs on b that its packed form does not keep.
func (b *bucket) packable(mono int64) bool {
	if b.ask.waiters != nil || b.ask.quietTo > mono || b.ask.searchFrom > mono {
		return false
	}
	if b.alg == TokenBucket {
		return b.tokensPackable(mono)
	}
	for i := range b.know {
		k := &b.know[i]
		if k.quietTo > mono || k.askSeq != 0 && mono-k.askSent < forgetAsk {
			return false
		}
	}
	for i := range b.wins {
		if w := &b.wins[i]; !fits60(w.used, w.given, w.received) {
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
	if g%grains == 0 {
		return binary.AppendUvarint(p, uint64(g/grains)<<1)
	}
	return binary.AppendUvarint(p, uint64(g)<<1|1)
}

// appendPacked writes b, which must be packable.
func (r *recordFile) appendPacked(p []byte, b *bucket) []byte {
	if b.alg == TokenBucket {
		return b.appendPackedTokens(p)
	}
	main := noSlot
	if len(b.slots) > 0 {
		main = b.slots[0]
	}
	for i := 0; i < len(b.wins) && main == noSlot; i++ {
		main = b.wins[i].slot
	}
	if main != noSlot {
		p = binary.LittleEndian.AppendUint32(append(p, byte(b.alg)|packedSlot), uint32(main))
	} else {
		p = append(append(p, byte(b.alg)), b.id[:]...)
		p = binary.AppendUvarint(p, uint64(b.span.window()))
	}
	p = binary.AppendUvarint(p, uint64(b.limit))
	if further := b.slots[min(len(b.slots), 1):]; len(further) == 0 && len(b.know) < packedMore {
		p = binary.AppendUvarint(p, uint64(len(b.wins)<<2|len(b.know)))
	} else {
		for _, count := range [...]int{len(b.wins)<<2 | packedMore, len(b.know), len(further)} {
			p = binary.AppendUvarint(p, uint64(count))
		}
		for _, slot := range further {
			p = binary.AppendUvarint(p, uint64(slot))
		}
	}
	n := int64(0)
	for i := range b.wins {
		w := &b.wins[i]
		p = appendWindow(p, w, main, n)
		n = w.n
	}
	for i := range b.know {
		k := &b.know[i]
		p = appendKnown(p, k, b.limit, n)
		n = k.n
	}
	return p
}

func bit(set bool, flag uint64) uint64 { return uint64(btou(set)) * flag }

func appendWindow(p []byte, w *window, main int32, before int64) []byte {
	flags := bit(w.given != 0, winGiven) | bit(w.received != 0, winReceived) | bit(len(w.cells) > 0, winCells) |
		bit(w.vague, winVague) | bit(w.audited, winAudited) | bit(w.refused != 0, winRefused) | bit(w.lost, winIsLost)
	if w.slot != noSlot {
		flags |= bit(w.slot == main, winSlotMain) | bit(w.slot != main, winSlotOther)
	}
	if flags == 0 && w.n == before+1 && w.used%grains == 0 {
		return appendGrains(p, w.used)
	}
	p = appendGrains(binary.AppendVarint(binary.AppendUvarint(p, flags<<1|1), w.n-before), w.used)
	if flags&winSlotOther != 0 {
		p = binary.AppendUvarint(p, uint64(w.slot))
	}
	if flags&winGiven != 0 {
		p = appendGrains(p, w.given)
	}
	if flags&winReceived != 0 {
		p = appendGrains(p, w.received)
	}
	if flags&winRefused != 0 {
		p = append(p, w.refused)
	}
	if flags&winCells != 0 {
		p = binary.AppendUvarint(p, uint64(len(w.cells)))
	}
	for _, c := range w.cells {
		if p = binary.AppendUvarint(p, uint64(c.peer)<<3|uint64(c.kind)<<1|bit(c.out, 1)); c.kind == cellGrant {
			p = append(p, c.after)
		}
		p = appendGrains(binary.AppendUvarint(p, c.inc), c.value)
	}
	return p
}

func btou(b bool) byte {
	if b {
		return 1
	}
	return 0
}

func appendKnown(p []byte, k *known, limit, before int64) []byte {
	width := k.denseWidth()
	flags := bit(k.n != before, knowPart) | bit(k.limit != limit, knowLimit) | bit(k.denied != 0, knowDenied) | bit(width != 0, knowDense)
	p = binary.AppendUvarint(p, uint64(k.peer)<<4|flags)
	if k.n != before {
		p = binary.AppendVarint(p, k.n-before)
	}
	if k.limit != limit {
		p = binary.AppendUvarint(p, uint64(k.limit))
	}
	if k.denied != 0 {
		p = binary.AppendVarint(append(p, k.denied), k.askPart-k.n)
	}
	if p = binary.AppendUvarint(binary.AppendUvarint(p, k.inc), k.seq); width != 0 {
		return appendDense(p, &k.counters, width)
	}
	return appendCounts(p, &k.counters)
}

// unpacker reads what appendPacked wrote.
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
		return int64(v>>1) * grains
	}
	return int64(v >> 1)
}

// packedName is the name of the bucket packed in p.
func (r *recordFile) packedName(p []byte) (id BucketID) {
	if p[0]&packedSlot != 0 {
		s := r.slot(int32(binary.LittleEndian.Uint32(p[1:])))
		putWords(&id, s[1], s[2])
		return id
	}
	copy(id[:], p[1:])
	return id
}

// unpack fills b, which must be empty but for what it keeps to reuse.
func (r *recordFile) unpack(p []byte, b *bucket) {
	b.id = r.packedName(p)
	b.alg = Algorithm(p[0] & packedAlg)
	u := unpacker{p[1:]}
	main := noSlot
	if p[0]&packedSlot != 0 {
		main = int32(binary.LittleEndian.Uint32(u.p))
		u.p = u.p[4:]
		b.span = r.span(main)
	} else {
		u.p = u.p[len(b.id):]
		b.span = spanOf(int64(u.uvarint()))
	}
	if b.alg == TokenBucket {
		b.unpackTokens(&u, p[0])
		return
	}
	b.limit = int64(u.uvarint())
	if main != noSlot && b.alg == SlidingWindow {
		b.slots = append(b.slots, main)
	}
	counts := u.uvarint()
	wins, know := counts>>2, counts&packedMore
	if know == packedMore {
		know = u.uvarint()
		for range u.uvarint() {
			b.slots = append(b.slots, int32(u.uvarint()))
		}
	}
	n := int64(0)
	for range wins {
		b.wins = append(b.wins, window{})
		w := &b.wins[len(b.wins)-1]
		unpackWindow(&u, b, w, main, n)
		n = w.n
	}
	for range know {
		b.know = append(b.know, known{})
		k := &b.know[len(b.know)-1]
		unpackKnown(&u, k, b.limit, n)
		n = k.n
	}
}

func unpackWindow(u *unpacker, b *bucket, w *window, main int32, before int64) {
	head := u.uvarint()
	if w.slot = noSlot; head&1 == 0 {
		w.n, w.used = before+1, int64(head>>1)*grains
		return
	}
	flags := head >> 1
	w.n, w.used = before+u.varint(), u.grains()
	w.vague, w.audited, w.lost = flags&winVague != 0, flags&winAudited != 0, flags&winIsLost != 0
	if flags&winSlotMain != 0 {
		w.slot = main
	} else if flags&winSlotOther != 0 {
		w.slot = int32(u.uvarint())
	}
	if flags&winGiven != 0 {
		w.given = u.grains()
	}
	if flags&winReceived != 0 {
		w.received = u.grains()
	}
	if flags&winRefused != 0 {
		w.refused = u.byte()
	}
	if flags&winCells == 0 {
		return
	}
	from := len(b.cells)
	for range u.uvarint() {
		ends := u.uvarint()
		c := cell{peer: uint16(ends >> 3), kind: cellKind(ends >> 1 & 3), out: ends&1 != 0}
		if c.kind == cellGrant {
			c.after = u.byte()
		}
		c.inc, c.value = u.uvarint(), u.grains()
		b.cells = append(b.cells, c)
	}
	w.cells = b.cells[from:len(b.cells):len(b.cells)]
}

func unpackKnown(u *unpacker, k *known, limit, before int64) {
	head := u.uvarint()
	k.peer, k.n, k.limit = uint16(head>>4), before, limit
	if head&knowPart != 0 {
		k.n += u.varint()
	}
	if head&knowLimit != 0 {
		k.limit = int64(u.uvarint())
	}
	if head&knowDenied != 0 {
		k.denied, k.askPart = u.byte(), k.n+u.varint()
	}
	k.inc, k.seq = u.uvarint(), u.uvarint()
	r := reader{b: u.p}
	r.counts(&k.counters)
	if u.p = r.b; head&knowDense != 0 {
		u.dense(&k.counters)
	}
}
