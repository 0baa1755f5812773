package table

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// An idle token bucket is packed: it is serialized into a few bytes to save memory. The format follows. "·" separates fields, "|"
// combines bits, and a number in parentheses is a size in bytes. Other integers are varints (see packed.go). Capitalized names
// are fields of the structs Tokens, TokenLoans, Lease and PeerTokens, which tokens.go explains. Unlike a window, a token bucket has no
// slot in the records file that could supply its ID, so the ID is always stored.
//
//	bucket  algorithm | packedCanWait | tokensHeld | tokensSpent | tokensLoans | packedOwn (1) · ID (16) ·
//	        with packedOwn: the tenant (4) · window length in seconds ·
//	        all further fields only with tokensHeld:
//	        flags | number of peers <<5 (1) · if there are 7 or more peers: their number ·
//	        Limit · without tokBurst: Burst · Content · Frac · At · Missing (see appendMissing) · Filled · Birth ·
//	        if Missing is 0: Spilled, or 0 if the spill has ended ·
//	        without tokHighest: Highest · with tokensSpent but without tokSpentNow: At − SpentAt and SpentLimit ·
//	        with tokGeneration: Generation · with tokCounted: Counted and At − CountFrom in milliseconds ·
//	        with tokensLoans: FailedBorrows (1), after a failed borrow YieldTo − At, number of leases given out, and each lease ·
//	        always: each peer
//	lease   Amount · End − At · incarnation · sequence number · peer
//	peer    flags | peer <<5 (1) · if the peer's number is 7 or more: that number ·
//	        with reportHeard: Content · Heard, in milliseconds after the previous peer's Heard or after At · Inc · Seq ·
//	        with reportServed: Seq − ServedSeq · ServedInc, unless reportServedInc is set ·
//	        with reportDenied: Denied (1) ·
//	        with reportCounted: Counted · Heard − CountFrom in milliseconds
//
// The format has no place for leases that this node has borrowed, because the node returns them in the next gossip interval.

// The first byte of a packed (serialized) token bucket holds the algorithm's number, packedOwn, packedCanWait and these flags.
const (
	tokensHeld  = 0x20 // The bucket has a token state (Bucket.Tokens is not nil).
	tokensSpent = 0x40 // The bucket may not be full again since it last spent or lent (Tokens.Spent is true).
	tokensLoans = 0x80 // The node has lent tokens to peers, or its last attempt to borrow failed.
)

// These constants describe the flag byte that follows the window length in a packed token bucket.
const (
	tokBurst      = 1 << 0 // The burst equals the limit, so Tokens.Burst is omitted.
	tokHighest    = 1 << 1 // The highest recent burst is the current one, so Tokens.Highest is omitted.
	tokSpentNow   = 1 << 2 // Tokens.SpentAt and Tokens.SpentLimit are omitted, because they equal Tokens.At and Tokens.Limit.
	tokGeneration = 1 << 3 // The bucket was emptied after a reset (Tokens.Generation is not 0).
	tokCounted    = 1 << 4 // The count of admissions for the auditor (Tokens.Counted) is stored: it is not 0, or is suspended.
	tokPeers      = 5      // The number of peers is stored above the flags, shifted left by this many bits.
	manyPeers     = 7      // Three bits hold a number of peers or a peer's number. 7 means that it follows as a varint.
)

// These constants describe the first byte of a packed PeerTokens (a peer's report on a token bucket).
const (
	reportHeard     = 1 << 0 // The peer has reported its tokens.
	reportServed    = 1 << 1 // This node has answered a request for a lease from the peer.
	reportServedInc = 1 << 2 // One process of the peer sent both its report and its request, so PeerTokens.ServedInc is omitted.
	reportDenied    = 1 << 3 // The peer denied the last request for a lease (PeerTokens.Denied is not 0).
	reportCounted   = 1 << 4 // The peer has reported admissions for the auditor (PeerTokens.Counted is not 0).
	reportPeer      = 5      // The peer's number is stored above the flags, shifted left by this many bits.
)

// MakeTokens sets b.Tokens to an empty state and returns it. To save an allocation, it reuses the struct in b.Spare, if any.
func (b *Bucket) MakeTokens() *Tokens {
	tk := b.Spare
	if tk == nil {
		tk = &Tokens{}
	}
	loans := tk.Loans
	if loans != nil {
		*loans = TokenLoans{In: loans.In[:0], Out: loans.Out[:0], Peers: loans.Peers[:0]}
	}
	*tk = Tokens{Loans: loans}
	b.Tokens = tk
	b.Spare = nil
	return tk
}

