package tokenbucket

import (
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
)

// EmptySince returns when this node's share of all recorded token buckets was taken to be empty, in Unix milliseconds. That
// happens when it starts without a valid token file. The result is 0 if it has not happened, or if an operator has had the buckets
// filled since. EmptySince then notes that in the file, so that it outlasts a restart. The caller must hold no shard's lock.
func (bs *Buckets) EmptySince(v *roster.View, t rule.Instant) int64 {
	f, ps := bs.TokenFile, bs.Governing(v, t)
	if f == nil {
		return 0
	}
	refilled := ps != nil && ps.Refilled
	if since := bs.emptySince.Load(); since != 0 && (since < 0 || !refilled) {
		return max(since, 0)
	}
	for i := range bs.Shards {
		bs.Shards[i].Mu.Lock()
	}
	defer bs.Unlock(1<<rule.ShardCount - 1)
	if bs.Shards[0].Closed {
		return 0
	}
	since := int64(-1)
	if refilled {
		f.Since = -rule.Forever
	} else if f.Since > -rule.Forever {
		since = t.Millis - (t.Mono+f.Ahead-f.Since)/1e6
	}
	bs.emptySince.Store(since)
	return max(since, 0)
}

// refillShare adds this node's own capacity to b's content, at the start of a phase whose field Full is set.
func (bs *Buckets) refillShare(b *table.Bucket, p *roster.Phase, limit, burst int64) {
	tk := b.Tokens
	own := bs.ownCap(b, p, limit, burst)
	tk.Content += own
	applyCap(tk, own+Borrowed(tk))
	if tk.Spent {
		markInexact(tk, limit, b.Span.Nanos())
	}
}

// lacksLostTokens reports whether c might have passed if no node had lost its tokens. The cluster holds the given milliunits. A
// lost share refills like a spent one, so its part of the lack shrinks evenly.
func lacksLostTokens(v *roster.View, b *table.Bucket, c *rule.Charge, held int64, t rule.Instant) bool {
	fill := NanosUntil(c.Rule.Burst*rule.Unit, 0, c.Rule.Limit*rule.Unit, b.Span.Nanos()) / 1e6
	for i := range v.State.Losses {
		if since := v.State.Losses[i].EmptyMillis; since != 0 && t.Millis < since+fill {
			nodes := int64(max(v.Rosters[max(v.IndexAt(since-1), 0)].Size, 1))
			held += rule.MulFloor(c.Rule.Burst*rule.Unit/nodes, min(since+fill-t.Millis, fill), max(fill, 1))
		}
	}
	return held >= c.Cost*rule.Unit
}
