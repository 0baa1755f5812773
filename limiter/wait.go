package limiter

import (
	"slices"
	"sync/atomic"
	"time"
)

// A request waits only for units that peers are believed to have. If they answer promptly and nothing comes of it, the belief was
// wrong, and the request is refused soon. If a living peer's answer is overdue, a machine or the network is busy. The request then
// waits on: a late answer is better than a wrong one. It also waits on while the pieces of a token keep coming, because a node that
// yields them to other nodes has to gather several times.

const (
	// shortWait is how long a request waits on a fast network. longWait bounds the whole wait.
	shortWait = int64(18e6)
	longWait  = int64(500e6)
	// gatherTrips is how many round trips it may take to gather the last units while several nodes race for them.
	gatherTrips = 9
	// partTrips is how many round trips a long wait spends on one part. Moving sooner would abandon loans that are only slow.
	partTrips = 5
	// longestPause is the most time between two looks. What is beyond it was a stall of this node, and does not count.
	longestPause = int64(50e6)
)

// patience is how a request's wait stands, in monotonic nanoseconds.
type patience struct {
	looked    int64 // when the request was last tried
	total     int64
	prompt    int64  // since an answer was last overdue, or the short wait began again
	gathered  int64  // the request's part of the grains lent to this node since prompt was last reset
	overdueAt int64  // as of the last look
	trips     int    // round trips, one after the other, for the request's present part
	tripFrom  uint64 // the answer to an ask with a higher sequence ends the next round trip
	nowMillis int64  // the wall clock at this look; 0 at the first
	// trip is the longest round trip of a prompt answer. Answers raise it while the request reads it without the shard's lock.
	trip atomic.Int64
}

// look notes that the request goes on waiting at mono. overdueAt is when an ask for its buckets was last found overdue.
func (w *waiter) look(mono, overdueAt int64) {
	if !w.waited {
		w.patience = patience{looked: mono, overdueAt: overdueAt}
		return
	}
	passed := max(mono-w.looked, 0)
	w.total += min(passed, longestPause)
	w.prompt += min(passed, askAgainNanos)
	if w.guest || overdueAt > w.overdueAt || w.woken && passed > askAgainNanos || w.prompt >= w.short() && 2*w.gathered >= w.units {
		w.prompt, w.gathered = 0, 0
	}
	w.looked, w.overdueAt = mono, overdueAt
}

// mayAsk reports whether the request may cause more asks now. After maxRounds only its timer lets it.
func (w *waiter) mayAsk() bool { return w.rounds < maxRounds || !w.woken }

// short returns how long the request waits while no answer is overdue.
func (p *patience) short() int64 { return max(shortWait, gatherTrips*p.trip.Load()) }

// pause returns the nanoseconds until the next look, or 0 if the time is up. Pauses grow, because each look repeats the asks.
func (p *patience) pause() int64 {
	next := min(askAgainNanos, p.short()-p.prompt)
	if p.prompt == 0 {
		next = min(max(next, p.total/4), longestPause)
	}
	return max(min(next, longWait-p.total), 0)
}

// overdue notes that a peer has not answered an ask for b in time.
func (l *bucketTable) overdue(b *bucket, peer uint16, t instant) {
	if l.peers.at(peer).silent(t.mono) && l.off&awaitOverdue == 0 {
		b.ask.overdueAt = t.mono
	}
}

// answeredLate notes that an answer for b was overdue when it arrived. A waiting request can miss that: it sees only the asks that
// are open when it looks, and a repeated ask seems new.
func (l *bucketTable) answeredLate(b *bucket, t instant) {
	if b.ask.queued > 0 && l.off&(awaitOverdue|noteLateAnswers) == 0 {
		b.ask.overdueAt = t.mono
	}
}

// answeredAfter tells b's waiting requests how many nanoseconds a prompt answer took, if their client seems to keep its limit.
func (l *bucketTable) answeredAfter(b *bucket, trip int64, t instant) {
	if gatherTrips*trip <= shortWait || l.off&awaitRoundTrips != 0 || !l.keeping(b, t) {
		return
	}
	if b.tok != nil && b.tok.content < b.ask.waiting/4 {
		return // no progress: if the bucket is empty, a longer wait only costs packets
	}
	for w := b.ask.waiters; w != nil; w = w.next {
		w.trip.Store(max(w.trip.Load(), trip))
	}
}

