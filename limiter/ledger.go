package limiter

import (
	"math/bits"
	"slices"
	"sync"
	"sync/atomic"
)

// ledger is the deterministic part: every step takes the instant and gives back what to send. Given the same calls in
// the same order it does the same. Shards are locked one by one in rising order; nothing here waits.
type ledger struct {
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
	noHeadroom              bool // only in tests: every decision evaluates the rule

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
	newsAt    atomic.Uint32
	relay     relay
	restarted atomic.Bool   // this node or a peer has forgotten what the other one told it
	refused   atomic.Uint64 // packets not understood
	foreign   atomic.Uint64 // packets with a wrong sender or receiver

	// Of token buckets: until when this node holds nothing, on the monotonic clock; which rosters it used; when tick last ran;
	// how many there ever were.
	heldUntil      int64
	phases         atomic.Pointer[phases]
	ticked, births atomic.Int64
	tokens         *tokenFile // nil for none
	counted        atomic.Pointer[[]*census]
	leftCensus     atomic.Pointer[census] // of the nodes that left it to this one

	shards [shardCount]shard
	book   pledgeBook

	listMu sync.Mutex
	lists  map[[32]byte]*bequest // what leavers handed over

}

// ledgerConfig is what newLedger needs.
type ledgerConfig struct {
	self        string
	inc         uint64
	available   bool
	pledges     bool
	skewMillis  int64
	maxBuckets  int
	past        []stretch // in which earlier processes acted
	boot        uint64
	lostThrough int64
	startMono   int64 // the monotonic clock at the start
	records     *recordFile
	restored    []restoredWindow
	tokens      *tokenFile
}

// restoredWindow is what one record proves, in grains.
type restoredWindow struct {
	id       BucketID
	span     span
	alg      Algorithm
	cell     bool
	lost     bool
	n        int64
	ceiling  int64
	given    int64 // of the ceiling
	received int64
	slot     int32
	// A record of parts has, in place of ceiling and received, one byte of a count for each part from n on.
	parts  bool
	lane   lane
	digits [ringParts]byte
}

func newLedger(c ledgerConfig) *ledger {
	l := &ledger{
		self: c.self, selfHash: nodeHash(c.self), inc: c.inc, available: c.available,
		skewMillis: c.skewMillis, slackMillis: 2*c.skewMillis + 1000,
		maxPerShard: max(c.maxBuckets/shardCount, 8), fullPerShard: fullPerShard,
		ranBefore: len(c.past) > 0, lostThrough: c.lostThrough, boot: c.boot, records: c.records,
		peers: newPeerTable(), tokens: c.tokens,
	}
	before := &times{list: slices.Clone(c.past), mono: c.startMono}
	for i := range before.list {
		before.list[i].old = true
	}
	l.times.Store(before)
	l.view.Store(&view{})
	l.peers.add(c.self)
	l.book.on, l.book.ready = c.pledges, make(chan struct{}, 1)
	l.startPhases(c.startMono)
	l.relay.news.kind, l.relay.levels.kind = typeRelay, typeLevels
	for i := range l.shards {
		l.shards[i].records = c.records
	}
	for _, parts := range [...]bool{true, false} { // a weighted window is added to the parts' records
		for _, r := range c.restored {
			if r.parts == parts {
				l.restore(r)
				l.trim(&l.shards[shardOf(&r.id)], 0)
			}
		}
	}
	for _, r := range c.restored {
		// What a bucket took over from its cell has no separate record until the bucket spends in the same window.
		sh := &l.shards[shardOf(&r.id)]
		if b := sh.get(&r.id); b != nil {
			l.adopt(sh, b)
		}
		l.trim(sh, 0)
	}
	return l
}

