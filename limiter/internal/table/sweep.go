package table

import (
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// The sweep examines every bucket about once a minute, and some buckets much more often. This file says which buckets can wait
// for their regular turn. The answer is kept with the bucket, so that the sweep can skip it without reading its counters.

const (
	// minWaitingWindow is the shortest window whose buckets can wait, in milliseconds. A shorter one could end unseen.
	minWaitingWindow = 60_000
	// minParts is the smallest number of parts into which limitParts divides a limit. In a cluster of up to this size, the first
	// update from another peer therefore leaves the parts as they are.
	minParts = 8
)

// SweepCursor is where a pass over the buckets of a shard continues.
type SweepCursor struct {
	Unpacked int   // an index in Shard.Slab
	Packed   Entry // an address in Shard.Arena
}

// limitParts returns into how many equal parts to divide a limit, so that this node and each of so many peers has one. If no
// node has used more than its part, the sum cannot exceed the limit. This holds whatever the nodes' shares are.
func limitParts(peers int) int64 { return int64(max(1+peers, minParts)) }

// withinPart reports whether all usage in c fits into one of so many parts of c's limit.
func withinPart(c *wire.Counters, parts int64) bool {
	left := c.Limit * rule.Unit / parts
	for age := 0; age < c.Ages && left >= 0; age++ {
		left -= c.Subwindows[age].Used
	}
	return left >= 0
}

// CanWait reports whether it is enough to examine b about once a minute. If so, the auditor can find no excess in b, and has no
// refusal to account for. The result stays true until a request or a packet changes b.
func (b *Bucket) CanWait() bool {
	if b.Span.Length() < minWaitingWindow {
		return false
	}
	if b.Alg == rule.TokenBucket {
		return b.Tokens == nil || b.Tokens.canWait()
	}
	parts := limitParts(len(b.Peers))
	left := b.Limit * rule.Unit / parts
	for i := range b.Subwindows {
		w := &b.Subwindows[i]
		left -= w.Used
		if left < 0 || w.Refused != 0 {
			return false
		}
	}
	for i := range b.Peers {
		if !withinPart(&b.Peers[i].Counters, parts) {
			return false
		}
	}
	return true
}

// canWait is CanWait for a token bucket. Such a bucket is often full again within seconds. If the sweep freed it then, all nodes
// would create it again for the client's next request, which costs more than unpacking it.
func (tk *Tokens) canWait() bool {
	if tk.Loans == nil {
		return true
	}
	// The rule allows a whole burst in any period, however short.
	left := tk.Burst - tk.Counted
	for i := 0; i < len(tk.Loans.Peers) && left >= 0; i++ {
		left -= tk.Loans.Peers[i].Counted
	}
	return left >= 0 && len(tk.Loans.In)+len(tk.Loans.Out) == 0
}

// PackedCanWait reports whether [Bucket.CanWait] is known to be true for the packed bucket at this address.
func (sh *Shard) PackedCanWait(at Entry) bool {
	return sh.Arena.Bytes(at)[0]&packedCanWait != 0
}
