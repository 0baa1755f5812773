package ledger

import (
	"math/bits"
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// borrowOrRefuse asks the peers for the units that the refused charges lack, and queues w. It reports whether the request is
// pending. If w is a probe, borrowOrRefuse neither asks nor queues.
//
// The peers must have reported enough spare units for this request and for the requests that already wait. Otherwise the request
// is refused at once, unless it can move on to the next subwindow. The verdict of each charge that a loan could have covered then
// becomes Admitted, because its policy is not the reason for the refusal.
func (l *Ledger) borrowOrRefuse(
	v *roster.View, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant, w *table.Waiter, out *wire.Outbox,
) bool {
	if !w.Probe { // All requests share one probe, so it must not be modified.
		w.LongWait = false
	}
	// Bit i of borrowable is set if a loan could cover charges[i]. Charges after the first 64 have no bit, so they stay refused
	// if the request is refused.
	var borrowable uint64
	exhausted := false
	for i := range charges {
		if verdicts[i].Outcome != rule.Refused {
			continue
		}
		if l.mayBorrow(v, charges, i, t, w) {
			borrowable |= 1 << i
		} else {
			exhausted = true
		}
	}
	if exhausted {
		for i := range charges {
			if borrowable&(1<<i) != 0 {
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
		l.borrow(sh, v, b, c, rule.TotalCost(charges, i)*rule.Unit, t, w, out)
		overdueAt = max(overdueAt, b.Ask.OverdueAt)
		if on == nil {
			on, cost = b, rule.TotalCost(charges, i)*rule.Unit
		}
	}
	if on == nil {
		return false
	}
	w.Rounds += int(rule.Bit(len(out.To) > sent))
	w.Millis, w.Subwindow = t.Millis, on.Grid().At(t.Millis)
	w.Retried(t.Mono, overdueAt)
	if !w.Stuck() || !l.Windows.MoveOn(charges, verdicts, t, w) {
		on.AddWaiter(w, cost)
	}
	return true
}

// CancelWait removes w from the queue of the bucket that it waits for. charges must be the charges that were passed to Take with
// w.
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

// Arrival returns the instant at which to retry the waiting request w, given the current instant t. It sets the wall-clock time
// back to when the request arrived, or to where window.Windows.MoveOn has moved it. If that time is too long ago, Arrival returns
// t unchanged.
//
// There are two reasons for this. The request's loans belong to the subwindow of its arrival. And if the request counted in a
// later subwindow, it would still count when its client returns one window later.
func (l *Ledger) Arrival(w *table.Waiter, charges []rule.Charge, t rule.Instant) rule.Instant {
	w.NowMillis = t.Millis
	maxAge := min(l.SkewMillis, 2*roster.LongWait/1e6) // Peers do not lend in an older subwindow.
	if slices.ContainsFunc(charges, func(c rule.Charge) bool { return c.Rule.Algorithm == rule.TokenBucket }) {
		maxAge = roster.MaxPause / 1e6 // The wall clock selects a token bucket's roster, so the time must stay nearly current.
	}
	if t.Millis > w.Millis && t.Millis <= w.Millis+maxAge {
		t.Millis = w.Millis
	}
	return t
}