// gather tells b's waiting requests that grains of tokens were lent to this node. If a request has received half of its cost,
// it gets another short wait. Grains that it yields and borrows again count again, so only longWait bounds a long race.
func (b *bucket) gather(lent int64) {
	for w := b.ask.waiters; w != nil; w = w.next {
		w.gathered += lent / int64(b.ask.queued)
	}
}

// countTrip counts the answer to an ask for part n as a round trip of the requests that wait in that part.
func (l *bucketTable) countTrip(b *bucket, n int64, askSeq uint64) {
	for w := b.ask.waiters; w != nil; w = w.next {
		if w.part == n && askSeq > w.tripFrom {
			w.trips, w.tripFrom = w.trips+1, l.seq.Load()
		}
	}
}

// stuck reports whether the request should give up its part. It has then used half of its wait, and answers have not helped.
func (p *patience) stuck() bool {
	return p.prompt >= p.short()/2 && p.trips > 0 || p.total >= longWait/2 && p.trips >= partTrips
}

// moveOn moves a waiting request to the next part of a sliding window, if that has begun. It reports whether it did.
//
// A unit must be free at one node in all runs that hold the request's part. Later requests may have taken those units, and left only
// units that became free afterwards. Moving is the last resort and goes part by part, because the request then counts for longer.
func (l *windows) moveOn(charges []Charge, verdicts []Verdict, t instant, w *waiter) bool {
	if !w.waited || w.pause() == 0 || l.off&moveOvertaken != 0 {
		return false
	}
	for i := range charges {
		c := &charges[i]
		if verdicts[i].Outcome != Refused || c.Rule.Algorithm != SlidingWindow {
			continue
		}
		g := c.Rule.grid()
		next := g.at(t.ms) + 1
		if _, b := l.at(c); b != nil && g.begin(next) <= w.nowMillis && l.keeping(b, t) {
			w.ms, w.part, w.rounds, w.trips = g.begin(next), next, 0, 0
			b.addWaiter(w, asked(charges, i)*grains)
			w.wake()
			return true
		}
	}
	return false
}

// arrival returns t with the wall clock's time at which the request arrived, or to which moveOn moved it. Its loans are for that part.
// Counted in a later one, the request would also be in the way when its client comes back after one window.
func (l *ledger) arrival(w *waiter, charges []Charge, t instant) instant {
	w.nowMillis = t.ms
	most := min(l.skewMillis, 2*longWait/1e6) // donors serve no older part
	if slices.ContainsFunc(charges, func(c Charge) bool { return c.Rule.Algorithm == TokenBucket }) {
		most = longestPause / 1e6 // their rosters go by the clock
	}
	if t.ms > w.ms && t.ms <= w.ms+most {
		t.ms = w.ms
	}
	return t
}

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

// wait looks again whenever something came in, and after each pause for what was lost, until the time is up.
func (l *Limiter) wait(charges []Charge, verdicts []Verdict, slot *waitSlot) Outcome {
	l.waits.Add(1)
	began := time.Now()
	outcome, pending := Refused, true
	for w := &slot.waiter; pending; {
		if pause := slot.pause(); pause > 0 {
			slot.timer.Reset(time.Duration(pause))
			select {
			case <-slot.ch:
				slot.timer.Stop()
			case <-slot.timer.C:
			}
		} else {
			l.timeouts.Add(1)
			l.ledger.leave(w, charges)
			w = nil
		}
		var out outbox
		outcome, pending = l.ledger.take(l.ledger.arrival(&slot.waiter, charges, l.instant()), charges, verdicts, w, &out)
		l.flush(&out)
	}
	for i := range verdicts {
		verdicts[i].Waited = true
	}
	l.waitTimes.observe(time.Since(began))
	return outcome
}
