package limiter

import (
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"
)

// A live window is never evicted. If a bucket finds no room, it counts in an overflow cell, together with other buckets of its
// policy, window and algorithm. A cell has the share ⌊L/N⌋, and neither asks nor gives. If the bucket gets room later, it is
// charged with all that its cell has counted. So a flood makes limits stricter for newcomers of the same policy, and never
// looser.

const (
	shardCount = 64 // a multi-charge decision locks its shards by a 64-bit mask, in rising order
	// classShare is the part of the cap that the buckets of one policy may fill, so that a flood of addresses leaves
	// room for keys.
	classShare = 4
	// cellsPerShard bounds the overflow cells; cellsPerClass is how many the buckets of one policy, window and algorithm
	// spread over in a shard.
	cellsPerShard = 64
	cellsPerClass = 16
	// maxWindows bounds the windows kept for one bucket: those in reach of clocks within the skew bound, and more after a
	// clock stepped.
	maxWindows = 12
)

// bucketTable holds a node's buckets, and what all algorithms need to know of the node, its clock and its peers.
type bucketTable struct {
	self      string
	selfHash  uint64
	inc       uint64
	available bool
	off       safeguards // 0 in production
	// skewMillis bounds how far from a window an ask for it is answered; slackMillis is how long after its last use a
	// window is kept for clocks behind.
	skewMillis, slackMillis int64
	maxPerShard             int
	fullPerShard            int
	// sweep looks at up to n buckets of a locked shard, and frees those with nothing left to remember. Only the algorithms know which
	// these are, so the ledger sets it. The table calls it when a shard is full.
	sweep func(sh *shard, n int)

	// What the last start found: whether the node ran before, and that of windows which begin at or below lostThrough, or are
	// too short for records, nothing is proven if an earlier process may have acted.
	ranBefore   bool
	lostThrough int64
	boot        uint64      // names this boot of the machine
	records     *recordFile // nil for none

	times     atomic.Pointer[times] // by which clock readings it may act, and did
	view      atomic.Pointer[view]
	peers     *peerTable
	seq       atomic.Uint64
	restarted atomic.Bool   // this node or a peer has forgotten what the other one told it
	foreign   atomic.Uint64 // packets with a wrong sender or receiver

	shards [shardCount]shard
}

// newTable returns an empty table. It knows no roster, and may act on no clock reading yet.
func newTable(c *ledgerConfig) *bucketTable {
	l := &bucketTable{
		self: c.self, selfHash: nodeHash(c.self), inc: c.inc, available: c.available,
		skewMillis: c.skewMillis, slackMillis: 2*c.skewMillis + 1000,
		maxPerShard: max(c.maxBuckets/shardCount, 8), fullPerShard: fullPerShard,
		ranBefore: len(c.past) > 0, lostThrough: c.lostThrough, boot: c.boot, records: c.records,
		peers: newPeerTable(),
	}
	before := &times{list: slices.Clone(c.past), mono: c.startMono}
	for i := range before.list {
		before.list[i].old = true
	}
	l.times.Store(before)
	l.view.Store(&view{})
	l.peers.add(c.self)
	for i := range l.shards {
		l.shards[i].records = c.records
	}
	return l
}

// shard owns the buckets whose names fall to it.
type shard struct {
	mu sync.Mutex
	// maxMillis is the greatest clock reading acted on here in the present stretch, whose number is stretch.
	maxMillis int64
	stretch   uint64
	closed    bool      // nothing may be decided or recorded any more
	left      bool      // this node leaves permanently: it spends and gives nothing any more
	slab      []*bucket // in full form, at the places that free does not name
	free      []int32
	stats     shardStats
	near      nearby
	records   *recordFile
	index     index
	arena     arena
	live      int
	classes   [256]int32
	cells     map[BucketID]*bucket
	pledges   map[pledgeKey]pledge
	// Where sweeping, packing and telling go on.
	sweepAt, trimAt int
	crowded         uint // newcomers since makeRoom last freed a bucket
	sweepBlock      block
	newsBlock       [markKinds]block
	// news lists buckets in full form with news for the others, by markHot and the other kinds; the arena marks packed ones.
	news [markKinds][]int32
	// borrowers are token buckets that hold what they borrowed. Some may have been forgotten since.
	borrowers []int32
	// forgotMono is up to when token buckets that were forgotten here had been computed.
	forgotMono int64
	buf        []byte  // for packing
	lent       *bucket // for looking at packed ones
	refusals   [refusalSlots]refusalNote
	over       map[auditKey]int64 // grains found over so far; nil as long as nothing was
}

