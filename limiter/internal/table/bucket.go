package table

import (
	"slices"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/stamps"
	"sluice/limiter/internal/wire"
)

const (
	// TransferLoan is the kind of transfer counter that counts loans and the returns of unused loans.
	TransferLoan wire.TransferKind = 0

	// maxTransferCounters is the most transfer counters (totals moved to or from a peer) that one subwindow can have.
	maxTransferCounters = 1024

	// NoSlot is the slot number that means "no slot in the records file".
	NoSlot int32 = -1
)

// Subwindow holds this node's counters for one subwindow of a bucket. A sliding window has 16 subwindows, and a fixed window has
// one.
type Subwindow struct {
	// N is the subwindow's number. Subwindows are numbered consecutively by Unix time (see rule.Grid).
	N int64
	// Used is the number of milliunits (thousandths of a unit) that requests have spent on this node.
	Used int64
	// Given is the number of milliunits that this node has transferred to peers. It rises before the peer is notified.
	Given int64
	// Received is the number of milliunits that peers have transferred to this node. After a restart, it includes only those
	// earlier transfers that were saved in the records file.
	Received int64
	// Earlier is the part of the net from before this node lost its share of the window. It is not recorded.
	Earlier int64
	// Transfers holds the running total of the transfers to and from each peer.
	Transfers []wire.TransferCounter
	// Slot is the slot of a fixed window in the records file, or NoSlot.
	Slot int32
	// Lost is true if this node may have spent in this fixed window but cannot prove how much. The node then treats its own share
	// of the window as 0.
	Lost bool
	// Inexact is true if Used may be too high or may still fall, as after a refund. The auditor skips such a window, because it
	// could report an excess that never happened (see window/audit.go).
	Inexact bool
	// Audited is true once the auditor has made its final check of the ended window.
	Audited bool
	// Refused lets the auditor measure wasted capacity. It is 0 if this node has refused no request. Otherwise it is the part of
	// the limit that was unused at the last refusal, on a scale from 1 (too little for the request) to 255 (the whole limit).
	Refused uint8
}

// Net returns how many milliunits of this node's share the subwindow has consumed.
func (w *Subwindow) Net() int64 { return w.Used + w.Given - w.Received }

// SetNet sets the net by raising either Given or Received. Counters only rise, so that a crash cannot leave a record too low.
func (w *Subwindow) SetNet(net int64) {
	more := net - w.Net()
	w.Given += max(more, 0)
	w.Received += max(-more, 0)
}

// touched reports whether this node has spent or given away any units in the subwindow.
func (w *Subwindow) touched() bool { return w.Used+w.Given > 0 }

// counter returns the transfer counter that matches key in peer, incarnation, direction and kind, or nil. w may be nil.
func (w *Subwindow) counter(key wire.TransferCounter) *wire.TransferCounter {
	for i := 0; w != nil && i < len(w.Transfers); i++ {
		if c := &w.Transfers[i]; c.Peer == key.Peer && c.Inc == key.Inc && c.Out == key.Out && c.Kind == key.Kind {
			return c
		}
	}
	return nil
}

// Transferred returns the value in milliunits of the transfer counter that matches key, or 0 if no counter matches. w may be nil.
func (w *Subwindow) Transferred(key wire.TransferCounter) int64 {
	if c := w.counter(key); c != nil {
		return c.Value
	}
	return 0
}

// AddTransfer adds amount milliunits to the transfer counter that matches key, and returns the counter. It creates the counter if
// necessary. It returns nil if the subwindow has too many counters for a new one.
func (w *Subwindow) AddTransfer(key wire.TransferCounter, amount int64) *wire.TransferCounter {
	c := w.counter(key)
	if c == nil {
		if len(w.Transfers) >= maxTransferCounters {
			return nil
		}
		key.Value = 0
		w.Transfers = append(w.Transfers, key)
		c = &w.Transfers[len(w.Transfers)-1]
	}
	c.Value += amount
	c.After = max(c.After, key.After)
	return c
}

