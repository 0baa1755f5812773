package table

import (
	"encoding/binary"
	"math/bits"

	"sluice/limiter/internal/arena"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/wire"
)

// A bucket is dirty if it has changed since its counters were last gossiped to the peers. A dirty bucket waits in one of these
// gossip queues. The code calls the number of a queue a "kind".
const (
	DirtyUrgent = 0 // a window bucket that is near its limit or has transfers
	DirtyNormal = 1 // any other window bucket
	DirtyTokens = 2 // a token bucket
	// DirtyLarge is added to these numbers if the bucket's tenant has many buckets. Their updates must not delay all others.
	DirtyLarge = 3
	// DirtyKinds is the number of kinds, including those with DirtyLarge.
	DirtyKinds = arena.Queues
)

const (
	// minorShare says which usage is minor: less than 1/minorShare of the limit. So a limit of up to 1,000 has no minor usage.
	minorShare = 1000
	// maxMinorMillis is the longest window that can have minor usage. Clients of longer windows plan with the remaining units.
	maxMinorMillis = 3_600_000
)

// MarkDirty queues b for gossip after a change in its subwindow win. If b is near its limit, it goes into the urgent queue,
// because the peers then need its counters most. limit is in units. Overflow buckets are never queued.
func (sh *Shard) MarkDirty(b *Bucket, limit int64, win *Subwindow) {
	alreadyUrgent := b.Dirty && b.dirtyKind%DirtyLarge == DirtyUrgent
	if b.Overflow || alreadyUrgent {
		return
	}
	kind, _ := b.Urgency(limit, win)
	sh.MarkDirtyAs(b, kind)
}

// MarkDirtyAs puts b into the given gossip queue, such as DirtyUrgent. It never moves b to a less urgent queue.
func (sh *Shard) MarkDirtyAs(b *Bucket, kind int) {
	if b.Dirty {
		if kind == DirtyNormal || b.dirtyKind%DirtyLarge == DirtyUrgent {
			return
		}
		sh.unlistDirty(b)
	}
	sh.ListDirty(b, sh.queue(kind, b.Tenant))
}

// Urgency chooses the gossip queue for b after a change in its subwindow win. The result is DirtyUrgent if win has transfers
// (such as loans), or if this node's spending and lending add up to at least an eighth of the limit. Otherwise it is DirtyNormal.
// The result margin is the number of milliunits that the node can still spend before the bucket becomes urgent.
func (b *Bucket) Urgency(limit int64, win *Subwindow) (kind int, margin int64) {
	margin = limit*rule.Unit/8 - 1 - b.Load(win.N)
	if len(win.Transfers) > 0 || margin < 0 {
		return DirtyUrgent, 0
	}
	return DirtyNormal, margin
}

// Load returns the milliunits that this node has spent or given to peers in the window that ends with subwindow n, and in any
// later subwindows. For a sliding window and n = 100, it adds up the subwindows from 85 on.
func (b *Bucket) Load(n int64) (sum int64) {
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= b.Grid().First(n); i-- {
		sum += b.Subwindows[i].Used + b.Subwindows[i].Given
	}
	return sum
}

// MinorMargin returns how many more milliunits this node can spend in subwindow win of b while its usage stays minor. The result
// is negative if the usage is not minor. Usage is minor if it is below 1/minorShare of the limit, in a window of up to an hour.
func (b *Bucket) MinorMargin(win *Subwindow) int64 {
	if len(win.Transfers) > 0 || b.Span.Length() > maxMinorMillis {
		return -1
	}
	return b.Limit*rule.Unit/minorShare - 1 - b.Load(win.N)
}

// Crowded reports whether the shard has about as many buckets in recent use as it keeps unpacked, or more. Gossip is then the
// larger part of the limiter's work, so admissions with minor usage (see Bucket.MinorMargin) are not gossiped. This changes no
// decision: a peer that overestimates this node's spare units learns the truth from the answer to its request for a loan.
func (sh *Shard) Crowded() bool {
	return len(sh.Slab)-len(sh.Free)+sh.updated.count > UnpackedPerShard*7/8
}

// recentNanos is how long an update makes a packed bucket count as in use. An idle bucket stays unpacked for about as long.
const recentNanos = int64(4e9)