// restore puts back what a record proves. Records are fewer than MaxBuckets allows, or were when they were written.
func (l *ledger) restore(r restoredWindow) {
	sh := &l.shards[shardOf(&r.id)]
	g := grid{r.span, 1}
	if r.parts {
		g.parts = slidingParts
	} else if l.goneBy(g, r.n) != nil {
		if r.slot != noSlot {
			l.records.release(r.slot, r.n)
		}
		return
	}
	var b *bucket
	if r.cell {
		if b = sh.cells[r.id]; b == nil {
			b = sh.addCell(r.id, r.span, r.alg)
		}
		// A cell stands for buckets that may have had their own counters, which found no room in the file.
		r.lost = r.lost || g.begin(r.n) <= l.lostThrough
	} else if b = sh.get(&r.id); b == nil {
		if b = sh.add(&r.id, r.span, r.alg); b == nil {
			// There is no room for names made up to collide: what the record proves cannot be kept apart.
			l.lostThrough = max(l.lostThrough, g.begin(r.n+ringParts*int64(btou(r.parts))))
			return
		}
	}
	if r.parts {
		l.restoreDigits(b, &r)
		return
	}
	if r.alg == SlidingWindow {
		l.restoreWeighted(b, &r)
		return
	}
	if b.find(r.n) != nil { // the process died while it moved the record: this is a copy
		if r.slot != noSlot {
			l.records.release(r.slot, r.n)
		}
		return
	}
	// The limit that it was spent under is not recorded.
	*b.open(r.n) = window{n: r.n, used: r.ceiling - r.given, given: r.given, received: r.received, slot: r.slot, lost: r.lost, vague: true}
}

func (l *ledger) markMillis() int64 { return l.times.Load().mark }

// outbox collects packets to be sent once no lock is held.
type outbox struct {
	data []byte
	to   []outPacket
}

type outPacket struct {
	peer       uint16
	start, end int
}

func (o *outbox) add(peer uint16, encode func([]byte) []byte) {
	start := len(o.data)
	o.data = encode(o.data)
	o.to = append(o.to, outPacket{peer, start, len(o.data)})
}

func validCharge(c *Charge) bool {
	return c.Cost >= 1 && c.Cost <= maxCost && validRule(&c.Rule)
}

func validRule(r *Rule) bool {
	if r.Limit < 0 || r.Limit > maxLimit || !validWindow(r.Window) || r.Window > maxWindow && r.Algorithm != FixedWindow {
		return false
	}
	switch r.Algorithm {
	case FixedWindow, SlidingWindow:
		return r.Burst == 0
	case TokenBucket:
		return r.Burst >= 1 && r.Burst <= maxLimit
	}
	return false
}

func (l *ledger) unlock(mask uint64) {
	for m := mask; m != 0; m &= m - 1 {
		l.shards[bits.TrailingZeros64(m)].mu.Unlock()
	}
}

// take charges all or none and fills verdicts. If shares that others are believed to hold would let the request pass, and w is
// not nil, it asks for them, leaves w with the first bucket that lacks some and returns pending: the caller takes again when w
// is woken, or after a while, and at last, after leave, with a nil w. w must be one that no other call uses.
func (l *ledger) take(t instant, charges []Charge, verdicts []Verdict, w *waiter, out *outbox) (outcome Outcome, pending bool) {
	var mask uint64
	for i := range charges {
		mask |= 1 << shardOf(&charges[i].Bucket)
	}
	return l.takeLocked(t, charges, verdicts, w, out, mask)
}

func (l *ledger) takeLocked(t instant, charges []Charge, verdicts []Verdict, w *waiter, out *outbox, mask uint64) (Outcome, bool) {
	v, h := l.view.Load(), l.times.Load()
	closed := false
	for m := mask; m != 0; m &= m - 1 {
		sh := &l.shards[bits.TrailingZeros64(m)]
		sh.mu.Lock()
		l.advance(sh, t.ms)
		closed = closed || sh.closed
	}
	if w != nil && w.on != nil { // only now, or what came for it could be given away first
		w.on.dropWaiter(w)
	}
	if closed {
		l.unlock(mask)
		for i := range charges {
			charges[i].charged = 0
			verdicts[i] = Verdict{Outcome: Undecided, Limit: charges[i].Rule.Limit, RetryAfter: 1}
		}
		return Undecided, false
	}
	for i := range charges {
		c := &charges[i]
		c.charged, c.id = 0, v.name(c.Bucket, c.Rule.Window, t.ms)
	}
	outcome, pending := Admitted, false
	if !l.takeHeadroom(v, h, charges, verdicts, t) {
		outcome, pending = l.decide(v, h, charges, verdicts, t, w, out)
	}
	for m := mask; m != 0; m &= m - 1 {
		l.trim(&l.shards[bits.TrailingZeros64(m)], t.mono)
	}
	l.unlock(mask)
	return outcome, pending
}

