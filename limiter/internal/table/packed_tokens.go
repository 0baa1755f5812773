package table

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// This is the packed form of a token bucket, in the notation of packed.go. A token bucket has no slot in the records file, so its
// packed form always contains the ID. Capitalized names are fields of Tokens, TokenLoans, Lease and Level.
//
//	bucket  algorithm | tokensLost | tokensHeld | tokensSpent | tokensLent (1) · ID (16) · window length in seconds ·
//	        the rest only with tokensHeld:
//	        flags | number of peers <<5 (1) · if there are 7 or more peers: their number ·
//	        Limit · without tokBurst: Burst · Content · Frac · At · Missing (see appendMissing) · Filled · Birth ·
//	        each if the flags require it: Highest · At − SpentAt and SpentLimit · Generation ·
//	        Counted and its age in milliseconds · FailedBorrows (1) and YieldTo − At ·
//	        number of leases given out, and each lease ·
//	        always: each peer
//	lease   Amount · End − At · incarnation · sequence number · peer
//	peer    flags | peer <<5 (1) · if the peer's number is 7 or more: that number ·
//	        with levelHeard: Content · Heard, in milliseconds after the previous peer's Heard or after At · Inc · Seq ·
//	        with levelServed: Seq − ServedSeq · ServedInc, unless levelServedInc is set ·
//	        with levelDenied: Denied (1) ·
//	        with levelCounted: Counted · its age in milliseconds
//
// The format has no place for leases that this node has borrowed, because the node returns them in the next gossip interval.

// These flags share the first byte of a packed token bucket with the algorithm.
const (
	tokensLost  = 0x08 // TokenLoans.FailedBorrows is not 0.
	tokensHeld  = 0x20 // Bucket.Tokens is not nil.
	tokensSpent = 0x40 // Tokens.Spent is true.
	tokensLent  = 0x80 // TokenLoans.Out is not empty.
)

// These constants describe the flag byte that follows the window length in a packed token bucket.
const (
	tokBurst      = 1 << 0 // Burst equals Limit, and is omitted.
	tokHighest    = 1 << 1 // Highest equals Burst, and is omitted.
	tokSpentNow   = 1 << 2 // SpentAt equals At and SpentLimit equals Limit, so both are omitted.
	tokGeneration = 1 << 3 // Generation is not 0.
	tokCounted    = 1 << 4 // Counted is not 0, or CountFrom is in the future.
	tokPeers      = 5      // The number of peers is shifted left by this many bits.
	manyPeers     = 7      // This value in a three-bit field means that the real number follows as a varint.
)

// These constants describe the first byte of a packed Level (a peer's report on a token bucket).
const (
	levelHeard     = 1 << 0 // The peer has reported its tokens.
	levelServed    = 1 << 1 // This node has answered a request for a lease from the peer.
	levelServedInc = 1 << 2 // ServedInc equals Inc, and is omitted.
	levelDenied    = 1 << 3 // Denied is not 0.
	levelCounted   = 1 << 4 // Counted is not 0.
	levelPeer      = 5      // The peer's number is shifted left by this many bits.
)

// MakeTokens sets b.Tokens to an empty token state and returns it. It reuses b.Spare if possible.
func (b *Bucket) MakeTokens() *Tokens {
	tk := b.Spare
	if tk == nil {
		tk = &Tokens{}
	}
	loans := tk.Loans
	if loans != nil {
		*loans = TokenLoans{In: loans.In[:0], Out: loans.Out[:0], Levels: loans.Levels[:0]}
	}
	*tk = Tokens{Loans: loans}
	b.Tokens, b.Spare = tk, nil
	return tk
}

// TokenMemory returns the Tokens struct that b has allocated, whether it is in use or spare. It returns nil if b has no such
// struct.
func (b *Bucket) TokenMemory() *Tokens {
	if b.Tokens != nil {
		return b.Tokens
	}
	return b.Spare
}

// tokensPackable reports whether the token bucket b can be serialized without losing state. An unanswered request for a lease
// prevents this only for a lease's duration, because a lease that arrives later has already ended.
func (b *Bucket) tokensPackable(mono int64) bool {
	tk := b.Tokens
	if tk == nil {
		return true
	}
	if !fits60(tk.Content, tk.Missing, tk.Filled, tk.Frac) || tk.Due != 0 {
		return false
	}
	if tk.Loans == nil {
		return true
	}
	if len(tk.Loans.In) > 0 || tk.Loans.Listed {
		return false
	}
	now := max(mono, tk.At)
	for i := range tk.Loans.Levels {
		k := &tk.Loans.Levels[i]
		if k.BackoffUntil > mono || k.AskSeq != 0 && now < k.AskMono+rule.LeaseNanos || k.Content >= maxPacked {
			return false
		}
	}
	return true
}