// TokenMemory returns the Tokens struct that b has allocated: b.Tokens if it is in use, otherwise b.Spare, which may be nil.
func (b *Bucket) TokenMemory() *Tokens {
	if b.Tokens != nil {
		return b.Tokens
	}
	return b.Spare
}

// tokensPackable is Packable for a token bucket. Packing drops PeerTokens.Replaced, PeerTokens.ClaimedAt, expired asks and
// a spill that has ended. That can waste tokens, but creates none. A recent claim prevents packing, because its answer needs ClaimedAt.
//
// An unanswered ask prevents packing only for a lease's duration, because this node could not spend a later lease. If such a lease
// arrives after packing, the node ignores it instead of returning it, so the donor loses those tokens.
func (b *Bucket) tokensPackable(mono int64) bool {
	tk := b.Tokens
	if tk == nil {
		return true
	}
	if tk.Due != 0 {
		return false // The format has no place for Due. This is a precaution: only overflow buckets have it, and none is packed.
	}
	if !inPackedRange(tk.Content, tk.Missing, tk.Filled, tk.Frac) {
		return false
	}
	if tk.Loans == nil {
		return true
	}
	if len(tk.Loans.In) > 0 || tk.Loans.InBorrowers {
		return false
	}
	leaseNow := max(mono, tk.At) // Leases and AskMono use the bucket's time, which can be ahead of mono. BackoffUntil does not.
	for i := range tk.Loans.Peers {
		k := &tk.Loans.Peers[i]
		awaitsAnswer := k.AskSeq != 0 && leaseNow < k.AskMono+rule.LeaseNanos
		outOfRange := k.Content >= maxPacked // packets cannot report a negative content
		awaitsRefill := k.ClaimedAt != 0 && mono-tk.At < StaleNanos
		if k.BackoffUntil > mono || awaitsAnswer || awaitsRefill || outOfRange {
			return false
		}
	}
	return true
}

func (b *Bucket) appendPackedTokens(p []byte) []byte {
	first := len(p)
	p = b.appendName(p)
	p[first] |= rule.Bit(b.CanWait()) * packedCanWait
	tk := b.Tokens
	if tk == nil {
		return p
	}
	p[first] |= tokensHeld
	var reports []PeerTokens
	var out []Lease
	var failedBorrows uint8
	if tk.Loans != nil {
		reports = tk.Loans.Peers
		out = tk.Loans.Out
		failedBorrows = tk.Loans.FailedBorrows
	}
	flags := byte(min(len(reports), manyPeers)) << tokPeers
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
	if len(reports) >= manyPeers {
		p = binary.AppendUvarint(p, uint64(len(reports)))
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
	if tk.Missing == 0 {
		p = binary.AppendUvarint(p, uint64(tk.Spilled)*uint64(rule.Bit(tk.SpillEnded == 0)))
	}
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
		p = binary.AppendVarint(p, tk.At/wire.TickNanos-tk.CountFrom/wire.TickNanos)
	}
	if failedBorrows > 0 || len(out) > 0 {
		p[first] |= tokensLoans
		p = append(p, failedBorrows)
		if failedBorrows > 0 {
			p = binary.AppendVarint(p, tk.Loans.YieldTo-tk.At)
		}
		p = binary.AppendUvarint(p, uint64(len(out)))
		for i := range out {
			p = appendLoan(p, &out[i], tk.At)
		}
	}
	before := rule.CeilDiv(tk.At, wire.TickNanos)
	for i := range reports {
		p = appendPeerTokens(p, &reports[i], before)
		before = reports[i].Heard / wire.TickNanos
	}
	return p
}

// appendMissing appends tk.Missing to p. That field is the amount of tokens that this node's portion of the bucket lacks to be
// full. It can be computed from the portion's capacity, which is usually the burst divided by the number of nodes. So for up to
// 127 nodes, one byte is enough: the number of nodes <<1, plus 1 if the division was rounded up. In all other cases,
// appendMissing appends a zero byte and then the amount.
func appendMissing(p []byte, tk *Tokens) []byte {
	if n := tk.nodes(); n != 0 {
		roundedUp := tk.Content + tk.Missing - tk.Burst*rule.Unit/n
		return append(p, byte(n<<1|roundedUp))
	}
	return appendMilliunits(append(p, 0), tk.Missing)
}

// nodes infers how many nodes divide the burst. If this node can hold 25 tokens of a burst of 100, the result is 4. The result is
// 0 if no number up to 127 fits.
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