// decide evaluates the rule for all charges and fills verdicts. The caller holds the shards' locks.
func (l *ledger) decide(v *view, h *times, charges []Charge, verdicts []Verdict, t instant, w *waiter, out *outbox) (Outcome, bool) {
	outcome := Admitted
	for i := range charges {
		verdicts[i].Outcome = l.try(v, &charges[i], t)
		outcome = max(outcome, verdicts[i].Outcome)
	}
	pending, sent := false, len(out.to)
	if outcome != Admitted {
		for i := range charges {
			l.undo(&charges[i])
		}
		if outcome == Refused && w != nil {
			pending = l.seek(v, charges, verdicts, t, w, out)
		}
		if outcome == Refused && !pending && (w == nil || w.waited) {
			l.contest(charges, verdicts, w, t)
		}
		for i := 0; i < len(charges) && !pending; i++ {
			l.returnUnused(&charges[i], t, out)
		}
	} else {
		for i := range charges {
			l.settle(v, &charges[i], t, out)
		}
		if w != nil && w.waited {
			l.won(charges)
		}
	}
	if !pending {
		for i := range charges {
			if why := l.report(v, &charges[i], &verdicts[i], t, outcome, w == nil); why != 0 {
				l.shards[shardOf(&charges[i].Bucket)].note(&charges[i], t.ms, why)
			}
		}
	}
	// If settle sent a packet, it may have given units away. Then what try found is out of date.
	for i := 0; i < len(charges) && outcome == Admitted && len(out.to) == sent; i++ {
		l.leaveHeadroom(v, h, &charges[i], &verdicts[i], t)
	}
	return outcome, pending
}

// try spends c in memory if the rule allows, so that a bucket named twice counts twice. undo takes it back, under the
// same locks.
func (l *ledger) try(v *view, c *Charge, t instant) Outcome {
	if !validCharge(c) {
		return Refused
	}
	sh := &l.shards[shardOf(&c.Bucket)]
	b := l.obtain(sh, &c.id, c.Rule, false)
	if b == nil || b.span != span(c.Rule.Window*1000) || b.alg != c.Rule.Algorithm {
		return Undecided
	}
	if b.alg == TokenBucket {
		return l.tryTokens(v, b, c, t)
	}
	g := b.grid()
	n := g.at(t.ms)
	if b.cell && g.parts > 1 && l.off&noHandBackToCell == 0 && v.handedBack(&c.id, g.aligned(g.first(n))) {
		return Undecided // the cell does not know what the bucket spent in the window before
	}
	b.goBy(c.Rule.Limit)
	l.redeem(sh, v, b, n, c.Rule.Limit, t)
	s := l.stand(sh, v, b, n, c.Rule.Limit, t)
	if s.undecided {
		return Undecided
	}
	if c.Cost*grains > s.room {
		return Refused
	}
	if l.pledges(b) {
		if outcome := l.tryPledged(sh, b, n, c.Cost*grains, &s, t); outcome != Admitted {
			return outcome
		}
	}
	win := l.window(b, n)
	if win == nil {
		return Undecided
	}
	win.used += c.Cost * grains
	c.charged, c.spare = n+1, s.room-c.Cost*grains
	return Admitted
}

// at finds the bucket that c is counted in: its own, or the overflow cell that stood for it.
func (l *ledger) at(c *Charge) (*shard, *bucket) {
	sh := &l.shards[shardOf(&c.Bucket)]
	if b := sh.get(&c.id); b != nil {
		return sh, b
	}
	return sh, sh.cells[overflowID(&c.id, span(c.Rule.Window*1000), c.Rule.Algorithm)]
}

func (l *ledger) undo(c *Charge) {
	if c.charged == 0 {
		return
	}
	if _, b := l.at(c); b != nil && b.alg == TokenBucket {
		b.undoTokens(c)
	} else if b != nil {
		if win := b.find(c.charged - 1); win != nil {
			win.used -= c.Cost * grains
		}
	}
	c.charged = 0
}

