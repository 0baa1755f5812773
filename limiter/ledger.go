package limiter

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// ledger is the deterministic part: every step takes the instant and gives back what to send. Given the same calls in
// the same order it does the same. Shards are locked one by one in rising order; nothing here waits.
type ledger struct {
	*bucketTable
	windows windows
	tokens  tokenBuckets

	newsAt  atomic.Uint32
	relay   relay
	refused atomic.Uint64 // packets not understood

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

func newLedger(c ledgerConfig) *ledger {
	l := &ledger{bucketTable: newTable(&c)}
	l.relay.news.kind, l.relay.levels.kind = typeRelay, typeLevels
	l.tokens.restoreTokens(l.bucketTable, &c)
	l.sweep = l.sweepShard
	l.windows.restoreWindows(l.bucketTable, &c)
	return l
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

func (l *bucketTable) unlock(mask uint64) {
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
			ticketOf(&charges[i]).charged = 0
			verdicts[i] = Verdict{Outcome: Undecided, Limit: charges[i].Rule.Limit, RetryAfter: 1}
		}
		return Undecided, false
	}
	for i := range charges {
		c := &charges[i]
		ticketOf(c).charged, ticketOf(c).id = 0, v.name(c.Bucket, c.Rule.Window, t.ms)
	}
	outcome, pending := Admitted, false
	if !l.windows.takeHeadroom(v, h, charges, verdicts, t) {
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
			l.tokens.contest(charges, verdicts, w, t)
		}
		for i := 0; i < len(charges) && !pending; i++ {
			l.tokens.returnUnused(&charges[i], t, out)
		}
	} else {
		for i := range charges {
			l.settle(v, &charges[i], t, out)
		}
		if w != nil && w.waited {
			l.tokens.won(charges)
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
		l.windows.leaveHeadroom(v, h, &charges[i], &verdicts[i], t)
	}
	return outcome, pending
}

// at finds the bucket that c is counted in: its own, or the overflow cell that stood for it.
func (l *bucketTable) at(c *Charge) (*shard, *bucket) {
	sh := &l.shards[shardOf(&c.Bucket)]
	if b := sh.get(&ticketOf(c).id); b != nil {
		return sh, b
	}
	return sh, sh.cells[overflowID(&ticketOf(c).id, spanOf(c.Rule.Window), c.Rule.Algorithm)]
}

// record writes win's ceiling ahead of the use that it covers. It is exact: one store to mapped memory costs less than
// what raising by chunks would leave unused after a restart.
func (l *bucketTable) record(b *bucket, win *window) {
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
	ticketOf(c).id = v.name(c.Bucket, c.Rule.Window, t.ms)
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
		if ticketOf(c).charged == 0 {
			continue
		}
		sh := &l.shards[shardOf(&c.Bucket)]
		sh.mu.Lock()
		// A bucket that moved between its own counters and an overflow cell meanwhile is left alone: units stay spent.
		if _, b := l.at(c); b != nil && !b.cell && !sh.closed { // closed: at looks into no record
			l.refundCharge(sh, b, c)
		}
		sh.mu.Unlock()
		ticketOf(c).charged = 0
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
