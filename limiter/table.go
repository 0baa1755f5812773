package limiter

import (
	"encoding/binary"
	"sync"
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
func (l *ledger) advance(sh *shard, ms int64) {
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
func (l *ledger) obtain(sh *shard, id *BucketID, rule Rule, remote bool) *bucket {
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
	b := sh.add(id, span(rule.Window*1000), rule.Algorithm)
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
func (l *ledger) makeRoom(sh *shard) {
	const every = 8
	if sh.crowded++; sh.crowded > every && sh.crowded%every != 0 {
		return
	}
	before := sh.live
	if l.sweepShard(sh, 4); sh.live < before {
		sh.crowded = 0
	}
}

// adopt charges a bucket with all that its overflow cell has counted, its own units among them, in windows for which the bucket
// has no counters.
func (l *ledger) adopt(sh *shard, b *bucket) {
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
func (l *ledger) overflowCell(sh *shard, id *BucketID, rule Rule) *bucket {
	cid := overflowID(id, span(rule.Window*1000), rule.Algorithm)
	if c := sh.cells[cid]; c != nil {
		sh.stats.overflow++
		return c
	}
	if len(sh.cells) >= cellsPerShard {
		sh.stats.cellsFull++
		return nil
	}
	sh.stats.overflow++
	return sh.addCell(cid, span(rule.Window*1000), rule.Algorithm)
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
func (l *ledger) window(b *bucket, n int64) *window {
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
func (l *ledger) dropWindows(b *bucket) {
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
func (l *ledger) oldParts(b *bucket) (count int) {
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
		if len(c.wins) == 0 && l.idleTokens(sh, c) {
			delete(sh.cells, id)
		}
	}
}

// idle reports whether b has nothing left to remember. Unsent news does not keep a bucket alive.
func (l *ledger) idle(sh *shard, b *bucket) bool {
	if len(b.wins) > 0 || b.ask.waiters != nil || !l.idleTokens(sh, b) {
		return false
	}
	for i := range b.know {
		if n := b.know[i].n; b.grid().end(n)+b.span.length() > sh.maxMillis && b.grid().begin(n) <= sh.maxMillis+l.slackMillis {
			return false
		}
	}
	return true
}
