package window

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// Merge stores the counters c that a peer has gossiped for one bucket. It ignores counters that are more than a window old. It
// also ignores counters from the future, unless the allowed clock skew explains them.
func (ws *Windows) Merge(t rule.Instant, from uint16, h wire.Header, name *wire.BucketName, c *wire.Counters) {
	if g := rule.GridOf(&name.Rule); name.N < g.At(t.Millis)-g.Subwindows || g.Begin(name.N) > t.Millis+ws.SkewMillis {
		return
	}
	sh := &ws.Shards[rule.ShardOf(&name.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	defer ws.Trim(sh, t.Mono)
	var headroom table.Headroom
	if b := sh.Find(&name.ID); b != nil {
		headroom = b.Headroom
	}
	if b := ws.ObtainRemote(sh, name, c.Limit, t); b != nil {
		// A restarted peer does not know the bucket's limit until it gets a request. Until then, its updates have a limit of 0
		// and show no usable share. Such an update must not replace an earlier one that has a limit.
		if k := peerState(b, from); c.Limit != 0 || k == nil || k.Limit == 0 {
			ws.mergeUpdate(b, headroom, from, h, c, t)
		}
		sh.Stats.Merged++
		ws.PackNewest(sh, t.Mono)
	}
}

// Encode appends b's counters for the current window to the gossip packet p. It reports false if they do not fit. If b has had no
// request since this node started, its limit is unknown, and is sent as 0.
//
// If b has no counters in the current window, Encode normally appends nothing. But an heir that knows b's limit reports b anyway,
// because its report includes the usage of the removed node.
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
	name := ws.wireName(b, n)
	buf := wire.AppendCounters(wire.AppendBucket(p.Buf, &name), &c)
	if len(buf) > rule.MaxPacket {
		return false
	}
	p.Buf = buf
	p.Count++
	p.Buf[p.Lead] = p.Count
	return true
}
