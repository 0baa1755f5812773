package ledger

import (
	"math/bits"
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// borrowOrRefuse handles a request that this node cannot pay from its own share. It asks the peers for the missing units, and
// queues the request's waiter w. It reports whether the request must wait. If w.Probe is true (for TryTake, which never waits),
// borrowOrRefuse only reports whether the request would wait.
//
// A request may wait only if the peers' spare units suffice for it and for all earlier waiting requests. Otherwise it is refused
// at once, unless it has already waited and can retry in the next subwindow.
//
// If the request is refused, only the charges that no loan could cover keep the verdict Refused. The others get the verdict
// Admitted, so that the refusal names only the exhausted policies.
func (l *Ledger) borrowOrRefuse(
	v *roster.View, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant, w *table.Waiter, out *wire.Outbox,
) bool {
	if !w.Probe { // All calls of TryTake share one waiter, the one with w.Probe set. Do not modify it.
		w.LongWait = false
	}
	// Bit i of borrowable is set if a loan could cover charges[i]. Charges after the first 64 have no bit. If the request is
	// refused, their verdicts stay Refused even if a loan could cover them.
	var borrowable uint64
	exhausted := false
	for i := range charges {
		if verdicts[i].Outcome != rule.Refused {
			continue
		}
		mayBorrow := l.mayBorrow(v, charges, i, t, w)
		if mayBorrow {
			borrowable |= 1 << i
		} else {
			exhausted = true
		}
	}
	if exhausted {
		for i := range charges {
			if borrowable&(1<<i) != 0 && !l.usedUp(v, charges, i, t) {
				verdicts[i].Outcome = rule.Admitted
			}
		}
		return l.Windows.MoveOn(charges, verdicts, t, w)
	}
	if w.Probe {
		return true
	}
	var on *table.Bucket
	var cost, overdueAt int64
	sent := len(out.To)
	if !w.Waited {
		w.Rounds = 0
	}
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != rule.Refused {
			continue
		}
		sh, b := l.BucketOf(c)
		need := rule.TotalCost(charges, i) * rule.Unit
		l.borrow(sh, v, b, c, need, t, w, out)
		overdueAt = max(overdueAt, b.Ask.OverdueAt)
		if on == nil { // the request borrows for all its buckets, but waits only at the first
			on, cost = b, need
		}
	}
	if on == nil {
		return false
	}
	if len(out.To) > sent {
		w.Rounds++
	}
	w.Millis = t.Millis
	w.Subwindow = on.Grid().At(t.Millis)
	w.Retried(t.Mono, overdueAt)
	if w.Stuck() {
		moved := l.Windows.MoveOn(charges, verdicts, t, w)
		if moved {
			return true // MoveOn has queued w
		}
	}
	on.AddWaiter(w, cost)
	return true
}

// usedUp reports whether the cluster is known to have used too much of a window for charges[i]. A donor's last report may still show
// the units that a borrower has spent since. Its bucket must exist.
func (l *Ledger) usedUp(v *roster.View, charges []rule.Charge, i int, t rule.Instant) bool {
	c := &charges[i]
	if c.Rule.Algorithm == rule.TokenBucket || !l.Without.Keeps(rule.NameUsedUp) {
		return false
	}
	sh, b := l.BucketOf(c)
	return l.Windows.Remaining(sh, v, b, b.Grid().At(t.Millis), c.Rule.Limit) < rule.TotalCost(charges, i)
}

// CancelWait removes the waiting request w from its bucket's queue. The caller must pass the same charges as it passed to Take.
func (l *Ledger) CancelWait(w *table.Waiter, charges []rule.Charge) {
	var mask uint64
	for i := range charges {
		mask |= 1 << rule.ShardOf(&charges[i].Bucket)
	}
	for m := mask; m != 0; m &= m - 1 {
		l.Shards[bits.TrailingZeros64(m)].Mu.Lock()
	}
	if w.On != nil {
		w.On.DropWaiter(w)
	}
	l.Unlock(mask)
}

// Arrival returns the clock reading with which the waiting request w is tried again. It is the current time t, but with the wall
// clock set back to the request's arrival, w.Millis. (If the request has moved to a later subwindow, w.Millis is a time in that
// subwindow.) If w.Millis is too long ago, Arrival returns t unchanged.
//
// The request must count in the subwindow of its arrival, because its loans belong to that subwindow. A later subwindow would
// also be unfair. Suppose that the limit is 1 in each minute of the clock, and a request arrives in one minute but counts in the
// next. It would block the client's request of that minute.
//
// The shards still learn the current time, because it says which units have expired. The caller must hold no shard's lock.
func (l *Ledger) Arrival(w *table.Waiter, charges []rule.Charge, t rule.Instant) rule.Instant {
	w.NowMillis = t.Millis
	for i := range charges {
		sh := &l.Shards[rule.ShardOf(&charges[i].Bucket)]
		sh.Mu.Lock()
		l.Advance(sh, t.Millis)
		sh.Mu.Unlock()
	}
	// Set the clock back by no more than the allowed clock skew, because peers do not lend in a subwindow that ended earlier.
	maxAge := min(l.SkewMillis, 2*roster.LongWait/1e6)
	if slices.ContainsFunc(charges, func(c rule.Charge) bool { return c.Rule.Algorithm == rule.TokenBucket }) {
		// A token bucket must use the current roster. The wall clock selects that roster, so it may lag only a little.
		maxAge = roster.MaxPause / 1e6
	}
	if t.Millis > w.Millis && t.Millis <= w.Millis+maxAge {
		t.Millis = w.Millis
	}
	return t
}
