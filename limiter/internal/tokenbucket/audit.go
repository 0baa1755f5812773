package tokenbucket

import (
	"math/bits"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// The auditor of token buckets. There are no windows to sum up, so each node counts what it admits from some moment on, and says
// how much and how long ago that was. Then for any moment S, and any nodes that began to count after it,
//
//	what these count ≤ burst + rate · (now − S)
//
// where now is when the last of them was heard. News that is lost, late or repeated makes the left side smaller or the right
// one greater, and so does leaving nodes out. What it takes is a moment by this node's clock before which another node did not
// count (ClockBound): wall clocks may differ by anything, so that comes from asking for the reading of its monotonic clock.
// What was counted and does not count after all (a refund), or was had by another rule, makes the counts of a node *blurred*:
// it begins again once a bucket that had spent it all would be full again. Whoever borrows from it meanwhile, or gets back what
// it lent to it, is blurred for as long.
//
// An excess shows only as far as it exceeds what was left unused after S. An excess caused by a restart does not show.

const (
	// clockEvery is how often a node that speaks of token buckets is asked for its clock, clockAgain the same until it answers;
	// maxClockAsks bounds the questions of one interval.
	clockEvery   = int64(10e9)
	clockAgain   = int64(1e9)
	maxClockAsks = 16
	// countFills is after how many times of filling the bucket a node counts again, countNanos the least time for that: what an
	// attack leaves unused adds up, and hides as much of an excess.
	countFills = 64
	countNanos = int64(60e9)
	// auditStarts bounds the moments S that are tried.
	auditStarts = 16
)

// Bind adopts the bound that an answer received at now proves, if it is better than the known one. The known bound is wrong if
// it places a past reading after now. Then one of the clocks stood still, as in a frozen machine.
func Bind(p *roster.Peer, c roster.ClockBound, now int64) {
	old := p.Bound.Load()
	if old != nil {
		known := old.At(c.Theirs)
		if old.Inc > c.Inc || old.Inc == c.Inc && known > c.Mine && known <= now {
			return
		}
	}
	p.Bound.CompareAndSwap(old, &c)
}

// AskClocks asks those whose levels were heard, now and then, what their clocks show.
func (bs *Buckets) AskClocks(t rule.Instant, to []uint16, send func(peer uint16, packet []byte)) {
	asked := 0
	for _, peer := range to {
		p := bs.Peers.At(peer)
		if !p.WantClock.Load() {
			continue
		}
		pause := clockAgain
		if c := p.Bound.Load(); c != nil && c.Inc == p.Inc.Load() {
			pause = clockEvery
		}
		if p.ClockAskedAt != 0 && t.Mono-p.ClockAskedAt < pause {
			continue
		}
		p.ClockAskedAt = max(t.Mono, 1)
		p.WantClock.Store(false)
		send(peer, wire.AppendClock(nil, bs.Header(wire.TypeClock, t), &wire.ClockMessage{Receiver: p.Hash, Mono: t.Mono}))
		if asked++; asked == maxClockAsks {
			return
		}
	}
}

func (bs *Buckets) onClock(t rule.Instant, from uint16, h wire.Header, m *wire.ClockMessage, out *wire.Outbox) {
	if m.ReceiverInc == 0 {
		answer := wire.ClockMessage{Receiver: h.Sender, ReceiverInc: h.Inc, Echo: m.Mono, Mono: t.Mono}
		out.Add(from, func(buf []byte) []byte { return wire.AppendClock(buf, bs.Header(wire.TypeClock, t), &answer) })
		return
	}
	if m.ReceiverInc == bs.Inc && m.Echo <= t.Mono {
		Bind(bs.Peers.At(from), roster.ClockBound{Inc: h.Inc, Mine: m.Echo, Theirs: m.Mono}, t.Mono)
	}
}

// count notes an admission. It begins again if nothing was missing.
func count(tk *table.Tokens, units, nanos int64) {
	if tk.At < tk.CountFrom {
		return
	}
	if !tk.Spent || tk.At-tk.CountFrom > max(countNanos, fillNanos(tk, nanos, countFills)) {
		tk.CountFrom, tk.Counted = tk.At/wire.LevelNanos*wire.LevelNanos, 0
	}
	tk.Counted = min(tk.Counted+units, rule.MaxWireUnit)
}

// uncount takes back what was counted at this very instant.
func uncount(tk *table.Tokens, units int64) {
	if tk.At >= tk.CountFrom {
		tk.Counted = max(tk.Counted-units, 0)
	}
}

// fillNanos is how long it takes to fill the bucket so many times.
func fillNanos(tk *table.Tokens, nanos, times int64) int64 {
	if tk.Limit == 0 {
		return rule.MaxRefill
	}
	return min(NanosUntil(max(tk.Burst, tk.Highest)*rule.Unit, 0, tk.Limit*rule.Unit, nanos), rule.MaxRefill/times) * times
}

// markInexact ends the counting until a bucket that is empty now would be full, and all loans are over. least is the lowest limit
// that has to do with it.
func markInexact(tk *table.Tokens, least, nanos int64) {
	till := rule.MaxRefill
	if least > 0 {
		till = NanosUntil(max(tk.Burst, tk.Highest)*rule.Unit, 0, least*rule.Unit, nanos)
	}
	// Twice the lease: an answer that was lost is given again as long as its loan runs.
	till = rule.CeilDiv(tk.At+till+2*(rule.LeaseNanos+rule.GraceNanos), wire.LevelNanos) * wire.LevelNanos
	tk.CountFrom, tk.Counted = max(tk.CountFrom, till), 0
}

// forgetCounts drops what peers count, by the rule that was in force here before.
func forgetCounts(tk *table.Tokens) {
	if tk.Loans != nil {
		for i := range tk.Loans.Levels {
			tk.Loans.Levels[i].Counted = 0
		}
	}
}

// countAge is how many milliseconds before mono the node began to count, rounded up.
func countAge(tk *table.Tokens, mono int64) int64 {
	return max(rule.CeilDiv(max(mono, tk.At)-tk.CountFrom, wire.LevelNanos), 0)
}

// mergeCount takes over what a peer counts: age milliseconds after it began, by its clock then, which showed theirs. Counts by
// another rule are left out: which one was in force where is not known.
func (bs *Buckets) mergeCount(b *table.Bucket, k *table.Level, rl *rule.Rule, counted, age, theirs int64) {
	p := bs.Peers.At(k.Peer)
	k.Counted = 0
	if !p.WantClock.Load() {
		p.WantClock.Store(true)
	}
	c := p.Bound.Load()
	if counted == 0 || rl.Limit != b.Tokens.Limit || rl.Burst != b.Tokens.Burst || c == nil || c.Inc != k.Inc {
		return
	}
	if c.At(theirs) > k.Heard {
		p.Bound.CompareAndSwap(c, nil) // a clock stood still (bind)
		return
	}
	k.Counted, k.CountFrom = counted, min(rule.FloorDiv(c.At(theirs-age*wire.LevelNanos), wire.LevelNanos)*wire.LevelNanos, k.Heard)
}

// Audit looks for an excess in b.
func (bs *Buckets) Audit(sh *table.Shard, b *table.Bucket) {
	tk := b.Tokens
	if tk == nil || tk.Limit == 0 || tk.Loans == nil {
		return
	}
	most := int64(0)
	tried := 0
	if tk.Counted > 0 {
		most = excess(b, tk.CountFrom)
		tried++
	}
	for i := range tk.Loans.Levels {
		if k := &tk.Loans.Levels[i]; k.Counted > 0 && tried < auditStarts {
			most = max(most, excess(b, k.CountFrom))
			tried++
		}
	}
	if most > 0 {
		sh.NoteOver(table.AuditKey{ID: b.ID, N: -tk.Birth}, most)
	}
}

// excess is by how many grains all that began to count at start or after it is beyond what may have passed since.
func excess(b *table.Bucket, start int64) int64 {
	tk := b.Tokens
	sum, end := int64(0), start
	if tk.Counted > 0 && tk.CountFrom >= start {
		sum, end = tk.Counted, max(end, tk.At)
	}
	for i := range tk.Loans.Levels {
		if k := &tk.Loans.Levels[i]; k.Counted > 0 && k.CountFrom >= start {
			sum, end = min(sum+k.Counted, table.MaxSum/rule.Unit), max(end, k.Heard)
		}
	}
	t := end - start
	if t += t/roster.DriftDivisor + wire.LevelNanos; t < 0 || sum <= tk.Burst {
		return 0
	}
	hi, lo := bits.Mul64(uint64(t), uint64(tk.Limit*rule.Unit))
	nanos := uint64(b.Span.Nanos())
	if hi >= nanos {
		return 0
	}
	gained, _ := bits.Div64(hi, lo, nanos)
	return max((sum-tk.Burst)*rule.Unit-int64(min(gained, uint64(table.MaxSum))), 0)
}
