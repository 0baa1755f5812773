package table

import (
	"encoding/binary"
	"slices"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// A bucket in use is a struct with pointers and spare capacity. A million of them would take half a gigabyte. So an idle bucket
// is packed: it is serialized into a few bytes in Shard.Arena. The next lookup unpacks it. If the bucket has entries (slots) in
// the records file, the packed form omits the ID and the window length. They are read from the first slot, the "main slot".
//
// Packing keeps the counters, but drops the headroom and the state of past asks. A bucket that is waiting for a peer's answer is not
// packed. Token buckets have a different format, which packed_tokens.go describes.
//
// In the format below, "·" separates fields, and a number in parentheses is a size in bytes. Other integers are varints. An
// amount is stored as units <<1 if it is a whole number of units, otherwise as milliunits <<1 | 1. The lines "subwindow",
// "counter" and "peer" list the fields of a [Subwindow], a [wire.TransferCounter] and a [PeerState].
//
//	bucket     algorithm | PackedSlot | packedOwn | packedCanWait | packedStamps (1) ·
//	           with PackedSlot: the main slot (4); without: the ID (16) ·
//	           with packedOwn: the tenant (4) · without PackedSlot: the window length in seconds ·
//	           limit · number of subwindows <<2 | number of peers, or packedMore ·
//	           with packedMore: number of peers · number of further slots · each further slot ·
//	           each subwindow · with packedStamps: the stamps (see stamps.Log.AppendPacked) · each peer
//	subwindow  short form, if no flag is set and it directly follows the previous subwindow: whole units used <<1
//	           long form: flags <<1 | 1 · its number minus the previous subwindow's number · used ·
//	           each if its flag is set: slot · given · received · earlier · Refused (1) · number of transfer counters, and each counter
//	counter    peer <<3 | kind <<1 | out · for a grant: After (1) · incarnation · value
//	peer       peer <<4 | flags · each if its flag is set: subwindow number minus the previous one · limit ·
//	           Denied (1) and AskSubwindow minus the peer's subwindow number ·
//	           always: incarnation · sequence number · counts (see wire.AppendCounts) ·
//	           with peerDense: the units used, which the counts then omit (see packed_dense.go)
//
// TestMemory_PerBucket_Long measures the sizes. Once a shard has allocated its buffers, packing and unpacking allocate nothing.

const (
	// packedAlg masks the algorithm in the first byte of a packed bucket.
	packedAlg = 0x03
	// packedOwn is set in the first byte if the packed bucket holds its tenant. Otherwise the tenant is the main slot's, or 0.
	packedOwn = 0x04
	// packedCanWait is set in the first byte only if Bucket.CanWait is true.
	packedCanWait = 0x08
	// PackedSlot is set in the first byte if the packed bucket omits its ID and window length. Both are then read from the
	// bucket's first slot in the records file, its main slot.
	PackedSlot = 0x10
	// packedStamps is set in the first byte of a sliding window that has stamps.
	packedStamps = 0x20
	// packedMore is an escape value for the two bits that hold a packed bucket's number of peers. It means that the numbers of
	// peers and of record slots follow separately. It is used for more than two peers, or more than one entry in Bucket.Slots.
	packedMore = 3

	// maxPacked is the exclusive upper bound on a packed amount. The format needs only one spare bit, which tells units from
	// milliunits. The other spare bits are a margin.
	maxPacked = int64(1) << 60
	// forgetAsk is how long an unanswered request for a loan prevents packing, in nanoseconds. After that, packing discards it.
	forgetAsk = int64(1e9)
)

// These are the flags of a packed subwindow. Most of them say that the Subwindow field of the same name is not zero.
const (
	winSlotMain  = 1 << 0 // Slot is the bucket's main slot (its first in the records file), so its number is omitted.
	winGiven     = 1 << 1
	winReceived  = 1 << 2
	winTransfers = 1 << 3
	winInexact   = 1 << 4
	winAudited   = 1 << 5
	winRefused   = 1 << 6
	winSlotOther = 1 << 7 // The subwindow's record is not in the bucket's first slot, so the field Slot is stored.
	winIsLost    = 1 << 8
	winEarlier   = 1 << 9
)

// These are the flags of a packed PeerState.
const (
	peerSubwindow = 1 << 0 // The field N (a subwindow number) differs from that of the previous peer or subwindow.
	peerLimit     = 1 << 1 // The peer's limit differs from the bucket's limit.
	peerDenied    = 1 << 2 // The field Denied is not 0: the peer has recently denied a loan.
	peerDense     = 1 << 3 // The peer's used units are stored with a few bits for each subwindow (see packed_dense.go).
)

// Packable reports whether b may be serialized now. The parameter mono is the current monotonic time in nanoseconds. A waiting
// request, an expected answer, a pause between attempts to borrow, or a huge counter prevents packing.
func (b *Bucket) Packable(mono int64) bool {
	if b.Ask.Waiters != nil || b.Ask.BackoffUntil > mono || b.Ask.SearchFrom > mono {
		return false
	}
	if b.Alg == rule.TokenBucket {
		return b.tokensPackable(mono)
	}
	for i := range b.Peers {
		k := &b.Peers[i]
		awaitsAnswer := k.AskSeq != 0 && mono-k.AskSent < forgetAsk
		if k.BackoffUntil > mono || awaitsAnswer {
			return false
		}
	}
	for i := range b.Subwindows {
		if w := &b.Subwindows[i]; !inPackedRange(w.Used, w.Given, w.Received) {
			return false
		}
	}
	return true
}

// inPackedRange reports whether every count is at least 0 and below maxPacked.
func inPackedRange(counts ...int64) bool {
	for _, c := range counts {
		if c < 0 || c >= maxPacked {
			return false
		}
	}
	return true
}

func appendMilliunits(p []byte, amount int64) []byte {
	if amount%rule.Unit == 0 {
		return binary.AppendUvarint(p, uint64(amount/rule.Unit)<<1)
	}
	return binary.AppendUvarint(p, uint64(amount)<<1|1)
}

// AppendPacked appends the packed (serialized) form of b to p. The caller must first check b.Packable.
func (r *RecordFile) AppendPacked(p []byte, b *Bucket) []byte {
	if b.Alg == rule.TokenBucket {
		return b.appendPackedTokens(p)
	}
	main := NoSlot
	if len(b.Slots) > 0 {
		main = b.Slots[0]
	}
	for i := 0; i < len(b.Subwindows) && main == NoSlot; i++ {
		main = b.Subwindows[i].Slot
	}
	first := len(p)
	if main != NoSlot {
		p = binary.LittleEndian.AppendUint32(append(p, byte(b.Alg)|PackedSlot), uint32(main))
		if b.Tenant != r.Tenants.At(int(main)) {
			p = appendTenant(p, first, b.Tenant)
		}
	} else {
		p = b.appendName(p)
	}
	p[first] |= rule.Bit(b.CanWait()) * packedCanWait
	p = binary.AppendUvarint(p, uint64(b.Limit))
	further := b.Slots[min(len(b.Slots), 1):]
	p = appendSizes(p, packedSizes{subwindows: len(b.Subwindows), peers: len(b.Peers), furtherSlots: len(further)})
	for _, slot := range further {
		p = binary.AppendUvarint(p, uint64(slot))
	}
	n := int64(0)
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		p = appendSubwindow(p, w, main, n)
		n = w.N
	}
	if !b.Stamps.Empty() {
		p[first] |= packedStamps
		p = b.Stamps.AppendPacked(p, b.Grid().Begin(b.Subwindows[0].N), b.Grid().End(n))
	}
	for i := range b.Peers {
		k := &b.Peers[i]
		p = appendPeerState(p, k, b.Limit, n)
		n = k.N
	}
	return p
}

