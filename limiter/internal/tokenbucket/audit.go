package tokenbucket

import (
	"math/bits"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// This file is the auditor for token buckets. A token bucket has no windows whose counts could be added up. Instead, each node
// counts the units that it admits from some moment on. Its updates carry the count and how long ago the counting began. For any
// moment S, and any set of nodes that began to count after S,
//
//	the sum of their counts ≤ burst + rate · (now − S)
//
// Here, "now" is the time at which the last of their updates arrived. The auditor reports an excess if the inequality fails. A
// lost, late or repeated update can only lower the left side or raise the right side. The same is true of leaving out a node. So
// none of these can cause a false alarm.
//
// To compare a peer's count with S, the auditor needs the count's earliest possible start on this node's clock. Wall clocks may
// differ by any amount, so the node asks the peer for a reading of its monotonic clock (see roster.ClockBound).
//
// After a refund or a change of the rule, the counts could exceed burst + rate · (now − S) although the limit holds. So the node
// stops counting for as long as an empty bucket takes to fill. If it lends or returns tokens to a peer meanwhile, that peer
// pauses its count for the same duration.
//
// The auditor can miss an excess. Tokens that went unused after S hide an excess of the same size: if 5 went unused and 8 too
// many were admitted later, the auditor sees an excess of 3. It also misses any excess that a restart has caused.

const (
	// clockEvery is the interval, in nanoseconds, at which the auditor asks a peer for a reading of its monotonic clock.
	clockEvery = int64(10e9)
	// clockAgain is the shorter interval, in nanoseconds, at which a node asks for a peer's clock until the peer has answered.
	clockAgain = int64(1e9)
	// maxClockAsks bounds the peers that are asked for their clock in one gossip interval.
	maxClockAsks = 16
	// countFills says how long a node counts admitted units for the auditor before it starts again from 0. The period is
	// countFills times as long as an empty bucket takes to fill. In an endless count, the tokens that nobody used would add up,
	// and would hide an excess of the same size.
	countFills = 64
	// countNanos is the shortest time, in nanoseconds, after which a node restarts its count for the auditor because of its age.
	// It matters for buckets that fill quickly (see countFills).
	countNanos = int64(60e9)
	// auditStarts bounds the work of one audit. The nodes began to count at different times, and an audit checks the limit once
	// for the period since each of these times. It checks at most auditStarts periods.
	auditStarts = 16
)

// SetClockBound stores c as the way to convert the peer p's monotonic clock to this node's clock. It keeps the old conversion
// instead if that one is more precise, or if c dates from before the peer's latest restart.
//
// The parameter now is the monotonic time at which the clock reading in c arrived. The peer cannot have read its clock later than
// that. If the old conversion says that it did, the old conversion is wrong and is replaced. This happens after a clock has stood
// still, as in a frozen virtual machine.
func SetClockBound(p *roster.Peer, c roster.ClockBound, now int64) {
	old := p.Bound.Load()
	if old != nil {
		known := old.At(c.Theirs)
		morePrecise := old.Inc == c.Inc && known > c.Mine && known <= now
		if old.Inc > c.Inc || morePrecise {
			return
		}
	}
	p.Bound.CompareAndSwap(old, &c)
}

// AskClocks asks the given peers for a reading of their monotonic clock, which the auditor needs to compare times. It skips the
// peers that have sent no token bucket updates or have been asked recently.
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
		bs.AskClock(t, peer, send)
		asked++
		if asked == maxClockAsks {
			return
		}
	}
}

// AskClock asks one peer for a reading of its monotonic clock. The answer also tells the peer's roster.Pacer the round trip.
func (bs *Buckets) AskClock(t rule.Instant, peer uint16, send func(peer uint16, packet []byte)) {
	question := wire.ClockMessage{Receiver: bs.Peers.At(peer).Hash, Mono: t.Mono}
	send(peer, wire.AppendClock(nil, bs.Header(wire.TypeClock, t), &question))
}

// onClock handles a clock packet. If the packet is a question, onClock answers with this node's monotonic clock. If it is an
// answer, onClock stores how the peer's clock relates to this node's.
func (bs *Buckets) onClock(t rule.Instant, from uint16, h wire.Header, m *wire.ClockMessage, out *wire.Outbox) {
	if m.ReceiverInc == 0 {
		answer := wire.ClockMessage{Receiver: h.Sender, ReceiverInc: h.Inc, Echo: m.Mono, Mono: t.Mono}
		out.Add(from, func(buf []byte) []byte { return wire.AppendClock(buf, bs.Header(wire.TypeClock, t), &answer) })
		return
	}
	if m.ReceiverInc == bs.Inc && m.Echo <= t.Mono {
		SetClockBound(bs.Peers.At(from), roster.ClockBound{Inc: h.Inc, Mine: m.Echo, Theirs: m.Mono}, t.Mono)
		bs.Peers.At(from).Pacer.Answered(t.Mono - m.Echo)
	}
}

// Count adds admitted units to tk.Counted, the total that the auditor checks. The total starts again from 0 if the bucket was
// full, or if counting began too long ago. The parameter nanos is the length of the rule's window.
func Count(tk *table.Tokens, units, nanos int64) {
	if tk.Inexact() {
		return
	}
	if !tk.Spent || tk.At-tk.CountFrom > max(countNanos, fillNanos(tk, nanos, countFills)) {
		tk.CountFrom = tk.At / wire.TickNanos * wire.TickNanos
		tk.Counted = 0
	}
	tk.Counted = min(tk.Counted+units, rule.MaxWireUnit)
}

