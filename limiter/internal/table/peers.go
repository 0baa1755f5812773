package table

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

const (
	// AskAgainNanos is how long a node waits for a peer to answer a request for a loan. Then it asks again, preferably another
	// peer.
	AskAgainNanos = int64(5e6)
	// AheadShare is the smallest share, in units, for which a node borrows in advance, before requests have to wait. With smaller
	// shares, borrowing in advance does more harm than good.
	AheadShare = 64
	// AheadDivisor sets when a node borrows in advance: once less than 1/AheadDivisor of its share is left.
	AheadDivisor = 8
	// AheadNanos is the shortest time between two attempts to borrow in advance for one bucket.
	AheadNanos = int64(10e6)
	// PollNanos is the shortest time between two requests for a loan to one peer, if that peer has reported nothing to lend.
	PollNanos = int64(1e6)
	// StaleNanos is the assumed age of the counters that a peer last reported. The peer may have spent more during that time.
	StaleNanos = int64(20e6)
	// MaxDenied caps the count of a peer's denials in a row. The pause after a denial is shifted left by that count, and must not
	// overflow.
	MaxDenied = 8
)

// AcceptSender checks a packet's sender, and returns its index in tb.Peers. It records that the peer is alive, its incarnation and
// its clock's offset, and sets tb.Restarted after a restart. The parameter "from" is the sender's name according to the transport.
// The parameter "receiver" is the hashed name of the node that the packet is for. Pass tb.SelfHash if the packet names none.
//
// The result is false for a foreign packet: its header and the transport name different senders, or it is not addressed to this
// node. Both can happen after a network address has passed to another node. It is also false if the sender is this node, or does
// not fit into tb.Peers.
func (tb *Table) AcceptSender(t rule.Instant, from string, h wire.Header, receiver uint64) (uint16, bool) {
	p, ok := tb.Peers.Add(from)
	if !ok || from == tb.Self || tb.Peers.At(p).Hash != h.Sender || receiver != tb.SelfHash {
		tb.Foreign.Add(1)
		return 0, false
	}
	newProcess := h.Inc > tb.Peers.At(p).Inc.Load()
	eitherRestarted := h.Inc > 1 || tb.RanBefore
	if newProcess && eitherRestarted {
		tb.Restarted.Store(true)
	}
	tb.Peers.At(p).NoteHeard(h.Inc, h.Clock-t.Millis, t.Mono)
	return p, true
}

// ObtainRemote returns the bucket that a peer's packet refers to, and creates it if necessary. If the bucket has no limit yet, it
// gets the given limit. ObtainRemote returns nil if the shard is closed or nearly full, or if the bucket does not match the
// packet's rule.
func (tb *Table) ObtainRemote(sh *Shard, name *wire.BucketName, limit int64, t rule.Instant) *Bucket {
	if sh.Closed {
		return nil
	}
	tb.Advance(sh, t.Millis)
	b := tb.Obtain(sh, &name.ID, name.Rule, name.Tenant, true)
	if b == nil || !b.Is(&name.Rule) {
		return nil
	}
	if b.Limit == 0 {
		b.Limit = limit
	}
	return b
}

// OutranksAsker reports whether this node's waiting requests for b take priority over a peer's request for a loan. The parameter
// asker is the hash of that peer's name. If two nodes each need the other's units, one must give way, or neither could admit its
// request. Both nodes compute the same winner from the hashes.
func (tb *Table) OutranksAsker(b *Bucket, asker uint64) bool {
	low := rule.LowHash(&b.ID)
	return b.Ask.Waiting > 0 && rule.Mix64(low^tb.SelfHash) < rule.Mix64(low^asker)
}

// Absent reports whether the peer is missing from the newest roster and has sent nothing for roster.AliveNanos. v must have a roster.
func (tb *Table) Absent(v *roster.View, peer uint16, t rule.Instant) bool {
	heard := tb.Peers.At(peer).HeardAt.Load()
	silent := heard == 0 || t.Mono-heard > roster.AliveNanos
	return silent && v.Rosters[len(v.Rosters)-1].Position(peer) < 0
}

// Header returns the header for a new packet of the given kind. Each call takes a new sequence number.
func (tb *Table) Header(kind uint8, t rule.Instant) wire.Header {
	return wire.Header{Kind: kind, Sender: tb.SelfHash, Inc: tb.Inc, Seq: tb.Seq.Add(1), Clock: t.Millis}
}
