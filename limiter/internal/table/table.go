// Package table stores a node's buckets: in memory, in 64 locked shards, and for longer windows also in the records file. It
// holds the data of all algorithms, but makes no decision. Start at [Table], [Table.Obtain] and [Bucket].
//
// The guarantees:
//   - Memory is bounded, and counters that still matter are never evicted. If a shard is full, new buckets share an overflow
//     bucket, which makes their limit stricter.
//   - Packing and unpacking a bucket changes no decision.
//   - The process may die between any two stores to the records file. The records then show at least what the node has spent
//     and given.
//
// Unless a function says otherwise, the caller holds the lock of the shard that it passes, or that the bucket belongs to.
package table

import (
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"

	"sluice/limiter/internal/clock"
	"sluice/limiter/internal/mapped"
	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// A live window is never evicted. If a bucket finds no room, it counts in an overflow cell, together with other buckets of its
// policy, window and algorithm. A cell has the share ⌊L/N⌋, and neither asks nor gives. If the bucket gets room later, it is
// charged with all that its cell has counted. So a flood makes limits stricter for newcomers of the same policy, and never
// looser.

const (
	// OverflowsPerShard bounds the overflow cells; cellsPerClass is how many the buckets of one policy, window and algorithm
	// spread over in a shard.
	OverflowsPerShard = 64
	// maxWindows bounds the windows kept for one bucket: those in reach of clocks within the skew bound, and more after a
	// clock stepped.
	maxWindows = 12
)

// Table holds a node's buckets, and what all algorithms need to know of the node, its clock and its peers.
type Table struct {
	Self      string
	SelfHash  uint64
	Inc       uint64
	Available bool
	Disabled  rule.Safeguards // 0 in production
	// SkewMillis bounds how far from a window an ask for it is answered; SlackMillis is how long after its last use a
	// window is kept for clocks behind.
	SkewMillis, SlackMillis int64
	MaxPerShard             int
	FullPerShard            int
	// Sweep looks at up to n buckets of a locked shard, and frees those with nothing left to remember. Only the algorithms know which
	// these are, so the ledger sets it. The table calls it when a shard is full.
	Sweep func(sh *Shard, n int)

	// What the last start found: whether the node ran before, and that of windows which begin at or below LostThrough, or are
	// too short for records, nothing is proven if an earlier process may have acted.
	RanBefore   bool
	LostThrough int64
	Boot        uint64      // names this boot of the machine
	Records     *recordFile // nil for none

	History   atomic.Pointer[clock.History] // by which clock readings it may act, and did
	View      atomic.Pointer[roster.View]
	Peers     *roster.PeerTable
	Seq       atomic.Uint64
	Restarted atomic.Bool   // this node or a peer has forgotten what the other one told it
	Foreign   atomic.Uint64 // packets with a wrong sender or receiver

	Shards [rule.ShardCount]Shard
}

// New returns an empty table. It knows no roster, and may act on no clock reading yet.
func New(c *Config) *Table {
	l := &Table{
		Self: c.Self, SelfHash: rule.NodeHash(c.Self), Inc: c.Inc, Available: c.Available,
		SkewMillis: c.SkewMillis, SlackMillis: 2*c.SkewMillis + 1000,
		MaxPerShard: max(c.MaxBuckets/rule.ShardCount, 8), FullPerShard: FullPerShard,
		RanBefore: len(c.Past) > 0, LostThrough: c.LostThrough, Boot: c.Boot, Records: c.Records,
		Peers: roster.NewPeerTable(),
	}
	before := &clock.History{Epochs: slices.Clone(c.Past), Mono: c.StartMono}
	for i := range before.Epochs {
		before.Epochs[i].EarlierProcess = true
	}
	l.History.Store(before)
	l.View.Store(&roster.View{})
	l.Peers.Add(c.Self)
	for i := range l.Shards {
		l.Shards[i].Records = c.Records
	}
	return l
}

// Shard owns the buckets whose names fall to it.
type Shard struct {
	Mu sync.Mutex
	// MaxMillis is the greatest clock reading acted on here in the present stretch, whose number is stretch.
	MaxMillis int64
	epoch     uint64
	Closed    bool      // nothing may be decided or recorded any more
	Left      bool      // this node leaves permanently: it spends and gives nothing any more
	Slab      []*Bucket // in full form, at the places that free does not name
	Free      []int32
	Stats     shardStats
	near      nearby
	Records   *recordFile
	Index     index
	Arena     arena
	Live      int
	classes   [256]int32
	Overflows map[rule.BucketID]*Bucket
	Pledges   map[PledgeKey]Pledge
	// Where sweeping, packing and telling go on.
	SweepAt, trimAt int
	crowded         uint // newcomers since evictIdle last freed a bucket
	SweepBlock      block
	DirtyBlock      [dirtyKinds]block
	// Dirty lists buckets in full form with news for the others, by DirtyUrgent and the other kinds; the arena marks packed ones.
	Dirty [dirtyKinds][]int32
	// Borrowers are token buckets that hold what they borrowed. Some may have been forgotten since.
	Borrowers []int32
	// ForgotMono is up to when token buckets that were forgotten here had been computed.
	ForgotMono int64
	Buf        []byte  // for packing
	Scratch    *Bucket // for looking at packed ones
	refusals   [refusalSlots]RefusalNote
	over       map[AuditKey]int64 // grains found over so far; nil as long as nothing was
}

type shardStats struct {
	Admitted, Refused, Undecided uint64
	Asks, AsksAnswered           uint64
	Given, Received              uint64 // grains
	Merged                       uint64 // entries of news
	Overflow                     uint64 // decisions in an overflow cell
	OverflowFull                 uint64 // decisions without any place to count
	AsksUnanswered, Answers      uint64
	Audit                        AuditStats
}

// Advance notes a clock reading that is about to be acted on. One beyond the mark is not.
func (tb *Table) Advance(sh *Shard, ms int64) {
	h := tb.History.Load()
	if sh.epoch != h.EpochNumber {
		sh.epoch, sh.MaxMillis = h.EpochNumber, h.Millis
	}
	if ms = min(ms, h.HighWater); ms > sh.MaxMillis {
		sh.MaxMillis = ms
	}
}

// Obtain finds the bucket, makes it, or names the overflow cell that stands for it; nil if even cells are used up. remote says
// that no decision needs it: such a bucket is not made in the last eighth of the room.
func (tb *Table) Obtain(sh *Shard, id *rule.BucketID, rl rule.Rule, remote bool) *Bucket {
	if b := sh.Get(id); b != nil {
		return b
	}
	room := tb.MaxPerShard
	if remote {
		room -= room / 8
	}
	classRoom := max(room/rule.ClassShare, 1)
	class := rule.Class(id)
	if sh.Live >= room || int(sh.classes[class]) >= classRoom {
		tb.evictIdle(sh)
		if sh.Live >= room || int(sh.classes[class]) >= classRoom {
			if remote {
				return nil
			}
			return overflowBucket(tb, sh, id, rl)
		}
	}
	b := sh.Add(id, rule.SpanOf(rl.Window), rl.Algorithm)
	if b == nil {
		if remote {
			return nil
		}
		return overflowBucket(tb, sh, id, rl)
	}
	tb.ChargeOverflow(sh, b)
	return b
}

// evictIdle sweeps a few buckets for a newcomer. While that frees none, only every eighth newcomer pays for another try.
func (tb *Table) evictIdle(sh *Shard) {
	const every = 8
	if sh.crowded++; sh.crowded > every && sh.crowded%every != 0 {
		return
	}
	before := sh.Live
	if tb.Sweep(sh, 4); sh.Live < before {
		sh.crowded = 0
	}
}

// ChargeOverflow charges a bucket with all that its overflow cell has counted, its own units among them, in windows for which the bucket
// has no counters.
func (tb *Table) ChargeOverflow(sh *Shard, b *Bucket) {
	if len(sh.Overflows) == 0 || tb.Disabled&rule.AdoptOverflow != 0 {
		return
	}
	id := rule.OverflowID(&b.ID, b.Span, b.Alg)
	c := sh.Overflows[id]
	if c == nil {
		return
	}
	for i := range c.Subwindows {
		w := &c.Subwindows[i]
		if !w.touched() && !w.Lost || b.Alg != rule.SlidingWindow && b.Find(w.N) != nil {
			continue
		}
		// It needs no record before its first own unit: the cell's own brings it back. If it may have had one that found no
		// room in the file, what it spent since it left the cell is not known.
		// A part's own record may have been cut short, so the greater count holds.
		own := b.Open(w.N)
		own.Used, own.Lost, own.Inexact = max(own.Used, w.Used), w.Lost || tb.lostWindow(b, w.N), true
	}
}

// overflowBucket is where a bucket counts that found no room: shared with others of its policy, which makes its limit
// come sooner and never later.
func overflowBucket(tb *Table, sh *Shard, id *rule.BucketID, rl rule.Rule) *Bucket {
	cid := rule.OverflowID(id, rule.SpanOf(rl.Window), rl.Algorithm)
	if c := sh.Overflows[cid]; c != nil {
		sh.Stats.Overflow++
		return c
	}
	if len(sh.Overflows) >= OverflowsPerShard {
		sh.Stats.OverflowFull++
		return nil
	}
	sh.Stats.Overflow++
	return sh.AddOverflow(cid, rule.SpanOf(rl.Window), rl.Algorithm)
}

func (sh *Shard) AddOverflow(cid rule.BucketID, s rule.Span, alg rule.Algorithm) *Bucket {
	c := &Bucket{ID: cid, Span: s, Alg: alg, Overflow: true, Live: true}
	c.Subwindows = c.First[:0]
	if sh.Overflows == nil {
		sh.Overflows = make(map[rule.BucketID]*Bucket)
	}
	sh.Overflows[cid] = c
	return c
}

// Subwindow finds or makes the counts of part n; nil if the part is gone, or the bucket has too many open, which takes a
// clock that jumps about.
func (tb *Table) Subwindow(b *Bucket, n int64) *Subwindow {
	if w := b.Find(n); w != nil {
		return w
	}
	tb.DropExpired(b)
	if g := b.Grid(); int64(len(b.Subwindows)) >= maxWindows*g.Subwindows+2*tb.SlackMillis*(g.Subwindows-1)/g.Length() || tb.expired(b, n) {
		return nil
	}
	w := b.Open(n)
	w.Lost = tb.lostWindow(b, n)
	return w
}

// DropExpired forgets windows that no clock within the skew bound can reach any more. What is forgotten counts as
// lost from then on (lostWindow), so a clock that steps back further gains nothing.
func (tb *Table) DropExpired(b *Bucket) {
	old := tb.oldSubwindows(b)
	keep := b.Subwindows[:0]
	for _, w := range b.Subwindows[:old] {
		if tb.expired(b, w.N) {
			if len(b.Slots) > 0 {
				tb.Records.WriteSubwindow(b, &Subwindow{N: w.N})
			}
			if w.Slot != NoSlot {
				tb.Records.Erase(w.Slot, w.N)
			}
			continue
		}
		keep = append(keep, w)
	}
	if len(keep) == old {
		return
	}
	keep = append(keep, b.Subwindows[old:]...)
	clear(b.Subwindows[len(keep):])
	b.Subwindows = keep
	if len(keep) > 1 && tb.Records != nil {
		tb.Records.compact(b)
	}
}

// oldSubwindows is how many of b's first parts ended so long ago that they may have expired.
func (tb *Table) oldSubwindows(b *Bucket) (count int) {
	var ended int64
	for _, s := range tb.History.Load().Epochs {
		ended = max(ended, s.Ended)
	}
	for g := b.Grid(); count < len(b.Subwindows) && g.End(b.Subwindows[count].N)+g.Length()+tb.SlackMillis <= ended; {
		count++
	}
	return count
}

// Config is what New needs.
type Config struct {
	Self        string
	Inc         uint64
	Available   bool
	Pledges     bool
	SkewMillis  int64
	MaxBuckets  int
	Past        []clock.Epoch // in which earlier processes acted
	Boot        uint64
	LostThrough int64
	StartMono   int64 // the monotonic clock at the start
	Records     *recordFile
	Restored    []Record
	Tokens      *mapped.TokenFile
}

func (tb *Table) Unlock(mask uint64) {
	for m := mask; m != 0; m &= m - 1 {
		tb.Shards[bits.TrailingZeros64(m)].Mu.Unlock()
	}
}

// BucketOf finds the bucket that c is counted in: its own, or the overflow cell that stood for it.
func (tb *Table) BucketOf(c *rule.Charge) (*Shard, *Bucket) {
	sh := &tb.Shards[rule.ShardOf(&c.Bucket)]
	if b := sh.Get(&rule.TicketOf(c).ID); b != nil {
		return sh, b
	}
	return sh, sh.Overflows[rule.OverflowID(&rule.TicketOf(c).ID, rule.SpanOf(c.Rule.Window), c.Rule.Algorithm)]
}
