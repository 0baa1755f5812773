package waiting

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"sluice/limiter"
	"sluice/raftfsm/state"
)

// leaderAt returns a catch-up that succeeds from this time on. Like a node's, it gives up after three seconds.
func leaderAt(back time.Time) func(context.Context) error {
	return func(ctx context.Context) error {
		select {
		case <-time.After(time.Until(back)):
			return nil
		case <-time.After(3 * time.Second):
			return state.ErrUnavailable
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func stays() bool { return false }

// judge repeats a request that fails until the given time, and returns its result and duration.
func judge(r *Room, q *Request, failure error, until time.Time) (took time.Duration, err error) {
	began := time.Now()
	for err == nil && time.Now().Before(until) {
		err = r.Wait(q, failure)
	}
	return time.Since(began), err
}

// A request passes soon after the end of any trouble that fits into its bound. Otherwise it fails exactly at the bound.
func TestWait_EndsWithTheTroubleOrTheBound(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 0))
	for range 500 {
		bound := []time.Duration{Brief, Longest}[random.IntN(2)]
		failure := []error{ErrLeader, ErrMark}[random.IntN(2)]
		first := time.Duration(random.IntN(1500)) * time.Millisecond
		lasts := time.Duration(1+random.IntN(8000)) * time.Millisecond
		synctest.Test(t, func(t *testing.T) {
			back := time.Now().Add(lasts)
			r := NewRoom(leaderAt(back))
			took, err := judge(r, NewRequest(bound, first, "a", stays), failure, back)
			what := fmt.Sprintf("%v for %v, after %v of %v: got %v after %v", failure, lasts, first, bound, err, took)
			switch left := bound - first; {
			case took > left:
				t.Errorf("%s, want an end within the bound", what)
			case lasts+checkEvery < left && (err != nil || took > lasts+checkEvery):
				t.Errorf("%s, want it to pass soon after the trouble", what)
			case lasts > left && (!errors.Is(err, failure) || took != left):
				t.Errorf("%s, want the failure at the bound", what)
			}
			if got := r.Queue().Length; got != 0 {
				t.Errorf("%d places stay taken", got)
			}
		})
	}
}

func TestWait_MarkNeedsNoLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, q := NewRoom(leaderAt(time.Now().Add(time.Hour))), NewRequest(Brief, 0, "a", stays)
		if err := r.Wait(q, ErrMark); err != nil || q.CaughtUp() {
			t.Errorf("got %v, caught up: %v, want another attempt without a leader", err, q.CaughtUp())
		}
	})
}

// The process stands still during the first attempt, and again between two waits.
func TestWait_APauseDoesNotUseUpTheBound(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, q := NewRoom(leaderAt(time.Now())), NewRequest(Brief, 3*time.Second, "a", stays)
		r.Review(false)
		time.Sleep(time.Minute)
		r.Review(false)
		if err := r.Wait(q, ErrLeader); err != nil {
			t.Errorf("got %v, want another attempt", err)
		}
	})
}

func TestWait_NotInAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		never := time.Now().Add(time.Hour)
		r := NewRoom(leaderAt(never))
		var requests sync.WaitGroup
		for noticed := time.Duration(0); noticed < 2*Longest; noticed += checkEvery {
			r.Review(false)
			requests.Go(func() {
				took, err := judge(r, NewRequest(Longest, 0, "a", stays), ErrLeader, never)
				if want := max(Longest-noticed, 0); !errors.Is(err, ErrLeader) || took < want || took > want+min(want, checkEvery) {
					t.Errorf("%v into the outage: got %v after %v, want the failure after %v", noticed, err, took, want)
				}
			})
			synctest.Wait()
			time.Sleep(checkEvery)
		}
		requests.Wait()
		r.Review(true)
		if took, _ := judge(r, NewRequest(Longest, 0, "a", stays), ErrLeader, never); took != Longest {
			t.Errorf("after the recovery, a request waits %v, want %v", took, Longest)
		}
		r.Close()
		if took, _ := judge(r, NewRequest(Longest, 0, "a", stays), ErrLeader, never); took != 0 {
			t.Errorf("after Close, a request waits %v", took)
		}
	})
}

func TestWait_ClientLeaves(t *testing.T) {
	for _, after := range []time.Duration{0, time.Millisecond, time.Second, 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			left, back := time.Now().Add(after), time.Now().Add(2*time.Second)
			q := NewRequest(Longest, 0, "a", func() bool { return !time.Now().Before(left) })
			if took, err := judge(NewRoom(leaderAt(back)), q, ErrLeader, back); !errors.Is(err, ErrClientGone) || took > after+checkEvery {
				t.Errorf("it leaves after %v: got %v after %v", after, err, took)
			}
		})
	}
}

func TestWait_OneAddressCannotFillTheRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := NewRoom(leaderAt(time.Now().Add(time.Second)))
		const flood = places / 8
		var requests sync.WaitGroup
		defer requests.Wait()
		for range flood {
			requests.Go(func() { _ = r.Wait(NewRequest(Longest, 0, "stranger", stays), ErrLeader) })
		}
		synctest.Wait()
		if got := r.Queue(); got.Length > places/9+1 || got.Length+int64(got.Rejected) != flood {
			t.Errorf("got %+v, want a ninth of the places taken, and the other requests refused at once", got)
		}
		if err := r.Wait(NewRequest(Longest, 0, "customer", stays), ErrLeader); err != nil {
			t.Errorf("another address: got %v, want another attempt", err)
		}
	})
}

func TestUndecided(t *testing.T) {
	for _, c := range []struct {
		reasons []limiter.Reason
		want    error
	}{
		{[]limiter.Reason{limiter.ReasonMark}, ErrMark},
		{[]limiter.Reason{limiter.ReasonDraw, limiter.ReasonMark}, ErrLeader},
		{[]limiter.Reason{limiter.ReasonMark, limiter.ReasonHorizon}, ErrLeader},
		{[]limiter.Reason{limiter.ReasonDraw, limiter.ReasonRoom}, state.ErrUnavailable},
		{[]limiter.Reason{limiter.ReasonUnreachable}, state.ErrUnavailable},
		{nil, state.ErrUnavailable},
	} {
		verdicts := []limiter.Verdict{{Outcome: limiter.Admitted}}
		for _, reason := range c.reasons {
			verdicts = append(verdicts, limiter.Verdict{Outcome: limiter.Undecided, Reason: reason})
		}
		if got := Undecided(verdicts); got.Error() != c.want.Error() {
			t.Errorf("%v: got %v, want %v", c.reasons, got, c.want)
		}
	}
}