// recentBuckets counts different buckets in periods of recentNanos. Buckets can share a bit, so the count errs low.
type recentBuckets struct {
	count int       // of the last complete period
	since int64     // the start of the current period, in monotonic nanoseconds
	seen  [8]uint64 // a bit for each bucket of the current period, by its hash
}

func (r *recentBuckets) add(id *rule.BucketID) {
	hash := IndexHash(id)
	r.seen[hash/64%uint64(len(r.seen))] |= 1 << (hash % 64)
}

// advance begins a new period if the current one has ended.
func (r *recentBuckets) advance(mono int64) {
	if mono-r.since < recentNanos {
		return
	}
	count := 0
	for _, word := range r.seen {
		count += bits.OnesCount64(word)
	}
	*r = recentBuckets{count: count, since: mono}
}

// UpdatePacket is a gossip packet under construction. It has one entry for each bucket that it reports.
type UpdatePacket struct {
	Kind  uint8  // the packet type: wire.TypeUpdates, wire.TypeRelay or wire.TypeTokenUpdates
	Pass  uint8  // 1 if the receiver must forward the packet, otherwise 0; only for token buckets (wire.TypeTokenUpdates)
	Buf   []byte // the bytes encoded so far
	Lead  int    // the offset in Buf of the byte that holds the number of entries
	Count uint8  // the number of entries so far
}

// BeginPacket appends the packet's headers to p.Buf. A packet that peers may forward (wire.TypeRelay or wire.TypeTokenUpdates) can
// carry entries from several nodes, in one group for each node. For such a packet, BeginPacket also starts this node's group.
func (tb *Table) BeginPacket(p *UpdatePacket, t rule.Instant) {
	seq := tb.Seq.Add(1)
	h := wire.Header{Kind: p.Kind, Sender: tb.SelfHash, Inc: tb.Inc, Seq: seq, Clock: t.Millis}
	p.Buf = wire.AppendHeader(p.Buf, h)
	switch p.Kind {
	case wire.TypeRelay:
		const forward, groups = 1, 1
		p.Buf = wire.AppendGroup(append(p.Buf, forward, groups), h)
	case wire.TypeTokenUpdates:
		const groups = 1
		p.Buf = wire.AppendGroup(append(p.Buf, p.Pass, groups), h)
		p.Buf = binary.LittleEndian.AppendUint64(p.Buf, uint64(t.Mono))
	}
	p.Lead = len(p.Buf)
	p.Buf = append(p.Buf, 0)
}

// HasSpace reports whether another entry of the largest possible size fits into the packet.
func (p *UpdatePacket) HasSpace() bool {
	return len(p.Buf)+wire.MaxEntry <= rule.MaxPacket && p.Count < wire.MaxEntries
}

// MarkAllDirty queues every bucket for gossip to the peers. It locks each shard itself.
func (tb *Table) MarkAllDirty() {
	for i := range tb.Shards {
		sh := &tb.Shards[i]
		sh.Mu.Lock()
		for _, b := range sh.Slab {
			if b != nil && b.Live && !sh.Closed {
				sh.MarkDirtyNormal(b)
			}
		}
		if !sh.Closed {
			sh.Arena.SetAllDirty(func(p []byte) int {
				return sh.queue(normalKind(rule.Algorithm(p[0]&packedAlg)), sh.Records.packedTenant(p))
			})
		}
		sh.Mu.Unlock()
	}
}

// MarkDirtyNormal queues b for gossip that is not urgent. It does nothing if b is already queued or is an overflow bucket.
func (sh *Shard) MarkDirtyNormal(b *Bucket) {
	if !b.Dirty && !b.Overflow {
		sh.ListDirty(b, sh.queue(normalKind(b.Alg), b.Tenant))
	}
}

// normalKind returns the gossip queue for a change that is not urgent, in a bucket with the algorithm alg.
func normalKind(alg rule.Algorithm) int {
	if alg == rule.TokenBucket {
		return DirtyTokens
	}
	return DirtyNormal
}

// Pending reports whether the shard has changes to gossip or borrowed tokens to return. The caller holds the shard's lock.
func (sh *Shard) Pending() bool {
	for kind := range sh.Dirty {
		if len(sh.Dirty[kind]) > 0 || sh.Arena.Dirty[kind] > 0 {
			return true
		}
	}
	return len(sh.Borrowers) > 0
}
