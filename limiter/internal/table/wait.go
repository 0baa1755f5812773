package table

import (
	"sync/atomic"

	"sluice/limiter/internal/roster"
	"sluice/limiter/internal/rule"
)

// A request waits for a loan only if the peers last reported units to spare. If the peers answer promptly but lend too little,
// their reports were out of date. The request is then refused after a "short wait" (18 ms on a fast network).
//
// In these cases, the short wait starts again, up to a total of roster.LongWait:
//   - A live peer's answer is overdue. A machine or the network must be busy, and a late decision is better than a wrong one.
//   - Fractions of a token keep arriving. A node that gives way to competing nodes has to borrow such fractions several times.
//   - The node has no share in the window (see Waiter.LongWait).

const (
	// shortWait is the number of nanoseconds for which a request waits for a loan if the peers answer promptly on a fast network.
	shortWait = int64(18e6)
	// borrowTrips is the number of round trips for which a request waits for a loan on a slow network. Borrowing the last units
	// can take this many round trips while several nodes compete for them.
	borrowTrips = 9
	// subwindowTrips is the number of round trips that a request with an extended wait spends on borrowing in one subwindow. Then
	// it may try the next subwindow (see Stuck). With fewer trips, it would give up on loans that are merely slow.
	subwindowTrips = 5
	// maxRounds limits how often a waiting request asks the peers again immediately after an answer. After that many rounds, it
	// asks only when its timer fires.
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
	// The field prompt is the time waited since a peer's answer was last overdue. The request gives up when this time reaches
	// 18 ms, or more on a slow network. Retried sets it back to 0 whenever the request has a reason to wait longer.
	prompt int64
	// Borrowed is the milliunits of tokens that the node has borrowed for this request. Extending the wait resets it to 0.
	Borrowed int64
	// overdueAt is when a peer's answer for one of the request's buckets was last found overdue, as of the previous try.
	overdueAt int64
	// Trips counts the round trips to peers that the request has waited for in its current subwindow.
	Trips int
	// tripFrom is the sequence number of the last message that this node had sent when Trips was last incremented. Only the
	// answer to a later message counts as a new round trip.
	tripFrom uint64
	// NowMillis is the wall clock at the current retry, in Unix milliseconds. It is 0 during the first try.
	NowMillis int64
	// The field trip is the longest time that a peer took to answer, not counting overdue answers. It is atomic because the
	// waiting request reads it without the shard's lock.
	trip atomic.Int64
}

// Retried updates the timer after a try that leaves the request waiting. The parameter mono is the monotonic time of the try. The
// parameter overdueAt is when an answer for one of the request's buckets was last found overdue.
func (w *Waiter) Retried(mono, overdueAt int64) {
	if !w.Waited {
		w.waitTimer = waitTimer{retriedAt: mono, overdueAt: overdueAt}
		return
	}
	passed := max(mono-w.retriedAt, 0)
	w.total += min(passed, roster.MaxPause)
	w.prompt += min(passed, AskAgainNanos)
	newlyOverdue := overdueAt > w.overdueAt
	wokenLate := w.Woken && passed > AskAgainNanos
	progressing := w.prompt >= w.short() && 2*w.Borrowed >= w.Cost
	if w.LongWait || newlyOverdue || wokenLate || progressing {
		// The short wait starts again. Giving up now could refuse a client that is within its limit.
		w.prompt = 0
		w.Borrowed = 0
	}
	w.retriedAt = mono
	w.overdueAt = overdueAt
}

// MayAsk reports whether the request may ask the peers for a loan now. Once it has asked maxRounds times, it may ask again only
// when its timer fires, and not when an answer wakes it.
func (w *Waiter) MayAsk() bool { return w.Rounds < maxRounds || !w.Woken }

// short returns the number of nanoseconds for which the request waits if no answer is overdue.
func (p *waitTimer) short() int64 { return max(shortWait, borrowTrips*p.trip.Load()) }

// Pause returns the nanoseconds until the request's next retry, or 0 if the request must stop waiting. Each retry sends packets
// to the peers. To save packets, the pauses grow longer if the wait is extended.
func (p *waitTimer) Pause() int64 {
	next := min(AskAgainNanos, p.short()-p.prompt)
	if p.prompt == 0 {
		next = min(max(next, p.total/4), roster.MaxPause)
	}
	return max(min(next, roster.LongWait-p.total), 0)
}

// NoteOverdue records that a peer has not answered a request for a loan in time. If the peer seems alive, b's requests wait longer.
func (tb *Table) NoteOverdue(b *Bucket, peer uint16, t rule.Instant) {
	busy := tb.Peers.At(peer).NoteUnanswered(t.Mono)
	if busy && tb.Disabled.Keeps(rule.AwaitOverdue) {
		b.Ask.OverdueAt = t.Mono
	}
}

// NoteLateAnswer records that a peer's answer for b arrived late, so that b's requests wait longer. NoteOverdue alone could miss the
// delay, because it is called only for a message that has been unanswered for too long. Resending a message restarts that time.
func (tb *Table) NoteLateAnswer(b *Bucket, t rule.Instant) {
	if b.Ask.Queued > 0 && tb.Disabled.Keeps(rule.AwaitOverdue|rule.NoteLateAnswers) {
		b.Ask.OverdueAt = t.Mono
	}
}

