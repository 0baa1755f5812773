package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// MaxDirectPeers is the largest number of peers to which a node sends its updates directly. In larger clusters, package ledger
// relays the updates.
//
// For relaying, the roster of N nodes is divided into segments of about √N nodes. A node sends its updates to the nodes of its
// own segment, and to one relay in every other segment. It picks a different relay each time. The relay forwards the updates
// within its segment. So a node sends about 2·√N packets per interval instead of N, each packet carries the updates of many
// nodes, and no update reaches a node twice. If an update is lost, the bucket's next change makes up for it.
//
// Each group of updates names the node and the process that made it, and has a sequence number, so the order of arrival does not
// matter. While the roster changes, an update may be missed or arrive twice, which is harmless. Segments are used because
// randomly chosen relays would have to deliver each update several times to reach all nodes. TestLedger_Scale_Long and
// TestRelay_BytesGrowLinearly_Long measure the traffic of up to 200 nodes.
const MaxDirectPeers = 16

// Receive processes a packet about a lease, spilled refill or a clock. The parameter from is the sender's node ID, h is the
// packet's header, and r holds the rest of the packet. Receive reports false if the packet has another type or is malformed.
func (bs *Buckets) Receive(t rule.Instant, from string, h wire.Header, r wire.Reader, out *wire.Outbox) bool {
	switch h.Kind {
	case wire.TypeLeaseAsk:
		m := r.LeaseAsk()
		if !r.Done() {
			return false
		}
		p, ok := bs.AcceptSender(t, from, h, m.Receiver)
		if ok {
			bs.onLeaseAsk(t, p, h, &m, out)
		}
	case wire.TypeLeaseAnswer:
		m := r.LeaseAnswer()
		if !r.Done() {
			return false
		}
		p, ok := bs.AcceptSender(t, from, h, m.Receiver)
		if ok {
			bs.onLeaseAnswer(t, p, h, &m, out)
		}
	case wire.TypeLeaseEnd:
		m := r.LeaseEnd()
		if !r.Done() {
			return false
		}
		p, ok := bs.AcceptSender(t, from, h, m.Receiver)
		if ok {
			bs.onLeaseEnd(t, p, h, &m)
		}
	case wire.TypeRefill:
		var entries [wire.MaxRefillEntries]wire.RefillEntry
		m := r.Refill(&entries)
		if !r.Done() {
			return false
		}
		p, ok := bs.AcceptSender(t, from, h, m.Receiver)
		if ok {
			bs.onRefill(t, p, h, &m, out)
		}
	case wire.TypeClock:
		m := r.Clock()
		if !r.Done() {
			return false
		}
		p, ok := bs.AcceptSender(t, from, h, m.Receiver)
		if ok {
			bs.onClock(t, p, h, &m, out)
		}
	default:
		return false
	}
	return true
}

// Merge stores a peer's update e about one token bucket, unless a newer update is already known. g is the header that the peer
// sent with the update, and mono is the peer's monotonic clock at the time of sending.
func (bs *Buckets) Merge(t rule.Instant, from uint16, g wire.Header, mono int64, e *wire.PeerTokens) {
	sh := &bs.Shards[rule.ShardOf(&e.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	ps := bs.Governing(bs.View.Load(), t)
	if sh.Closed || ps == nil {
		return
	}
	defer bs.Trim(sh, t.Mono)
	defer bs.PackNewest(sh, t.Mono)
	b := bs.obtainNamed(sh, &e.TokenName)
	if b == nil || !b.Is(&e.Rule) {
		return
	}
	if b.Tokens == nil {
		bs.refill(b, ps, &e.Rule, t.Mono)
	}
	k := EnsurePeer(b.Tokens.EnsureLoans(), from)
	content := convertReport(b, ps.Roster(), from, e.Content, e.Rule.Burst, b.Tokens.Burst)
	newer := k.Merge(content, g.Inc, g.Seq, max(t.Mono, b.Tokens.At))
	if newer {
		bs.mergeCount(b, k, &e.Rule, e.Counted, e.Age, mono)
		bs.watch(b, ps, max(t.Mono, b.Tokens.At))
	}
}

// Encode appends this node's gossip update about b to the packet p. The update says how many tokens the node holds and, for the
// auditor, how many units it has admitted. The caller must leave space in p for one update. So the result, which says whether the
// update fitted, is always true.
func (bs *Buckets) Encode(_ *table.Shard, _ *roster.View, b *table.Bucket, t rule.Instant, p *table.UpdatePacket) bool {
	if b.Tokens == nil {
		return true
	}
	if p.Count == 0 {
		bs.BeginPacket(p, t)
	}
	name := withTenant(tokenName(b), b)
	var unclaimed int64
	if ps := bs.Governing(bs.View.Load(), t); ps != nil {
		bs.refill(b, ps, &name.Rule, t.Mono) // The bucket has gained tokens while the update was queued.
		bs.watch(b, ps, b.Tokens.At)
		unclaimed = bs.unclaimedWhole(b, ps)
	}
	e := wire.PeerTokens{TokenName: name, Content: b.Tokens.Content + unclaimed}
	if tk := b.Tokens; !tk.Inexact() && tk.Counted > 0 {
		e.Counted = tk.Counted
		e.Age = countAge(tk, t.Mono)
	}
	p.Buf = wire.AppendPeerTokens(p.Buf, &e)
	p.Count++
	p.Buf[p.Lead] = p.Count
	return true
}

// markDirty queues b for the next gossip update. Overflow buckets are never gossiped.
func markDirty(sh *table.Shard, b *table.Bucket) {
	sh.MarkDirtyNormal(b)
}

// tokenName returns the ID and the rule that identify b in packets.
func tokenName(b *table.Bucket) wire.TokenName {
	return wire.TokenName{
		ID:   b.ID,
		Rule: rule.Rule{Limit: b.Tokens.Limit, Window: b.Span.Window(), Algorithm: rule.TokenBucket, Burst: b.Tokens.Burst},
	}
}
