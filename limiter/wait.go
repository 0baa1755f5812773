package limiter

import (
	"time"

	"sluice/limiter/internal/table"
	"sluice/limiter/internal/wire"
)

// waitSlot is a waiter with what the shell needs to wait.
type waitSlot struct {
	table.Waiter
	timer *time.Timer
}

func stoppedTimer() *time.Timer {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}

// wait looks again whenever something came in, and after each pause for what was lost, until the time is up.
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
