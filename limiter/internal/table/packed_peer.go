package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// Every node gets an update for nearly every check in the cluster, and most updates are for packed buckets. This file replaces
// one peer's bytes in a packed bucket. The other counters stay encoded until a request, an ask or the sweep needs them.

// PackedPeer is one peer's place in a packed bucket. It is valid until the shard changes.
type PackedPeer struct {
	entry *Entry
	limit int64
	sizes packedSizes
	known bool // true if the bucket has a state for the peer already

	// These are the bytes that stay: before the sizes, from the sizes to the peer, and after the start of the next peer.
	front, middle, back []byte
	// before is the number of the subwindow on which the peer's encoding builds.
	before int64
	// next is the start of the next peer, whose encoding builds on this peer's subwindow. It is unused if back is empty.
	next peerStart
}

// OpenPeer finds the place of the peer k.Peer in the packed window bucket with this name. If the bucket has a state for the
// peer, OpenPeer decodes it into k, whose counts must be zero.
//
// It returns false if the caller must use ObtainRemote: if the bucket is not packed, or if it should learn its tenant or its
// limit from the update.
func (sh *Shard) OpenPeer(name *wire.BucketName, at *PackedPeer, k *PeerState) bool {
	if sh.Closed {
		return false
	}
	at.entry = sh.Lookup(&name.ID)
	if at.entry == nil || *at.entry&EntryUnpacked != 0 {
		return false
	}
	p := sh.Arena.Bytes(*at.entry & entryAt)
	u := unpacker{p}
	alg, span, main := u.name(sh.Records)
	sameRule := alg == name.Rule.Algorithm && span == rule.SpanOf(name.Rule.Window)
	if !sameRule || alg == rule.TokenBucket {
		return false
	}
	at.limit = int64(u.uvarint())
	learnsTenant := name.Tenant != 0 && sh.Records.packedTenant(p) == 0
	if at.limit == 0 || learnsTenant {
		return false
	}
	sh.updated.add(&name.ID)
	at.front = u.since(p)
	at.sizes = u.sizes()
	middle := u.p
	for range at.sizes.furtherSlots {
		u.uvarint()
	}
	var n int64
	for range at.sizes.subwindows {
		var w Subwindow
		for range u.subwindow(&w, main, n) {
			u.transfer()
		}
		n = w.N
	}
	if p[0]&packedStamps != 0 {
		u.stamps()
	}
	at.middle = u.since(middle)
	at.before = n
	var back []byte
	for range at.sizes.peers {
		start := u.peerStart(n)
		n = start.n
		switch {
		case start.peer < k.Peer:
			u.skipPeerState(start)
			at.middle = u.since(middle)
			at.before = n
		case start.peer == k.Peer:
			u.peerState(k, start, at.limit)
			at.known = true
		default:
			if back == nil {
				at.next = start
				back = u.p
			}
			u.skipPeerState(start)
			at.back = u.since(back)
		}
	}
	return true
}

// SavePeer stores k at the place that OpenPeer found. If the arena has no space, it returns false and changes nothing.
func (sh *Shard) SavePeer(at *PackedPeer, k *PeerState) bool {
	sizes := at.sizes
	if !at.known {
		sizes.peers++
	}
	p := append(sh.Buf[:0], at.front...)
	p = append(appendSizes(p, sizes), at.middle...)
	p = appendPeerState(p, k, at.limit, at.before)
	if len(at.back) > 0 {
		p = append(appendPeerStart(p, at.next, k.N), at.back...)
	}
	if parts := limitParts(sizes.peers); parts != limitParts(at.sizes.peers) || !withinPart(&k.Counters, parts) {
		p[0] &^= packedCanWait // the sweep sets it again if it can
	}
	sh.Buf = p
	to := sh.Arena.Replace(*at.entry&entryAt, p)
	if to == 0 {
		return false
	}
	*at.entry = *at.entry&entryTag | to
	return true
}

// since returns the bytes that u has read since u.p was equal to earlier.
func (u *unpacker) since(earlier []byte) []byte { return earlier[:len(earlier)-len(u.p)] }

// skipPeerState skips the bytes that unpacker.peerState would decode.
func (u *unpacker) skipPeerState(start peerStart) {
	if start.flags&peerLimit != 0 {
		u.uvarint()
	}
	if start.flags&peerDenied != 0 {
		u.byte()
		u.varint()
	}
	r := wire.Reader{B: u.p}
	r.SkipVarints(2) // the incarnation and the sequence number
	r.SkipCounts()
	u.p = r.B
	if start.flags&peerDense != 0 {
		width, ages := u.denseShape()
		u.p = u.p[(width*ages+7)/8:]
	}
}