// Bucket holds the counters of one client (an address, a key or a user) under one policy. An idle bucket is packed into a few
// bytes instead (see packed.go). The mutex of the bucket's shard guards all fields.
type Bucket struct {
	ID   rule.BucketID
	Span rule.Span
	Alg  rule.Algorithm
	// Overflow is true for an overflow bucket, which counts for several buckets that did not fit into the table.
	Overflow bool
	// Strict is true if the shard is strict (see Table.MakeStrict). It changes only while the shard is locked, so one operation sees
	// one grid.
	Strict bool
	// Live is true while the struct holds a bucket. It is false while the struct waits to be reused.
	Live bool
	// Dirty is true if the bucket has changed since its counters were last gossiped to the peers.
	Dirty bool
	// recent is true if the bucket was used since packNext last searched for idle buckets to serialize. The search spares it
	// then.
	recent bool
	// SkipSweep is true if the sweep has found CanWait to be true, and the bucket has not been looked up since.
	SkipSweep bool
	// NoTenant is true if this token bucket is known to have no tenant, because a request at some node has said so.
	NoTenant bool
	// Index is the bucket's position in Shard.Slab.
	Index int32
	// Tenant is the customer whose room the bucket takes. It is 0 if the bucket has no tenant, or if the packet or record from
	// which the bucket was made did not name one. For an overflow bucket, see NoTenants.
	Tenant rule.Tenant
	// dirtyKind is the gossip queue, such as DirtyUrgent, in which the bucket waits while Dirty is true.
	dirtyKind uint8
	// ListAt is the bucket's position in its gossip queue, Shard.Dirty[dirtyKind]. It is valid while Dirty is true.
	ListAt int32
	// Limit is the limit, in units, that came with the latest request for this bucket, from a client or from a borrowing peer.
	Limit int64
	// Subwindows holds this node's counters, oldest first.
	Subwindows []Subwindow
	// Headroom caches how many units are left after the last admission. It is declared next to Subwindows because most requests
	// read both. It is discarded when the idle bucket is serialized.
	Headroom Headroom
	// Stamps says when this node has admitted the units of a sliding window. Each stamp lies in one of the Subwindows.
	Stamps stamps.Log
	// Slots holds the numbers of a sliding window's slots in the records file.
	Slots []int32
	// rank caches the results of OwnRank and FirstNode for up to two rosters. The result for the roster r is in rank[r.Index&1].
	rank [2]rankMemo
	// Peers holds the counters that each peer last reported for this bucket.
	Peers []PeerState
	// transfers saves allocations when a serialized bucket is decoded: all subwindows' Transfers slices point into this array.
	transfers []wire.TransferCounter
	// Ask holds the requests that wait for a loan, and the timers that limit how often this node asks its peers.
	Ask ask
	// Tokens is the state of a token bucket, which has no subwindows. It is nil for the other algorithms.
	Tokens *Tokens
	// Spare is an unused Tokens struct, which MakeTokens reuses to save an allocation.
	Spare *Tokens
	// First is the initial backing array of Subwindows, so that a small bucket needs no second allocation.
	First [3]Subwindow
}

// rankMemo caches the result of OwnRank for one bucket and one roster, so that requests need not hash again.
type rankMemo struct {
	roster uint64 // the roster's Index plus 1; 0 if nothing is cached
	rank   int32
	first  int32
}

// Find returns the counters of subwindow n, or nil if the bucket has no counters for it.
func (b *Bucket) Find(n int64) *Subwindow {
	for i := len(b.Subwindows) - 1; i >= 0 && b.Subwindows[i].N >= n; i-- {
		if b.Subwindows[i].N == n {
			return &b.Subwindows[i]
		}
	}
	return nil
}

// Open returns the counters of subwindow n, and creates them if necessary. Pointers to the bucket's other subwindows become
// invalid.
func (b *Bucket) Open(n int64) *Subwindow {
	i := len(b.Subwindows)
	for i > 0 && b.Subwindows[i-1].N >= n {
		i--
	}
	if i == len(b.Subwindows) || b.Subwindows[i].N != n {
		b.Subwindows = slices.Insert(b.Subwindows, i, Subwindow{N: n, Slot: NoSlot})
	}
	return &b.Subwindows[i]
}

// reset clears b, but keeps its Index and its allocated memory for reuse.
func (b *Bucket) reset() {
	*b = Bucket{
		Index: b.Index, Subwindows: b.Subwindows[:0], Slots: b.Slots[:0], Peers: b.Peers[:0], transfers: b.transfers[:0],
		Spare: b.TokenMemory(), Stamps: b.Stamps.Emptied(),
	}
}

// PeerState holds a peer's last reported counters for a bucket, and the state of this node's requests for a loan from that peer.
type PeerState struct {
	// Peer is the peer's number in Table.Peers.
	Peer uint16
	// Denied counts how many times in a row the peer denied a loan although its counters showed spare units.
	Denied uint8
	// Unanswered is true if the peer has not answered this node's last request for a loan.
	Unanswered bool
	// Inc is the incarnation that the peer had when it reported Counters. A node's incarnation rises with each start.
	Inc uint64
	// Seq is the sequence number of the packet that carried Counters. A packet with a lower number is out of date.
	Seq uint64
	// AskSeq is the sequence number of the last request for a loan. It is 0 once that request is answered or has timed out.
	AskSeq uint64
	// AskSubwindow is the number of the subwindow for which this node last asked the peer for a loan.
	AskSubwindow int64
	// AskWant is the number of milliunits that this node expects from its last request for a loan.
	AskWant int64
	// AskSent is when this node last asked the peer for a loan, in monotonic nanoseconds.
	AskSent int64
	// BackoffUntil is the time, in monotonic nanoseconds, before which the peer is not asked again for a loan in AskSubwindow.
	BackoffUntil int64
	wire.Counters
}

