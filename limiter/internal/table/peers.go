package table

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

const (
	// AskAgainNanos is how long an answer is awaited before the ask is repeated, to another peer if there is one.
	AskAgainNanos = int64(5e6)
	// A share of at least AheadShare is asked for ahead of need once less than 1/AheadDivisor of it is left; with smaller
	// shares that does more harm than good. AheadNanos is the pause between two such asks.
	AheadShare, AheadDivisor = 64, 8
	AheadNanos               = int64(10e6)
	// PollNanos is the least time between two asks to a peer that is believed to have nothing.
	PollNanos = int64(1e6)
)

// Sender returns the peer that sent a packet. It checks the sender and the receiver that the packet names, because an address
// may have passed to another node.
func (tb *Table) Sender(t rule.Instant, from string, h wire.Header, receiver uint64) (uint16, bool) {
	p, ok := tb.Peers.Add(from)
	if !ok || from == tb.Self || tb.Peers.At(p).Hash != h.Sender || receiver != tb.SelfHash {
		tb.Foreign.Add(1)
		return 0, false
	}
	if h.Inc > tb.Peers.At(p).Inc.Load() && (h.Inc > 1 || tb.RanBefore) {
		tb.Restarted.Store(true)
	}
	tb.Peers.At(p).NoteHeard(h.Inc, h.Clock-t.Millis, t.Mono)
	return p, true
}

// ObtainRemote finds or makes the bucket that a peer names; nil if there is no room for it.
func (tb *Table) ObtainRemote(sh *Shard, name *wire.BucketName, limit int64, t rule.Instant) *Bucket {
	if sh.Closed {
		return nil
	}
	tb.Advance(sh, t.Millis)
	b := tb.Obtain(sh, &name.ID, name.Rule, true)
	if b == nil || !b.Is(&name.Rule) {
		return nil
	}
	if b.Limit == 0 {
		b.Limit = limit
	}
	return b
}

// OutranksAsker reports whether this node holds on to a rest that its own waiting requests need more of: of two nodes that would
// each have to gather both rests, one must win.
func (tb *Table) OutranksAsker(b *Bucket, asker uint64) bool {
	low := rule.LowHash(&b.ID)
	return b.Ask.Waiting > 0 && rule.Mix64(low^tb.SelfHash) < rule.Mix64(low^asker)
}

// Absent reports whether the roster has given a peer up, and it is silent.
func (tb *Table) Absent(v *roster.View, peer uint16, t rule.Instant) bool {
	heard := tb.Peers.At(peer).HeardAt.Load()
	return (heard == 0 || t.Mono-heard > roster.AliveNanos) && v.Rosters[len(v.Rosters)-1].Position(peer) < 0
}

// StaleNanos is how far what is known of others is behind: what they have spent since is not there.
const StaleNanos = int64(20e6)

func (tb *Table) Header(kind uint8, t rule.Instant) wire.Header {
	return wire.Header{Kind: kind, Sender: tb.SelfHash, Inc: tb.Inc, Seq: tb.Seq.Add(1), Clock: t.Millis}
}