// packedSizes holds the lengths of a packed bucket's lists.
type packedSizes struct{ subwindows, peers, furtherSlots int }

func appendSizes(p []byte, s packedSizes) []byte {
	if s.furtherSlots == 0 && s.peers < packedMore {
		return binary.AppendUvarint(p, uint64(s.subwindows<<2|s.peers))
	}
	for _, count := range [...]int{s.subwindows<<2 | packedMore, s.peers, s.furtherSlots} {
		p = binary.AppendUvarint(p, uint64(count))
	}
	return p
}

// appendName appends the start of a packed bucket that has no slot: the first byte, the ID, the tenant and the window length.
func (b *Bucket) appendName(p []byte) []byte {
	first := len(p)
	p = append(p, byte(b.Alg))
	p = append(p, b.ID[:]...)
	if b.Tenant != 0 || b.NoTenant {
		p = appendTenant(p, first, b.Tenant)
	}
	return binary.AppendUvarint(p, uint64(b.Span.Window()))
}

// appendTenant appends the tenant to the packed bucket that begins at p[first].
func appendTenant(p []byte, first int, tenant rule.Tenant) []byte {
	p[first] |= packedOwn
	return binary.LittleEndian.AppendUint32(p, uint32(tenant))
}

// packedTenant returns the tenant of the bucket that is packed in p.
func (r *RecordFile) packedTenant(p []byte) rule.Tenant {
	switch p[0] & (PackedSlot | packedOwn) {
	case PackedSlot:
		return r.Tenants.At(int(binary.LittleEndian.Uint32(p[1:])))
	case PackedSlot | packedOwn:
		return rule.Tenant(binary.LittleEndian.Uint32(p[1+4:]))
	case packedOwn:
		return rule.Tenant(binary.LittleEndian.Uint32(p[1+len(rule.BucketID{}):]))
	}
	return 0
}