// Headroom caches how many units a fixed or sliding window has left after its last fully checked request. While the cache is
// valid, further requests only subtract their cost from it. The zero value admits no request.
type Headroom struct {
	// View is the value that Table.View had when this cache was filled. The cache is invalid once the two differ.
	View *roster.View
	// History is the value that Table.History had when this cache was filled. The cache is invalid once the two differ.
	History *clock.History
	// From is when this cache becomes valid, in Unix milliseconds.
	From int64
	// To is when this cache expires, in Unix milliseconds. At that time it is already invalid.
	To int64
	// Subwindow is the number of the subwindow that requests are charged to.
	Subwindow int64
	// Available is the number of whole units that requests may still take from this cache. A request that needs more gets the
	// full check, because the node may then have to borrow in advance or gossip its counters urgently.
	Available int64
	// Remaining is the number of units left, as reported to the client. Each admission lowers it.
	Remaining int64
	// Spare is the number of milliunits that this node can still spend without a loan. Each admission lowers it.
	Spare int64
	// ResetAt is the time at which the limit resets, as reported to the client, in Unix milliseconds.
	ResetAt int64
	// DirtyKind is the gossip queue, such as DirtyUrgent, into which each admission puts the bucket.
	DirtyKind uint8
	// Minor is true if the bucket's usage stays minor (see Bucket.MinorMargin) with every admission from this cache.
	Minor bool
	// Stale is true if other code may have changed the bucket since this cache was filled. The cache is then invalid.
	Stale bool
}

// OwnRank returns this node's place, from 0, when the nodes of the roster r are sorted by a hash of the node and b. If a limit
// does not divide evenly, the first nodes in that order get the remainder. This node must be in r.
func OwnRank(b *Bucket, r *roster.Version) int32 { return b.order(r).rank }

// FirstNode returns the position in r of the first node in the order of [OwnRank].
func FirstNode(b *Bucket, r *roster.Version) int { return int(b.order(r).first) }

// order returns what b has cached about the order of r's nodes.
func (b *Bucket) order(r *roster.Version) *rankMemo {
	memo := &b.rank[r.Index&1]
	if memo.roster != r.Index+1 {
		low := rule.LowHash(&b.ID)
		*memo = rankMemo{roster: r.Index + 1, first: int32(r.First(low))}
		if r.Self >= 0 {
			memo.rank = int32(r.Rank(low, r.Self))
		}
	}
	return memo
}

// ShareOf returns the share of an amount that r gives the node at position slot for b. The parameter reserved is as for
// [rule.Divide]. An overflow bucket stands for many buckets with different orders, so it gets the smallest share.
func ShareOf(b *Bucket, r *roster.Version, slot int, amount, reserved int64) int64 {
	var rank int
	switch n := int64(r.Size); {
	case reserved == 0 && amount%n == 0:
		return amount / n
	case b.Overflow:
		rank = r.Size - 1
	case slot == r.Self:
		rank = int(OwnRank(b, r))
	default:
		rank = r.Rank(rule.LowHash(&b.ID), slot)
	}
	return rule.Divide(amount, reserved, r.Size, rank)
}

// OtherID returns the second ID under which the sliding-window bucket b is counted. A reset moves a bucket to a temporary ID, and
// later back to its original ID, so one window can have counters under both. Given either ID, OtherID returns the other. The
// result ok is false unless b is a sliding window whose move back has been scheduled.
func OtherID(v *roster.View, b *Bucket) (id rule.BucketID, ok bool) {
	if v.Generations != nil && b.Alg == rule.SlidingWindow {
		id, ok = v.Generations.OtherIDs[b.ID]
	}
	return id, ok
}

// Is reports whether b has the window length and the algorithm of rl. Callers must check this for a rule from a peer's packet,
// because nothing guarantees that the packet's bucket ID belongs to that rule.
func (b *Bucket) Is(rl *rule.Rule) bool {
	return b.Span == rule.SpanOf(rl.Window) && b.Alg == rl.Algorithm
}

// Grid returns the division of time into b's subwindows.
func (b *Bucket) Grid() rule.Grid { return rule.NewGrid(b.Span, b.Alg).WithTail(b.Strict) }
