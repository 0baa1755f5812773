package limiter

import (
	"sync/atomic"
	"time"
)

// No bound on waiting holds while goroutines get no processor. These are the waits above 20 ms in `sluice bench accuracy`
// (flash, hopping, random and sustained; limits 100 and 1,000), with three nodes and the client on two cores:
//
//	setup                                          in flight   late waits
//	beside eight busy loops                        8           0 of 221
//	both cores saturated                           128         0 of 2,750
//	                                               512         595 of 29,059
//	                                               1,500       2,870 of 30,524
//	nodes at niceness -10                          512; 1,500  0 of 3,321; 0 of 3,464
//	the same in network namespaces, no hopping     1,500       375 of 7,060 (95 of 3,327 without niceness)
//	nodes at -15, client at 15                     512; 1,500  24 of 3,376; 0 of 2,960
//	nodes' groups at 10 times the client's weight  1,500       0 of 1,685 (450 of 2,093 at equal weights)
//	one node on its own core, requests spread      512; 1,500  0 of 1,858; 0 of 867
//	the same in network namespaces                 1,500       29 of 2,017
//	all requests at that node, core 90 % busy      512; 1,500  35 of 10,479; 64 of 9,761
//
// One measured cause is the kernel, which kept threads waiting for up to 48 ms. A maxWait of 6 ms makes fewer answers late, but
// 25 % of the waits fail instead of 13 %, and all of them on a slower network. Not waiting at all would refuse clients that
// have units left.

const (
	// maxWait is the longest wait for shares. The rest of the promised waitBound is a margin for a busy processor.
	maxWait   = 12 * time.Millisecond
	waitBound = 20 * time.Millisecond
	// latenessHalves is after how long without another late waiter half the lateness is forgotten.
	latenessHalves = 50 * time.Millisecond
)

// waitSlot is a waiter with what the shell needs to wait.
type waitSlot struct {
	waiter
	timer *time.Timer
}

func stoppedTimer() *time.Timer {
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}

// lateness is how late waiters have been woken of late: on a machine without a processor to spare, a timer, and the goroutine
// that it wakes, come many milliseconds after their time. The greatest counts, halved every latenessHalves.
type lateness struct{ nanos, at atomic.Int64 }

func (l *lateness) note(mono int64, late time.Duration) {
	if late > l.now(mono) {
		l.nanos.Store(int64(late))
		l.at.Store(mono)
	}
}

func (l *lateness) now(mono int64) time.Duration {
	return time.Duration(l.nanos.Load() >> min(max(mono-l.at.Load(), 0)/int64(latenessHalves), 62))
}

// patience is how long a request may wait, so that its answer comes within waitBound even if it is woken twice as late as
// others were: not at all, if they were late by half of that.
func patience(late time.Duration) time.Duration {
	return min(maxWait, waitBound-2*late)
}

// wait looks again whenever something came in, and every few milliseconds for what was lost, until the time is up. A client
// that keeps its limit gets a late answer rather than a wrong one: time in which this node had no processor does not count for it.
func (l *Limiter) wait(charges []Charge, verdicts []Verdict, slot *waitSlot) Outcome {
	usual := patience(l.lateness.now(l.instant().mono))
	keeps := slot.keeps
	if keeps {
		usual = maxWait
	}
	if usual <= 0 && !slot.guest {
		l.waitsSkipped.Add(1)
		return l.decide(charges, verdicts, slot)
	}
	l.waits.Add(1)
	began := time.Now()
	outcome, pending := Refused, true
	for pending {
		waited := time.Since(began)
		left := usual - waited
		if slot.guest {
			left = guestWait - waited
		}
		if left > 0 {
			next := min(left, time.Duration(askAgainNanos))
			slot.timer.Reset(next)
			select {
			case <-slot.ch:
				slot.timer.Stop()
			case <-slot.timer.C:
				l.lateness.note(l.instant().mono, time.Since(began)-waited-next)
			}
			if late := time.Since(began) - waited - next; keeps && late > (waitBound-maxWait)/2 {
				usual = min(usual+late, guestWait)
			}
		}
		if left <= 0 {
			l.timeouts.Add(1)
			outcome, pending = l.decide(charges, verdicts, slot), false
		} else {
			outcome, pending = l.again(charges, verdicts, slot, &slot.waiter)
		}
	}
	for i := range verdicts {
		verdicts[i].Waited = true
	}
	l.waitTimes.observe(time.Since(began))
	return outcome
}

// decide ends a wait with what can be had now.
func (l *Limiter) decide(charges []Charge, verdicts []Verdict, slot *waitSlot) Outcome {
	outcome, _ := l.again(charges, verdicts, slot, nil)
	return outcome
}

// again takes a waiter out of its queues and looks again. pending is true if w is back in the queues.
func (l *Limiter) again(charges []Charge, verdicts []Verdict, slot *waitSlot, w *waiter) (outcome Outcome, pending bool) {
	l.ledger.leave(&slot.waiter, charges)
	select { // it may have been woken while its timer went off
	case <-slot.ch:
	default:
	}
	var out outbox
	outcome, pending = l.ledger.take(slot.arrival(l.instant()), charges, verdicts, w, &out)
	l.flush(&out)
	return outcome, pending
}

// arrival returns t with the wall clock's time at which the request arrived. Counted in a later part, the request would still be in
// the way when its client comes back after one window. A guest may wait too long for that.
func (w *waiter) arrival(t instant) instant {
	if t.ms > w.ms && t.ms <= w.ms+2*waitBound.Milliseconds() {
		t.ms = w.ms
	}
	return t
}