func flagIf(set bool, flag uint64) uint64 { return uint64(rule.Bit(set)) * flag }

// appendSubwindow appends the packed form of w to p. The parameter main is the bucket's first slot in the records file, and
// before is the number of the previous subwindow.
func appendSubwindow(p []byte, w *Subwindow, main int32, before int64) []byte {
	flags := flagIf(w.Given != 0, winGiven) |
		flagIf(w.Received != 0, winReceived) |
		flagIf(len(w.Transfers) > 0, winTransfers) |
		flagIf(w.Inexact, winInexact) |
		flagIf(w.Audited, winAudited) |
		flagIf(w.Refused != 0, winRefused) |
		flagIf(w.Lost, winIsLost) |
		flagIf(w.Earlier != 0, winEarlier)
	if w.Slot != NoSlot {
		flags |= flagIf(w.Slot == main, winSlotMain) | flagIf(w.Slot != main, winSlotOther)
	}
	if flags == 0 && w.N == before+1 && w.Used%rule.Unit == 0 {
		return appendMilliunits(p, w.Used) // Whole units have a lowest bit of 0, which marks the short form.
	}
	p = binary.AppendUvarint(p, flags<<1|1)
	p = binary.AppendVarint(p, w.N-before)
	p = appendMilliunits(p, w.Used)
	if flags&winSlotOther != 0 {
		p = binary.AppendUvarint(p, uint64(w.Slot))
	}
	if flags&winGiven != 0 {
		p = appendMilliunits(p, w.Given)
	}
	if flags&winReceived != 0 {
		p = appendMilliunits(p, w.Received)
	}
	if flags&winEarlier != 0 {
		p = appendMilliunits(p, w.Earlier)
	}
	if flags&winRefused != 0 {
		p = append(p, w.Refused)
	}
	if flags&winTransfers != 0 {
		p = binary.AppendUvarint(p, uint64(len(w.Transfers)))
	}
	for _, c := range w.Transfers {
		p = binary.AppendUvarint(p, uint64(c.Peer)<<3|uint64(c.Kind)<<1|flagIf(c.Out, 1))
		if c.Kind == wire.TransferGrant {
			p = append(p, c.After)
		}
		p = binary.AppendUvarint(p, c.Inc)
		p = appendMilliunits(p, c.Value)
	}
	return p
}

// peerStart is the start of a packed PeerState. Only this part depends on the peer or subwindow before it.
type peerStart struct {
	peer  uint16
	flags uint64 // without peerSubwindow
	n     int64
}

