package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Receive processes a packet about token buckets. It reports whether it was one, and well-formed.
func (bs *Buckets) Receive(t rule.Instant, from string, h wire.Header, r wire.Reader, out *wire.Outbox) bool {
	switch h.Kind {
	case wire.TypeLeaseAsk:
		m := r.LeaseAsk()
		if !r.Done() {
			return false
		}
		if p, ok := bs.Sender(t, from, h, m.Receiver); ok {
			bs.onLeaseAsk(t, p, h, &m, out)
		}
	case wire.TypeLeaseAnswer:
		m := r.LeaseAnswer()
		if !r.Done() {
			return false
		}
		if p, ok := bs.Sender(t, from, h, m.Receiver); ok {
			bs.onLeaseAnswer(t, p, h, &m, out)
		}
	case wire.TypeLeaseEnd:
		m := r.LeaseEnd()
		if !r.Done() {
			return false
		}
		if p, ok := bs.Sender(t, from, h, m.Receiver); ok {
			bs.onLeaseEnd(t, p, h, &m)
		}
	case wire.TypeClock:
		m := r.Clock()
		if !r.Done() {
			return false
		}
		if p, ok := bs.Sender(t, from, h, m.Receiver); ok {
			bs.onClock(t, p, h, &m, out)
		}
	default:
		return false
	}
	return true
}

func (bs *Buckets) Merge(t rule.Instant, from uint16, g wire.Header, mono int64, e *wire.LevelEntry) {
	sh := &bs.Shards[rule.ShardOf(&e.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	ps := bs.Governing(bs.View.Load(), t)
	if sh.Closed || ps == nil {
		return
	}
	defer bs.Trim(sh, t.Mono)
	b := bs.Obtain(sh, &e.ID, e.Rule, true)
	if b == nil || !b.Is(&e.Rule) {
		return
	}
	if b.Tokens == nil {
		bs.refill(b, ps, &e.Rule, t.Mono)
	}
	k := EnsureLevel(b.Tokens.EnsureLoans(), from)
	if k.Merge(e.Content, g.Inc, g.Seq, max(t.Mono, b.Tokens.At)) {
		bs.mergeCount(b, k, &e.Rule, e.Counted, e.Age, mono)
	}
}

// Encode appends what a token bucket holds.
func (bs *Buckets) Encode(_ *table.Shard, _ *roster.View, b *table.Bucket, t rule.Instant, p *table.UpdatePacket) bool {
	if b.Tokens == nil {
		return true
	}
	if p.Count == 0 {
		bs.BeginPacket(p, t)
	}
	name := tokenName(b)
	if ps := bs.Governing(bs.View.Load(), t); ps != nil {
		bs.refill(b, ps, &name.Rule, t.Mono) // it has gained since
	}
	e := wire.LevelEntry{TokenName: name, Content: b.Tokens.Content}
	if tk := b.Tokens; !tk.Inexact() && tk.Counted > 0 {
		e.Counted, e.Age = tk.Counted, countAge(tk, t.Mono)
	}
	p.Buf = wire.AppendLevelEntry(p.Buf, &e)
	p.Count++
	p.Buf[p.Lead] = p.Count
	return true
}

// tokenName is how packets name b.
func tokenName(b *table.Bucket) wire.TokenName {
	return wire.TokenName{ID: b.ID, Rule: rule.Rule{Limit: b.Tokens.Limit, Window: b.Span.Window(), Algorithm: rule.TokenBucket, Burst: b.Tokens.Burst}}
}