// NoteTimelyAnswer records how long a peer took for a timely answer about b. The parameter trip is that round trip in nanoseconds.
// On a slow network, b's requests may then wait for nine round trips: 45 ms instead of 18 ms if a round trip takes 5 ms. They get
// the longer wait only if the client seems to stay within its limit.
func (tb *Table) NoteTimelyAnswer(b *Bucket, trip int64, t rule.Instant) {
	if borrowTrips*trip <= shortWait || !tb.Disabled.Keeps(rule.AwaitRoundTrips) || !tb.WithinLimit(b, t) {
		return
	}
	if b.Tokens != nil && b.Tokens.Content < b.Ask.Waiting/4 {
		// The node has less than a quarter of the tokens that its waiting requests need. All nodes may be out of tokens, and then
		// a longer wait would only cost packets.
		return
	}
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.trip.Store(max(w.trip.Load(), trip))
	}
}

// NoteBorrowed records that the node has borrowed tokens for b. The parameter lent is their amount in milliunits. Each waiting
// request is credited with an equal part. If a request has been credited with half of its cost when its wait runs out, it is
// making progress, so its wait starts again.
//
// Competing nodes may pass the same tokens back and forth, and the tokens are credited each time. Such a wait ends only at the
// overall limit of half a second.
func (b *Bucket) NoteBorrowed(lent int64) {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		w.Borrowed += lent / int64(b.Ask.Queued)
	}
}

// CountTrip records a peer's answer: it increments the field Trips of the requests that wait in subwindow n. The parameter askSeq
// is the sequence number of the answered message. Messages that were in flight at the same time count as one round trip.
func (tb *Table) CountTrip(b *Bucket, n int64, askSeq uint64) {
	for w := b.Ask.Waiters; w != nil; w = w.next {
		if w.Subwindow == n && askSeq > w.tripFrom {
			w.Trips++
			w.tripFrom = tb.Seq.Load()
		}
	}
}

// Stuck reports whether the request should stop borrowing in its current subwindow and try the next one. This is so once half of
// its waiting time has passed, if the peers have answered but have not lent enough.
func (p *waitTimer) Stuck() bool {
	halfOfShortWait := p.prompt >= p.short()/2 && p.Trips > 0
	halfOfLongWait := p.total >= roster.LongWait/2 && p.Trips >= subwindowTrips
	return halfOfShortWait || halfOfLongWait
}

// ask holds a bucket's borrowing state: the requests that wait for a loan, and the timers that limit how often the node asks its
// peers. Times are in monotonic nanoseconds.
type ask struct {
	// BackoffUntil is the time before which the node borrows only for waiting requests, and not in advance.
	BackoffUntil int64
	// Waiting is the total cost of the waiting requests, in milliunits.
	Waiting int64
	// BySubwindow splits Waiting by the subwindow in which the requests wait: index 0 for even numbers, index 1 for odd ones.
	BySubwindow [2]int64
	// Queued is the number of waiting requests.
	Queued int
	// OverdueAt is when a live peer's answer was last found to be overdue.
	OverdueAt int64
	// Waiters is the head of the linked list of waiting requests, newest first.
	Waiters *Waiter
	// Missed is true if a peer lent fewer units than its last report had suggested. The reports are then out of date, so the next
	// attempt to borrow also fetches fresh counters from the peers.
	Missed bool
	// FailedSearches counts the consecutive searches that brought nothing. A search asks all peers for a loan. It is made when
	// the cluster seems to have free units, but no peer reports any (see window/stranded.go).
	FailedSearches uint8
	// SearchedAt is the time of the last search, in which the node asked all peers for a loan.
	SearchedAt int64
	// SearchFrom is the earliest time for the next search, in which the node asks all peers for a loan.
	SearchFrom int64
	// RepeatFrom is the earliest time at which this node may resend the totals of its loans. It resends them when a peer searches
	// for free units, in case a packet with a loan was lost.
	RepeatFrom int64
}

// Waiter is a request that waits for a loan.
type Waiter struct {
	waitTimer
	// Ch receives a signal when the request should retry. Package limiter waits on it.
	Ch chan struct{}
	// Probe is true if the caller never waits, and only wants to know whether waiting could help. Such a request is never queued.
	Probe bool
	// Woken is true if Wake was called since the request was last queued.
	Woken bool
	// Waited is true once the request has been queued at a bucket.
	Waited bool
	// LongWait is true if the request may wait up to half a second even though the peers answer promptly. This is so if the node
	// has no share in the window (see window/noshare.go).
	LongWait bool
	// Cost is the number of milliunits that the request needs from the bucket at which it is queued.
	Cost int64
	// Subwindow is the number of the subwindow in which the request waits.
	Subwindow int64
	// Millis is the time, in Unix milliseconds, that selects the subwindow to which the request is charged. It is the request's
	// arrival time, unless the request has moved on to a later subwindow while waiting.
	Millis int64
	// Rounds counts the tries in which the request has asked peers for a loan.
	Rounds int
	// On is the bucket at which the request is queued, or nil.
	On         *Bucket
	next, prev *Waiter
}

// AddWaiter queues the request w at b. cost is the number of milliunits that the request needs.
func (b *Bucket) AddWaiter(w *Waiter, cost int64) {
	w.On = b
	w.Cost = cost
	w.Woken = false
	w.Waited = true
	w.prev = nil
	w.next = b.Ask.Waiters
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
	w.On = nil
	w.next = nil
	w.prev = nil
	// If the request was woken just as its timer fired, the signal is still in the channel. It is discarded so that it does not
	// end the next wait early.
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

// Wake signals all of b's waiting requests to retry. Each request stays in the queue until it retries. So the first request to
// retry still sees the cost of all the others, and borrows for them too.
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
