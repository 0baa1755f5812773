package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/base/queue"
	"sluice/authapi/base/tick"
	"sluice/node/cluster/timeouts"
	"sluice/raftfsm/state"
)

const (
	// maxProbeDelay is how long the leader waits for heartbeats that answer a background probe, before it commits a barrier.
	maxProbeDelay = timeouts.Renewal / 2
	// probeRetries is how long a probe is retried. An election takes no longer.
	probeRetries = 3 * time.Second
)

// Freshness tracks how old this node's state may be. The state is fresh as of t0 if this node has applied an index that the
// leader, asked at t0 or later, has confirmed. Every write acknowledged anywhere before t0 is then applied here too. It is safe
// for concurrent use.
type Freshness struct {
	// confirm asks the leader for such an index: see Replica.serveBarrier.
	confirm func(ctx context.Context, maxDelay time.Duration) (index uint64, err error)
	wait    func(ctx context.Context, index uint64) error
	max     time.Duration

	asOf    atomic.Pointer[time.Time]
	lastErr atomic.Pointer[error] // of the latest attempt; nil after a success

	mu            sync.Mutex
	prompt, quiet lane
	wg            sync.WaitGroup
	closed        bool
	ctx           context.Context
	cancel        context.CancelFunc
}

// lane runs one kind of probe, one at a time.
type lane struct {
	maxDelay time.Duration // see Replica.serveBarrier
	running  bool
	next     *flight // the probe that callers join: it has not begun
}

// flight is one probe for the callers that came before it began.
type flight struct {
	done chan struct{}
	err  error
}

func newFreshness(confirm func(context.Context, time.Duration) (uint64, error), await func(context.Context, uint64) error, max time.Duration) *Freshness {
	ctx, cancel := context.WithCancel(context.Background())
	return &Freshness{confirm: confirm, wait: await, max: max, quiet: lane{maxDelay: maxProbeDelay}, ctx: ctx, cancel: cancel}
}

// Age returns how old the state may be. ok is false before the first proof. It takes the greater of the monotonic and the wall
// clock's age, because the monotonic clock stops while the machine is suspended.
func (f *Freshness) Age(now time.Time) (age time.Duration, ok bool) {
	at := f.asOf.Load()
	if at == nil {
		return 0, false
	}
	return max(now.Sub(*at), now.Round(0).Sub(at.Round(0))), true
}

// Trouble returns the error of the latest attempt to prove freshness, or nil.
func (f *Freshness) Trouble() error {
	if err := f.lastErr.Load(); err != nil {
		return *err
	}
	return nil
}

// Fresh reports whether the state is young enough to honour credentials. Wait-free.
func (f *Freshness) Fresh() bool {
	age, ok := f.Age(time.Now())
	return ok && age <= f.max
}

// note records that the state is fresh as of t0. Never moves back.
func (f *Freshness) note(t0 time.Time) {
	for {
		old := f.asOf.Load()
		if old != nil && !t0.After(*old) {
			return
		}
		if f.asOf.CompareAndSwap(old, &t0) {
			return
		}
	}
}

// CatchUp returns once everything that was acknowledged anywhere before the call is applied here. A caller joins the
// next probe, never one that has begun: its t0 would be before the call.
func (f *Freshness) CatchUp(ctx context.Context) error { return f.join(ctx, &f.prompt) }

// CatchUpQuietly is CatchUp that waits for the leader's next heartbeats, and so writes no barrier unless those are late.
func (f *Freshness) CatchUpQuietly(ctx context.Context) error { return f.join(ctx, &f.quiet) }

