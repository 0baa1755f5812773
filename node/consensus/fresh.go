package consensus

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"sluice/authapi/tick"
	"sluice/node/peer"
	"sluice/node/wait"
	"sluice/raftfsm/state"
)

const (
	// probePause is the pause between two background probes. maxProbeDelay is how long such a probe may wait at the leader for
	// an entry that is proposed anyway: the horizon, once a second. So all nodes share that entry, and no state is much older
	// than a second.
	probePause    = 750 * time.Millisecond
	maxProbeDelay = 300 * time.Millisecond
	// probeTimeout bounds one probe. A question to the leader has no shorter time-out, or a slow leader could never answer one.
	// It ends early if the leader changes: see Raft.under.
	probeTimeout = 3 * time.Second
)

// Freshness tracks how old this node's state may be. The state is fresh as of t0 if the leader, asked at t0 or later, committed
// an entry that this node has applied. Every write acknowledged anywhere before t0 is then applied here too. It is safe for
// concurrent use.
type Freshness struct {
	// confirm asks the leader for the index of a new entry. The leader may wait up to maxDelay before it proposes one.
	confirm func(ctx context.Context, maxDelay time.Duration) (index uint64, err error)
	wait    func(ctx context.Context, index uint64) error
	max     time.Duration

	asOf    atomic.Pointer[time.Time]
	lastErr atomic.Pointer[error] // of the latest attempt; nil after a success

	mu      sync.Mutex
	running bool
	next    *flight // the probe that callers join: it has not begun
	wg      sync.WaitGroup
	closed  bool
	ctx     context.Context
	cancel  context.CancelFunc
}

// flight is one probe for the callers that came before it began.
type flight struct {
	done chan struct{}
	err  error
}

func newFreshness(confirm func(context.Context, time.Duration) (uint64, error), await func(context.Context, uint64) error, max time.Duration) *Freshness {
	ctx, cancel := context.WithCancel(context.Background())
	return &Freshness{confirm: confirm, wait: await, max: max, ctx: ctx, cancel: cancel}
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
func (f *Freshness) CatchUp(ctx context.Context) error {
	f.mu.Lock()
	if f.closed {
		f.mu.Unlock()
		return fmt.Errorf("%w: stopping", state.ErrUnavailable)
	}
	if f.next == nil {
		f.next = &flight{done: make(chan struct{})}
	}
	mine := f.next
	if !f.running {
		f.running = true
		f.wg.Go(f.fly)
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
func (f *Freshness) fly() {
	for {
		f.mu.Lock()
		now := f.next
		f.next = nil
		if now == nil {
			f.running = false
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		now.err = f.probe(f.ctx, 0)
		close(now.done)
	}
}

// probe proves freshness once, trying again while there is no leader and time is left.
func (f *Freshness) probe(ctx context.Context, maxDelay time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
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
		case <-ctx.Done():
			timer.Stop()
			return fmt.Errorf("%w: freshness not confirmed: %w", state.ErrUnavailable, err)
		}
	}
}

// Run probes about once a second until ctx ends.
func (f *Freshness) Run(ctx context.Context) {
	for {
		pause := probePause
		if f.probe(ctx, maxProbeDelay) != nil {
			pause = 0 // it has taken its time already
		}
		select {
		case <-tick.About(pause):
		case <-ctx.Done():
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
	waiting  []*barrierWaiter
	rejected uint64
	wake     chan struct{} // buffered 1: the waiters have changed
}

type barrierWaiter struct {
	by   time.Time // its deadline
	done chan barrierAnswer
}

type barrierAnswer struct {
	index uint64
	err   error
}

// maxBarrierWaiters is far above what a cluster's probes need: each node has one catch-up and one timed probe.
const maxBarrierWaiters = 1024

func newBarriers(propose func(ctx context.Context, cmd state.Command) (state.Result, error)) *Barriers {
	return &Barriers{propose: propose, wake: make(chan struct{}, 1)}
}

// ask returns the index of an entry proposed after the call. If no other entry comes within maxDelay, Run proposes a barrier.
func (b *Barriers) ask(ctx context.Context, maxDelay time.Duration) (uint64, error) {
	w := &barrierWaiter{by: time.Now().Add(maxDelay), done: make(chan barrierAnswer, 1)}
	b.mu.Lock()
	if len(b.waiting) >= maxBarrierWaiters {
		b.rejected++
		b.mu.Unlock()
		return 0, state.ErrUnavailable
	}
	b.waiting = append(b.waiting, w)
	b.mu.Unlock()
	b.stir()
	select {
	case a := <-w.done:
		return a.index, a.err
	case <-ctx.Done():
		return 0, context.Cause(ctx)
	}
}

// stir makes Run look at the waiters again.
func (b *Barriers) stir() {
	select {
	case b.wake <- struct{}{}:
	default:
	}
}

// take removes and returns the waiters. The next proposed entry answers them.
func (b *Barriers) take() []*barrierWaiter {
	b.mu.Lock()
	defer b.mu.Unlock()
	served := b.waiting
	b.waiting = nil
	return served
}

// Commit proposes cmd and answers all current waiters with its index.
func (b *Barriers) Commit(ctx context.Context, cmd state.Command) (state.Result, error) {
	served := b.take()
	b.stir() // or their deadline would wake the process
	return b.commitFor(ctx, cmd, served)
}

func (b *Barriers) commitFor(ctx context.Context, cmd state.Command, served []*barrierWaiter) (state.Result, error) {
	result, err := b.propose(ctx, cmd)
	if err == nil && result.Refused != "" {
		err = errors.New("barrier refused: " + result.Refused)
	}
	for _, w := range served {
		w.done <- barrierAnswer{index: result.Index, err: err}
	}
	return result, err
}

// Run proposes a barrier whenever a waiter's deadline passes, until ctx ends. Two barriers may be in flight, so that a new waiter
// need not wait for the previous commit.
func (b *Barriers) Run(ctx context.Context) {
	slots := make(chan struct{}, 2)
	var wg sync.WaitGroup
	defer wg.Wait()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		left, any := b.soonest()
		if any && left <= 0 {
			select {
			case slots <- struct{}{}:
			case <-ctx.Done():
				return
			}
			served := b.take()
			wg.Go(func() {
				defer func() { <-slots }()
				ctx, cancel := context.WithTimeout(ctx, peer.AttemptTimeout)
				defer cancel()
				_, _ = b.commitFor(ctx, state.Barrier{}, served) // those who wait are told
			})
			continue
		}
		if !any {
			left = time.Hour
		}
		timer.Reset(left)
		select {
		case <-timer.C:
		case <-b.wake:
		case <-ctx.Done():
			return
		}
	}
}

// soonest returns the time until the first waiter's deadline.
func (b *Barriers) soonest() (left time.Duration, any bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, w := range b.waiting {
		if d := time.Until(w.by); i == 0 || d < left {
			left = d
		}
	}
	return left, len(b.waiting) > 0
}

func (b *Barriers) count() wait.Count {
	b.mu.Lock()
	defer b.mu.Unlock()
	return wait.Count{Name: "barriers", Length: int64(len(b.waiting)), Max: maxBarrierWaiters, Rejected: b.rejected}
}