func appendPeerStart(p []byte, start peerStart, before int64) []byte {
	p = binary.AppendUvarint(p, uint64(start.peer)<<4|start.flags|flagIf(start.n != before, peerSubwindow))
	if start.n != before {
		p = binary.AppendVarint(p, start.n-before)
	}
	return p
}

// appendPeerState appends to p the packed form of k, which is what this node knows about one peer. To save space, k.Limit is
// omitted if it equals limit, the bucket's limit. k.N is omitted if it equals before, the N of the previous peer or subwindow.
func appendPeerState(p []byte, k *PeerState, limit, before int64) []byte {
	width := k.DenseWidth()
	flags := flagIf(k.Limit != limit, peerLimit) | flagIf(k.Denied != 0, peerDenied) | flagIf(width != 0, peerDense)
	p = appendPeerStart(p, peerStart{peer: k.Peer, flags: flags, n: k.N}, before)
	if k.Limit != limit {
		p = binary.AppendUvarint(p, uint64(k.Limit))
	}
	if k.Denied != 0 {
		p = append(p, k.Denied)
		p = binary.AppendVarint(p, k.AskSubwindow-k.N)
	}
	p = binary.AppendUvarint(p, k.Inc)
	p = binary.AppendUvarint(p, k.Seq)
	if width != 0 {
		return appendDense(p, &k.Counters, width)
	}
	return wire.AppendCounts(p, &k.Counters)
}

// unpacker decodes the output of AppendPacked. p holds the bytes that have not been read yet.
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

func (u *unpacker) milliunits() int64 {
	v := u.uvarint()
	if v&1 == 0 {
		return int64(v>>1) * rule.Unit
	}
	return int64(v >> 1)
}

// PackedID returns the ID of the bucket that is packed in p.
func (r *RecordFile) PackedID(p []byte) (id rule.BucketID) {
	if p[0]&PackedSlot != 0 {
		s := r.slot(int32(binary.LittleEndian.Uint32(p[1:])))
		PutWords(&id, s[1], s[2])
		return id
	}
	copy(id[:], p[1:])
	return id
}

// Unpack decodes the packed bucket p into b. b must be empty, except for memory that it keeps for reuse.
func (r *RecordFile) Unpack(p []byte, b *Bucket) { r.unpack(p, b, true) }

// unpack is like Unpack, but leaves b.Peers empty unless withPeers is true.
func (r *RecordFile) unpack(p []byte, b *Bucket, withPeers bool) {
	b.ID = r.PackedID(p)
	b.Tenant = r.packedTenant(p)
	b.NoTenant = b.Tenant == 0 && p[0]&(packedOwn|PackedSlot) == packedOwn
	u := unpacker{p}
	var main int32
	b.Alg, b.Span, main = u.name(r)
	if b.Alg == rule.TokenBucket {
		b.unpackTokens(&u, p[0])
		return
	}
	b.Limit = int64(u.uvarint())
	if main != NoSlot && b.Alg == rule.SlidingWindow {
		b.Slots = append(b.Slots, main)
	}
	sizes := u.sizes()
	for range sizes.furtherSlots {
		b.Slots = append(b.Slots, int32(u.uvarint()))
	}
	n := int64(0)
	for range sizes.subwindows {
		b.Subwindows = append(b.Subwindows, Subwindow{})
		w := &b.Subwindows[len(b.Subwindows)-1]
		from := len(b.transfers)
		for range u.subwindow(w, main, n) {
			b.transfers = append(b.transfers, u.transfer())
			w.Transfers = slices.Clip(b.transfers[from:])
		}
		n = w.N
	}
	if p[0]&packedStamps != 0 {
		b.Stamps.Unpack(u.stamps(), b.Grid().Begin(b.Subwindows[0].N), b.Grid().End(n))
	}
	if !withPeers {
		return
	}
	for range sizes.peers {
		b.Peers = append(b.Peers, PeerState{})
		k := &b.Peers[len(b.Peers)-1]
		u.peerState(k, u.peerStart(n), b.Limit)
		n = k.N
	}
}