// settle makes the spending of try final: the record first, because the answer goes out as soon as the locks are open.
func (l *ledger) settle(v *view, c *Charge, t instant, out *outbox) {
	sh, b := l.at(c)
	if b.alg == TokenBucket {
		l.settleTokens(sh, v, b, c, t, out)
		return
	}
	win := b.find(c.charged - 1)
	l.record(b, win)
	sh.touch(b, c.Rule.Limit, win)
	l.askAhead(sh, v, b, c, t, out)
}

// record writes win's ceiling ahead of the use that it covers. It is exact: one store to mapped memory costs less than
// what raising by chunks would leave unused after a restart.
func (l *ledger) record(b *bucket, win *window) {
	if l.records == nil || l.off&writeRecords != 0 || int64(b.span) < recordedMillis {
		return
	}
	if b.alg == SlidingWindow {
		l.records.writePart(b, win)
		return
	}
	if win.slot == noSlot {
		win.slot = l.records.claim(b, win)
		return
	}
	l.records.raise(win)
}

// touch notes that the others do not know b's counters yet. Near its limit they matter most.
func (sh *shard) touch(b *bucket, limit int64, win *window) {
	if b.cell || b.dirty && b.kind == markHot {
		return
	}
	kind, _ := b.urgency(limit, win)
	sh.touchAs(b, kind)
}

// touchAs lists b among the news of a kind, unless it is listed as urgently already.
func (sh *shard) touchAs(b *bucket, kind int) {
	if b.dirty {
		if kind == markCold || b.kind == markHot {
			return
		}
		sh.unlist(b)
	}
	sh.list(b, kind)
}

// urgency returns the kind of b's news after a change in win. For markCold, cold is how many more grains can be spent before
// the news becomes hot.
func (b *bucket) urgency(limit int64, win *window) (kind int, cold int64) {
	if cold = limit*grains/8 - 1 - b.load(win.n); len(win.cells) > 0 || cold < 0 {
		return markHot, 0
	}
	return markCold, cold
}

// load is what this node has used and given in the run that ends with part n, and after it.
func (b *bucket) load(n int64) (sum int64) {
	for i := len(b.wins) - 1; i >= 0 && b.wins[i].n >= b.grid().first(n); i-- {
		sum += b.wins[i].used + b.wins[i].given
	}
	return sum
}

// report fills all of the verdict except its outcome. It returns why the charge is not admitted, or 0 if it is. whole is the
// outcome of all charges together; it is 0 for a peek, which is not counted. last is true if the request has waited without
// success.
func (l *ledger) report(v *view, c *Charge, verdict *Verdict, t instant, whole Outcome, last bool) (why Reason) {
	sh := &l.shards[shardOf(&c.Bucket)]
	verdict.Limit = c.Rule.Limit
	verdict.Remaining, verdict.RetryAfter, verdict.Waited = 0, 0, false
	switch whole {
	case Admitted:
		sh.stats.admitted++
	case Refused:
		sh.stats.refused++
	case Undecided:
		sh.stats.undecided++
	}
	if !validCharge(c) {
		verdict.resetAt(t.ms + 1)
		verdict.RetryAfter = 1
		return 0
	}
	if c.Rule.Algorithm == TokenBucket {
		return l.reportTokens(v, c, verdict, t, last)
	}
	g := c.Rule.grid()
	n := g.at(t.ms)
	at := g.end(g.last(n))
	_, b := l.at(c)
	switch {
	case verdict.Outcome == Undecided:
		verdict.resetAt(at)
		verdict.RetryAfter = 1
		return l.whyUndecided(v, c, t)
	case b == nil:
	// It spent nothing, and made room for another charge of this very request: all that is known is the window.
	case verdict.Outcome == Refused:
		left := l.remaining(sh, v, b, n, c.Rule.Limit)
		if whole != 0 {
			b.noteRefusal(n, left, c)
		}
		if last {
			b.waitedInVain(t)
		}
		// Units that could not be fetched in time are not promised to this client.
		verdict.Remaining = min(left, c.Cost-1)
		st := l.stand(sh, v, b, n, c.Rule.Limit, t)
		at = max(l.retryMillis(sh, v, b, &st, c.Rule.Limit, c.Cost*grains, t), t.ms+1)
		if left >= c.Cost && b.ask.overdueAt != 0 && t.mono-b.ask.overdueAt < longWait {
			at = t.ms + 1 // units on their way are in no node's counters
		}
		why = l.whyRefused(v, b, c, &st, t, last)
	default:
		verdict.Remaining = l.remaining(sh, v, b, n, c.Rule.Limit)
	}
	if verdict.resetAt(at); verdict.Outcome == Refused {
		verdict.RetryAfter = ceilDiv(at-t.ms, 1000)
	}
	return why
}