func (b *Bucket) appendPackedTokens(p []byte) []byte {
	first := len(p)
	p = append(append(p, byte(b.Alg)), b.ID[:]...)
	p = binary.AppendUvarint(p, uint64(b.Span.Window()))
	tk := b.Tokens
	if tk == nil {
		return p
	}
	p[first] |= tokensHeld
	var levels []Level
	var out []Lease
	if tk.Loans != nil {
		levels, out = tk.Loans.Levels, tk.Loans.Out
	}
	flags := byte(min(len(levels), manyPeers)) << tokPeers
	if tk.Burst == tk.Limit {
		flags |= tokBurst
	}
	if tk.Highest == tk.Burst {
		flags |= tokHighest
	}
	if tk.Spent {
		p[first] |= tokensSpent
		if tk.SpentAt == tk.At && tk.SpentLimit == tk.Limit {
			flags |= tokSpentNow
		}
	}
	if tk.Generation != 0 {
		flags |= tokGeneration
	}
	if tk.Counted > 0 || tk.Inexact() {
		flags |= tokCounted
	}
	p = append(p, flags)
	if len(levels) >= manyPeers {
		p = binary.AppendUvarint(p, uint64(len(levels)))
	}
	p = binary.AppendUvarint(p, uint64(tk.Limit))
	if flags&tokBurst == 0 {
		p = binary.AppendUvarint(p, uint64(tk.Burst))
	}
	p = appendMilliunits(p, tk.Content)
	p = binary.AppendUvarint(p, uint64(tk.Frac))
	p = binary.AppendUvarint(p, uint64(tk.At))
	p = appendMissing(p, tk)
	p = appendMilliunits(p, tk.Filled)
	p = binary.AppendUvarint(p, uint64(tk.Birth))
	if flags&tokHighest == 0 {
		p = binary.AppendUvarint(p, uint64(tk.Highest))
	}
	if tk.Spent && flags&tokSpentNow == 0 {
		p = binary.AppendVarint(p, tk.At-tk.SpentAt)
		p = binary.AppendUvarint(p, uint64(tk.SpentLimit))
	}
	if flags&tokGeneration != 0 {
		p = binary.AppendUvarint(p, tk.Generation)
	}
	if flags&tokCounted != 0 {
		p = binary.AppendUvarint(p, uint64(tk.Counted))
		p = binary.AppendVarint(p, tk.At/wire.LevelNanos-tk.CountFrom/wire.LevelNanos)
	}
	if tk.Loans != nil && tk.Loans.FailedBorrows > 0 {
		p[first] |= tokensLost
		p = binary.AppendVarint(append(p, tk.Loans.FailedBorrows), tk.Loans.YieldTo-tk.At)
	}
	if len(out) > 0 {
		p[first] |= tokensLent
		p = binary.AppendUvarint(p, uint64(len(out)))
		for i := range out {
			p = appendLoan(p, &out[i], tk.At)
		}
	}
	before := rule.CeilDiv(tk.At, wire.LevelNanos)
	for i := range levels {
		p = appendLevel(p, &levels[i], before)
		before = levels[i].Heard / wire.LevelNanos
	}
	return p
}

// appendMissing appends tk.Missing, this node's capacity minus its tokens, to p. The capacity is usually the burst divided by the
// number of nodes, so it is enough to store that number. For up to 127 nodes this takes one byte: the number <<1, plus 1 if the
// capacity was rounded up. In all other cases, appendMissing appends a zero byte and the amount.
func appendMissing(p []byte, tk *Tokens) []byte {
	if n := tk.nodes(); n != 0 {
		roundedUp := tk.Content + tk.Missing - tk.Burst*rule.Unit/n
		return append(p, byte(n<<1|roundedUp))
	}
	return appendMilliunits(append(p, 0), tk.Missing)
}

// nodes infers the number of nodes from this node's capacity: a capacity of 25 with a burst of 100 gives 4. It returns 0 if no
// number up to 127 fits.
func (tk *Tokens) nodes() int64 {
	burst := tk.Burst * rule.Unit
	if capacity := tk.Content + tk.Missing; capacity > 0 {
		if n := (burst + capacity/2) / capacity; n > 0 && n <= 127 && uint64(capacity-burst/n) <= 1 {
			return n
		}
	}
	return 0
}

// missing decodes and returns this node's capacity minus its tokens. tk.Burst and tk.Content must already be decoded.
func (u *unpacker) missing(tk *Tokens) int64 {
	head := int64(u.byte())
	if head == 0 {
		return u.milliunits()
	}
	return tk.Burst*rule.Unit/(head>>1) + head&1 - tk.Content
}

func appendLoan(p []byte, o *Lease, at int64) []byte {
	p = appendMilliunits(p, o.Amount)
	p = binary.AppendVarint(p, o.End-at)
	p = binary.AppendUvarint(p, o.Inc)
	p = binary.AppendUvarint(p, o.Seq)
	return binary.AppendUvarint(p, uint64(o.Peer))
}

