// Package waiting lets a request that would get a 503 wait for what is about to come back.
//
// Start with [Room.Wait]. Machines stall. A leader's pause causes an election, and a node that wakes must first prove that its state
// is fresh, and raise the limiter's high-water mark. Each takes a few seconds at most.
//
// The package decides nothing. A request that has waited is judged again from its beginning, so waiting loosens no bound.
//
// An outage must not hold clients. So a node that has been unready for [Longest] lets no request wait.
package waiting

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"sluice/authapi/base/queue"
	"sluice/authapi/base/tick"
	"sluice/limiter"
	"sluice/raftfsm/state"
)

const (
	// Longest is how long a request to a gateway route waits in all. An election ends sooner.
	Longest = 5 * time.Second
	// Brief is how long any other request waits in all, and as long as one draw may take. Proxies and the clients give up after two seconds.
	Brief = 1500 * time.Millisecond

	// checkEvery is how often a waiting request looks at its client, and at the node.
	checkEvery = 250 * time.Millisecond
	// longestStep is the longest time between two readings of the clock in a running process: a draw, and a loan.
	longestStep = 2500 * time.Millisecond
	// firstPause is the least time between the first two attempts. It doubles up to checkEvery.
	firstPause = 5 * time.Millisecond
	// places bounds the waiting requests. One address gets a ninth of them.
	places = 1 << 15
)

// These errors are a state.ErrUnavailable that waiting may cure. The request has spent nothing.
var (
	// ErrLeader means that the node must hear from a leader first.
	ErrLeader = fmt.Errorf("%w: the node waits for a leader", state.ErrUnavailable)
	// ErrMark means that the limiter must raise its high-water mark first. That needs no leader.
	ErrMark = fmt.Errorf("%w: the limiter raises its mark", state.ErrUnavailable)
)

// ErrClientGone is a state.ErrUnavailable for a request whose client has left while it waited.
var ErrClientGone = fmt.Errorf("%w: the client has left", state.ErrUnavailable)

// Helps reports whether waiting may cure err.
func Helps(err error) bool { return errors.Is(err, ErrLeader) || errors.Is(err, ErrMark) }

// Undecided returns the error of a request that the limiter has left undecided. It is ErrLeader, ErrMark, or state.ErrUnavailable if any
// verdict has a reason that lasts.
func Undecided(verdicts []limiter.Verdict) error {
	err := state.ErrUnavailable
	for i := range verdicts {
		if verdicts[i].Outcome != limiter.Undecided {
			continue
		}
		switch verdicts[i].Reason {
		case limiter.ReasonDraw, limiter.ReasonHorizon, limiter.ReasonRoster:
			err = ErrLeader
		case limiter.ReasonMark:
			if !Helps(err) {
				err = ErrMark
			}
		default:
			return state.ErrUnavailable
		}
	}
	return err
}

// runningPart returns what counts of the time between two readings of the clock. If the process has stood still, the node has not had
// that time to recover.
func runningPart(step time.Duration) time.Duration {
	if step > longestStep {
		return checkEvery
	}
	return max(step, 0)
}

// Room holds the waiting requests of a node. It is safe for concurrent use.
type Room struct {
	catchUp func(context.Context) error
	places  *queue.Semaphore

	mu       sync.Mutex // guards what follows
	reviewed time.Time  // the last Review, if the node was unready then
	unready  time.Duration
	closed   bool
}

// NewRoom returns an empty room. catchUp returns nil once a leader has confirmed this node's state, and ends with its context.
func NewRoom(catchUp func(context.Context) error) *Room {
	return &Room{catchUp: catchUp, places: queue.NewSemaphore("waiting_requests", places, 0)}
}

// Queue returns how many requests wait.
func (r *Room) Queue() queue.Count { return r.places.Count() }

// Review notes whether the node is ready. Call it several times a second.
func (r *Room) Review(ready bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ready {
		r.reviewed, r.unready = time.Time{}, 0
		return
	}
	if !r.reviewed.IsZero() {
		r.unready += runningPart(time.Since(r.reviewed))
	}
	r.reviewed = time.Now()
}

// Close ends all waits within checkEvery, and refuses later ones.
func (r *Room) Close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
}

func (r *Room) isOpen() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.closed && r.unready < Longest
}

// Request is what a request keeps between its attempts.
type Request struct {
	client string
	gone   func() bool
	bound  time.Duration

	waited   time.Duration
	counted  time.Time // the end of waited
	pause    time.Duration
	caughtUp bool
}

// NewRequest is for a request whose first attempt has failed. bound is how long it waits in all, and took is how long it has taken
// so far. client identifies its address, and gone reports whether the client has left.
func NewRequest(bound, took time.Duration, client string, gone func() bool) *Request {
	return &Request{client: client, gone: gone, bound: bound, waited: runningPart(took), counted: time.Now(), pause: firstPause}
}

// Left returns how much longer the request may wait, as of the end of its last Wait.
func (q *Request) Left() time.Duration { return q.bound - q.waited }

// CaughtUp reports whether the node has caught up with a leader since the request came. q may be nil.
func (q *Request) CaughtUp() bool { return q != nil && q.caughtUp }

func (q *Request) countTime() {
	now := time.Now()
	q.waited += runningPart(now.Sub(q.counted))
	q.counted = now
}

// Wait waits for what failure lacks, and returns nil if the request should be judged again. Otherwise it returns failure, or
// ErrClientGone. Helps must be true for failure.
func (r *Room) Wait(q *Request, failure error) error {
	if err := r.check(q, failure); err != nil {
		return err
	}
	if !r.places.Begin(q.client) {
		return failure
	}
	defer r.places.End(q.client)

	needsLeader := errors.Is(failure, ErrLeader)
	ctx, cancel := context.WithCancel(context.Background())
	renewed := make(chan struct{})
	pause := q.pause
	q.pause = min(2*pause, checkEvery)
	go func() {
		defer close(renewed)
		r.awaitRenewal(ctx, pause, needsLeader)
	}()
	defer func() {
		cancel()
		<-renewed
	}()
	for {
		select {
		case <-renewed:
			q.caughtUp = q.caughtUp || needsLeader
			return r.check(q, failure)
		case <-time.After(min(checkEvery, q.Left())):
			if err := r.check(q, failure); err != nil {
				return err
			}
		}
	}
}

// AwaitStart waits until started is closed, within the same bounds as Wait. The time counts towards the request's bound.
func (r *Room) AwaitStart(q *Request, started <-chan struct{}) {
	defer q.countTime()
	for ; q.Left() > 0 && r.isOpen(); q.countTime() {
		select {
		case <-started:
			return
		case <-time.After(min(checkEvery, q.Left())):
		}
	}
}

// check returns the error with which a request stops waiting, or nil.
func (r *Room) check(q *Request, failure error) error {
	q.countTime()
	switch {
	case q.gone(): // even at first, because the request may have come during a pause
		return ErrClientGone
	case q.Left() <= 0, !r.isOpen():
		return failure
	}
	return nil
}

// awaitRenewal returns when another attempt may succeed, or when ctx has ended.
func (r *Room) awaitRenewal(ctx context.Context, pause time.Duration, needsLeader bool) {
	for ; ; pause = checkEvery {
		if !tick.Pause(ctx, pause) {
			return
		}
		if !needsLeader || r.catchUp(ctx) == nil {
			return
		}
	}
}