// name reads a packed bucket from its first byte to its window length. The result main is its main slot in r, or NoSlot.
func (u *unpacker) name(r *RecordFile) (alg rule.Algorithm, span rule.Span, main int32) {
	first := u.byte()
	alg = rule.Algorithm(first & packedAlg)
	tenantLen := int(flagIf(first&packedOwn != 0, 4))
	if first&PackedSlot == 0 {
		u.p = u.p[len(rule.BucketID{})+tenantLen:]
		return alg, rule.SpanOf(int64(u.uvarint())), NoSlot
	}
	main = int32(binary.LittleEndian.Uint32(u.p))
	u.p = u.p[4+tenantLen:]
	return alg, r.span(main), main
}

func (u *unpacker) sizes() packedSizes {
	counts := int(u.uvarint())
	s := packedSizes{subwindows: counts >> 2, peers: counts & packedMore}
	if s.peers == packedMore {
		s.peers = int(u.uvarint())
		s.furtherSlots = int(u.uvarint())
	}
	return s
}

// subwindow decodes a subwindow into w, which must be zero. It returns the number of transfer counters that follow.
func (u *unpacker) subwindow(w *Subwindow, main int32, before int64) (transfers uint64) {
	head := u.uvarint()
	w.Slot = NoSlot
	if head&1 == 0 { // the short form
		w.N = before + 1
		w.Used = int64(head>>1) * rule.Unit
		return 0
	}
	flags := head >> 1
	w.N = before + u.varint()
	w.Used = u.milliunits()
	w.Inexact = flags&winInexact != 0
	w.Audited = flags&winAudited != 0
	w.Lost = flags&winIsLost != 0
	if flags&winSlotMain != 0 {
		w.Slot = main
	} else if flags&winSlotOther != 0 {
		w.Slot = int32(u.uvarint())
	}
	if flags&winGiven != 0 {
		w.Given = u.milliunits()
	}
	if flags&winReceived != 0 {
		w.Received = u.milliunits()
	}
	if flags&winEarlier != 0 {
		w.Earlier = u.milliunits()
	}
	if flags&winRefused != 0 {
		w.Refused = u.byte()
	}
	if flags&winTransfers == 0 {
		return 0
	}
	return u.uvarint()
}

// stamps returns the packed stamps without decoding them.
func (u *unpacker) stamps() (p []byte) {
	length := u.uvarint()
	p, u.p = u.p[:length], u.p[length:]
	return p
}

func (u *unpacker) transfer() wire.TransferCounter {
	ends := u.uvarint()
	c := wire.TransferCounter{Peer: uint16(ends >> 3), Kind: wire.TransferKind(ends >> 1 & 3), Out: ends&1 != 0}
	if c.Kind == wire.TransferGrant {
		c.After = u.byte()
	}
	c.Inc = u.uvarint()
	c.Value = u.milliunits()
	return c
}

func (u *unpacker) peerStart(before int64) peerStart {
	head := u.uvarint()
	start := peerStart{peer: uint16(head >> 4), flags: head & (peerLimit | peerDenied | peerDense), n: before}
	if head&peerSubwindow != 0 {
		start.n += u.varint()
	}
	return start
}

// peerState decodes the rest of a peer's state into k, whose counts must be zero. The parameter limit is the bucket's limit.
func (u *unpacker) peerState(k *PeerState, start peerStart, limit int64) {
	k.Peer = start.peer
	k.N = start.n
	k.Limit = limit
	if start.flags&peerLimit != 0 {
		k.Limit = int64(u.uvarint())
	}
	if start.flags&peerDenied != 0 {
		k.Denied = u.byte()
		k.AskSubwindow = k.N + u.varint()
	}
	k.Inc = u.uvarint()
	k.Seq = u.uvarint()
	r := wire.Reader{B: u.p}
	r.Counts(&k.Counters)
	u.p = r.B
	if start.flags&peerDense != 0 {
		u.dense(&k.Counters)
	}
}