// appendPeerTokens serializes k, a peer's report on its tokens, and appends it to p. The report's arrival time is stored as an offset
// from a base time. The parameter before is that base, in monotonic milliseconds.
func appendPeerTokens(p []byte, k *PeerTokens, before int64) []byte {
	var flags byte
	if k.Seq != 0 || k.Inc != 0 {
		flags |= reportHeard
	}
	if k.ServedSeq != 0 || k.ServedInc != 0 {
		flags |= reportServed
		if k.ServedInc == k.Inc {
			flags |= reportServedInc
		}
	}
	if k.Denied != 0 {
		flags |= reportDenied
	}
	if k.Counted != 0 {
		flags |= reportCounted
	}
	p = append(p, flags|byte(min(k.Peer, manyPeers))<<reportPeer)
	if k.Peer >= manyPeers {
		p = binary.AppendUvarint(p, uint64(k.Peer))
	}
	if flags&reportHeard != 0 {
		p = appendMilliunits(p, k.Content)
		p = binary.AppendVarint(p, k.Heard/wire.TickNanos-before)
		p = binary.AppendUvarint(p, k.Inc)
		p = binary.AppendUvarint(p, k.Seq)
	}
	if flags&reportServed != 0 {
		p = binary.AppendVarint(p, int64(k.Seq-k.ServedSeq))
		if flags&reportServedInc == 0 {
			p = binary.AppendUvarint(p, k.ServedInc)
		}
	}
	if flags&reportDenied != 0 {
		p = append(p, k.Denied)
	}
	if flags&reportCounted != 0 {
		p = binary.AppendUvarint(p, uint64(k.Counted))
		p = binary.AppendUvarint(p, uint64(k.Heard-k.CountFrom)/uint64(wire.TickNanos))
	}
	return p
}

// unpackTokens decodes a serialized token bucket into b. The caller has already read the ID, the window length and the first
// byte, which it passes as the parameter kind.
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
	tk.Burst = tk.Limit
	if flags&tokBurst == 0 {
		tk.Burst = int64(u.uvarint())
	}
	tk.Content = u.milliunits()
	tk.Frac = int64(u.uvarint())
	tk.At = int64(u.uvarint())
	tk.Missing = u.missing(tk)
	tk.Filled = u.milliunits()
	tk.Birth = int64(u.uvarint())
	if tk.Missing == 0 {
		tk.Spilled = int64(u.uvarint())
	}
	tk.Highest = tk.Burst
	if flags&tokHighest == 0 {
		tk.Highest = int64(u.uvarint())
	}
	tk.Spent = kind&tokensSpent != 0
	if tk.Spent {
		tk.SpentAt = tk.At
		tk.SpentLimit = tk.Limit
		if flags&tokSpentNow == 0 {
			tk.SpentAt -= u.varint()
			tk.SpentLimit = int64(u.uvarint())
		}
	}
	if flags&tokGeneration != 0 {
		tk.Generation = u.uvarint()
	}
	tk.CountFrom = tk.At / wire.TickNanos * wire.TickNanos
	if flags&tokCounted != 0 {
		tk.Counted = int64(u.uvarint())
		tk.CountFrom -= u.varint() * wire.TickNanos
	}
	if kind&tokensLoans != 0 {
		loans := tk.EnsureLoans()
		loans.FailedBorrows = u.byte()
		if loans.FailedBorrows > 0 {
			loans.YieldTo = tk.At + u.varint()
		}
		for range u.uvarint() {
			loans.Out = append(loans.Out, Lease{
				Amount: u.milliunits(), End: tk.At + u.varint(), Inc: u.uvarint(), Seq: u.uvarint(), Peer: uint16(u.uvarint()),
			})
		}
	}
	before := rule.CeilDiv(tk.At, wire.TickNanos)
	for range peers {
		loans := tk.EnsureLoans()
		loans.Peers = append(loans.Peers, PeerTokens{})
		k := &loans.Peers[len(loans.Peers)-1]
		unpackPeerTokens(u, k, before)
		before = k.Heard / wire.TickNanos
	}
}

func unpackPeerTokens(u *unpacker, k *PeerTokens, before int64) {
	flags := u.byte()
	k.Peer = uint16(flags >> reportPeer)
	if k.Peer == manyPeers {
		k.Peer = uint16(u.uvarint())
	}
	if flags&reportHeard != 0 {
		k.Content = u.milliunits()
		k.Heard = (before + u.varint()) * wire.TickNanos
		k.Inc = u.uvarint()
		k.Seq = u.uvarint()
	}
	if flags&reportServed != 0 {
		k.ServedSeq = k.Seq - uint64(u.varint())
		k.ServedInc = k.Inc
		if flags&reportServedInc == 0 {
			k.ServedInc = u.uvarint()
		}
	}
	if flags&reportDenied != 0 {
		k.Denied = u.byte()
	}
	if flags&reportCounted != 0 {
		k.Counted = int64(u.uvarint())
		k.CountFrom = k.Heard - int64(u.uvarint())*wire.TickNanos
	}
}