type shardStats struct {
	admitted, refused, undecided uint64
	asks, asksAnswered           uint64
	given, received              uint64 // grains
	heard                        uint64 // entries of news
	overflow                     uint64 // decisions in an overflow cell
	cellsFull                    uint64 // decisions without any place to count
	asksUnanswered, answers      uint64
	audit                        auditStats
}

func shardOf(id *BucketID) int { return int(id[15] & (shardCount - 1)) }

// advance notes a clock reading that is about to be acted on. One beyond the mark is not.
func (l *bucketTable) advance(sh *shard, ms int64) {
	h := l.times.Load()
	if sh.stretch != h.number {
		sh.stretch, sh.maxMillis = h.number, h.ms
	}
	if ms = min(ms, h.mark); ms > sh.maxMillis {
		sh.maxMillis = ms
	}
}

// obtain finds the bucket, makes it, or names the overflow cell that stands for it; nil if even cells are used up. remote says
// that no decision needs it: such a bucket is not made in the last eighth of the room.
func (l *bucketTable) obtain(sh *shard, id *BucketID, rule Rule, remote bool) *bucket {
	if b := sh.get(id); b != nil {
		return b
	}
	room := l.maxPerShard
	if remote {
		room -= room / 8
	}
	classRoom := max(room/classShare, 1)
	class := id.class()
	if sh.live >= room || int(sh.classes[class]) >= classRoom {
		l.makeRoom(sh)
		if sh.live >= room || int(sh.classes[class]) >= classRoom {
			if remote {
				return nil
			}
			return l.overflowCell(sh, id, rule)
		}
	}
	b := sh.add(id, spanOf(rule.Window), rule.Algorithm)
	if b == nil {
		if remote {
			return nil
		}
		return l.overflowCell(sh, id, rule)
	}
	l.adopt(sh, b)
	return b
}

// makeRoom sweeps a few buckets for a newcomer. While that frees none, only every eighth newcomer pays for another try.
func (l *bucketTable) makeRoom(sh *shard) {
	const every = 8
	if sh.crowded++; sh.crowded > every && sh.crowded%every != 0 {
		return
	}
	before := sh.live
	if l.sweep(sh, 4); sh.live < before {
		sh.crowded = 0
	}
}

// adopt charges a bucket with all that its overflow cell has counted, its own units among them, in windows for which the bucket
// has no counters.
func (l *bucketTable) adopt(sh *shard, b *bucket) {
	if len(sh.cells) == 0 || l.off&adoptOverflow != 0 {
		return
	}
	id := overflowID(&b.id, b.span, b.alg)
	c := sh.cells[id]
	if c == nil {
		return
	}
	for i := range c.wins {
		w := &c.wins[i]
		if !w.touched() && !w.lost || b.alg != SlidingWindow && b.find(w.n) != nil {
			continue
		}
		// It needs no record before its first own unit: the cell's own brings it back. If it may have had one that found no
		// room in the file, what it spent since it left the cell is not known.
		// A part's own record may have been cut short, so the greater count holds.
		own := b.open(w.n)
		own.used, own.lost, own.vague = max(own.used, w.used), w.lost || l.lostWindow(b, w.n), true
	}
}

