package table

import (
	"sync/atomic"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// A request waits only for units that the peers have, according to their last updates. If the peers answer promptly but lend too
// little, the updates were out of date. The request is then refused after a "short wait".
//
// In these cases, the short wait starts again, up to a total of roster.LongWait:
//   - A live peer's answer is overdue. Then a machine or the network is busy, and a late decision is better than a wrong one.
//   - Pieces of a token keep arriving. A node that yields such pieces to other nodes has to collect them several times.
//   - The node has no share in the window, or the request waits for a pledge (see Waiter.LongWait).

const (
	// shortWait is the length of the short wait on a fast network, in nanoseconds.
	shortWait = int64(18e6)
	// borrowTrips is the length of the short wait on a slow network, in round trips. Collecting the last units can take this many
	// round trips while several nodes compete for them.
	borrowTrips = 9
	// subwindowTrips is how many round trips a request with a long wait spends in one subwindow before it moves to the next.
	// Moving sooner would abandon loans that are merely slow.
	subwindowTrips = 5
	// maxRounds limits how often incoming answers can make one request send new asks. After that, only the request's timer can.
	maxRounds = 32
	// MaxWaiters is the most requests that can wait for one bucket. Further requests are refused at once.
	MaxWaiters = 4096
)

// waitTimer tracks how long a request has waited, and decides when it retries and when it gives up. Times and durations are in
// monotonic nanoseconds, unless a field says otherwise.
type waitTimer struct {
	// retriedAt is when the request was last tried.
	retriedAt int64
	// total is how long the request has waited altogether.
	total int64
	// prompt is how much of the current short wait has passed. It returns to 0 when the short wait starts again.
	prompt int64
	// Borrowed is this request's portion of the milliunits that the node has borrowed during the current short wait.
	Borrowed int64
	// overdueAt is the latest ask.OverdueAt of the request's buckets, as seen at the last try.
	overdueAt int64
	// Trips counts the consecutive round trips that the request has waited in its current subwindow.
	Trips int
	// tripFrom is a sequence number. The answer to an ask with a higher number completes the next round trip.
	tripFrom uint64
	// NowMillis is the wall clock at the current retry, in Unix milliseconds. It is 0 during the first try.
	NowMillis int64
	// trip is the longest round trip among the answers that were not overdue. It is atomic because the waiting request reads it
	// without the shard's lock.
	trip atomic.Int64
}

// Retried updates the timer after a try at the monotonic time mono that leaves the request waiting. overdueAt is when an answer
// for one of the request's buckets was last found to be overdue.
func (w *Waiter) Retried(mono, overdueAt int64) {
	if !w.Waited {
		w.waitTimer = waitTimer{retriedAt: mono, overdueAt: overdueAt}
		return
	}
	passed := max(mono-w.retriedAt, 0)
	w.total += min(passed, roster.MaxPause)
	w.prompt += min(passed, AskAgainNanos)
	if w.LongWait || overdueAt > w.overdueAt || w.Woken && passed > AskAgainNanos || w.prompt >= w.short() && 2*w.Borrowed >= w.Cost {
		w.prompt, w.Borrowed = 0, 0
	}
	w.retriedAt, w.overdueAt = mono, overdueAt
}

// MayAsk reports whether the request may send more asks now. After maxRounds rounds, it may do so only if its timer woke it.
func (w *Waiter) MayAsk() bool { return w.Rounds < maxRounds || !w.Woken }

// short returns the length of the short wait in nanoseconds: how long the request waits if no answer is overdue.
func (p *waitTimer) short() int64 { return max(shortWait, borrowTrips*p.trip.Load()) }

// Pause returns the nanoseconds until the request's next retry, or 0 if the request must stop waiting. The pauses grow during a
// long wait, because each retry repeats the asks.
func (p *waitTimer) Pause() int64 {
	next := min(AskAgainNanos, p.short()-p.prompt)
	if p.prompt == 0 {
		next = min(max(next, p.total/4), roster.MaxPause)
	}
	return max(min(next, roster.LongWait-p.total), 0)
}

// Overdue records that a peer has not answered an ask for b in time. If the peer seems to be alive, b's requests wait longer.
func (tb *Table) Overdue(b *Bucket, peer uint16, t rule.Instant) {
	if tb.Peers.At(peer).NoteUnanswered(t.Mono) && tb.Disabled&rule.AwaitOverdue == 0 {
		b.Ask.OverdueAt = t.Mono
	}
}

// AnsweredLate records that an answer for b arrived late, so that b's requests wait longer. A waiting request could miss the
// delay otherwise: it sees only the asks that are open when it retries, and a repeated ask looks new.
func (tb *Table) AnsweredLate(b *Bucket, t rule.Instant) {
	if b.Ask.Queued > 0 && tb.Disabled&(rule.AwaitOverdue|rule.NoteLateAnswers) == 0 {
		b.Ask.OverdueAt = t.Mono
	}
}

// AnsweredAfter records that a prompt answer for b took trip nanoseconds. On a slow network, this lengthens the short wait of b's
// waiting requests. It does so only if their client seems to stay within its limit.
func (tb *Table) AnsweredAfter(b *Bucket, trip int64, t rule.Instant) {
	if borrowTrips*trip <= shortWait || tb.Disabled&rule.AwaitRoundTrips != 0 || !tb.WithinLimit(b, t) {
		return
	}
	if b.Tokens != nil && b.Tokens.Content < b.Ask.Waiting/4 {
		return // Borrowing has made little progress. If all nodes are out of tokens, a longer wait only costs packets.
	}
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.trip.Store(max(w.trip.Load(), trip))
	}
}