// join waits for a lane's next probe.
func (f *Freshness) join(ctx context.Context, l *lane) error {
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return fmt.Errorf("%w: stopping", state.ErrUnavailable)
	}
	if l.next == nil {
		l.next = &flight{done: make(chan struct{})}
	}
	mine := l.next
	if !l.running {
		l.running = true
		f.wg.Go(func() { f.fly(l) })
	}
	f.mu.Unlock()
	select {
	case <-mine.done:
		return mine.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// fly runs probes, one at a time, while callers wait.
func (f *Freshness) fly(l *lane) {
	for {
		f.mu.Lock()
		now := l.next
		l.next = nil
		if now == nil {
			l.running = false
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		now.err = f.probe(f.ctx, l.maxDelay)
		close(now.done)
	}
}

// probe proves freshness once, trying again while there is no leader and time is left.
func (f *Freshness) probe(ctx context.Context, maxDelay time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeouts.Commit)
	defer cancel()
	retries, stop := context.WithTimeout(ctx, probeRetries)
	defer stop()
	pause := retryFirst
	for {
		t0 := time.Now()
		index, err := f.confirm(ctx, maxDelay)
		if err == nil {
			if err = f.wait(ctx, index); err == nil {
				f.lastErr.Store(nil)
				f.note(t0)
				return nil
			}
		}
		f.lastErr.Store(&err)
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
			pause = min(2*pause, MaxRetryPause)
		case <-retries.Done():
			timer.Stop()
			return fmt.Errorf("%w: freshness not confirmed: %w", state.ErrUnavailable, err)
		}
	}
}

// Run starts a probe every second until ctx ends. Probes overlap, or the state's age would reach the duration of two slow ones.
func (f *Freshness) Run(ctx context.Context) {
	var probes sync.WaitGroup
	defer probes.Wait()
	for {
		probes.Go(func() { _ = f.probe(ctx, maxProbeDelay) }) // Trouble has the error
		if !tick.Wait(ctx, timeouts.Renewal) {
			return
		}
	}
}

// Close ends the probes and waits for them.
func (f *Freshness) Close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.cancel()
	f.wg.Wait()
}

// Barriers commits the entries that prove freshness, as the leader. One entry serves all callers that asked before it was
// proposed. It is safe for concurrent use.
type Barriers struct {
	propose func(ctx context.Context, cmd state.Command) (state.Result, error)

	mu       sync.Mutex
	waiting  []chan barrierAnswer
	rejected uint64
	wake     chan struct{} // buffered 1: a caller waits
}

type barrierAnswer struct {
	index uint64
	err   error
}

// maxBarrierWaiters is far above what a cluster's probes need: each node has one catch-up and a few timed probes.
const maxBarrierWaiters = 1024

func newBarriers(propose func(ctx context.Context, cmd state.Command) (state.Result, error)) *Barriers {
	return &Barriers{propose: propose, wake: make(chan struct{}, 1)}
}

// ask returns the index of an entry proposed after the call.
func (b *Barriers) ask(ctx context.Context) (uint64, error) {
	done := make(chan barrierAnswer, 1)
	b.mu.Lock()
	if len(b.waiting) >= maxBarrierWaiters {
		b.rejected++
		b.mu.Unlock()
		return 0, state.ErrUnavailable
	}
	b.waiting = append(b.waiting, done)
	b.mu.Unlock()
	select {
	case b.wake <- struct{}{}:
	default:
	}
	select {
	case a := <-done:
		return a.index, a.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// take removes and returns the waiters. The next proposed entry answers them.
func (b *Barriers) take() []chan barrierAnswer {
	b.mu.Lock()
	defer b.mu.Unlock()
	served := b.waiting
	b.waiting = nil
	return served
}

// commit proposes a barrier for the current waiters, if there are any.
func (b *Barriers) commit(ctx context.Context) {
	served := b.take()
	if len(served) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeouts.Commit)
	defer cancel()
	result, err := b.propose(ctx, state.Barrier{})
	if err == nil && result.Refused != "" {
		err = errors.New("barrier refused: " + result.Refused)
	}
	for _, done := range served {
		done <- barrierAnswer{index: result.Index, err: err}
	}
}

// Run proposes barriers while callers wait, until ctx ends. Two barriers may be in flight, so that a new waiter need not wait
// for the previous commit.
func (b *Barriers) Run(ctx context.Context) {
	var wg sync.WaitGroup
	for range 2 {
		wg.Go(func() {
			for {
				select {
				case <-b.wake:
					b.commit(ctx)
				case <-ctx.Done():
					return
				}
			}
		})
	}
	wg.Wait()
}

func (b *Barriers) count() queue.Count {
	b.mu.Lock()
	defer b.mu.Unlock()
	return queue.Count{Name: "barriers", Length: int64(len(b.waiting)), Max: maxBarrierWaiters, Rejected: b.rejected}
}