// peek is take without the charge, the waiting and the asking. What peers are believed to have counts as there.
func (l *ledger) peek(t instant, charge Charge) Verdict {
	var verdict Verdict
	charges := [1]Charge{charge}
	c := &charges[0]
	v := l.view.Load()
	sh := &l.shards[shardOf(&c.Bucket)]
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if sh.closed {
		return Verdict{Outcome: Undecided, Limit: c.Rule.Limit, RetryAfter: 1}
	}
	defer l.trim(sh, t.mono)
	l.advance(sh, t.ms)
	c.id = v.name(c.Bucket, c.Rule.Window, t.ms)
	verdict.Outcome = l.try(v, c, t)
	switch {
	case verdict.Outcome == Admitted:
		l.undo(c)
	case verdict.Outcome == Refused && l.hopeful(v, charges[:], 0, t, nil):
		verdict.Outcome = Admitted
	}
	l.report(v, c, &verdict, t, 0, false)
	return verdict
}

// refund gives back what take charged, in the window that it charged.
func (l *ledger) refund(charges []Charge) {
	for i := range charges {
		c := &charges[i]
		if c.charged == 0 {
			continue
		}
		sh := &l.shards[shardOf(&c.Bucket)]
		sh.mu.Lock()
		// A bucket that moved between its own counters and an overflow cell meanwhile is left alone: units stay spent.
		if _, b := l.at(c); b != nil && !b.cell && !sh.closed { // closed: at looks into no record
			if b.alg == TokenBucket {
				if l.refundTokens(b, c) {
					sh.touchTokens(b)
					b.wake()
				}
			} else if win := b.find(c.charged - 1); win != nil && win.used >= c.Cost*grains {
				win.used -= c.Cost * grains
				win.vague = true
				sh.touch(b, c.Rule.Limit, win)
				b.wake()
			}
		}
		sh.mu.Unlock()
		c.charged = 0
	}
}

// close ends all deciding and recording: when it returns, nothing touches the records any more.
func (l *ledger) close() {
	for i := range l.shards {
		sh := &l.shards[i]
		sh.mu.Lock()
		sh.closed = true
		sh.mu.Unlock()
	}
}

// setState takes over a newer replicated state; one that is older than what is known changes nothing.
func (l *ledger) setState(s State) {
	v := newView(s, l.peers, l.self, l.list)
	v.gens = newGenerations(s.Resets, l.view.Load().gens)
	if l.off&obeyHorizon != 0 && len(v.rosters) > 0 {
		v.rosters = v.rosters[len(v.rosters)-1:]
		v.rosters[0].from, v.horizon = 0, 1<<60
	}
	for {
		old := l.view.Load()
		if v.older(old) {
			return
		}
		if l.view.CompareAndSwap(old, v) {
			l.announce(old, v)
			return
		}
	}
}

// restoreWeighted restores a record that a node below level 4 wrote for a whole sliding window. Its units count as spent in the
// last part in which the node can have acted.
func (l *ledger) restoreWeighted(b *bucket, r *restoredWindow) {
	g := b.grid()
	n := g.nearest(r.n, l.times.Load().reach())
	if r.lost {
		l.lostThrough = max(l.lostThrough, g.begin(n))
		l.records.losing(g.begin(n))
	}
	w := b.open(n)
	w.used, w.vague = max(w.used, whole(r.ceiling-r.received+grains-1)), true
	w.received = max(w.received, whole(r.received-r.ceiling))
	l.record(b, w)
	if r.slot != noSlot {
		l.records.release(r.slot, r.n)
	}
}