// NoteBorrowed divides the lent milliunits of a new lease evenly among the Borrowed counters of b's waiting requests. A request
// that receives half of its cost during a short wait gets another short wait. Tokens that the node yields and borrows again count
// again, so only roster.LongWait ends a long competition between nodes.
func (b *Bucket) NoteBorrowed(lent int64) {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.Borrowed += lent / int64(b.Ask.Queued)
	}
}

// CountTrip counts the answer to the ask askSeq as a round trip for the requests that wait in subwindow n. Asks that were in
// flight at the same time count as one round trip.
func (tb *Table) CountTrip(b *Bucket, n int64, askSeq uint64) {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		if w.Subwindow == n && askSeq > w.tripFrom {
			w.Trips, w.tripFrom = w.Trips+1, tb.Seq.Load()
		}
	}
}

// Stuck reports whether the request should move on from its current subwindow. This is so once it has used half of its wait, and
// the answers so far have not brought enough units.
func (p *waitTimer) Stuck() bool {
	return p.prompt >= p.short()/2 && p.Trips > 0 || p.total >= roster.LongWait/2 && p.Trips >= subwindowTrips
}

// ask holds a bucket's borrowing state: the requests that wait for a loan, and the timers that pace the asks to peers. Times are
// in monotonic nanoseconds.
type ask struct {
	// BackoffUntil is the earliest time at which the node may next borrow in advance, before a request has to wait.
	BackoffUntil int64
	// Waiting is the total cost of the waiting requests, in milliunits.
	Waiting int64
	// BySubwindow splits Waiting into the requests in even subwindows (index 0) and in odd subwindows (index 1).
	BySubwindow [2]int64
	// Queued is the number of waiting requests.
	Queued int
	// OverdueAt is when a live peer's answer was last found to be overdue.
	OverdueAt int64
	// Waiters is the head of the linked list of waiting requests, newest first.
	Waiters *Waiter
	// Missed is true if an answer brought fewer units than the peer's last update had promised. The next attempt to borrow then
	// also fetches fresh counters from the peers.
	Missed bool
	// FailedSearches counts the consecutive searches that brought nothing. In a search, the node asks all peers because units
	// seem to be free in the cluster, but no peer reports any to spare (see window/stranded.go).
	FailedSearches uint8
	// SearchedAt is when the last search started.
	SearchedAt int64
	// SearchFrom is the earliest time for the next search.
	SearchFrom int64
	// RepeatFrom is the earliest time at which a search may next make this node resend its transfer counters.
	RepeatFrom int64
}

// Waiter is a request that waits for a loan or a pledge.
type Waiter struct {
	waitTimer
	// Ch receives a signal when the request should retry. Package limiter waits on it.
	Ch chan struct{}
	// Probe is true if the caller only wants to know whether waiting could help. A probe is never queued.
	Probe bool
	// Woken is true if Wake was called since the request was last queued.
	Woken bool
	// Waited is true once the request has been queued at a bucket.
	Waited bool
	// LongWait is true if the request may wait up to roster.LongWait even though the peers answer promptly. This is so if the node
	// has no share in the window (see window/noshare.go), or if the request waits for a pledge.
	LongWait bool
	// Cost is the milliunits that the request needs from the bucket On.
	Cost int64
	// Subwindow is the number of the subwindow in which the request waits.
	Subwindow int64
	// Millis is the time at which the request counts, in Unix milliseconds. It is the arrival time, unless window.Windows.MoveOn
	// has moved the request to a later subwindow.
	Millis int64
	// Rounds counts the tries in which the request has sent asks.
	Rounds int
	// On is the bucket at which the request is queued, or nil.
	On         *Bucket
	next, prev *Waiter
}

// AddWaiter queues the request w at b. cost is the milliunits that the request needs.
func (b *Bucket) AddWaiter(w *Waiter, cost int64) {
	w.On, w.Cost, w.Woken, w.Waited, w.prev, w.next = b, cost, false, true, nil, b.Ask.Waiters
	if w.next != nil {
		w.next.prev = w
	}
	b.Ask.Waiters = w
	b.Ask.Waiting += cost
	b.Ask.BySubwindow[w.Subwindow&1] += cost
	b.Ask.Queued++
}

// DropWaiter removes the request w from b's queue. It does nothing if w is not queued at b.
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
	// If the request was woken just as its timer fired, the signal is still in the channel and must be discarded.
	select {
	case <-w.Ch:
	default:
	}
}

// Awaits reports whether any request waits for units in subwindow n of b.
func (b *Bucket) Awaits(n int64) bool {
	w := b.Ask.Waiters
	for w != nil && w.Subwindow != n {
		w = w.next
	}
	return w != nil
}

// Wake signals all of b's waiting requests to retry. Each request stays in the queue until it retries, so that the first request
// to retry asks for the needs of all.
func (b *Bucket) Wake() {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.Wake()
	}
}

// Wake signals the request to retry. It never blocks.
func (w *Waiter) Wake() {
	if !w.Woken {
		w.Woken = true
		select {
		case w.Ch <- struct{}{}:
		default:
		}
	}
}
