package ledger

import (
	"math/bits"
	"slices"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// borrowOrRefuse asks for what the refused charges lack. If the peers are not believed to have enough for this request and for those
// already waiting, the request is refused at once. Only the hopeless charges then stay refused, because the other policies do
// not object.
func (l *Ledger) borrowOrRefuse(v *roster.View, charges []rule.Charge, verdicts []rule.Verdict, t rule.Instant, w *table.Waiter, out *wire.Outbox) bool {
	if !w.Probe { // all requests share the probe
		w.NoShare = false
	}
	var hopeful uint64 // by index; a request of more charges than bits is refused by all of those beyond
	hopeless := false
	for i := range charges {
		if verdicts[i].Outcome != rule.Refused {
			continue
		}
		if l.mayBorrow(v, charges, i, t, w) {
			hopeful |= 1 << i
		} else {
			hopeless = true
		}
	}
	if hopeless {
		for i := range charges {
			if hopeful&(1<<i) != 0 {
				verdicts[i].Outcome = rule.Admitted
			}
		}
		return l.Windows.MoveOn(charges, verdicts, t, w)
	}
	if w.Probe {
		return true
	}
	var on *table.Bucket
	var units, overdueAt int64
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
			on, units = b, rule.TotalCost(charges, i)*rule.Unit
		}
	}
	if on == nil {
		return false
	}
	w.Rounds += int(rule.Bit(len(out.To) > sent))
	w.Millis, w.Subwindow = t.Millis, on.Grid().At(t.Millis)
	w.Retried(t.Mono, overdueAt)
	if !w.Stuck() || !l.Windows.MoveOn(charges, verdicts, t, w) {
		on.AddWaiter(w, units)
	}
	return true
}

// CancelWait takes w off the bucket it waits on. charges are those it was left with.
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

// Arrival returns t with the wall clock's time at which the request arrived, or to which MoveOn moved it. Its loans are for that part.
// Counted in a later one, the request would also be in the way when its client comes back after one window.
func (l *Ledger) Arrival(w *table.Waiter, charges []rule.Charge, t rule.Instant) rule.Instant {
	w.NowMillis = t.Millis
	most := min(l.SkewMillis, 2*roster.LongWait/1e6) // donors serve no older part
	if slices.ContainsFunc(charges, func(c rule.Charge) bool { return c.Rule.Algorithm == rule.TokenBucket }) {
		most = roster.MaxPause / 1e6 // their rosters go by the clock
	}
	if t.Millis > w.Millis && t.Millis <= w.Millis+most {
		t.Millis = w.Millis
	}
	return t
}
