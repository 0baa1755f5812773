package table

import (
	"sync/atomic"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// A request waits only for units that peers are believed to have. If they answer promptly and nothing comes of it, the belief was
// wrong, and the request is refused soon. If a living peer's answer is overdue, a machine or the network is busy. The request then
// waits on: a late answer is better than a wrong one. It also waits on while the pieces of a token keep coming, because a node that
// yields them to other nodes has to gather several times.

const (
	// shortWait is how long a request waits on a fast network. LongWait bounds the whole wait.
	shortWait = int64(18e6)
	// borrowTrips is how many round trips it may take to gather the last units while several nodes race for them.
	borrowTrips = 9
	// subwindowTrips is how many round trips a long wait spends on one part. Moving sooner would abandon loans that are only slow.
	subwindowTrips = 5
)

// waitTimer is how a request's wait stands, in monotonic nanoseconds.
type waitTimer struct {
	retriedAt int64 // when the request was last tried
	total     int64
	prompt    int64  // since an answer was last overdue, or the short wait began again
	Borrowed  int64  // the request's part of the grains lent to this node since prompt was last reset
	overdueAt int64  // as of the last look
	Trips     int    // round trips, one after the other, for the request's present part
	tripFrom  uint64 // the answer to an ask with a higher sequence ends the next round trip
	NowMillis int64  // the wall clock at this look; 0 at the first
	// trip is the longest round trip of a prompt answer. Answers raise it while the request reads it without the shard's lock.
	trip atomic.Int64
}

// Retried notes that the request goes on waiting at mono. overdueAt is when an ask for its buckets was last found overdue.
func (w *Waiter) Retried(mono, overdueAt int64) {
	if !w.Waited {
		w.waitTimer = waitTimer{retriedAt: mono, overdueAt: overdueAt}
		return
	}
	passed := max(mono-w.retriedAt, 0)
	w.total += min(passed, roster.MaxPause)
	w.prompt += min(passed, AskAgainNanos)
	if w.NoShare || overdueAt > w.overdueAt || w.Woken && passed > AskAgainNanos || w.prompt >= w.short() && 2*w.Borrowed >= w.Cost {
		w.prompt, w.Borrowed = 0, 0
	}
	w.retriedAt, w.overdueAt = mono, overdueAt
}

// MayAsk reports whether the request may cause more asks now. After maxRounds only its timer lets it.
func (w *Waiter) MayAsk() bool { return w.Rounds < maxRounds || !w.Woken }

// short returns how long the request waits while no answer is overdue.
func (p *waitTimer) short() int64 { return max(shortWait, borrowTrips*p.trip.Load()) }

// Pause returns the nanoseconds until the next look, or 0 if the time is up. Pauses grow, because each look repeats the asks.
func (p *waitTimer) Pause() int64 {
	next := min(AskAgainNanos, p.short()-p.prompt)
	if p.prompt == 0 {
		next = min(max(next, p.total/4), roster.MaxPause)
	}
	return max(min(next, roster.LongWait-p.total), 0)
}

// Overdue notes that a peer has not answered an ask for b in time.
func (tb *Table) Overdue(b *Bucket, peer uint16, t rule.Instant) {
	if tb.Peers.At(peer).NoteUnanswered(t.Mono) && tb.Disabled&rule.AwaitOverdue == 0 {
		b.Ask.OverdueAt = t.Mono
	}
}

// AnsweredLate notes that an answer for b was overdue when it arrived. A waiting request can miss that: it sees only the asks that
// are open when it looks, and a repeated ask seems new.
func (tb *Table) AnsweredLate(b *Bucket, t rule.Instant) {
	if b.Ask.Queued > 0 && tb.Disabled&(rule.AwaitOverdue|rule.NoteLateAnswers) == 0 {
		b.Ask.OverdueAt = t.Mono
	}
}

// AnsweredAfter tells b's waiting requests how many nanoseconds a prompt answer took, if their client seems to keep its limit.
func (tb *Table) AnsweredAfter(b *Bucket, trip int64, t rule.Instant) {
	if borrowTrips*trip <= shortWait || tb.Disabled&rule.AwaitRoundTrips != 0 || !tb.WithinLimit(b, t) {
		return
	}
	if b.Tokens != nil && b.Tokens.Content < b.Ask.Waiting/4 {
		return // no progress: if the bucket is empty, a longer wait only costs packets
	}
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.trip.Store(max(w.trip.Load(), trip))
	}
}

