package table

import (
	"encoding/binary"

	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// The packed form of token buckets, in the terms of packed.go. Nothing of them is recorded, so the name is always there.
//
//	bucket    algorithm | tokensLost | tokensHeld | tokensSpent | tokensLent (1 byte) · name (16) · window length in seconds; without
//	          tokensHeld that is all · flags | number of peers known<<5 (1), the latter in full if 7 or more · limit · burst ·
//	          content · frac · at · room (appendMissing) · filled · birth · highest, spentAt, spentLimit, generation, what is counted and
//	          since when, losses and yieldTo after at as far as the flags want them · loans to others · peers
//	loan      units · end after at · incarnation · sequence · peer
//	peer      flags | its number<<5 (1), the latter in full if 7 or more · content, milliseconds from the one before, incarnation, sequence if it was heard ·
//	          sequence and incarnation of its ask that was served last, if any · denials · what it counts, and since when
//
// Loans that this node took are not packed: they are returned in the next interval.
const (
	tokensLost  = 0x08
	tokensHeld  = 0x20
	tokensSpent = 0x40
	tokensLent  = 0x80

	tokBurst      = 1 << 0 // the burst is the limit
	tokHighest    = 1 << 1 // the highest burst is the present one
	tokSpentNow   = 1 << 2 // SpentAt is at, SpentLimit is the limit
	tokGeneration = 1 << 3
	tokCounted    = 1 << 4 // something is counted, or not before CountFrom
	tokPeers      = 5
	manyPeers     = 7

	levelHeard     = 1 << 0
	levelServed    = 1 << 1
	levelServedInc = 1 << 2 // the incarnation that was served is the one that was heard
	levelDenied    = 1 << 3
	levelCounted   = 1 << 4
	levelPeer      = 5
)

// MakeTokens gives b an empty token bucket, in memory that it used before if there is some.
func (b *Bucket) MakeTokens() *Tokens {
	tk := b.Spare
	if tk == nil {
		tk = &Tokens{}
	}
	tr := tk.Loans
	if tr != nil {
		*tr = TokenLoans{In: tr.In[:0], Out: tr.Out[:0], Levels: tr.Levels[:0]}
	}
	*tk = Tokens{Loans: tr}
	b.Tokens, b.Spare = tk, nil
	return tk
}

// TokenMemory is what b has to make a token bucket of.
func (b *Bucket) TokenMemory() *Tokens {
	if b.Tokens != nil {
		return b.Tokens
	}
	return b.Spare
}

// tokensPackable is packable for a token bucket. An ask too old for its answer to count is dropped.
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
	if tk.Loans != nil && tk.Loans.Lost > 0 {
		p[first] |= tokensLost
		p = binary.AppendVarint(append(p, tk.Loans.Lost), tk.Loans.YieldTo-tk.At)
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

// appendMissing names what part of the burst content and room are together, if that is what one of up to 127 nodes has.
func appendMissing(p []byte, tk *Tokens) []byte {
	if n := tk.nodes(); n != 0 {
		more := tk.Content + tk.Missing - tk.Burst*rule.Unit/n
		return append(p, byte(n<<1|more))
	}
	return appendMilliunits(append(p, 0), tk.Missing)
}

// nodes returns the number of nodes among which the burst is split, judging by content and room, or 0 if no number fits.
func (tk *Tokens) nodes() int64 {
	full := tk.Burst * rule.Unit
	if most := tk.Content + tk.Missing; most > 0 {
		if n := (full + most/2) / most; n > 0 && n <= 127 && uint64(most-full/n) <= 1 {
			return n
		}
	}
	return 0
}

func (u *unpacker) missing(tk *Tokens) int64 {
	part := int64(u.byte())
	if part == 0 {
		return u.milliunits()
	}
	return tk.Burst*rule.Unit/(part>>1) + part&1 - tk.Content
}

func appendLoan(p []byte, o *Lease, at int64) []byte {
	p = appendMilliunits(p, o.Units)
	p = binary.AppendVarint(p, o.End-at)
	p = binary.AppendUvarint(p, o.Inc)
	p = binary.AppendUvarint(p, o.Seq)
	return binary.AppendUvarint(p, uint64(o.Peer))
}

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

// unpackTokens reads what follows the name and the window's length.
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
		tr := tk.EnsureLoans()
		tr.Lost, tr.YieldTo = u.byte(), tk.At+u.varint()
	}
	if kind&tokensLent != 0 {
		tr := tk.EnsureLoans()
		for range u.uvarint() {
			tr.Out = append(tr.Out, Lease{Units: u.milliunits(), End: tk.At + u.varint(), Inc: u.uvarint(), Seq: u.uvarint(), Peer: uint16(u.uvarint())})
		}
	}
	before := rule.CeilDiv(tk.At, wire.LevelNanos)
	for range peers {
		tr := tk.EnsureLoans()
		tr.Levels = append(tr.Levels, Level{})
		k := &tr.Levels[len(tr.Levels)-1]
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