// appendLevel appends the packed form of a peer's report k to p. The report's arrival time is stored relative to the parameter
// before, which is in monotonic milliseconds.
func appendLevel(p []byte, k *Level, before int64) []byte {
	var flags byte
	if k.Seq != 0 || k.Inc != 0 {
		flags |= levelHeard
	}
	if k.ServedSeq != 0 || k.ServedInc != 0 {
		flags |= levelServed
		if k.ServedInc == k.Inc {
			flags |= levelServedInc
		}
	}
	if k.Denied != 0 {
		flags |= levelDenied
	}
	if k.Counted != 0 {
		flags |= levelCounted
	}
	p = append(p, flags|byte(min(k.Peer, manyPeers))<<levelPeer)
	if k.Peer >= manyPeers {
		p = binary.AppendUvarint(p, uint64(k.Peer))
	}
	if flags&levelHeard != 0 {
		p = appendMilliunits(p, k.Content)
		p = binary.AppendVarint(p, k.Heard/wire.LevelNanos-before)
		p = binary.AppendUvarint(p, k.Inc)
		p = binary.AppendUvarint(p, k.Seq)
	}
	if flags&levelServed != 0 {
		p = binary.AppendVarint(p, int64(k.Seq-k.ServedSeq))
		if flags&levelServedInc == 0 {
			p = binary.AppendUvarint(p, k.ServedInc)
		}
	}
	if flags&levelDenied != 0 {
		p = append(p, k.Denied)
	}
	if flags&levelCounted != 0 {
		p = binary.AppendUvarint(p, uint64(k.Counted))
		p = binary.AppendUvarint(p, uint64(k.Heard-k.CountFrom)/uint64(wire.LevelNanos))
	}
	return p
}

// unpackTokens decodes the fields of a token bucket that follow the ID and the window length. kind is the packed form's first
// byte.
func (b *Bucket) unpackTokens(u *unpacker, kind byte) {
	if kind&tokensHeld == 0 {
		return
	}
	tk := b.MakeTokens()
	flags := u.byte()
	peers := int(flags >> tokPeers)
	if peers == manyPeers {
		peers = int(u.uvarint())
	}
	tk.Limit = int64(u.uvarint())
	if tk.Burst = tk.Limit; flags&tokBurst == 0 {
		tk.Burst = int64(u.uvarint())
	}
	tk.Content = u.milliunits()
	tk.Frac, tk.At = int64(u.uvarint()), int64(u.uvarint())
	tk.Missing = u.missing(tk)
	tk.Filled = u.milliunits()
	tk.Birth = int64(u.uvarint())
	if tk.Highest = tk.Burst; flags&tokHighest == 0 {
		tk.Highest = int64(u.uvarint())
	}
	if tk.Spent = kind&tokensSpent != 0; tk.Spent {
		if tk.SpentAt, tk.SpentLimit = tk.At, tk.Limit; flags&tokSpentNow == 0 {
			tk.SpentAt -= u.varint()
			tk.SpentLimit = int64(u.uvarint())
		}
	}
	if flags&tokGeneration != 0 {
		tk.Generation = u.uvarint()
	}
	if tk.CountFrom = tk.At / wire.LevelNanos * wire.LevelNanos; flags&tokCounted != 0 {
		tk.Counted = int64(u.uvarint())
		tk.CountFrom -= u.varint() * wire.LevelNanos
	}
	if kind&tokensLost != 0 {
		loans := tk.EnsureLoans()
		loans.FailedBorrows, loans.YieldTo = u.byte(), tk.At+u.varint()
	}
	if kind&tokensLent != 0 {
		loans := tk.EnsureLoans()
		for range u.uvarint() {
			loans.Out = append(loans.Out, Lease{
				Amount: u.milliunits(), End: tk.At + u.varint(), Inc: u.uvarint(), Seq: u.uvarint(), Peer: uint16(u.uvarint()),
			})
		}
	}
	before := rule.CeilDiv(tk.At, wire.LevelNanos)
	for range peers {
		loans := tk.EnsureLoans()
		loans.Levels = append(loans.Levels, Level{})
		k := &loans.Levels[len(loans.Levels)-1]
		unpackLevel(u, k, before)
		before = k.Heard / wire.LevelNanos
	}
}

func unpackLevel(u *unpacker, k *Level, before int64) {
	flags := u.byte()
	if k.Peer = uint16(flags >> levelPeer); k.Peer == manyPeers {
		k.Peer = uint16(u.uvarint())
	}
	if flags&levelHeard != 0 {
		k.Content = u.milliunits()
		k.Heard = (before + u.varint()) * wire.LevelNanos
		k.Inc, k.Seq = u.uvarint(), u.uvarint()
	}
	if flags&levelServed != 0 {
		k.ServedSeq = k.Seq - uint64(u.varint())
		if k.ServedInc = k.Inc; flags&levelServedInc == 0 {
			k.ServedInc = u.uvarint()
		}
	}
	if flags&levelDenied != 0 {
		k.Denied = u.byte()
	}
	if flags&levelCounted != 0 {
		k.Counted = int64(u.uvarint())
		k.CountFrom = k.Heard - int64(u.uvarint())*wire.LevelNanos
	}
}