// NoteBorrowed tells b's waiting requests that grains of tokens were lent to this node. If a request has received half of its cost,
// it gets another short wait. Grains that it yields and borrows again count again, so only LongWait bounds a long race.
func (b *Bucket) NoteBorrowed(lent int64) {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.Borrowed += lent / int64(b.Ask.Queued)
	}
}

// CountTrip counts the answer to an ask for part n as a round trip of the requests that wait in that part.
func (tb *Table) CountTrip(b *Bucket, n int64, askSeq uint64) {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		if w.Subwindow == n && askSeq > w.tripFrom {
			w.Trips, w.tripFrom = w.Trips+1, tb.Seq.Load()
		}
	}
}

// Stuck reports whether the request should give up its part. It has then used half of its wait, and answers have not helped.
func (p *waitTimer) Stuck() bool {
	return p.prompt >= p.short()/2 && p.Trips > 0 || p.total >= roster.LongWait/2 && p.Trips >= subwindowTrips
}

// ask is how a bucket's requests for shares stand. Times are monotonic.
type ask struct {
	BackoffUntil int64    // no share is asked for ahead of need before it
	Waiting      int64    // grains that requests wait for
	BySubwindow  [2]int64 // of these, in even and in odd parts
	Queued       int
	OverdueAt    int64 // when a living peer's answer was last found overdue
	Waiters      *Waiter
	Missed       bool // an answer brought less than its sender was believed to have
	// Of searches (stranded.go): how many failed in a row, when the last one was, and when the next search and repetition may be.
	FailedSearches                     uint8
	SearchedAt, SearchFrom, RepeatFrom int64
}

// Waiter is a request that waits for shares. The shell wakes it over ch.
type Waiter struct {
	waitTimer
	Ch         chan struct{}
	Probe      bool // it only wants to know whether there would be something to wait for
	Woken      bool
	Waited     bool  // it was left with a bucket
	NoShare    bool  // this node has no share in the window: see guest.go
	Cost       int64 // grains
	Subwindow  int64
	Millis     int64 // when the request arrived, or where MoveOn put it
	Rounds     int   // how often it has caused asks
	On         *Bucket
	next, prev *Waiter
}

func (b *Bucket) AddWaiter(w *Waiter, units int64) {
	w.On, w.Cost, w.Woken, w.Waited, w.prev, w.next = b, units, false, true, nil, b.Ask.Waiters
	if w.next != nil {
		w.next.prev = w
	}
	b.Ask.Waiters = w
	b.Ask.Waiting += units
	b.Ask.BySubwindow[w.Subwindow&1] += units
	b.Ask.Queued++
}

func (b *Bucket) DropWaiter(w *Waiter) {
	if w.On != b {
		return
	}
	if w.prev != nil {
		w.prev.next = w.next
	} else {
		b.Ask.Waiters = w.next
	}
	if w.next != nil {
		w.next.prev = w.prev
	}
	b.Ask.Waiting -= w.Cost
	b.Ask.BySubwindow[w.Subwindow&1] -= w.Cost
	b.Ask.Queued--
	w.On, w.next, w.prev = nil, nil, nil
	select { // it may have been woken while its timer went off
	case <-w.Ch:
	default:
	}
}

// Awaits reports whether a request waits in part n.
func (b *Bucket) Awaits(n int64) bool {
	w := b.Ask.Waiters
	for w != nil && w.Subwindow != n {
		w = w.next
	}
	return w != nil
}

// Wake lets every waiter look again. They stay in the queue until they do, so that the first one asks for all.
func (b *Bucket) Wake() {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.Wake()
	}
}

func (w *Waiter) Wake() {
	if !w.Woken {
		w.Woken = true
		select {
		case w.Ch <- struct{}{}:
		default:
		}
	}
}

const (
	// maxRounds bounds how often answers make one request ask again. After that only its timer does.
	maxRounds = 32
	// MaxWaiters bounds the requests that wait for one bucket; further ones are refused at once.
	MaxWaiters = 4096
)
