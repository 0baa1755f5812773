package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Merge merges one bucket's counters, if their part is near enough to matter.
func (ws *Windows) Merge(t rule.Instant, from uint16, h wire.Header, name *wire.BucketName, c *wire.Counters) {
	if g := rule.GridOf(&name.Rule); name.N < g.At(t.Millis)-g.Subwindows || g.Begin(name.N) > t.Millis+ws.SkewMillis {
		return
	}
	sh := &ws.Shards[rule.ShardOf(&name.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer ws.Trim(sh, t.Mono)
	var held table.Headroom
	if b := sh.Find(&name.ID); b != nil {
		held = b.Headroom
	}
	if b := ws.ObtainRemote(sh, name, c.Limit, t); b != nil {
		if k := peerState(b, from); c.Limit != 0 || k == nil || k.Limit == 0 { // without its limit, a node cannot name its share
			ws.mergeUpdate(b, held, from, h, c, t)
		}
		sh.Stats.Merged++
	}
}

// Encode appends b's counters for the current window. It leaves out a window that ended long ago, unless a leaver's counters go
// with it. A bucket without a request since the start has the limit 0.
// It reports false if the packet has no room for the counters.
func (ws *Windows) Encode(sh *table.Shard, v *roster.View, b *table.Bucket, t rule.Instant, p *table.UpdatePacket) bool {
	g := b.Grid()
	n := g.At(t.Millis)
	if (len(b.Subwindows) == 0 || b.Subwindows[len(b.Subwindows)-1].N < g.First(n)) && (len(v.InheritedLeaves) == 0 || b.Limit == 0) {
		return true
	}
	if p.Count == 0 {
		ws.BeginPacket(p, t)
	}
	var c wire.Counters
	ws.ownCounters(&c, sh, v, b, n, b.Limit, t)
	name := wireName(b, n)
	buf := wire.AppendCounters(wire.AppendBucket(p.Buf, &name), &c)
	if len(buf) > rule.MaxPacket {
		return false
	}
	p.Buf = buf
	p.Count++
	p.Buf[p.Lead] = p.Count
	return true
}
