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
	g := rule.GridOf(&name.Rule)
	if name.N < g.At(t.Millis)-g.Subwindows || g.Begin(name.N) > t.Millis+ws.SkewMillis {
		return
	}
	sh := &ws.Shards[rule.ShardOf(&name.ID)]
	sh.Mu.Lock()
	defer sh.Mu.Unlock()
	if c.Limit != 0 {
		merged := ws.mergePacked(sh, t, from, h, name, c)
		if merged {
			sh.Stats.Merged++
			return
		}
	}
	defer ws.Trim(sh, t.Mono)
	// ObtainRemote invalidates the headroom, so copy it first.
	var headroom table.Headroom
	known := sh.Find(&name.ID)
	if known != nil {
		headroom = known.Headroom
	}
	b := ws.ObtainRemote(sh, name, c.Limit, t)
	if b != nil {
		// A restarted peer does not know the bucket's limit until it gets a request. Until then, its updates have a limit of 0
		// and show no usable share. Such an update must not replace an earlier one that has a limit.
		if k := peerState(b, from); c.Limit != 0 || k == nil || k.Limit == 0 {
			ws.mergeUpdate(b, headroom, from, h, c, t)
		}
		sh.Stats.Merged++
		ws.PackNewest(sh, t.Mono)
	}
}

// mergePacked is the fast path of Merge, for a bucket that can stay packed. It reports whether it has done the work.
func (ws *Windows) mergePacked(
	sh *table.Shard, t rule.Instant, from uint16, h wire.Header, name *wire.BucketName, c *wire.Counters,
) bool {
	var at table.PackedPeer
	k := table.PeerState{Peer: from, Counters: wire.Counters{N: noUpdate}}
	opened := sh.OpenPeer(name, &at, &k)
	if !opened {
		return false
	}
	ws.Advance(sh, t.Millis)
	ws.mergeReport(rule.GridOf(&name.Rule), &k, h, c, t)
	return sh.SavePeer(&at, &k)
}

// Encode appends b's counters for the current window to the gossip packet p. It reports false if they do not fit. If b has had no
// request since this node started, its limit is unknown, and is sent as 0.
//
// If b has no counters in the current window, Encode normally appends nothing. But an heir that knows b's limit reports b anyway,
// because its report includes the usage of the removed node.
//
// Only an heir's counts depend on b.Peers, so any other caller may leave them undecoded.
func (ws *Windows) Encode(
	sh *table.Shard, v *roster.View, b *table.Bucket, t rule.Instant, p *table.UpdatePacket,
) bool {
	g := b.Grid()
	n := g.At(t.Millis)
	hasCounters := len(b.Subwindows) > 0 && b.Subwindows[len(b.Subwindows)-1].N >= g.First(n)
	reportsAsHeir := len(v.InheritedLeaves) > 0 && b.Limit != 0
	if !hasCounters && !reportsAsHeir {
		return true
	}
	if p.Count == 0 {
		ws.BeginPacket(p, t)
	}
	ws.Advance(sh, t.Millis)
	var c wire.Counters
	ws.ownCounters(&c, sh, v, b, n, b.Limit, t)
	name := ws.WireName(b, n)
	buf := wire.AppendCounters(wire.AppendBucket(p.Buf, &name), &c)
	if len(buf) > rule.MaxPacket {
		return false
	}
	p.Buf = buf
	p.Count++
	p.Buf[p.Lead] = p.Count
	return true
}
