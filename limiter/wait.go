package limiter

import (
	"time"

	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// waitSlot holds the state of a request that waits for a loan, and the timer for its retries. Slots are reused through the pool
// Limiter.waiters, so a request need not allocate one.
type waitSlot struct {
	table.Waiter
	timer *time.Timer
}

// stoppedTimer returns a timer that does not fire until it is reset.
func stoppedTimer() *time.Timer {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}

// wait retries a pending request until it is decided, and returns the outcome. It retries whenever the ledger wakes the request.
// It also retries on a timer, because a packet may have been lost. When the time is up, one last try decides the request without
// waiting.
func (l *Limiter) wait(charges []Charge, verdicts []Verdict, slot *waitSlot) Outcome {
	l.waits.Add(1)
	began := time.Now()
	outcome, pending := Refused, true
	for w := &slot.Waiter; pending; {
		if pause := slot.Pause(); pause > 0 {
			slot.timer.Reset(time.Duration(pause))
			select {
			case <-slot.Ch:
				slot.timer.Stop()
			case <-slot.timer.C:
			}
		} else {
			l.timeouts.Add(1)
			l.ledger.CancelWait(w, charges)
			w = nil
		}
		var out wire.Outbox
		outcome, pending = l.ledger.Take(l.ledger.Arrival(&slot.Waiter, charges, l.instant()), charges, verdicts, w, &out)
		l.flush(&out)
	}
	for i := range verdicts {
		verdicts[i].Waited = true
	}
	l.waitTimes.observe(time.Since(began))
	return outcome
}