// uncount undoes the preceding call of [Count] with the same units. The bucket must not have been refilled between the two calls.
func uncount(tk *table.Tokens, units int64) {
	if !tk.Inexact() {
		tk.Counted = max(tk.Counted-units, 0)
	}
}

// fillNanos returns the nanoseconds that are needed to fill the empty bucket the given number of times. nanos is the length of
// the rule's window.
func fillNanos(tk *table.Tokens, nanos, times int64) int64 {
	if tk.Limit == 0 {
		return rule.MaxRefill
	}
	once := NanosUntil(max(tk.Burst, tk.Highest)*rule.Unit, 0, tk.Limit*rule.Unit, nanos)
	return min(once, rule.MaxRefill/times) * times
}

// markInexact pauses the counting of admissions for the auditor, so that a refund or a changed rule cannot cause a false alarm.
// The pause lasts as long as an empty bucket takes to fill, plus the time for all leases to end. The bucket is assumed to gain
// lowestLimit units per window, so pass the lowest limit that may have applied. The parameter nanos is the window's length.
func markInexact(tk *table.Tokens, lowestLimit, nanos int64) {
	till := rule.MaxRefill
	if lowestLimit > 0 {
		till = NanosUntil(max(tk.Burst, tk.Highest)*rule.Unit, 0, lowestLimit*rule.Unit, nanos)
	}
	// Lent tokens can stay in use for two lease durations. If the lender's answer is lost, the lender may send it again for one
	// duration. The borrower may then hold the tokens for another.
	till = rule.CeilDiv(tk.At+till+2*(rule.LeaseNanos+rule.GraceNanos), wire.TickNanos) * wire.TickNanos
	tk.CountFrom = max(tk.CountFrom, till)
	tk.Counted = 0
}

// forgetCounts drops the counts that peers have reported. It is called when the rule changes, because the counts belong to the
// old rule.
func forgetCounts(tk *table.Tokens) {
	if tk.Loans != nil {
		for i := range tk.Loans.Peers {
			tk.Loans.Peers[i].Counted = 0
		}
	}
}

// countAge returns how long this node has been counting admissions for the auditor, in milliseconds, rounded up. The parameter
// mono is the current monotonic time.
func countAge(tk *table.Tokens, mono int64) int64 {
	return max(rule.CeilDiv(max(mono, tk.At)-tk.CountFrom, wire.TickNanos), 0)
}

// mergeCount stores in k how many units a peer has admitted, for the auditor. The parameter counted is the number of units, and
// the parameter age is the number of milliseconds in which the peer admitted them. The parameter theirs is the peer's monotonic
// clock when it sent these figures.
//
// The count is ignored if the peer's limit or burst differs from b's, because the auditor cannot tell which rule applied. It is
// also ignored until the peer has reported its clock, which is needed to convert the count's start to this node's time.
func (bs *Buckets) mergeCount(b *table.Bucket, k *table.PeerTokens, rl *rule.Rule, counted, age, theirs int64) {
	p := bs.Peers.At(k.Peer)
	k.Counted = 0
	if !p.WantClock.Load() {
		p.WantClock.Store(true)
	}
	c := p.Bound.Load()
	if counted == 0 || rl.Limit != b.Tokens.Limit || rl.Burst != b.Tokens.Burst {
		return
	}
	if c == nil || c.Inc != k.Inc {
		return
	}
	if c.At(theirs) > k.Heard {
		// By the conversion c, the report was sent after it arrived. So one of the clocks has stood still, and c is wrong.
		p.Bound.CompareAndSwap(c, nil)
		return
	}
	began := c.At(theirs - age*wire.TickNanos)
	k.Counted = counted
	k.CountFrom = min(rule.FloorDiv(began, wire.TickNanos)*wire.TickNanos, k.Heard)
}

// Audit checks whether the nodes together have admitted more than b's rule allows. It notes any excess in the shard's statistics.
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
	for i := range tk.Loans.Peers {
		if k := &tk.Loans.Peers[i]; k.Counted > 0 && tried < auditStarts {
			most = max(most, excess(b, k.CountFrom))
			tried++
		}
	}
	if most > 0 {
		sh.NoteOver(table.AuditKey{ID: b.ID, N: -tk.Birth}, most)
	}
}

// excess returns the milliunits that the nodes have admitted beyond b's rule in a period. The parameter start is the monotonic
// time at which the period begins. The rule allows burst + rate · (time since start). A node is left out if it began to count
// before start. The result is 0 if there is no excess.
func excess(b *table.Bucket, start int64) int64 {
	tk := b.Tokens
	sum, end := int64(0), start
	if tk.Counted > 0 && tk.CountFrom >= start {
		sum = tk.Counted
		end = max(end, tk.At)
	}
	for i := range tk.Loans.Peers {
		if k := &tk.Loans.Peers[i]; k.Counted > 0 && k.CountFrom >= start {
			sum = min(sum+k.Counted, table.MaxSum/rule.Unit)
			end = max(end, k.Heard)
		}
	}
	t := end - start
	t += t/roster.DriftDivisor + wire.TickNanos // Clock drift and rounding must not cause a false alarm.
	if t < 0 || sum <= tk.Burst {
		return 0
	}
	hi, lo := bits.Mul64(uint64(t), uint64(tk.Limit*rule.Unit))
	nanos := uint64(b.Span.Nanos())
	if hi >= nanos {
		return 0 // The refill of the period exceeds 64 bits, so it covers any sum.
	}
	gained, _ := bits.Div64(hi, lo, nanos)
	return max((sum-tk.Burst)*rule.Unit-int64(min(gained, uint64(table.MaxSum))), 0)
}