func overflowID(id *BucketID, s span, alg Algorithm) BucketID {
	var c BucketID
	c[0] = id.class()
	c[1] = byte(alg)
	c[2] = id[14] % cellsPerClass
	binary.LittleEndian.PutUint64(c[4:], uint64(s))
	c[15] = id[15] & (shardCount - 1)
	return c
}

// overflowCell is where a bucket counts that found no room: shared with others of its policy, which makes its limit
// come sooner and never later.
func (l *bucketTable) overflowCell(sh *shard, id *BucketID, rule Rule) *bucket {
	cid := overflowID(id, spanOf(rule.Window), rule.Algorithm)
	if c := sh.cells[cid]; c != nil {
		sh.stats.overflow++
		return c
	}
	if len(sh.cells) >= cellsPerShard {
		sh.stats.cellsFull++
		return nil
	}
	sh.stats.overflow++
	return sh.addCell(cid, spanOf(rule.Window), rule.Algorithm)
}

func (sh *shard) addCell(cid BucketID, s span, alg Algorithm) *bucket {
	c := &bucket{id: cid, span: s, alg: alg, cell: true, live: true}
	c.wins = c.first[:0]
	if sh.cells == nil {
		sh.cells = make(map[BucketID]*bucket)
	}
	sh.cells[cid] = c
	return c
}

// window finds or makes the counts of part n; nil if the part is gone, or the bucket has too many open, which takes a
// clock that jumps about.
func (l *bucketTable) window(b *bucket, n int64) *window {
	if w := b.find(n); w != nil {
		return w
	}
	l.dropWindows(b)
	if g := b.grid(); int64(len(b.wins)) >= maxWindows*g.parts+2*l.slackMillis*(g.parts-1)/g.length() || l.expired(b, n) {
		return nil
	}
	w := b.open(n)
	w.lost = l.lostWindow(b, n)
	return w
}

// dropWindows forgets windows that no clock within the skew bound can reach any more. What is forgotten counts as
// lost from then on (lostWindow), so a clock that steps back further gains nothing.
func (l *bucketTable) dropWindows(b *bucket) {
	old := l.oldParts(b)
	keep := b.wins[:0]
	for _, w := range b.wins[:old] {
		if l.expired(b, w.n) {
			if len(b.slots) > 0 {
				l.records.writePart(b, &window{n: w.n})
			}
			if w.slot != noSlot {
				l.records.release(w.slot, w.n)
			}
			continue
		}
		keep = append(keep, w)
	}
	if len(keep) == old {
		return
	}
	keep = append(keep, b.wins[old:]...)
	clear(b.wins[len(keep):])
	b.wins = keep
	if len(keep) > 1 && l.records != nil {
		l.records.gather(b)
	}
}

// oldParts is how many of b's first parts ended so long ago that they may have expired.
func (l *bucketTable) oldParts(b *bucket) (count int) {
	var ended int64
	for _, s := range l.times.Load().list {
		ended = max(ended, s.ended)
	}
	for g := b.grid(); count < len(b.wins) && g.end(b.wins[count].n)+g.length()+l.slackMillis <= ended; {
		count++
	}
	return count
}

// sweepShard looks at up to n buckets of either form and frees those with nothing left to remember.
func (l *ledger) sweepShard(sh *shard, n int) {
	if sh.closed {
		return
	}
	l.sweepPacked(sh, n)
	for n = min(n, len(sh.slab)); n > 0; n-- {
		if sh.sweepAt >= len(sh.slab) {
			sh.sweepAt = 0
		}
		b := sh.slab[sh.sweepAt]
		sh.sweepAt++
		if b == nil || !b.live {
			continue
		}
		l.audit(sh, b)
		l.dropWindows(b)
		if l.idle(sh, b) {
			sh.drop(b)
		}
	}
}

// sweepCells frees overflow cells whose windows are gone. They are few.
func (l *ledger) sweepCells(sh *shard) {
	if sh.closed {
		return
	}
	for id, c := range sh.cells { // the order decides nothing
		l.dropWindows(c)
		if l.idle(sh, c) {
			delete(sh.cells, id)
		}
	}
}
